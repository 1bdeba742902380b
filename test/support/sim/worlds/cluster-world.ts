import type { Broker } from '../../../../src/broker/broker.ts';
import type { Audience } from '../../../../src/broker/owner/queues/audience.ts';
import { fieldsOf } from '../../../../src/broker/owner/base/task-fields.ts';
import type { Owner } from '../../../../src/broker/owner/owner.ts';
import type { RelayedLeases } from '../../../../src/broker/remote/relayed-leases.ts';
import type { Found } from '../../../../src/broker/tasks/views.ts';
import { findTaskIn, resultOf, viewTask } from '../../../../src/broker/tasks/views.ts';
import { BatchAck } from '../../../../src/broker/ingress/batch-ack.ts';
import { DEFAULT_POOL } from '../../../../src/core/placement/pools.ts';
import { capabilityMailbox, sourceMailbox } from '../../../../src/core/mailbox-name.ts';
import { scheduleOf } from '../../../../src/core/cron.ts';
import type { Epoch } from '../../../../src/core/shard/state.ts';
import { outranks } from '../../../../src/core/shard/state.ts';
import { State } from '../../../../src/core/shard/task-table.ts';
import type { Subject } from '../../../../src/log/log.ts';
import { DURABILITY } from '../../../../src/log/log.ts';
import type { HubError } from '../../../../src/std/errors.ts';
import { idKey } from '../../../../src/std/hash/id-hash.ts';
import type { Logger } from '../../../../src/std/logger.ts';
import { ByteWriter } from '../../../../src/wire/codec/bytes.ts';
import { writePlacement } from '../../../../src/wire/documents/cluster-documents.ts';
import { Ranges } from '../../../../src/wire/native/frames/client-frame.ts';
import { readOwnerHead } from '../../../../src/wire/records/owner-record-reader.ts';
import { refusalOf } from '../../../../src/wire/native/status.ts';
import { writeTask } from '../../../../src/wire/native/tasks/task.ts';
import { NO_KEYS } from '../../../../src/wire/native/tasks/task-keys.ts';
import { partitionOfTask } from '../../../../src/wire/native/tasks/task-partition.ts';
import { VirtualClock } from '../../clock.ts';
import { SeededRandom } from '../../random.ts';
import { SimBus } from '../fakes/sim-bus.ts';
import { SimStore } from '../fakes/sim-store.ts';
import type { ClientBehavior, GeneratedTask } from '../traffic/client.ts';
import { SimClient } from '../traffic/client.ts';
import type { ClusterPlan, Fault } from './cluster-plan.ts';
import { drawCluster, drawFullLogs, drawStreaming, FAULTS, MANY_IDS } from './cluster-plan.ts';
import { type ConnectionOptions, SimConnection } from '../fakes/connection.ts';
import type { Grant } from '../checkers/grants.ts';
import { watchGrants } from '../checkers/grants.ts';
import type { LookupResult, TaskHistory } from '../checkers/ledger.ts';
import { InvariantViolation, Ledger } from '../checkers/ledger.ts';
import type { NodeOptions } from '../node.ts';
import { Node } from '../node.ts';
import { Offloading } from '../offloading.ts';
import { ReplicatedLog } from '../fakes/replicated-log.ts';
import { cancelSchedules, checkRuns } from '../checkers/schedule-checks.ts';
import { observeAll, Shadows } from '../checkers/shadows.ts';
import type { StreamEnvironment } from '../traffic/stream-environment.ts';
import { StreamTraffic } from '../traffic/stream-traffic.ts';
import { StreamingClient } from '../traffic/streaming-client.ts';
import { CAPABILITIES, isTrafficId, MAILBOXES, REPLIES, Traffic } from '../traffic/traffic.ts';
import { beginFault, endFault, PARTIAL_FAULTS } from './partial-fault.ts';
import type { WorldOptions } from './world.ts';
import { ABORT_GRACE_MS, IDLE_MS } from './world.ts';

/** Options that a seed does not decide. */
export interface ClusterWorldOptions extends Omit<WorldOptions, 'startMs'> {
  /** No client works until the faults have stopped, and the logs are small, so that they fill up. */
  readonly fullLogs?: boolean;
  /** The number of partitions that the capabilities have from the start. Clients then follow suggestions. */
  readonly spread?: number;
  /** Overrides parts of the plan. */
  readonly plan?: Partial<ClusterPlan>;
  readonly work?: NodeOptions['work'];
}

const MAX_ATTEMPTS = 3;
const BACKOFF = { backoffInitialMs: 10, backoffMaxMs: 60 };
const LONG_MS = 3_600_000;
/** The virtual time in which a cluster without faults must converge, in addition to the grace period. */
const CONVERGENCE_MS = 15_000;
/** The time limit for compaction, which is slower: each maintenance step copies one record. */
const COMPACTION_MS = 60_000;
/** How many times slower everything is than in the single-broker simulation. */
const SLOWDOWN = 10;
const MAX_BROKERS = 4;
/** How far clocks may be off, in milliseconds. */
const SKEW_MS = 2000;
/** The maximum delay between a client and an owner without faults, in milliseconds. */
const LAG_MS = 2000;
/** A broker that was suspended for longer than this, in milliseconds, must confirm its ownership. */
const LONG_PAUSE_MS = 1000;
/** How long an owner may still deliver after it was replaced, in milliseconds. */
const MAX_STALE_MS = 2000;

/** The maximum number of partitions of a capability. */
const MAX_PARTITIONS = 4;

/** How long the NATS servers are down after a power failure, in milliseconds. */
const POWER_LOSS_MS = 200;

/** More callbacks than this at one instant count as a livelock. */
const MAX_CALLS_PER_INSTANT = 50_000;

/** A host for brokers, which clients know by name. */
interface Host {
  readonly name: string;
  node: Node | undefined;
  starts: number;
}

/** The owner of a shard, according to the log. */
interface Ownership {
  by: string;
  revision: number;
  counter: number;
  /** Whether the log refuses its records because another broker has written an epoch record, even a void one. */
  fenced: boolean;
  /** Whether the log has lost records since, so that the owner may have delivered tasks whose orders were reused. */
  readonly sawLostRecords?: boolean;
}

