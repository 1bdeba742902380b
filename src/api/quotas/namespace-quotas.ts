import type { NamespaceLimits, NamespaceSettings } from '../../auth/policy/namespaces.ts';
import { Namespaces } from '../../auth/policy/namespaces.ts';
import { NEAR_SHARE } from '../../broker/base/near-limit.ts';
import type { Broker } from '../../broker/broker.ts';
import { BatchAck } from '../../broker/ingress/batch-ack.ts';
import type { PublishContext } from '../../broker/ingress/publish-context.ts';
import type { Intake } from '../../broker/ingress/tracing.ts';
import type { Stored } from '../../broker/queries/mailboxes/totals.ts';
import { storedByNamespace } from '../../broker/queries/mailboxes/totals.ts';
import type { NamespaceLoad } from '../../cluster/cluster.ts';
import { DEFAULT_NAMESPACE, nameOfNamespace } from '../../core/namespace.ts';
import { limitKeyOf, RESERVED_SHARE } from '../../log/log.ts';
import { Rate } from '../../obs/instruments.ts';
import type { NamespaceMetrics } from '../../obs/metrics.ts';
import type { Clock } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import { limitReached, toHubError } from '../../std/errors.ts';
import type { SharedUsage } from '../../core/overload/fair-shares.ts';
import { isCrowded, isWithinShare, shareMessage } from '../../core/overload/fair-shares.ts';
import { storeLimitReached } from '../../core/nats-storage.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import { Ranges } from '../../wire/native/frames/client-frame.ts';
import { NamespaceMapper } from '../../wire/native/namespace-mapper.ts';

type QuotaBroker = Pick<Broker, 'cluster' | 'log' | 'intake' | 'owners' | 'sessions' | 'metrics'>;

/**
 * Mailbox contents are recounted after `COUNT_MS`, or after `COUNT_TIME_FACTOR` times the duration of the last count if
 * that is longer.
 */
const COUNT_MS = 500;
const COUNT_TIME_FACTOR = 20;
/** The minimum interval between recounts of sessions and agents while a limit seems reached, in milliseconds. */
const MIN_RECOUNT_MS = 20;
/** The maximum number of namespaces in a load report. */
const MAX_REPORTED = 1000;
/** Above this many namespaces, those without sessions on this broker are evicted. */
const MAX_CACHED = 10_000;
const RETRY_MS = 1000;
const CURE = 'add workers, read the results, or purge the dead letters that agenthub mailboxes lists';

interface SessionUsage {
  sessions: number;
  agents: number;
}

/** The resource usage of a namespace. */
type Usage = SessionUsage & Stored;

/** The dependencies of {@link NamespaceQuotas}. */
export interface NamespaceQuotasOptions {
  readonly broker: QuotaBroker;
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
  private readonly broker: QuotaBroker;
  private readonly clock: Clock;
  private readonly namespaces: () => Namespaces;
  /** See {@link NamespaceQuotasOptions.expected}. */
  readonly expected: () => boolean;
  /** Scratch buffer for qualifying the names in a batch. */
  readonly writer = new ByteWriter();
  /** All namespaces except the default one. */
  private readonly quotas = new Map<string, NamespaceQuota>();
  private readonly defaultQuota: NamespaceQuota;
  private mailboxUsage: ReadonlyMap<string, Stored> = new Map();
  private mailboxesCountedAt = -Infinity;
  /** How long the last count of the mailboxes stays valid, in milliseconds. */
  private mailboxCountValidMs = 0;
  private sessionUsage: ReadonlyMap<string, SessionUsage> = new Map();
  private sessionsCountedAt = -Infinity;

  constructor({
    broker,
    clock,
    namespaces = () => Namespaces.none,
    expected = () => false,
  }: NamespaceQuotasOptions) {
    this.broker = broker;
    this.clock = clock;
    this.namespaces = namespaces;
    this.expected = expected;
    this.defaultQuota = new NamespaceQuota(this, broker, clock, NamespaceMapper.of(DEFAULT_NAMESPACE));
  }

  /** Whether any namespace other than the default one has used this broker. */
  get multiTenant(): boolean {
    return this.quotas.size > 0;
  }

  /** Returns the quota of the mapper's namespace. */
  of(names: NamespaceMapper): NamespaceQuota {
    if (names.isDefault) return this.defaultQuota;
    const { namespace } = names;
    let quota = this.quotas.get(namespace);
    if (quota) return quota;
    if (this.quotas.size >= MAX_CACHED) this.evictIdle();
    quota = new NamespaceQuota(this, this.broker, this.clock, names);
    this.quotas.set(namespace, quota);
    return quota;
  }

