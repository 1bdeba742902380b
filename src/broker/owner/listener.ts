import type { EndedRecord } from '../../core/shard/pending-records.ts';
import { isDue, isOverdue } from '../../core/shard/ready-queues.ts';
import type { ShardState } from '../../core/shard/state.ts';
import { Kind, NONE, State, sequenceOf } from '../../core/shard/task-table.ts';
import type { Metrics } from '../../obs/metrics.ts';
import type { Assert } from './base/assert.ts';
import type { DeliveryGroup } from './delivery/delivery-group.ts';
import type { LogGroup } from './log/log-group.ts';
import type { StateListener } from './log/state-listener.ts';
import { PendingTransition } from './log/uncommitted.ts';
import type { OffloadGroup } from './offload/offload-group.ts';
import type { QueueGroup } from './queues/queue-group.ts';
import { timeoutOf } from './base/open-wait.ts';
import type { StreamGroup } from './streams/stream-group.ts';
import { addresseeOf, fieldsOf } from './base/task-fields.ts';
import type { TaskGroup } from './tasks/task-group.ts';
import type { TreeGroup } from './trees/tree-group.ts';

/** How many schedules create their runs before the timer yields. Computing the times of one takes 0.2 ms. */
const MAX_SCHEDULES_PER_TICK = 10;

/** The groups of an owner. */
interface Groups {
  readonly log: LogGroup;
  readonly offload: OffloadGroup;
  readonly queues: QueueGroup;
  readonly streams: StreamGroup;
  readonly trees: TreeGroup;
  readonly tasks: TaskGroup;
  readonly delivery: DeliveryGroup;
}

/**
 * Tells the parts of a serving owner what has happened to a task: a record has changed it, or its timer has expired.
 * These methods run for every task, so they call the parts directly instead of iterating over the groups.
 */
export class TaskListener implements StateListener {
  /** The time of the current event, in Unix milliseconds. The owner sets it, so that a record reads the clock once. */
  now = 0;
  readonly epochBegan: () => void;
  private readonly state: ShardState;
  private readonly metrics: Metrics;
  private readonly assert: Assert;
  private readonly log: LogGroup;
  private readonly offload: OffloadGroup;
  private readonly queues: QueueGroup;
  private readonly streams: StreamGroup;
  private readonly trees: TreeGroup;
  private readonly tasks: TaskGroup;
  private readonly delivery: DeliveryGroup;

  constructor(
    state: ShardState,
    groups: Groups,
    { metrics, assert }: { readonly metrics: Metrics; readonly assert: Assert },
    epochBegan: () => void,
  ) {
    this.state = state;
    this.metrics = metrics;
    this.assert = assert;
    this.epochBegan = epochBegan;
    this.log = groups.log;
    this.offload = groups.offload;
    this.queues = groups.queues;
    this.streams = groups.streams;
    this.trees = groups.trees;
    this.tasks = groups.tasks;
    this.delivery = groups.delivery;
  }

  /**
   * Tells the parts about the tasks of the replay, which has no listener. One pass serves all groups, because the shard
   * is unavailable meanwhile. The recipients of a broadcast get `graceMs` to reconnect.
   */
  restore(graceMs: number): void {
    const { state, log, now } = this;
    const { tasks, mailboxes } = state;
    const { ready, timers, keyScheduler, leaseTable, leaseSlots } = this.queues;
    const { busyPolicies, holds } = this.tasks;
    const { dispatcher, replyQueues } = this.delivery;
    log.uncommitted.ensureCapacity(tasks.capacity);
    // If the clock was set back since a back-off was written, measure from the log's time, or it would last too long.
    const since = Math.max(now, log.replayer.latest);
    keyScheduler.rebuild();
    this.tasks.schedules.restore();
    ready.rebuild(now, (slot) => {
      timers.due(slot, since);
      if (this.state.tasks.kind[slot] === Kind.schedule) this.tasks.schedules.adopt(slot);
    });
    for (const slot of tasks.slots()) {
      if (tasks.kind[slot] === Kind.result) replyQueues.track(tasks.mailbox[slot]!);
      if (this.trees.messages.withholds(slot)) ready.remove(slot);
      if (tasks.kind[slot] === Kind.broadcast) timers.after(slot, graceMs);
      else if (tasks.kind[slot] === Kind.treeMessage) this.trees.messages.add(slot);
      else if (tasks.state[slot] === State.leased) {
        leaseTable.inherit(slot, now);
        leaseSlots.restore(slot);
      } else if (ready.has(slot) || tasks.state[slot] === State.suspended) timers.expiry(slot);
      holds.adopt(slot);
      busyPolicies.add(slot);
    }
    busyPolicies.run(now);
    for (const [, mailbox] of mailboxes.entries()) dispatcher.mark(mailbox);
  }