/** A deterministic simulation of a cluster: brokers, their shared log and documents, clients and faults. */
export class ClusterWorld implements StreamEnvironment {
  readonly clock: VirtualClock;
  readonly random: SeededRandom;
  readonly ledger: Ledger;
  readonly plan: ClusterPlan;
  faultsStopped = false;
  readonly immediate = false;
  private readonly options: ClusterWorldOptions;
  private readonly bus: SimBus;
  private readonly store: SimStore;
  private readonly log: ReplicatedLog;
  readonly offloading: Offloading | undefined;
  private readonly shadows: Shadows;
  private readonly traffic: Traffic;
  private readonly streamTraffic: StreamTraffic | undefined;
  private readonly hosts: Host[] = [];
  private readonly clients: SimClient[] = [];
  private connections: SimConnection[] = [];
  private readonly owners: Ownership[];
  /** Directions that are blocked now, from the first broker to the second. */
  private readonly cuts = new Set<readonly [string, string]>();
  private noisy = false;
  private late = false;
  /** When a broker last had a fault; `Infinity` if it has one now. */
  private readonly lastFaultAt = new Map<string, number>();
  /** When a shard last got another owner. */
  private movedAt = 0;
  /** When each epoch of a shard has ended. */
  private readonly replacedAt = new Map<string, number>();
  /** Suspended brokers, and since when. */
  private readonly pausedAt = new Map<Node, number>();
  /** Brokers that were suspended for long, and when they resumed, by their own clocks. */
  private readonly resumedAt = new Map<Node, number>();
  /** Versions of the placement rules that were replaced. */
  private readonly replacedRules = new Set<number>();
  private records = 0;
  /** Number of callbacks at the current instant. */
  private calls = 0;
  private failure: Error | undefined;

  constructor(seed: number, options: ClusterWorldOptions = {}) {
    this.options = options;
    this.random = new SeededRandom(seed);
    const { random } = this;
    const fullLogs = options.fullLogs ?? false;
    const draw = fullLogs
      ? drawFullLogs
      : options.streams || options.offloading || options.workload
        ? drawStreaming
        : drawCluster;
    this.plan = { ...draw(random), ...options.plan };
    const { plan } = this;
    this.clock = new VirtualClock({ random: () => random.float() });
    const { clock } = this;
    this.bus = new SimBus(random, () => this.busDelay());
    this.store = new SimStore(clock, random, () => 0.5 + random.float() * plan.logMs);
    this.store.watchDelayMs = () => random.float() * (this.late ? 1500 : plan.logMs);
    this.log = new ReplicatedLog({
      clock,
      shards: plan.shards,
      maxBytesPerShard: options.maxLogBytes ?? plan.maxBytesPerShard,
      stored: (by, shard, sequence, subject, bytes) => this.stored(by, shard, sequence, subject, bytes),
    });
    if (options.offloading) this.offloading = new Offloading(this, SLOWDOWN);
    this.shadows = new Shadows(
      plan.shards,
      plan.dedupCapacity,
      observeAll(this.offloading?.observe, options.workload?.observe),
      this.log.generation,
    );
    this.owners = Array.from({ length: plan.shards }, () => ({
      by: '',
      revision: 0,
      counter: 0,
      fenced: false,
    }));
    this.ledger = new Ledger({
      clock,
      maxAttempts: MAX_ATTEMPTS,
      ...BACKOFF,
      shortRetention: false,
      forgets: plan.dedupCapacity < MANY_IDS,
      durability: DURABILITY.indexOf('replicated') + 1,
      trace: (line) => this.trace(line),
      cluster: {
        isVoid: (decision) => this.isVoid(decision),
        mayPresumeLost: (gateway, shard, since) => this.mayPresumeLost(gateway, shard, since),
        wasFaultFree: (since) => this.wasFaultFree(since),
        lagMs: LAG_MS,
        skewMs: plan.weights.clock > 0 ? 2 * SKEW_MS : 0,
      },
    });
    // An id that was evicted and is published again is a new task.
    if (plan.dedupCapacity < MANY_IDS) this.ledger.scatter(['*', ...MAILBOXES, ...REPLIES]);
    // Use a separate generator, so that the other draws of the seed stay the same.
    const repeats = options.repeats ?? new SeededRandom(~seed).chance(0.3);
    this.traffic = new Traffic({
      clock,
      random,
      ledger: this.ledger,
      slowdown: SLOWDOWN,
      fullLogs,
      repeats,
      slices: options.slices,
      keys: options.keys,
      offloading: options.offloading,
    });
    if (options.streams)
      this.streamTraffic = new StreamTraffic(this, this.traffic, SLOWDOWN, options.maxLogBytes !== undefined);
    this.trace(() => JSON.stringify(plan));
    if (options.spread !== undefined) this.split(options.spread);
    for (let index = 0; index < plan.brokers; index++) this.addHost();
    for (let index = 0; index < plan.clients; index++) {
      const { checksDuplicates } = plan;
      const followsSuggestions = options.spread !== undefined;
      this.addClient(`client ${index}`, {
        ...this.traffic.drawBehavior(),
        checksDuplicates,
        followsSuggestions,
      });
    }
  }

  /** Stores placement rules before any broker starts, so that no task ever has to move. */
  private split(spread: number): void {
    const rules = CAPABILITIES.map((taskTypes) => ({ pool: DEFAULT_POOL, taskTypes, spread }));
    const document = writePlacement({ version: 1, defaultPool: DEFAULT_POOL, rules });
    // Twice, so that a stale read returns the same rules.
    for (let count = 0; count < 2; count++) this.store.write('placement', document);
    this.ledger.split(CAPABILITIES.map(capabilityMailbox));
  }

  /** Runs the simulation, from the first publish to the last check. @throws InvariantViolation */
  run(): void {
    watchGrants(
      (decision) => this.ledger.granted(decision),
      (audience) => this.checkFanOut(audience),
      this.offloading?.written,
    );
    this.injectFaults();
    this.heal();
    this.checkOutcomes();
    this.checkCompaction();
    this.checkStreams();
    this.checkOffloading();
  }

  // Fault injection

  private injectFaults(): void {
    const { plan, clock } = this;
    const end = clock.now() + plan.faultPhaseMs;
    this.faultLater();
    while (clock.now() < end) this.step();
  }

  private faultLater(): void {
    this.clock.after(this.random.float() * 2 * this.plan.faultMs, () => {
      if (this.faultsStopped) return;
      this.fault();
      this.faultLater();
    });
  }

  /** Injects a fault of a kind that the plan allows. */
  fault(): void {
    const { weights } = this.plan;
    const sum = FAULTS.reduce((total, fault) => total + weights[fault], 0);
    let at = this.random.float() * sum;
    const fault = FAULTS.find((one) => (at -= weights[one]) < 0);
    if (fault) this.inject(fault);
  }

