/** The time constant of the moving average, in milliseconds, as for the rates in the capacity report. */
const WINDOW_MS = 10_000;
/** Mailboxes with a smaller share are forgotten, which bounds the memory. */
const MIN_TRACKED_SHARE = 0.01;
/** The share from which a mailbox can be the busiest one. */
const MIN_BUSIEST_SHARE = 0.25;

/** A part of a shard's load, and the mailbox that has caused it. */
export type MailboxAmount = readonly [mailbox: string, amount: number];

/** How the recent load of a shard is divided among its mailboxes. */
export class MailboxShares {
  readonly #amounts = new Map<string, number>();
  #total = 0;
  #time = 0;

  /** The mailbox with the most load; undefined if there is no load, or it is spread over many mailboxes. */
  busiest(isCandidate: (mailbox: string) => boolean = () => true): string | undefined {
    let busiest: string | undefined;
    let max = this.#total * MIN_BUSIEST_SHARE;
    for (const [name, amount] of this.#amounts)
      if (amount > max && isCandidate(name)) [busiest, max] = [name, amount];
    return busiest;
  }

  /** The mailboxes with recent load, each with its share of it. */
  shares(): { readonly mailbox: string; readonly share: number }[] {
    return [...this.#amounts].map(([mailbox, amount]) => ({
      mailbox,
      share: Math.min(1, amount / this.#total),
    }));
  }

  /** Adds the load since the previous call. `total` may include unknown mailboxes. `now` is monotonic, in ms. */
  protected add(amounts: readonly MailboxAmount[], total: number, now: number): void {
    const retained = Math.exp((this.#time - now) / WINDOW_MS);
    this.#time = now;
    this.#total = this.#total * retained + total;
    for (const [name, amount] of this.#amounts) this.#amounts.set(name, amount * retained);
    for (const [name, amount] of amounts) this.#amounts.set(name, (this.#amounts.get(name) ?? 0) + amount);
    const min = Math.max(1, this.#total) * MIN_TRACKED_SHARE;
    for (const [name, amount] of this.#amounts) if (amount < min) this.#amounts.delete(name);
  }
}