  arrived(slot: number): void {
    const { tasks } = this.state;
    const { metrics } = this;
    this.entered(slot);
    this.tasks.arrivals++;
    if (tasks.kind[slot] === Kind.task) {
      metrics.taskTypes.of(this.state.types.text(tasks.type[slot]!)).accepted.add();
      if (metrics.flows.wantsNext())
        metrics.flows.add(fieldsOf(this.state, slot).requester, addresseeOf(this.state, slot));
    } else if (tasks.kind[slot] === Kind.result) {
      metrics.results.add();
      this.delivery.replyQueues.track(tasks.mailbox[slot]!);
    } else if (tasks.kind[slot] === Kind.treeMessage) this.trees.messages.add(slot);
    this.streams.watchBuffer.arrived(slot);
    this.tasks.busyPolicies.add(slot);
    this.queued(slot);
  }

  migratedIn(slot: number): void {
    const { tasks } = this.state;
    this.tasks.arrivals++;
    if (tasks.kind[slot] === Kind.result) this.delivery.replyQueues.track(tasks.mailbox[slot]!);
    this.entered(slot);
    this.tasks.migrator.movedHere(slot);
    this.trees.waits.movedIn(slot, this.now);
    this.tasks.holds.adopt(slot);
    this.queues.keyScheduler.entered(slot);
    if (tasks.state[slot] === State.queued) this.enqueue(slot);
    else if (tasks.state[slot] === State.suspended) this.queues.timers.expiry(slot);
    else if (tasks.state[slot] === State.dead) this.trees.movedIn.set(tasks.order[slot]!, this.now);
  }

  queued(slot: number): void {
    if (this.queues.leaseTable.consumeReclaimed(slot)) return;
    this.tasks.migrator.consider(slot);
    this.enqueue(slot);
  }

  private enqueue(slot: number): void {
    const { tasks } = this.state;
    this.log.uncommitted.ensureCapacity(tasks.capacity);
    // The task may have ended while its requeue was being written.
    if (this.log.uncommitted.transition[slot]! >= PendingTransition.ending) return;
    this.delivery.prefetcher.clear(slot);
    this.queues.leaseTable.clear(slot);
    this.queues.keyScheduler.entered(slot);
    if (isDue(this.state, slot, this.now) || this.tasks.holds.isAdmitted(slot)) this.makeReady(slot);
    else this.queues.timers.due(slot);
  }

  /** The root of a sub-task has counted its end, so its result is not withheld any more. */
  released(slot: number, now: number): void {
    const { state } = this;
    const { dispatcher } = this.delivery;
    const isIdle = this.log.uncommitted.transition[slot] === PendingTransition.none;
    // A former owner may have delivered the result.
    if (!isIdle || state.tasks.state[slot] !== State.queued || !isDue(state, slot, now)) return;
    this.makeReady(slot);
    if (dispatcher.isPaused) this.tasks.awaitedResults.reconsider();
    dispatcher.run(now);
  }

  private makeReady(slot: number): void {
    if (this.trees.messages.withholds(slot) || this.tasks.waits.endSleep(slot, this.now)) return;
    if (this.queues.outages.withholds(slot) || this.tasks.holds.withholds(slot)) return;
    if (!this.assert(!this.queues.ready.has(slot), slot, 'a task is queued twice')) return;
    this.queues.ready.add(slot);
    this.delivery.dispatcher.mark(this.state.tasks.mailbox[slot]!);
    this.queues.timers.expiry(slot);
  }

  broadcast(slot: number): void {
    this.entered(slot);
    this.tasks.broadcasts.arrived(slot);
  }

  leased(slot: number): void {
    this.log.uncommitted.leased(slot);
  }

  admitted(slot: number): void {
    this.queues.keyScheduler.admitted(slot);
  }

  eventsAdded(slot: number): void {
    this.tasks.holds.changed(slot);
    this.streams.waiters.changed(slot);
  }

  ledgerChanged(slot: number): void {
    this.trees.writer.applied(slot);
  }

  cleanupsChanged(slot: number): void {
    this.streams.cleanups.applied(slot);
  }

  failureAdded(slot: number): void {
    this.tasks.failures.applied(slot);
  }

  suspended(slot: number): void {
    // The task may have been cancelled while its suspension was being written.
    if (this.log.uncommitted.transition[slot]! >= PendingTransition.ending) return;
    this.queues.leaseTable.clear(slot);
    this.queues.timers.expiry(slot);
    this.tasks.migrator.consider(slot);
  }

