import type { ShardMap } from '../../core/placement/shard-map.ts';
import type { IdKey } from '../../std/hash/id-hash.ts';
import { idKey } from '../../std/hash/id-hash.ts';
import type { Balance } from '../../core/shard/subscription.ts';
import { Subscriptions } from '../../core/shard/subscription.ts';
import { isDue, isOverdue, ReadyQueues } from '../../core/shard/ready-queues.ts';
import { RecentDuplicates } from '../../core/shard/recent-duplicates.ts';
import type { Epoch } from '../../core/shard/state.ts';
import { Outcome, outranks, ShardState } from '../../core/shard/state.ts';
import { Flag, Kind, NONE, sequenceOf, State } from '../../core/shard/task-table.ts';
import type { Throttles } from '../../core/throttles.ts';
import type { Log, ReadHandle, Subject } from '../../log/log.ts';
import type { Metrics } from '../../obs/metrics.ts';
import type { Clock, Random } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import type { LeaseId } from '../../wire/native/lease.ts';
import { TaskState } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { BusyPolicy } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { TextCache } from '../../wire/codec/text-cache.ts';
import { TaskTimers } from './tasks/task-timers.ts';
import { Replayer } from './log/replay.ts';
import { Audience } from './broadcasts/audience.ts';
import { Broadcasts } from './broadcasts/broadcasts.ts';
import type { FanOutPacer } from './broadcasts/fan-out-pacer.ts';
import { ReadBarrier } from './log/read-barrier.ts';
import { DeadLetterIndex } from './tasks/dead-letter-index.ts';
import { Dispatcher } from './delivery/dispatcher.ts';
import type { StateListener } from './log/state-machine.ts';
import type { DeliveryDefaults } from './tasks/transitions.ts';
import { Transitions } from './tasks/transitions.ts';
import type { Forward } from './outbox/outbox-relay.ts';
import { OutboxRelay } from './outbox/outbox-relay.ts';
import type { Deliveries } from './delivery/lease-table.ts';
import { LeaseTable } from './delivery/lease-table.ts';
import { PendingTransition, Uncommitted } from './log/uncommitted.ts';
import type { Waiter } from './log/journal.ts';
import { Journal } from './log/journal.ts';
import { ReplyQueues } from './tasks/reply-queues.ts';
import { Migrator } from './outbox/migrator.ts';
import { OutboxWriter } from './outbox/outbox-writer.ts';
import type { ReportUsage } from './throttles/throttling.ts';
import { Throttling } from './throttles/throttling.ts';
import type { GroupCommitWindow } from './log/group-commit.ts';
import type { TaskTraces } from '../ingress/tracing.ts';
import { WatchBuffer } from './streams/watch-buffer.ts';
import type { Suspect, PoisonDetector } from './delivery/poison-detector.ts';
import type { NamespaceScheduler } from './delivery/namespace-scheduler.ts';
import { Schedules } from './tasks/schedules.ts';
import { OwnershipCheck } from './log/ownership-check.ts';
import type { ConsumerSpec, Sink } from './delivery/consumer.ts';
import { Consumer } from './delivery/consumer.ts';
import type { EndedRecord } from '../../core/shard/pending-records.ts';
import type { History } from '../../history/history.ts';
import { Archiver } from './streams/archiver.ts';
import { EndedTasks } from './streams/ended-tasks.ts';
import { EventWaiters } from './streams/event-waiters.ts';
import { EventWriter } from './streams/event-writer.ts';
import type { StreamLimits } from './streams/stream-quota.ts';
import { StreamQuota } from './streams/stream-quota.ts';
import { SummaryBatcher } from './streams/summary-batcher.ts';
import { FairTurns } from '../../core/shard/fair-turns.ts';
import type { IsKeyMoving } from '../../core/shard/moving-keys.ts';
import { SerialKeys } from '../../core/shard/serial-keys.ts';
import type { AbortedLeasesOptions } from './delivery/aborted-leases.ts';
import { AbortedLeases } from './delivery/aborted-leases.ts';
import { BusyPolicies } from './tasks/busy-policies.ts';
import { FailureWriter } from './tasks/failure-writer.ts';
import { KeyScheduler } from './delivery/key-scheduler.ts';
import { addresseeOf, fieldsOf, keysOf } from './tasks/task-fields.ts';
import type { TreeLimits } from '../../core/shard/tree-limits.ts';
import { LeaseSlots } from './delivery/lease-slots.ts';
import type { ApplyTreeMessage } from './trees/tree-messages.ts';
import { TreeMessages } from './trees/tree-messages.ts';
import { TreeWriter } from './trees/tree-writer.ts';
import { WorkerAffinity } from './delivery/worker-affinity.ts';
import type { ContentCache } from './offload/content-cache.ts';
import { Offloader } from './offload/offloader.ts';
import { PackReader } from './offload/pack-reader.ts';
import { PackStore } from './offload/pack-store.ts';
import { Prefetcher } from './offload/prefetcher.ts';
import { TaskContents } from './offload/task-contents.ts';

