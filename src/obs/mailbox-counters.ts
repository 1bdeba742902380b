import { Glob } from '../std/glob.ts';
import { Counter, OTHER } from './instruments.ts';

interface Series {
  readonly labels: { readonly namespace: string; readonly mailbox: string };
  readonly counter: Counter;
}

/** A counter for each of the first `max` mailboxes that match a glob. All others share `other`, so the sum is complete. */
export class MailboxCounters {
  readonly #globs: readonly Glob[];
  readonly #max: number;
  readonly #series = new Map<string, Series>();
  readonly #other: Series = { labels: { namespace: OTHER, mailbox: OTHER }, counter: new Counter() };

  constructor(globs: readonly string[], max: number) {
    this.#globs = globs.map((pattern) => new Glob(pattern));
    this.#max = max;
  }

  of(namespace: string, mailbox: string): Counter {
    const series = this.#series;
    const key = `${namespace}\n${mailbox}`;
    if (series.size < this.#max && !series.has(key) && this.#globs.some((glob) => glob.matches(mailbox)))
      series.set(key, { labels: { namespace, mailbox }, counter: new Counter() });
    return (series.get(key) ?? this.#other).counter;
  }

  /** All counters with their labels. */
  all(): Series[] {
    return [...this.#series.values(), this.#other];
  }
}
