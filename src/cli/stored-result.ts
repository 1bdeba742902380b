import type { Hub, TaskRef, TaskResult } from '../client/index.ts';
import { HubError } from '../std/errors.ts';
import { erasedTask } from './tasks.ts';

/**
 * The result of an ended task, if it is kept or in the history, and is for `requester`. Default: any requester.
 *
 * @throws HubError `not_found` if it is truncated or erased.
 */
export async function storedResult(
  hub: Hub,
  task: TaskRef,
  requester?: string,
): Promise<TaskResult | undefined> {
  const info = await hub.getTask({ ...task, includeResult: true, includeHistory: true });
  if (info?.erased) throw erasedTask(task.id);
  // The stored result of a dead letter has no payload, but its record has.
  const result = info?.state === 'dead' ? info.record?.result : (info?.result ?? info?.record?.result);
  if (!result || result.requester !== (requester ?? result.requester)) return undefined;
  const fullBytes = info?.record?.resultBytes ?? 0;
  if (result.size >= fullBytes) return result;
  throw new HubError(
    'not_found',
    `the result of task ${task.id} is truncated in the history, to ${result.size} of ${fullBytes} bytes; agenthub task get shows that part`,
  );
}