/** How many schedules create their runs before the timer yields. Computing the times of one takes 0.2 ms. */
const MAX_SCHEDULES_PER_TICK = 10;

/** Options of {@link Owner}. */
export interface OwnerOptions {
  readonly shard: number;
  readonly log: Log;
  readonly shardMap: ShardMap;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly balance: Balance;
  readonly delivery: DeliveryDefaults;
  /** Caches decoded names. Shared by all owners. */
  readonly textCache: TextCache;
  /** The capacity of the deduplication window; `undefined` for the default of `Dedup`. */
  readonly dedupCapacity: number | undefined;
  /** `undefined`: nothing is traced. */
  readonly traces: TaskTraces | undefined;
  readonly throttles: () => Throttles;
  readonly reportUsage: ReportUsage;
  readonly streamLimits: StreamLimits;
  readonly treeLimits: TreeLimits;
  readonly applyTreeMessage: ApplyTreeMessage;
  readonly history: History;
  /** The feature level of the cluster. */
  readonly level: () => number;
  readonly isKeyMoving: IsKeyMoving;
  readonly abortGraceMs?: AbortedLeasesOptions['abortGraceMs'];
  /** These five are shared by all owners of a broker. */
  readonly cache: ContentCache;
  readonly groupCommit: GroupCommitWindow;
  readonly poisonDetector: PoisonDetector;
  readonly scheduler: NamespaceScheduler;
  readonly pacer: FanOutPacer;
  /** How long sessions have to reconnect after a restart, in milliseconds. */
  readonly graceMs: number;
  /**
   * Until when sessions from before a restart may reconnect, in Unix milliseconds; `Infinity` while the broker does not
   * accept sessions yet.
   */
  readonly recoveryGraceUntil: () => number;
  readonly forward: Forward;
  /** Whether the log is so full that no task may be delivered. */
  readonly deliveryBlocked: () => boolean;
  /** Whether the session is disconnected but may still resume. */
  readonly isAway: (session: string) => boolean;
  /** See `Cluster.reachableSince`. */
  readonly reachableSince: () => number;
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
  readonly serialKeys: SerialKeys;
  readonly keyScheduler: KeyScheduler;
  readonly subscriptions: Subscriptions<Consumer>;
  readonly audience: Audience;
  readonly uncommitted = new Uncommitted();
  readonly journal: Journal;
  readonly transitions: Transitions;
  readonly leaseTable: LeaseTable;
  readonly migrator: Migrator;
  readonly readBarrier: ReadBarrier;
  readonly dispatcher: Dispatcher;
  readonly throttling: Throttling;
  readonly deadLetterIndex: DeadLetterIndex;
  readonly abortedLeases: AbortedLeases;
  readonly poisonDetector: PoisonDetector;
  readonly watchBuffer: WatchBuffer;
  readonly events: EventWriter;
  readonly failures: FailureWriter;
  readonly waiters: EventWaiters;
  readonly quota: StreamQuota;
  readonly trees: TreeWriter;
  readonly leaseSlots: LeaseSlots;
  readonly outboxRelay: OutboxRelay;
  readonly contents: TaskContents;

  /** The log's key for id hashes. */
  readonly idKey: IdKey;

