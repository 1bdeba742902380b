import type { Broker } from '../../../../src/broker/broker.ts';
import { ShardScrubs } from '../../../../src/broker/erasure/shard-scrubs.ts';
import { ShardSweeps } from '../../../../src/broker/erasure/shard-sweeps.ts';
import { NO_LISTENER } from '../../../../src/broker/owner/log/state-listener.ts';
import { blobOf } from '../../../../src/broker/owner/offload/pack-name.ts';
import { bodyOf, entryOf, fieldsOf } from '../../../../src/broker/owner/base/task-fields.ts';
import { digestList } from '../../../../src/core/erasure/digest.ts';
import type { ScrubStatus } from '../../../../src/core/erasure/scrub.ts';
import type { HashedSelector } from '../../../../src/core/erasure/selector.ts';
import { hashSelector } from '../../../../src/core/erasure/selector.ts';
import type { Findings, Sweep, SweepPage } from '../../../../src/core/erasure/sweep.ts';
import { Sweeper } from '../../../../src/core/erasure/sweeper.ts';
import { DEFAULT_POOL } from '../../../../src/core/placement/pools.ts';
import { rangesOf } from '../../../../src/core/shard/packs.ts';
import type { ShardState } from '../../../../src/core/shard/state.ts';
import { Kind } from '../../../../src/core/shard/task-table.ts';
import type { Done } from '../../../../src/std/done.ts';
import { silent } from '../../../../src/std/logger.ts';
import { itemOfRecord } from '../../../../src/wire/erasure/items.ts';
import { isErasedResult } from '../../../../src/wire/native/tasks/result.ts';
import { snapshotOf } from '../../../../src/wire/records/task-snapshot.ts';
import { VirtualClock } from '../../clock.ts';
import { SeededRandom } from '../../random.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import { Shadows } from '../checkers/shadows.ts';
import { SimBlobStore } from '../fakes/blob-store.ts';
import { SimRecordStore } from '../fakes/record-store.ts';
import { ReplicatedLog } from '../fakes/replicated-log.ts';
import { SimBus } from '../fakes/sim-bus.ts';
import { SimStore } from '../fakes/sim-store.ts';
import { Node } from '../node.ts';
import { smallBroker } from '../process.ts';
import type { ErasureEnvironment } from '../traffic/erasure-traffic.ts';
import { ErasureTraffic, MARKER } from '../traffic/erasure-traffic.ts';
import { agePacks } from './offload-worlds.ts';

const SHARDS = 3;
const DEDUP_CAPACITY = 65_536;
const STEP_MS = 40;
/** The virtual time that each phase may take, in milliseconds. */
const PHASE_MS = 120_000;
/** Without a checkpoint or a copy that is worth it, only a scrub removes anything from the log. */
const NO_COMPACTION = { checkpointBytes: Infinity, garbageBytes: Infinity };
const COMPACTION = { checkpointBytes: 8192, checkpointShare: 0, garbageBytes: 8192 };

/** A broker process with its part in erasures. */
interface Host {
  readonly node: Node;
  readonly sweeps: ShardSweeps;
  readonly scrubs: ShardScrubs;
  /** Its writes of task records that have not ended. */
  readonly puts: Set<object>;
}

/**
 * A cluster with crashes, failovers, handovers and changing placement rules, in which the tasks of one user are erased. The
 * world plays the part of the job, and calls any broker.
 */
export class ErasureWorld implements ErasureEnvironment {
  readonly clock: VirtualClock;
  readonly random: SeededRandom;
  readonly trace: (line: string) => void;
  private readonly plan;
  private readonly bus: SimBus;
  private readonly store: SimStore;
  private readonly log: ReplicatedLog;
  private readonly blobs: SimBlobStore;
  private readonly records: SimRecordStore;
  private readonly shadows: Shadows;
  /** The reference states, by shard. */
  private readonly states: ShardState[] = [];
  private readonly traffic: ErasureTraffic;
  private readonly selector: HashedSelector;
  private readonly recorded = new Set<string>();
  private hosts: Host[] = [];
  private starts = 0;
  private faultsLeft = 0;
  private maySuspend: boolean;
  private violation: InvariantViolation | undefined;