  recordAdded(record: EndedRecord): void {
    this.streams.archiver.add(record);
  }

  deadLettered(slot: number): void {
    this.tasks.failures.deadLettered(slot);
    this.queues.outages.clear(slot);
    this.delivery.health.clear(slot);
    this.streams.waiters.changed(slot);
    this.log.uncommitted.ensureCapacity(this.state.tasks.capacity);
    this.queues.leaseTable.clear(slot);
    this.queues.keyScheduler.ended(slot);
    this.tasks.migrator.consider(slot);
  }

  /** The task leaves the shard, which wakes its readers. Every part that keeps something by slot must forget it here. */
  removing(slot: number): void {
    // A replaced schedule ends without a transition, which would have cleared these.
    this.queues.timers.clear(slot);
    this.queues.leaseTable.clear(slot);
    this.streams.waiters.changed(slot);
    this.streams.events.clear(slot);
    this.streams.waitQuestions.clear(slot);
    this.streams.cleanups.clear(slot);
    this.queues.outages.clear(slot);
    this.tasks.holds.clear(slot);
    if (this.state.tasks.kind[slot] === Kind.schedule) this.tasks.schedules.clear(slot);
    this.offload.sealer.clear(slot);
    this.delivery.prefetcher.clear(slot);
    this.delivery.health.clear(slot);
    this.trees.writer.clear(slot);
    this.queues.keyScheduler.ended(slot);
    this.tasks.idMover.removing(slot);
  }

  idArrived(entry: number): void {
    this.tasks.idMover.consider(entry);
  }

  /** A new task has got the slot, of whose last task nothing may be left. */
  private entered(slot: number): void {
    const { queues, streams, delivery } = this;
    this.log.uncommitted.ensureCapacity(this.state.tasks.capacity);
    const isUsed =
      queues.ready.has(slot) ||
      queues.timers.has(slot) ||
      queues.leaseTable.has(slot) ||
      queues.serialKeys.queueOf(slot) ||
      queues.outages.of(slot) ||
      streams.waiters.has(slot) ||
      streams.events.has(slot) ||
      streams.waitQuestions.has(slot) ||
      streams.cleanups.hasPending(slot) ||
      this.tasks.holds.triedBy(slot) ||
      this.offload.sealer.has(slot) ||
      delivery.prefetcher.has(slot) ||
      delivery.health.failedBy(slot) ||
      this.trees.writer.has(slot);
    this.assert(!isUsed, slot, 'a reused slot is not clean');
    if (this.state.tasks.kind[slot] === Kind.schedule) this.tasks.schedules.adopt(slot);
  }

  duplicate(order: number, tag: number): void {
    this.metrics.duplicates.add();
    // When a changed schedule replaces an earlier one, the dropped task is from an earlier record.
    if (sequenceOf(order) === this.state.sequence) this.log.duplicates.add(order, tag);
    this.log.logWriter.record.drop(order, tag, NONE);
    this.log.logWriter.touch();
  }

  posted(destination: number): void {
    this.log.outboxRelay.mark(destination);
  }

  /** Handles expired timers. The timers of slots that it leaves in the iterator fire again. */
  timersFired(slots: Iterable<number>): void {
    let schedules = 0;
    for (const slot of slots) {
      const isSchedule = this.state.tasks.kind[slot] === Kind.schedule;
      this.timerFired(slot);
      if (isSchedule && ++schedules === MAX_SCHEDULES_PER_TICK) break;
    }
  }

  private timerFired(slot: number): void {
    const { state, now } = this;
    const { tasks } = state;
    const { ready, subscriptions, leaseTable } = this.queues;
    const { attempts, expiry, broadcasts, schedules, waits } = this.tasks;
    if (leaseTable.isLeased(slot)) {
      leaseTable.abort(slot, 'the task ran longer than its max_run_ms');
      this.delivery.health.failed(slot, 'the task ran longer than its max_run_ms');
      attempts.timedOut(slot, now);
      this.tasks.requeues.count(slot, 'timeout');
    } else if (this.log.uncommitted.transition[slot] !== PendingTransition.none) return;
    else if (tasks.kind[slot] === Kind.broadcast) broadcasts.graceElapsed(slot, now);
    else if (tasks.kind[slot] === Kind.schedule) schedules.due(slot, now);
    else if (isOverdue(state, slot, now))
      expiry.overdue(slot, subscriptions.hasWorkers(tasks.mailbox[slot]!), now);
    else if (timeoutOf(state, slot) <= now) waits.timeOut(slot, now);
    else if (tasks.state[slot] === State.queued && !ready.has(slot)) this.makeReady(slot);
  }
}
