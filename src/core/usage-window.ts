/** A bucket is usage that expires together. These are its offsets: the amount, and the times of the first and the last addition. */
const [AMOUNT, FIRST, LAST] = [0, 1, 2];
const BUCKET_SIZE = 3;

/** The usage in a sliding window of time, for a rate limit. Times must come from a monotonic clock. */
export class UsageWindow {
  readonly perMs: number;
  private readonly resolutionMs: number;
  /** Oldest first. Those before the index `from` have expired. They are no objects, because each fairness key has a window. */
  private buckets: number[] = [];
  private from = 0;
  private total = 0;

  /**
   * @param resolutionMs additions within this time share a bucket, which expires with the last of them
   * @param former a window whose usage counts in this one too
   */
  constructor(perMs: number, resolutionMs: number, former?: UsageWindow) {
    this.perMs = perMs;
    this.resolutionMs = resolutionMs;
    if (!former) return;
    const { buckets, from } = former;
    for (let at = from; at < buckets.length; at += BUCKET_SIZE)
      this.append(buckets[at + AMOUNT]!, buckets[at + FIRST]!, buckets[at + LAST]!);
  }

  /** The usage in the last `perMs` milliseconds. */
  used(now: number): number {
    const { buckets, perMs } = this;
    for (; this.from < buckets.length && buckets[this.from + LAST]! + perMs <= now; this.from += BUCKET_SIZE)
      this.total -= buckets[this.from + AMOUNT]!;
    return this.total;
  }

  /** Milliseconds until the usage is at most `max`, which must not be negative. */
  waitUntil(max: number, now: number): number {
    let used = this.used(now);
    if (used <= max) return 0;
    let at = this.from;
    while ((used -= this.buckets[at + AMOUNT]!) > max) at += BUCKET_SIZE;
    return this.buckets[at + LAST]! + this.perMs - now;
  }

  add(amount: number, now: number): void {
    this.append(amount, now, now);
  }

  /** Subtracts usage that was added at that time, here or in a former window, unless it has expired. */
  refund(amount: number, addedAt: number): void {
    const { buckets, from } = this;
    let at = buckets.length - BUCKET_SIZE;
    while (at >= from && buckets[at + FIRST]! > addedAt) at -= BUCKET_SIZE;
    if (at < from || buckets[at + LAST]! < addedAt) return;
    const refunded = Math.min(amount, buckets[at + AMOUNT]!);
    buckets[at + AMOUNT]! -= refunded;
    this.total -= refunded;
  }

  private append(amount: number, first: number, last: number): void {
    if (this.from * 2 > this.buckets.length) {
      this.buckets = this.buckets.slice(this.from);
      this.from = 0;
    }
    const { buckets } = this;
    const at = buckets.length - BUCKET_SIZE;
    if (at < this.from || last - buckets[at + FIRST]! > this.resolutionMs) buckets.push(amount, first, last);
    else {
      buckets[at + AMOUNT]! += amount;
      buckets[at + LAST] = last;
    }
    this.total += amount;
  }
}
