/** Counts tasks by their shard. */
export class Traffic {
  private counts: number[] = [];

  /** Counts a task of that shard. */
  record(shard: number): void {
    this.counts[shard] = (this.counts[shard] ?? 0) + 1;
  }

  /** Returns the number of tasks by shard since the last call. The array may have holes. */
  take(): readonly number[] {
    const { counts } = this;
    if (counts.length > 0) this.counts = [];
    return counts;
  }
}
