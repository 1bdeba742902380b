import type { Client } from '../../../../src/api/client.ts';
import { Hub } from '../../../../src/client/hub/hub.ts';
import { silent } from '../../../../src/std/logger.ts';
import { randomProgram } from '../../../conformance/replay/generator.ts';
import type { Note, Program } from '../../../conformance/replay/program.ts';
import { MAILBOX, Rig } from '../../../conformance/replay/rig.ts';
import type { Interceptor } from '../../../conformance/replay/session-proxy.ts';
import type { Plan, Trial } from '../../../conformance/replay/trial.ts';
import { checkRules } from '../../../conformance/replay/trial.ts';
import { workOnPrograms } from '../../../conformance/replay/typescript/handler.ts';
import { SeededRandom } from '../../random.ts';
import { ProcessClock } from '../fakes/process-clock.ts';
import { startBroker } from './broker.ts';
import { EventLoop } from './event-loop.ts';
import { SimLink } from './link.ts';

/** Shorter than the sleeps that must lose their races. */
const TASK_LIMIT_MS = 20 * 60_000;
const UNREADABLE_FIELDS = /"(lease|payload|stack|events)":("(\\.|[^"])*"|\[[^\]]*\]),?/g;

/** What can happen to the worker. After `stop` and `kill`, a new worker starts. */
type WorkerFault = 'stop' | 'kill' | 'disconnect';

interface SdkProcess {
  readonly hub: Hub;
  readonly clock: ProcessClock;
  readonly links: SimLink[];
}

/** A broker, a worker of the TypeScript SDK that interprets programs, and their rig, all on virtual time. */
export class HandlerWorld {
  readonly clock = new EventLoop();
  readonly random: SeededRandom;
  readonly seed: number;
  rig!: Rig;
  /** When a handler last did something. */
  lastNoteAt = 0;
  private readonly trace: ((line: string) => void) | undefined;
  private readonly maxLatencyMs: number;
  private broker!: Client;
  private worker: SdkProcess | undefined;
  private workers = 0;

  constructor(seed: number, trace?: (line: string) => void) {
    const start = this.clock.now();
    this.seed = seed;
    // The generator uses the seed itself.
    this.random = new SeededRandom(~seed);
    this.maxLatencyMs = this.pick([0.2, 2, 10]);
    this.trace = trace && ((line) => trace(`${(this.clock.now() - start).toFixed(3)} ${line}`));
  }

  /** Starts all parts, and lets time pass until the scenario has ended. */
  run(scenario: () => Promise<void>): Promise<void> {
    const { clock, random } = this;
    return clock.complete(async () => {
      this.broker = await startBroker(clock, random);
      const { hub } = await this.connect('caller');
      this.rig = new Rig({ hub, clock, limitMs: TASK_LIMIT_MS });
      await this.rig.start();
      await this.startWorker();
      await scenario();
    });
  }

  /** The handler of the seed. With an even seed, up to two of its steps have long delays between their tries. */
  program({ needsKeys = false } = {}): Program {
    return randomProgram(this.seed, { needsKeys, canCancel: true }, this.seed % 2 === 0 ? 2 : 0);
  }

  /** Runs one task. @throws BrokenRule */
  async check(plan: Pick<Plan, 'program'> & Partial<Plan>): Promise<Trial> {
    const trial = await this.rig.run({ points: [], mutation: {}, ...plan });
    checkRules([trial]);
    return trial;
  }

  pick<T>(items: readonly T[]): T {
    return items[this.random.below(items.length)]!;
  }

  /** Does nothing while a worker is being replaced. */
  async inject(fault: WorkerFault): Promise<void> {
    const { worker } = this;
    if (!worker) return;
    this.trace?.(`fault: ${fault}`);
    if (fault === 'disconnect') return worker.links.at(-1)!.cut();
    this.worker = undefined;
    if (fault === 'stop') await worker.hub.close({ graceMs: this.pick([20, 500]) });
    worker.clock.end();
    for (const link of worker.links) link.destroy();
    await this.startWorker();
  }

  private async startWorker(): Promise<void> {
    const worker = await this.connect(`worker-${++this.workers}`, this.rig.interrupter);
    const report = (note: Note): void => {
      this.trace?.(`${note.task} run ${note.run}: ${note.path} ${note.kind} ${note.value}`);
      this.lastNoteAt = this.clock.now();
      this.rig.record(note);
    };
    await workOnPrograms(worker.hub, MAILBOX, { clock: worker.clock, report });
    this.worker = worker;
  }

  private async connect(name: string, interceptor?: Interceptor): Promise<SdkProcess> {
    const { broker, random, trace } = this;
    const clock = new ProcessClock(this.clock);
    const links: SimLink[] = [];
    const network = {
      broker,
      interceptor,
      clock: this.clock,
      processClock: clock,
      latencyMs: () => random.float() * this.maxLatencyMs * (random.chance(0.02) ? 10 : 1),
      trace: trace && ((line: string) => trace(`${name} ${line.replace(UNREADABLE_FIELDS, '')}`)),
    };
    const hub = new Hub(
      {
        open(_address, events) {
          links.push(new SimLink(network, events));
          return links.at(-1)!;
        },
        probe: (_address, _timeoutMs, done) => clock.after(0, () => done(true)),
      },
      {
        ...{ address: 'sim', agent: name, client: name, clock, random, logger: silent },
        ...{ dialMs: 5000, connectMs: 10_000, callMs: 30_000 },
        publisher: { unacknowledgedBytes: 2 ** 24, timeoutMs: 30_000 },
        onStateChange() {},
      },
    );
    await hub.open();
    return { hub, clock, links };
  }
}
