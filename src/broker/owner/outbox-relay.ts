import { DirtySet } from '../../std/collections/dirty-set.ts';
import type { OutboxMessage } from '../../core/shard/outbox.ts';
import type { ShardState } from '../../core/shard/state.ts';
import { backoff } from '../../std/backoff.ts';
import type { Clock, Random } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import type { Journal } from './journal.ts';

/** The limits of one append. */
const PARCELS = 2000;
const PARCEL_BYTES = 200 * 1024;

/** Appends messages with consecutive numbers to the log of a shard. `done` is called when they are durable there. */
export type Forward = (
  destination: number,
  source: number,
  parcels: readonly OutboxMessage[],
  done: (error: HubError | undefined) => void,
) => void;

/** Options of {@link OutboxRelay}. */
export interface ForwarderOptions {
  readonly shard: number;
  readonly state: ShardState;
  readonly journal: Journal;
  readonly forward: Forward;
  readonly clock: Clock;
  readonly random: Random;
}

/**
 * The sending side of a shard's transactional outbox. Messages are forwarded in order, with one append in flight per
 * destination, and are marked as forwarded when the append is durable. The receiver ignores duplicates.
 */
export class OutboxRelay {
  private readonly options: ForwarderOptions;
  private readonly busy = new Set<number>();
  private readonly marked: number[] = [];
  /** Destinations that have new messages. */
  private readonly dirty = new DirtySet();
  private closed = false;

  constructor(options: ForwarderOptions) {
    this.options = options;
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

  /** Sends the pending messages of a destination, unless an append is in flight. */
  private pump(destination: number, attempt = 0): void {
    const { state, forward, shard, journal, clock, random } = this.options;
    if (this.closed || this.busy.has(destination)) return;
    const parcels: OutboxMessage[] = [];
    let bytes = 0;
    const pending = state.outbox.pending(destination);
    // Messages up to the mark have been forwarded, but the `forwarded` operation is not committed yet.
    for (let at = arrived(pending, this.marked[destination] ?? 0); at < pending.length; at++) {
      const parcel = pending[at]!;
      const before = parcels.at(-1);
      bytes += parcel.entry.length;
      if (before && (parcels.length === PARCELS || bytes > PARCEL_BYTES)) break;
      // A record stores only the number of its first message, and each new epoch skips numbers.
      if (before && parcel.number !== before.number + 1) break;
      parcels.push(parcel);
    }
    const last = parcels.at(-1);
    if (!last) return;
    this.busy.add(destination);
    forward(destination, shard, parcels, (error) => {
      if (this.closed) return;
      if (error) {
        const wait = backoff(attempt + 1, { initialMs: 20, maxMs: 1000 }, random.float());
        clock.after(wait, () => {
          this.busy.delete(destination);
          this.pump(destination, attempt + 1);
        });
        return;
      }
      this.busy.delete(destination);
      this.marked[destination] = last.number;
      journal.record.forwarded(destination, last.number);
      journal.touch();
      this.pump(destination);
    });
  }

  close(): void {
    this.closed = true;
  }
}

/** How many of the messages, which are sorted by number, have a number up to `mark`. */
function arrived(parcels: readonly OutboxMessage[], mark: number): number {
  let low = 0;
  let high = parcels.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (parcels[middle]!.number <= mark) low = middle + 1;
    else high = middle;
  }
  return low;
}
