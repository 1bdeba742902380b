import { BatchAck } from '../../../../src/broker/ingress/batch-ack.ts';
import type { Throttles } from '../../../../src/core/throttles.ts';
import { DURABILITY } from '../../../../src/log/log.ts';
import type { Subject } from '../../../../src/log/log.ts';
import { MemoryLog } from '../../../../src/log/memory.ts';
import { silent } from '../../../../src/std/logger.ts';
import { ByteWriter } from '../../../../src/wire/codec/bytes.ts';
import { Ranges } from '../../../../src/wire/native/frames/client-frame.ts';
import type { TaskFields } from '../../../../src/wire/native/tasks/task.ts';
import { writeTask } from '../../../../src/wire/native/tasks/task.ts';
import { VirtualClock } from '../../clock.ts';
import { SeededRandom } from '../../random.ts';
import type { SimClient, ClientEnvironment } from '../traffic/client.ts';
import { type ConnectionOptions, SimConnection } from '../fakes/connection.ts';
import { InvariantViolation, Ledger, SINGLE_BROKER } from '../checkers/ledger.ts';
import { Process, smallBroker } from '../process.ts';
import type { Tap } from '../checkers/shadows.ts';
import { Shadows } from '../checkers/shadows.ts';

export const DAY_MS = 24 * 3_600_000;
const GRACE_MS = 10_000;
const BACKOFF = { backoffInitialMs: 1000, backoffMaxMs: 60_000 };
const MAX_ATTEMPTS = 5;

/** The broker's parameters that are drawn from the seed. */
interface BrokerPlan {
  readonly shards: number;
  readonly throttles?: Throttles;
}

/** The base of simulations with one broker on a memory log, whose only clients are workers. */
export abstract class WorkerWorld<Plan extends BrokerPlan> implements ClientEnvironment, Tap {
  readonly clock: VirtualClock;
  readonly random: SeededRandom;
  readonly ledger: Ledger;
  readonly faultsStopped = false;
  readonly immediate = false;
  readonly plan: Plan;
  protected readonly trace: (line: string) => void;
  protected process!: Process;
  private readonly log: MemoryLog;
  private readonly shadows: Shadows;

  constructor(seed: number, draw: (random: SeededRandom) => Plan, trace: (line: string) => void = () => {}) {
    const random = (this.random = new SeededRandom(seed));
    const plan = (this.plan = draw(random));
    const clock = (this.clock = new VirtualClock({ random: () => random.float() }));
    this.trace = (line) => trace(`${clock.now() - 1_000_000_000_000} ${line}`);
    this.trace(JSON.stringify(plan));
    this.log = new MemoryLog({ clock, shards: plan.shards });
    this.shadows = new Shadows(plan.shards, 65_536);
    this.ledger = new Ledger({
      clock,
      maxAttempts: MAX_ATTEMPTS,
      ...BACKOFF,
      shortRetention: false,
      durability: DURABILITY.indexOf('memory') + 1,
      cluster: SINGLE_BROKER,
      trace: (line) => this.trace(line()),
    });
    this.boot();
  }

  /** Whether all tasks have ended. */
  protected isOver(): boolean {
    return this.process.broker!.owners.every(({ state }) => state.tasks.count === state.deadLetters.size);
  }

  dial(client: SimClient): SimConnection | undefined {
    const { clock, random, ledger, process } = this;
    const { processClock } = process;
    const end: ConnectionOptions = {
      clock,
      random,
      latencyMs: 2,
      stallMs: 0,
      observer: ledger,
      broker: 'sim',
      processClock,
    };
    const connection = new SimConnection(client.name, client, end);
    return process.accept(connection) ? connection : undefined;
  }

  /** Publishes a task whose payload is its id. */
  protected submit(fields: TaskFields): void {
    const { ledger } = this;
    const { id } = fields;
    ledger.publishing(fields, id);
    ledger.receivedTask(id);
    const writer = new ByteWriter(1024);
    const ranges = new Ranges();
    writeTask(writer, fields);
    ranges.add(0, writer.length);
    this.process.broker!.ingress.publish(writer.take(), ranges, {
      origin: '',
      namespace: '',
      guard: () => undefined,
      requireParent: () => {},
      claimPayload: (_ref, _to, done) => done(undefined),
      ack: new BatchAck(1, () => ledger.answered(id, undefined)),
      assigned: () => {},
      recipients: () => {},
    });
  }

  // The broker

  protected crash(): void {
    this.trace('*** the broker dies');
    this.process.kill(() => this.random.float() * 20);
    this.ledger.restarted();
    this.boot();
  }

  private boot(): void {
    const { clock, random, log } = this;
    const { throttles } = this.plan;
    const settings = smallBroker(GRACE_MS, 7 * DAY_MS);
    this.process = new Process({
      clock,
      random,
      logger: silent,
      tap: this,
      broker: {
        ...settings.broker,
        delivery: {
          maxAttempts: MAX_ATTEMPTS,
          ...BACKOFF,
          maxRunMs: 0,
          setAsideAfter: 3,
          balance: 'round-robin',
        },
        throttles: throttles && (() => throttles),
      },
      session: settings.session,
      open: (_, done) => done(undefined, log),
      ready: () => {},
      ended: (error) => {
        throw error ?? new InvariantViolation('the broker has ended');
      },
    });
    clock.run(() => this.process.ready);
  }

  record(shard: number, sequence: number, subject: Subject, bytes: Uint8Array): void {
    this.shadows.record(shard, sequence, subject, bytes);
  }

  applied(): void {}

  caughtUp(shard: number): void {
    this.shadows.check(shard, this.process.broker!.shards.at(shard)!.state);
  }

  appendFault(): { ms: number; lost: boolean } {
    return { ms: 0, lost: false };
  }

  // Actions that these clients never take

  generateTask(): never {
    throw new InvariantViolation('workers publish nothing');
  }

  pick(): undefined {}

  publish(): void {}

  lookUp(): void {}
}
