import { create } from '@bufbuild/protobuf';
import type { TaskFinder } from '../../broker/tasks/finder.ts';
import { namespaceOf } from '../../core/namespace.ts';
import type { TaskName } from '../../core/task-name.ts';
import { promised } from '../../std/done.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import type { GetTaskResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { GetTaskRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskKeys } from '../../wire/native/tasks/task-keys.ts';
import { partitionKey } from '../../wire/native/tasks/task-keys.ts';

/**
 * Checks a schedule for a split capability. With another key than the schedule that has its id, it could go to another
 * partition, and run beside that one instead of replacing it. `done` is called asynchronously.
 */
export function checkScheduleKey(
  finder: Pick<TaskFinder, 'find'>,
  { mailbox, id }: TaskName,
  keys: TaskKeys,
  done: (error: HubError | undefined) => void,
): void {
  const request = create(GetTaskRequestSchema, { mailbox, taskId: id, includeTask: true });
  promised<GetTaskResponse>((respond) => finder.find(namespaceOf(mailbox), request, undefined, respond)).then(
    ({ task: view }) => {
      const stored = view?.repeat && view.task;
      const isMoved = stored && partitionKey(stored) !== partitionKey(keys);
      done(isMoved ? refusal(id) : undefined);
    },
    (error: unknown) => done(toHubError(error)),
  );
}

function refusal(id: string): HubError {
  return new HubError(
    'conflict',
    `the schedule ${id} exists with another serial or affinity key, which selects its partition; ` +
      'cancel it, let its unfinished task end, and publish it again',
    { field: 'task.id' },
  );
}