  private inject(fault: Fault): void {
    const { random } = this;
    const node = this.someNode();
    switch (fault) {
      case 'crash':
        if (node) this.crash(node);
        return;
      case 'pause':
        if (node) this.pause(node, random.chance(0.5) ? random.float() * 1500 : 2000 + random.float() * 4000);
        return;
      case 'stop':
        if (node) this.stop(node);
        return;
      case 'join':
        if (this.hosts.length < MAX_BROKERS) this.addHost();
        return;
      case 'partition':
        return this.partition(200 + random.float() * 3000);
      case 'isolation':
        if (node && this.plan.isolatesPartly) this.isolatePartly(node, 200 + random.float() * 10_000);
        else if (node) this.isolate(node, 200 + random.float() * 4000);
        return;
      case 'outage':
        return this.outage(300 + random.float() * 3000);
      case 'noise':
        return this.noise(200 + random.float() * 2000);
      case 'late store':
        return this.makeLate(500 + random.float() * 3000);
      case 'lost answers':
        return this.loseAnswers(500 + random.float() * 2000);
      case 'move':
        return this.move();
      case 'cut':
        return this.breakConnection();
      case 'die':
        return this.killClient();
      case 'admin':
        return this.administer();
      case 'clock':
        if (node) this.skewClock(node);
        return;
      case 'repeats':
        return this.repeat(500 + random.float() * 2000);
      case 'stale reads':
        return this.readStale(500 + random.float() * 2000);
      case 'rules':
        if (node) this.changeRules(node);
        return;
      case 'lost tail':
        return this.loseTail();
      case 'drain':
        if (node) this.drain(node, random.float() * 4000);
        return;
    }
  }

  private step(): void {
    const { clock } = this;
    const before = clock.now();
    clock.step();
    this.calls = clock.now() > before ? 0 : this.calls + 1;
    if (this.calls > MAX_CALLS_PER_INSTANT) throw new InvariantViolation('livelock: time does not advance');
    const violation = this.failure ?? this.ledger.violation;
    if (violation !== undefined) throw violation;
  }

  private someNode(): Node | undefined {
    const { nodes } = this;
    return nodes[this.random.below(nodes.length)];
  }

  private get nodes(): Node[] {
    return this.hosts.flatMap(({ node }) => (node ? [node] : []));
  }

  private addHost(): void {
    const host: Host = { name: `b${this.hosts.length + 1}`, node: undefined, starts: 0 };
    this.hosts.push(host);
    this.clock.after(this.random.float() * 300, () => this.boot(host));
  }

  private boot(host: Host): void {
    if (host.node) return;
    const { plan, clock, random, bus, store, log } = this;
    const id = `${host.name}-${++host.starts}`;
    this.trace(() => `*** ${id} starts`);
    host.node = new Node({
      name: host.name,
      id,
      clock,
      random,
      logger: this.loggerOf(id),
      bus,
      store,
      log,
      affinity: plan.affinity,
      work: this.options.work,
      history: (processClock) => (this.streamTraffic ?? this.options.workload)?.store.open(processClock),
      logDelayMs: () => random.float() * (random.chance(0.02) ? 10 * plan.logMs : plan.logMs),
      logLoss: () => !this.faultsStopped && plan.logLoss > 0 && random.chance(plan.logLoss),
      applied: (node, shard, sequence) => this.applied(node, shard, sequence),
      ended: (node, error) => this.ended(host, node, error),
      blobs: this.offloading?.blobs,
      broker: {
        cacheBytes: this.offloading?.cacheBytes ?? Infinity,
        dedupCapacity: this.plan.dedupCapacity,
        limits: {
          taskBytes: 64 * 1024,
          batchTasks: 100,
          mailboxes: 1000,
          mailboxDepth: 10_000,
          mailboxBytes: 1024 * 1024,
          memoryHighWaterBytes: Infinity,
          ...this.streamTraffic?.limits,
          ...this.options.workload?.limits,
        },
        delivery: {
          maxAttempts: MAX_ATTEMPTS,
          ...BACKOFF,
          maxRunMs: 0,
          setAsideAfter: 3,
          balance: random.chance(0.5) ? 'round-robin' : 'capacity',
        },
        throttles: () => this.options.workload?.throttles ?? plan.throttles,
        abortGraceMs: ABORT_GRACE_MS,
        retention: {
          taskMs: LONG_MS,
          resultMs: LONG_MS,
          deadLetterMs: LONG_MS,
        },
        graceMs: plan.graceMs,
        tickMs: plan.tickMs,
        tickTransitions: 4,
        paceMs: () => (plan.tickMs === 3 ? plan.maintenanceMs / 5 : 0),
        sliceCopies: this.options.slices ? 1 : undefined,
        maintenanceMs: plan.maintenanceMs,
        slotsPerSweep: 50,
        compaction: {
          checkpointBytes: plan.checkpointBytes,
          checkpointShare: 0,
          garbageBytes: plan.garbageBytes,
          copyBytes: 2048,
          partBytes: 400,
          ...(this.offloading && { idleMs: IDLE_MS }),
        },
      },
      session: {
        version: 'sim',
        heartbeatMs: 500,
        timeoutMs: 1600,
        graceMs: plan.graceMs,
        maxWindow: 8,
        maxAttachments: 100,
        maxAgents: 100,
        frameBytes: 1024 * 1024,
        taskBytes: 64 * 1024,
        batchTasks: 100,
      },
    });
  }

  private crash(node: Node): void {
    this.trace(() => `*** ${node.id} crashes`);
    this.check();
    this.killNode(node);
  }

  private killNode(node: Node): void {
    const { random } = this;
    const host = this.hosts.find((one) => one.node === node)!;
    const silent = random.chance(0.2);
    node.kill(() => (silent ? 5000 : random.float() * 20));
    this.faultEnded(node.id);
    this.ledger.left(node.id);
    this.ledger.forgetRecipients();
    host.node = undefined;
    this.lastFaultAt.set(node.id, this.clock.now());
    this.clock.after(this.faultsStopped ? 100 : random.float() * 2000, () => this.boot(host));
  }

  private ended(host: Host, node: Node, error: HubError | undefined): void {
    this.trace(
      () => `*** ${node.id} has ended: ${error ? `${error.code} ${error.message}` : 'as it was told'}`,
    );
    // After a loss of records a broker must stop, because its state is no longer valid.
    const lost = error?.code === 'corrupt' && this.plan.weights['lost tail'] > 0;
    if (error && !lost) this.failure ??= new InvariantViolation(`${node.id} has failed: ${error.message}`);
    if (host.node === node) this.killNode(node);
  }

  private pause(node: Node, ms: number): void {
    if (node.processClock.paused) return;
    this.trace(() => `*** ${node.id} is suspended for ${Math.round(ms)} ms`);
    node.processClock.pause();
    this.pausedAt.set(node, this.clock.now());
    this.lastFaultAt.set(node.id, Infinity);
    this.ledger.forgetRecipients();
    this.clock.after(ms, () => this.wake(node));
  }

