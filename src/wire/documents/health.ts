/** The progress of a drain, as shown by `/drain`. */
export interface DrainStatus {
  readonly state: 'serving' | 'draining' | 'drained';
  /** Shards that other brokers still have to take over; 0 if no other broker could. */
  readonly shards: number;
  /** Sessions that still have to move. Event bus streams can't move, and end with the broker. */
  readonly sessions: number;
  /** Tasks that workers connected to this broker still hold. */
  readonly activeTasks: number;
  /** In the state `serving`: whether the cluster lists this broker, so that it can take over shards. */
  readonly registered?: boolean;
}

/** The health of a broker. */
export interface Health {
  readonly checks: readonly HealthCheck[];
  readonly version: string;
  readonly uptimeMs: number;
}

/** The result of one health check. */
export interface HealthCheck {
  readonly name: string;
  readonly healthy: boolean;
  /** The problem, or other useful information. */
  readonly message?: string;
  /**
   * The probe that fails with this check. `life` (liveness): a restart may help. `readiness`: the broker accepts no new
   * work for now, for example because it is starting or draining.
   */
  readonly concerns: 'life' | 'readiness';
  /** The time of the check, in Unix milliseconds. */
  readonly checkedAt: number;
  readonly durationMs: number;
}
