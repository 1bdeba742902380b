import type { PlacementRules } from '../core/placement/rules.ts';
import type { Layout } from '../core/placement/pools.ts';
import { DEFAULT_POOL } from '../core/placement/pools.ts';
import type { Residency } from '../core/placement/residency.ts';
import type { Epoch } from '../core/shard/state.ts';
import type { Clock, Random, Timer } from '../std/clock.ts';
import { HubError } from '../std/errors.ts';
import type { Logger } from '../std/logger.ts';
import { writeMember } from '../wire/documents/cluster-documents.ts';
import { MIN_FEATURE_LEVEL } from '../wire/feature-level.ts';
import type { Neighbor } from './admission.ts';
import { admissionError, delaysAdmission, outdatedError } from './admission.ts';
import type { Bus } from './bus.ts';
import type { Assigned, Claim, Cluster, ClusterListener, Departure, Member, LoadReport } from './cluster.ts';
import { MetadataCache, memberKey } from './metadata-cache.ts';
import { Handover } from './handover.ts';
import { ChangeNotifier } from './change-notifier.ts';
import type { Connectivity } from './connectivity.ts';
import { FULL_CONNECTIVITY } from './connectivity.ts';
import { LEVEL_HOLD_MS, LevelHolds } from './level-holds.ts';
import { PartitionGuard } from './partition-guard.ts';
import { Pins } from './pins.ts';
import type { ClaimTags } from './pool-registrar.ts';
import { PoolRegistrar } from './pool-registrar.ts';
import { Coordinator } from './coordinator.ts';
import { FailureDetector } from './failure-detector.ts';
import { Registration } from './registration.ts';
import type { Store } from './store.ts';

/** Options of {@link Membership}. */
export interface MembershipOptions {
  readonly bus: Bus;
  readonly store: Store;
  /** Default: {@link FULL_CONNECTIVITY}. */
  readonly connectivity?: Connectivity | undefined;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** This broker. Its id must be new with each start, and have only letters, digits, `-`, `_`, and `.` inside. */
  readonly member: Pick<Member, 'id' | 'address' | 'version' | 'level' | 'heldLevel'>;
  /** Shards of the default pool. */
  readonly shards: number;
  /** The pool whose shards it may own. Default: the default pool. */
  readonly pool?: string;
  /** Shards of that pool, if this is its first broker. Default: as many as the default pool has. */
  readonly poolShards?: number;
  /** The residency that this broker gives that pool. Default: none. */
  readonly residency?: Residency | undefined;
  /** Default: all tags are accepted. */
  readonly claimTags?: ClaimTags | undefined;
  /** What this broker reports in each heartbeat. */
  readonly loadReport: () => LoadReport;
  /** The heartbeat interval, in milliseconds. Default: 500. */
  readonly pulseMs?: number;
  /** Silence after which a broker counts as dead, in milliseconds; at least three heartbeats. Default: 1750. */
  readonly deadAfterMs?: number;
}

const ID = /^[-_a-zA-Z0-9]+(\.[-_a-zA-Z0-9]+)*$/;
/** How long leaving may wait for the store, in milliseconds. */
const LEAVE_MS = 1500;
/** How often to log what the broker waits for, in milliseconds. */
const WARN_INTERVAL_MS = 5000;

/** A cluster of many brokers, over a {@link Bus} and a {@link Store}. */
export class Membership implements Cluster {
  readonly self: string;
  readonly isStandalone = false;
  level = 0;
  private readonly options: MembershipOptions;
  private readonly clock: Clock;
  private readonly pulseMs: number;
  private readonly detector: FailureDetector;
  private readonly partitionGuard: PartitionGuard;
  private readonly documents: MetadataCache;
  private readonly registration: Registration;
  private readonly coordinator: Coordinator;
  private readonly holds: LevelHolds;
  private readonly handover: Handover;
  private readonly pins: Pins;
  private readonly registrar: PoolRegistrar;
  private readonly notifier: ChangeNotifier;
  private readonly joinedAt: number;
  private readonly pool: string;
  private draining = false;
  /** While it is `checking` the other brokers, this one writes nothing to the store. */
  private phase: 'new' | 'checking' | 'joining' | 'joined' | 'refused' | 'stopped' = 'new';
  private listener: ClusterListener | undefined;
  private joined: ((error: HubError | undefined) => void) | undefined;
  private owners: readonly string[] = [];
  private assignedTo: readonly (Assigned | undefined)[] = [];
  private sorted: readonly Member[] | undefined;
  private timer: Timer | undefined;
  private warnedAt: number;
  private reportedOutdated: string | undefined;

