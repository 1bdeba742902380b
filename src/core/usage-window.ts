/** Usage that expires together. */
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
    for (const { amount, first, last } of former?.buckets.slice(former.from) ?? [])
      this.append(amount, first, last);
  }

  /** The usage in the last `perMs` milliseconds. */
  used(now: number): number {
    for (let bucket; (bucket = this.buckets[this.from]) && bucket.last + this.perMs <= now; this.from++)
      this.total -= bucket.amount;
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

  add(amount: number, now: number): void {
    this.append(amount, now, now);
  }

  /** Subtracts usage that was added at that time, here or in a former window, unless it has expired. */
  refund(amount: number, addedAt: number): void {
    const index = this.buckets.findLastIndex(({ first }) => first <= addedAt);
    const bucket = this.buckets[index];
    if (!bucket || index < this.from || bucket.last < addedAt) return;
    const refunded = Math.min(amount, bucket.amount);
    bucket.amount -= refunded;
    this.total -= refunded;
  }

  private append(amount: number, first: number, last: number): void {
    if (this.from * 2 > this.buckets.length) {
      this.buckets = this.buckets.slice(this.from);
      this.from = 0;
    }
    let bucket = this.from < this.buckets.length ? this.buckets.at(-1) : undefined;
    if (!bucket || last - bucket.first > this.resolutionMs)
      this.buckets.push((bucket = { amount: 0, first, last }));
    bucket.amount += amount;
    bucket.last = last;
    this.total += amount;
  }
}
