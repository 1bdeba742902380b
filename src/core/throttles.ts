import { Glob } from '../std/glob.ts';
import { bareName, namespaceOf, qualified } from './namespace.ts';
import { withoutPartition } from './placement/rules.ts';

/** A concurrency limit or a rate limit. */
export interface Limit {
  /** How much may run at a time (0 stops the mailbox), or may start per period. */
  readonly max: number;
  /** The period in milliseconds, or 0 to limit what runs at a time. */
  readonly perMs: number;
  /** Set if the limit counts the cost of tasks instead of their number. */
  readonly countsCost?: true;
  /** Set if each fairness key has the limit, multiplied by its weight. */
  readonly isPerKey?: true;
  /** The fairness key whose usage of such a limit is reported. */
  readonly key?: string;
  /** The name under which mailboxes share the limit. Without it, each mailbox has the full limit. */
  readonly shared?: string;
  /** Set if the limit was written without a name, and {@link shared} names the mailbox whose partitions or shards share it. */
  readonly isImplicit?: true;
  /** The namespace in which the limit was set at run time, or that of such a mailbox. */
  readonly namespace?: string;
}

/** A limit on each matching mailbox. */
export interface Throttle extends Limit {
  /** A glob over mailboxes: `type:gpt-*`, `billing`. */
  readonly mailboxes: string;
}

/** The limits of one mailbox, all of which apply. */
export interface MailboxLimits {
  /** Whether no task may start until the mailbox is resumed. */
  readonly paused: boolean;
  readonly limits: readonly Limit[];
}

/** Identifies a shared limit in the cluster. Limits with one name are separate if their units or periods differ. */
export function sharedName({ namespace = '', shared, countsCost, perMs }: Limit): string {
  return `${namespace}/${shared}/${countsCost ? 'cost' : 'tasks'}/${perMs}`;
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
  /** Whether some limit is 0. Most brokers have none, and so need not look up each mailbox. */
  private readonly hasZero: boolean;
  /** The throttles for all namespaces. */
  readonly configured: readonly Throttle[];
  private readonly common: ThrottleIndex;
  private readonly namespaces = new Map<string, { index: ThrottleIndex; paused: ReadonlySet<string> }>();

  constructor(
    configured: readonly Throttle[],
    namespaces: ReadonlyMap<string, NamespaceThrottles> = new Map(),
  ) {
    this.empty = configured.length === 0 && namespaces.size === 0;
    const all = [configured, ...Array.from(namespaces.values(), ({ throttles }) => throttles)].flat();
    this.hasZero = all.some(({ max }) => max === 0);
    this.configured = configured;
    this.common = new ThrottleIndex(configured);
    for (const [namespace, { throttles, paused }] of namespaces) {
      const own = throttles.map((throttle) => ({ ...throttle, namespace }));
      this.namespaces.set(namespace, { index: new ThrottleIndex(own), paused: new Set(paused) });
    }
  }

  /**
   * The limits of a mailbox, or `undefined` if it has none. Replies are never throttled. Mailboxes with the same name
   * in different namespaces each have the full limit, unless it is shared. The partitions of a capability share it.
   *
   * @param isSpread whether the mailbox must count with its partitions, or with itself in another shard
   */
  of(mailbox: string, isSpread = false): MailboxLimits | undefined {
    const bare = bareName(mailbox);
    if (this.empty || bare.startsWith('reply:')) return undefined;
    const name = withoutPartition(bare);
    const namespace = namespaceOf(mailbox);
    const own = this.namespaces.get(namespace);
    const found = [...this.common.matching(name), ...(own?.index.matching(name) ?? [])];
    const paused = own?.paused.has(name) ?? false;
    if (found.length === 0 && !paused) return undefined;
    if (name === bare && !isSpread) return { paused, limits: found };
    // No name that a user chooses has a colon.
    const shared = name.includes(':') ? name : `agent:${name}`;
    const sharing = { shared, namespace, isImplicit: true } as const;
    return { paused, limits: found.map((one) => (one.shared === undefined ? { ...one, ...sharing } : one)) };
  }

  /** Whether the mailbox has limits or is paused. */
  applyTo(mailbox: string): boolean {
    return this.of(mailbox) !== undefined;
  }

  /** Whether a limit of 0 lets no task of the mailbox start, although it is not paused. `name` is read only if needed. */
  stops(name: () => string): boolean {
    const found = this.hasZero ? this.of(name()) : undefined;
    return found !== undefined && !found.paused && found.limits.some(({ max }) => max === 0);
  }

  /** The qualified names of the paused mailboxes of a namespace. */
  pausedIn(namespace: string): string[] {
    return [...(this.namespaces.get(namespace)?.paused ?? [])].map((name) => qualified(namespace, name));
  }
}
