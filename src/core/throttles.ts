import { Glob } from '../std/glob.ts';
import { bareName, namespaceOf, qualified } from './namespace.ts';
import { withoutPartition } from './placement/rules.ts';

/** A concurrency limit or rate limit on each matching mailbox. */
export interface Throttle {
  /** A glob over mailboxes: `type:gpt-*`, `billing`. */
  readonly mailboxes: string;
  /** How many tasks may run at a time (0 stops the mailbox), or how many may start per period. */
  readonly max: number;
  /** The period in milliseconds, or 0 to limit how many tasks run at a time. */
  readonly perMs: number;
}

/** The combined limits of one mailbox. */
export interface MailboxLimits {
  /** Whether no task may start until the mailbox is resumed. */
  readonly paused: boolean;
  /** How many tasks may run at a time. */
  readonly running: number;
  /** How many tasks may start per period. */
  readonly starts: readonly Omit<Throttle, 'mailboxes'>[];
}

/** What has been set for the mailboxes of one namespace at run time. Names are unqualified. */
export interface NamespaceThrottles {
  readonly throttles: readonly Throttle[];
  readonly paused: readonly string[];
}

/** Finds the throttles that match a name. Those without wildcards cost other mailboxes nothing. */
class ThrottleIndex {
  private readonly literals: ReadonlyMap<string, readonly Throttle[]>;
  private readonly globs: readonly { readonly glob: Glob; readonly throttle: Throttle }[];

  constructor(throttles: readonly Throttle[]) {
    const all = throttles.map((throttle) => ({ glob: new Glob(throttle.mailboxes), throttle }));
    const literals = all.filter(({ glob }) => glob.literal).map(({ throttle }) => throttle);
    this.literals = Map.groupBy(literals, ({ mailboxes }) => mailboxes);
    this.globs = all.filter(({ glob }) => !glob.literal);
  }

  matching(name: string): Throttle[] {
    const found = this.globs.filter(({ glob }) => glob.matches(name)).map(({ throttle }) => throttle);
    return found.concat(this.literals.get(name) ?? []);
  }
}

/** The throttles and pauses of a broker. If several match a mailbox, all of them apply. */
export class Throttles {
  static readonly none = new Throttles([]);
  readonly empty: boolean;
  /** The throttles for all namespaces. */
  readonly configured: readonly Throttle[];
  private readonly shared: ThrottleIndex;
  private readonly namespaces = new Map<string, { index: ThrottleIndex; paused: ReadonlySet<string> }>();

  constructor(
    configured: readonly Throttle[],
    namespaces: ReadonlyMap<string, NamespaceThrottles> = new Map(),
  ) {
    this.empty = configured.length === 0 && namespaces.size === 0;
    this.configured = configured;
    this.shared = new ThrottleIndex(configured);
    for (const [namespace, { throttles, paused }] of namespaces)
      this.namespaces.set(namespace, { index: new ThrottleIndex(throttles), paused: new Set(paused) });
  }

  /**
   * The limits of a mailbox, or `undefined` if it has none. Replies are never throttled. Mailboxes with the same name
   * in different namespaces, and the partitions of a capability, each have the full limit.
   */
  of(mailbox: string): MailboxLimits | undefined {
    const bare = bareName(mailbox);
    if (this.empty || bare.startsWith('reply:')) return undefined;
    const name = withoutPartition(bare);
    const own = this.namespaces.get(namespaceOf(mailbox));
    const found = [...this.shared.matching(name), ...(own?.index.matching(name) ?? [])];
    const paused = own?.paused.has(name) ?? false;
    if (found.length === 0 && !paused) return undefined;
    return {
      paused,
      running: Math.min(...found.map(({ max, perMs }) => (perMs === 0 ? max : Infinity))),
      starts: found.filter(({ perMs }) => perMs > 0),
    };
  }

  /** The qualified names of the paused mailboxes of a namespace. */
  pausedIn(namespace: string): string[] {
    return [...(this.namespaces.get(namespace)?.paused ?? [])].map((name) => qualified(namespace, name));
  }
}

/**
 * A sliding-window rate limiter: at most `max` starts in any `perMs` milliseconds. Times must come from a monotonic
 * clock.
 */
export class RateLimiter {
  private readonly max: number;
  private readonly perMs: number;
  /** Oldest first. Those before `from` have expired. */
  private times: number[] = [];
  private from = 0;

  /** @param replaced limiters of the same mailbox, whose recorded starts go on counting */
  constructor({ max, perMs }: Omit<Throttle, 'mailboxes'>, replaced: readonly RateLimiter[] = []) {
    this.max = max;
    this.perMs = perMs;
    // All of them have recorded the same starts, and differ only in how far back they remember.
    for (const { times } of replaced) if (times.length > this.times.length) this.times = [...times];
  }

  /** Milliseconds until the next start is allowed; 0 if it is allowed now. */
  wait(now: number): number {
    return this.recent(now) < this.max ? 0 : this.times.at(-this.max)! + this.perMs - now;
  }

  /** The number of starts that still count. */
  recent(now: number): number {
    const { times, perMs } = this;
    while (this.from < times.length && times[this.from]! + perMs <= now) this.from++;
    return times.length - this.from;
  }

  /** Records a start. */
  add(now: number): void {
    if (this.from * 2 > this.times.length) {
      this.times.splice(0, this.from);
      this.from = 0;
    }
    this.times.push(now);
  }
}