  /** The settings of a namespace. */
  settingsOf(namespace: string): NamespaceSettings {
    return this.namespaces().settingsOf(namespace);
  }

  /** The usage of a namespace on this broker. */
  localUsage(namespace: string): Usage {
    const mailboxUsage = this.countMailboxes().get(namespace);
    const sessionUsage = this.countSessions().get(namespace);
    return {
      sessions: sessionUsage?.sessions ?? 0,
      agents: sessionUsage?.agents ?? 0,
      queued: mailboxUsage?.queued ?? 0,
      queuedBytes: mailboxUsage?.queuedBytes ?? 0,
    };
  }

  /** The usage and the throughput of a namespace on this broker. */
  statsOf(namespace: string): Usage & NamespaceQuota['throughput'] {
    const throughput = this.quotas.get(namespace)?.throughput ?? { accepted: 0, perSecond: 0 };
    return { ...this.localUsage(namespace), ...throughput };
  }

  /** The number of tasks that this broker has accepted for each namespace except the default one. */
  acceptedByNamespace(): Map<string, number> {
    return new Map(
      Array.from(this.quotas, ([namespace, { throughput }]) => [namespace, throughput.accepted]),
    );
  }

  /**
   * The usage of a namespace in the whole cluster that counts against its limits. The values of other brokers can be half
   * a second old.
   */
  clusterUsage(namespace: string): Usage {
    const sum = this.localUsage(namespace);
    const { cluster } = this.broker;
    for (const { id } of cluster.members()) {
      if (id === cluster.self) continue;
      for (const [name, sessions, agents, queued, queuedBytes] of cluster.loadReport(id)?.namespaces ?? []) {
        if (name !== namespace) continue;
        sum.sessions += sessions;
        sum.agents += agents;
        sum.queued += queued;
        sum.queuedBytes += queuedBytes;
      }
    }
    return sum;
  }

  /** The configuration key of a limit on the stored entries of a namespace that is nearly reached, if there is one. */
  nearLimit(namespace: string): string | undefined {
    const { limits } = this.settingsOf(namespace);
    const near = (['queued', 'queuedBytes'] as const).find(
      (what) => limits[what] < Infinity && this.clusterUsage(namespace)[what] > limits[what] * NEAR_SHARE,
    );
    return near && `namespaces.${near}`;
  }

  /** The usage that other brokers need in order to enforce namespace limits. */
  loadReport(): { readonly namespaces?: readonly NamespaceLoad[] } {
    if (!this.multiTenant && !this.expected()) return {};
    const namespaces = this.names()
      .slice(0, MAX_REPORTED)
      .map((name): NamespaceLoad => {
        const { sessions, agents, queued, queuedBytes } = this.localUsage(name);
        return [name, sessions, agents, queued, queuedBytes];
      });
    return { namespaces };
  }

  /** The usage of each namespace on this broker, by its user-facing name. Empty if only the default one is in use. */
  usageByNamespace(): readonly (readonly [namespace: string, amount: Usage])[] {
    if (!this.multiTenant && !this.expected()) return [];
    return this.names().map((name) => [nameOfNamespace(name), this.localUsage(name)]);
  }

  private names(): string[] {
    return [...new Set([...this.countMailboxes().keys(), ...this.countSessions().keys()])].sort();
  }

  /** Counts the contents of all mailboxes by namespace, or returns a recent count. */
  private countMailboxes(): ReadonlyMap<string, Stored> {
    const { clock, broker } = this;
    const began = clock.elapsed();
    if (began - this.mailboxesCountedAt < this.mailboxCountValidMs) return this.mailboxUsage;
    this.mailboxUsage = storedByNamespace(broker.owners);
    for (const quota of [this.defaultQuota, ...this.quotas.values()]) quota.mailboxesCounted();
    this.mailboxesCountedAt = clock.elapsed();
    this.mailboxCountValidMs = Math.max(COUNT_MS, COUNT_TIME_FACTOR * (this.mailboxesCountedAt - began));
    return this.mailboxUsage;
  }

