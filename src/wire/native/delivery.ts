import type { LeaseName } from './lease.ts';

/** What {@link Delivery.bytes} are when there is nothing to deliver. */
export const NO_BYTES: Uint8Array = new Uint8Array(0);

/**
 * A task or a result on its way to a client, serialized in `bytes[start, end)`. Whoever is given one may change it, but
 * must not keep it: the object is used again for the next one.
 */
export class Delivery {
  /** The client's number for the attachment that it goes through. */
  attachment = 0;
  /** Absent for copies to listeners. */
  lease: LeaseName | undefined;
  attempt = 0;
  /** Unix milliseconds. */
  acceptedMs = 0;
  isResult = false;
  bytes = NO_BYTES;
  start = 0;
  end = 0;
}
