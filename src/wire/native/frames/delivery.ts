import type { LeaseId } from './lease.ts';

/** The value of {@link Delivery.bytes} when there is nothing to deliver. */
export const NO_BYTES: Uint8Array = new Uint8Array(0);

/**
 * A task or a result for a client, serialized in `bytes[start, end)`. The receiver may modify the object, but must not
 * keep it, because it is reused for the next delivery.
 */
export class Delivery {
  /** The client's number for the attachment that receives the delivery. */
  attachment = 0;
  /** Absent for copies to listeners. */
  lease: LeaseId | undefined;
  attempt = 0;
  /** Unix milliseconds. */
  acceptedMs = 0;
  isResult = false;
  bytes = NO_BYTES;
  start = 0;
  end = 0;
}
