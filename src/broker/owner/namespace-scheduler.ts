import { DEFAULT_NAMESPACE, namespaceOf } from '../../core/namespace.ts';
import type { Clock } from '../../std/clock.ts';
import type { Flow } from '../../std/fair-queue.ts';
import { FairQueue } from '../../std/fair-queue.ts';

/** The maximum number of cached {@link Flow}s. The cache is cleared when it is full, which no namespace notices. */
const REMEMBERED = 10_000;

/**
 * Weighted fair queueing of a broker's deliveries among namespaces, regardless of how many tasks and workers each has.
 * Inactive while only the default namespace is in use.
 */
export class NamespaceScheduler {
  private readonly fair: FairQueue;
  private readonly weightOf: (namespace: string) => number;
  private readonly parties = new Map<string, Flow>();
  private divided = false;

  constructor(clock: Clock, weightOf: (namespace: string) => number) {
    this.weightOf = weightOf;
    this.fair = new FairQueue({ clock, divided: () => this.divided, congested: () => false });
  }

  /** Call when a consumer attaches to the mailbox. */
  wanted(mailbox: string): void {
    this.divided ||= namespaceOf(mailbox) !== DEFAULT_NAMESPACE;
  }

  /** Whether deliveries may bypass the queue. */
  get none(): boolean {
    return this.fair.isFree;
  }

  /** Calls `deliver` in the next round of the mailbox's namespace. */
  queue(mailbox: string, deliver: () => void): void {
    const namespace = namespaceOf(mailbox);
    let party = this.parties.get(namespace);
    if (!party) {
      if (this.parties.size === REMEMBERED) this.parties.clear();
      const { weightOf } = this;
      party = {
        get weight() {
          return weightOf(namespace);
        },
      };
      this.parties.set(namespace, party);
    }
    this.fair.run(party, 0, deliver);
  }

  /** Charges the current round for the bytes that it delivered. */
  took(bytes: number): void {
    this.fair.charge(bytes);
  }
}
