import { DEFAULT_NAMESPACE, namespaceOf } from '../../core/namespace.ts';
import type { Clock } from '../../std/clock.ts';
import type { Flow } from '../../std/fair-queue.ts';
import { FairQueue } from '../../std/fair-queue.ts';

/**
 * Number of namespaces whose {@link Flow} is remembered. If there are more, all are forgotten, which costs them
 * nothing.
 */
const REMEMBERED = 10_000;

/**
 * Divides the deliveries of a broker's owners among namespaces by their weights, however many tasks and workers each
 * has. As long as there is only the default namespace, there are no turns.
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

  /** Call this when somebody attaches to the mailbox. */
  wanted(mailbox: string): void {
    this.divided ||= namespaceOf(mailbox) !== DEFAULT_NAMESPACE;
  }

  /** Whether everything may be delivered at once. */
  get none(): boolean {
    return this.fair.isFree;
  }

  /** Calls `deliver` when it is the turn of the mailbox's namespace. */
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

  /** Reports how many bytes were delivered in this turn. */
  took(bytes: number): void {
    this.fair.charge(bytes);
  }
}
