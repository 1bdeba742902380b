import type { Cluster, Member } from '../cluster/cluster.ts';
import type { Links } from '../cluster/links.ts';
import { pickByFreeCapacity } from '../core/placement/load.ts';
import { shardsOf } from '../core/placement/pools.ts';
import { ShardMap } from '../core/placement/shard-map.ts';
import type { TreeLimits } from '../core/shard/tree-limits.ts';
import { Throttles } from '../core/throttles.ts';
import type { History } from '../history/history.ts';
import { NO_HISTORY } from '../history/history.ts';
import type { Log } from '../log/log.ts';
import type { Metrics } from '../obs/metrics.ts';
import type { Done } from '../std/done.ts';
import { HubError } from '../std/errors.ts';
import { idKey } from '../std/hash/id-hash.ts';
import type { Logger } from '../std/logger.ts';
import { Overload } from '../core/overload/overload.ts';
import { TextCache } from '../wire/codec/text-cache.ts';
import type { CancelOutcome } from '../wire/gen/agenthub/v1/session_pb.ts';
import { NO_KEYS } from '../wire/native/tasks/task-keys.ts';
import { partitionOfTask } from '../wire/native/tasks/task-partition.ts';
import type { Phase } from './base/phase.ts';
import type { BrokerLimits, BrokerOptions } from './broker-options.ts';
import { CapacityTracker } from './ingress/capacity.ts';
import { Ingress } from './ingress/ingress.ts';
import { MemoryWatermark } from './ingress/memory-watermark.ts';
import { UnreadBacklogs } from './ingress/unread-backlogs.ts';
import { PartitionAdvisor } from './ingress/partition-advisor.ts';
import type { Intake } from './ingress/tracing.ts';
import { KeyMigration } from './shards/key-migration.ts';
import { LayoutFollower } from './shards/layout.ts';
import { MaintenanceScheduler } from './shards/maintenance-scheduler.ts';
import { FanOutPacer } from './owner/tasks/fan-out-pacer.ts';
import { NamespaceScheduler } from './owner/delivery/namespace-scheduler.ts';
import { PoisonDetector } from './owner/queues/poison-detector.ts';
import { GroupCommitWindow } from './base/group-commit.ts';
import { ContentCache } from './owner/offload/content-cache.ts';
import { Owner } from './owner/owner.ts';
import type { StreamLimits } from './owner/streams/stream-limits.ts';
import { streamLimitsOf } from './owner/streams/stream-limits.ts';
import { SealedBlobs } from './payloads/sealed-blobs.ts';
import { Migrations } from './queries/migrations.ts';
import { RelayClient } from './remote/relay-client.ts';
import { RelayServer } from './remote/relay-server.ts';
import { TakeoverBarrier } from './remote/takeover-barrier.ts';
import { ProgressRelay } from './rpc/progress-relay.ts';
import { Router } from './rpc/router.ts';
import { Binder } from './remote/binder.ts';
import { SessionFailover } from './sessions/failover.ts';
import { ProgressFanout } from './sessions/progress.ts';
import { SessionRegistry } from './sessions/registry.ts';
import { ShardManager } from './shards/shard-manager.ts';
import { SharedLimits } from './shards/shared-limits.ts';
import { Substitutes } from './drain/substitutes.ts';
import { Cancellations } from './tasks/cancel.ts';
import { CleanupRegistrar } from './trees/cleanup-registrar.ts';
import { DuplicateCheck } from './tasks/duplicate-check.ts';
import { DuplicateReporter } from './tasks/duplicate-report.ts';
import { IdCheck } from './tasks/id-check.ts';
import { EventReader } from './tasks/events.ts';
import { TaskFinder } from './tasks/finder.ts';
import { Inputs } from './inputs/inputs.ts';
import { RecentPartitions } from './shards/recent-partitions.ts';
import { RecordReader } from './tasks/records.ts';
import { RejectionCheck } from './tasks/rejection-check.ts';
import { Reservations } from './tasks/reservations.ts';
import { WaitEnds } from './tasks/wait-ends.ts';
import { ScheduleRunner } from './tasks/run-schedule.ts';
import { ResultReleaser } from './tasks/result-release.ts';
import { Waker } from './tasks/wake.ts';
import { BudgetKeeper } from './trees/budget-keeper.ts';
import { ChildCreator } from './trees/child-creator.ts';
import { LedgerReader } from './trees/ledger-reader.ts';
import { ReplaySurvey } from './trees/replay-survey.ts';
import { NeededResults } from './trees/needed-results.ts';
import { SurvivorCheck } from './trees/survivor-check.ts';
import { TreeUpdates } from './trees/tree-updates.ts';

