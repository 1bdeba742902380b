/** A published task whose id its caller has chosen. */
export interface ChosenId {
  readonly hash: Uint32Array;
  readonly fingerprint: number;
}

/** Whether a task is the one that has its id. With `undecided`, another task had the id, but has been refused since. */
export const IdVerdict = { own: 0, conflict: 1, undecided: 2 } as const;

const REQUESTER_VALUES = 2 ** 19;

/**
 * Packs a fingerprint into an exact number: `1 | u32 payload | u19 requester | u1 isShared`. The arguments are hashes.
 * Any requester may repeat a shared task.
 */
export function packFingerprint(payload: number, requester: number, isShared: boolean): number {
  return (
    2 ** 52 + (payload * REQUESTER_VALUES + ((requester >>> 0) % REQUESTER_VALUES)) * 2 + Number(isShared)
  );
}

/** Whether a task with this fingerprint repeats the one with the `known` fingerprint. */
export function repeats(known: number, fingerprint: number): boolean {
  const ignored = known % 2 === 1 ? 2 * REQUESTER_VALUES : 2;
  return Math.floor(known / ignored) === Math.floor(fingerprint / ignored);
}
