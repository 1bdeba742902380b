import { create } from '@bufbuild/protobuf';
import type { TaskFinder } from '../../broker/tasks/finder.ts';
import { namespaceOf } from '../../core/namespace.ts';
import type { TaskName } from '../../core/task-name.ts';
import { HubError } from '../../std/errors.ts';
import { GetTaskRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskKeys } from '../../wire/native/tasks/task-keys.ts';
import { partitionKey } from '../../wire/native/tasks/task-keys.ts';

/**
 * Checks a schedule for a split capability. With another key than the schedule that has its id, it could go to another
 * partition, and run beside that one instead of replacing it. `done` is called asynchronously.
 */
export function checkScheduleKey(
  finder: Pick<TaskFinder, 'find' | 'clock'>,
  { mailbox, id }: TaskName,
  keys: TaskKeys,
  done: (error: HubError | undefined) => void,
): void {
  const request = create(GetTaskRequestSchema, { mailbox, taskId: id, includeTask: true });
  finder.find(namespaceOf(mailbox), request, undefined, (error, response) => {
    const stored = response?.task?.repeat && response.task.task;
    const isMoved = stored && partitionKey(stored) !== partitionKey(keys);
    finder.clock.soon(() => done(isMoved ? refusal(id) : error));
  });
}

function refusal(id: string): HubError {
  return new HubError(
    'conflict',
    `the schedule ${id} exists with another serial or affinity key, which selects its partition; ` +
      'cancel it, let its unfinished task end, and publish it again',
    { field: 'task.id' },
  );
}
