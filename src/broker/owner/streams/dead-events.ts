import { lengthOf, rangesOf } from '../../../core/shard/packs.ts';
import type { ShardState } from '../../../core/shard/state.ts';

/** The size of the events that a shard's dead letters and kept results hold, in bytes. */
export interface DeadEventBytes {
  /** What is in memory. */
  total: number;
  readonly byNamespace: Map<string, number>;
  /** By the id of the mailbox. `stored` includes the offloaded events. */
  readonly byMailbox: Map<number, { resident: number; stored: number }>;
}

/** Counts {@link DeadEventBytes} on demand, because only a shard that is short of room needs them. */
export class DeadEvents {
  readonly #state: ShardState;
  #bytes: DeadEventBytes | undefined;

  constructor(state: ShardState) {
    this.#state = state;
  }

  /** The sizes at the first use after {@link expire}. */
  get bytes(): DeadEventBytes {
    return (this.#bytes ??= this.#count());
  }

  /** Call about once a second. */
  expire(): void {
    this.#bytes = undefined;
  }

  #count(): DeadEventBytes {
    const { streams, deadLetters, tasks, mailboxes } = this.#state;
    const sum: DeadEventBytes = { total: 0, byNamespace: new Map(), byMailbox: new Map() };
    for (const [slot, { bytes, offloaded }] of streams.of(deadLetters)) {
      const id = tasks.mailbox[slot]!;
      const own = sum.byMailbox.get(id) ?? { resident: 0, stored: 0 };
      own.resident += bytes;
      own.stored += bytes + lengthOf(rangesOf(offloaded));
      sum.byMailbox.set(id, own);
    }
    for (const [id, { resident }] of sum.byMailbox) {
      const namespace = mailboxes.namespace(id);
      sum.byNamespace.set(namespace, (sum.byNamespace.get(namespace) ?? 0) + resident);
      sum.total += resident;
    }
    return sum;
  }
}