  private wake(node: Node): void {
    if (!node.processClock.paused || node.processClock.isDead) return;
    this.trace(() => `*** ${node.id} resumes`);
    node.processClock.resume();
    if (this.clock.now() - (this.pausedAt.get(node) ?? Infinity) > LONG_PAUSE_MS)
      this.resumedAt.set(node, node.processClock.now());
    this.faultEnded(node.id);
    this.ledger.forgetRecipients();
  }

  private stop(node: Node): void {
    if (!node.serves || node.processClock.paused) return;
    const deadlineMs = 200 + this.random.float() * 5000;
    this.trace(() => `*** ${node.id} stops within ${Math.round(deadlineMs)} ms`);
    this.faultEnded(node.id);
    this.ledger.forgetRecipients();
    node.stop(deadlineMs);
  }

  /** Drains a broker, and cancels the drain after a while unless the broker is stopping. */
  private drain(node: Node, ms: number): void {
    if (!node.ready || node.processClock.paused) return;
    this.trace(() => `*** ${node.id} drains for ${Math.round(ms)} ms`);
    this.faultEnded(node.id);
    this.ledger.forgetRecipients();
    node.drain(ms);
    node.processClock.after(ms, () => this.undrain(node));
  }

  private undrain(node: Node): void {
    if (node.stopping || node.broker.phase !== 'draining') return;
    this.trace(() => `*** ${node.id} cancels its drain`);
    this.faultEnded(node.id);
    this.ledger.forgetRecipients();
    node.broker.undrain();
  }

  private partition(ms: number): void {
    const { random, nodes } = this;
    const one = this.someNode();
    const others = nodes.filter((node) => node !== one);
    const other = others[random.below(others.length)];
    if (!one || !other) return;
    const both = random.chance(0.5);
    this.trace(
      () =>
        `*** nothing goes from ${one.id} to ${other.id}${both ? ', nor back,' : ''} for ${Math.round(ms)} ms`,
    );
    this.cutFor(ms, [one.id, other.id], both ? [other.id, one.id] : undefined);
  }

  private cutFor(ms: number, ...ways: (readonly [string, string] | undefined)[]): void {
    const cuts = ways.filter((way) => way !== undefined);
    for (const cut of cuts) this.cuts.add(cut);
    this.applyPartitions();
    for (const id of cuts.flat()) this.lastFaultAt.set(id, Infinity);
    this.ledger.forgetRecipients();
    this.clock.after(ms, () => {
      for (const cut of cuts) this.cuts.delete(cut);
      this.applyPartitions();
      for (const id of cuts.flat()) this.faultEnded(id);
    });
  }

  private applyPartitions(): void {
    this.bus.heal();
    for (const [from, to] of this.cuts) this.bus.cut(from, to, { back: false });
  }

  /** A broker loses its connection to NATS, or a part of it, and may notice or not. */
  private isolate(node: Node, ms: number): void {
    const { random } = this;
    this.lastFaultAt.set(node.id, Infinity);
    this.ledger.forgetRecipients();
    const kind = random.below(4);
    this.trace(
      () =>
        `*** ${node.id} loses ${['NATS', 'NATS, and does not notice', 'the log', 'the bus'][kind]!} for ${Math.round(ms)} ms`,
    );
    if (kind === 0) node.connect(false);
    if (kind === 1 || kind === 2) node.log.isBlackholed = true;
    if (kind === 1 || kind === 3) {
      const others = this.nodes.filter((other) => other !== node).map(({ id }) => id);
      this.cutFor(
        ms,
        [node.id, node.id],
        ...others.flatMap((id) => [[node.id, id] as const, [id, node.id] as const]),
      );
    }
    this.clock.after(ms, () => this.rejoin(node));
  }

  private isolatePartly(node: Node, ms: number): void {
    const { random } = this;
    const kinds = Object.values(PARTIAL_FAULTS);
    const faults = kinds[random.below(kinds.length)]!;
    const fault = faults[random.below(faults.length)]!;
    this.trace(() => `*** ${node.id} has a fault for ${Math.round(ms)} ms: ${JSON.stringify(fault)}`);
    const peers = this.nodes.filter((other) => other !== node);
    this.cutFor(ms, ...beginFault(fault, node, peers));
    for (const faulty of fault.slowsAll ? this.nodes : [node]) {
      this.lastFaultAt.set(faulty.id, Infinity);
      this.clock.after(ms, () => this.rejoin(faulty));
    }
  }

  private rejoin(node: Node): void {
    node.connect(true);
    endFault(node);
    this.faultEnded(node.id);
  }

  private outage(ms: number): void {
    if (this.log.leaderless) return;
    this.trace(() => `*** the servers have no leader for ${Math.round(ms)} ms`);
    this.log.leaderless = true;
    this.store.lostCalls = 1;
    this.markAllFaulty(Infinity);
    this.clock.after(ms, () => this.endOutage());
  }

  private endOutage(): void {
    this.log.leaderless = false;
    this.store.lostCalls = 0;
    this.markAllFaulty(this.clock.now());
  }

  private noise(ms: number): void {
    if (this.noisy) return;
    this.trace(() => `*** messages get lost for ${Math.round(ms)} ms`);
    this.noisy = true;
    this.bus.loss = 0.02 + this.random.float() * 0.1;
    this.markAllFaulty(Infinity);
    this.clock.after(ms, () => this.endNoise());
  }

  private endNoise(): void {
    this.noisy = false;
    this.bus.loss = 0;
    this.markAllFaulty(this.clock.now());
  }

  private makeLate(ms: number): void {
    this.trace(() => `*** documents are late for ${Math.round(ms)} ms`);
    this.late = true;
    this.markAllFaulty(Infinity);
    this.clock.after(ms, () => {
      this.late = false;
      this.markAllFaulty(this.clock.now() + 1500);
    });
  }

  private loseAnswers(ms: number): void {
    this.trace(() => `*** answers of the store get lost for ${Math.round(ms)} ms`);
    this.store.lostAnswers = 0.3;
    this.markAllFaulty(Infinity);
    this.clock.after(ms, () => {
      this.store.lostAnswers = 0;
      this.markAllFaulty(this.clock.now());
    });
  }

  private repeat(ms: number): void {
    this.trace(() => `*** messages come twice for ${Math.round(ms)} ms`);
    this.bus.repeats = 0.02 + this.random.float() * 0.3;
    this.clock.after(ms, () => (this.bus.repeats = 0));
  }

  private readStale(ms: number): void {
    this.trace(() => `*** documents may be read stale for ${Math.round(ms)} ms`);
    this.store.staleReads = 0.5;
    this.clock.after(ms, () => (this.store.staleReads = 0));
  }

