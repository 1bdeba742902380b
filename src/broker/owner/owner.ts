import type { ShardMap } from '../../core/placement/shard-map.ts';
import type { IdKey } from '../../std/hash/id-hash.ts';
import { idKey } from '../../std/hash/id-hash.ts';
import type { Balance } from '../../core/shard/subscription.ts';
import { Subscriptions } from '../../core/shard/subscription.ts';
import { isDue, isOverdue, ReadyQueues } from '../../core/shard/ready-queues.ts';
import { RecentDuplicates } from '../../core/shard/recent-duplicates.ts';
import type { Epoch } from '../../core/shard/state.ts';
import { outranks, ShardState } from '../../core/shard/state.ts';
import { Kind, NONE, sequenceOf, State } from '../../core/shard/task-table.ts';
import type { Throttles } from '../../core/throttles.ts';
import type { Log, Reading, Subject } from '../../log/log.ts';
import type { Metrics } from '../../obs/metrics.ts';
import type { Clock, Random } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import type { LeaseName } from '../../wire/native/lease.ts';
import { TaskState } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TextCache } from '../../wire/codec/text-cache.ts';
import { TaskTimers } from './task-timers.ts';
import { Replayer } from './replay.ts';
import { Audience, Broadcasts } from './broadcasts.ts';
import { ReadBarrier } from './read-barrier.ts';
import { Dispatcher } from './dispatcher.ts';
import type { StateListener } from './state-machine.ts';
import type { DeliveryDefaults } from './transitions.ts';
import { Transitions } from './transitions.ts';
import type { Forward } from './outbox-relay.ts';
import { OutboxRelay } from './outbox-relay.ts';
import type { Deliveries } from './lease-table.ts';
import { LeaseTable } from './lease-table.ts';
import { PendingTransition, Uncommitted } from './uncommitted.ts';
import type { Waiter } from './journal.ts';
import { Journal } from './journal.ts';
import { ReplyQueues } from './reply-queues.ts';
import { Migrator } from './migrator.ts';
import { OutboxWriter } from './outbox-writer.ts';
import type { ThrottlingOptions } from './throttling.ts';
import { Throttling } from './throttling.ts';
import type { GroupCommitWindow } from './group-commit.ts';
import type { TaskTraces } from '../ingress/tracing.ts';
import { WatchBuffer } from './watch-buffer.ts';
import type { Suspect, PoisonDetector } from './poison-detector.ts';
import type { NamespaceScheduler } from './namespace-scheduler.ts';
import { Schedules } from './schedules.ts';
import { OwnershipCheck } from './ownership-check.ts';
import type { ConsumerSpec, Sink } from './consumer.ts';
import { Consumer } from './consumer.ts';

/** How many schedules create their runs before the timer yields. Computing the times of one takes 0.2 ms. */
const SCHEDULES = 10;

/** Options of {@link Owner}. */
export interface OwnerOptions {
  readonly shard: number;
  readonly log: Log;
  readonly atlas: ShardMap;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly balance: Balance;
  readonly delivery: DeliveryDefaults;
  /** Caches decoded names. Shared by all owners. */
  readonly known: TextCache;
  /** The capacity of the deduplication window; `undefined` for the default of `Dedup`. */
  readonly knownIds: number | undefined;
  /** `undefined`: nothing is traced. */
  readonly traces: TaskTraces | undefined;
  readonly throttles: () => Throttles;
  readonly abortGraceMs?: ThrottlingOptions['abortGraceMs'];
  /** These three are shared by all owners of a broker. */
  readonly tick: GroupCommitWindow;
  readonly trials: PoisonDetector;
  readonly turns: NamespaceScheduler;
  /** How long sessions have to reconnect after a restart, in milliseconds. */
  readonly graceMs: number;
  /**
   * Until when sessions from before a restart may reconnect, in Unix milliseconds; `Infinity` while the broker does not
   * accept sessions yet.
   */
  readonly strangersUntil: () => number;
  readonly forward: Forward;
  /** Whether the log is so full that no task may be delivered. */
  readonly starved: () => boolean;
  /** Whether the session is disconnected but may still resume. */
  readonly isAway: (session: string) => boolean;
  /** See `Cluster.heardSince`. */
  readonly heardSince: () => number;
  /** Called when this owner has stopped because it was fenced or has failed. */
  readonly lost: (error: HubError) => void;
}