const MAINTENANCE_MS = 1000;

/** A broker: the shards that it owns, the ingress for all shards, and the sessions of its clients. */
export class Broker {
  readonly id: string;
  readonly log: Log;
  readonly cluster: Cluster;
  readonly shardMap: ShardMap;
  readonly shards: ShardManager;
  readonly ingress: Ingress;
  /** The {@link ingress}, wrapped with tracing if that is enabled. Publishers use this. */
  readonly intake: Intake;
  readonly sessions: SessionRegistry;
  readonly overload: Overload;
  readonly progress: ProgressFanout;
  /** Connects the sessions of this broker with owners on other brokers. */
  readonly relay: RelayClient;
  /** Connects the sessions of other brokers with the owners on this one. */
  readonly relayServer: RelayServer;
  /** Connects the sessions of this broker with the owners of their mailboxes, here or on other brokers. */
  readonly binder: Binder;
  /** Routes RPCs to the brokers that can serve them. */
  readonly router: Router;
  /** How full the shards are, here and on other brokers. */
  readonly capacity: CapacityTracker;
  readonly unread: UnreadBacklogs;
  readonly advisor: PartitionAdvisor;
  readonly history: History;
  readonly streamLimits: StreamLimits;
  readonly recentPartitions = new RecentPartitions();
  /** These reach the tasks of all brokers. */
  readonly finder: TaskFinder;
  readonly events: EventReader;
  readonly inputs: Inputs;
  readonly waker: Waker;
  readonly releaser: ResultReleaser;
  readonly scheduleRunner: ScheduleRunner;
  readonly reservations: Reservations;
  readonly waitEnds: WaitEnds;
  readonly records: RecordReader;
  readonly trees: LedgerReader;
  readonly childCreator: ChildCreator;
  readonly replaySurvey: ReplaySurvey;
  /** Returns the throttles and pauses that are in force. */
  readonly throttles: () => Throttles;
  readonly startedAt: number;
  readonly metrics: Metrics;
  readonly logger: Logger;
  readonly migrations: Migrations;
  readonly memory: MemoryWatermark;
  readonly cache: ContentCache;
  readonly sealedStore: SealedBlobs;
  readonly substitutes: Substitutes;
  private readonly options: BrokerOptions;
  private readonly failover: SessionFailover | undefined;
  private readonly layout: LayoutFollower;
  private readonly keyMigration: KeyMigration;
  private readonly barrier: TakeoverBarrier;
  private readonly links: Links | undefined;
  private readonly cancellations: Cancellations;
  private readonly cleanupRegistrar: CleanupRegistrar;
  private readonly treeUpdates: TreeUpdates;
  private readonly neededResults: NeededResults;
  private readonly survivorCheck: SurvivorCheck;
  private readonly budgetKeeper: BudgetKeeper;
  private readonly duplicateCheck: DuplicateCheck;
  private readonly duplicateReporter: DuplicateReporter;
  private readonly idCheck: IdCheck;
  private readonly rejectionCheck: RejectionCheck;
  readonly sharedLimits: SharedLimits;
  readonly maintenance: MaintenanceScheduler;
  private current: Phase = 'starting';
  private whenReady = (): void => {};
  private joined = false;
  /** The brokers to which this one keeps a link as a gateway. */
  private linked: ReadonlySet<string> = new Set();
  private paused = false;
  /** The throttles that the sessions know. */
  private announcedThrottles: Throttles;
  private readonly watchers: ((phase: Phase) => void)[] = [];

