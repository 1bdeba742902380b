import type { Broker } from '../../broker/broker.ts';
import type { PublishContext } from '../../broker/ingress/ingress.ts';
import { BatchAck } from '../../broker/ingress/batch-ack.ts';
import type { Intake } from '../../broker/ingress/tracing.ts';
import type { NamespaceVitals } from '../../cluster/cluster.ts';
import { DEFAULT_NAMESPACE, DEFAULT_NAMESPACE_WORD, namespaceOf } from '../../core/namespace.ts';
import type { NamespaceMetrics } from '../../obs/metrics.ts';
import { Rate } from '../../obs/instruments.ts';
import type { Clock } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import { limitReached, toHubError } from '../../std/errors.ts';
import { Namespaces } from '../../auth/policy/namespaces.ts';
import type { NamespaceLimits, NamespaceTerms } from '../../auth/policy/namespaces.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import { Ranges } from '../../wire/native/client-frame.ts';
import { NamespaceMapper } from '../../wire/native/namespace-mapper.ts';

/**
 * Mailbox contents are recounted after `COUNT_MS`, or after `COUNT_TIME_FACTOR` times the duration of the last count if
 * that is longer.
 */
const COUNT_MS = 500;
const COUNT_SHARE = 20;
/** The minimum interval between recounts of sessions and agents while a limit seems reached, in milliseconds. */
const PRESENT_MS = 20;
/** The maximum number of namespaces in a load report. */
const TOLD = 1000;
/** Above this many namespaces, those without sessions on this broker are evicted. */
const REMEMBERED = 10_000;
const RETRY_MS = 1000;

/** The resource usage of a namespace. */
interface Usage {
  sessions: number;
  agents: number;
  queued: number;
  running: number;
  queuedBytes: number;
}

/** The dependencies of {@link NamespaceQuotas}. */
export interface TenantsOptions {
  readonly broker: Broker;
  readonly clock: Clock;
  /** The current configuration of namespaces. By default, there is none. */
  readonly namespaces?: (() => Namespaces) | undefined;
  /**
   * Whether other namespaces may be in use anywhere in the cluster. By default, only their use at this broker counts.
   */
  readonly expected?: (() => boolean) | undefined;
}

/** Tracks the usage and the limits of every namespace that uses this broker. */
export class NamespaceQuotas {
  private readonly broker: Broker;
  private readonly clock: Clock;
  private readonly namespaces: () => Namespaces;
  private readonly expected: () => boolean;
  /** Scratch buffer for qualifying the names in a batch. */
  readonly writer = new ByteWriter();
  /** All namespaces except the default one. */
  private readonly tenants = new Map<string, NamespaceQuota>();
  private readonly everybody: NamespaceQuota;
  private held: ReadonlyMap<string, Usage> = new Map();
  private heldAt = -Infinity;
  /** How long the last count of the mailboxes stays valid, in milliseconds. */
  private heldMs = 0;
  private present: ReadonlyMap<string, Usage> = new Map();
  private presentAt = -Infinity;

  constructor({ broker, clock, namespaces = () => Namespaces.none, expected = () => false }: TenantsOptions) {
    this.broker = broker;
    this.clock = clock;
    this.namespaces = namespaces;
    this.expected = expected;
    this.everybody = new NamespaceQuota({
      tenants: this,
      broker,
      clock,
      names: NamespaceMapper.of(DEFAULT_NAMESPACE),
    });
  }

  /** Whether any namespace other than the default one has used this broker. */
  get divided(): boolean {
    return this.tenants.size > 0;
  }

  /** Returns the quota of the mapper's namespace. */
  of(names: NamespaceMapper): NamespaceQuota {
    if (names.isDefault) return this.everybody;
    const { namespace } = names;
    let tenant = this.tenants.get(namespace);
    if (tenant) return tenant;
    if (this.tenants.size >= REMEMBERED) this.forget();
    const { broker, clock } = this;
    tenant = new NamespaceQuota({ tenants: this, broker, clock, names });
    this.tenants.set(namespace, tenant);
    return tenant;
  }

