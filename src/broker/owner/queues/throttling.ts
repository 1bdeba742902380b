import type { CircuitBreaker } from '../../../core/circuit-breaker.ts';
import type { Run } from '../../../core/cost/run.ts';
import { runOf } from '../../../core/cost/run.ts';
import { namespaceOf } from '../../../core/namespace.ts';
import type { Layout } from '../../../core/placement/pools.ts';
import { withoutPartition } from '../../../core/placement/rules.ts';
import type { ShardMap } from '../../../core/placement/shard-map.ts';
import type { IsKeyMoving } from '../../../core/shard/moving-keys.ts';
import { areMovesUnknown, movingKeyHash, USAGE_KEY } from '../../../core/shard/moving-keys.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { Grant, UsageReport } from '../../../core/shared-limit.ts';
import type { Limit, MailboxLimits } from '../../../core/throttles.ts';
import { sharedName, Throttles } from '../../../core/throttles.ts';
import type { Clock, Timer } from '../../../std/clock.ts';
import type { Done } from '../../../std/done.ts';
import type { LeaseId } from '../../../wire/native/frames/lease.ts';
import type { AbortedLeases } from './aborted-leases.ts';
import { leaseKey } from './aborted-leases.ts';
import { Gate } from './gate.ts';
import type { LeaseTable } from './lease-table.ts';
import type { Amounts } from './shared-credit.ts';
import { fieldsOf, keysOf } from '../base/task-fields.ts';

/** At this many gates, the idle gates of deleted mailboxes are removed; then again each time the number has doubled. */
const MIN_PRUNE_SIZE = 1000;
/** The longest hold of a mailbox, in milliseconds. It is bounded because no command ends a hold. */
const MAX_HOLD_MS = 3_600_000;

const NO_LIMITS: MailboxLimits = { paused: false, limits: [] };

/** Sends a report to the shard that divides the shared limit with this name. `done` is called once. */
export type ReportUsage = (name: string, report: UsageReport, done: Done<Grant>) => void;

/** Options of {@link Throttling}. */
export interface ThrottlingOptions {
  readonly shard: number;
  readonly shardMap: ShardMap;
  readonly state: ShardState;
  readonly leaseTable: LeaseTable;
  readonly abortedLeases: AbortedLeases;
  /** Returns the current throttles. Each change yields a new object. */
  readonly throttles: () => Throttles;
  readonly reportUsage: ReportUsage;
  readonly isKeyMoving: IsKeyMoving;
  /** Dispatches the mailbox. */
  readonly poll: (mailbox: number) => void;
  readonly clock: Clock;
}

/**
 * Keeps a {@link Gate} for each throttled, paused or held mailbox of a shard. A mailbox's own limits are exact across the
 * cluster, because only one broker delivers its tasks. When another broker takes over the shard, holds and the usage of
 * the current period are forgotten. Running tasks still count. When placement rules move a mailbox, both shards share its
 * limits for as long as the former one has any usage.
 *
 * An aborted task counts as running for as long as its lease is in {@link AbortedLeases}.
 */
export class Throttling {
  private readonly options: ThrottlingOptions;
  private throttles = Throttles.none;
  private layout: Layout | undefined;
  private readonly gates = new Map<string, Gate>();
  /** The aborted leases that count as running, by {@link leaseKey}. */
  private readonly abortedRuns = new Map<string, { readonly mailbox: string; readonly run: Run }>();
  /** The mailboxes whose limits depend on a move that has yet to end. */
  private readonly moving = new Set<string>();
  /** The timers that remove the gates of held mailboxes, by name. */
  private readonly holdTimers = new Map<string, Timer>();
  private pruneAt = MIN_PRUNE_SIZE;
  private reports = 0;
  private isClosed = false;

  constructor(options: ThrottlingOptions) {
    this.options = options;
  }

  /** The gate that the tasks of the mailbox have to pass, or `undefined` if there is none. */
  gate(mailbox: number): Gate | undefined {
    this.refresh();
    if (this.throttles.empty && this.gates.size === 0) return undefined;
    return this.gateOf(this.options.state.mailboxes.name(mailbox));
  }

  /** Like {@link gate}, but creates none. A mailbox without a gate uses nothing of its limits. */
  existingGate(name: string): Gate | undefined {
    return this.gates.get(name);
  }

  /** Applies the current throttles and placement rules, if they have changed. Running tasks count against the new ones. */
  refresh(): void {
    const throttles = this.options.throttles();
    const { layout } = this.options.shardMap;
    if (throttles === this.throttles && layout === this.layout) return;
    this.throttles = throttles;
    this.layout = layout;
    for (const name of this.gates.keys()) this.configure(name);
    if (throttles.empty) return;
    this.options.leaseTable.forEach((slot) => this.reclaimed(slot));
    for (const [key, { mailbox, run }] of this.abortedRuns) this.gateOf(mailbox)?.addRunning(key, run);
  }

