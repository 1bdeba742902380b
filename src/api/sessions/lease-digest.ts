/** How many consecutive heartbeats must disagree. Leases in flight can explain one mismatch, but not two. */
const MISMATCHES = 2;

/**
 * The leases that a session holds, reduced to a count and a hash. That is enough to notice when client and broker
 * disagree, see `Heartbeat` in `session.proto`.
 */
export class LeaseDigest {
  count = 0;
  private bits = 0;
  private mismatches = 0;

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

  /** Compares with the client's digest. Returns true if the client should be asked to list its leases. */
  disagrees(count: number, hash: number): boolean {
    this.mismatches = count === this.count && hash === this.hash ? 0 : this.mismatches + 1;
    if (this.mismatches < MISMATCHES) return false;
    this.mismatches = 0;
    return true;
  }
}