  /** The settings of a namespace. */
  termsOf(namespace: string): NamespaceTerms {
    return this.namespaces().termsOf(namespace);
  }

  /** The usage of a namespace on this broker. */
  here(namespace: string): Usage {
    const held = this.count().get(namespace);
    const present = this.countSessions().get(namespace);
    return {
      sessions: present?.sessions ?? 0,
      agents: present?.agents ?? 0,
      queued: held?.queued ?? 0,
      running: held?.running ?? 0,
      queuedBytes: held?.queuedBytes ?? 0,
    };
  }

  /** The usage and the throughput of a namespace on this broker. */
  figuresOf(namespace: string): Usage & NamespaceQuota['throughput'] {
    const throughput = this.tenants.get(namespace)?.throughput ?? { accepted: 0, perSecond: 0 };
    return { ...this.here(namespace), ...throughput };
  }

  /** The usage of a namespace in the whole cluster. The values of other brokers can be half a second old. */
  everywhere(namespace: string): Usage {
    const sum = this.here(namespace);
    const { cluster } = this.broker;
    for (const { id } of cluster.members()) {
      if (id === cluster.self) continue;
      for (const [name, sessions, agents, queued, queuedBytes] of cluster.vitals(id)?.namespaces ?? []) {
        if (name !== namespace) continue;
        sum.sessions += sessions;
        sum.agents += agents;
        sum.queued += queued;
        sum.queuedBytes += queuedBytes;
      }
    }
    return sum;
  }

  /** The usage that other brokers need in order to enforce namespace limits. */
  vitals(): { readonly namespaces?: readonly NamespaceVitals[] } {
    if (!this.divided && !this.expected()) return {};
    const namespaces = this.names()
      .slice(0, TOLD)
      .map((name): NamespaceVitals => {
        const { sessions, agents, queued, queuedBytes } = this.here(name);
        return [name, sessions, agents, queued, queuedBytes];
      });
    return { namespaces };
  }

  /** The usage of each namespace on this broker, by its user-facing name. Empty if only the default one is in use. */
  figures(): readonly (readonly [namespace: string, amount: Usage])[] {
    if (!this.divided && !this.expected()) return [];
    return this.names().map((name) => [wordFor(name), this.here(name)]);
  }

  private names(): string[] {
    return [...new Set([...this.count().keys(), ...this.countSessions().keys()])].sort();
  }

  /** Counts the contents of all mailboxes by namespace, or returns a recent count. */
  private count(): ReadonlyMap<string, Usage> {
    const { clock, broker } = this;
    const began = clock.now();
    // The clock may have been set back.
    if (Math.abs(began - this.heldAt) < this.heldMs) return this.held;
    const held = new Map<string, Usage>();
    for (const { state } of broker.owners) {
      const { mailboxes } = state;
      for (const [name, id] of mailboxes.entries()) {
        const amount = amountOf(held, namespaceOf(name));
        amount.queued += mailboxes.queued[id]!;
        amount.running += mailboxes.leased[id]!;
        amount.queuedBytes += mailboxes.bytes[id]!;
      }
    }
    this.held = held;
    for (const tenant of [this.everybody, ...this.tenants.values()]) tenant.counted();
    this.heldAt = clock.now();
    this.heldMs = Math.max(COUNT_MS, COUNT_SHARE * (this.heldAt - began));
    return held;
  }

  /** Counts sessions and agents by namespace, or returns a cached count. `force` accepts only a very recent one. */
  countSessions(force = false): ReadonlyMap<string, Usage> {
    const now = this.clock.now();
    const age = now - this.presentAt;
    if (age >= 0 && age < (force ? PRESENT_MS : COUNT_MS)) return this.present;
    const present = new Map<string, Usage>();
    for (const session of this.broker.sessions.values()) {
      const amount = amountOf(present, session.namespace ?? DEFAULT_NAMESPACE);
      amount.sessions++;
      amount.agents += session.agents;
    }
    this.present = present;
    this.presentAt = now;
    for (const tenant of [this.everybody, ...this.tenants.values()]) tenant.attended();
    return present;
  }

