import type { Hub, RequestOptions, TaskInfo, TaskInput, TaskResult } from '../client/index.ts';
import { hasEnded } from '../client/queries/task-query.ts';
import { TaskFailedError } from '../client/tasks/failures.ts';
import { HubError } from '../std/errors.ts';
import { sendOrUpload } from './input/payload-input.ts';
import { storedResult } from './stored-result.ts';
import { erasedTask } from './tasks.ts';

/** How long a result that waits in its reply mailbox may take to arrive, in milliseconds. */
const UNREAD_MS = 2_000;

/**
 * Like `Hub.request`, given the task that has the id already, if any. If that task has ended without a kept result, the SDK
 * would wait half a minute for one.
 */
export async function requestAgain(
  hub: Hub,
  task: TaskInput & { readonly id: string; readonly to: string },
  earlier: TaskInfo | undefined,
  options: RequestOptions,
): Promise<TaskResult> {
  const request = (timeoutMs = options.timeoutMs): Promise<TaskResult> =>
    sendOrUpload(hub, task, (one) => hub.request(one, { ...options, timeoutMs }));
  if (earlier?.erased) throw erasedTask(task.id);
  // A sub-task may run again under its id.
  if (!earlier || !hasEnded(earlier.state) || earlier.acceptedAtMs > 0 || task.parent) return request();
  // The broker refuses this if the earlier task has another payload or requester.
  const { duplicate } = await sendOrUpload(hub, task, (one) =>
    hub.publish(one, { durability: options.durability }),
  );
  if (duplicate === false) return request();
  const stored = await storedResult(hub, { mailbox: task.to, id: task.id }).catch((error: unknown) => {
    if (!(error instanceof HubError)) throw error;
  });
  if (stored && stored.outcome !== 'succeeded' && stored.outcome !== 'delivered')
    throw new TaskFailedError(stored);
  if (stored) return stored;
  return request(UNREAD_MS).catch((error: unknown) => {
    if (!(error instanceof HubError) || error.code !== 'deadline') throw error;
    const message = `task ${task.id} has already ended (${earlier.state}), and its result is not kept; to run it again, give it another --id`;
    throw new HubError('not_found', message, { cause: error });
  });
}
