import type { Cluster } from '../../cluster/cluster.ts';
import type { StateView } from '../../core/shard/state-view.ts';
import type { Clock } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import { limitReached } from '../../std/errors.ts';
import type { Owner } from '../owner/owner.ts';
import type { Backlog } from './large-backlogs.ts';
import { largeBacklogs, TASK_BYTES } from './large-backlogs.ts';

/** The interval of memory checks, in milliseconds. A flood of tasks can fill 100 MB per second. */
const CHECK_MS = 100;
/** The interval of forced garbage collections while tasks are refused, in milliseconds. */
const COLLECT_MS = 5000;
/** If a collection leaves at most this share of the watermark, the next one need not wait for that interval. */
const ROOMY_FILL = 0.9;
/** No backlog is refused below this share of the watermark, so the mailboxes need no scan. */
const BACKLOG_FILL = 0.8;
/** Small mailboxes get at most this much of the memory that the heap has released, in bytes. */
const MAX_RELEASED_BYTES = 64 * 2 ** 20;
/** The largest heap that is shrunk. That takes several full collections, and a longer pause could delay heartbeats. */
const MAX_HEAP_BYTES = 256 * 2 ** 20;
/** The heap of a busy broker stays below this size, unless it has very many objects, such as serial keys. */
const USUAL_HEAP_BYTES = 128 * 2 ** 20;
const NO_BACKLOGS: ReadonlyMap<string, Backlog> = new Map();

/** The JavaScript heap of the process. */
export interface Heap {
  /** Its size, including the unused part. */
  bytes(): number;
  /** Releases the unused part. */
  shrink(): void;
}

/** Options of {@link MemoryWatermark}. */
export interface MemoryWatermarkOptions {
  readonly clock: Clock;
  readonly cluster: Cluster;
  readonly owners: () => readonly Owner[];
  /** Returns how much memory the process uses, including garbage, in bytes. */
  readonly memory: () => number;
  /** Forces a garbage collection. */
  readonly collect: () => void;
  readonly heap?: Heap | undefined;
  /** Returns the current value of `limits.memoryHighWaterBytes`. */
  readonly mark: () => number;
}

/**
 * The memory high-water mark, above which a broker refuses all tasks. Near the mark, it refuses only the tasks for the
 * largest backlogs, so that one mailbox without workers does not stop the others.
 *
 * Small mailboxes need tens of megabytes for garbage alone, which a small broker can't take from the room of a backlog.
 * So a broker that reaches the mark beside a backlog shrinks its heap, and keeps the released memory for them.
 *
 * Usage includes a reserve for the failure of another broker. All brokers hold about the same amount, so each survivor
 * would inherit its share of what this one holds. Without the reserve, full brokers would fail one after the other.
 * Offloaded payloads need no reserve, because a takeover does not read them.
 */
export class MemoryWatermark {
  /** Bytes in use, plus the reserve. */
  needed: number;
  /** The watermark at the last check, in bytes. */
  mark: number;
  /** The backlogs that must not grow, by mailbox, largest first. */
  refusedBacklogs = NO_BACKLOGS;
  private readonly options: MemoryWatermarkOptions;
  private checkedAt = -Infinity;
  /** The last collection for each kind of refusal. One for a backlog must not delay one that reopens the broker. */
  private readonly collectedAt = { all: -Infinity, backlogs: -Infinity };
  /** Whether the last collection has left room. Otherwise, collections would follow each other and free little. */
  private hadRoom = false;
  /** The size of the heap before it was shrunk; 0 if it was not. */
  private heapBytesBefore = 0;

  constructor(options: MemoryWatermarkOptions) {
    this.options = options;
    this.needed = options.memory();
    this.mark = options.mark();
  }

  /** Samples the memory usage, at most once per {@link CHECK_MS}. */
  check(): void {
    const { clock, collect, heap } = this.options;
    const now = clock.elapsed();
    if (now - this.checkedAt < CHECK_MS) return;
    this.checkedAt = now;
    const wasOpen = this.needed <= this.mark;
    this.measure();
    if (this.needed <= this.mark && this.refusedBacklogs.size === 0) return;
    const refused = this.needed > this.mark ? 'all' : 'backlogs';
    const hasBacklog = this.refusedBacklogs.size > 0;
    const shrinks = refused === 'all' && hasBacklog && heap !== undefined && heap.bytes() <= MAX_HEAP_BYTES;
    // Garbage must not get small mailboxes refused until the next periodic collection.
    const isUrgent = wasOpen && (shrinks || (refused === 'all' && this.hadRoom));
    if (!isUrgent && now - this.collectedAt[refused] < COLLECT_MS) return;
    this.collectedAt[refused] = now;
    collect();
    if (shrinks) {
      this.heapBytesBefore = Math.max(this.heapBytesBefore, heap.bytes());
      heap.shrink();
    }
    this.measure();
    this.hadRoom = this.fill <= ROOMY_FILL;
  }

  /** The memory that is needed, as a share of the watermark. */
  get fill(): number {
    return this.needed / this.mark;
  }

  /** The error if the watermark is exceeded. */
  exceeded(): HubError | undefined {
    const { mark } = this;
    if (this.needed <= mark) return undefined;
    return limitReached(
      'limits.memoryHighWaterBytes',
      `the broker needs more than ${mark} bytes of memory; add workers, read the results that wait, or add memory`,
      1000,
    );
  }

  private measure(): void {
    const { memory, owners } = this.options;
    const mark = (this.mark = this.options.mark());
    this.needed = memory() + this.reserve();
    const released = this.roomForGarbage();
    if (this.needed + released > mark * BACKLOG_FILL) {
      this.refusedBacklogs = largeBacklogs(owners(), { free: mark - this.needed, released });
    } else {
      this.refusedBacklogs = NO_BACKLOGS;
      this.heapBytesBefore = 0;
    }
  }

  /** The memory that backlogs leave to the garbage of small mailboxes, in bytes. */
  private roomForGarbage(): number {
    const bytes = this.options.heap?.bytes() ?? 0;
    const released = Math.min(this.heapBytesBefore - bytes, MAX_RELEASED_BYTES);
    // Shrinking releases little of a heap that live objects fill, and its garbage grows with its size.
    const excess = Math.min(bytes - USUAL_HEAP_BYTES, this.mark * (1 - BACKLOG_FILL));
    return Math.max(0, released, excess);
  }

  private reserve(): number {
    const { cluster, owners } = this.options;
    const pool = cluster.members().find(({ id }) => id === cluster.self)?.pool;
    const others = cluster.members().filter((member) => member.id !== cluster.self && member.pool === pool);
    if (others.length === 0) return 0;
    let held = 0;
    for (const { state } of owners()) {
      const { indexBytes, cachedBytes } = memoryOf(state);
      held += indexBytes + cachedBytes;
    }
    return Math.ceil(held / others.length);
  }
}

/** The memory that replaying a shard takes: what stays however small the cache is, and what can be offloaded. */
export function memoryOf({ batches, tasks, streams, offloadableBytes }: StateView): {
  indexBytes: number;
  cachedBytes: number;
} {
  // Whole records count, because one live task keeps its record in memory.
  const indexBytes = Math.max(0, batches.retainedBytes - offloadableBytes) + tasks.count * TASK_BYTES;
  return { indexBytes, cachedBytes: offloadableBytes + streams.offloadableBytes };
}
