import { Compactor } from '../../../../src/broker/owner/log/compactor.ts';
import type { Consumer, Sink } from '../../../../src/broker/owner/queues/consumer.ts';
import { FanOutPacer } from '../../../../src/broker/owner/tasks/fan-out-pacer.ts';
import { Owner } from '../../../../src/broker/owner/owner.ts';
import { Replayer } from '../../../../src/broker/owner/log/replay.ts';
import { NO_LISTENER } from '../../../../src/broker/owner/log/state-listener.ts';
import { fieldsOf } from '../../../../src/broker/owner/base/task-fields.ts';
import { ShardState } from '../../../../src/core/shard/state.ts';
import { Flag, Kind } from '../../../../src/core/shard/task-table.ts';
import type { Subject } from '../../../../src/log/log.ts';
import { MemoryLog } from '../../../../src/log/memory.ts';
import { idKey } from '../../../../src/std/hash/id-hash.ts';
import { TextCache } from '../../../../src/wire/codec/text-cache.ts';
import { VirtualClock } from '../../clock.ts';
import { ownerOptions } from '../../fixtures/owner.ts';
import { SeededRandom } from '../../random.ts';
import { taskBytes, taskRecord } from '../../tasks.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import { ProcessClock } from '../fakes/process-clock.ts';
import type { Tap } from '../checkers/shadows.ts';
import { Shadows, TappedLog } from '../checkers/shadows.ts';

const STEPS = 150;
const GRACE_MS = 40;
/** Fewer ids than a broadcast has copies, so that deduplication can't hide a repeated slice. */
const DEDUP_CAPACITY = 4;
const COMPACTION = { checkpointBytes: 256, checkpointShare: 0, garbageBytes: 256 };
/** The virtual time in which all broadcasts must end after the last fault. */
const CONVERGENCE_MS = 10_000;

/** Agents that attach to each new owner before it delivers, and agents that come and go. */
const STEADY = ['s0', 's1', 's2', 's3', 's4', 's5'];
const FLAPPING = ['f0', 'f1', 'f2', 'f3'];

const SINK = { id: '000000000000000a', ready: () => false } as unknown as Sink;

/** The parameters that are drawn from the seed. */
interface Plan {
  readonly sliceCopies: number;
  /** The maximum latency of an append, in milliseconds. */
  readonly appendLatencyMs: number;
  /** The probabilities of what may happen in a step. */
  readonly broadcast: number;
  readonly takeover: number;
  readonly cancel: number;
}

function draw(random: SeededRandom): Plan {
  const pick = <T>(...list: readonly T[]): T => list[random.below(list.length)]!;
  return {
    sliceCopies: pick(1, 2, 3),
    appendLatencyMs: pick(2, 5, 15),
    broadcast: pick(0.03, 0.1),
    takeover: pick(0.02, 0.1),
    cancel: pick(0, 0.2),
  };
}

/** The mailboxes that have a copy of a broadcast, and those that must. */
interface Copies {
  readonly reached: Set<string>;
  required: readonly string[];
  /** Whether no other mailbox may get a copy. */
  isExact: boolean;
}

/** A broker process that owns the shard, or used to. */
interface Host {
  readonly clock: ProcessClock;
  readonly owner: Owner;
  readonly compactor: Compactor;
  readonly attached: Map<string, Consumer>;
}

/**
 * A shard that crashes, fails over, is handed over and is compacted between the slices of its broadcasts. Each recipient
 * must get exactly one copy.
 */
export class BroadcastWorld implements Tap {
  private readonly clock: VirtualClock;
  private readonly random: SeededRandom;
  private readonly plan: Plan;
  private readonly log: MemoryLog;
  private readonly shadows = new Shadows(1, DEDUP_CAPACITY);
  private readonly trace: (line: string) => void;
  /** By the id of the broadcast. */
  private readonly copies = new Map<string, Copies>();
  private host: Host;
  private tasks = 0;

  constructor(seed: number, trace: (line: string) => void = () => {}) {
    const random = (this.random = new SeededRandom(seed));
    this.plan = draw(random);
    const clock = (this.clock = new VirtualClock({ random: () => random.float() }));
    this.trace = (line) => trace(`${clock.now() - 1_000_000_000_000} ${line}`);
    this.trace(JSON.stringify(this.plan));
    this.log = new MemoryLog({ clock, shards: 1 });
    this.host = this.boot(() => {});
  }

  /** @throws InvariantViolation */
  run(): void {
    const { clock, random, plan } = this;
    const violations = this.watchLog();
    for (let step = 0; step < STEPS; step++) {
      clock.advance(random.float() * 4);
      if (violations[0]) throw violations[0];
      if (random.chance(plan.broadcast)) this.publish('*');
      if (random.chance(0.5)) this.publish('other');
      if (!this.host.owner.isDelivering) continue;
      this.work();
      this.host.compactor.run();
      if (random.chance(0.3)) this.flap(FLAPPING[random.below(FLAPPING.length)]!);
      if (random.chance(plan.takeover)) this.takeOver();
    }
    clock.advance(CONVERGENCE_MS);
    if (violations[0]) throw violations[0];
    for (const [id, { reached, required, isExact }] of this.copies) {
      const missing = required.filter((mailbox) => !reached.has(mailbox));
      if (missing.length > 0) throw new InvariantViolation(`${id} has not reached ${missing.join()}`);
      if (isExact && reached.size > required.length)
        throw new InvariantViolation(`${id} has reached agents that were not attached when it arrived`);
    }
    if (this.host.owner.state.partialBroadcasts.oldest() < Infinity)
      throw new InvariantViolation('the slices of an ended broadcast keep the log from being truncated');
  }