  constructor(options: BrokerOptions) {
    const { cluster, log, clock, random, metrics, delivery, links } = options;
    this.options = options;
    this.id = cluster.self;
    this.cluster = cluster;
    this.log = log;
    this.startedAt = clock.now();
    this.substitutes = new Substitutes(this, clock);
    this.throttles = options.throttles ?? (() => Throttles.none);
    this.announcedThrottles = this.throttles();
    this.shardMap = ShardMap.plain(log.shards);
    const textCache = new TextCache();
    const parts = { cluster, log, shardMap: this.shardMap, clock, random, metrics };
    this.metrics = metrics;
    this.logger = options.logger;
    const history = (this.history = options.history ?? NO_HISTORY);
    const streamLimits = (this.streamLimits = streamLimitsOf(options.limits));
    this.cache = new ContentCache({ log, limit: options.cacheBytes ?? Infinity });
    this.sealedStore = new SealedBlobs({ ...parts, cache: this.cache });
    this.memory = new MemoryWatermark({
      ...parts,
      owners: () => this.owners,
      memory: options.memory,
      collect: options.collect ?? ((): void => {}),
      heap: options.heap,
      mark: options.memoryMark ?? ((): number => options.limits.memoryHighWaterBytes),
    });
    this.unread = new UnreadBacklogs({ ...parts, memory: this.memory, owners: () => this.owners });
    this.overload = new Overload({
      clock,
      unwrittenBytes: () => this.ingress.waitingBytes + this.cache.excessBytes,
      isPeerBehind: () => cluster.members().some(({ id }) => cluster.loadReport(id)?.isBehind === true),
    });
    const { failoverMs } = options;
    const holdsLeases = (id: string): boolean =>
      this.owners.some(({ queues }) => queues.leaseTable.heldBy(id).length > 0);
    if (failoverMs !== undefined)
      this.failover = new SessionFailover({
        ...parts,
        failoverMs,
        holdsLeases,
        overload: this.overload,
        sessions: () => this.sessions.values(),
      });
    this.sessions = new SessionRegistry(
      clock,
      options.graceMs,
      links !== undefined,
      (...args) => this.binder.endSession(...args),
      metrics.sessionEvents,
      this.failover,
    );
    this.progress = new ProgressFanout(this.sessions, (mailbox) => this.ownerOf(mailbox), clock, metrics);
    const groupCommit = new GroupCommitWindow(options);
    this.ingress = new Ingress({
      ...parts,
      groupCommit,
      textCache,
      recentPartitions: this.recentPartitions,
      taskBytes: options.limits.taskBytes,
      batchTasks: options.limits.batchTasks,
      namePartition: (mailbox, id) => this.advisor.name(mailbox, id),
      createChild: (child, done) =>
        child.fields.parent?.cleanupOn
          ? this.cleanupRegistrar.register(child, done)
          : this.childCreator.create(child, done),
      checkDuplicates: (shard, entries, done) => this.duplicateReporter.check(shard, entries, done),
      idChecks: () => this.idCheck,
      checkRejections: (shard, tasks, done) => this.rejectionCheck.check(shard, tasks, done),
      capacity: {
        logFull: (shard, waiting) => this.capacity.logFull(shard, waiting),
        full: (shard, mailbox) => this.capacity.full(shard, mailbox),
        unreadFull: (mailbox, requester) => this.unread.refusal(mailbox, requester),
        recordsFull: (shard, mailbox) => this.capacity.recordsFull(shard, mailbox),
        duplicateCheck: (shard, hashes, respond) => this.duplicateCheck.check(shard, hashes, respond),
        closed: () => this.closed(),
        recipients: (shard, namespace) => this.capacity.recipients(shard, namespace),
        isExact: (shard) => this.shards.owner(shard)?.isDelivering === true,
      },
    });
    this.intake = options.traces?.wrap(this.ingress) ?? this.ingress;
    const poisonDetector = new PoisonDetector(options.graceMs);
    const scheduler = new NamespaceScheduler(clock, options.weightOf ?? (() => 1));
    const pacer = new FanOutPacer(clock, options.sliceCopies);
    this.shards = new ShardManager({
      ...parts,
      count: () => log.shards,
      createOwner: (shard) => {
        const owner: Owner = new Owner({
          ...parts,
          shard,
          delivery,
          balance: delivery.balance,
          textCache,
          dedupCapacity: options.dedupCapacity,
          graceMs: options.graceMs,
          abortGraceMs: options.abortGraceMs,
          traces: options.traces,
          throttles: this.throttles,
          reportUsage: (name, report, done) => {
            // The last reports of the owners must not restart the timer of the router.
            if (this.current !== 'stopped') this.sharedLimits.report(name, report, done);
          },
          streamLimits,
          treeLimits: treeLimitsOf(options.limits),
          featureLevel: () => cluster.level,
          applyTreeMessage: (message, done) => this.treeUpdates.apply(message, done),
          updateBudget: (update, done) => this.budgetKeeper.update(update, done),
          history,
          isKeyMoving: (mailbox, key) => this.keyMigration.isMoving(mailbox, key),
          cache: this.cache,
          sealedStore: this.sealedStore,
          groupCommit,
          poisonDetector,
          scheduler,
          pacer,
          recoveryGraceUntil: () =>
            this.current === 'starting' ? Infinity : this.sessions.recoveryGraceUntil,
          logger: options.logger.child({ shard }),
          forward: (destination, source, messages, done) => {
            // A shard always accepts its own messages, because its log can't be truncated until they are forwarded.
            const full = destination === source ? undefined : this.capacity.overflowing(destination, source);
            if (full) clock.soon(() => done(full));
            else this.ingress.forward(destination, source, messages, done);
          },
          deliveryBlocked: () => this.maintenance.deliveryBlocked(shard),
          isAway: (session) => this.sessions.isAway(session),
          lost: (error) => this.shards.lost(owner, error),
        });
        return owner;
      },
      onShardServed: (owner) => this.onShardServed(owner),
      onShardReleased: (owner) => this.onShardReleased(owner),
      failed: (error) => this.fail(error),
    });
    this.capacity = new CapacityTracker({
      ...parts,
      shards: this.shards,
      limits: options.limits,
      memory: this.memory,
      unread: this.unread,
    });
    this.advisor = new PartitionAdvisor({
      ...parts,
      shards: this.shards,
      capacity: this.capacity,
    });
    this.maintenance = new MaintenanceScheduler({
      ...parts,
      shards: this.shards,
      retention: options.retention,
      slotsPerSweep: options.slotsPerSweep,
      areResultsNeeded: (root, tasks, done) => this.neededResults.check(root, tasks, done),
      isAnyUnfinished: (root, tasks, done) => this.survivorCheck.check(root, tasks, done),
      nearLimit: (shard, namespace) => options.nearQuota?.(namespace) ?? this.capacity.nearLimit(shard),
      compaction: options.compaction,
      everyMs: options.maintenanceMs ?? MAINTENANCE_MS,
      onStep: () => {
        this.memory.check();
        this.unread.check();
      },
    });
    this.relay = new RelayClient({
      ...parts,
      poisonDetector,
      // A link to the broker of a pool may open before the logs of that pool.
      shards: () => Math.max(log.shards, shardsOf(cluster.layout()?.pools ?? [])),
      serves: (shard) => this.shards.owner(shard) !== undefined || this.shards.isLeaving(shard),
      replaced: (session, by) => {
        const { id } = session;
        this.sessions.forget(session);
        session.replaced(by);
        // The session may have ended at the other broker before that broker reported it here. Let its leases expire.
        if (!this.sessions.get(id) && holdsLeases(id)) this.sessions.lose(id);
      },
    });
    this.binder = new Binder(this.sessions, this.shards, this.relay, poisonDetector, clock);
    const { logger } = options;
    this.layout = new LayoutFollower({ ...parts, logger, changed: () => this.layoutChanged() });
    this.barrier = new TakeoverBarrier(clock);
    const { shards, sessions, progress, barrier } = this;
    this.relayServer = new RelayServer({ clock, metrics, shards, sessions, progress, barrier });
    this.links = links?.(this.relay, this.relayServer);
    this.router = new Router({ ...parts, peers: options.peers, shards });
    if (options.peers) {
      this.progress.join({
        relay: new ProgressRelay(this.router, this.progress),
        brokerOf: (mailbox) => cluster.claim(this.shardOf(mailbox))?.broker,
      });
    }
    this.duplicateCheck = new DuplicateCheck(this.router);
    this.duplicateReporter = new DuplicateReporter(this.router);
    this.idCheck = new IdCheck(
      this.router,
      log,
      () => this.memory.mark,
      (mailbox, key) => this.keyMigration.isMoving(mailbox, key),
    );
    this.sharedLimits = new SharedLimits(this.router, this.shardMap);
    this.keyMigration = new KeyMigration(this.router, this.shardMap, shards);
    this.rejectionCheck = new RejectionCheck(this.router);
    this.migrations = new Migrations(this.router, this.shardMap);
    this.cancellations = new Cancellations(this.router, this);
    this.finder = new TaskFinder(this.router, this);
    this.records = new RecordReader(this.router, this, history);
    this.events = new EventReader(this.router, this, history, this.records, this.sealedStore);
    this.treeUpdates = new TreeUpdates(this.router, this);
    this.inputs = new Inputs(this.router, this, this.records, this.treeUpdates, random);
    this.waker = new Waker(this.router, this);
    this.releaser = new ResultReleaser(this.router, this, this.records);
    this.scheduleRunner = new ScheduleRunner(this.router, this);
    this.reservations = new Reservations(this.router);
    this.waitEnds = new WaitEnds(this.router);
    this.childCreator = new ChildCreator(this.router, this);
    this.cleanupRegistrar = new CleanupRegistrar(this.router, this, treeLimitsOf(options.limits).treeDepth);
    this.neededResults = new NeededResults(this.router, this);
    this.survivorCheck = new SurvivorCheck(this.router, this);
    this.budgetKeeper = new BudgetKeeper(this.router, this);
    this.trees = new LedgerReader(this.router, this, this.records);
    this.replaySurvey = new ReplaySurvey(this.router, this, this.records);
  }