/**
 * Serves one shard: applies its log, delivers its tasks, and writes their transitions.
 *
 * The owner drives parts that are mostly pure. The {@link Replayer} applies log records to the {@link ShardState} and
 * reports the changes. The {@link Dispatcher} matches {@link ReadyQueues} with {@link Subscriptions} and delivers at
 * once. The {@link LeaseTable} tracks who holds what. {@link Transitions} are written to the {@link Journal}, and take
 * effect when they are read back from the log. Until then they are tracked in {@link Uncommitted}.
 */
export class Owner implements StateListener {
  readonly shard: number;
  readonly state: ShardState;
  readonly ready: ReadyQueues;
  readonly subscriptions: Subscriptions<Consumer>;
  readonly audience: Audience;
  readonly decisions = new Uncommitted();
  readonly journal: Journal;
  readonly endings: Transitions;
  readonly holders: LeaseTable;
  readonly mover: Migrator;
  readonly catchUp: ReadBarrier;
  readonly dispatcher: Dispatcher;
  readonly throttling: Throttling;
  readonly trials: PoisonDetector;
  readonly recorder: WatchBuffer;

  /** The log's key for id hashes. */
  readonly idKey: IdKey;

  /** The duplicates among the tasks that have arrived since this owner began to serve. */
  duplicates = new RecentDuplicates(Infinity);
  /** Total length of all applied records, in bytes. */
  appliedBytes = 0;
  /** Number of tasks and results that have arrived. */
  arrivals = 0;

  private readonly options: OwnerOptions;
  private readonly applier: Replayer;
  private readonly agenda: TaskTimers;
  private readonly lanes: ReplyQueues;
  private readonly schedules: Schedules;
  private readonly broadcasts: Broadcasts;
  private readonly forwarder: OutboxRelay;
  private reading: Reading | undefined;
  private phase: 'following' | 'serving' | 'leaving' | 'stopped' = 'following';
  private epoch: Epoch = { revision: 0, counter: 0 };
  private begunAt = 0;
  private now = 0;

  constructor(options: OwnerOptions) {
    const { shard, log, clock } = options;
    this.options = options;
    this.shard = shard;
    this.trials = options.trials;
    const state = (this.state = new ShardState(log.shards, options.knownIds));
    this.idKey = idKey(log.generation);
    this.applier = new Replayer(state, options.known, this.idKey);
    this.catchUp = new ReadBarrier({ log, shard, applied: () => state.sequence });
    this.ready = new ReadyQueues(state);
    this.subscriptions = new Subscriptions(options.balance);
    this.audience = new Audience(state, this.subscriptions);
    this.journal = new Journal({
      ...options,
      leaseTag: (lease) => this.holders.tagOf(lease),
      applied: () => state.ownerSequence,
      fenced: (error) => this.stop(error),
    });
    this.agenda = new TaskTimers(state, clock, (slots) => this.ring(slots));
    this.lanes = new ReplyQueues({ ...options, state, subscriptions: this.subscriptions });
    // Each part picks from these the dependencies that its options declare.
    const parts = {
      ...options,
      idKey: this.idKey,
      state,
      ready: this.ready,
      subscriptions: this.subscriptions,
      decisions: this.decisions,
      journal: this.journal,
      agenda: this.agenda,
      lanes: this.lanes,
      catchUp: this.catchUp,
      standing: new OwnershipCheck({ ...options, journal: this.journal }),
      look: (mailbox: number) => this.dispatcher.look(mailbox),
    };
    const holders = (this.holders = new LeaseTable({
      ...parts,
      maxRunMs: options.delivery.maxRunMs,
      retaken: (slot) => {
        this.throttling.gate(state.tasks.mailbox[slot]!)?.runs(slot);
        this.recorder.record(slot, TaskState.RUNNING);
      },
      aborted: (slot) => this.throttling.aborted(slot),
      freed: (consumer) => this.dispatcher.markFor(consumer),
      ended: (slot) => {
        this.throttling.ended(slot);
        this.dispatcher.mark(state.tasks.mailbox[slot]!);
      },
    }));
    const recorder = (this.recorder = new WatchBuffer({ ...parts, holders }));
    const parcels = new OutboxWriter(parts);
    const endings = (this.endings = new Transitions({ ...parts, holders, recorder, parcels }));
    this.schedules = new Schedules({ ...parts, holders, parcels });
    this.broadcasts = new Broadcasts({ ...parts, endings, audience: this.audience });
    this.mover = new Migrator({ ...parts, endings });
    const throttling = (this.throttling = new Throttling({ ...parts, holders }));
    this.dispatcher = new Dispatcher({ ...parts, holders, endings, recorder, throttling });
    this.forwarder = new OutboxRelay(parts);
  }

