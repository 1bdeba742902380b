import { Outcome } from '../../core/shard/state.ts';
import { TaskState } from '../gen/agenthub/v1/broker_pb.ts';

const ENDED: Record<number, TaskState> = {
  [Outcome.succeeded]: TaskState.SUCCEEDED,
  [Outcome.failed]: TaskState.FAILED,
  [Outcome.cancelled]: TaskState.CANCELLED,
  [Outcome.expired]: TaskState.EXPIRED,
  [Outcome.delivered]: TaskState.DELIVERED,
};

/** The task state for the recorded outcome of a finished task. */
export function endedState(outcome: number): TaskState {
  return ENDED[outcome] ?? TaskState.FINISHED;
}
