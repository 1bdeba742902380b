import { useQuery } from '@tanstack/react-query';
import type { ReactNode } from 'react';
import { request } from '../../api/request.ts';
import type { TaskRef } from '../../api/types.ts';
import { plural } from '../../format.ts';
import { cancelledWith, keyOf } from './tree.ts';

/** Says how many other tasks a cancellation of these tasks would cancel. */
export function AffectedSubtasks({ tasks }: { readonly tasks: readonly TaskRef[] }): ReactNode {
  const { data: count, isError } = useQuery({
    queryKey: ['affected', tasks.map(keyOf)],
    async queryFn({ signal }) {
      const trees = await Promise.all(
        tasks.map(({ mailbox, id }) =>
          request('get', '/v1/mailboxes/{mailbox}/tasks/{id}/tree', { path: { mailbox, id }, signal }),
        ),
      );
      const others = new Set(trees.flatMap(cancelledWith).map(keyOf));
      for (const task of tasks) others.delete(keyOf(task));
      return others.size;
    },
  });
  if (isError) return 'Unfinished sub-tasks are cancelled, too; they could not be counted.';
  if (count === undefined) return 'Counting the sub-tasks…';
  return count === 0 ? (
    'No sub-task is affected.'
  ) : (
    <strong>This also cancels {plural(count, 'sub-task')}.</strong>
  );
}
