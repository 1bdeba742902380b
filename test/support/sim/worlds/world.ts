import type { Broker } from '../../../../src/broker/broker.ts';
import type { BrokerLimits } from '../../../../src/broker/broker-options.ts';
import { fieldsOf } from '../../../../src/broker/owner/base/task-fields.ts';
import { findTaskIn, resultOf, viewTask } from '../../../../src/broker/tasks/views.ts';
import { BatchAck } from '../../../../src/broker/ingress/batch-ack.ts';
import type { Owner } from '../../../../src/broker/owner/owner.ts';
import { SubtaskResults } from '../../../../src/broker/owner/tasks/subtask-results.ts';
import { sourceMailbox } from '../../../../src/core/mailbox-name.ts';
import { State } from '../../../../src/core/shard/task-table.ts';
import { Throttles } from '../../../../src/core/throttles.ts';
import { FileLog } from '../../../../src/log/file/file-log.ts';
import type { Durability, Log, Subject } from '../../../../src/log/log.ts';
import { DURABILITY } from '../../../../src/log/log.ts';
import { MemoryLog } from '../../../../src/log/memory.ts';
import type { Clock } from '../../../../src/std/clock.ts';
import type { HubError } from '../../../../src/std/errors.ts';
import type { Logger } from '../../../../src/std/logger.ts';
import { ByteWriter } from '../../../../src/wire/codec/bytes.ts';
import { Ranges } from '../../../../src/wire/native/frames/client-frame.ts';
import { refusalOf } from '../../../../src/wire/native/status.ts';
import { writeTask } from '../../../../src/wire/native/tasks/task.ts';
import { VirtualClock } from '../../clock.ts';
import { SeededRandom } from '../../random.ts';
import type { Remove } from '../bugs/planted.ts';
import { replace } from '../bugs/planted.ts';
import { SimStorage } from '../fakes/sim-storage.ts';
import type { ClientBehavior, ClientEnvironment, GeneratedTask } from '../traffic/client.ts';
import { SimClient } from '../traffic/client.ts';
import { type ConnectionOptions, SimConnection } from '../fakes/connection.ts';
import { watchGrants } from '../checkers/grants.ts';
import type { LookupResult, TaskHistory } from '../checkers/ledger.ts';
import { InvariantViolation, Ledger, SINGLE_BROKER } from '../checkers/ledger.ts';
import { Offloading } from '../offloading.ts';
import type { ProcessClock } from '../fakes/process-clock.ts';
import type { Plan } from './plan.ts';
import { draw } from './plan.ts';
import type { ProcessOptions } from '../process.ts';
import { Process } from '../process.ts';
import type { SimRecordStore } from '../fakes/record-store.ts';
import { cancelSchedules, checkRuns } from '../checkers/schedule-checks.ts';
import type { ObserveShard, Tap } from '../checkers/shadows.ts';
import { observeAll, Shadows } from '../checkers/shadows.ts';
import type { StreamHistory } from '../checkers/stream-history.ts';
import type { StreamEnvironment } from '../traffic/stream-environment.ts';
import { StreamTraffic } from '../traffic/stream-traffic.ts';
import { StreamingClient } from '../traffic/streaming-client.ts';
import { MAILBOXES, REPLIES, Traffic } from '../traffic/traffic.ts';

const MAX_ATTEMPTS = 3;
const BACKOFF = { backoffInitialMs: 10, backoffMaxMs: 60 };
const DEDUP_CAPACITY = 65_536;
const GENERATION = '0123456789abcdef0123456789abcdef';
const LONG_MS = 3_600_000;
/** The virtual time in which a simulation without faults must converge. */
const CONVERGENCE_MS = 15_000;

/** How long an aborted handler keeps its serial key and its throttle's slot, in milliseconds. */
export const ABORT_GRACE_MS = 50;

/** In a world that offloads, idle shards and logs shrink after this time, in milliseconds. */
export const IDLE_MS = 50;

/** How far the clock may be off, in milliseconds. */
const SKEW_MS = 300;

/** More callbacks than this at one instant count as a livelock. */
const MAX_CALLS_PER_INSTANT = 50_000;

