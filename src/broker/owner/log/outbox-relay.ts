import { DirtySet } from '../../../std/collections/dirty-set.ts';
import type { OutboxMessage } from '../../../core/shard/outbox.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { backoff } from '../../../std/backoff.ts';
import type { Clock, Random } from '../../../std/clock.ts';
import type { HubError } from '../../../std/errors.ts';
import type { LogWriter } from './log-writer.ts';

/** The limits of one append. */
const MAX_MESSAGES = 2000;
const MAX_BYTES = 200 * 1024;

/** Appends messages with consecutive numbers to the log of a shard. `done` is called when they are durable there. */
export type Forward = (
  destination: number,
  source: number,
  messages: readonly OutboxMessage[],
  done: (error: HubError | undefined) => void,
) => void;

/** Options of {@link OutboxRelay}. */
export interface OutboxRelayOptions {
  readonly shard: number;
  readonly state: ShardState;
  readonly logWriter: LogWriter;
  readonly forward: Forward;
  readonly clock: Clock;
  readonly random: Random;
}

/**
 * The sending side of a shard's transactional outbox. Messages are forwarded in order, with one append in flight per
 * destination, and are marked as forwarded when the append is durable. The receiver ignores duplicates.
 */
export class OutboxRelay {
  private readonly options: OutboxRelayOptions;
  private readonly busy = new Set<number>();
  /** Destinations whose last append has failed. */
  private readonly failing = new Set<number>();
  private readonly forwardedUpTo: number[] = [];
  /** The callbacks of {@link afterPending} by destination, each with the number that it waits for, in ascending order. */
  private readonly waiters: { readonly number: number; readonly callback: () => void }[][] = [];
  /** Destinations that have new messages. */
  private readonly dirty = new DirtySet();
  private closed = false;

  constructor(options: OutboxRelayOptions) {
    this.options = options;
  }

  /** The size of the pending messages, except for failing destinations, because waiting for those could stall the shard for good. */
  get drainingBytes(): number {
    const { outbox } = this.options.state;
    let { bytes } = outbox;
    for (const destination of this.failing) bytes -= outbox.bytesFor(destination);
    return bytes;
  }

  /** Whether the last append to the destination has failed. */
  isFailing(destination: number): boolean {
    return this.failing.has(destination);
  }

  /** Marks a destination as having new messages, which the next {@link run} sends in one batch. */
  mark(destination: number): void {
    this.dirty.add(destination);
  }

  run(): void {
    this.dirty.drain((destination) => this.pump(destination));
  }

  /** Sends the pending messages of all destinations. */
  runAll(): void {
    for (let destination = 0; destination < this.options.state.outbox.shards; destination++)
      this.pump(destination);
  }

  /** Calls `callback` when the committed messages for the destination are in its log. */
  afterPending(destination: number, callback: () => void): void {
    const number = this.options.state.outbox.pending(destination).at(-1)?.number ?? 0;
    if (number <= (this.forwardedUpTo[destination] ?? 0)) callback();
    else (this.waiters[destination] ??= []).push({ number, callback });
  }

  /** Sends the pending messages of a destination, unless an append is in flight. */
  private pump(destination: number, attempt = 0): void {
    const { state, forward, shard, logWriter, clock, random } = this.options;
    if (this.closed || this.busy.has(destination)) return;
    const messages: OutboxMessage[] = [];
    let bytes = 0;
    const pending = state.outbox.pending(destination);
    // Messages up to the mark have been forwarded, but the `forwarded` operation is not committed yet.
    for (let at = countUpTo(pending, this.forwardedUpTo[destination] ?? 0); at < pending.length; at++) {
      const message = pending[at]!;
      const before = messages.at(-1);
      bytes += message.entry.length;
      if (before && (messages.length === MAX_MESSAGES || bytes > MAX_BYTES)) break;
      // A record stores only the number of its first message, and each new epoch skips numbers.
      if (before && message.number !== before.number + 1) break;
      messages.push(message);
    }
    const last = messages.at(-1);
    if (!last) return;
    this.busy.add(destination);
    forward(destination, shard, messages, (error) => {
      if (this.closed) return;
      if (error) {
        this.failing.add(destination);
        const wait = backoff(attempt + 1, { initialMs: 20, maxMs: 1000 }, random.float());
        clock.after(wait, () => {
          this.busy.delete(destination);
          this.pump(destination, attempt + 1);
        });
        return;
      }
      this.busy.delete(destination);
      this.failing.delete(destination);
      this.forwardedUpTo[destination] = last.number;
      logWriter.record.forwarded(destination, last.number);
      logWriter.touchLater();
      const waiters = this.waiters[destination] ?? [];
      for (const { callback } of waiters.splice(0, countUpTo(waiters, last.number))) callback();
      this.pump(destination);
    });
  }

  close(): void {
    this.closed = true;
  }
}

/** How many of the messages, which are sorted by number, have a number up to `mark`. */
function countUpTo(messages: readonly Pick<OutboxMessage, 'number'>[], mark: number): number {
  let low = 0;
  let high = messages.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (messages[middle]!.number <= mark) low = middle + 1;
    else high = middle;
  }
  return low;
}
