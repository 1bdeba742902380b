import { fnv1aText } from '../../std/hash/fnv1a.ts';
import { SCHEDULE_FINGERPRINT } from './chosen-ids.ts';

/** A published task whose id its caller has chosen. */
export interface ChosenId {
  readonly hash: Uint32Array;
  readonly fingerprint: number;
  /** Whether its requester expects a result in its reply mailbox. */
  readonly wantsResult: boolean;
}

/**
 * Whether a task is the one that has its id, or what else has it. With `undecided`, another task had the id, but has been
 * refused since.
 */
export const IdVerdict = {
  own: 0,
  otherPayload: 1,
  undecided: 2,
  otherRequester: 3,
  schedule: 4,
  task: 5,
} as const;

const REQUESTER_VALUES = 2 ** 19;
const NO_REQUESTER = (fnv1aText('') >>> 0) % REQUESTER_VALUES;

/**
 * Packs a fingerprint into an exact number: `1 | u32 payload | u19 requester | u1 isShared`. The arguments are hashes.
 * Any requester may repeat a shared task.
 */
export function packFingerprint(payload: number, requester: number, isShared: boolean): number {
  return (
    2 ** 52 + (payload * REQUESTER_VALUES + ((requester >>> 0) % REQUESTER_VALUES)) * 2 + Number(isShared)
  );
}

/**
 * Compares a task with the one that has the `known` fingerprint. A task without a requester sends no result, so anybody
 * who expects none may repeat it. Another requester does not learn whether the payloads are equal.
 */
export function compare(known: number, { fingerprint, wantsResult }: ChosenId): number {
  if (known === fingerprint) return IdVerdict.own;
  if (known === SCHEDULE_FINGERPRINT) return IdVerdict.schedule;
  if (fingerprint === SCHEDULE_FINGERPRINT) return IdVerdict.task;
  const isShared = known % 2 === 1 || (!wantsResult && requesterOf(known) === NO_REQUESTER);
  if (!isShared && requesterOf(known) !== requesterOf(fingerprint)) return IdVerdict.otherRequester;
  return payloadOf(known) === payloadOf(fingerprint) ? IdVerdict.own : IdVerdict.otherPayload;
}

function requesterOf(fingerprint: number): number {
  return Math.floor(fingerprint / 2) % REQUESTER_VALUES;
}

function payloadOf(fingerprint: number): number {
  return Math.floor(fingerprint / (2 * REQUESTER_VALUES));
}