/** What a simulation of one feature adds to a world. */
export interface Workload {
  readonly limits: Partial<BrokerLimits>;
  readonly throttles: Throttles;
  readonly store: SimRecordStore;
  readonly observe: ObserveShard;
  /** Reads the events of its tasks once more, when all have ended. The result says whether they are checked. */
  readonly closeStreams?: () => () => boolean;
  readonly createClient: (
    name: string,
    behavior: ClientBehavior,
    world: ClientEnvironment,
    streams: ReadonlyMap<string, StreamHistory>,
  ) => SimClient;
}

/** Options that a seed does not decide. */
export interface WorldOptions {
  /** Gets a line for everything that happens. */
  readonly trace?: (line: string) => void;
  /** Whether some tasks stream their output and ask questions. */
  readonly streams?: boolean;
  /** Whether many tasks are broadcasts, and each of their copies is a slice. */
  readonly slices?: boolean;
  /** Whether most tasks have serial, fairness or affinity keys. Such a world must run in `watchKeys`. */
  readonly keys?: boolean;
  /** Whether the cache is tiny and most contents are large, so that they are offloaded. */
  readonly offloading?: boolean;
  /** Whether some tasks are schedules. Default: false for one broker; in a cluster the seed decides. */
  readonly repeats?: boolean;
  /** The limit of the log, in a cluster for each shard, in bytes. Default: no simulation reaches it. */
  readonly maxLogBytes?: number;
  /** The time at which the world begins, in Unix milliseconds. */
  readonly startMs?: number;
  readonly workload?: Workload;
  /** Called after each step, with all owners that serve. */
  readonly stepped?: (owners: readonly Owner[]) => void;
}

/** A deterministic simulation of one broker with its disk, its clients and faults. */
export class World implements StreamEnvironment, Tap {
  readonly clock: VirtualClock;
  readonly random: SeededRandom;
  readonly ledger: Ledger;
  readonly plan: Plan;
  faultsStopped = false;
  immediate = true;
  /** When the owners of the shards that are not served yet have failed, by shard. */
  private readonly failedAt = new Map<number, number>();
  private readonly options: WorldOptions;
  private readonly disk: SimStorage;
  private readonly memory: MemoryLog | undefined;
  readonly offloading: Offloading | undefined;
  private readonly shadows: Shadows;
  private readonly clients: SimClient[] = [];
  private connections: SimConnection[] = [];
  private process: Process | undefined;
  private readonly traffic: Traffic;
  private readonly streamTraffic: StreamTraffic | undefined;
  private records = 0;
  /** Number of callbacks at the current instant. */
  private calls = 0;
  private failure: Error | undefined;

  /** @param overrides replaces parts of the plan */
  constructor(seed: number, options: WorldOptions = {}, overrides: Partial<Plan> = {}) {
    this.options = options;
    this.random = new SeededRandom(seed);
    const { random } = this;
    this.plan = { ...draw(random), ...overrides };
    const { plan } = this;
    this.clock = new VirtualClock({ random: () => random.float() });
    const { clock } = this;
    if (options.startMs) clock.advance(options.startMs - clock.now());
    this.disk = new SimStorage(clock, random, {
      delayMs: () => (plan.diskMs === 0 || random.chance(0.3) ? 0 : random.float() * plan.diskMs),
    });
    if (plan.log === 'memory')
      this.memory = new MemoryLog({ clock, shards: plan.shards, maxBytes: options.maxLogBytes ?? Infinity });
    if (options.offloading) this.offloading = new Offloading(this, 1);
    this.shadows = new Shadows(
      plan.shards,
      DEDUP_CAPACITY,
      observeAll(this.offloading?.observe, options.workload?.observe),
      this.memory?.generation ?? GENERATION,
    );
    this.ledger = new Ledger({
      clock,
      maxAttempts: MAX_ATTEMPTS,
      ...BACKOFF,
      shortRetention: plan.shortRetention,
      durability: DURABILITY.indexOf(this.durability) + 1,
      cluster: { ...SINGLE_BROKER, skewMs: plan.clock > 0 ? 2 * SKEW_MS : 0 },
      trace: (line) => this.trace(line),
    });
    const { slices, keys, offloading, repeats = false } = options;
    this.traffic = new Traffic({
      clock,
      random,
      ledger: this.ledger,
      slowdown: 1,
      slices,
      keys,
      offloading,
      repeats,
    });
    if (options.streams)
      this.streamTraffic = new StreamTraffic(this, this.traffic, 1, options.maxLogBytes !== undefined);
    this.trace(() => JSON.stringify(plan));
    this.boot();
    for (let index = 0; index < plan.clients; index++) {
      this.addClient(`client ${index}`, this.traffic.drawBehavior());
    }
  }

