import { findTaskIn, viewTask } from '../../../../src/broker/tasks/views.ts';
import { TaskState } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskFields } from '../../../../src/wire/native/tasks/task.ts';
import type { SeededRandom } from '../../random.ts';
import { taskFields } from '../../tasks.ts';
import type { Job, ClientEnvironment, ClientBehavior } from '../traffic/client.ts';
import { SimClient } from '../traffic/client.ts';
import { watchGrants } from '../checkers/grants.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import { DAY_MS, WorkerWorld } from './worker-world.ts';

/** The parameters that are drawn from the seed. */
interface Plan {
  readonly shards: number;
  readonly mailboxes: readonly string[];
  readonly workers: number;
  readonly window: number;
  readonly tasks: number;
  readonly poisons: number;
  /** The longest time that a task takes, in milliseconds. */
  readonly workMs: number;
  /** About how long a poison task takes to crash its worker. */
  readonly killMs: number;
  /** Whether workers crash without closing their connections, as when a machine dies. */
  readonly silent: boolean;
  /** The longest time between two tasks. */
  readonly pauseMs: number;
  /** The probability that the broker dies, per second. */
  readonly crash: number;
}

function draw(random: SeededRandom): Plan {
  const pick = <T>(...list: readonly T[]): T => list[random.below(list.length)]!;
  return {
    shards: pick(1, 4),
    mailboxes: ['type:ocr', 'type:sum', 'ann'].slice(random.below(3)),
    workers: pick(1, 1, 2, 5),
    window: pick(1, 10, 100),
    tasks: pick(10, 100, 200),
    poisons: pick(1, 1, 2),
    workMs: pick(10, 1000, 20_000, 300_000),
    killMs: pick(1, 1000, 20_000),
    silent: pick(false, true),
    pauseMs: pick(0, 0, 500),
    crash: pick(0, 0, 0.005),
  };
}

/** A worker process that poison tasks crash. */
class CrashingWorker extends SimClient {
  private readonly poisoned: () => void;

  constructor(
    name: string,
    behavior: ClientBehavior,
    world: ClientEnvironment,
    poisoned: (worker: CrashingWorker) => void,
  ) {
    super(name, behavior, world);
    this.poisoned = () => poisoned(this);
  }

  protected override work(lease: string, job: Job): void {
    if (job.delivered.task?.type === 'poison') this.poisoned();
    else super.work(lease, job);
  }
}

/** A broker, and workers that are restarted after poison tasks crash them. All other tasks must succeed. */
export class PoisonWorld extends WorkerWorld<Plan> {
  /** How many workers have crashed. */
  crashes = 0;
  private readonly tasks: TaskFields[] = [];

  constructor(seed: number, trace?: (line: string) => void) {
    super(seed, draw, trace);
  }

  /** @throws InvariantViolation */
  run(): void {
    const { clock, random, plan } = this;
    watchGrants((decision) => this.ledger.granted(decision));
    for (let index = 0; index < plan.workers; index++) this.startWorker();
    const poisonous = new Set(Array.from({ length: plan.poisons }, () => random.below(plan.tasks)));
    for (let index = 0; index < plan.tasks; index++) {
      this.assign(`t${index}`, poisonous.has(index));
      clock.advance(random.float() * plan.pauseMs);
    }
    const end = clock.now() + DAY_MS;
    while (!this.isOver()) {
      if (clock.now() > end) throw new InvariantViolation('not all tasks have ended after a day');
      if (random.chance(plan.crash)) this.crash();
      clock.advance(1000);
      if (this.ledger.violation) throw this.ledger.violation;
    }
    for (const { id, to, type } of this.tasks) {
      const state = this.stateOf(to, id);
      if (state !== (type === 'poison' ? TaskState.DEAD : TaskState.SUCCEEDED))
        throw new InvariantViolation(
          `${id}, ${type}, is in state ${state} after ${this.crashes} worker crashes`,
        );
    }
  }

  private stateOf(mailbox: string, id: string): TaskState {
    const broker = this.process.broker!;
    const found = findTaskIn([broker.servedHere(mailbox)], mailbox, id);
    return viewTask(broker, found!, id, mailbox, this.clock.now(), false).state ?? TaskState.UNSPECIFIED;
  }

  // Workers

  private startWorker(): void {
    const { clock, random, plan } = this;
    const { mailboxes, window, workMs } = plan;
    const subscriptions = mailboxes.map((mailbox) => ({ mailbox, window, types: [], listener: false }));
    const behavior = { subscriptions, actMs: Infinity, workMs, fails: 0, rejects: 0, releases: 0, stalls: 0 };
    new CrashingWorker(`worker ${this.crashes}`, behavior, this, (worker) => {
      clock.after((0.75 + random.float() / 2) * plan.killMs, () => {
        if (!worker.alive) return;
        this.crashes++;
        this.trace(`*** ${worker.name} dies`);
        worker.die(plan.silent ? undefined : 1);
        clock.after(500 + random.below(3000), () => this.startWorker());
      });
    });
  }

  private assign(id: string, isPoison: boolean): void {
    const { random, plan } = this;
    const to = plan.mailboxes[random.below(plan.mailboxes.length)]!;
    const fields = taskFields({ id, to, type: isPoison ? 'poison' : 'good', payload: id });
    this.tasks.push(fields);
    this.submit(fields);
  }
}
