import type { Broker } from '../../broker/broker.ts';
import type { Clock } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import { limitReached } from '../../std/errors.ts';
import type { Caller } from '../../auth/access-control.ts';

/** Limits for each principal on one broker. 0 disables a limit. */
export interface PrincipalLimits {
  readonly sessionsPerPrincipal: number;
  readonly agentsPerPrincipal: number;
  readonly queuedBytesPerPrincipal: number;
}

/** An authenticated principal and its namespace. The same name in another namespace is a different principal. */
type Somebody = Pick<Caller, 'principal' | 'names'>;

/** The dependencies of {@link PrincipalQuotas}. */
export interface PrincipalsOptions {
  readonly broker: Pick<Broker, 'sessions' | 'metrics'>;
  readonly clock: Clock;
  readonly limits: PrincipalLimits;
}

/** A reservation for the bytes of a principal's tasks that the log has not acknowledged yet. */
export interface Held {
  /** Set if the principal has reached its limit. The bytes are then refused, and not counted. */
  readonly refusal?: (() => HubError) | undefined;
  /** Must be called when the log has stored the bytes, or they were refused. */
  release(): void;
}

interface Amount {
  sessions: number;
  agents: number;
}

/** The interval between recounts of sessions and agents, in milliseconds. */
const COUNT_MS = 500;
/** The interval while a principal seems to have reached a limit, in milliseconds. */
const AGAIN_MS = 20;
const RETRY_MS = 1000;
const NOTHING: Held = { release() {} };

/**
 * Enforces limits per principal on this broker, so that no principal can exhaust the shared limits. Administrators are
 * exempt.
 */
export class PrincipalQuotas {
  private readonly options: PrincipalsOptions;
  /** The last count, updated with what has been added since. */
  private present = new Map<string, Amount>();
  private countedAt = -Infinity;
  /** The unacknowledged bytes of each principal. */
  private readonly waiting = new Map<string, number>();

  constructor(options: PrincipalsOptions) {
    this.options = options;
  }

  /** Counts one more session of a principal. @throws HubError `exhausted` if the limit is reached. */
  enter(somebody: Somebody): void {
    this.admit(somebody, 'sessions', 'sessionsPerPrincipal', this.options.limits.sessionsPerPrincipal);
  }

  /** Counts one more agent of a principal. @throws HubError `exhausted` if the limit is reached. */
  host(somebody: Somebody): void {
    this.admit(somebody, 'agents', 'agentsPerPrincipal', this.options.limits.agentsPerPrincipal);
  }

  /** Counts the bytes against the principal until the reservation is released. */
  hold(somebody: Somebody, bytes: number): Held {
    const { name, role } = somebody.principal;
    const most = this.options.limits.queuedBytesPerPrincipal;
    if (most === 0 || role === 'admin') return NOTHING;
    const key = keyOf(somebody.names.namespace, name);
    const before = this.waiting.get(key) ?? 0;
    // A single batch is always accepted, even if it is larger than the limit.
    if (before > 0 && before + bytes > most) {
      const refusal = limitReached(
        'limits.queuedBytesPerPrincipal',
        `${name} has ${before} bytes of unacknowledged tasks already; wait for the acks`,
        RETRY_MS,
      );
      return { ...NOTHING, refusal: () => refusal };
    }
    this.waiting.set(key, before + bytes);
    const release = (): void => {
      const left = this.waiting.get(key)! - bytes;
      if (left > 0) this.waiting.set(key, left);
      else this.waiting.delete(key);
    };
    return { release };
  }

  private admit(
    { principal: { name, role }, names }: Somebody,
    what: keyof Amount,
    limited: keyof PrincipalLimits,
    most: number,
  ): void {
    if (most === 0 || role === 'admin') return;
    const key = keyOf(names.namespace, name);
    const now = this.options.clock.now();
    // The clock may have been set back.
    const age = Math.abs(now - this.countedAt);
    if (age >= COUNT_MS || (age >= AGAIN_MS && this.amountOf(key)[what] >= most)) this.count(now);
    const amount = this.amountOf(key);
    if (amount[what] >= most) throw this.met(limited, `${name} has ${most} ${what} at this broker already`);
    amount[what]++;
  }

  private count(now: number): void {
    this.present.clear();
    this.countedAt = now;
    for (const { namespace = '', principal = '', agents } of this.options.broker.sessions.values()) {
      const amount = this.amountOf(keyOf(namespace, principal));
      amount.sessions++;
      amount.agents += agents;
    }
  }

  private amountOf(key: string): Amount {
    let amount = this.present.get(key);
    if (!amount) this.present.set(key, (amount = { sessions: 0, agents: 0 }));
    return amount;
  }

  private met(key: keyof PrincipalLimits, words: string): HubError {
    this.options.broker.metrics.limits.of(`limits.${key}`).add();
    return limitReached(`limits.${key}`, words, RETRY_MS);
  }
}

/** The key is unambiguous because namespaces can't contain line feeds. */
function keyOf(namespace: string, name: string): string {
  return `${namespace}\n${name}`;
}
