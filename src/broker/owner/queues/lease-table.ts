import type { ReadyQueues } from '../../../core/shard/ready-queues.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { Subscriptions } from '../../../core/shard/subscription.ts';
import { Flag, Kind, NONE, State } from '../../../core/shard/task-table.ts';
import { HubError } from '../../../std/errors.ts';
import type { LeaseId } from '../../../wire/native/frames/lease.ts';
import { SUSPECT_SLOT } from '../../../wire/native/frames/lease.ts';
import type { TaskTimers } from './task-timers.ts';
import type { Consumer, Sink } from './consumer.ts';
import { fieldsOf } from '../base/task-fields.ts';
import type { Uncommitted } from '../log/uncommitted.ts';
import { PendingTransition } from '../log/uncommitted.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { PendingLease } from '../log/pending-leases.ts';
import type { PoisonDetector } from './poison-detector.ts';
import type { Assert } from '../base/assert.ts';
import { CreditWindows } from './credit-windows.ts';

/** A lease with the sink of its holder, and the number of the attachment that it was delivered through, or 0. */
export interface HeldLease extends LeaseId {
  readonly sink: Sink;
  readonly attachment: number;
}

type Mutable<T> = { -readonly [K in keyof T]: T[K] };

/** Delivery numbers by task order. */
export type Deliveries = ReadonlyMap<number, number>;

/** Options of {@link LeaseTable}. */
export interface LeaseTableOptions {
  readonly shard: number;
  readonly state: ShardState;
  readonly ready: ReadyQueues;
  readonly timers: TaskTimers;
  readonly subscriptions: Subscriptions<Consumer>;
  readonly uncommitted: Uncommitted;
  readonly logWriter: LogWriter;
  readonly poisonDetector: PoisonDetector;
  readonly assert: Assert;
  /** The run-time limit for tasks that set none, in milliseconds; 0 means unlimited. */
  readonly maxRunMs: number;
  /** Whether a session may reclaim a task that the log shows as queued. */
  readonly allowsReclaim: (slot: number) => boolean;
  /** Called when a session reclaims a task that the log shows as queued. */
  readonly reclaimed: (slot: number) => void;
  /** Called when the holder of a task is told to abort, before the lease is released. */
  readonly aborted: (slot: number) => void;
  /** Called when the attachment has regained credit. */
  readonly freed: (consumer: Consumer) => void;
  /** Called when a lease was released. Other tasks in the mailbox may have waited for that. */
  readonly ended: (slot: number) => void;
}

/** Tracks who holds which task of a shard, combining the committed state with the uncommitted transitions. */
export class LeaseTable {
  /** The epoch of new leases. */
  epoch = 0;
  readonly windows: CreditWindows;
  private readonly options: LeaseTableOptions;
  private readonly state: ShardState;
  private readonly subscriptions: Subscriptions<Consumer>;
  private readonly uncommitted: Uncommitted;
  private readonly lease: Mutable<LeaseId>;
  /** The sinks of holders whose attachment was removed or existed at a former owner, by slot. */
  private readonly detached = new Map<number, Sink>();
  /** The agents that these detached holders work for, where known. */
  private readonly executors = new Map<number, string>();
  /** For leases from former epochs: the epoch and slot in the lease id that the holder uses. */
  private readonly tokens = new Map<number, { readonly epoch: number; readonly slot: number }>();
  /** Slots of tasks whose lost holders have reconnected. The log already counts these deliveries. */
  private readonly resumed = new Set<number>();
  /** Slots of reclaimed tasks whose requeue is still uncommitted. The new lease follows it in the log. */
  private readonly reclaimedEarly = new Set<number>();

  constructor(options: LeaseTableOptions) {
    this.options = options;
    this.state = options.state;
    this.subscriptions = options.subscriptions;
    this.uncommitted = options.uncommitted;
    this.windows = new CreditWindows({
      tasks: options.state.tasks,
      uncommitted: options.uncommitted,
      heldBy: (session) => this.heldBy(session),
      consumer: (slot) => this.consumer(slot),
    });
    this.lease = { shard: options.shard, order: 0, tag: 0, delivery: 0, epoch: 0, slot: 0 };
  }