  /** Changes the partitions of capabilities, through a broker that may not have the latest rules. */
  private changeRules({ id, ready, processClock, cluster }: Node): void {
    if (!ready || processClock.paused) return;
    const { random } = this;
    const split = CAPABILITIES.filter(() => random.chance(0.7));
    const rules = split.map((taskTypes) => ({
      pool: DEFAULT_POOL,
      taskTypes,
      spread: 1 + random.below(MAX_PARTITIONS),
    }));
    const { version } = cluster.layout().rules;
    this.trace(() => `*** ${id} replaces rules ${version}: ${JSON.stringify(rules)}`);
    this.ledger.scatter(CAPABILITIES.map(capabilityMailbox));
    cluster.place({ version, defaultPool: DEFAULT_POOL, rules }, (error) => {
      if (error) return;
      if (this.replacedRules.has(version))
        throw new InvariantViolation(`rules ${version} were replaced twice`);
      this.replacedRules.add(version);
    });
  }

  /** The NATS servers lose power, and with it their unflushed records. */
  private loseTail(): void {
    const { random, log, shadows } = this;
    const shard = random.below(this.plan.shards);
    const before = log.extent(shard).last;
    log.lose(shard, 1 + random.below(30));
    const { last } = log.extent(shard);
    this.trace(() => `*** shard ${shard} loses its records from ${last + 1} to ${before}`);
    shadows.lose(shard, last);
    const owner = log.lastOwner(shard);
    const epoch = owner ? readOwnerHead(owner.bytes).epoch : { revision: 0, counter: 0 };
    // Whichever broker owns the shard next, this owner may continue for a while with the lost records.
    this.owners[shard] = { by: owner?.by ?? '', ...epoch, fenced: false, sawLostRecords: true };
    this.ledger.lost();
    this.markAllFaulty(Infinity);
    for (const node of this.nodes) {
      node.connect(false);
      this.clock.after(POWER_LOSS_MS, () => this.rejoin(node));
    }
    this.clock.after(POWER_LOSS_MS, () => this.markAllFaulty(this.clock.now()));
  }

  private move(): void {
    const { random, plan } = this;
    const node = this.someNode();
    const target = this.someNode();
    if (!node?.ready || !target?.ready || node.processClock.paused) return;
    const shard = random.below(plan.shards);
    this.trace(() => `*** shard ${shard} is to go to ${target.id}`);
    node.cluster.move(shard, target.id, () => {});
  }

  private skewClock(node: Node): void {
    const skew = (this.random.float() * 2 - 1) * SKEW_MS;
    this.trace(() => `*** the clock of ${node.id} is off by ${Math.round(skew)} ms`);
    node.processClock.skewMs = skew;
    // Its times from before and after the change can't be compared.
    this.resumedAt.delete(node);
    this.pausedAt.delete(node);
    this.faultEnded(node.id);
  }

  private breakConnection(): void {
    const { random } = this;
    const open = this.connections.filter((connection) => connection.open);
    const connection = open[random.below(open.length)];
    if (!connection) return;
    const brokerNoticesMs = random.chance(0.4) ? undefined : random.float() * 60;
    this.trace(() => `*** the connection of ${connection.client} breaks`);
    connection.break(random.float() * 60, brokerNoticesMs);
  }

  private killClient(): void {
    const client = this.clients[this.random.below(this.clients.length)]!;
    this.trace(() => `*** ${client.name} dies`);
    client.die();
  }

  /** Purges or redrives dead letters, as an administrator would. */
  private administer(): void {
    const { random } = this;
    for (const [, owner] of this.serving()) {
      if (!this.isCurrent(owner)) continue;
      const { tasks } = owner.state;
      for (const slot of tasks.slots()) {
        if (tasks.state[slot] !== State.dead || random.chance(0.5)) continue;
        const history = this.historyAt(owner, slot);
        if (!history) continue;
        // An owner that is about to be replaced may never commit the request.
        if (random.chance(0.3)) {
          if (owner.tasks.repairs.purge(slot, this.clock.now())) history.purgeRequested = true;
        } else if (owner.tasks.repairs.redrive(slot, this.clock.now())) this.ledger.redriving(history);
      }
    }
  }

  private historyAt(owner: Owner, slot: number): TaskHistory | undefined {
    const name = owner.state.mailboxes.name(owner.state.tasks.mailbox[slot]!);
    const mailbox = sourceMailbox(name).replace(/~\d+$/, '');
    const { id } = fieldsOf(owner.state, slot);
    return isTrafficId(id) ? this.ledger.find(mailbox, id) : undefined;
  }

  private busDelay(): number {
    const { random, plan } = this;
    if (this.noisy && random.chance(0.2)) return random.float() * 200;
    return random.float() * plan.busMs;
  }

  private faultEnded(id: string): void {
    this.lastFaultAt.set(id, Math.max(this.clock.now(), this.cutOff(id) ? Infinity : 0));
  }

  private cutOff(id: string): boolean {
    for (const [from, to] of this.cuts) if (from === id || to === id) return true;
    const node = this.nodes.find((one) => one.id === id);
    return (
      node !== undefined && (node.processClock.paused || node.log.isBlackholed || node.log.extraDelayMs > 0)
    );
  }

  private markAllFaulty(at: number): void {
    this.ledger.forgetRecipients();
    for (const { id } of this.nodes) if (!this.cutOff(id)) this.lastFaultAt.set(id, at);
    this.lastFaultAt.set('*', at);
  }

  // Invariants of the log

  private stored(by: string, shard: number, sequence: number, subject: Subject, bytes: Uint8Array): void {
    this.shadows.record(shard, sequence, subject, bytes);
    this.offloading?.checkReferences(shard);
    if (subject !== 'owner') return;
    const { epoch, beginsEpoch } = readOwnerHead(bytes);
    const last = this.owners[shard]!;
    if (epoch.revision === last.revision && epoch.counter === last.counter) {
      if (last.by !== by)
        throw new InvariantViolation(`${by} and ${last.by} are both owners of shard ${shard}`);
      return;
    }
    // The log accepts the first record of an epoch from any broker. An outdated epoch is void.
    if (!beginsEpoch)
      throw new InvariantViolation(
        `the log accepted an owner record from ${by} in shard ${shard}, which ${last.by} owns`,
      );
    if (outranks(last, epoch)) {
      last.fenced = true;
      return;
    }
    this.trace(
      () => `    shard ${shard} is ${by}'s from ${sequence} on (${epoch.revision}.${epoch.counter})`,
    );
    const former = this.nodes.find(({ id }) => id === last.by);
    if (former && !last.fenced && !former.broker.shards.at(shard)) this.handedOver(shard, last);
    if (
      !former ||
      last.fenced ||
      last.sawLostRecords === true ||
      former.broker.shards.at(shard)?.log.logWriter.idle === false ||
      former.processClock.paused
    )
      this.ledger.ownerChanged();
    this.movedAt = this.clock.now();
    this.replacedAt.set(epochKey(shard, last), this.movedAt);
    this.owners[shard] = { by, revision: epoch.revision, counter: epoch.counter, fenced: false };
  }

