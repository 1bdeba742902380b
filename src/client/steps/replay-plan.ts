/** Decides what a replay does, if the attempt that is failing makes the task a dead letter. Pure. */
import type { Journal } from './journal.ts';
import type { DecidedCall } from './scope-failures.ts';
import { describeCall } from './warnings.ts';

/** The broker's limits for the ids in a plan. */
const MAX_IDS = 1_000;
const MAX_ID_BYTES = 128 * 1024;

/** See `agenthub.v1.ReplayPlan`. */
export interface ReplayPlan {
  readonly discard: string[];
  readonly confirmation: string;
}

/** Undefined if the replay needs neither a discard nor a confirmation. The journal must still have the failed steps. */
export function planOf(calls: readonly DecidedCall[], journal: Journal): ReplayPlan | undefined {
  const repeated = calls.filter(({ runsAgain }) => runsAgain !== 'never');
  const finalCauses = (id: string): string[] =>
    journal.causesOf(id).filter((one) => journal.steps.get(one)?.error?.final);
  const ids = repeated.flatMap(({ call: { id }, runsAgain }) =>
    runsAgain === 'replay' ? [id, ...journal.causesOf(id)] : finalCauses(id),
  );
  // If a failure is stored without `needsConfirmation`, only the records of inner steps show a compensation.
  const isCompensatedInside = (id: string): boolean =>
    [id, ...journal.causesOf(id)].some((one) => journal.steps.get(one)?.error?.needsConfirmation) ||
    finalCauses(id).some((one) => journal.isFollowed(one));
  const unsafe = repeated.find(
    ({ call, needsConfirmation }) => needsConfirmation || isCompensatedInside(call.id),
  );
  if (ids.length === 0 && unsafe === undefined) return undefined;
  const reason =
    'would run again, but later calls have followed its error, and may have undone earlier steps';
  let room = MAX_ID_BYTES;
  return {
    discard: ids.slice(0, MAX_IDS).filter((id) => (room -= id.length) >= 0),
    confirmation: unsafe ? `${describeCall(unsafe.call)} ${reason}` : '',
  };
}
