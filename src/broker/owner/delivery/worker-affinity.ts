import type { SerialKeys } from '../../../core/shard/serial-keys.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { Subscriptions } from '../../../core/shard/subscription.ts';
import { Flag } from '../../../core/shard/task-table.ts';
import { BoundedCache } from '../../../std/collections/bounded-cache.ts';
import { fnv1aText } from '../../../std/hash/fnv1a.ts';
import type { Consumer } from '../queues/consumer.ts';
import { keysOf } from '../base/task-fields.ts';

/** The minimum number of keys that a shard remembers. */
const CAPACITY = 20_000;

/** Options of {@link WorkerAffinity}. */
export interface WorkerAffinityOptions {
  readonly state: ShardState;
  readonly serialKeys: SerialKeys;
  readonly subscriptions: Subscriptions<Consumer>;
}

/** Remembers which worker had each serial key and affinity key last. Best effort: a new owner starts without that. */
export class WorkerAffinity {
  private readonly options: WorkerAffinityOptions;
  /** Holds ids, because a reference would keep an ended session in memory. */
  private readonly workers = new BoundedCache<Pick<Consumer, 'id' | 'session'>>(CAPACITY);

  constructor(options: WorkerAffinityOptions) {
    this.options = options;
  }

  /** The hash of the task's mailbox and key; `undefined` if the task prefers no worker. */
  keyOf(slot: number): number | undefined {
    const { state, serialKeys } = this.options;
    const { tasks, mailboxes } = state;
    if ((tasks.flags[slot]! & (Flag.serial | Flag.affinity)) === 0) return undefined;
    const queue = tasks.flags[slot]! & Flag.serial ? serialKeys.queueOf(slot) : undefined;
    const key = queue?.key ?? keysOf(state, slot).affinityKey;
    // V8 stores a signed 32-bit integer without allocating.
    return fnv1aText(`${mailboxes.name(tasks.mailbox[slot]!)}\n${key}`) | 0;
  }

  /** The worker that had the key last, if it is still attached to the mailbox. */
  workerOf(key: number, mailbox: number): Consumer | undefined {
    const last = this.workers.get(key);
    const worker = last && this.options.subscriptions.get(last.id);
    const isSame = worker?.session === last?.session && worker?.mailbox === mailbox && !worker.listener;
    return isSame ? worker : undefined;
  }

  remember(key: number, { id, session }: Consumer): void {
    this.workers.set(key, { id, session });
  }
}
