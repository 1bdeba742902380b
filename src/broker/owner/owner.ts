import type { SessionEnd } from '../../core/requeue-cause.ts';
import { cleanupBytes } from '../../core/shard/cleanups.ts';
import type { Layout } from '../../core/placement/pools.ts';
import { RecentDuplicates } from '../../core/shard/recent-duplicates.ts';
import type { Epoch } from '../../core/shard/state.ts';
import { Outcome, outranks, ShardState } from '../../core/shard/state.ts';
import { Flag, Kind, NONE } from '../../core/shard/task-table.ts';
import type { ReadHandle, Subject } from '../../log/log.ts';
import { HubError } from '../../std/errors.ts';
import { TaskState } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { BusyPolicy } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { LeaseId } from '../../wire/native/frames/lease.ts';
import type { Assert } from './base/assert.ts';
import type { ConsumerSpec, Sink } from './queues/consumer.ts';
import { Consumer } from './queues/consumer.ts';
import { DeliveryGroup } from './delivery/delivery-group.ts';
import type { Suspect } from './queues/poison-detector.ts';
import type { Lifecycle } from './base/lifecycle.ts';
import { TaskListener } from './listener.ts';
import type { Waiter } from './log/log-writer.ts';
import { LogGroup } from './log/log-group.ts';
import { OffloadGroup } from './offload/offload-group.ts';
import type { OwnerOptions } from './options.ts';
import type { Deliveries } from './queues/lease-table.ts';
import { QueueGroup } from './queues/queue-group.ts';
import { StreamGroup } from './streams/stream-group.ts';
import { keysOf } from './base/task-fields.ts';
import { TaskGroup } from './tasks/task-group.ts';
import { TreeGroup } from './trees/tree-group.ts';

/**
 * Serves one shard: applies its log, delivers its tasks, and writes their transitions.
 *
 * The parts of an owner form groups, one per folder, which share one {@link Lifecycle}. A task passes through them like
 * this: {@link log} applies its record to the {@link state}, the {@link TaskListener} adds it to the {@link queues},
 * {@link delivery} leases it to a worker, and {@link tasks} writes its end. A transition takes effect when it is read
 * back from the log.
 *
 * Code that only reads an owner takes an `OwnerView`.
 */
export class Owner {
  readonly shard: number;
  readonly state: ShardState;
  readonly log: LogGroup;
  readonly offload: OffloadGroup;
  readonly queues: QueueGroup;
  readonly streams: StreamGroup;
  readonly trees: TreeGroup;
  readonly tasks: TaskGroup;
  readonly delivery: DeliveryGroup;
  /** When this owner began its epoch, in Unix milliseconds. */
  begunAt = 0;
  /** Whether an exception or a failed assertion has stopped this owner. A new owner can recover the shard from the log. */
  hasFailed = false;

  private readonly options: OwnerOptions;
  private readonly groups: readonly Lifecycle[];
  private readonly listener: TaskListener;
  private reading: ReadHandle | undefined;
  private phase: 'following' | 'serving' | 'leaving' | 'stopped' = 'following';
  private epoch: Epoch = { revision: 0, counter: 0 };
  /** The placement under which the mailboxes were counted. */
  private countedLayout: Layout;

  constructor(given: OwnerOptions) {
    const { clock } = (this.options = given);
    const options = {
      ...given,
      assert: this.assert,
      clock: {
        now: () => clock.now(),
        elapsed: () => clock.elapsed(),
        after: (ms: number, run: () => void) => clock.after(ms, () => this.guard(run)),
        soon: (run: () => void) => clock.soon(() => this.guard(run)),
      },
    };
    this.shard = options.shard;
    this.countedLayout = options.shardMap.layout;
    const isHome = (replyQueue: string): boolean => options.shardMap.shardOf(replyQueue) === this.shard;
    const state = (this.state = new ShardState(options.log.shards, options.dedupCapacity, isHome));
    // A group is built from those on lower floors. The callbacks are its only way to higher floors.
    const log = (this.log = new LogGroup(options, state, {
      leaseTag: (lease) => queues.leaseTable.tagOf(lease),
      fenced: (error) => this.stop(error),
      isServed: (queue) => delivery.replyQueues.isServed(queue),
    }));
    const offload = (this.offload = new OffloadGroup(options, state, log));
    const queues: QueueGroup = (this.queues = new QueueGroup(options, state, log, {
      mark: (mailbox) => delivery.dispatcher.mark(mailbox),
      poll: (mailbox) => delivery.dispatcher.poll(mailbox),
      unparkAndPoll: (mailbox) => delivery.dispatcher.unparkAndPoll(mailbox),
      answered: (worker) => delivery.dispatcher.answered(worker),
      freed: (consumer) => delivery.dispatcher.markFor(consumer),
      reclaimed: (slot) => streams.watchBuffer.record(slot, TaskState.RUNNING),
      aborted: (slot) => {
        trees.costs.aborted(slot);
        this.tasks.costEntries.aborted(slot);
      },
      ended: (slot) => trees.costs.leaseEnded(slot),
      failureClass: (slot) => delivery.chooser.failureClass(slot),
      timersFired: (slots) => this.onTimers(slots),
    }));
    const streams: StreamGroup = (this.streams = new StreamGroup(options, state, log, offload, queues, {
      ledgerBytes: (slot) =>
        (trees.writer.ledgerOf(slot)?.bytes ?? 0) + cleanupBytes(streams.cleanups.of(slot)),
    }));
    const trees: TreeGroup = (this.trees = new TreeGroup(options, state, log, queues, streams, {
      release: (slot, now) => this.guard(() => this.listener.released(slot, now)),
    }));
    const tasks: TaskGroup = (this.tasks = new TaskGroup(
      options,
      state,
      log,
      offload,
      queues,
      streams,
      trees,
      { dispatcher: () => delivery.dispatcher },
    ));
    const delivery: DeliveryGroup = (this.delivery = new DeliveryGroup(
      options,
      state,
      log,
      offload,
      queues,
      streams,
      tasks,
    ));
    // The order of each step of the lifecycle. The log stops first, so that no other group can still write. Tasks precede
    // delivery, so that a task that a busy policy cancels is not delivered.
    this.groups = [log, tasks, delivery, queues, streams, trees, offload];
    this.listener = new TaskListener(state, this, options, () => this.stopIfOutranked());
  }