  /** Call when the rules have changed, and their moves are unknown. */
  rulesChanged(): void {
    this.layout = undefined;
    this.refresh();
  }

  /** Call when mailboxes may have stopped moving. */
  movesChanged(): void {
    for (const name of [...this.moving]) {
      this.configure(name);
      this.options.clock.soon(() => this.poll(name));
    }
  }

  /** The mailboxes that have left, and still use some of their limits here, as `movingKeyHash` values. */
  movingKeys(): number[] {
    const { shardMap, shard } = this.options;
    const hasLeft = (name: string): boolean =>
      shardMap.shardOf(name) !== shard ||
      (withoutPartition(name) !== name && !shardMap.isSplit(withoutPartition(name)));
    const left = [...this.gates].filter(([name, gate]) => hasLeft(name) && gate.hasUsage);
    return left.map(([name]) => movingKeyHash(name, USAGE_KEY));
  }

  /** Whether the mailbox is paused. */
  isPaused(mailbox: number): boolean {
    const { throttles, state } = this.options;
    return throttles().of(state.mailboxes.name(mailbox))?.paused === true;
  }

  /** Lets no task of the mailbox start for this long. */
  hold(mailbox: number, ms: number): void {
    const { state, clock } = this.options;
    const name = state.mailboxes.name(mailbox);
    const heldMs = (this.gate(mailbox) ?? this.createGate(name, NO_LIMITS)).hold(Math.min(ms, MAX_HOLD_MS));
    this.holdTimers.get(name)?.cancel();
    // Later than the hold, because timers may fire a little early.
    const timer = clock.after(heldMs + 100, () => {
      this.holdTimers.delete(name);
      this.deleteIfUnlimited(name);
    });
    this.holdTimers.set(name, timer);
  }

  /** Makes the starts of the mailbox pass a circuit breaker, or none. */
  setBreaker(name: string, breaker: CircuitBreaker | undefined): void {
    this.refresh();
    (this.gateOf(name) ?? this.createGate(name, NO_LIMITS)).breaker = breaker;
    this.deleteIfUnlimited(name);
  }

  /** Call when a task runs that this owner has not delivered. */
  reclaimed(slot: number): void {
    this.gateOfTask(slot)?.addRunning(slot, this.storedRun(slot));
    if (this.options.leaseTable.windows.isWaiting(slot)) this.releaseSlot(slot);
  }

  /** Call when the handler of a task begins to wait for sub-tasks. */
  releaseSlot(slot: number): void {
    this.gateOfTask(slot)?.releaseSlot(slot);
  }

  /** Whether such a handler may continue. If not, call again later. */
  acquireSlot(slot: number): boolean {
    return this.gateOfTask(slot)?.acquireSlot(slot) ?? true;
  }

  /** Call when the holder of a task has reported the sum of its cost so far. */
  reported(slot: number, cost: number): void {
    this.gateOfTask(slot)?.report(slot, cost);
  }

  /** Like {@link reported}, for a lease that has ended. It counts if the lease was aborted and its handler still counts. */
  reportedLate(lease: LeaseId, cost: number): void {
    if (this.abortedRuns.size === 0) return;
    const key = leaseKey(lease);
    const aborted = this.abortedRuns.get(key);
    if (aborted) this.gates.get(aborted.mailbox)?.report(key, cost);
  }

  /** Call when steps of a held task have ended, or were refused. */
  stepsEnded(slot: number, ids: readonly string[]): void {
    this.gateOfTask(slot)?.endSteps(slot, ids);
  }

  /** Call with the real cost of a delivery, before its holder's settlement is applied. */
  settled(slot: number, cost: number): void {
    this.gateOfTask(slot)?.correct(slot, cost);
  }

  /** Call when a task has stopped running. */
  ended(slot: number): void {
    if (this.gates.size === 0) return;
    const { tasks, mailboxes } = this.options.state;
    this.gates.get(mailboxes.name(tasks.mailbox[slot]!))?.ended(slot);
  }

  /** Call when the holder of a task is told to abort. The lease keeps counting against a concurrency limit. */
  aborted(slot: number): void {
    const { state, leaseTable, abortedLeases, clock } = this.options;
    const gate = this.gateOfTask(slot);
    if (!gate) return;
    const lease = leaseTable.leaseOf(slot);
    const key = leaseKey(lease);
    const mailbox = state.mailboxes.name(state.tasks.mailbox[slot]!);
    gate.aborted(slot, key);
    this.abortedRuns.set(key, { mailbox, run: this.storedRun(slot) });
    abortedLeases.whenStopped(lease, leaseTable.isReachable(slot), () => {
      this.abortedRuns.delete(key);
      this.gates.get(mailbox)?.ended(key);
      // Deferred, because the caller may be in the middle of a batch of settlements.
      clock.soon(() => this.poll(mailbox));
    });
  }