  /** Reads the whole log, and notes each copy. Returns the list that collects violations. */
  private watchLog(): InvariantViolation[] {
    const violations: InvariantViolation[] = [];
    const state = new ShardState(1, DEDUP_CAPACITY);
    const replayer = new Replayer(state, new TextCache(64), idKey(''));
    replayer.goLive({
      ...NO_LISTENER,
      arrived: (slot) => {
        if (!(state.tasks.flags[slot]! & Flag.once)) return;
        const { id } = fieldsOf(state, slot);
        const mailbox = state.mailboxes.name(state.tasks.mailbox[slot]!);
        const { reached } = this.copies.get(id)!;
        this.trace(`${mailbox} has a copy of ${id}`);
        if (reached.has(mailbox)) violations.push(new InvariantViolation(`${mailbox} has ${id} twice`));
        reached.add(mailbox);
      },
    });
    this.log.read(0, 1, {
      onRecord: (sequence, subject, bytes) => {
        this.shadows.record(0, sequence, subject, bytes);
        replayer.apply(sequence, subject, bytes);
      },
      caughtUp() {},
      failed: (error) => void violations.push(new InvariantViolation(error.message)),
    });
    return violations;
  }

  // Clients

  private publish(to: string): void {
    const id = `t${++this.tasks}`;
    const bytes = taskRecord(this.clock.now(), taskBytes({ id, to }));
    if (to === '*') {
      const { owner, attached } = this.host;
      const isExact = owner.isDelivering;
      this.trace(`${id} is broadcast`);
      this.copies.set(id, { reached: new Set(), required: isExact ? [...attached.keys()] : STEADY, isExact });
    }
    this.log.append(0, { subject: 'tasks', bytes, id: '' }, () => {});
    // The owner reads the record before the agents change.
    this.clock.advance(0);
  }

  /** Completes tasks and copies, and tries to cancel broadcasts. */
  private work(): void {
    const { random, plan, clock } = this;
    const { owner } = this.host;
    for (const slot of owner.state.tasks.slots()) {
      if (owner.state.tasks.kind[slot] === Kind.task) {
        if (!owner.queues.leaseTable.hasEnded(slot) && random.chance(0.8))
          owner.tasks.transitions.succeed(slot, '', undefined, clock.now());
      } else if (random.chance(plan.cancel) && owner.cancel(slot, '', () => {})) {
        const { id } = fieldsOf(owner.state, slot);
        const copies = this.copies.get(id)!;
        if (copies.isExact) throw new InvariantViolation(`${id} was cancelled after its fan-out had begun`);
        copies.required = [];
      }
    }
  }

  private flap(mailbox: string, { owner, attached } = this.host): void {
    const consumer = attached.get(mailbox);
    this.trace(`${mailbox} ${consumer ? 'leaves' : 'attaches'}`);
    if (consumer) {
      owner.detach(consumer);
      attached.delete(mailbox);
      return;
    }
    const spec = { number: 1, listener: false, types: new Set(''), taskIds: new Set(''), agent: '' };
    attached.set(
      mailbox,
      owner.attach(mailbox, { ...spec, sink: SINK, window: 1, maxWindow: 1, attachedAt: 0 }),
    );
  }

  // Owners

  private takeOver(): void {
    const { owner, clock } = this.host;
    const how = (['crash', 'failover', 'handover'] as const)[this.random.below(3)]!;
    this.trace(`*** ${how}`);
    if (how === 'handover') return owner.handOver(() => (this.host = this.boot(() => {})));
    // After a failover, the former owner runs until the log fences it.
    if (how === 'crash') clock.end();
    this.host = this.boot(({ state }) => {
      for (const slot of state.tasks.slots()) {
        if (state.tasks.kind[slot] !== Kind.broadcast) continue;
        const copies = this.copies.get(fieldsOf(state, slot).id)!;
        if (copies.isExact) Object.assign(copies, { required: STEADY, isExact: false });
      }
    });
  }

  private boot(serving: (owner: Owner) => void): Host {
    const { random, plan } = this;
    const clock = new ProcessClock(this.clock);
    const log = new TappedLog(this.log, clock, this);
    const pacer = new FanOutPacer(clock, plan.sliceCopies);
    const settings = { dedupCapacity: DEDUP_CAPACITY, graceMs: GRACE_MS, lost() {} };
    const owner = new Owner(ownerOptions({ ...settings, clock, log, random, pacer }));
    const host: Host = {
      clock,
      owner,
      compactor: new Compactor(owner, log, clock, COMPACTION),
      attached: new Map(),
    };
    owner.follow(() =>
      owner.begin(0, () => {
        this.shadows.check(0, owner.state, log.extent(0).first);
        serving(owner);
        for (const mailbox of STEADY) this.flap(mailbox, host);
        owner.deliver();
      }),
    );
    return host;
  }

  record(shard: number, sequence: number, subject: Subject, bytes: Uint8Array): void {
    this.shadows.record(shard, sequence, subject, bytes);
  }

  applied(): void {}

  caughtUp(): void {}

  appendFault(): { ms: number; lost: boolean } {
    return { ms: this.random.float() * this.plan.appendLatencyMs, lost: false };
  }
}