  private forget(): void {
    const present = this.countSessions();
    for (const name of this.tenants.keys()) if (!present.has(name)) this.tenants.delete(name);
  }
}

/** The dependencies of a {@link NamespaceQuota}. */
interface TenantOptions {
  readonly tenants: NamespaceQuotas;
  readonly broker: Broker;
  readonly clock: Clock;
  readonly names: NamespaceMapper;
}

/** Enforces the limits of one namespace on one broker. */
export class NamespaceQuota {
  readonly names: NamespaceMapper;
  private readonly tenants: NamespaceQuotas;
  private readonly broker: Broker;
  private readonly clock: Clock;
  private readonly metrics: NamespaceMetrics | undefined;
  private readonly accepted: Rate;
  private taken = 0;
  private readonly gate: Intake = { publish: (...said) => this.publish(...said) };
  /** The token bucket for `tasksPerSecond`. */
  private tokens = Infinity;
  private filledAt = 0;
  /** Usage that was added since the last count. */
  private moreQueued = 0;
  private moreBytes = 0;
  private moreSessions = 0;
  private moreAgents = 0;

  constructor({ tenants, broker, clock, names }: TenantOptions) {
    this.names = names;
    this.tenants = tenants;
    this.broker = broker;
    this.clock = clock;
    this.metrics = names.isDefault ? undefined : broker.metrics.namespaces.of(names.namespace);
    this.accepted = new Rate(clock, () => this.taken);
  }

  /** The namespace's weight in fair queueing. */
  get weight(): number {
    return this.tenants.termsOf(this.names.namespace).weight;
  }

  /**
   * Where the namespace's tasks are published. The default namespace needs no mapping, and no checks unless it has
   * limits.
   */
  get intake(): Intake {
    const { names, tenants, broker } = this;
    return names.isDefault && !tenants.termsOf(names.namespace).limited ? broker.intake : this.gate;
  }

  /** The number of the namespace's tasks that this broker has accepted, in total and per second. */
  get throughput(): { readonly accepted: number; readonly perSecond: number } {
    return { accepted: this.taken, perSecond: this.accepted.perSecond() };
  }

  /** Counts a task or a copy that was delivered to a session of the namespace. */
  delivered(): void {
    this.metrics?.delivered.add();
  }

  /**
   * Counts one more session. The previous broker may still count a `resumed` session, so it is checked against this
   * broker's sessions only.
   *
   * @throws HubError `exhausted` if the limit is reached.
   */
  enter(resumed = false): void {
    this.admit('sessions', this.moreSessions, resumed);
    this.moreSessions++;
  }

  /** Counts one more agent. @throws HubError `exhausted` if the limit is reached. */
  host(): void {
    this.admit('agents', this.moreAgents);
    this.moreAgents++;
  }

  counted(): void {
    this.moreQueued = this.moreBytes = 0;
  }

  attended(): void {
    this.moreSessions = this.moreAgents = 0;
  }

  private get limits(): NamespaceLimits {
    return this.tenants.termsOf(this.names.namespace).limits;
  }

  private admit(what: 'sessions' | 'agents', more: number, onlyHere = false): void {
    const most = this.limits[what];
    if (most === Infinity) return;
    const { tenants, names } = this;
    const there = (): number =>
      (onlyHere ? tenants.here(names.namespace) : tenants.everywhere(names.namespace))[what];
    if (there() + more < most) return;
    this.tenants.countSessions(true);
    const left = what === 'sessions' ? this.moreSessions : this.moreAgents;
    if (there() + left < most) return;
    this.broker.metrics.limits.of(`namespaces.${what}`).add();
    throw this.met(what, `has ${most} ${what} already`, RETRY_MS);
  }

