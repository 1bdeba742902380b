import { BatchAck } from '../../../../src/broker/ingress/batch-ack.ts';
import { Kind, State } from '../../../../src/core/shard/task-table.ts';
import type { Subject } from '../../../../src/log/log.ts';
import { MemoryLog } from '../../../../src/log/memory.ts';
import type { HubError } from '../../../../src/std/errors.ts';
import { silent } from '../../../../src/std/logger.ts';
import type { TaskFields } from '../../../../src/wire/native/tasks/task.ts';
import { VirtualClock } from '../../clock.ts';
import { SeededRandom } from '../../random.ts';
import { batchOf, taskBytes } from '../../tasks.ts';
import { IdChecker } from '../checkers/id-checker.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import type { Tap } from '../checkers/shadows.ts';
import { Shadows } from '../checkers/shadows.ts';
import { Process, smallBroker } from '../process.ts';

const SHARDS = 2;
/** A few steps replace a window of this many ids. */
const DEDUP_CAPACITY = 8;
const IDS = 60;
/** The steps take about 40 minutes. */
const STEPS = 600;
const MAX_STEP_MS = 8000;
/** How long tasks and results are kept: much less than an id. */
const KEPT_MS = 60_000;

/** A broker that crashes repeatedly, and publishers that use the same few ids again and again, among generated ones. */
export class IdWorld implements Tap {
  private readonly clock: VirtualClock;
  private readonly random: SeededRandom;
  private readonly log: MemoryLog;
  private readonly checker: IdChecker;
  private readonly shadows: Shadows;
  private readonly trace: (line: string) => void;
  private readonly memoryMark: number;
  private process!: Process;

  constructor(seed: number, trace: (line: string) => void = () => {}) {
    const random = (this.random = new SeededRandom(seed));
    const clock = (this.clock = new VirtualClock({ random: () => random.float() }));
    this.trace = (line) => trace(`${clock.now() - 1_000_000_000_000} ${line}`);
    // Every other seed has room for only 20 recent ids.
    this.memoryMark = seed % 2 === 0 ? 10_240 : Infinity;
    this.log = new MemoryLog({ clock, shards: SHARDS });
    this.checker = new IdChecker(clock);
    this.shadows = new Shadows(SHARDS, DEDUP_CAPACITY, this.checker.observe);
    this.boot();
  }

  /** @throws InvariantViolation */
  run(): void {
    const { clock, random, checker } = this;
    for (let step = 0; step < STEPS; step++) {
      clock.advance(random.float() * MAX_STEP_MS);
      checker.check();
      if (!this.process.ready) continue;
      this.work();
      for (let left = random.below(4); left > 0; left--) this.request();
      for (let left = random.below(6); left > 0; left--) this.publish({ id: '', to: `w${random.below(3)}` });
      if (random.chance(0.05)) this.crash();
    }
    const { reuses, conflicts } = checker.counts;
    if (reuses === 0 || conflicts === 0)
      throw new InvariantViolation(`${reuses} ids were released, and ${conflicts} were refused`);
  }

  private request(): void {
    const { random, checker } = this;
    const number = random.below(IDS);
    const keepResult = number % 2 === 0;
    const request = {
      id: `order-${number}`,
      payload: random.chance(0.7) ? 'Ann 10' : 'Bob 99',
      requester: keepResult || random.chance(0.9) ? 'shop' : 'till',
    };
    checker.published(request);
    this.publish({ ...request, to: `w${number % 3}`, keepResult }, (error) => {
      this.trace(`${JSON.stringify(request)}: ${error?.code ?? 'accepted'}`);
      checker.answered(request, error);
    });
  }

  private publish(fields: Partial<TaskFields>, answered?: (error: HubError | undefined) => void): void {
    const { bytes, ranges } = batchOf(taskBytes(fields));
    this.process.broker!.ingress.publish(bytes, ranges, {
      origin: '',
      namespace: '',
      guard: () => undefined,
      requireParent: () => {},
      claimPayload: (_ref, _to, done) => done(undefined),
      isChosen: () => true,
      ack: new BatchAck(1, ({ refused }) => answered?.(refused[0]?.error)),
      assigned() {},
      recipients() {},
    });
  }

  private work(): void {
    const { random, clock } = this;
    for (const owner of this.process.broker!.owners.filter(({ serving }) => serving)) {
      const { state, shard } = owner;
      if (random.chance(0.1)) this.shadows.check(shard, state, this.log.extent(shard).first);
      for (const slot of [...state.tasks.slots()]) {
        const isOpen = state.tasks.kind[slot] === Kind.task && state.tasks.state[slot] === State.queued;
        if (!isOpen || owner.queues.leaseTable.hasEnded(slot) || random.chance(0.3)) continue;
        if (random.chance(0.8)) owner.tasks.transitions.succeed(slot, '', undefined, clock.now());
        else if (random.chance(0.5)) owner.cancel(slot, '', () => {});
        else owner.tasks.transitions.deadLetter(slot, 'rejected', 'no luck', clock.now());
      }
    }
  }

  private crash(): void {
    this.clock.advance(this.random.float() * 10);
    this.trace('*** the broker dies');
    this.process.kill(() => 0);
    this.boot();
  }

  private boot(): void {
    const { clock, random, log } = this;
    const settings = smallBroker(200, KEPT_MS);
    this.process = new Process({
      clock,
      random,
      logger: silent,
      tap: this,
      broker: {
        ...settings.broker,
        delivery: {
          maxAttempts: 3,
          backoffInitialMs: 10,
          backoffMaxMs: 60,
          maxRunMs: 0,
          setAsideAfter: 3,
          balance: 'round-robin',
        },
        limits: { ...settings.broker.limits, memoryHighWaterBytes: this.memoryMark },
        dedupCapacity: DEDUP_CAPACITY,
        maintenanceMs: 1000,
        compaction: { checkpointBytes: 2048, checkpointShare: 0, garbageBytes: 1024, partBytes: 300 },
      },
      session: settings.session,
      open: (_, done) => done(undefined, log),
      ready: () => {},
      ended: (error) => {
        throw error ?? new InvariantViolation('the broker has ended');
      },
    });
  }

  record(shard: number, sequence: number, subject: Subject, bytes: Uint8Array): void {
    this.shadows.record(shard, sequence, subject, bytes);
  }

  applied(): void {}

  caughtUp(): void {}

  appendFault(): { ms: number; lost: boolean } {
    return { ms: this.random.float() * 5, lost: false };
  }
}
