import { Glob } from '../std/glob.ts';
import { bareName } from './namespace.ts';
import { withoutPartition } from './placement/rules.ts';

/** A concurrency limit or rate limit on each matching mailbox. */
export interface Throttle {
  /** A glob over mailboxes: `type:gpt-*`, `billing`. */
  readonly mailboxes: string;
  /** How many tasks may run at a time (0 pauses the mailbox), or how many may start per period. */
  readonly max: number;
  /** The period in milliseconds, or 0 to limit how many tasks run at a time. */
  readonly perMs: number;
}

/** The combined limits of one mailbox. */
export interface MailboxLimits {
  /** How many tasks may run at a time. */
  readonly running: number;
  /** How many tasks may start per period. */
  readonly starts: readonly Omit<Throttle, 'mailboxes'>[];
}

/** The throttles of a broker. If several match a mailbox, all of them apply. */
export class Throttles {
  static readonly none = new Throttles([]);
  readonly empty: boolean;
  private readonly throttles: readonly { readonly glob: Glob; readonly throttle: Throttle }[];

  constructor(throttles: readonly Throttle[]) {
    this.empty = throttles.length === 0;
    this.throttles = throttles.map((throttle) => ({ glob: new Glob(throttle.mailboxes), throttle }));
  }

  /**
   * The limits of a mailbox, or `undefined` if it has none. Replies are never throttled. Mailboxes with the same name
   * in different namespaces, and the partitions of a capability, each have the full limit.
   */
  of(mailbox: string): MailboxLimits | undefined {
    const bare = bareName(mailbox);
    if (this.empty || bare.startsWith('reply:')) return undefined;
    const name = withoutPartition(bare);
    const found = this.throttles.filter(({ glob }) => glob.matches(name)).map(({ throttle }) => throttle);
    if (found.length === 0) return undefined;
    return {
      running: Math.min(...found.map(({ max, perMs }) => (perMs === 0 ? max : Infinity))),
      starts: found.filter(({ perMs }) => perMs > 0),
    };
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

  constructor({ max, perMs }: Omit<Throttle, 'mailboxes'>) {
    this.max = max;
    this.perMs = perMs;
  }

  /** Milliseconds until the next start is allowed; 0 if it is allowed now. */
  wait(now: number): number {
    return this.recent(now) < this.max ? 0 : this.times[this.from]! + this.perMs - now;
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