  /** The owners that serve here, ordered by shard. */
  get owners(): readonly Owner[] {
    return this.shards.owners;
  }

  /** Number of open links to other brokers, in both roles. */
  get openLinks(): number {
    return this.links?.open ?? 0;
  }

  get phase(): Phase {
    return this.current;
  }

  /** Calls the watcher at every later change of the phase. */
  watch(watcher: (phase: Phase) => void): void {
    this.watchers.push(watcher);
  }

  private enter(phase: Phase): void {
    this.current = phase;
    for (const watcher of this.watchers) watcher(phase);
  }

  /** Joins the cluster. `ready` is called when this broker serves all shards that are assigned to it. */
  start(ready: () => void): void {
    const { cluster, shards } = this;
    this.whenReady = ready;
    this.failover?.start();
    cluster.start(
      {
        assignmentChanged: () => {
          shards.sync();
          this.becomeReady();
        },
        layoutChanged: () => this.layout.sync(),
        claimChanged: (shard) => {
          // Stop a replaced local owner first, so that the relay has its leases when it reports to the new owner.
          shards.stopIfFenced(shard);
          this.relay.claimChanged(shard);
        },
        membersChanged: () => this.updateLinks(),
        handoverRequested: (shard) => shards.release(shard),
        levelExceeded: (error) => this.fail(error),
      },
      (error) => {
        if (error) return this.fail(error);
        this.joined = true;
        this.updateLinks();
        this.layout.sync();
        shards.sync();
        this.becomeReady();
      },
    );
  }