  constructor(seed: number, trace: (line: string) => void = () => {}) {
    const random = (this.random = new SeededRandom(seed));
    const clock = (this.clock = new VirtualClock({ random: () => random.float() }));
    const pick = <T>(...list: readonly T[]): T => list[random.below(list.length)]!;
    const plan = (this.plan = {
      brokers: pick(1, 2, 3),
      selectsBy: pick('header', 'header', 'conversation' as const),
      logMs: pick(2, 20),
      storeMs: pick(5, 200),
      cacheBytes: pick(4096, 32_768, Infinity),
      compaction: pick(NO_COMPACTION, COMPACTION),
      suspends: random.chance(0.4),
      /** The digests in one sweep. */
      digests: pick(40, 50_000),
    });
    this.trace = (line) => trace(`${Math.round(clock.now() - 1_000_000_000_000)} ${line}`);
    this.trace(JSON.stringify(plan));
    this.maySuspend = plan.suspends;
    this.bus = new SimBus(random, () => random.float() * 3);
    this.store = new SimStore(clock, random);
    this.log = new ReplicatedLog({
      clock,
      shards: SHARDS,
      maxBytesPerShard: Infinity,
      stored: (_by, shard, sequence, subject, bytes) => this.shadows.record(shard, sequence, subject, bytes),
    });
    this.blobs = new SimBlobStore({ clock, random, latencyMs: plan.logMs, deleted: () => {} });
    this.blobs.faults = { slow: 0.02, failure: pick(0, 0.1), misread: 0 };
    this.records = new SimRecordStore(random, plan.storeMs);
    this.records.failureRate = pick(0, 0.3);
    const observe = (shard: number, state: ShardState) => {
      this.states[shard] = state;
      return NO_LISTENER;
    };
    this.shadows = new Shadows(SHARDS, DEDUP_CAPACITY, observe, this.log.generation);
    this.traffic = new ErasureTraffic(this, plan.selectsBy);
    this.selector = hashSelector(
      plan.selectsBy === 'header'
        ? { kind: 'header', name: 'user', value: MARKER }
        : { kind: 'conversation', contextId: MARKER },
      random.token(16),
    );
    for (let count = 0; count < plan.brokers; count++) this.boot();
  }

  get alive(): Broker[] {
    return this.hosts.map(({ node }) => node.broker);
  }

  get brokers(): Broker[] {
    return this.working.map(({ node }) => node.broker);
  }

  fail(message: string): void {
    this.violation ??= new InvariantViolation(message);
  }

  /** @throws InvariantViolation */
  run(): void {
    const remove = agePacks(this.clock, 5);
    try {
      this.runPhases();
    } finally {
      remove();
    }
  }

  private runPhases(): void {
    const { traffic } = this;
    this.phase('the brokers start', 0, () => this.until(() => this.brokers.length === this.plan.brokers));
    this.phase('tasks are published', 2, () => this.wait(3000));
    traffic.publishesSelected = false;
    this.phase('the last tasks are accepted', 0, () => this.until(() => !traffic.isPublishing));
    this.phase('the tasks are deleted', 3, () => this.delete());
    traffic.isErased = true;
    this.checkDeleted();
    this.phase('the publishers repeat their tasks', 1, () => this.wait(1000));
    traffic.repeatsPublishes = this.maySuspend = false;
    // A suspended broker may write a pack before it learns that it was replaced. Only the next listing finds that pack.
    this.phase('all brokers are back', 0, () => {
      this.until(() => !traffic.isPublishing && this.working.length === this.plan.brokers);
      if (this.plan.suspends) this.wait(1000);
    });
    this.checkDeleted();
    this.phase('the bytes are removed', 2, () => this.scrub());
    this.checkScrubbed();
    traffic.isFinishing = true;
    this.phase('all requesters get their results', 0, () =>
      this.until(
        () => traffic.awaited.length === 0,
        () => traffic.awaited.join(),
      ),
    );
    this.checkDeleted();
    this.checkReplays();
  }

  // The job

  /** Ends after a single clean round, because one sweep of the shards must miss nothing. */
  private delete(): void {
    const { recorded, plan, selector, clock } = this;
    const end = clock.now() + PHASE_MS;
    for (let isClean = false; !isClean;) {
      const known = [...recorded];
      const found: Findings[] = [];
      for (let at = 0; at === 0 || at < known.length; at += plan.digests) {
        const list = digestList(known.slice(at, at + plan.digests));
        const sweep = { namespace: '', selector, untilMs: 0, recorded: list, deletes: true };
        found.push(...this.sweepShards(sweep), this.sweepRecords(sweep));
      }
      for (const { tasks, items } of found)
        for (const digest of [...tasks.map((task) => task.digest), ...items]) recorded.add(digest);
      isClean = recorded.size === known.length && found.every(({ erased }) => erased === 0);
      this.trace(`a round has ended with ${recorded.size} digests, clean: ${isClean}`);
      if (clock.now() > end) throw new InvariantViolation('the sweeps never end');
    }
  }