  // Lifecycle

  get serving(): boolean {
    return this.phase === 'serving';
  }

  /**
   * Whether sessions have reported their attachments and leases, so that no broadcast misses them and no task is
   * delivered while a worker still holds it.
   */
  get isDelivering(): boolean {
    return this.delivery.dispatcher.isOpen;
  }

  /** The epoch of this owner, once it serves. */
  get currentEpoch(): Epoch {
    return this.epoch;
  }

  /** Starts reading the log. `caughtUp` is called when everything that was in it has been applied. */
  follow(caughtUp: () => void): void {
    const { log, clock, metrics } = this.options;
    const since = clock.now();
    this.reading = log.read(this.shard, log.extent(this.shard).first, {
      onRecord: (sequence, subject, bytes) => this.guard(() => this.onRecord(sequence, subject, bytes)),
      caughtUp: () => {
        metrics.replaySeconds.observe((clock.now() - since) / 1000);
        metrics.replayBytes.add(this.log.appliedBytes);
        caughtUp();
      },
      failed: (error) => this.stop(error),
    });
  }

  /**
   * Begins a new epoch under this revision of the assignment, which fences all former owners. `serving` is called when
   * the epoch is committed. Sessions may attach from then on, but tasks are delivered only after {@link deliver}.
   */
  begin(revision: number, serving: () => void): void {
    if (this.phase !== 'following') return;
    this.begunAt = this.options.clock.now();
    const last = this.state.epoch;
    this.epoch = { revision: Math.max(revision, last.revision), counter: last.counter + 1 };
    this.log.logWriter.open(this.epoch, () => {
      this.stopIfOutranked();
      if (this.phase !== 'following') return;
      this.guard(() => this.serve());
      if (this.serving) serving();
    });
  }

  /** Starts delivery, expiry and migration. Sessions must have reported their leases, or have had the chance to. */
  deliver(): void {
    if (this.phase !== 'serving' || this.isDelivering) return;
    const { clock, metrics } = this.options;
    metrics.handover.of('take').observe((clock.now() - this.begunAt) / 1000);
    for (const group of this.groups) if (!this.hasFailed) this.guard(() => group.deliver?.());
  }

  /** Does the work that no event triggers. Call about once a second while serving. */
  housekeep(): void {
    for (const group of this.groups) if (!this.hasFailed) this.guard(() => group.housekeep?.());
    const { layout } = this.options.shardMap;
    if (layout !== this.countedLayout) this.state.mailboxes.recount();
    this.countedLayout = layout;
  }

  /** Flushes all transitions and pending leases, then stops, so that the next owner can continue. */
  handOver(done: () => void): void {
    if (this.phase !== 'serving') return done();
    const { clock, metrics } = this.options;
    const since = clock.now();
    this.phase = 'leaving';
    // All groups leave before any flushes, so that what is flushed starts no new work.
    for (const group of this.groups) group.leave?.();
    for (const group of this.groups) group.flush?.();
    this.log.logWriter.flushAll(() => {
      metrics.ownership.of('released').add();
      metrics.handover.of('release').observe((clock.now() - since) / 1000);
      this.stop();
      done();
    });
  }