  /** Call before an owner throws. Like a fenced one, it can't write its last leases. */
  ownerFails(shard: number): void {
    this.trace(() => `*** an owner of shard ${shard} fails`);
    this.owners[shard]!.fenced = true;
  }

  /** An owner that gives up a shard voluntarily must have written all leases that it has granted. */
  private handedOver(shard: number, { by, counter }: Ownership): void {
    for (const { lease, session } of this.ledger.held()) {
      if (lease.shard !== shard || lease.epoch !== counter) continue;
      const deliveries = this.shadows.deliveries(shard, lease);
      if (deliveries !== undefined && deliveries < lease.delivery)
        throw new InvariantViolation(
          `${by} handed shard ${shard} over without a lease that it had given to ${session}`,
        );
    }
  }

  private applied(node: Node, shard: number, sequence: number): void {
    if (++this.records % this.plan.compareEvery !== 0) return;
    const owner = node.broker.shards.owner(shard);
    if (owner?.state.sequence === sequence) this.compare(node, owner);
    this.checkClaims(node);
  }

  /** A broker must follow the claim with the latest epoch. */
  private checkClaims({ id, cluster }: Node): void {
    const { peers } = (cluster as unknown as MembershipInternals).detector;
    for (const { claims } of peers.values()) {
      for (const [shard, epoch] of claims) {
        const knownClaim = cluster.claim(shard);
        if (!knownClaim || outranks(epoch, knownClaim.epoch))
          throw new InvariantViolation(
            `${id} knows of an owner of shard ${shard} later than ${knownClaim?.broker}`,
          );
      }
    }
  }

  private compare({ log }: Node, owner: Owner): void {
    const { shard, state } = owner;
    // The next owner may have truncated records that a former one still needs. For the current owner, a truncation
    // counts as soon as it is requested.
    this.shadows.check(shard, state, this.isCurrent(owner) ? log.extent(shard).first : undefined);
    checkRuns(state, this.ledger, this.plan.weights.rules > 0);
  }

  /** Checks the state of all served shards, except where the owner may not know yet that the log has lost records. */
  private check(): void {
    for (const [node, owner] of this.serving()) {
      const sawLostRecords = this.owners[owner.shard]!.sawLostRecords === true;
      if (this.isCurrent(owner) && !node.processClock.paused && !sawLostRecords) this.compare(node, owner);
    }
  }

  private *serving(): Generator<readonly [Node, Owner]> {
    for (const node of this.nodes) for (const owner of node.broker.owners) yield [node, owner];
  }

  private isCurrent(owner: Owner): boolean {
    const { revision, counter } = this.owners[owner.shard]!;
    return owner.currentEpoch.revision === revision && owner.currentEpoch.counter === counter;
  }

  private isVoid({ leaseTable, shard }: Grant): boolean {
    for (const [node, owner] of this.serving()) {
      if (owner.queues.leaseTable !== leaseTable) continue;
      const current = this.isCurrent(owner);
      if (!current && owner.log.logWriter.confirmedAt < (this.resumedAt.get(node) ?? -Infinity))
        throw new InvariantViolation(
          `${node.id} was suspended, and delivers from shard ${shard}, which was taken over`,
        );
      const staleMs =
        this.clock.now() - (this.replacedAt.get(epochKey(shard, owner.currentEpoch)) ?? Infinity);
      if (!current && staleMs > MAX_STALE_MS + this.ledger.skewMs)
        throw new InvariantViolation(
          `${node.id} delivers from shard ${shard}, ${Math.round(staleMs)} ms after it was taken over`,
        );
      return !current;
    }
    throw new InvariantViolation(`shard ${shard} delivers without a serving owner`);
  }

  private mayPresumeLost(gateway: string, shard: number, since: number): boolean {
    return [gateway, this.owners[shard]!.by, '*'].some(
      (id) => (this.lastFaultAt.get(id) ?? 0) + LAG_MS >= since,
    );
  }

  /** Whether all running brokers have been connected to each other since then. Others may have crashed. */
  private wasConnected(since: number): boolean {
    return ['*', ...this.nodes.map(({ id }) => id)].every((id) => (this.lastFaultAt.get(id) ?? 0) < since);
  }

  /** An owner must know all recipients of a broadcast, even right after a takeover. */
  private checkFanOut(audience: Audience): void {
    const since = this.clock.now() - LAG_MS;
    const owners = this.nodes.flatMap(({ broker }) => this.owners.map((_, shard) => broker.shards.at(shard)));
    const owner = owners.find((one) => one?.queues.audience === audience)!;
    if (!this.isCurrent(owner) || !this.wasConnected(since)) return;
    const { shard, state } = owner;
    const { subscriptions } = owner.queues;
    for (const mailbox of this.ledger.attachedAgents(since)) {
      const isInShard = this.nodes[0]!.broker.shardOf(mailbox) === shard;
      if (isInShard && !subscriptions.attachedTo(state.mailboxes.find(mailbox)))
        this.failure ??= new InvariantViolation(`a broadcast in shard ${shard} misses ${mailbox}`);
    }
  }

  private wasFaultFree(since: number): boolean {
    for (const at of this.lastFaultAt.values()) if (at >= since) return false;
    return this.movedAt < since;
  }

  private addClient(name: string, behavior: ClientBehavior): void {
    const streams = this.streamTraffic?.streams;
    const { workload } = this.options;
    if (workload) this.clients.push(workload.createClient(name, behavior, this, streams ?? new Map()));
    else if (streams) this.clients.push(new StreamingClient(name, behavior, this, streams));
    else this.clients.push(new SimClient(name, behavior, this));
  }

  // The environment of clients

  dial(client: SimClient): SimConnection | undefined {
    const { clock, random, plan, ledger } = this;
    const latencyMs = random.chance(0.05) ? plan.latencyMs * 10 : plan.latencyMs;
    const stallMs = random.chance(0.05) ? random.float() * 200 : 0;
    const wanted =
      this.hosts.find(({ name }) => name === client.address) ?? this.hosts[random.below(this.hosts.length)];
    const node = wanted?.node;
    if (!node) return undefined;
    const end: ConnectionOptions = {
      clock,
      random,
      latencyMs,
      stallMs,
      observer: ledger,
      broker: node.id,
      processClock: node.processClock,
    };
    const connection = new SimConnection(client.name, client, end);
    if (!node.accept(connection)) return undefined;
    this.connections = this.connections.filter((one) => one.open);
    this.connections.push(connection);
    return connection;
  }

