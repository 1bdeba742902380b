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
/** Large backlogs are refused above this share of the watermark. */
const BACKLOG_FILL = 0.8;
const NO_BACKLOGS: ReadonlyMap<string, Backlog> = new Map();

/** Options of {@link MemoryWatermark}. */
export interface MemoryWatermarkOptions {
  readonly clock: Clock;
  readonly cluster: Cluster;
  readonly owners: () => readonly Owner[];
  /** Returns how much memory the process uses, including garbage, in bytes. */
  readonly memory: () => number;
  /** Forces a garbage collection. */
  readonly collect: () => void;
  /** `limits.memoryHighWaterBytes` */
  readonly mark: number;
}

/**
 * The memory high-water mark, above which a broker refuses all tasks. Near the mark, it refuses only the tasks for the
 * largest backlogs, so that one mailbox without workers does not stop the others.
 *
 * Usage includes a reserve for the failure of another broker. All brokers hold about the same amount, so each survivor
 * would inherit its share of what this one holds. Without the reserve, full brokers would fail one after the other.
 * Offloaded payloads need no reserve, because a takeover does not read them.
 */
export class MemoryWatermark {
  /** Bytes in use, plus the reserve. */
  needed: number;
  /** The backlogs that must not grow, by mailbox, largest first. */
  refusedBacklogs = NO_BACKLOGS;
  private readonly options: MemoryWatermarkOptions;
  private checkedAt = -Infinity;
  /** The last collection for each kind of refusal. One for a backlog must not delay one that reopens the broker. */
  private readonly collectedAt = { all: -Infinity, backlogs: -Infinity };

  constructor(options: MemoryWatermarkOptions) {
    this.options = options;
    this.needed = options.memory();
  }

  /** Samples the memory usage, at most once per {@link CHECK_MS}. */
  check(): void {
    const { clock, collect, mark } = this.options;
    const now = clock.now();
    // The clock may have been set back.
    if (Math.abs(now - this.checkedAt) < CHECK_MS) return;
    this.checkedAt = now;
    this.measure();
    if (this.needed <= mark && this.refusedBacklogs.size === 0) return;
    const refused = this.needed > mark ? 'all' : 'backlogs';
    if (Math.abs(now - this.collectedAt[refused]) < COLLECT_MS) return;
    this.collectedAt[refused] = now;
    collect();
    this.measure();
  }

  /** The memory that is needed, as a share of the watermark. */
  get fill(): number {
    return this.needed / this.options.mark;
  }

  /** The error if the watermark is exceeded. */
  exceeded(): HubError | undefined {
    const { mark } = this.options;
    if (this.needed <= mark) return undefined;
    return limitReached(
      'limits.memoryHighWaterBytes',
      `the broker needs more than ${mark} bytes of memory; add workers, read the results that wait, or add memory`,
      1000,
    );
  }

  private measure(): void {
    const { memory, owners, mark } = this.options;
    this.needed = memory() + this.reserve();
    this.refusedBacklogs =
      this.fill > BACKLOG_FILL ? largeBacklogs(owners(), mark - this.needed) : NO_BACKLOGS;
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