  /** Stops at once. Nothing more is delivered, applied or written. */
  stop(error?: HubError): void {
    if (this.phase === 'stopped') return;
    if (error && this.phase !== 'following') this.options.metrics.ownership.of('lost').add();
    this.phase = 'stopped';
    this.reading?.stop();
    for (const group of this.groups) group.leave?.();
    for (const group of this.groups) group.stop?.();
    if (!error) return;
    // The broker must know of the loss first, so that the uncommitted settlements are sent to the next owner.
    this.options.lost(error);
    this.log.logWriter.closeFenced();
  }

  private serve(): void {
    const { state, log, listener } = this;
    this.phase = 'serving';
    this.options.metrics.ownership.of('taken').add();
    this.queues.leaseTable.epoch = this.epoch.counter;
    log.duplicates = new RecentDuplicates(state.sequence + 1);
    listener.now = this.options.clock.now();
    log.replayer.goLive(listener);
    if (!this.serving) return;
    listener.restore(this.options.graceMs);
    for (const group of this.groups) group.serve?.();
  }

  private stopIfOutranked(): void {
    if (!outranks(this.state.epoch, this.epoch)) return;
    this.stop(new HubError('aborted', `shard ${this.shard} is served by another broker now`));
  }

  // Records and timers

  private onRecord(sequence: number, subject: Subject, bytes: Uint8Array): void {
    if (this.phase === 'stopped' || this.hasFailed) return;
    const { log, streams } = this;
    const now = (this.listener.now = this.options.clock.now());
    log.appliedBytes += bytes.length;
    log.replayer.apply(sequence, subject, bytes);
    if (subject === 'owner') log.logWriter.caughtUp();
    if (this.phase !== 'serving') return;
    // Busy policies go first: a reader or a worker must not get a task that they end.
    this.tasks.busyPolicies.run(now);
    log.readBarrier.advanced();
    streams.waiters.run();
    log.outboxRelay.run();
    streams.archiver.run();
    this.delivery.dispatcher.run(now);
    this.offload.offloader.run();
  }

  /** Stops the owner if `run` throws. Its state may lack tasks then, which a compaction would delete from the log. */
  private guard(run: () => void): void {
    try {
      run();
    } catch (error) {
      this.fail(error);
    }
  }

  private readonly assert: Assert = (holds, slot, fault) => {
    if (!holds) this.fail(new Error(`an assertion has failed for slot ${slot}: ${fault}`));
    return holds;
  };

  /**
   * Writes and delivers nothing more. The caller may be in the middle of an operation, so the owner stops only afterwards, and
   * then passes all uncommitted settlements to the next owner.
   */
  private fail(error: unknown): void {
    if (this.hasFailed) return;
    const { clock, logger, metrics } = this.options;
    logger.error({ sequence: this.state.sequence, error }, 'an owner has failed; recovering from the log');
    metrics.ownerFailures.add();
    this.hasFailed = true;
    const stop = (): void =>
      this.stop(new HubError('internal', `the owner of shard ${this.shard} has failed`, { cause: error }));
    if (this.phase !== 'serving' && this.phase !== 'leaving') return stop();
    this.phase = 'leaving';
    this.log.logWriter.close();
    for (const group of this.groups) group.leave?.();
    clock.soon(stop);
  }

  private readonly dispatch = (): void => this.delivery.dispatcher.run(this.options.clock.now());

  private onTimers(slots: Iterable<number>): void {
    if (this.phase !== 'serving') return;
    const now = (this.listener.now = this.options.clock.now());
    this.listener.timersFired(slots);
    this.delivery.dispatcher.run(now);
  }

  // Attachments and sessions

  /** Subscribes to a mailbox. Leases that the session already holds there count in the window of the attachment. */
  attach(mailbox: string, spec: ConsumerSpec, sibling?: Consumer): Consumer {
    const { subscriptions, audience, leaseTable } = this.queues;
    this.options.scheduler.attached(mailbox);
    const name = this.options.textCache.intern(mailbox);
    const consumer = new Consumer(subscriptions.nextId(), this.state.mailboxes.acquire(name), spec, sibling);
    subscriptions.add(consumer);
    audience.update(consumer.mailbox);
    leaseTable.windows.attach(consumer);
    this.queues.partitions.attach(consumer);
    this.tasks.holds.attached(consumer);
    this.delivery.dispatcher.receiversChanged(consumer);
    this.resume(consumer);
    return consumer;
  }

  /** Removes the subscription, if it is still there. The session keeps its leases. */
  detach(consumer: Consumer): void {
    const { subscriptions, audience, leaseTable } = this.queues;
    this.queues.partitions.detach(consumer);
    if (!leaseTable.detach(consumer)) return;
    subscriptions.remove(consumer);
    this.delivery.health.forget(consumer);
    audience.update(consumer.mailbox);
    // If this was the last worker, listeners get the tasks that were waiting for a worker.
    if (!subscriptions.hasWorkers(consumer.mailbox)) this.delivery.dispatcher.wake(consumer.mailbox);
    this.tasks.awaitedResults.detached(consumer.mailbox);
    this.state.mailboxes.release(consumer.mailbox);
  }