  get brokers(): Broker[] {
    return this.nodes.filter((node) => node.serves && !node.processClock.paused).map(({ broker }) => broker);
  }

  generateTask(): GeneratedTask {
    return this.traffic.generateTask();
  }

  pick(): TaskHistory | undefined {
    return this.traffic.pick();
  }

  publish(tasks: readonly GeneratedTask[]): void {
    const { random, clock, plan } = this;
    clock.after(random.float() * plan.latencyMs, () => {
      const node = this.someNode();
      if (!node?.ready || node.processClock.paused) return;
      const writer = new ByteWriter(1024);
      const ranges = new Ranges();
      for (const { fields, nonce } of tasks) {
        this.ledger.receivedTask(nonce);
        const start = writer.length;
        writeTask(writer, fields);
        ranges.add(start, writer.length);
      }
      const ack = new BatchAck(tasks.length, ({ refused }) => {
        if (random.chance(0.1)) return;
        clock.after(random.float() * plan.latencyMs, () => {
          tasks.forEach(({ nonce }, index) => {
            const refusal = refused.find((one) => one.index === index);
            this.ledger.answered(nonce, refusal && refusalOf(index, refusal.error));
          });
        });
      });
      node.broker.ingress.publish(writer.take(), ranges, {
        origin: '',
        namespace: '',
        guard: () => undefined,
        requireParent: () => {},
        claimPayload: (_ref, _to, done) => done(undefined),
        ack,
        assigned: () => {},
        recipients: () => {},
      });
    });
  }

  lookUp(history: TaskHistory): void {
    if (this.mayBeAnywhere(history)) return;
    const found = this.currentOwner(history);
    // The owner may not have applied everything that was acknowledged, or may have applied lost records.
    if (!found || this.owners[found.owner.shard]!.sawLostRecords === true) return;
    if (found.owner.state.sequence !== this.log.extent(found.owner.shard).last) return;
    this.ledger.checkLookup(history, this.lookUpAt(found, history));
  }

  /** Whether the partition of a task is unknown, because the rules have changed, or its root has chosen it. */
  private mayBeAnywhere({ scattered, fields }: TaskHistory): boolean {
    return scattered || (this.options.spread !== undefined && fields.parent !== undefined);
  }

  private currentOwner(history: TaskHistory): { node: Node; owner: Owner } | undefined {
    for (const [node, owner] of this.serving()) {
      if (owner.shard === node.broker.shardOf(partitionAt(node, history)) && this.isCurrent(owner))
        return { node, owner };
    }
    return undefined;
  }

  private lookUpAt({ node, owner }: { node: Node; owner: Owner }, history: TaskHistory): LookupResult {
    const { to, id } = history.fields;
    let found: Found | undefined;
    if (this.mayBeAnywhere(history)) {
      const owners = [...this.serving()].map(([, one]) => one);
      for (let partition = 0; partition < MAX_PARTITIONS; partition++)
        found ??= findTaskIn(owners, `${to}~${partition}`, id);
      found ??= findTaskIn(owners, to, id);
    } else found = findTaskIn([owner], partitionAt(node, history), id);
    if (!found) return undefined;
    const { state } = viewTask(node.broker, found, id, to, node.processClock.now(), false);
    return { state: state!, result: this.offloading?.keptResult(found) ?? resultOf(found) };
  }

  // Convergence

  /** Stops all faults, and runs until all tasks have ended. */
  private heal(): void {
    this.trace(() => '*** faults stop');
    this.faultsStopped = true;
    this.streamTraffic?.heal();
    this.endOutage();
    this.endNoise();
    this.late = false;
    this.store.lostAnswers = 0;
    this.store.staleReads = 0;
    this.bus.repeats = 0;
    this.cuts.clear();
    this.applyPartitions();
    for (const node of this.nodes) {
      this.wake(node);
      this.rejoin(node);
      this.undrain(node);
    }
    const all = [...MAILBOXES, ...REPLIES];
    const subscriptions = all.map((mailbox) => ({ mailbox, window: 8, types: [], listener: false }));
    const resultBytes = this.options.fullLogs ? 2000 : 0;
    const idle = { actMs: Infinity, workMs: 5, fails: 0, rejects: 0, releases: 0, stalls: 0, resultBytes };
    this.addClient('last one', { subscriptions, ...idle });
    for (const client of this.clients) {
      if (!client.alive) continue;
      client.finish();
      // Results for a session wait for it as long as it is alive.
      for (const mailbox of REPLIES) {
        if (!client.serves(mailbox)) client.attach({ mailbox, window: 4, types: [], listener: false });
      }
    }
    // A client may take its results one by one.
    const left = (): number => {
      const tasks = [...this.serving()].map(([, { state }]) => state.tasks.count);
      return tasks.length < this.plan.shards ? Infinity : tasks.reduce((sum, count) => sum + count, 0);
    };
    const since = this.clock.now() + this.ledger.skewMs;
    const done = (): boolean => {
      for (const [, owner] of this.serving()) cancelSchedules(owner, this.ledger, since);
      return this.convergenceProblems().next().done === true;
    };
    this.until('all is done', done, CONVERGENCE_MS + (this.plan.stallMs ?? 0), left);
    this.check();
  }

  /** Runs until `done`. The timeout restarts whenever `left` reaches a new minimum. */
  until(what: string, done: () => boolean, timeoutMs = CONVERGENCE_MS, left = () => 0): void {
    let fewest = Infinity;
    let end = 0;
    while (!done()) {
      const now = left();
      if (now < fewest || end === 0) end = this.clock.now() + timeoutMs + this.plan.graceMs;
      fewest = Math.min(fewest, now);
      for (let calls = this.random.below(60); calls >= 0; calls--) this.step();
      if (this.clock.now() > end) {
        throw new InvariantViolation(
          `timed out waiting until ${what}: ${[...this.convergenceProblems()].slice(0, 6).join('; ')}`,
        );
      }
    }
  }

  /** The reasons why the cluster has not converged yet. */
  private *convergenceProblems(): Generator<string> {
    for (const { name, node } of this.hosts) if (!node?.ready) yield `${name} does not serve`;
    for (const client of this.clients) {
      if (!client.isIdle)
        yield `${client.name} (${client.sessionId}) holds ${client.held.size} and waits: ${client.waiting}`;
    }
    for (let shard = 0; shard < this.plan.shards; shard++) yield* this.ownershipProblems(shard);
    for (const [node, owner] of this.serving()) yield* this.unfinished(node, owner);
    for (const node of this.nodes) yield* leaks(node);
  }

