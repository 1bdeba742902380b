import type { SessionTraffic } from '../../core/placement/session-affinity.ts';
import { NO_TRAFFIC } from '../../core/placement/session-affinity.ts';

/** Counts the tasks of a session. */
export class Traffic {
  private counts: { published: number[]; publishedToSplit: number; received: number[] } | undefined;

  /** Counts a task that was published to that shard. */
  record(shard: number): void {
    const { published } = this.current();
    published[shard] = (published[shard] ?? 0) + 1;
  }

  /** Counts a task that was published to a split capability. */
  recordSplit(): void {
    this.current().publishedToSplit++;
  }

  /** Counts a task that was delivered from that shard. */
  recordDelivery(shard: number): void {
    const { received } = this.current();
    received[shard] = (received[shard] ?? 0) + 1;
  }

  /** Returns the tasks since the last call. */
  take(): SessionTraffic {
    const { counts = NO_TRAFFIC } = this;
    this.counts = undefined;
    return counts;
  }

  private current(): NonNullable<Traffic['counts']> {
    return (this.counts ??= { published: [], publishedToSplit: 0, received: [] });
  }
}