  /** Leases the task to the worker. The returned object is reused. Returns `undefined` if an assertion has failed. */
  grant(slot: number, worker: Consumer, now: number): LeaseId | undefined {
    const { uncommitted } = this;
    const { assert } = this.options;
    const isSound =
      assert(!this.has(slot), slot, 'a ready task has a holder or a pending transition') &&
      assert(worker.free > 0, slot, 'a worker without credit gets a task') &&
      uncommitted.begin(slot, PendingTransition.leasing);
    if (!isSound) return undefined;
    uncommitted.deliveredAt[slot] = now;
    this.windows.count(slot, worker);
    const lease = this.leaseOf(slot);
    this.options.logWriter.lease(slot, lease.order, lease.delivery, worker.session, now);
    this.dequeue(slot, true);
    return lease;
  }

  /** Starts a probe: the holder of this suspect gets no other suspect for a while. */
  startProbe(slot: number): void {
    const session = this.holderOf(slot);
    const order = this.state.tasks.order[slot]!;
    const isOpen = (): boolean =>
      this.state.tasks.order[slot] === order && this.isLeased(slot) && this.holderOf(slot) === session;
    this.options.poisonDetector.begin(session, {
      since: this.uncommitted.deliveredAt[slot]!,
      isOpen,
      suspect: { shard: this.options.shard, order },
    });
  }

  /** The tag of the task, if the pending lease is still valid. */
  tagOf({ slot, order, delivery }: PendingLease): number | undefined {
    const { tasks } = this.state;
    const holds =
      this.uncommitted.transition[slot] === PendingTransition.leasing && tasks.order[slot] === order;
    return holds && tasks.deliveries[slot]! + 1 === delivery ? tasks.tag[slot]! : undefined;
  }

  /** The deliveries that the session holds now. */
  deliveriesTo(session: string): Deliveries {
    const { order } = this.state.tasks;
    return new Map(this.heldBy(session).map((slot) => [order[slot]!, this.delivery(slot)]));
  }

  /**
   * Reconciles the leases that a session reports with the table. `expected` deliveries that it does not report never
   * reached it, and `requeue` gets their slots. Returns the reported leases that the session no longer holds.
   */
  reconcile(
    sink: Sink,
    leases: readonly LeaseId[],
    expected: Deliveries | 'all',
    now: number,
    requeue: (slot: number) => void,
  ): LeaseId[] {
    const stale: LeaseId[] = [];
    const reported = new Set<number>();
    for (const lease of leases) {
      const slot = this.state.find(lease.order, lease.tag, lease.slot);
      if (slot !== NONE && this.acceptReported(slot, sink, lease, now)) reported.add(slot);
      else stale.push(lease);
    }
    const isExpected = (slot: number): boolean =>
      expected === 'all' || expected.get(this.state.tasks.order[slot]!) === this.delivery(slot);
    for (const slot of this.heldBy(sink.id)) if (!reported.has(slot) && isExpected(slot)) requeue(slot);
    // The reported leases count in the session's windows, including those of earlier attachments.
    if (reported.size > 0) for (const consumer of this.windows.of(sink.id)) this.windows.fill(consumer);
    return stale;
  }

  /** Decides whether the session may keep a lease that it reports, and restores the lease if so. */
  private acceptReported(slot: number, sink: Sink, lease: LeaseId, now: number): boolean {
    const { tasks } = this.state;
    const transition = this.uncommitted.transition[slot]!;
    if (transition >= PendingTransition.requeuing) return false;
    const isRequeuePending = transition === PendingTransition.lost;
    if (!isRequeuePending && this.isHolder(slot, sink.id, lease)) {
      this.bindHolder(slot, sink, lease);
      return true;
    }
    if (!this.options.allowsReclaim(slot)) return false;
    const isQueued = transition === PendingTransition.none && tasks.state[slot] === State.queued;
    const isLost = isRequeuePending
      ? tasks.state[slot] === State.leased && !this.reclaimedEarly.has(slot)
      : isQueued && (tasks.flags[slot]! & Flag.lost) !== 0;
    // The session was declared lost, and the task has not been delivered since.
    if (isLost && tasks.deliveries[slot] === lease.delivery) this.resumed.add(slot);
    // Otherwise the broker may have crashed between the delivery and writing the lease.
    else if (!isQueued || tasks.deliveries[slot]! + 1 !== lease.delivery) return false;
    else if (this.isSuperseded(slot, lease)) return false;
    if (isRequeuePending) this.reclaimedEarly.add(slot);
    this.reclaim(slot, sink, lease, now);
    return true;
  }

  /** Whether a later owner has given the same delivery number to another worker, which has written events. */
  private isSuperseded(slot: number, { delivery, epoch }: LeaseId): boolean {
    const writer = this.state.streams.get(slot)?.writer;
    return writer?.delivery === delivery && writer.epoch > epoch;
  }

