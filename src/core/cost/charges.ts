/** An amount that was added to the rate limits at a time of the monotonic clock. */
export interface Charge {
  readonly amount: number;
  readonly at: number;
}

/**
 * What one delivery has reserved in rate limits, and has not reported yet. A report does not say which reservation it
 * uses. So the newest ones are spent and the oldest ones are refunded, and no cost expires too early.
 */
export class Charges {
  /** Oldest first. */
  private readonly charges: Charge[] = [];
  private total = 0;

  /** When the oldest charge was added; `Infinity` if there is none. */
  get since(): number {
    return this.charges[0]?.at ?? Infinity;
  }

  add(amount: number, at: number): void {
    if (amount > 0) this.charges.push({ amount, at });
    this.total += amount;
  }

  /**
   * Spends a newly reported cost, and then holds exactly `unspent`. Returns what the rate limits have to add at `at`, and
   * what they have to refund.
   */
  rebalance(spent: number, unspent: number, at: number): { added: number; refunds: Charge[] } {
    const excess = Math.max(0, spent - this.total);
    this.take(spent - excess, 'newest');
    const missing = Math.max(0, unspent - this.total);
    this.add(missing, at);
    return { added: excess + missing, refunds: this.take(this.total - unspent, 'oldest') };
  }

  private take(amount: number, end: 'oldest' | 'newest'): Charge[] {
    const { charges } = this;
    const taken: Charge[] = [];
    this.total -= amount;
    for (let left = amount; left > 0;) {
      const index = end === 'oldest' ? 0 : charges.length - 1;
      const { amount: available, at } = charges[index]!;
      taken.push({ amount: Math.min(left, available), at });
      if (available > left) charges[index] = { amount: available - left, at };
      else charges.splice(index, 1);
      left -= available;
    }
    return taken;
  }
}