  /** The duplicates among the tasks that have arrived since this owner began to serve. */
  duplicates = new RecentDuplicates(Infinity);
  /** Total length of all applied records, in bytes. */
  appliedBytes = 0;
  /** Number of tasks and results that have arrived. */
  arrivals = 0;

  private readonly options: OwnerOptions;
  private readonly replayer: Replayer;
  private readonly timers: TaskTimers;
  private readonly busyPolicies: BusyPolicies;
  private readonly replyQueues: ReplyQueues;
  private readonly schedules: Schedules;
  private readonly broadcasts: Broadcasts;
  private readonly treeMessages: TreeMessages;
  private readonly endedTasks: EndedTasks;
  private readonly offloader: Offloader;
  private readonly prefetcher: Prefetcher;
  private readonly archiver: Archiver;
  private reading: ReadHandle | undefined;
  private phase: 'following' | 'serving' | 'leaving' | 'stopped' = 'following';
  private epoch: Epoch = { revision: 0, counter: 0 };
  /** When this owner began its epoch, in Unix milliseconds. */
  begunAt = 0;
  private now = 0;

  constructor(options: OwnerOptions) {
    const { shard, log, clock } = options;
    this.options = options;
    this.shard = shard;
    this.poisonDetector = options.poisonDetector;
    const state = (this.state = new ShardState(log.shards, options.dedupCapacity));
    this.idKey = idKey(log.generation);
    this.replayer = new Replayer(state, options.textCache, this.idKey);
    this.readBarrier = new ReadBarrier({ log, shard, applied: () => state.sequence });
    this.serialKeys = new SerialKeys(state, (slot) => keysOf(state, slot).serialKey);
    this.ready = new ReadyQueues(state, this.serialKeys, new FairTurns(state, (slot) => keysOf(state, slot)));
    this.abortedLeases = new AbortedLeases(options);
    this.subscriptions = new Subscriptions(options.balance);
    this.audience = new Audience(state, this.subscriptions);
    this.deadLetterIndex = new DeadLetterIndex(state);
    this.journal = new Journal({
      ...options,
      leaseTag: (lease) => this.leaseTable.tagOf(lease),
      applied: () => state.ownerSequence,
      fenced: (error) => this.stop(error),
    });
    this.timers = new TaskTimers(state, clock, (slots) => this.onTimers(slots));
    this.replyQueues = new ReplyQueues({ ...options, state, subscriptions: this.subscriptions });
    const packReader = new PackReader(options);
    this.contents = new TaskContents(state, packReader);
    // Each part picks from these the dependencies that its options declare.
    const parts = {
      ...options,
      idKey: this.idKey,
      state,
      packReader,
      contents: this.contents,
      ready: this.ready,
      serialKeys: this.serialKeys,
      abortedLeases: this.abortedLeases,
      subscriptions: this.subscriptions,
      uncommitted: this.uncommitted,
      journal: this.journal,
      timers: this.timers,
      replyQueues: this.replyQueues,
      readBarrier: this.readBarrier,
      ownership: new OwnershipCheck({ ...options, journal: this.journal }),
      mark: (mailbox: number) => this.dispatcher.mark(mailbox),
      poll: (mailbox: number) => this.dispatcher.poll(mailbox),
    };
    const leaseTable = (this.leaseTable = new LeaseTable({
      ...parts,
      maxRunMs: options.delivery.maxRunMs,
      allowsReclaim: (slot) => this.keyScheduler.allowsReclaim(slot),
      reclaimed: (slot) => {
        this.keyScheduler.reclaimed(slot);
        this.throttling.reclaimed(slot);
        this.leaseSlots.restore(slot);
        this.watchBuffer.record(slot, TaskState.RUNNING);
      },
      aborted: (slot) => {
        this.throttling.aborted(slot);
        this.keyScheduler.aborted(slot);
      },
      freed: (consumer) => this.dispatcher.markFor(consumer),
      ended: (slot) => {
        this.throttling.ended(slot);
        this.dispatcher.mark(state.tasks.mailbox[slot]!);
      },
    }));
    const watchBuffer = (this.watchBuffer = new WatchBuffer({ ...parts, leaseTable }));
    const outbox = new OutboxWriter(parts);
    const quota = (this.quota = new StreamQuota(parts));
    const ledgerBytes = (slot: number): number => this.trees.ledgerOf(slot)?.bytes ?? 0;
    const events = (this.events = new EventWriter({ ...parts, leaseTable, quota, ledgerBytes }));
    const waiters = (this.waiters = new EventWaiters(clock));
    const summaries = new SummaryBatcher(parts);
    const trees = (this.trees = new TreeWriter({ ...parts, leaseTable, outbox, quota, events }));
    const failures = (this.failures = new FailureWriter({ ...parts, quota }));
    this.endedTasks = new EndedTasks({ ...parts, leaseTable, events, failures, waiters, summaries, trees });
    const transitions = (this.transitions = new Transitions({
      ...parts,
      leaseTable,
      watchBuffer,
      outbox,
      events,
      failures,
      endedTasks: this.endedTasks,
      trees,
    }));
    this.treeMessages = new TreeMessages({ ...parts, outbox, transitions });
    this.archiver = new Archiver({ ...parts, quota });
    this.schedules = new Schedules({ ...parts, leaseTable, outbox });
    this.broadcasts = new Broadcasts({ ...parts, transitions, audience: this.audience });
    const keyScheduler = (this.keyScheduler = new KeyScheduler({ ...parts, leaseTable }));
    this.migrator = new Migrator({ ...parts, transitions, trees, keyScheduler });
    const throttling = (this.throttling = new Throttling({ ...parts, leaseTable }));
    this.leaseSlots = new LeaseSlots({ ...parts, leaseTable, throttling });
    this.busyPolicies = new BusyPolicies({ ...parts, keyScheduler, leaseTable, transitions });
    const affinity = new WorkerAffinity(parts);
    this.offloader = new Offloader({ ...parts, packStore: new PackStore(parts) });
    this.prefetcher = new Prefetcher({ ...parts, transitions });
    this.outboxRelay = new OutboxRelay(parts);
    this.dispatcher = new Dispatcher({
      ...parts,
      leaseTable,
      transitions,
      watchBuffer,
      throttling,
      affinity,
      prefetcher: this.prefetcher,
      outboxRelay: this.outboxRelay,
    });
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
    return this.dispatcher.isOpen;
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
      onRecord: (sequence, subject, bytes) => this.onRecord(sequence, subject, bytes),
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
    if (this.phase !== 'serving' || this.isDelivering) return;
    const { clock, metrics } = this.options;
    metrics.handover.of('take').observe((clock.now() - this.begunAt) / 1000);
    this.broadcasts.open();
    this.timers.open();
    this.migrator.scanAll();
    this.busyPolicies.open(clock.now());
    this.dispatcher.open();
    this.treeMessages.open();
  }

