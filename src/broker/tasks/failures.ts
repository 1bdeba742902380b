import { Kind } from '../../core/shard/task-table.ts';
import type { AttemptFailure } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { decodeFailures, encodeFailure } from '../../wire/records/failure-list.ts';
import { readFailure } from '../../wire/records/failure-text.ts';
import type { OwnerView } from '../owner/view.ts';

/** The failed attempts that the shard knows of the task in this slot. Of a dead letter, that is only the last one. */
export function failuresOf({ state, tasks }: OwnerView, slot: number): AttemptFailure[] {
  if (state.tasks.kind[slot] !== Kind.task) return [];
  const deadLetter = state.deadLetters.get(slot);
  if (!deadLetter) return decodeFailures(tasks.failures.listOf(slot));
  const { reason, error, at } = deadLetter;
  if (reason === 'deadline' || reason === 'retention' || reason === 'cancelled') return [];
  return decodeFailures(encodeFailure({ ...readFailure(error), attempt: state.tasks.attempts[slot]!, at }));
}
