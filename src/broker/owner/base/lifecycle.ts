/**
 * The lifecycle of a group of an owner's parts. The owner calls the steps in this order. A group omits the steps in which
 * it has no work.
 */
export interface Lifecycle {
  /** The owner's epoch is committed, and the replayed tasks are restored. The group may write to the log. */
  serve?(): void;
  /** Sessions have reported their attachments and leases, or have had the chance to. Tasks may start, expire and move. */
  deliver?(): void;
  /** Does the work that no event triggers. Called about once a second while the owner serves. */
  housekeep?(): void;
  /** Starts no more work. Called at the start of a handover and before {@link stop}, so it may be called twice. */
  leave?(): void;
  /** Only in a handover: writes to the log what the next owner could not complete. */
  flush?(): void;
  /** Cancels what is left. May follow any step. */
  stop?(): void;
}
