/**
 * How a session leaves a silent broker.
 *
 * - `pinned`: it can't, and ends with its broker
 * - `quick`: its client has declared `Hello.fails_over_quickly`
 * - `slow`: its client may wait for long timeouts
 */
export type FailoverKind = 'pinned' | 'quick' | 'slow';

/**
 * Makes a session id from hexadecimal digits. The log has only the ids of sessions, so the first digits have the kind:
 * 000 to 007 if it is pinned, and 008 to 00f if it is quick. All other digits mean a slow session.
 */
export function newSessionId(digits: string, kind: FailoverKind): string {
  if (failoverKindOf(digits) === kind) return digits;
  if (kind === 'slow') return `ff${digits.slice(2)}`;
  const third = (Number.parseInt(digits[2]!, 16) % 8) + (kind === 'quick' ? 8 : 0);
  return `00${third.toString(16)}${digits.slice(3)}`;
}

/** The kind that {@link newSessionId} has put into an id. */
export function failoverKindOf(id: string): FailoverKind {
  if (!id.startsWith('00')) return 'slow';
  return id[2]! < '8' ? 'pinned' : 'quick';
}