  /** @throws HubError `invalid` if the id can't be part of a subject, or `deadAfterMs` is too short. */
  constructor(options: MembershipOptions) {
    const { bus, store, clock, random, logger, member, shards, loadReport } = options;
    const {
      pulseMs = 500,
      deadAfterMs = 1750,
      pool = DEFAULT_POOL,
      connectivity = FULL_CONNECTIVITY,
    } = options;
    if (!ID.test(member.id)) {
      throw new HubError(
        'invalid',
        `the broker's id ${member.id} may have letters, digits, "-" and "_" only`,
      );
    }
    if (deadAfterMs < 3 * pulseMs) {
      throw new HubError(
        'invalid',
        `deadAfterMs (${deadAfterMs}) must be at least three heartbeat intervals of ${pulseMs} ms`,
      );
    }
    this.self = member.id;
    this.pool = pool;
    this.options = options;
    this.clock = clock;
    this.pulseMs = pulseMs;
    this.joinedAt = Math.round(clock.now());
    this.warnedAt = clock.elapsed();
    this.notifier = new ChangeNotifier(clock);
    this.detector = new FailureDetector({
      self: this.self,
      bus,
      clock,
      logger,
      pulseMs,
      deadAfterMs,
      loadReport: () => ({ ...loadReport(), reachesLog: connectivity.isHealthy }),
      claimChanged: (shard) => {
        this.notifier.claimChanged(shard);
        this.handover.changed(shard);
      },
      livenessChanged: (broker) => {
        if (this.detector.isLive(broker)) this.registration.resetBackoff();
        this.membersChanged();
      },
      reachableAgain: () => {
        this.registration.resetBackoff();
        this.advance();
      },
    });
    this.documents = new MetadataCache(store, logger, shards, {
      memberChanged: (broker, stored) => {
        this.holds.observe(broker);
        if (broker === this.self) this.registration.observed(stored);
        else if (stored) this.detector.expect(broker);
        this.membersChanged();
      },
      assignmentChanged: () => this.assignmentChanged(),
      layoutChanged: () => {
        this.notifier.layoutChanged();
        this.advance();
      },
      levelChanged: () => this.checkLevel(),
      ready: () => this.advance(),
    });
    this.registration = new Registration({
      key: memberKey(this.self),
      store,
      clock,
      random,
      logger,
      registered: () => this.advance(),
      refused: (error) => this.refused(error),
    });
    const { self, documents, detector } = this;
    this.holds = new LevelHolds(documents, detector);
    this.coordinator = new Coordinator({
      self,
      store,
      documents,
      clock,
      logger,
      detector,
      holds: this.holds,
    });
    this.handover = new Handover({
      self,
      bus,
      clock,
      logger,
      documents,
      detector,
      handoverRequested: (shard, by) => this.notifier.handoverRequested(shard, by),
    });
    this.partitionGuard = new PartitionGuard({
      connectivity,
      detector,
      logger,
      successors: () =>
        this.members().filter((other) => other.id !== self && other.pool === pool && !other.draining),
      isSplit: () => this.phase === 'joined' && (!this.isRegistered || this.coordinator.hasDeadMembers),
    });
    this.pins = new Pins({ documents, members: () => this.members() });
    this.registrar = new PoolRegistrar({
      documents,
      clock,
      logger,
      pool: { name: pool, shards: options.poolShards ?? shards, residency: options.residency },
      members: () => this.members(),
      isReachable: () => detector.isReachable,
      claimTags: options.claimTags ?? ((_pool, done) => clock.soon(() => done(undefined))),
      progressed: () => this.advance(),
      refused: (error) => this.refused(error),
    });
  }

  get loadMoves(): number {
    return this.coordinator.loadMoves;
  }

  get isRegistered(): boolean {
    return this.documents.members.has(this.self);
  }

  members(): readonly Member[] {
    this.sorted ??= [...this.documents.members.values()]
      .map(({ member }) => member)
      .filter(({ id }) => id !== this.self && this.detector.isLive(id))
      .concat(this.member())
      .sort((a, b) => (a.id < b.id ? -1 : 1));
    return this.sorted;
  }

  departures(): readonly Departure[] {
    return this.detector.departures();
  }

  isLive(broker: string): boolean {
    return this.detector.isLive(broker);
  }

  get isReachable(): boolean {
    return this.detector.isReachable && !this.partitionGuard.isViewStale;
  }

  get isCutOff(): boolean {
    return this.detector.isCutOff || this.partitionGuard.isInMinority;
  }

  clockSkewMs(): number {
    return this.detector.clockSkew.behindMs;
  }

  loadReport(broker: string): LoadReport | undefined {
    return this.detector.loadReport(broker);
  }

