import { TopList } from '../../../std/collections/top-list.ts';
import { GROWTH_SAMPLES, steadyGrowth } from './growth.ts';
import { SAMPLE_MS } from './samples.ts';

/** How many backlogs of a namespace are followed. */
const MAX_FOLLOWED = 1000;

/** The ready tasks of a mailbox that has workers. */
interface Backlog {
  readonly mailbox: string;
  readonly tasks: number;
}

/** Collects the largest backlogs of one namespace during a scan. */
export class LargestBacklogs {
  readonly #largest = new TopList<Backlog>(MAX_FOLLOWED, (a, b) => b.tasks - a.tasks);

  add(mailbox: string, tasks: number): void {
    if (tasks > (this.#largest.bound?.tasks ?? 0)) this.#largest.offer({ mailbox, tasks });
  }

  list(): readonly Backlog[] {
    return this.#largest.finish();
  }
}

/** The recent sizes of the largest backlogs of each namespace. */
export class BacklogHistory {
  #sizes: ReadonlyMap<string, ReadonlyMap<string, number[]>> = new Map();

  /** Adds one sample. Backlogs that are not in it are forgotten. */
  add(byNamespace: ReadonlyMap<string, { readonly backlogs: LargestBacklogs }>): void {
    const next = new Map<string, Map<string, number[]>>();
    for (const [namespace, { backlogs }] of byNamespace) {
      const previous = this.#sizes.get(namespace);
      const followed = new Map<string, number[]>();
      for (const { mailbox, tasks } of backlogs.list()) {
        const sizes = previous?.get(mailbox) ?? [];
        if (sizes.push(tasks) > GROWTH_SAMPLES) sizes.shift();
        followed.set(mailbox, sizes);
      }
      next.set(namespace, followed);
    }
    this.#sizes = next;
  }

  /** The mailboxes of a namespace whose backlogs rise steadily, by qualified name. */
  *growing(namespace: string): Generator<{ readonly mailbox: string; readonly growthPerMinute: number }> {
    for (const [mailbox, sizes] of this.#sizes.get(namespace) ?? []) {
      const growth = steadyGrowth(sizes);
      if (growth !== undefined) yield { mailbox, growthPerMinute: (growth * 60_000) / SAMPLE_MS };
    }
  }
}
