import type { GetTaskResponse } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { TaskState, WaitCause } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskRecord } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { endedState, isUnfinished } from '../../../wire/native/tasks/task-state.ts';
import type { TaskStatus } from './tree.ts';

/**
 * The status of a task according to its shard and the history; `undefined` if neither knows the task. A dead letter has
 * the state of its outcome, as it has in a ledger.
 */
export function statusOf(
  { task: view, wait }: Pick<GetTaskResponse, 'task' | 'wait'>,
  record: TaskRecord | undefined,
): TaskStatus | undefined {
  if (view && isUnfinished(view)) {
    const { state, waitsFor, heldSinceMs } = view;
    return { state, waitsFor: wait?.cause ?? waitsFor, startedAtMs: heldSinceMs, finishedAtMs: 0n };
  }
  const ended = { waitsFor: WaitCause.UNSPECIFIED, startedAtMs: record?.startedAtMs ?? 0n };
  if (view?.state === TaskState.DEAD) {
    const isExpired = view.deadReason === 'deadline' || view.deadReason === 'retention';
    return { ...ended, state: isExpired ? TaskState.EXPIRED : TaskState.FAILED, finishedAtMs: view.deadAtMs };
  }
  const result = record?.result;
  if (result) return { ...ended, state: endedState(result.outcome), finishedAtMs: result.finishedAtMs };
  // The view of a kept result has the time of that result, and that of a mere outcome has none.
  return view && { ...ended, state: view.state, finishedAtMs: view.acceptedAtMs };
}