  /** Pauses or resumes deliveries. A pause sends the direct results through the outbox, because no owner may follow. */
  pause(paused: boolean): void {
    this.delivery.dispatcher.pause(paused);
    this.tasks.awaitedResults.reconsider();
  }

  /** Call when the consumer can accept more: its window has grown, or its sink is ready again. */
  resume(consumer: Consumer): void {
    if (this.phase !== 'serving') return;
    const { dispatcher } = this.delivery;
    this.queues.subscriptions.credited(consumer);
    this.queues.partitions.resume(consumer);
    dispatcher.markFor(consumer);
    this.guard(this.dispatch);
  }

  /**
   * Removes the attachments of an ended session, and requeues its tasks. `culprit` is the task that crashed it, if
   * known.
   */
  endSession(session: string, end: SessionEnd, culprit?: Suspect): void {
    if (this.phase !== 'serving') return;
    const { leaseTable } = this.queues;
    const { transitions, attempts, requeues } = this.tasks;
    const now = this.options.clock.now();
    this.guard(() => {
      for (const slot of leaseTable.heldBy(session)) {
        const agent = leaseTable.executor(slot);
        if (end.cause === 'released') transitions.requeue(slot, now);
        else attempts.workerLost(slot, culprit, now, end);
        requeues.sessionEnded(slot, session, agent, end);
      }
      for (const consumer of leaseTable.windows.of(session)) this.detach(consumer);
      this.dispatch();
    });
  }

  /**
   * Reconciles the leases that a session reports. An `expected` delivery that the session does not report has never
   * reached it, so the task is requeued and delivered next. Returns the reported leases that the session no longer holds.
   */
  reconcile(sink: Sink, leases: readonly LeaseId[], expected: Deliveries | 'all'): LeaseId[] {
    if (this.phase !== 'serving') return [];
    const { dispatcher } = this.delivery;
    const now = this.options.clock.now();
    const mailboxes = new Set<number>();
    const stale = this.queues.leaseTable.reconcile(sink, leases, expected, now, (slot) => {
      this.tasks.transitions.requeue(slot, now);
      this.tasks.requeues.count(slot, 'released');
      mailboxes.add(this.state.tasks.mailbox[slot]!);
    });
    for (const lease of stale) this.tasks.requeues.presented(sink.id, lease);
    if (mailboxes.size > 0) dispatcher.holdUntilRequeued(mailboxes);
    this.guard(this.dispatch);
    return stale;
  }

  // Requests

  /**
   * Call after `settle` or `applyWrite`. `durable` is called when the settlements are committed. If this owner is fenced
   * first, `lost` is called instead, and the settlements must be sent to the next owner.
   *
   * @param mayWait whether the settlements of results may wait for the shard's next record
   */
  settled(durable: Waiter, lost?: Waiter, mayWait = false): void {
    this.log.logWriter.after(durable, lost, mayWait);
    this.guard(this.dispatch);
  }

  /**
   * Calls back when this owner's messages to some shards are in the logs of those shards. `destinations` returns the
   * shards, once the transitions so far have been applied.
   */
  afterForwarded(destinations: () => readonly number[], callback: () => void): void {
    const { logWriter, readBarrier, outboxRelay } = this.log;
    const waitFor = ([first, ...rest]: readonly number[]): void =>
      first === undefined ? callback() : outboxRelay.afterPending(first, () => waitFor(rest));
    this.settled(() => readBarrier.waitFor(logWriter.written, () => waitFor(destinations())));
  }

  /** Whether the log is so full that tasks must wait. */
  get deliveryBlocked(): boolean {
    return this.options.deliveryBlocked();
  }

  /** Whether a task with this id hash is live, or was accepted recently. `undefined` if it may still be rejected. */
  isKnown(hash: Uint32Array): boolean | undefined {
    const { dedup, tasks } = this.state;
    const entry = dedup.findHash(hash);
    if (entry < 0) return false;
    const slot = dedup.slot(entry);
    if (slot === NONE) return dedup.outcome(entry) !== Outcome.rejected;
    const isPending = tasks.flags[slot]! & Flag.busyPolicy && tasks.kind[slot] === Kind.task;
    return isPending && keysOf(this.state, slot).ifBusy === BusyPolicy.REJECT ? undefined : true;
  }

  /** Cancels a task, and calls `cancelled` when that is committed. Returns false if the task has already ended. */
  cancel(slot: number, reason: string, cancelled: Waiter): boolean {
    if (!this.tasks.transitions.cancel(slot, reason, this.options.clock.now())) return false;
    this.settled(cancelled);
    return true;
  }
}