  private publish(bytes: Uint8Array, tasks: Ranges, publication: PublishContext): void {
    const { names, broker, tenants } = this;
    const { writer } = tenants;
    const { ticket } = publication;
    const full = this.full();
    const places = new Ranges();
    const indexes: number[] = [];
    const refusals: (HubError | undefined)[] = [];
    const refused: { index: number; error: HubError }[] = [];
    for (let index = 0; index < tasks.count; index++) {
      const from = writer.length;
      try {
        if (names.isDefault) writer.bytes(bytes, tasks.start(index), tasks.end(index));
        else names.enterTask(bytes, tasks.start(index), tasks.end(index), writer);
        places.add(from, writer.length);
        indexes.push(index);
        const refusal = publication.refusal?.(index) ?? full ?? this.take();
        refusals.push(refusal);
        if (refusal) continue;
        this.moreQueued++;
        this.moreBytes += writer.length - from;
      } catch (error) {
        writer.length = from;
        refused.push({ index, error: toHubError(error) });
      }
    }
    const entered = writer.take();
    const inner = new BatchAck(indexes.length, ({ refused: some }) => {
      for (const { index, error } of some) ticket.refuse(indexes[index]!, error);
      const accepted = indexes.length - some.length;
      this.taken += accepted;
      this.metrics?.accepted.add(accepted);
      if (accepted > 0) ticket.done(accepted);
    });
    if (indexes.length > 0) {
      const { assigned, recipients, duplicates } = publication;
      broker.intake.publish(entered, places, {
        ...publication,
        refusal: (index) => refusals[index],
        ticket: inner,
        assigned: (index, id) => assigned(indexes[index]!, id),
        recipients: (index, count) => recipients(indexes[index]!, count),
        duplicates: duplicates && {
          isChecked: (index) => duplicates.isChecked(indexes[index]!),
          report: (index, isDuplicate) => duplicates.report(indexes[index]!, isDuplicate),
        },
      });
    }
    for (const { index, error } of refused) {
      broker.metrics.refused.of(error.code).add();
      ticket.refuse(index, error);
    }
  }

  /** The error if the namespace has reached a limit on queued tasks or bytes. */
  private full(): HubError | undefined {
    const { queued, queuedBytes } = this.limits;
    if (queued === Infinity && queuedBytes === Infinity) return undefined;
    const there = this.tenants.everywhere(this.names.namespace);
    if (there.queued + this.moreQueued >= queued)
      return this.met('queued', `has ${queued} tasks waiting already; add workers`, RETRY_MS);
    if (there.queuedBytes + this.moreBytes >= queuedBytes)
      return this.met('queuedBytes', `has ${queuedBytes} bytes waiting already; add workers`, RETRY_MS);
    return undefined;
  }

  /** Takes one token from the bucket. Returns an error if the rate limit is exceeded. */
  private take(): HubError | undefined {
    const { tasksPerSecond } = this.limits;
    if (tasksPerSecond === Infinity) return undefined;
    const now = this.clock.now();
    const fresh = (Math.max(0, now - this.filledAt) * tasksPerSecond) / 1000;
    this.tokens = Math.min(tasksPerSecond, this.tokens + fresh);
    this.filledAt = now;
    if (this.tokens >= 1) {
      this.tokens--;
      return undefined;
    }
    const wait = tasksPerSecond === 0 ? RETRY_MS : Math.ceil(((1 - this.tokens) * 1000) / tasksPerSecond);
    return this.met('tasksPerSecond', `may publish ${tasksPerSecond} tasks a second at this broker`, wait);
  }

  private met(what: keyof NamespaceLimits, words: string, retryAfterMs: number): HubError {
    this.metrics?.refused[what].add();
    return limitReached(
      `namespaces.${what}`,
      `the namespace ${wordFor(this.names.namespace)} ${words}`,
      retryAfterMs,
    );
  }
}

function wordFor(namespace: string): string {
  return namespace === DEFAULT_NAMESPACE ? DEFAULT_NAMESPACE_WORD : namespace;
}

function amountOf(amounts: Map<string, Usage>, namespace: string): Usage {
  let amount = amounts.get(namespace);
  if (!amount) {
    amount = { sessions: 0, agents: 0, queued: 0, running: 0, queuedBytes: 0 };
    amounts.set(namespace, amount);
  }
  return amount;
}
