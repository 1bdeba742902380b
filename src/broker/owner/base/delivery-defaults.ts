/** Defaults for tasks that don't set their own values. */
export interface DeliveryDefaults {
  readonly maxAttempts: number;
  readonly backoffInitialMs: number;
  readonly backoffMaxMs: number;
  /** The run-time limit of one attempt, in milliseconds; 0 means unlimited. */
  readonly maxRunMs: number;
  /** How long a task is postponed while a service is unavailable, in milliseconds. */
  readonly maxOutageMs: number;
  /** A worker that only fails is set aside when others have completed so many of its tasks; 0 means never. */
  readonly setAsideAfter: number;
}