  /** Leases a queued task to the session that is still working on it. */
  private reclaim(slot: number, sink: Sink, lease: LeaseId, now: number): void {
    this.uncommitted.begin(slot, PendingTransition.leasing);
    this.uncommitted.deliveredAt[slot] = now;
    this.bindHolder(slot, sink, lease);
    this.windows.addUnassigned(slot, sink.id);
    const { logWriter } = this.options;
    if (this.resumed.has(slot)) {
      // Write the lease now: every further transition of the task must follow it in the log.
      logWriter.record.lease(sink.id, lease.order, lease.tag, slot, true);
      logWriter.touch();
    } else logWriter.lease(slot, lease.order, lease.delivery, sink.id, now);
    // The delivery has already used a turn. Another one, out of order, would move the virtual time past waiting keys.
    this.dequeue(slot, false);
    if (this.state.tasks.flags[slot]! & Flag.suspect) this.startProbe(slot);
    this.options.reclaimed(slot);
  }

  /**
   * Takes over a lease from a former owner. The run-time limit restarts, because the log does not record extensions.
   */
  inherit(slot: number, now: number): void {
    const { flags, notBefore } = this.state.tasks;
    this.uncommitted.deliveredAt[slot] = Math.min(notBefore[slot]! || now, now);
    this.windows.addUnassigned(slot, this.holderOf(slot));
    this.limitRun(slot);
    if (flags[slot]! & Flag.suspect) this.startProbe(slot);
  }

  /** Removes the task from the ready queues, cancels its deadline timer and starts its run-time limit. */
  private dequeue(slot: number, usesTurn: boolean): void {
    const { ready, timers } = this.options;
    ready.remove(slot, usesTurn);
    timers.clear(slot);
    this.limitRun(slot);
  }

  /** Restarts the run-time limit, if the task has one. `runMs` 0 means the task's own limit, or the default. */
  private limitRun(slot: number, runMs = 0): void {
    const { flags, kind } = this.state.tasks;
    const isLimited = (flags[slot]! & Flag.runLimit) !== 0;
    if (!isLimited && (this.options.maxRunMs === 0 || kind[slot] !== Kind.task)) return;
    const limitMs = runMs || (isLimited ? fieldsOf(this.state, slot).maxRunMs : this.options.maxRunMs);
    this.options.timers.after(slot, limitMs);
  }

  /** Extends the run-time limit. Throws HubError `precondition` if the session does not hold the lease. */
  extend(lease: LeaseId, session: string, runMs: number): void {
    this.limitRun(this.slotOfHeld(lease, session), runMs);
  }

  /** Records the id by which the session knows a lease, and the session's sink. */
  private bindHolder(slot: number, sink: Sink, { epoch, slot: former }: LeaseId): void {
    const known = this.leaseOf(slot);
    if (epoch !== known.epoch || former !== known.slot) this.tokens.set(slot, { epoch, slot: former });
    // The session may have moved here from another broker, in which case the recorded sink is stale.
    if (this.consumer(slot) || this.detached.get(slot) === sink) return;
    this.detached.set(slot, sink);
    sink.leaseKept(this.leaseOf(slot, this.issued(slot)));
  }

  /**
   * Call when a transition of the task is pending. Ends its lease, and keeps it out of the ready queues until the
   * transition is committed.
   */
  release(slot: number, now: number): void {
    const { ready, timers } = this.options;
    ready.remove(slot);
    timers.clear(slot);
    const consumer = this.consumer(slot);
    (consumer?.sink ?? this.detached.get(slot))?.leaseEnded(this.leaseOf(slot, this.issued(slot)));
    this.forget(slot);
    this.options.ended(slot);
    if (!consumer) return;
    this.windows.uncount(slot, consumer);
    consumer.settledOne(Math.max(0, now - this.uncommitted.deliveredAt[slot]!), now);
    this.options.assert(consumer.inFlight >= 0, slot, 'a worker has returned more credit than it has used');
    this.free(consumer);
    if (consumer.sibling) this.free(consumer.sibling);
  }

  /** Records whether the handler of a held task waits for sub-tasks, and so takes no credit. */
  setWaiting(slot: number, isWaiting: boolean): void {
    this.windows.setWaiting(slot, isWaiting);
    const consumer = this.consumer(slot);
    if (consumer && isWaiting) this.free(consumer);
  }

  private free(consumer: Consumer): void {
    this.subscriptions.credited(consumer);
    this.options.freed(consumer);
  }