  layout(): Layout {
    return this.documents.layout;
  }

  place(rules: PlacementRules, done: (error: HubError | undefined) => void): void {
    const { version } = this.documents.layout.rules;
    const staleError = (cause?: HubError): HubError =>
      new HubError('aborted', 'the placement rules were changed meanwhile; read them again', { cause });
    if (rules.version !== version) return void this.clock.soon(() => done(staleError()));
    this.documents.place({ ...rules, version: version + 1 }, (error) =>
      done(error?.code === 'conflict' ? staleError(error) : error),
    );
  }

  assigned(shard: number): Assigned | undefined {
    return this.assignedTo[shard];
  }

  pinned(shard: number): string | undefined {
    return this.documents.assignment.pins[shard];
  }

  claim(shard: number): Claim | undefined {
    return this.detector.claim(shard);
  }

  acquire(shard: number, granted: (revision: number) => void): { cancel(): void } {
    return this.handover.acquire(shard, granted);
  }

  serve(shard: number, epoch: Epoch): void {
    this.handover.reset(shard);
    this.detector.serve(shard, epoch);
  }

  release(shard: number): void {
    this.handover.reset(shard);
    this.detector.release(shard);
  }

  drain(draining: boolean): void {
    if (draining === this.draining) return;
    this.draining = draining;
    if (this.phase === 'new' || this.phase === 'stopped') return;
    this.membersChanged();
    if (this.phase === 'joining' || this.phase === 'joined')
      this.registration.set(writeMember(this.member()));
  }

  /**
   * Assigns the shard to a broker by hand, and pins it there as long as the broker is live and not draining. Other
   * shards move in exchange, so that every broker keeps its number of shards.
   *
   * `done` is called once, asynchronously: when the assignment is written, which the brokers then follow; or with
   * `invalid` (no such shard), `not_found` (no such broker), `precondition` (the broker is draining, or in another
   * pool), `unavailable` (it may have been written; retry) or `aborted` (too many concurrent changes).
   */
  move(shard: number, broker: string, done: (error: HubError | undefined) => void): void {
    this.pins.move(shard, broker, done);
  }

  unpin(shard: number, done: (error: HubError | undefined) => void): void {
    this.pins.unpin(shard, done);
  }

  start(listener: ClusterListener, joined: (error: HubError | undefined) => void): void {
    if (this.phase !== 'new') throw new HubError('internal', 'a membership can be started only once');
    this.phase = 'checking';
    this.listener = listener;
    this.joined = joined;
    this.documents.start();
    this.handover.start();
    this.detector.start();
    this.scheduleTick();
  }

  stop(left: () => void): void {
    if (this.phase === 'stopped') return this.clock.soon(left);
    const started = this.phase !== 'new';
    const waiting = this.joined;
    this.phase = 'stopped';
    this.joined = undefined;
    this.notifier.setListener(undefined);
    this.timer?.cancel();
    this.coordinator.stop();
    this.handover.stop();
    this.detector.stop();
    this.documents.stop();
    let finished = false;
    const leave = (): void => {
      if (finished) return;
      finished = true;
      timeout.cancel();
      this.registration.stop();
      this.clock.soon(() => {
        waiting?.(new HubError('cancelled', 'the broker stopped before it joined the cluster'));
        left();
      });
    };
    const timeout = this.clock.after(LEAVE_MS, leave);
    if (started) this.registration.leave(leave);
    else leave();
  }

  private get isStarting(): boolean {
    return this.phase === 'checking' || this.phase === 'joining';
  }

  private member(): Member {
    const { member, residency } = this.options;
    const { id, address, version, level, heldLevel } = member;
    const { joinedAt, draining, pool } = this;
    return {
      id,
      address,
      joinedAt,
      version,
      level,
      draining,
      pool,
      ...(heldLevel !== undefined && { heldLevel }),
      ...(residency && { residency }),
    };
  }

  private scheduleTick(): void {
    this.timer = this.clock.after(this.pulseMs, () => {
      this.registration.check(this.documents.members.get(this.self)?.revision);
      this.advance();
      if (this.isReachable) {
        this.coordinator.balance();
        this.holds.advance(this.pulseMs);
      }
      this.partitionGuard.advance(this.pulseMs);
      this.warnIfWaiting();
      if (this.phase === 'joined') {
        this.registrar.remind();
        this.reportOutdated();
      }
      this.scheduleTick();
    });
  }

