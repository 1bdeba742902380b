import type { Clock } from '../std/clock.ts';
import { BoundedCache } from '../std/collections/bounded-cache.ts';
import { Glob } from '../std/glob.ts';
import { Counter, Histogram, OTHER } from './instruments.ts';
import { STEP_BOUNDS } from './metric-definitions.ts';

/**
 * So many names of a mailbox get their series at once. A further name must occur in `MIN_TASKS` tasks, which a name
 * such as `fetch-4711` does not. A mailbox remembers at least `CANDIDATES` names that have not got that far.
 */
const FIRST_NAMES = 20;
const MIN_TASKS = 3;
const CANDIDATES = 1000;

/** A name that has not occurred for so long loses its series. */
const IDLE_MS = 86_400_000;

/** The instruments of one step name in one mailbox. */
export class StepSeries {
  readonly labels: Readonly<Record<'namespace' | 'mailbox' | 'step', string>>;
  /** In seconds. */
  readonly duration = new Histogram(STEP_BOUNDS);
  readonly failures = new Counter();
  readonly cost = new Counter();
  /** By `Clock.elapsed`. */
  usedAt = 0;

  constructor(namespace: string, mailbox: string, step: string) {
    this.labels = { namespace, mailbox, step };
  }
}

/** The series of a mailbox, by step name. */
class MailboxSteps extends Map<string, StepSeries> {
  /** The tasks in which each name without a series has occurred. */
  #candidates: BoundedCache<number[]> | undefined;

  /** Notes that a task has used a name, and returns whether the name may get a series. */
  admits(name: string, task: number): boolean {
    if (this.size < FIRST_NAMES) return true;
    this.#candidates ??= new BoundedCache(CANDIDATES);
    const tasks = this.#candidates.get(name) ?? [];
    if (tasks.length < MIN_TASKS && !tasks.includes(task)) tasks.push(task);
    this.#candidates.set(name, tasks);
    return tasks.length === MIN_TASKS;
  }

  remove(name: string): void {
    this.delete(name);
    if (this.size < FIRST_NAMES) this.#candidates = undefined;
  }
}

interface NamespaceSteps {
  /** The number of series in all mailboxes. */
  size: number;
  readonly mailboxes: Map<string, MailboxSteps>;
}

/**
 * Series for at most `max` step names, in the mailboxes that match a glob. At that limit, namespaces get equal shares, and
 * so do the mailboxes of a namespace. The values of a removed series are not added to `other`, where they would count again.
 */
export class StepMetrics {
  readonly #globs: readonly Glob[];
  readonly #max: number;
  readonly #clock: Clock;
  readonly #namespaces = new Map<string, NamespaceSteps>();
  readonly #series = new Set<StepSeries>();
  readonly #other = new StepSeries(OTHER, OTHER, OTHER);

  constructor(globs: readonly string[], max: number, clock: Clock) {
    this.#globs = globs.map((pattern) => new Glob(pattern));
    this.#max = max;
    this.#clock = clock;
  }

  /**
   * The series of the name, or else the mailbox's `other`, or else the broker's. Don't keep it, because it may be removed.
   *
   * @param task a number that tells the tasks of the mailbox apart
   */
  of(namespace: string, mailbox: string, name: string, task: number): StepSeries {
    const steps = this.#namespaces.get(namespace)?.mailboxes.get(mailbox);
    if (!steps && !this.#isListed(namespace, mailbox)) return this.#other;
    let series = steps?.get(name);
    if (!series && (!steps || steps.admits(name, task))) series = this.#add(namespace, mailbox, name);
    series ??= steps?.get(OTHER) ?? this.#add(namespace, mailbox, OTHER) ?? this.#other;
    series.usedAt = this.#clock.elapsed();
    return series;
  }

  /** Removes the idle series, and returns the others. */
  current(): StepSeries[] {
    const oldest = this.#clock.elapsed() - IDLE_MS;
    for (const series of this.#series) if (series.usedAt < oldest) this.#remove(series);
    return [...this.#series, this.#other];
  }

  /** Forgets all names of a namespace, because it is unknown which of them an erased task has used. */
  forget(namespace: string): void {
    for (const series of this.#series) if (series.labels.namespace === namespace) this.#remove(series);
  }

  #isListed(namespace: string, mailbox: string): boolean {
    return (namespace !== OTHER || mailbox !== OTHER) && this.#globs.some((glob) => glob.matches(mailbox));
  }

  #add(namespace: string, mailbox: string, name: string): StepSeries | undefined {
    if (this.#series.size >= this.#max) {
      const donor = this.#donorFor(namespace, mailbox);
      if (!donor) return undefined;
      this.#remove(maxBy(donor.values(), ({ usedAt }) => -usedAt)!);
    }
    const series = new StepSeries(namespace, mailbox, name);
    const own: NamespaceSteps = this.#namespaces.get(namespace) ?? { size: 0, mailboxes: new Map() };
    const steps = own.mailboxes.get(mailbox) ?? new MailboxSteps();
    own.mailboxes.set(mailbox, steps.set(name, series));
    own.size++;
    this.#namespaces.set(namespace, own);
    this.#series.add(series);
    return series;
  }

  /** The mailbox that must give up a series. A lead of one is not enough, or two mailboxes would take turns for ever. */
  #donorFor(namespace: string, mailbox: string): MailboxSteps | undefined {
    const own = this.#namespaces.get(namespace);
    const largest = maxBy(this.#namespaces.values(), sizeOf);
    if (largest && largest.size > sizeOf(own) + 1) return maxBy(largest.mailboxes.values(), sizeOf);
    const sibling = own && maxBy(own.mailboxes.values(), sizeOf);
    return sizeOf(sibling) > sizeOf(own?.mailboxes.get(mailbox)) + 1 ? sibling : undefined;
  }

  #remove(series: StepSeries): void {
    const { namespace, mailbox, step } = series.labels;
    const own = this.#namespaces.get(namespace)!;
    const steps = own.mailboxes.get(mailbox)!;
    steps.remove(step);
    if (steps.size === 0) own.mailboxes.delete(mailbox);
    if (--own.size === 0) this.#namespaces.delete(namespace);
    this.#series.delete(series);
  }
}

function sizeOf(group: { readonly size: number } | undefined): number {
  return group?.size ?? 0;
}

function maxBy<T>(items: Iterable<T>, valueOf: (item: T) => number): T | undefined {
  let best: T | undefined;
  for (const item of items) if (best === undefined || valueOf(item) > valueOf(best)) best = item;
  return best;
}