  /** Counts sessions and agents by namespace, or returns a cached count. `force` accepts only a very recent one. */
  countSessions(force = false): ReadonlyMap<string, SessionUsage> {
    const now = this.clock.elapsed();
    const age = now - this.sessionsCountedAt;
    if (age < (force ? MIN_RECOUNT_MS : COUNT_MS)) return this.sessionUsage;
    const sessionUsage = new Map<string, SessionUsage>();
    for (const session of this.broker.sessions.values()) {
      const namespace = session.namespace ?? DEFAULT_NAMESPACE;
      let usage = sessionUsage.get(namespace);
      if (!usage) sessionUsage.set(namespace, (usage = { sessions: 0, agents: 0 }));
      usage.sessions++;
      usage.agents += session.agents;
    }
    this.sessionUsage = sessionUsage;
    this.sessionsCountedAt = now;
    for (const quota of [this.defaultQuota, ...this.quotas.values()]) quota.sessionsCounted();
    return sessionUsage;
  }

  private evictIdle(): void {
    const sessionUsage = this.countSessions();
    for (const name of this.quotas.keys()) if (!sessionUsage.has(name)) this.quotas.delete(name);
  }
}

/** Enforces the limits of one namespace on one broker. */
export class NamespaceQuota {
  readonly names: NamespaceMapper;
  private readonly quotas: NamespaceQuotas;
  private readonly broker: QuotaBroker;
  private readonly clock: Clock;
  private readonly metrics: NamespaceMetrics | undefined;
  private readonly accepted: Rate;
  private acceptedTotal = 0;
  private readonly checkedIntake: Intake = { publish: (...args) => this.publish(...args) };
  /** The token bucket for `tasksPerSecond`. */
  private tokens = Infinity;
  private filledAt = 0;
  /** Usage that was added since the last count. */
  private moreQueued = 0;
  private moreBytes = 0;
  private moreSessions = 0;
  private moreAgents = 0;

  constructor(quotas: NamespaceQuotas, broker: QuotaBroker, clock: Clock, names: NamespaceMapper) {
    this.names = names;
    this.quotas = quotas;
    this.broker = broker;
    this.clock = clock;
    this.metrics = names.isDefault ? undefined : broker.metrics.namespaces.of(names.namespace);
    this.accepted = new Rate(clock, () => this.acceptedTotal);
  }

  /** The namespace's weight in fair queueing. */
  get weight(): number {
    return this.quotas.settingsOf(this.names.namespace).weight;
  }

  /**
   * Where the namespace's tasks are published. The default namespace needs no mapping, and no checks unless it has
   * limits or must share a crowded log.
   */
  get intake(): Intake {
    const { names, quotas, broker } = this;
    return names.isDefault && !quotas.settingsOf(names.namespace).limited && !this.crowdedLog()
      ? broker.intake
      : this.checkedIntake;
  }

  /** The number of the namespace's tasks that this broker has accepted, in total and per second. */
  get throughput(): { readonly accepted: number; readonly perSecond: number } {
    return { accepted: this.acceptedTotal, perSecond: this.accepted.perSecond() };
  }