  private *ownershipProblems(shard: number): Generator<string> {
    const owners = [...this.serving()].filter(([, owner]) => owner.shard === shard);
    if (owners.length !== 1) yield `shard ${shard} has ${owners.length} owners`;
    for (const [node, owner] of owners) {
      if (!this.isCurrent(owner)) yield `the owner of shard ${shard} does not have the log's latest epoch`;
      for (const { id, cluster } of this.nodes) {
        if (cluster.claim(shard)?.broker !== node.id)
          yield `${id} does not know that ${node.id} serves ${shard}`;
        if (cluster.assigned(shard)?.broker !== node.id) yield `shard ${shard} is not at its assigned broker`;
      }
    }
  }

  private *unfinished(
    { id }: Node,
    { state, shard, log: { logWriter, uncommitted }, queues: { leaseTable, ready } }: Owner,
  ): Generator<string> {
    if (!logWriter.idle) yield `${id} has something to write to shard ${shard}`;
    // Forwarded messages count as received once they are in the log.
    if (state.sequence !== this.log.extent(shard).last)
      yield `${id} has yet to apply the log of shard ${shard}`;
    if (state.records.bytes > 0) yield `shard ${shard} has task records to store`;
    if (state.outbox.size > 0) yield `shard ${shard} has ${state.outbox.size} outbox messages`;
    for (const slot of state.tasks.slots()) {
      if (state.tasks.state[slot] === State.dead) continue;
      const mailbox = state.mailboxes.name(state.tasks.mailbox[slot]!);
      const holder = leaseTable.holderOf(slot);
      const where = state.tasks.state[slot] === State.leased ? `leased by ${holder}` : 'queued';
      yield (
        `${shard}/${state.tasks.order[slot]}/${state.tasks.tag[slot]} in ${mailbox} is ${where} at ${id} ` +
        `(decided ${uncommitted.transition[slot]}, ready ${ready.has(slot)}, kind ${state.tasks.kind[slot]})`
      );
    }
  }

  /** Checks the guarantees for every task that was ever published. */
  private checkOutcomes(): void {
    const { ledger } = this;
    for (const name of ledger.trustedLeases())
      throw new InvariantViolation(`${name} is still leased after all tasks have ended`);
    for (const history of ledger.histories.values()) {
      if (history.fields.to === '*') ledger.closeBroadcast(history);
      if (history.id === '' || history.fields.to === '*') continue;
      const owner = this.currentOwner(history);
      if (!owner) throw new InvariantViolation(`no broker serves the shard of ${history.fields.to}`);
      ledger.close(history, this.lookUpAt(owner, history));
    }
  }

  /** Checks that the records of ended tasks are removed from the logs. */
  private checkCompaction(): void {
    const { plan } = this;
    const short = (): boolean =>
      [...this.serving()].every(([, { shard, state }]) => {
        const known = 17 * state.dedup.size + 100 * state.pendingReplies.size;
        const live = state.liveBytes + known + plan.garbageBytes + plan.checkpointBytes;
        return this.log.extent(shard).bytes < 4 * live + 8192;
      });
    this.until('the logs are short', short, COMPACTION_MS);
  }

  /** Checks the events of every task that streams or has steps. */
  private checkStreams(): void {
    for (const isChecked of [this.streamTraffic?.close(), this.options.workload?.closeStreams?.()])
      if (isChecked) this.until('all streams are read and all calls are answered', isChecked);
  }

  private checkOffloading(): void {
    const { offloading, streamTraffic } = this;
    if (!offloading) return;
    // Their heartbeats would take most of the time.
    for (const client of this.clients) client.die(0);
    offloading.checkCleanup((...args) => this.until(...args));
    offloading.checkRecords(streamTraffic?.store.values() ?? []);
    this.check();
  }

  // Helpers

  private loggerOf(id: string): Logger {
    const log = (fields: object, message: string): void =>
      this.trace(() => `    ${id}: ${message} ${describe(fields)}`);
    const error = (fields: object, message: string): void => {
      log(fields, message);
      if (message.includes('skipped'))
        this.failure ??= new InvariantViolation(`${message} ${describe(fields)}`);
    };
    const logger: Logger = { debug: log, info: log, warn: log, error, child: () => logger };
    return logger;
  }

  trace(line: () => string): void {
    this.options.trace?.(`${(this.clock.now() - 1_000_000_000_000).toFixed(3).padStart(9)} ${line()}`);
  }
}

function epochKey(shard: number, { revision, counter }: Epoch): string {
  return `${shard}/${revision}.${counter}`;
}

/** The mailbox or partition of a task, under the placement rules that the broker has. */
function partitionAt({ broker: { shardMap, log } }: Node, { fields }: TaskHistory): string {
  const keys = { ...NO_KEYS, serialKey: fields.serialKey ?? '', affinityKey: fields.affinityKey ?? '' };
  return partitionOfTask(shardMap, idKey(log.generation), {
    mailbox: fields.to,
    id: scheduleOf(fields.id),
    keys,
  });
}

/** The private state of `Membership`, for checks only. */
interface MembershipInternals {
  readonly detector: { readonly peers: ReadonlyMap<string, { readonly claims: ReadonlyMap<number, Epoch> }> };
}

/** Internals of a relay, for checks only. */
interface RelayInternals {
  readonly endedSessions: ReadonlyMap<number, ReadonlyMap<string, unknown>>;
  readonly sessions: ReadonlyMap<
    string,
    { readonly leases: RelayedLeases; readonly copies: ReadonlyMap<number, unknown> }
  >;
}

/** The state of ended leases and settlements that a broker has leaked. */
function* leaks(node: Node): Generator<string> {
  for (const session of node.sessions()) {
    if (session.inFlightLeases !== 0)
      yield `${session.id} at ${node.id} counts ${session.inFlightLeases} leases`;
  }
  const { relay } = node.broker;
  const { size } = relay.settlements;
  if (size > 0) yield `${node.id} waits for the answer to ${size} settlements`;
  const { endedSessions, sessions } = relay as unknown as RelayInternals;
  for (const [shard, left] of endedSessions)
    if (left.size > 0) yield `${node.id} has ${left.size} unreported ended sessions for shard ${shard}`;
  for (const [session, { leases, copies }] of sessions) {
    if (leases.shards.size > 0) yield `${node.id} keeps leases of ${session}`;
    if (copies.size > 0) yield `${node.id} keeps copies of ${session}`;
  }
}

function describe(fields: object): string {
  return Object.entries(fields)
    .map(([name, value]) => `${name}=${value instanceof Error ? value.message : String(value)}`)
    .join(' ');
}
