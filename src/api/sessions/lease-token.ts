import type { IdKey } from '../../std/hash/id-hash.ts';
import { hashWords, idKey } from '../../std/hash/id-hash.ts';
import type { Lease, LeaseName } from '../../wire/native/lease.ts';

const TAG = 4;

type Mutable<T> = { -readonly [K in keyof T]: T[K] };

/**
 * Makes the leases of a session useless to other clients, and leases that a client was not given impossible to guess.
 *
 * Tasks that were appended together share a tag, so a client that gets one of them could name the leases of its
 * neighbours. Therefore, the tag that the client sees is combined with a keyed hash of session, order and delivery.
 * When the lease comes back, the original tag is restored; for a made-up lease, the result is wrong. All brokers of a
 * cluster have the same key.
 */
export class LeaseTokens {
  private readonly key: IdKey;
  private readonly sealed: Mutable<LeaseName> = {
    shard: 0,
    order: 0,
    tag: 0,
    delivery: 0,
    epoch: 0,
    slot: 0,
  };

  /** The last {@link mask}. When a lease comes back from the client and ends, it is needed twice. */
  private last = { order: -1, delivery: -1, mask: 0 };

  /** @param secret a text that the brokers of the cluster know, but clients don't. */
  constructor(secret: string, session: string) {
    this.key = idKey(`${secret} leases of ${session}`);
  }

  /** Returns the lease in the form that the client knows. The object is reused by the next call. */
  seal({ shard, order, tag, delivery, epoch, slot }: LeaseName): LeaseName {
    const { sealed } = this;
    sealed.shard = shard;
    sealed.order = order;
    sealed.tag = (tag ^ this.mask(order, delivery)) >>> 0;
    sealed.delivery = delivery;
    sealed.epoch = epoch;
    sealed.slot = slot;
    return sealed;
  }

  /** Restores a lease that was read in the form that the client knows. */
  open(lease: Lease): void {
    lease.tag = (lease.tag ^ this.mask(lease.order, lease.delivery)) >>> 0;
  }

  /**
   * Restores the lease in `bytes[start, end)` in place, and leaves it in `lease`.
   *
   * @throws HubError `invalid` if the length is wrong.
   */
  openIn(bytes: Uint8Array, start: number, end: number, lease: Lease): void {
    lease.read(bytes, start, end);
    this.open(lease);
    for (let at = 0; at < 4; at++) bytes[start + TAG + at] = lease.tag >>> (8 * at);
  }

  /** What the tag is combined with. */
  private mask(order: number, delivery: number): number {
    const { last } = this;
    if (order === last.order && delivery === last.delivery) return last.mask;
    last.order = order;
    last.delivery = delivery;
    last.mask = hashWords(order | 0, (order / 0x1_0000_0000) | 0, delivery, this.key);
    return last.mask;
  }
}
