/** Decides what a replay does, if the attempt that is failing makes the task a dead letter. Pure. */
import type { CallName, Verdict } from './blame.ts';
import type { Journal } from './journal.ts';
import type { ReplayWarning } from './warnings.ts';
import { describeCall } from './warnings.ts';

/** The broker's limits for the ids in a plan. */
const MAX_IDS = 1_000;
const MAX_ID_BYTES = 128 * 1024;

/** See `agenthub.v1.ReplayPlan`. */
export interface ReplayPlan {
  readonly discard: string[];
  readonly confirmation: string;
  readonly warning?: ReplayWarning;
}

/** Undefined if the replay has nothing to discard. The journal must still have the discarded steps of the verdict. */
export function planOf(
  { discarded, replayed, compensated, warning }: Verdict,
  journal: Journal,
): ReplayPlan | undefined {
  const finalCauses = ({ id }: CallName): string[] =>
    journal.causesOf(id).filter((one) => journal.steps.get(one)?.error?.final);
  const ids = [
    ...replayed.flatMap(({ id }) => [id, ...journal.causesOf(id)]),
    ...discarded.flatMap(finalCauses),
  ];
  if (ids.length === 0) return undefined;
  const risky =
    compensated ??
    [...replayed, ...discarded].find((call) => finalCauses(call).some((id) => journal.isFollowed(id)));
  const reason =
    'would run again, but later steps have followed its final error, and may have undone earlier steps';
  let room = MAX_ID_BYTES;
  return {
    discard: ids.slice(0, MAX_IDS).filter((id) => (room -= id.length) >= 0),
    confirmation: risky ? `${describeCall(risky)} ${reason}` : '',
    ...(warning && { warning }),
  };
}