  /** Advances joining and coordination. Called after every change, and once per heartbeat interval. */
  private advance(): void {
    if (this.isStarting) this.checkNeighbors();
    if (this.phase !== 'joining' && this.phase !== 'joined') return;
    if (this.level >= MIN_FEATURE_LEVEL) this.registrar.reconcile();
    if (this.isReachable) this.coordinator.reconcile();
    if (this.phase === 'joining' && this.waitingFor() === undefined) this.join();
  }

  private neighbors(): Neighbor[] {
    const others = this.members().filter(({ id }) => id !== this.self);
    return others.map((member) => ({ member, report: this.loadReport(member.id) }));
  }

  /** Refuses to start beside a broker that is too old. Otherwise registers this broker, once all others are known. */
  private checkNeighbors(): void {
    if (!this.documents.ready) return;
    const neighbors = this.neighbors();
    const [error] = neighbors.flatMap((neighbor) => admissionError(neighbor, this.level) ?? []);
    if (error) return this.refused(error);
    if (this.phase !== 'checking' || neighbors.some((one) => delaysAdmission(one, this.level))) return;
    this.phase = 'joining';
    this.registration.set(writeMember(this.member()));
  }

  /** A broker that is too old can join later if it has the cluster's level. Its records are readable, so this one stays. */
  private reportOutdated(): void {
    const [error] = this.neighbors().flatMap((neighbor) => outdatedError(neighbor) ?? []);
    if (error && error.message !== this.reportedOutdated) this.options.logger.error({}, error.message);
    this.reportedOutdated = error?.message;
  }

  private membersChanged(): void {
    this.sorted = undefined;
    this.notifier.membersChanged();
    this.advance();
  }

  private assignmentChanged(): void {
    const { assignment, revision } = this.documents;
    const { owners } = assignment;
    this.assignedTo = owners.map((broker) => (broker === '' ? undefined : { broker, revision }));
    const former = this.owners;
    this.owners = owners;
    if (owners.length !== former.length || owners.some((owner, shard) => owner !== former[shard])) {
      this.notifier.assignmentChanged();
    }
    this.handover.assignmentChanged();
    this.advance();
  }

  /** What this broker still waits for; undefined: nothing. */
  private waitingFor(): string | undefined {
    const { bus } = this.options;
    if (!this.documents.ready) return 'the store';
    const isChecking = this.phase === 'checking';
    if (!isChecking && !this.registration.current) return 'the store to register this broker';
    if (!this.detector.isReachable) return bus.connected ? 'its own heartbeat' : 'a connection to the bus';
    if (this.level < MIN_FEATURE_LEVEL) {
      const minutes = LEVEL_HOLD_MS / 60_000;
      return `feature level ${MIN_FEATURE_LEVEL}, which an older broker delays for up to ${minutes} minutes after it was killed`;
    }
    if (isChecking) return 'the heartbeats of the other brokers';
    return (
      this.registrar.waitingFor ?? (this.documents.revision === 0 ? 'an assignment of shards' : undefined)
    );
  }

  private join(): void {
    this.phase = 'joined';
    this.clock.soon(() => {
      const { joined, listener } = this;
      if (this.phase !== 'joined' || !listener) return;
      this.joined = undefined;
      this.notifier.setListener(listener);
      this.notifier.membersChanged();
      this.notifier.assignmentChanged();
      for (const shard of this.detector.claimed()) this.notifier.claimChanged(shard);
      joined?.(undefined);
    });
  }

  private refused(error: HubError): void {
    if (!this.isStarting) {
      this.options.logger.warn({ error: error.message }, 'the store refuses the document of this broker');
      return;
    }
    const { joined } = this;
    this.phase = 'refused';
    this.joined = undefined;
    this.clock.soon(() => joined?.(error));
  }

  /**
   * Follows the cluster's feature level. Ends the membership if that level exceeds this broker's: the log may hold records
   * that it can't read.
   */
  private checkLevel(): void {
    const { level, version } = this.options.member;
    if (this.phase === 'stopped') return;
    this.level = Math.max(this.level, this.documents.level);
    if (this.documents.level <= level) return this.advance();
    const error = new HubError(
      'precondition',
      `the cluster has been raised to feature level ${this.documents.level}, but version ${version} supports ${level}: run a ` +
        'version that is not older than those that were in the cluster',
    );
    if (this.isStarting) this.refused(error);
    else this.notifier.levelExceeded(error);
  }

  private warnIfWaiting(): void {
    const waitingFor = this.waitingFor();
    const now = this.clock.elapsed();
    if (waitingFor === undefined || this.partitionGuard.isWithdrawn) this.warnedAt = now;
    if (now - this.warnedAt < WARN_INTERVAL_MS) return;
    this.warnedAt = now;
    this.options.logger.warn({ missing: waitingFor }, `the cluster is waiting for ${waitingFor}`);
  }
}