  /** Forgets the fairness keys that use nothing of their limits. Call periodically. */
  prune(): void {
    for (const gate of this.gates.values()) gate.keys.prune();
  }

  /** Stops all timers, and sends the last reports. No task may start afterwards. */
  close(): void {
    for (const timer of this.holdTimers.values()) timer.cancel();
    for (const gate of this.gates.values()) gate.close();
    this.isClosed = true;
  }

  /** What the log says about the cost of a held task's delivery. */
  private storedRun(slot: number): Run {
    const { state, leaseTable } = this.options;
    const deliveries = state.streams.get(slot)?.ledger?.account?.deliveries;
    const stored = deliveries?.findLast(({ delivery }) => delivery === leaseTable.delivery(slot));
    return runOf(fieldsOf(state, slot).cost, stored?.reported, stored?.steps);
  }

  private gateOfTask(slot: number): Gate | undefined {
    return this.gate(this.options.state.tasks.mailbox[slot]!);
  }

  private gateOf(name: string): Gate | undefined {
    const gate = this.gates.get(name);
    if (gate !== undefined) return gate;
    const limits = this.limitsOf(name);
    return limits && this.createGate(name, limits);
  }

  private limitsOf(name: string): MailboxLimits | undefined {
    const { throttles } = this;
    const { shardMap, shard, isKeyMoving } = this.options;
    this.moving.delete(name);
    if (!throttles.applyTo(name)) return undefined;
    const hasLeft = shardMap.shardOf(name) !== shard;
    const isUnknown = areMovesUnknown(isKeyMoving);
    const isArriving = !isUnknown && isKeyMoving(name, USAGE_KEY);
    if (isUnknown || isArriving) this.moving.add(name);
    const { paused, limits } = throttles.of(name, hasLeft || isArriving || shardMap.isSplit(name))!;
    // Until the former shard has reported its usage, a start could exceed a limit that was not shared.
    const mustWait = hasLeft || (isUnknown && limits.some(({ shared, isImplicit }) => !shared || isImplicit));
    return { paused: paused || mustWait, limits };
  }

  private configure(name: string): void {
    const limits = this.limitsOf(name);
    this.gates.get(name)?.configure(limits ?? NO_LIMITS);
    this.deleteIfUnlimited(name);
  }

  private createGate(name: string, limits: MailboxLimits): Gate {
    const { state, clock } = this.options;
    if (this.gates.size >= this.pruneAt) {
      // An idle gate is not closed, because its last report may be pending.
      for (const [known, gate] of this.gates)
        if (state.mailboxes.find(known) < 0 && gate.isIdle) this.gates.delete(known);
      this.pruneAt = Math.max(MIN_PRUNE_SIZE, this.gates.size * 2);
    }
    const gate = new Gate({
      clock,
      poll: () => this.poll(name),
      fairnessOf: (slot) => keysOf(state, slot),
      report: (limit, amounts, done) => this.report(name, limit, amounts, done),
    });
    gate.configure(limits);
    this.gates.set(name, gate);
    return gate;
  }

  private deleteIfUnlimited(name: string): void {
    const gate = this.gates.get(name);
    if (!gate || gate.isBackingOff || gate.breaker || this.throttles.of(name)) return;
    gate.close();
    this.gates.delete(name);
    this.options.clock.soon(() => this.poll(name));
  }

  private poll(name: string): void {
    const { state, poll } = this.options;
    const mailbox = state.mailboxes.find(name);
    if (mailbox >= 0) poll(mailbox);
  }

  private report(mailbox: string, limit: Limit, amounts: Amounts, done: Done<Grant>): void {
    if (this.isClosed) return;
    const { shard, leaseTable, reportUsage } = this.options;
    const { epoch } = leaseTable;
    const { max, perMs } = limit;
    // A new owner knows the running tasks, so its report replaces that of the former owner. It does not know past starts.
    const member = `${shard}/${perMs === 0 ? '' : epoch}/${mailbox}`;
    // All namespaces share a configured limit, but each has its own keys.
    const key = limit.key === undefined ? '' : `/${namespaceOf(mailbox)}/${limit.key}`;
    reportUsage(
      sharedName(limit) + key,
      { member, epoch, number: ++this.reports, max, perMs, ...amounts },
      done,
    );
  }
}