  private sweepShards(sweep: Sweep): Findings[] {
    const found: Findings[] = [];
    for (let cursor: string | undefined = ''; cursor !== undefined;) {
      const from: string = cursor;
      const page: SweepPage = this.call(({ sweeps }, done) => sweeps.page([sweep], from, done));
      found.push(...page.findings);
      cursor = page.next;
    }
    return found;
  }

  private sweepRecords(sweep: Sweep): Findings {
    const sweeper = new Sweeper([sweep]);
    const puts = new Set(this.working.flatMap((host) => [...host.puts]));
    // Like `HistoryEraser.flush`.
    this.until(() => this.working.every((host) => host.puts.isDisjointFrom(puts)));
    this.records.deleteIf((record) => sweeper.visit(itemOfRecord(record)));
    return sweeper.swept.findings[0]!;
  }

  private scrub(): void {
    const end = this.clock.now() + PHASE_MS;
    for (;;) {
      const { waitingFor }: ScrubStatus = this.call(({ scrubs }, done) => scrubs.poll('scrub', done));
      if (waitingFor === undefined) return;
      this.trace(`the scrub waits for ${waitingFor}`);
      if (this.clock.now() > end) throw new InvariantViolation(`the scrub waits forever for ${waitingFor}`);
      this.wait(300);
    }
  }

  /** Calls any broker, until one responds without an error. */
  private call<T>(start: (host: Host, done: Done<T>) => void): T {
    let response: T | undefined;
    let call: { readonly host: Host; isOpen: boolean } | undefined;
    this.until(() => {
      if (response !== undefined) return true;
      if (call?.isOpen && this.working.includes(call.host)) return false;
      const host = this.someHost();
      const current = (call = host && { host, isOpen: true });
      if (current)
        start(current.host, (error, value) => {
          if (error && error.code !== 'unavailable') this.fail(`a call has failed: ${error.stack}`);
          current.isOpen = false;
          if (call === current) response = value;
        });
      return false;
    });
    return response!;
  }

  // Invariants

  /** No shard has anything that an API could return, and only the selected tasks were erased. */
  private checkDeleted(): void {
    for (const [shard, state] of this.states.entries()) {
      const check = (what: string, ...parts: readonly (Uint8Array | string | undefined)[]): void => {
        if (parts.some((part) => Buffer.from(part ?? '').includes(MARKER)))
          throw new InvariantViolation(`${what} is in shard ${shard} after its erasure, or has come back`);
      };
      for (const slot of state.tasks.slots()) {
        const { extensions, deadLetter } = snapshotOf(state, slot);
        const offloaded = rangesOf(state.offloadedOf(slot)).map(({ pack, offset, length }) => {
          if (!this.blobs.isReadable(blobOf(shard, pack)))
            throw new InvariantViolation('a pack in use is gone');
          return this.blobs.get(blobOf(shard, pack))!.bytes.subarray(offset, offset + length);
        });
        const id = state.tasks.kind[slot] === Kind.treeMessage ? 'a tree message' : fieldsOf(state, slot).id;
        check(id, entryOf(state, slot), extensions, deadLetter?.error, ...offloaded);
        if (state.tasks.kind[slot] === Kind.result && isErasedResult(bodyOf(state, slot)))
          this.traffic.checkErased(id);
      }
      for (const { id, bytes } of state.records.values()) check(`the record of ${id}`, bytes);
      for (let to = 0; to < SHARDS; to++)
        check('a message', ...state.outbox.pending(to).map(({ entry }) => entry));
    }
    // The write of a suspended broker may reach the store at any time. The job's last sweep is there for that.
    for (const record of this.plan.suspends ? [] : this.records.values()) {
      if (Buffer.from(record).includes(MARKER))
        throw new InvariantViolation(
          `the record of ${itemOfRecord(record).task.id} is in the history after its erasure`,
        );
    }
  }