  /** Flushes all transitions and pending leases, then stops, so that the next owner can continue. */
  handOver(done: () => void): void {
    if (this.phase !== 'serving') return done();
    const { clock, metrics } = this.options;
    const since = clock.now();
    this.phase = 'leaving';
    this.migrator.close();
    this.timers.close();
    this.dispatcher.close();
    this.archiver.close();
    this.treeMessages.close();
    this.offloader.close();
    this.prefetcher.close();
    this.broadcasts.flush();
    this.endedTasks.flush();
    this.journal.flushAll(() => {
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
    this.broadcasts.close();
    this.outboxRelay.close();
    this.treeMessages.close();
    this.archiver.close();
    this.migrator.close();
    this.timers.close();
    this.dispatcher.close();
    this.offloader.close();
    this.prefetcher.close();
    this.throttling.close();
    this.abortedLeases.close();
    if (!error) return;
    this.options.lost(error);
    this.journal.closeFenced();
  }

  private serve(): void {
    this.phase = 'serving';
    this.options.metrics.ownership.of('taken').add();
    this.leaseTable.epoch = this.epoch.counter;
    this.duplicates = new RecentDuplicates(this.state.sequence + 1);
    this.applySafely(this.state.sequence, () => this.replayer.goLive(this));
    if (!this.serving) return;
    this.uncommitted.ensureCapacity(this.state.tasks.capacity);
    // If the clock was set back since a back-off was written, measure from the log's time, or it would last too long.
    const since = Math.max(this.now, this.replayer.latest);
    this.keyScheduler.rebuild();
    this.ready.rebuild(this.now, (slot) => this.timers.due(slot, since));
    const { tasks, mailboxes } = this.state;
    for (const slot of tasks.slots()) {
      if (tasks.kind[slot] === Kind.result) this.replyQueues.track(tasks.mailbox[slot]!);
      // Give the recipients time to reconnect.
      if (tasks.kind[slot] === Kind.broadcast) this.timers.after(slot, this.options.graceMs);
      else if (tasks.kind[slot] === Kind.treeMessage) this.treeMessages.add(slot);
      else if (tasks.state[slot] === State.leased) this.inherit(slot);
      else if (this.ready.has(slot) || tasks.state[slot] === State.suspended) this.timers.expiry(slot);
      this.busyPolicies.add(slot);
    }
    this.busyPolicies.run(this.now);
    for (const [, mailbox] of mailboxes.entries()) this.dispatcher.mark(mailbox);
    this.outboxRelay.runAll();
    for (const record of this.state.records.values()) this.archiver.add(record);
    this.archiver.run();
    this.offloader.open();
  }

  private inherit(slot: number): void {
    this.leaseTable.inherit(slot, this.now);
    this.leaseSlots.restore(slot);
  }

  // Applying records

  private onRecord(sequence: number, subject: Subject, bytes: Uint8Array): void {
    if (this.phase === 'stopped') return;
    this.now = this.options.clock.now();
    this.appliedBytes += bytes.length;
    this.applySafely(sequence, () => this.replayer.apply(sequence, subject, bytes));
    if (subject === 'owner') this.journal.caughtUp();
    if (this.phase !== 'serving') return;
    this.busyPolicies.run(this.now);
    this.readBarrier.advanced();
    this.waiters.run();
    this.outboxRelay.run();
    this.archiver.run();
    this.dispatcher.run(this.now);
    this.offloader.run();
  }

  /** Runs `apply`. Logs and skips an unreadable record, but stops the owner if a later version wrote the record. */
  private applySafely(sequence: number, apply: () => void): void {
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
    if (tasks.kind[slot] === Kind.task) {
      metrics.taskTypes.of(this.state.types.text(tasks.type[slot]!)).accepted.add();
      if (metrics.flows.wantsNext())
        metrics.flows.add(fieldsOf(this.state, slot).requester, addresseeOf(this.state, slot));
    } else if (tasks.kind[slot] === Kind.result) {
      metrics.results.add();
      this.replyQueues.track(tasks.mailbox[slot]!);
    } else if (tasks.kind[slot] === Kind.treeMessage) this.treeMessages.add(slot);
    this.watchBuffer.arrived(slot);
    this.busyPolicies.add(slot);
    this.queued(slot);
  }

  migratedIn(slot: number): void {
    const { tasks } = this.state;
    this.arrivals++;
    if (tasks.kind[slot] === Kind.result) this.replyQueues.track(tasks.mailbox[slot]!);
    this.uncommitted.ensureCapacity(tasks.capacity);
    this.migrator.movedHere(slot);
    this.keyScheduler.entered(slot);
    if (tasks.state[slot] === State.queued) this.enqueue(slot);
    else if (tasks.state[slot] === State.suspended) this.timers.expiry(slot);
  }

  queued(slot: number): void {
    if (this.leaseTable.consumeReclaimed(slot)) return;
    this.migrator.consider(slot);
    this.enqueue(slot);
  }

  private enqueue(slot: number): void {
    const { tasks } = this.state;
    this.uncommitted.ensureCapacity(tasks.capacity);
    // The task may have ended while its requeue was being written.
    if (this.uncommitted.transition[slot]! >= PendingTransition.ending) return;
    this.prefetcher.clear(slot);
    this.leaseTable.clear(slot);
    this.keyScheduler.entered(slot);
    if (isDue(this.state, slot, this.now)) this.makeReady(slot);
    else this.timers.due(slot);
  }

  private makeReady(slot: number): void {
    this.ready.add(slot);
    this.dispatcher.mark(this.state.tasks.mailbox[slot]!);
    this.timers.expiry(slot);
  }

  broadcast(slot: number): void {
    this.uncommitted.ensureCapacity(this.state.tasks.capacity);
    this.broadcasts.arrived(slot);
  }

  leased(slot: number): void {
    if (this.uncommitted.transition[slot] === PendingTransition.leasing)
      this.uncommitted.transition[slot] = PendingTransition.none;
  }

  admitted(slot: number): void {
    this.keyScheduler.admitted(slot);
  }

  eventsAdded(slot: number): void {
    this.waiters.changed(slot);
  }

  ledgerChanged(slot: number): void {
    this.trees.applied(slot);
  }

  failureAdded(slot: number): void {
    this.failures.applied(slot);
  }

  suspended(slot: number): void {
    // The task may have been cancelled while its suspension was being written.
    if (this.uncommitted.transition[slot]! >= PendingTransition.ending) return;
    this.leaseTable.clear(slot);
    this.timers.expiry(slot);
    this.migrator.consider(slot);
  }

  recordAdded(record: EndedRecord): void {
    this.archiver.add(record);
  }

  deadLettered(slot: number): void {
    this.failures.deadLettered(slot);
    this.waiters.changed(slot);
    this.uncommitted.ensureCapacity(this.state.tasks.capacity);
    this.leaseTable.clear(slot);
    this.keyScheduler.ended(slot);
    this.migrator.consider(slot);
  }

  removing(slot: number): void {
    // A replaced schedule ends without a transition, which would have cleared these.
    this.timers.clear(slot);
    this.leaseTable.clear(slot);
    this.waiters.changed(slot);
    this.events.clear(slot);
    this.prefetcher.clear(slot);
    this.trees.clear(slot);
    this.keyScheduler.ended(slot);
  }

  duplicate(order: number, tag: number): void {
    this.options.metrics.duplicates.add();
    // When a changed schedule replaces an earlier one, the dropped task is from an earlier record.
    if (sequenceOf(order) === this.state.sequence) this.duplicates.add(order, tag);
    this.journal.record.drop(order, tag, NONE);
    this.journal.touch();
  }

  posted(destination: number): void {
    this.outboxRelay.mark(destination);
  }

  epochBegan(): void {
    if (!outranks(this.state.epoch, this.epoch)) return;
    this.stop(new HubError('aborted', `shard ${this.shard} is served by another broker now`));
  }

  // Timers

  /** Does the work that no event triggers. Call about once a second while serving. */
  housekeep(): void {
    this.migrator.reconsider();
    this.dispatcher.pollReplyQueues();
    this.watchBuffer.prune();
    this.waiters.expire();
    this.archiver.housekeep();
    this.prefetcher.housekeep();
    this.offloader.housekeep();
  }

  private onTimers(slots: Iterable<number>): void {
    if (this.phase !== 'serving') return;
    this.now = this.options.clock.now();
    let schedules = 0;
    for (const slot of slots) {
      const isSchedule = this.state.tasks.kind[slot] === Kind.schedule;
      this.onTimer(slot);
      if (isSchedule && ++schedules === MAX_SCHEDULES_PER_TICK) break;
    }
    this.dispatcher.run(this.now);
  }

  private onTimer(slot: number): void {
    const { tasks } = this.state;
    if (this.leaseTable.isHeld(slot)) {
      this.leaseTable.abort(slot, 'the task ran longer than its max_run_ms');
      this.transitions.retry(slot, 'it ran longer than its max_run_ms', 0, this.now);
    } else if (this.uncommitted.transition[slot] !== PendingTransition.none) return;
    else if (tasks.kind[slot] === Kind.broadcast) this.broadcasts.graceElapsed(slot, this.now);
    else if (tasks.kind[slot] === Kind.schedule) this.schedules.due(slot, this.now);
    else if (isOverdue(this.state, slot, this.now))
      this.transitions.overdue(slot, this.subscriptions.hasWorkers(tasks.mailbox[slot]!), this.now);
    else if (tasks.state[slot] === State.queued && !this.ready.has(slot)) this.makeReady(slot);
  }

  // Attachments and sessions

  /** Subscribes to a mailbox. Leases that the session already holds there count in the window of the attachment. */
  attach(mailbox: string, spec: ConsumerSpec, sibling?: Consumer): Consumer {
    this.now = this.options.clock.now();
    this.options.scheduler.attached(mailbox);
    const { subscriptions, state } = this;
    const name = this.options.textCache.intern(mailbox);
    const consumer = new Consumer(subscriptions.nextId(), state.mailboxes.acquire(name), spec, sibling);
    this.subscriptions.add(consumer);
    this.audience.update(consumer.mailbox);
    this.leaseTable.windows.attach(consumer);
    this.dispatcher.receiversChanged(consumer);
    this.resume(consumer);
    return consumer;
  }

  /** Removes the subscription, if it is still there. The session keeps its leases. */
  detach(consumer: Consumer): void {
    if (!this.leaseTable.detach(consumer)) return;
    this.subscriptions.remove(consumer);
    this.audience.update(consumer.mailbox);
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
  endSession(session: string, isLost: boolean, culprit?: Suspect): void {
    if (this.phase !== 'serving') return;
    this.now = this.options.clock.now();
    for (const slot of this.leaseTable.heldBy(session)) {
      if (isLost) this.transitions.workerLost(slot, culprit, this.now);
      else this.transitions.requeue(slot, this.now);
    }
    for (const consumer of this.leaseTable.windows.of(session)) this.detach(consumer);
    this.dispatcher.run(this.now);
  }

  /**
   * Reconciles the leases that a session reports. `expected` deliveries that it does not report never reached it: their
   * tasks are requeued, and are delivered next. Returns the reported leases that the session no longer holds.
   */
  reconcile(sink: Sink, leases: readonly LeaseId[], expected: Deliveries | 'all'): LeaseId[] {
    if (this.phase !== 'serving') return [];
    this.now = this.options.clock.now();
    const mailboxes = new Set<number>();
    const stale = this.leaseTable.reconcile(sink, leases, expected, this.now, (slot) => {
      this.transitions.requeue(slot, this.now);
      mailboxes.add(this.state.tasks.mailbox[slot]!);
    });
    if (mailboxes.size > 0) this.dispatcher.holdUntilRequeued(mailboxes);
    this.dispatcher.run(this.now);
    return stale;
  }

  // Requests

  /**
   * Call after `settle` or `applyWrite`. `durable` is called when the settlements are committed. `lost` is called instead if this owner
   * is fenced first; the settlements must then be sent to the next owner.
   */
  settled(durable: Waiter, lost?: Waiter): void {
    this.now = this.options.clock.now();
    this.journal.after(durable, lost);
    this.dispatcher.run(this.now);
  }

  /** Calls back when everything that this owner has sent to the shards that `destinations` returns is in their logs. */
  afterForwarded(destinations: () => readonly number[], callback: () => void): void {
    const { journal, readBarrier, outboxRelay } = this;
    const waitFor = ([first, ...rest]: readonly number[]): void =>
      first === undefined ? callback() : outboxRelay.afterPending(first, () => waitFor(rest));
    this.settled(() => readBarrier.waitFor(journal.written, () => waitFor(destinations())));
  }

  /** Whether the log is so full that tasks must wait. */
  get deliveryBlocked(): boolean {
    return this.options.deliveryBlocked();
  }

  /** Whether a task with this id hash is live, or was accepted recently. `undefined` if it may still be rejected. */
  isKnown(hash: Uint32Array): boolean | undefined {
    const { dedup, tasks } = this.state;
    const entry = dedup.find(hash[0]!, hash[1]!, hash[2]!, hash[3]!);
    if (entry < 0) return false;
    const slot = dedup.slot(entry);
    if (slot === NONE) return dedup.outcome(entry) !== Outcome.rejected;
    const isPending = tasks.flags[slot]! & Flag.busyPolicy && tasks.kind[slot] === Kind.task;
    return isPending && keysOf(this.state, slot).ifBusy === BusyPolicy.REJECT ? undefined : true;
  }

  /** Cancels a task, and calls `cancelled` when that is committed. Returns false if the task has already ended. */
  cancel(slot: number, reason: string, cancelled: Waiter): boolean {
    if (!this.transitions.cancel(slot, reason, this.options.clock.now())) return false;
    this.settled(cancelled);
    return true;
  }
}