  /** The namespace's sessions at this broker. Those that have ended in the last half second may still count. */
  get sessions(): number {
    const counted = this.quotas.countSessions().get(this.names.namespace)?.sessions ?? 0;
    return counted + this.moreSessions;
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
  addSession(resumed: boolean): void {
    this.requireRoom('sessions', this.moreSessions, resumed);
    this.moreSessions++;
  }

  /** Counts one more agent. @throws HubError `exhausted` if the limit is reached. */
  addAgent(): void {
    this.requireRoom('agents', this.moreAgents);
    this.moreAgents++;
  }

  mailboxesCounted(): void {
    this.moreQueued = this.moreBytes = 0;
  }

  sessionsCounted(): void {
    this.moreSessions = this.moreAgents = 0;
  }

  private get limits(): NamespaceLimits {
    return this.quotas.settingsOf(this.names.namespace).limits;
  }

  private requireRoom(what: 'sessions' | 'agents', more: number, localOnly = false): void {
    const max = this.limits[what];
    if (max === Infinity) return;
    const { quotas, names } = this;
    const used = (): number =>
      (localOnly ? quotas.localUsage(names.namespace) : quotas.clusterUsage(names.namespace))[what];
    if (used() + more < max) return;
    this.quotas.countSessions(true);
    const left = what === 'sessions' ? this.moreSessions : this.moreAgents;
    if (used() + left < max) return;
    this.broker.metrics.limits.of(`namespaces.${what}`).add();
    throw this.limitError(what, `has ${max} ${what} already`, RETRY_MS);
  }

  private publish(bytes: Uint8Array, tasks: Ranges, context: PublishContext): void {
    const { names, broker, quotas } = this;
    const { writer } = quotas;
    const { ack } = context;
    const full = this.full() ?? this.logShareRefusal();
    const ranges = new Ranges();
    const indexes: number[] = [];
    const refusals: (HubError | undefined)[] = [];
    const refused: { index: number; error: HubError }[] = [];
    for (let index = 0; index < tasks.count; index++) {
      const from = writer.length;
      try {
        if (names.isDefault) writer.bytes(bytes, tasks.start(index), tasks.end(index));
        else names.qualifyTask(bytes, tasks.start(index), tasks.end(index), writer);
        ranges.add(from, writer.length);
        indexes.push(index);
        const refusal = context.refusal?.(index) ?? full ?? this.takeToken();
        refusals.push(refusal);
        if (refusal) continue;
        this.moreQueued++;
        this.moreBytes += writer.length - from;
      } catch (error) {
        writer.length = from;
        refused.push({ index, error: toHubError(error) });
      }
    }
    const qualifiedBytes = writer.take();
    const inner = new BatchAck(indexes.length, ({ refused: some }) => {
      for (const { index, error } of some) ack.refuse(indexes[index]!, error);
      const accepted = indexes.length - some.length;
      this.acceptedTotal += accepted;
      this.metrics?.accepted.add(accepted);
      if (accepted > 0) ack.done(accepted);
    });
    if (indexes.length > 0) {
      const { assigned, recipients, duplicates, idCheckOf, isChosen } = context;
      broker.intake.publish(qualifiedBytes, ranges, {
        ...context,
        // A sub-task may exceed the limits of `full`, but not the rate.
        refusal: (index, isSubtask) =>
          isSubtask && full && refusals[index] === full ? (this.takeToken() ?? full) : refusals[index],
        ack: inner,
        idCheckOf: idCheckOf && ((index) => idCheckOf(indexes[index]!)),
        isChosen: isChosen && ((index) => isChosen(indexes[index]!)),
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
      ack.refuse(index, error);
    }
  }

  /** The error if the namespace has reached a limit on queued tasks or bytes. */
  private full(): HubError | undefined {
    const { queued, queuedBytes } = this.limits;
    if (queued === Infinity && queuedBytes === Infinity) return undefined;
    const used = this.quotas.clusterUsage(this.names.namespace);
    if (used.queued + this.moreQueued >= queued)
      return this.limitError(
        'queued',
        `has ${queued} tasks, results and dead letters already; ${CURE}`,
        RETRY_MS,
      );
    if (used.queuedBytes + this.moreBytes >= queuedBytes)
      return this.limitError(
        'queuedBytes',
        `has ${queuedBytes} bytes of tasks, results and dead letters already; ${CURE}`,
        RETRY_MS,
      );
    return undefined;
  }

  /** The error if the namespace's tasks take its share of the log. Sub-tasks may exceed that, like a full log. */
  private logShareRefusal(): HubError | undefined {
    const usage = this.crowdedLog();
    if (!usage) return undefined;
    const held = this.quotas.clusterUsage(this.names.namespace).queuedBytes + this.moreBytes;
    if (isWithinShare({ ...usage, own: Math.min(held, usage.total) }, 0)) return undefined;
    const key = limitKeyOf(this.broker.log.usage(0));
    return storeLimitReached(key, `${shareMessage('the log')}, so add workers`, RETRY_MS);
  }

  /** The room for tasks in a log whose shards share one store, if the namespace may be near its share of that room. */
  private crowdedLog(): Omit<SharedUsage, 'own'> | undefined {
    const { log } = this.broker;
    if (!log.shared || (this.names.isDefault && !this.quotas.expected())) return undefined;
    const { taken, limit } = log.usage(0);
    const usage = { limit: limit * (1 - RESERVED_SHARE), total: taken };
    return isCrowded(usage, 0) ? usage : undefined;
  }

  /** Takes one token from the bucket. Returns an error if the rate limit is exceeded. */
  takeToken(): HubError | undefined {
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
    return this.limitError(
      'tasksPerSecond',
      `may publish ${tasksPerSecond} tasks a second at this broker`,
      wait,
    );
  }

  private limitError(what: keyof NamespaceLimits, detail: string, retryAfterMs: number): HubError {
    this.metrics?.refused[what].add();
    return limitReached(
      `namespaces.${what}`,
      `the namespace ${nameOfNamespace(this.names.namespace)} ${detail}`,
      retryAfterMs,
    );
  }
}