  private get durability(): Durability {
    if (this.plan.log === 'memory') return 'memory';
    return this.plan.sync === 'always' ? 'synced' : 'stored';
  }

  /** Runs the simulation, from the first publish to the last check. @throws InvariantViolation */
  run(): void {
    watchGrants((decision) => this.ledger.granted(decision), undefined, this.offloading?.written);
    const remove = hastenRechecks();
    try {
      this.injectFaults();
      this.heal();
      this.checkOutcomes();
      this.checkCompaction();
      this.checkStreams();
      this.checkOffloading();
    } finally {
      remove();
    }
  }

  // Fault injection

  private injectFaults(): void {
    const { plan, random } = this;
    for (let step = 0; step < plan.steps; step++) {
      this.step();
      const chance = random.float();
      let threshold = 0;
      const happens = (probability: number): boolean =>
        chance >= threshold && chance < (threshold += probability);
      if (happens(plan.crash)) this.crash();
      else if (happens(plan.stop)) this.process?.stop(random.below(200));
      else if (happens(plan.cut)) this.breakConnection();
      else if (happens(plan.die)) this.killClient();
      else if (happens(plan.diskFailure)) this.failDisk();
      else if (happens(plan.admin)) this.administer();
      else if (happens(plan.clock)) this.skewClock();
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
    for (const [shard, failedAt] of this.failedAt) {
      if (!this.owners.some((owner) => owner.shard === shard && owner.serving)) continue;
      this.failedAt.delete(shard);
      this.ledger.ownerRecovered(shard, failedAt);
    }
    this.options.stepped?.(this.owners);
  }

  /** The process dies, or the power fails. Another process starts a while later. */
  private crash(): void {
    const power = this.plan.sync === 'always' && this.random.chance(0.5);
    this.trace(() => (power ? '*** the power fails' : '*** the broker dies'));
    this.killProcess(power);
    this.bootLater();
  }

  private killProcess(power: boolean): void {
    const { process, random } = this;
    if (!process) return;
    this.check();
    process.kill(() => random.float() * 20);
    if (power) this.disk.crash();
    else this.disk.kill();
    this.process = undefined;
    this.ledger.restarted();
  }

  /** Call before an owner throws. The log may lack its last leases. */
  ownerFails(shard: number): void {
    this.trace(() => `*** the owner of shard ${shard} fails`);
    this.ledger.ownerChanged();
    if (!this.failedAt.has(shard)) this.failedAt.set(shard, this.clock.now());
    // Until the next owner serves, the frames of clients wait in the relay.
    this.immediate = false;
  }

  private bootLater(): void {
    this.clock.after(this.random.float() * 30, () => this.boot());
  }

  private boot(): void {
    if (this.process) return;
    const { plan, clock, random } = this;
    this.trace(() => '*** the broker starts');
    const kept = plan.shortRetention ? 200 + random.below(400) : LONG_MS;
    const options: ProcessOptions = {
      clock,
      random,
      logger: this.logger,
      tap: this,
      history: (processClock) => (this.streamTraffic ?? this.options.workload)?.store.open(processClock),
      blobs: this.offloading?.blobs,
      broker: {
        cacheBytes: this.offloading?.cacheBytes ?? Infinity,
        limits: {
          taskBytes: 64 * 1024,
          batchTasks: 100,
          mailboxes: 1000,
          mailboxDepth: plan.mailboxDepth,
          mailboxBytes: 1024 * 1024,
          memoryHighWaterBytes: 1,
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
        throttles: () => this.options.workload?.throttles ?? Throttles.none,
        abortGraceMs: ABORT_GRACE_MS,
        retention: {
          taskMs: kept,
          resultMs: kept,
          deadLetterMs: kept,
          restoreMs: kept,
        },
        graceMs: plan.graceMs,
        tickMs: plan.tickMs,
        tickTransitions: 4,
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
        heartbeatMs: 40,
        timeoutMs: 130,
        graceMs: plan.graceMs,
        maxWindow: 8,
        maxAttachments: 100,
        maxAgents: 100,
        frameBytes: 1024 * 1024,
        taskBytes: 64 * 1024,
        batchTasks: 100,
      },
      open: (processClock, done) => this.openLog(processClock, done),
      // Broadcasts of a former process wait until all sessions may have reconnected, which is checked at this interval.
      ready: (processClock) => {
        processClock.after(plan.graceMs, () => this.ledger.sessionsBack());
        processClock.after(2 * plan.graceMs, () => this.ledger.fannedOut());
      },
      ended: (error) => this.processEnded(error),
    };
    this.process = new Process(options);
  }

  private openLog(
    processClock: ProcessClock,
    done: (error: HubError | undefined, log: Log | undefined) => void,
  ): void {
    const { plan, memory } = this;
    if (memory) return done(undefined, memory);
    FileLog.recover(
      {
        storage: this.disk,
        clock: processClock,
        logger: this.logger,
        shards: plan.shards,
        generation: GENERATION,
        sync: plan.sync,
        syncIntervalMs: 20,
        segmentBytes: plan.segmentBytes,
        maxBytes: this.options.maxLogBytes ?? Infinity,
        ...(this.offloading && { idleMs: IDLE_MS }),
      },
      done,
    );
  }

  private processEnded(error: HubError | undefined): void {
    this.trace(() => `*** the broker has ended: ${error ? error.message : 'as it was told'}`);
    if (error?.code === 'corrupt') throw new InvariantViolation(`the log is damaged: ${error.message}`);
    this.killProcess(false);
    this.bootLater();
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

  /** Sets the wall clock of the broker's machine forward or back. */
  private skewClock(): void {
    const { process, random } = this;
    const skew = (random.float() * 2 - 1) * SKEW_MS;
    if (!process) return;
    this.trace(() => `*** the clock is off by ${Math.round(skew)} ms`);
    process.processClock.skewMs = skew;
  }

  private failDisk(): void {
    const { random } = this;
    if (!this.process?.ready) return;
    const kind = random.below(4);
    const [operation, code] = (
      [
        ['write', 'ENOSPC'],
        ['create', 'ENOSPC'],
        ['write', 'EIO'],
        ['sync', 'EIO'],
      ] as const
    )[kind]!;
    this.trace(() => `*** the next ${operation} fails with ${code}`);
    this.disk.failNext(operation, code);
  }

  /** Purges or redrives dead letters, as an administrator would. */
  private administer(): void {
    const { random } = this;
    if (!this.process?.ready) return;
    for (const owner of this.owners) {
      const { tasks } = owner.state;
      for (const slot of tasks.slots()) {
        if (tasks.state[slot] !== State.dead || random.chance(0.5)) continue;
        const history = this.historyAt(owner, slot);
        if (!history) continue;
        if (random.chance(0.3)) {
          if (owner.tasks.repairs.purge(slot, this.clock.now())) history.purgeRequested = true;
        } else if (owner.tasks.repairs.redrive(slot, this.clock.now())) this.ledger.redriving(history);
      }
    }
  }

  private historyAt(owner: Owner, slot: number): TaskHistory | undefined {
    const mailbox = sourceMailbox(owner.state.mailboxes.name(owner.state.tasks.mailbox[slot]!));
    const { id } = fieldsOf(owner.state, slot);
    return id.startsWith('t') ? this.ledger.find(mailbox, id) : undefined;
  }

  // Invariants of the log

  record(shard: number, sequence: number, subject: Subject, bytes: Uint8Array): void {
    this.shadows.record(shard, sequence, subject, bytes);
    this.offloading?.checkReferences(shard);
  }

  applied(shard: number): void {
    if (++this.records % this.plan.compareEvery !== 0) return;
    const owner = this.process?.broker?.shards.owner(shard);
    if (owner) this.compare(owner);
  }

  caughtUp(shard: number): void {
    this.shadows.check(shard, this.process!.broker!.shards.at(shard)!.state);
  }

  appendFault(): { ms: number; lost: boolean } {
    const { random, plan } = this;
    if (this.faultsStopped || !random.chance(plan.delayedAppend)) return { ms: 0, lost: false };
    return { ms: random.float() * (random.chance(0.2) ? 1000 : 100), lost: random.chance(0.3) };
  }

  /** Checks the state of all shards that are served. */
  private check(): void {
    for (const owner of this.owners) if (owner.serving) this.compare(owner);
  }

  private compare({ shard, state }: Owner): void {
    this.shadows.check(shard, state, this.process!.log!.extent(shard).first);
    checkRuns(state, this.ledger, false);
  }

  private get owners(): readonly Owner[] {
    return this.process?.broker?.owners ?? [];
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
    const { process } = this;
    if (!process) return undefined;
    const { processClock } = process;
    const end: ConnectionOptions = {
      clock,
      random,
      latencyMs,
      stallMs,
      observer: ledger,
      broker: 'sim',
      processClock,
    };
    const connection = new SimConnection(client.name, client, end);
    if (!process.accept(connection)) return undefined;
    this.connections = this.connections.filter((one) => one.open);
    this.connections.push(connection);
    return connection;
  }

  get brokers(): Broker[] {
    return this.process?.ready ? [this.process.broker!] : [];
  }

  generateTask(): GeneratedTask {
    return this.traffic.generateTask();
  }

  pick(): TaskHistory | undefined {
    return this.traffic.pick();
  }

  publish(tasks: readonly GeneratedTask[]): void {
    this.call((answer) => {
      const writer = new ByteWriter(1024);
      const ranges = new Ranges();
      for (const { fields, nonce } of tasks) {
        this.ledger.receivedTask(nonce);
        const start = writer.length;
        writeTask(writer, fields);
        ranges.add(start, writer.length);
      }
      const ack = new BatchAck(tasks.length, ({ refused }) =>
        answer(() => {
          tasks.forEach(({ nonce }, index) => {
            const refusal = refused.find((one) => one.index === index);
            this.ledger.answered(nonce, refusal && refusalOf(index, refusal.error));
          });
        }),
      );
      this.process!.broker!.ingress.publish(writer.take(), ranges, {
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
    this.call(() => {
      this.ledger.checkLookup(history, this.lookUpAt(this.process!.broker!, history));
    });
  }

  private lookUpAt(broker: Broker, { fields: { to, id } }: TaskHistory): LookupResult {
    const found = findTaskIn([broker.servedHere(to)], to, id);
    if (!found) return undefined;
    const { state } = viewTask(broker, found, id, to, this.clock.now(), false);
    return { state: state!, result: this.offloading?.keptResult(found) ?? resultOf(found) };
  }

  /** A unary call. The request and its response take some time, or get lost. */
  private call(run: (answer: (then: () => void) => void) => void): void {
    const { random, clock, plan } = this;
    clock.after(random.float() * plan.latencyMs, () => {
      const { process } = this;
      if (!process?.ready) return;
      run((then) => {
        if (random.chance(0.1)) return;
        clock.after(random.float() * plan.latencyMs, then);
      });
    });
  }

  // Convergence

  /** Stops all faults, and runs until all tasks have ended. */
  private heal(): void {
    this.trace(() => '*** faults stop');
    this.faultsStopped = true;
    this.streamTraffic?.heal();
    this.until('the broker serves', () => this.process?.ready === true);
    const all = [...MAILBOXES, ...REPLIES];
    const subscriptions = all.map((mailbox) => ({ mailbox, window: 8, types: [], listener: false }));
    const idle = { actMs: Infinity, workMs: 5, fails: 0, rejects: 0, releases: 0, stalls: 0 };
    this.addClient('last one', { subscriptions, ...idle });
    for (const client of this.clients) {
      if (!client.alive) continue;
      client.finish();
      // Results for a session wait for it as long as it is alive.
      for (const mailbox of REPLIES) {
        if (!client.serves(mailbox)) client.attach({ mailbox, window: 4, types: [], listener: false });
      }
    }
    const since = this.clock.now() + this.ledger.skewMs;
    this.until('all is done', () => {
      for (const owner of this.owners) cancelSchedules(owner, this.ledger, since);
      return this.hasConverged();
    });
    this.check();
  }

  private hasConverged(): boolean {
    if (!this.process?.ready || !this.clients.every((client) => client.isIdle)) return false;
    return this.owners.every(({ state, log: { logWriter } }) => {
      if (!logWriter.idle || state.outbox.size > 0 || state.records.bytes > 0) return false;
      for (const slot of state.tasks.slots()) if (state.tasks.state[slot] !== State.dead) return false;
      return true;
    });
  }

  /** Runs until `done`. @throws InvariantViolation after the timeout */
  until(what: string, done: () => boolean, timeoutMs = CONVERGENCE_MS): void {
    const end = this.clock.now() + timeoutMs;
    while (!done()) {
      for (let calls = this.random.below(30); calls >= 0; calls--) this.step();
      if (this.clock.now() > end)
        throw new InvariantViolation(`timed out waiting until ${what}: ${this.convergenceProblems()}`);
    }
  }

  private convergenceProblems(): string {
    const why: string[] = [];
    if (!this.process?.ready) why.push('the broker does not serve');
    for (const client of this.clients) {
      if (!client.isIdle)
        why.push(
          `${client.name} (${client.sessionId}) holds ${client.held.size} and waits: ${client.waiting}`,
        );
    }
    for (const owner of this.owners) {
      const { state, shard } = owner;
      const { logWriter } = owner.log;
      if (!logWriter.idle) why.push(`shard ${shard} has something to write`);
      if (state.records.bytes > 0) why.push(`shard ${shard} has task records to store`);
      if (state.outbox.size > 0) why.push(`shard ${shard} has ${state.outbox.size} outbox messages`);
      for (const slot of state.tasks.slots()) {
        if (state.tasks.state[slot] === State.dead) continue;
        const mailbox = state.mailboxes.name(state.tasks.mailbox[slot]!);
        why.push(
          `${shard}/${state.tasks.order[slot]}/${state.tasks.tag[slot]} in ${mailbox} is ${state.tasks.state[slot] === State.leased ? `leased by ${owner.queues.leaseTable.holderOf(slot)}` : 'queued'} (decided ${owner.log.uncommitted.transition[slot]}, ready ${owner.queues.ready.has(slot)}, kind ${state.tasks.kind[slot]})`,
        );
      }
    }
    return why.slice(0, 6).join('; ');
  }

  /** Checks the guarantees for every task that was ever published. */
  private checkOutcomes(): void {
    const { ledger, process } = this;
    const broker = process!.broker!;
    for (const name of ledger.trustedLeases())
      throw new InvariantViolation(`${name} is still leased after all tasks have ended`);
    for (const session of process!.sessions()) {
      const { inFlightLeases: left } = session;
      if (left !== 0)
        throw new InvariantViolation(`${session.id} counts ${left} leases after all tasks have ended`);
    }
    for (const history of ledger.histories.values()) {
      if (history.fields.to === '*') ledger.closeBroadcast(history);
      if (history.id === '' || history.fields.to === '*') continue;
      ledger.close(history, this.lookUpAt(broker, history));
    }
  }

  /** Checks that neither dead letters nor the records of ended tasks stay forever. */
  private checkCompaction(): void {
    const { plan } = this;
    if (plan.shortRetention) {
      this.until('nothing is left', () => this.owners.every(({ state }) => state.tasks.count === 0));
    }
    this.until('all duplicates are dropped', () =>
      this.owners.every(({ state }) => state.undropped.size === 0),
    );
    this.until('the log is short', () =>
      this.owners.every(({ shard, state }) => {
        const live = state.liveBytes + 17 * state.dedup.size + plan.garbageBytes + plan.checkpointBytes;
        return this.process!.log!.extent(shard).bytes < 4 * live + 4096;
      }),
    );
    this.killProcess(false);
    this.bootLater();
    this.until('the broker serves again', () => this.hasConverged());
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

  private get logger(): Logger {
    const log = (fields: object, message: string): void =>
      this.trace(() => `    ${message} ${describe(fields)}`);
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

/** Retention asks once a minute whether a parent still needs a result. Here it asks five times a second. */
function hastenRechecks(): Remove {
  return replace<{ clock: Clock; checkedSince: number }>(SubtaskResults, 'run', (results, original) => {
    if (results.clock.elapsed() - results.checkedSince >= 200) results.checkedSince = -Infinity;
    return original();
  });
}

function describe(fields: object): string {
  return Object.entries(fields)
    .map(
      ([name, value]) => `${name}=${value instanceof Error ? (value.stack ?? value.message) : String(value)}`,
    )
    .join(' ');
}
