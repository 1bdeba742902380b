/** An entry that this shard has committed and must forward to a shard's log, such as a result for its requester. */
export interface OutboxMessage {
  /** Increases for each pair of shards. There are gaps where a new epoch begins. */
  readonly number: number;
  readonly mailbox: string;
  readonly type: string;
  /** The entry for the destination's record, ready to be copied. */
  readonly entry: Uint8Array;
  /** The record of this shard that holds the message. The log must not be truncated past it. */
  readonly sequence: number;
}

/**
 * The transactional outbox of a shard: the messages that it still has to forward, and the high-water marks of the
 * messages that it has received.
 *
 * Messages are numbered per pair of shards and forwarded in order. The receiver remembers the last number that it
 * accepted and ignores duplicates. So each message arrives exactly once, even if either side crashes.
 */
export class Outbox {
  /** The size of the pending entries. */
  bytes = 0;
  private readonly waiting: OutboxMessage[][] = [];
  private readonly waitingBytes: number[] = [];
  private readonly lastIssued: number[] = [];
  private readonly lastForwarded: number[] = [];
  private readonly lastReceived: number[] = [];

  /** `shards` is the initial number of shards. The outbox grows when it sees higher shard numbers. */
  constructor(shards: number) {
    if (shards > 0) this.ensureShard(shards - 1);
  }

  /** The number of shards known so far. */
  get shards(): number {
    return this.waiting.length;
  }

  /** The number of the last message for the destination. */
  issued(destination: number): number {
    return this.lastIssued[destination] ?? 0;
  }

  /** The number of the last message from the source. */
  received(source: number): number {
    return this.lastReceived[source] ?? 0;
  }

  /** The messages for the destination that have not been forwarded yet, in order. */
  pending(destination: number): readonly OutboxMessage[] {
    return this.waiting[destination] ?? [];
  }

  /** The size of the pending entries for the destination. */
  bytesFor(destination: number): number {
    return this.waitingBytes[destination] ?? 0;
  }

  /** Whether a pending message satisfies the predicate. */
  has(predicate: (message: OutboxMessage) => boolean): boolean {
    return this.waiting.some((messages) => messages.some(predicate));
  }

  get size(): number {
    return this.waiting.reduce((sum, messages) => sum + messages.length, 0);
  }

  /** Adds a message. Ignores one that is already known, as after replaying a record. */
  add(destination: number, message: OutboxMessage): void {
    this.ensureShard(destination);
    if (message.number <= this.lastIssued[destination]!) return;
    this.lastIssued[destination] = message.number;
    if (message.number <= this.lastForwarded[destination]!) return;
    this.waiting[destination]!.push(message);
    this.countBytes(destination, message.entry.length);
  }

  /** Records that all messages up to `upTo` are in the destination's log. */
  forwarded(destination: number, upTo: number): void {
    this.ensureShard(destination);
    if (upTo <= this.lastForwarded[destination]!) return;
    this.lastForwarded[destination] = upTo;
    if (upTo > this.lastIssued[destination]!) this.lastIssued[destination] = upTo;
    const messages = this.waiting[destination]!;
    let count = 0;
    while (count < messages.length && messages[count]!.number <= upTo) count++;
    for (const { entry } of messages.splice(0, count)) this.countBytes(destination, -entry.length);
  }

  /** Records a message from `source`. Returns false for a duplicate. */
  receive(source: number, number: number): boolean {
    this.ensureShard(source);
    if (number <= this.lastReceived[source]!) return false;
    this.lastReceived[source] = number;
    return true;
  }

  /** The lowest sequence number of a record that holds a pending message, or `Infinity`. */
  oldest(): number {
    let oldest = Infinity;
    for (const messages of this.waiting) {
      if (messages.length > 0) oldest = Math.min(oldest, messages[0]!.sequence);
    }
    return oldest;
  }

  /** The high-water marks, which a checkpoint must preserve across truncation. */
  marks(): { forwarded: number[]; received: number[] } {
    return { forwarded: [...this.lastForwarded], received: [...this.lastReceived] };
  }

  /** Raises the marks to those of a checkpoint. */
  restore(marks: { forwarded: readonly number[]; received: readonly number[] }): void {
    marks.forwarded.forEach((number, shard) => this.forwarded(shard, number));
    marks.received.forEach((number, shard) => {
      this.ensureShard(shard);
      if (number > this.lastReceived[shard]!) this.lastReceived[shard] = number;
    });
  }

  private countBytes(destination: number, bytes: number): void {
    this.bytes += bytes;
    this.waitingBytes[destination]! += bytes;
  }

  /** Grows the tables to include `shard`. */
  private ensureShard(shard: number): void {
    while (this.waiting.length <= shard) {
      this.waiting.push([]);
      this.waitingBytes.push(0);
      this.lastIssued.push(0);
      this.lastForwarded.push(0);
      this.lastReceived.push(0);
    }
  }
}
