/** Validates the requests of `ReplayFromStep`, and bounds and merges its responses. Pure. */
import { create } from '@bufbuild/protobuf';
import { invalid } from '../../std/errors.ts';
import type {
  ReplayFromStepRequest as Request,
  ReplayFromStepResponse as Response,
} from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { ReplayFromStepResponseSchema } from '../../wire/gen/agenthub/v1/admin_pb.ts';

/** The most tasks in a request or a response. */
export const MAX_TASKS = 1000;
/** The most calls that are listed for one task. */
export const MAX_CALLS = 100;
const MAX_SKIPPED = 100;
/** Once the calls of a response have so many bytes of text, further tasks list only the chosen step. */
const MAX_CALL_BYTES = 512 * 1024;
/** A name, a colon and a key. */
const MAX_STEP_BYTES = 513;

/** @throws HubError `invalid` */
export function checkStepReplay({ step, taskIds, confirmations }: Request): void {
  if (step === '' || Buffer.byteLength(step) > MAX_STEP_BYTES)
    throw invalid('step', 'must be the name or the id of a step');
  if (taskIds.length > MAX_TASKS) throw invalid('task_ids', `must have at most ${MAX_TASKS} ids`);
  if (confirmations.length > 0 && confirmations.length !== taskIds.length)
    throw invalid('confirmations', 'must have one entry for each of task_ids');
}

/** Combines the responses of all partitions, and adds the named tasks that none of them has. */
export function merged(responses: readonly Response[], request: Request): Response {
  const tasks = responses.flatMap((response) => response.tasks);
  const skipped = responses.flatMap((response) => response.skipped);
  const found = new Set([...tasks, ...skipped].map(({ taskId }) => taskId));
  const missing = [...new Set(request.taskIds).difference(found)];
  const all = create(ReplayFromStepResponseSchema, {
    tasks,
    skipped: [...skipped, ...missing.map((taskId) => ({ taskId, reason: 'there is no such dead letter' }))],
    skippedCount: responses.reduce((sum, { skippedCount }) => sum + skippedCount, BigInt(missing.length)),
    remaining: responses.reduce((sum, { remaining }) => sum + remaining, 0n),
  });
  return truncated(all, request);
}

/** The response within its limits. */
export function truncated(response: Response, { taskIds }: Request): Response {
  let room = MAX_CALL_BYTES;
  const tasks = response.tasks.slice(0, MAX_TASKS).map((task) => {
    for (const { id, name, key } of task.calls) room -= Buffer.byteLength(id + name + key);
    return room >= 0 ? task : { ...task, calls: task.calls.slice(0, 1) };
  });
  return {
    ...response,
    tasks,
    skipped: taskIds.length > 0 ? response.skipped : response.skipped.slice(0, MAX_SKIPPED),
    remaining: response.remaining + BigInt(response.tasks.length - tasks.length),
  };
}
