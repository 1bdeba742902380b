/** Something that one shard decided and another one has to learn: a result for its requester. */
export interface OutboxMessage {
  /** Increases for each pair of shards. There are gaps where a new epoch begins. */
  readonly number: number;
  readonly mailbox: string;
  readonly type: string;
  /** The entry for the destination's record, ready to be copied. */
  readonly entry: Uint8Array;
  /** The record of this shard that holds the parcel. The log must not be cut above it. */
  readonly sequence: number;
}

/**
 * What a shard still has to forward to others, and what it has received from them.
 *
 * Parcels are numbered for each pair of shards and forwarded in order. The receiver remembers the last number that it
 * accepted and ignores repeats. So each parcel arrives exactly once, no matter who crashes when.
 */
export class Outbox {
  private readonly waiting: OutboxMessage[][] = [];
  private readonly lastIssued: number[] = [];
  private readonly lastForwarded: number[] = [];
  private readonly lastReceived: number[] = [];

  /** `shards` is the initial number of shards. It grows as more of them appear. */
  constructor(shards: number) {
    if (shards > 0) this.know(shards - 1);
  }

  /** The number of shards known so far. */
  get shards(): number {
    return this.waiting.length;
  }

  /** The number of the last parcel for that shard. */
  issued(destination: number): number {
    return this.lastIssued[destination] ?? 0;
  }

  /** The parcels for that shard that have not been forwarded yet, in order. */
  pending(destination: number): readonly OutboxMessage[] {
    return this.waiting[destination] ?? [];
  }

  /** Whether there is such a parcel among those that have not been forwarded yet. */
  has(wanted: (parcel: OutboxMessage) => boolean): boolean {
    return this.waiting.some((parcels) => parcels.some(wanted));
  }

  get size(): number {
    return this.waiting.reduce((sum, parcels) => sum + parcels.length, 0);
  }

  /** Adds a parcel. Ignores it if it is already known, as after replaying a record. */
  add(destination: number, parcel: OutboxMessage): void {
    this.know(destination);
    if (parcel.number <= this.lastIssued[destination]!) return;
    this.lastIssued[destination] = parcel.number;
    if (parcel.number > this.lastForwarded[destination]!) this.waiting[destination]!.push(parcel);
  }

  /** Notes that all parcels up to that number are in the other shard's log. */
  forwarded(destination: number, upTo: number): void {
    this.know(destination);
    if (upTo <= this.lastForwarded[destination]!) return;
    this.lastForwarded[destination] = upTo;
    if (upTo > this.lastIssued[destination]!) this.lastIssued[destination] = upTo;
    const parcels = this.waiting[destination]!;
    let count = 0;
    while (count < parcels.length && parcels[count]!.number <= upTo) count++;
    parcels.splice(0, count);
  }

  /** Notes a parcel from that shard. Returns false if it was received before. */
  receive(source: number, number: number): boolean {
    this.know(source);
    if (number <= this.lastReceived[source]!) return false;
    this.lastReceived[source] = number;
    return true;
  }

  /** The lowest sequence number of a record that holds a parcel not yet forwarded, or `Infinity`. */
  oldest(): number {
    let oldest = Infinity;
    for (const parcels of this.waiting) {
      if (parcels.length > 0) oldest = Math.min(oldest, parcels[0]!.sequence);
    }
    return oldest;
  }

  /** The marks that would be lost when the log is cut. */
  marks(): { forwarded: number[]; received: number[] } {
    return { forwarded: [...this.lastForwarded], received: [...this.lastReceived] };
  }

  /** Raises the marks to those of a checkpoint. */
  restore(marks: { forwarded: readonly number[]; received: readonly number[] }): void {
    marks.forwarded.forEach((number, shard) => this.forwarded(shard, number));
    marks.received.forEach((number, shard) => {
      this.know(shard);
      if (number > this.lastReceived[shard]!) this.lastReceived[shard] = number;
    });
  }

  /** Makes room for that shard and all before it. */
  private know(shard: number): void {
    while (this.waiting.length <= shard) {
      this.waiting.push([]);
      this.lastIssued.push(0);
      this.lastForwarded.push(0);
      this.lastReceived.push(0);
    }
  }
}
