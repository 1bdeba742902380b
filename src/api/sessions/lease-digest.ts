/** A busy session has other leases in transit at each heartbeat. They can hide a lasting difference for this many heartbeats. */
const MAX_MISMATCHES = 10;

/**
 * The leases that a session holds, reduced to a count and a hash. That is enough to notice when client and broker
 * disagree, see `Heartbeat` in `session.proto`.
 */
export class LeaseDigest {
  count = 0;
  private bits = 0;
  private mismatches = 0;
  /** How the client's count and hash have differed in the last comparison. */
  private countDifference = 0;
  private hashDifference = 0;

  /** The hashes of all leases, combined with XOR. */
  get hash(): number {
    return this.bits >>> 0;
  }

  add(hash: number): void {
    this.count++;
    this.bits ^= hash;
  }

  remove(hash: number): void {
    this.count--;
    this.bits ^= hash;
  }

  /**
   * Compares with the client's digest. Returns true if the client should be asked to list its leases. Leases in transit
   * explain a difference, but not the same difference twice.
   */
  disagrees(count: number, hash: number): boolean {
    const countDifference = count - this.count;
    const hashDifference = hash ^ this.bits;
    const isRepeated = countDifference === this.countDifference && hashDifference === this.hashDifference;
    this.countDifference = countDifference;
    this.hashDifference = hashDifference;
    this.mismatches = countDifference === 0 && hashDifference === 0 ? 0 : this.mismatches + 1;
    if (this.mismatches < (isRepeated ? 2 : MAX_MISMATCHES)) return false;
    this.mismatches = 0;
    return true;
  }
}
