/** Memory of a process, in bytes. */
export interface Memory {
  readonly rss: number;
  readonly heapUsed: number;
  readonly heapTotal: number;
  readonly external: number;
}

/**
 * Estimates the memory that a process is actually using.
 *
 * Resident memory overstates it, because allocators keep most freed memory: after a burst of tasks the RSS stays high,
 * and a broker that relied on it would refuse tasks forever. The memory that V8 accounts for does shrink. The remainder
 * is assumed to be what it was at the peak RSS, and to grow only when the RSS exceeds that peak.
 */
export class MemoryInUse {
  private peakRss = 0;
  private unaccounted = Infinity;

  /** Returns the bytes in use. Call this often enough to observe the peak RSS. */
  update({ rss, heapTotal, external }: Memory): number {
    const accounted = heapTotal + external;
    const grown = Math.max(0, rss - this.peakRss);
    this.peakRss = Math.max(this.peakRss, rss);
    this.unaccounted = Math.max(0, Math.min(this.unaccounted + grown, rss - accounted));
    return Math.min(rss, accounted + this.unaccounted);
  }
}