  /** Adapts to new shards or placement rules. */
  private layoutChanged(): void {
    this.shards.sync();
    for (const session of this.sessions.values()) session.rebind();
    // The other owners scan when they start delivering.
    for (const owner of this.owners) if (owner.isDelivering) owner.tasks.rulesChanged();
    this.keyMigration.layoutChanged();
    this.becomeReady();
  }

  /**
   * Becomes ready once the broker has joined, has the current layout, and serves all shards that are assigned to it.
   */
  private becomeReady(): void {
    if (this.current !== 'starting' || !this.joined || !this.layout.isCurrent || this.shards.pendingCount > 0)
      return;
    this.enter('ready');
    this.maintenance.start();
    this.whenReady();
  }

  /** Keeps a link to every other live broker. */
  private updateLinks(): void {
    const { cluster, links } = this;
    if (!links) return;
    const others = new Set(cluster.members().map(({ id }) => id));
    others.delete(cluster.self);
    for (const id of this.linked) if (!others.has(id)) links.disconnect(id);
    for (const id of others) links.connect(id);
    this.linked = others;
    this.substitutes.update();
    this.barrier.dropDead((id) => others.has(id));
  }

  /** Connects a new owner with all sessions, including those of other brokers, before it delivers. */
  private onShardServed(owner: Owner): void {
    this.maintenance.add(owner);
    this.binder.shardServed(owner);
    this.sharedLimits.shardServed(owner);
    this.sessions.beginRecovery(owner.state.sessions.values());
    owner.pause(this.paused);
    const { refreshThrottles = (done) => done() } = this.options;
    let awaited = 2;
    const deliverWhenReady = (): void => {
      if (--awaited === 0) owner.deliver();
    };
    refreshThrottles(deliverWhenReady);
    this.barrier.raise(owner.shard, owner.currentEpoch.counter, this.linked, deliverWhenReady);
    this.becomeReady();
  }