  // Lifecycle

  get serving(): boolean {
    return this.phase === 'serving';
  }

  /**
   * Whether sessions have reported their attachments and leases, so that no broadcast misses them and no task is
   * delivered while a worker still holds it.
   */
  get informed(): boolean {
    return this.dispatcher.isOpen;
  }

  /** The epoch of this owner, once it serves. */
  get begun(): Epoch {
    return this.epoch;
  }

  /** Starts reading the log. `caughtUp` is called when everything that was in it has been applied. */
  follow(caughtUp: () => void): void {
    const { log, clock, metrics } = this.options;
    const since = clock.now();
    this.reading = log.read(this.shard, log.extent(this.shard).first, {
      record: (sequence, subject, bytes) => this.record(sequence, subject, bytes),
      caughtUp: () => {
        metrics.replaySeconds.observe((clock.now() - since) / 1000);
        metrics.replayBytes.add(this.appliedBytes);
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
    const { clock } = this.options;
    this.begunAt = clock.now();
    const last = this.state.epoch;
    this.epoch = { revision: Math.max(revision, last.revision), counter: last.counter + 1 };
    this.journal.open(this.epoch, () => {
      if (this.phase !== 'following') return;
      if (outranks(this.state.epoch, this.epoch)) return this.epochBegan();
      this.now = clock.now();
      this.serve();
      if (this.serving) serving();
    });
  }

  /** Starts delivery, expiry and migration. Sessions must have reported their leases, or have had the chance to. */
  deliver(): void {
    if (this.phase !== 'serving' || this.informed) return;
    const { clock, metrics } = this.options;
    metrics.handover.of('take').observe((clock.now() - this.begunAt) / 1000);
    this.broadcasts.open(this.now);
    this.agenda.open();
    this.mover.review();
    this.dispatcher.open();
  }

  /** Flushes all transitions and pending leases, then stops, so that the next owner can continue. */
  handOver(done: () => void): void {
    if (this.phase !== 'serving') return done();
    const { clock, metrics } = this.options;
    const since = clock.now();
    this.phase = 'leaving';
    this.mover.close();
    this.agenda.close();
    this.dispatcher.close();
    this.journal.writeOut(() => {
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
    this.journal.close();
    this.forwarder.close();
    this.mover.close();
    this.agenda.close();
    this.dispatcher.close();
    if (!error) return;
    this.options.lost(error);
    this.journal.lose();
  }

  private serve(): void {
    this.phase = 'serving';
    this.options.metrics.ownership.of('taken').add();
    this.holders.epoch = this.epoch.counter;
    this.duplicates = new RecentDuplicates(this.state.sequence + 1);
    this.read(this.state.sequence, () => this.applier.live(this));
    if (!this.serving) return;
    this.decisions.fit(this.state.tasks.capacity);
    // If the clock was set back since a back-off was written, measure from the log's time, or it would last too long.
    const since = Math.max(this.now, this.applier.latest);
    this.ready.rebuild(this.now, (slot) => this.agenda.due(slot, since));
    const { tasks, mailboxes } = this.state;
    for (const slot of tasks.slots()) {
      if (tasks.kind[slot] === Kind.result) this.lanes.note(tasks.mailbox[slot]!);
      // Give the recipients time to reconnect.
      if (tasks.kind[slot] === Kind.broadcast) this.agenda.after(slot, this.options.graceMs);
      else if (tasks.state[slot] === State.leased) this.holders.inherit(slot, this.now);
      else if (this.ready.has(slot)) this.agenda.expiry(slot);
    }
    for (const [, mailbox] of mailboxes.entries()) this.dispatcher.mark(mailbox);
    this.forwarder.runAll();
  }

  // Applying records

  private record(sequence: number, subject: Subject, bytes: Uint8Array): void {
    if (this.phase === 'stopped') return;
    this.now = this.options.clock.now();
    this.appliedBytes += bytes.length;
    this.read(sequence, () => this.applier.apply(sequence, subject, bytes));
    if (subject === 'owner') this.journal.caughtUp();
    if (this.phase !== 'serving') return;
    this.catchUp.moved();
    this.forwarder.run();
    this.dispatcher.run(this.now);
  }

  /** Runs `apply`. Logs and skips an unreadable record, but stops the owner if a later version wrote the record. */
  private read(sequence: number, apply: () => void): void {
    try {
      apply();
    } catch (error) {
      // A skipped record would be lost at the next truncation.
      if (error instanceof HubError && error.code === 'precondition') return this.stop(error);
      this.options.logger.error({ shard: this.shard, sequence, error }, 'skipped an unreadable record');
    }
  }

  arrived(slot: number): void {
    const { tasks } = this.state;
    const { metrics } = this.options;
    this.arrivals++;
    if (tasks.kind[slot] === Kind.task)
      metrics.taskTypes.of(this.state.types.text(tasks.type[slot]!)).accepted.add();
    else if (tasks.kind[slot] === Kind.result) {
      metrics.results.add();
      this.lanes.note(tasks.mailbox[slot]!);
    }
    this.recorder.arrived(slot);
    this.queued(slot);
  }

  movedHere(slot: number): void {
    const { tasks } = this.state;
    this.arrivals++;
    if (tasks.kind[slot] === Kind.result) this.lanes.note(tasks.mailbox[slot]!);
    this.decisions.fit(tasks.capacity);
    this.mover.movedHere(slot);
    if (tasks.state[slot] === State.queued) this.enqueue(slot);
  }

  queued(slot: number): void {
    if (this.holders.hasStayed(slot)) return;
    this.mover.consider(slot);
    this.enqueue(slot);
  }

  private enqueue(slot: number): void {
    const { tasks } = this.state;
    this.decisions.fit(tasks.capacity);
    // The task may have ended while its requeue was being written.
    if (this.decisions.decided[slot]! >= PendingTransition.ending) return;
    this.holders.clear(slot);
    if (isDue(this.state, slot, this.now)) this.makeReady(slot);
    else this.agenda.due(slot);
  }

  private makeReady(slot: number): void {
    this.ready.add(slot);
    this.dispatcher.mark(this.state.tasks.mailbox[slot]!);
    this.agenda.expiry(slot);
  }

  broadcast(slot: number): void {
    this.decisions.fit(this.state.tasks.capacity);
    this.broadcasts.arrived(slot, this.now);
  }

  leased(slot: number): void {
    if (this.decisions.decided[slot] === PendingTransition.leasing)
      this.decisions.decided[slot] = PendingTransition.nothing;
  }

  died(slot: number): void {
    this.decisions.fit(this.state.tasks.capacity);
    this.holders.clear(slot);
    this.mover.consider(slot);
  }

  ending(slot: number): void {
    // A replaced schedule ends without a transition, which would have cleared these.
    this.agenda.clear(slot);
    this.holders.clear(slot);
  }

  duplicate(order: number, tag: number): void {
    this.options.metrics.duplicates.add();
    // When a changed schedule replaces an earlier one, the dropped task is from an earlier record.
    if (sequenceOf(order) === this.state.sequence) this.duplicates.add(order, tag);
    this.journal.record.drop(order, tag, NONE);
    this.journal.touch();
  }

  posted(destination: number): void {
    this.forwarder.mark(destination);
  }

  epochBegan(): void {
    if (!outranks(this.state.epoch, this.epoch)) return;
    this.stop(new HubError('aborted', `shard ${this.shard} is served by another broker now`));
  }

  // Timers

  /** Does the work that no event triggers. Call about once a second while serving. */
  housekeep(): void {
    this.mover.reconsider();
    this.dispatcher.lookAtLanes();
    this.recorder.rest();
  }

  private ring(slots: Iterable<number>): void {
    if (this.phase !== 'serving') return;
    this.now = this.options.clock.now();
    let schedules = 0;
    for (const slot of slots) {
      const isSchedule = this.state.tasks.kind[slot] === Kind.schedule;
      this.timeHasCome(slot);
      if (isSchedule && ++schedules === SCHEDULES) break;
    }
    this.dispatcher.run(this.now);
  }

  private timeHasCome(slot: number): void {
    const { tasks } = this.state;
    if (this.holders.isHeld(slot)) {
      this.holders.abort(slot, 'the task ran longer than its max_run_ms');
      this.endings.retry(slot, 'it ran longer than its max_run_ms', 0, this.now);
    } else if (this.decisions.decided[slot] !== PendingTransition.nothing) return;
    else if (tasks.kind[slot] === Kind.broadcast) this.broadcasts.waited(slot, this.now);
    else if (tasks.kind[slot] === Kind.schedule) this.schedules.due(slot, this.now);
    else if (isOverdue(this.state, slot, this.now))
      this.endings.overdue(slot, this.subscriptions.hasWorkers(tasks.mailbox[slot]!), this.now);
    else if (tasks.state[slot] === State.queued && !this.ready.has(slot)) this.makeReady(slot);
  }

  // Attachments and sessions

  /** Subscribes to a mailbox. Leases that the session already holds there count in the window of the attachment. */
  attach(mailbox: string, spec: ConsumerSpec, twin?: Consumer): Consumer {
    this.now = this.options.clock.now();
    this.options.turns.wanted(mailbox);
    const { subscriptions, state } = this;
    const name = this.options.known.same(mailbox);
    const consumer = new Consumer(subscriptions.nextId(), state.mailboxes.acquire(name), spec, twin);
    this.subscriptions.add(consumer);
    this.audience.review(consumer.mailbox);
    this.holders.windows.attach(consumer);
    this.dispatcher.receiversChanged(consumer);
    this.resume(consumer);
    return consumer;
  }

  /** Removes the subscription, if it is still there. The session keeps its leases. */
  detach(consumer: Consumer): void {
    if (!this.holders.detach(consumer)) return;
    this.subscriptions.remove(consumer);
    this.audience.review(consumer.mailbox);
    // If this was the last worker, listeners get the tasks that were waiting for it.
    if (!this.subscriptions.hasWorkers(consumer.mailbox)) this.dispatcher.wake(consumer.mailbox);
    this.state.mailboxes.release(consumer.mailbox);
  }

  /** Call when the consumer can accept more: its window has grown, or its sink is ready again. */
  resume(consumer: Consumer): void {
    if (this.phase !== 'serving') return;
    this.now = this.options.clock.now();
    this.subscriptions.credited(consumer);
    this.dispatcher.markFor(consumer);
    this.dispatcher.run(this.now);
  }

  /**
   * Removes the attachments of an ended session, and requeues its tasks. `isLost` means that the session ended
   * unexpectedly; `culprit` is the task that crashed it, if known.
   */
  sessionGone(session: string, counts: boolean, killer?: Suspect): void {
    if (this.phase !== 'serving') return;
    this.now = this.options.clock.now();
    for (const slot of this.holders.heldBy(session)) {
      if (counts) this.endings.lose(slot, killer, this.now);
      else this.endings.requeue(slot, this.now);
    }
    for (const consumer of this.holders.windows.of(session)) this.detach(consumer);
    this.dispatcher.run(this.now);
  }

  /**
   * Reconciles the leases that a session reports. `expected` deliveries that it does not report never reached it: their
   * tasks are requeued, and are delivered next. Returns the reported leases that the session no longer holds.
   */
  reconcile(sink: Sink, leases: readonly LeaseName[], expected: Deliveries | 'all'): LeaseName[] {
    if (this.phase !== 'serving') return [];
    this.now = this.options.clock.now();
    const mailboxes = new Set<number>();
    const stale = this.holders.reconcile(sink, leases, expected, this.now, (slot) => {
      this.endings.requeue(slot, this.now);
      mailboxes.add(this.state.tasks.mailbox[slot]!);
    });
    if (mailboxes.size > 0) this.dispatcher.holdUntilBack(mailboxes);
    this.dispatcher.run(this.now);
    return stale;
  }

  // Requests

  /**
   * Call after `settle`. `durable` is called when the settlements are committed. `lost` is called instead if this owner
   * is fenced first; the settlements must then be sent to the next owner.
   */
  settled(durable: Waiter, lost?: Waiter): void {
    this.now = this.options.clock.now();
    this.journal.after(durable, lost);
    this.dispatcher.run(this.now);
  }

  /** Whether the log is so full that tasks must wait. */
  get starved(): boolean {
    return this.options.starved();
  }

  /** Whether a task with this id hash is live, or was accepted recently. */
  knows(hash: Uint32Array): boolean {
    return this.state.dedup.find(hash[0]!, hash[1]!, hash[2]!, hash[3]!) >= 0;
  }

  /** Cancels a task, and calls `cancelled` when that is committed. Returns false if the task has already ended. */
  cancel(slot: number, reason: string, cancelled: Waiter): boolean {
    if (!this.endings.cancel(slot, reason, this.options.clock.now())) return false;
    this.settled(cancelled);
    return true;
  }
}