  /** Removes an attachment. Its session keeps the leases. Returns false if it was already removed. */
  detach(consumer: Consumer): boolean {
    const slots = this.windows.detach(consumer);
    for (const slot of slots ?? []) {
      this.detached.set(slot, consumer.sink);
      if (!this.executors.has(slot)) this.executors.set(slot, consumer.spec.agent);
    }
    return slots !== undefined;
  }

  /**
   * Call when a requeue of the task is committed. Returns true, once, if the requeue is obsolete because the lost
   * worker has reclaimed the task.
   */
  consumeReclaimed(slot: number): boolean {
    return this.reclaimedEarly.size > 0 && this.reclaimedEarly.delete(slot);
  }

  /** Call when the slot is about to be freed, or its task has been requeued. */
  clear(slot: number): void {
    this.uncommitted.clear(slot);
    this.forget(slot);
  }

  /** Whether anything is left that {@link clear} removes. */
  has(slot: number): boolean {
    const { uncommitted, detached, tokens, windows } = this;
    if (uncommitted.has(slot) || windows.isWaiting(slot)) return true;
    return (detached.size > 0 && detached.has(slot)) || (tokens.size > 0 && tokens.has(slot));
  }

  /** Tells the holder to abort, if it is reachable. */
  abort(slot: number, reason: string): void {
    if (this.isLeased(slot)) this.options.aborted(slot);
    this.sink(slot)?.abort(this.leaseOf(slot), reason);
  }

  /**
   * The slot of a lease whose task has not ended, whoever holds it now. Throws HubError `precondition` if it has ended.
   */
  slotOfLive(lease: LeaseId): number {
    const slot = this.state.find(lease.order, lease.tag, lease.slot);
    if (slot === NONE || this.hasEnded(slot) || lease.delivery > this.issued(slot)) throw leaseEndedError();
    return slot;
  }

  /** The slot of a lease that the session holds. Throws HubError `precondition` if it does not. */
  slotOfHeld(lease: LeaseId, session: string): number {
    const slot = this.slotOfLive(lease);
    if (!this.isLeased(slot) || !this.isHolder(slot, session, lease)) throw leaseEndedError();
    return slot;
  }

  /** Whether the task has ended, even if that is not committed yet. */
  hasEnded(slot: number): boolean {
    return (
      this.uncommitted.transition[slot]! >= PendingTransition.ending ||
      this.state.tasks.state[slot] === State.dead
    );
  }

  /** Whether a session holds the task, and no other transition is pending. */
  isLeased(slot: number): boolean {
    const transition = this.uncommitted.transition[slot];
    if (transition === PendingTransition.leasing) return true;
    return transition === PendingTransition.none && this.state.tasks.state[slot] === State.leased;
  }

  /** Slots of the tasks that the session holds, including leases that are not in the log yet. */
  heldBy(session: string): number[] {
    const id = this.state.sessions.find(session);
    const logged = id < 0 ? [] : [...this.state.leasesOf(id)].filter((slot) => this.isLeased(slot));
    const isPending = (slot: number): boolean => this.isLeasePending(slot) && this.holderOf(slot) === session;
    const candidates = [...this.options.logWriter.pendingLeases(session), ...this.resumed];
    return [...logged, ...new Set(candidates.filter(isPending))];
  }

  /**
   * Whether the session holds the task under this lease. If a broker crashed before it logged a delivery, the next
   * delivery has the same number. So the epoch is compared too, if the holder's epoch is known.
   */
  isHolder(slot: number, session: string, { delivery, epoch }: Pick<LeaseId, 'delivery' | 'epoch'>): boolean {
    if (this.delivery(slot) !== delivery || this.holderOf(slot) !== session) return false;
    return !this.isReachable(slot) || epoch === (this.token(slot)?.epoch ?? this.epoch);
  }

  /** The session that holds the task now, or ''. */
  holderOf(slot: number): string {
    const consumer = this.consumer(slot);
    if (consumer) return consumer.session;
    const { tasks, sessions } = this.state;
    if (tasks.state[slot] === State.leased) return sessions.text(tasks.session[slot]!);
    return this.isLeasePending(slot) ? (this.detached.get(slot)?.id ?? '') : '';
  }

  /** When the current holder received the task, in Unix milliseconds; 0 if there is no holder. */
  since(slot: number): number {
    return this.isLeased(slot) ? this.uncommitted.deliveredAt[slot]! : 0;
  }

  /** The attachment in whose window the lease counts. */
  consumer(slot: number): Consumer | undefined {
    return this.subscriptions.get(this.uncommitted.holder[slot]!);
  }

