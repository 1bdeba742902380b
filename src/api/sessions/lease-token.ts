import type { IdKey } from '../../std/hash/id-hash.ts';
import { hashWords, idKey } from '../../std/hash/id-hash.ts';
import type { Lease, LeaseId } from '../../wire/native/frames/lease.ts';

const TAG = 4;

type Mutable<T> = { -readonly [K in keyof T]: T[K] };

/**
 * Makes a session's leases unguessable, and invalid in any other session.
 *
 * Tasks that were appended together share a tag, so a client that gets one of them could derive the leases of the
 * others. Therefore the tag that the client sees is masked with a keyed hash of session, order and delivery. Unmasking
 * restores the tag of a real lease, and gives a wrong tag for a forged one. All brokers of a cluster have the same key.
 */
export class LeaseTokens {
  private readonly key: IdKey;
  private readonly masked: Mutable<LeaseId> = {
    shard: 0,
    order: 0,
    tag: 0,
    delivery: 0,
    epoch: 0,
    slot: 0,
  };

  /** Caches the last {@link mask}, which a settlement needs twice. */
  private last = { order: -1, delivery: -1, mask: 0 };

  /** @param secret a value that all brokers of the cluster know, and no client does. */
  constructor(secret: string, session: string) {
    this.key = idKey(`${secret} leases of ${session}`);
  }

  /** Returns the masked lease. The next call reuses the object. */
  maskLease({ shard, order, tag, delivery, epoch, slot }: LeaseId): LeaseId {
    const { masked } = this;
    masked.shard = shard;
    masked.order = order;
    masked.tag = (tag ^ this.mask(order, delivery)) >>> 0;
    masked.delivery = delivery;
    masked.epoch = epoch;
    masked.slot = slot;
    return masked;
  }

  /** Unmasks a lease in place. */
  unmask(lease: Lease): void {
    lease.tag = (lease.tag ^ this.mask(lease.order, lease.delivery)) >>> 0;
  }

  /**
   * Unmasks the serialized lease in `bytes[start, end)` in place, and reads it into `lease`.
   *
   * @throws HubError `invalid` if the length is wrong.
   */
  unmaskInPlace(bytes: Uint8Array, start: number, end: number, lease: Lease): void {
    lease.read(bytes, start, end);
    this.unmask(lease);
    for (let at = 0; at < 4; at++) bytes[start + TAG + at] = lease.tag >>> (8 * at);
  }

  /** The value that is XORed with the tag. */
  private mask(order: number, delivery: number): number {
    const { last } = this;
    if (order === last.order && delivery === last.delivery) return last.mask;
    last.order = order;
    last.delivery = delivery;
    last.mask = hashWords(order | 0, (order / 0x1_0000_0000) | 0, delivery, this.key);
    return last.mask;
  }
}
