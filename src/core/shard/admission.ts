/** What the owner has decided about a task with the busy policy `reject`. */
export const Admission = { unknown: 0, admitted: 1, rejected: 2 } as const;

/** Tasks in a stored record, by the hashes of their ids. */
export interface StoredTasks {
  readonly sequence: number;
  readonly hashes: readonly Uint32Array[];
}
