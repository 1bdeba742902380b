/** Usage that expires together. */
export interface UsageBucket {
  readonly amount: number;
}

interface Bucket {
  amount: number;
  /** The times of the first and the last addition. */
  readonly first: number;
  last: number;
}

/** The usage in a sliding window of time, for a rate limit. Times must come from a monotonic clock. */
export class UsageWindow {
  readonly perMs: number;
  private readonly resolutionMs: number;
  /** Oldest first. Those before `from` have expired. */
  private buckets: Bucket[] = [];
  private from = 0;
  private total = 0;

  /**
   * @param resolutionMs additions within this time share a bucket, which expires with the last of them
   * @param former a window whose usage counts in this one too
   */
  constructor(perMs: number, resolutionMs: number, former?: UsageWindow) {
    this.perMs = perMs;
    this.resolutionMs = resolutionMs;
    for (const { amount, last } of former?.buckets.slice(former.from) ?? []) this.add(amount, last);
  }

  /** The usage in the last `perMs` milliseconds. */
  used(now: number): number {
    for (let bucket; (bucket = this.buckets[this.from]) && bucket.last + this.perMs <= now; this.from++)
      this.refund(bucket, bucket.amount);
    return this.total;
  }

  /** Milliseconds until the usage is at most `max`, which must not be negative. */
  waitUntil(max: number, now: number): number {
    let used = this.used(now);
    if (used <= max) return 0;
    let at = this.from;
    while ((used -= this.buckets[at]!.amount) > max) at++;
    return this.buckets[at]!.last + this.perMs - now;
  }

  /** Adds usage, and returns its bucket for a {@link refund}. */
  add(amount: number, now: number): UsageBucket {
    if (this.from * 2 > this.buckets.length) {
      this.buckets = this.buckets.slice(this.from);
      this.from = 0;
    }
    let bucket = this.from < this.buckets.length ? this.buckets.at(-1) : undefined;
    if (!bucket || now - bucket.first > this.resolutionMs)
      this.buckets.push((bucket = { amount: 0, first: now, last: now }));
    bucket.amount += amount;
    bucket.last = now;
    this.total += amount;
    return bucket;
  }

  /** Subtracts usage that was added to the bucket, unless it has expired. */
  refund(bucket: UsageBucket, amount: number): void {
    const refunded = Math.min(amount, bucket.amount);
    (bucket as Bucket).amount -= refunded;
    this.total -= refunded;
  }
}