  private checkScrubbed(): void {
    for (let shard = 0; shard < SHARDS; shard++) {
      const { first, last } = this.log.extent(shard);
      for (let sequence = first; sequence <= last; sequence++) {
        if (Buffer.from(this.log.record(shard, sequence)!.bytes).includes(MARKER))
          throw new InvariantViolation(`erased bytes stay in record ${sequence} of shard ${shard}`);
      }
      for (const { name } of this.blobs.list(shard)) {
        if (this.blobs.get({ group: shard, name })!.bytes.includes(MARKER))
          throw new InvariantViolation(`erased bytes stay in the pack ${name} of shard ${shard}`);
      }
    }
    this.checkReplays();
  }

  private checkReplays(): void {
    for (const { shard, state } of this.brokers.flatMap(({ owners }) => owners))
      this.shadows.check(shard, state, this.log.extent(shard).first);
  }

  // Time and faults

  private phase(name: string, faults: number, run: () => void): void {
    this.trace(`=== ${name}`);
    this.faultsLeft = faults;
    run();
  }

  private wait(ms: number): void {
    const end = this.clock.now() + ms;
    this.until(() => this.clock.now() >= end);
  }

  private until(holds: () => boolean, details = (): string => String(holds)): void {
    const { clock, random } = this;
    const end = clock.now() + PHASE_MS;
    while (!holds()) {
      if (this.faultsLeft > 0 && random.chance(0.02)) this.injectFault();
      this.traffic.step();
      clock.advance(random.float() * 2 * STEP_MS);
      if (this.violation) throw this.violation;
      if (clock.now() > end) throw new InvariantViolation(`timed out: ${details()}`);
    }
  }

  private get working(): Host[] {
    return this.hosts.filter(({ node }) => node.ready && !node.processClock.paused);
  }

  private someHost(): Host | undefined {
    const { working } = this;
    return working[this.random.below(working.length)];
  }

  private injectFault(): void {
    const { random, clock } = this;
    const node = this.someHost()?.node;
    if (!node) return;
    const fault = (['crash', 'stop', 'rules', this.maySuspend ? 'pause' : 'rules'] as const)[
      random.below(4)
    ]!;
    this.faultsLeft--;
    this.trace(`*** ${fault} at ${node.id}`);
    this.checkReplays();
    if (fault === 'crash') this.restart(node);
    else if (fault === 'stop') node.stop(500);
    else if (fault === 'pause') {
      node.processClock.pause();
      clock.after(random.float() * 6000, () => node.processClock.resume());
    } else {
      const rules = [{ pool: DEFAULT_POOL, taskTypes: 'ocr', spread: 1 + random.below(SHARDS) }];
      const { version } = node.cluster.layout().rules;
      node.cluster.place({ version, defaultPool: DEFAULT_POOL, rules }, () => {});
    }
  }

  private restart(node: Node): void {
    node.kill(() => 0);
    this.hosts = this.hosts.filter((host) => host.node !== node);
    this.clock.after(this.random.float() * 500, () => this.boot());
  }

  private boot(): void {
    const { clock, random, bus, store, log, blobs, plan } = this;
    const id = `b${++this.starts}`;
    const { broker, session } = smallBroker(200, 3_600_000);
    const puts = new Set<object>();
    const node = new Node({
      ...{ name: id, id, clock, random, bus, store, log, blobs, session },
      logger: silent,
      affinity: 'stay',
      history: (processClock) => this.records.open(processClock, puts),
      logDelayMs: () => random.float() * plan.logMs,
      logLoss: () => false,
      applied() {},
      ended: (ended) => this.restart(ended),
      broker: {
        ...broker,
        limits: { ...broker.limits, taskBytes: 64 * 1024 },
        delivery: {
          maxAttempts: 3,
          backoffInitialMs: 100,
          backoffMaxMs: 500,
          maxRunMs: 0,
          setAsideAfter: 3,
          balance: 'round-robin',
        },
        dedupCapacity: DEDUP_CAPACITY,
        cacheBytes: plan.cacheBytes,
        abortGraceMs: 50,
        maintenanceMs: 200,
        compaction: { ...plan.compaction, copyBytes: 512, partBytes: 1000 },
      },
    });
    const [sweeps, scrubs] = [
      new ShardSweeps(node.broker, node.processClock),
      new ShardScrubs(node.broker, node.processClock),
    ];
    this.hosts.push({ node, sweeps, scrubs, puts });
  }
}