  /** The agent that works on the task, or ''. */
  executor(slot: number): string {
    const known = this.executors.size > 0 ? this.executors.get(slot) : undefined;
    return known ?? this.consumer(slot)?.spec.agent ?? this.windows.agentOf(slot);
  }

  /** The agent of the session's worker on the task's mailbox, or ''. */
  agentOf(session: string, slot: number): string {
    const mailbox = this.state.tasks.mailbox[slot];
    for (const one of this.windows.of(session))
      if (one.mailbox === mailbox && !one.listener) return one.spec.agent;
    return '';
  }

  /** How many attempts have failed before the current one. */
  attempts(slot: number): number {
    const isResumed = this.resumed.has(slot) && this.isLeasePending(slot);
    return isResumed ? this.state.attemptsBeforeLoss(slot) : this.state.tasks.attempts[slot]!;
  }

  /** The number of the current delivery of the task. */
  delivery(slot: number): number {
    return (
      this.state.tasks.deliveries[slot]! + (this.isLeasePending(slot) && !this.resumed.has(slot) ? 1 : 0)
    );
  }

  /** Like {@link delivery}, but also counts a delivery of a former owner of which only events have reached the log. */
  lastKnownDelivery(slot: number): number {
    return Math.max(this.delivery(slot), this.state.streams.get(slot)?.writer?.delivery ?? 0);
  }

  /** The highest number that any delivery of the task has had. */
  issued(slot: number): number {
    const { tasks } = this.state;
    const isPending =
      this.uncommitted.transition[slot] !== PendingTransition.none && tasks.state[slot] === State.queued;
    return tasks.deliveries[slot]! + (isPending && !this.resumed.has(slot) ? 1 : 0);
  }

  /** Whether the task was delivered and its lease is not committed yet. */
  private isLeasePending(slot: number): boolean {
    return (
      this.uncommitted.transition[slot] === PendingTransition.leasing &&
      this.state.tasks.state[slot] === State.queued
    );
  }

  private forget(slot: number): void {
    // These are nearly always empty, and checking is faster than deleting.
    if (this.detached.size > 0) this.detached.delete(slot);
    if (this.executors.size > 0) this.executors.delete(slot);
    if (this.tokens.size > 0) this.tokens.delete(slot);
    if (this.resumed.size > 0) this.resumed.delete(slot);
    this.windows.removeUnassigned(slot);
    this.windows.setWaiting(slot, false);
  }

  /** Whether the holder is reachable: this owner delivered the task, or the session has reported the lease. */
  isReachable(slot: number): boolean {
    return this.sink(slot) !== undefined;
  }

  private sink(slot: number): Sink | undefined {
    return this.consumer(slot)?.sink ?? this.detached.get(slot);
  }

  private token(slot: number): { readonly epoch: number; readonly slot: number } | undefined {
    return this.tokens.size === 0 ? undefined : this.tokens.get(slot);
  }

  /** The lease of a held task, with the id that its holder uses. The returned object is reused. */
  leaseOf(slot: number, delivery = this.delivery(slot)): LeaseId {
    const { lease } = this;
    const token = this.token(slot);
    const { tasks } = this.state;
    lease.order = tasks.order[slot]!;
    lease.tag = tasks.tag[slot]!;
    lease.delivery = delivery;
    lease.epoch = token?.epoch ?? this.epoch;
    lease.slot = token?.slot ?? (tasks.flags[slot]! & Flag.suspect ? slot + SUSPECT_SLOT : slot);
    return lease;
  }

  /** The leases of all reachable holders, with the ids that they use. The ids of other holders are unknown. */
  *reachableLeases(): Generator<HeldLease> {
    for (const slot of this.state.tasks.slots()) {
      const sink = this.sink(slot);
      if (!sink || !this.isLeased(slot)) continue;
      const attachment = this.consumer(slot)?.spec.number ?? 0;
      yield { ...this.leaseOf(slot), sink, attachment };
    }
  }

  /** Visits the held tasks. Scans all slots, at a few nanoseconds each. */
  forEach(visit: (slot: number) => void): void {
    const { end } = this.state.tasks;
    for (let slot = 0; slot < end; slot++) if (this.isLeased(slot)) visit(slot);
  }

  /** Number of tasks that sessions hold. */
  count(): number {
    let count = 0;
    this.forEach(() => count++);
    return count;
  }
}

function leaseEndedError(): HubError {
  return new HubError(
    'precondition',
    'the lease has ended: the task was settled, cancelled, or given to another worker',
  );
}
