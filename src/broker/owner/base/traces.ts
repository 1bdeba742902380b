/** A delivery of a task to a worker. */
export interface DeliveryInfo {
  readonly shard: number;
  readonly session: string;
  readonly attempt: number;
  readonly acceptedMs: number;
}

/** The part of tracing that an owner uses. */
export interface OwnerTraces {
  /** Records the delivery span of the task in `bytes[start, end)`. */
  delivered(bytes: Uint8Array, start: number, end: number, delivery: DeliveryInfo): void;
  /** Begins the trace of a task that a schedule has created, which does not pass through the ingress. */
  inNewTrace(task: Uint8Array): Uint8Array;
}