  private onShardReleased(owner: Owner): void {
    this.maintenance.remove(owner);
    this.relayServer.shardReleased(owner.shard);
    this.binder.shardReleased(owner);
  }

  /**
   * Cancels a task, whichever broker owns its mailbox. `done` is called when the cancellation is committed, or with an
   * error.
   */
  cancel(mailbox: string, id: string, reason: string, done: Done<CancelOutcome>): void {
    this.cancellations.cancel(mailbox, id, reason, done);
  }

  /** Stops accepting sessions, and also tasks if no other broker serves. What is in flight can still be settled. */
  drain(): void {
    if (this.current !== 'ready') return;
    this.enter('draining');
    this.cluster.drain(true);
  }

  /** Accepts tasks again after {@link drain}. */
  undrain(): void {
    if (this.current !== 'draining') return;
    this.enter('ready');
    this.cluster.drain(false);
    this.paused = false;
    for (const owner of this.owners) owner.pause(false);
    // Clients that were told to drain no longer publish on their connections, so make them reconnect.
    for (const session of this.sessions.values()) session.goAway('the drain was cancelled', 0, false, '');
  }

  /** Call after each change of {@link throttles}. Tells the workers, and tries again to deliver waiting tasks. */
  throttlesChanged(): void {
    const before = this.announcedThrottles;
    this.announcedThrottles = this.throttles();
    for (const session of this.sessions.values()) session.throttlesChanged?.(before);
    for (const owner of this.owners) owner.delivery.dispatcher.pollAll();
  }

  /**
   * Drains, and asks all sessions to leave within `deadlineMs`. Other brokers take over the shards. If no broker can,
   * deliveries stop.
   */
  evacuate(reason: string, deadlineMs: number): void {
    this.drain();
    if (this.successors().length === 0) this.pause();
    const { cluster } = this;
    const open = this.others()
      .filter(({ address }) => address !== '')
      .map(({ id, address }) => ({ id, address, loadScore: cluster.loadReport(id)?.loadScore ?? 1 }));
    for (const session of this.sessions.values()) {
      const to = pickByFreeCapacity(open, this.options.random.float());
      session.goAway(reason, deadlineMs, true, to?.address ?? '');
    }
  }

  /** Whether this broker can't reach the others, for example without NATS. It can't accept tasks then. */
  get isIsolated(): boolean {
    return this.cluster.isCutOff;
  }

  /** Whether the log of a shard is unavailable, for example because NATS has no quorum. */
  stalled(shard: number): boolean {
    return this.log.replication?.(shard).available === false;
  }

  /** Number of its shards that are {@link stalled}. */
  get stalledShards(): number {
    return this.owners.filter(({ shard }) => this.stalled(shard)).length;
  }

  /** Number of shards that other brokers still have to take over. */
  get shardsToHandOver(): number {
    return this.current === 'draining' && this.successors().length > 0 ? this.owners.length : 0;
  }

  /** The brokers that may take over this broker's shards: those of the same pool. */
  private successors(): readonly Member[] {
    const pool = this.cluster.members().find(({ id }) => id === this.id)?.pool;
    return this.others().filter((other) => pool === undefined || other.pool === pool);
  }

  /** Other brokers that accept sessions: those that are not draining. */
  others(): readonly Member[] {
    const { cluster } = this;
    return cluster
      .members()
      .filter(({ id, draining }) => id !== this.id && !draining && cluster.loadReport(id)?.draining !== true);
  }

  /** Stops all deliveries. */
  pause(): void {
    this.paused = true;
    for (const owner of this.owners) owner.pause(true);
  }

  /** Number of leases that sessions hold. */
  leases(): number {
    return this.owners.reduce((sum, owner) => sum + owner.queues.leaseTable.count(), 0);
  }

  /** Whether nothing waits to be written to the log. */
  get settled(): boolean {
    return (
      this.ingress.waitingBytes === 0 &&
      this.owners.every(({ log, tasks }) => log.logWriter.idle && !tasks.migrator.hasResultsToMove)
    );
  }

  /** Stops at once. Acknowledged data is in the log; everything else is lost. */
  stop(): void {
    if (this.current === 'stopped') return;
    this.enter('stopped');
    this.maintenance.stop();
    this.sessions.close();
    this.failover?.stop();
    this.barrier.close();
    this.layout.stop();
    this.keyMigration.stop();
    this.links?.stop();
    this.router.stop();
    this.shards.stop();
    this.relayServer.close();
  }

  /** The shard that a mailbox lives in. */
  shardOf(mailbox: string): number {
    return this.shardMap.shardOf(mailbox);
  }

  /** The mailbox that holds the task with this id: `mailbox`, or one of its partitions unless the task has a key. */
  mailboxOf(mailbox: string, id: string): string {
    if (this.shardMap.isPlain) return mailbox;
    return partitionOfTask(this.shardMap, idKey(this.log.generation), { mailbox, id, keys: NO_KEYS });
  }

  /** The owner of a mailbox, if it is on this broker. */
  ownerOf(mailbox: string): Owner | undefined {
    return this.shards.owner(this.shardOf(mailbox));
  }

  /** The owner of a mailbox. Throws HubError `unavailable` if it is not on this broker. */
  servedHere(mailbox: string): Owner {
    const owner = this.ownerOf(mailbox);
    if (owner) return owner;
    throw new HubError('unavailable', `the shard of ${mailbox} is not served by this broker; try again`, {
      retryAfterMs: 200,
    });
  }

  private fail(error: HubError): void {
    if (this.current === 'stopped') return;
    this.stop();
    this.options.failed(error);
  }

  private closed(): HubError | undefined {
    // Load balancers notice a drain late, and an append needs no shard on this broker.
    if (this.current === 'draining' && !this.substitutes.exist)
      return new HubError('unavailable', 'this broker is draining; publish to another one', {
        retryAfterMs: 1000,
      });
    if (this.current === 'starting' || this.current === 'stopped')
      return new HubError('unavailable', 'this broker is not ready', { retryAfterMs: 500 });
    return this.memory.exceeded();
  }
}

/** The limits on sub-tasks. Default: only the size of a ledger is limited. */
function treeLimitsOf(limits: BrokerLimits): TreeLimits {
  const { treeDepth = Infinity, treeTasks = Infinity, childrenPerTask = Infinity } = limits;
  return { treeDepth, treeTasks, childrenPerTask };
}
