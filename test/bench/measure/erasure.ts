import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { CliProcess, ServeProcess } from '../../support/brokers/serve.ts';
import { NatsServer } from '../../support/nats/server.ts';
import { short, spread } from '../figures.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';

const LOGS = { file: 'file log', jetstream: 'JetStream' } as const;
const USERS = 100;
/** The users that the last turn erases at once. */
const BATCH = 90;
const IN_FLIGHT = 128;
const HISTORY_MIB = 64;
const FULL = { turns: 3, backlog: 2000, warmUpMs: 10_000, restMs: 6000 };
const QUICK = { turns: 1, backlog: 200, warmUpMs: 2000, restMs: 1000 };

const REQUEST = randomBytes(750).toString('base64');
const BACKLOG_BYTES = 50_000;

/** Erasures that start together, under load. */
interface Turn {
  readonly erasures: number;
  readonly tasks: number;
  readonly deletedMs: number;
  readonly doneMs: number;
  /** Round trips a second: in the pauses before and after the erasure, and in its two stages. */
  readonly rates: Readonly<Record<'without' | 'deleting' | 'scrubbing' | 'during', number>>;
}

/** Measures how much an erasure slows other traffic, and how long it takes. */
export async function erasure(rig: Rig): Promise<Report> {
  const plan = rig.quick ? QUICK : FULL;
  const runs: { log: string; turns: Turn[] }[] = [];
  for (const log of ['file', 'jetstream'] as const)
    if (log.includes(rig.match)) runs.push({ log: LOGS[log], turns: await measure(rig, log) });
  const ratios = (turns: Turn[], stage: keyof Turn['rates']): number[] =>
    turns.map(({ rates }) => rates[stage] / rates.without);
  const mean = (values: number[]): number => values.reduce((sum, value) => sum + value, 0) / values.length;
  const batchTime = (turns: Turn[]): number =>
    turns.at(-1)!.doneMs / mean(turns.slice(0, -1).map(({ doneMs }) => doneMs));
  return {
    text: `
One broker has a backlog of ${short(plan.backlog)} tasks of ${BACKLOG_BYTES / 1000} KB, which belong to ${USERS} users, and a full history of ${HISTORY_MIB} MiB. On JetStream,
one NATS server and the indexer run on the same machine. A client keeps ${IN_FLIGHT} requests of 1 KB in flight, which saturates the machine.
In each of ${plan.turns} turns, one user is erased by a header. A last turn starts the erasures of ${BATCH} users at once. The throughput
divides the rate of round trips until a turn is done by the rate in the ${plan.restMs / 1000} s before and after it. A user's tasks are spread over the
whole backlog, so the scrub rewrites about half of its packs. A larger history or backlog makes an erasure longer in proportion.`,
    results: runs.flatMap(({ log, turns }) => [
      {
        name: `Throughput of other traffic during an erasure, ${log} (goal ≥ 0.8 ×)`,
        value: `${mean(ratios(turns, 'during')).toFixed(2)} × (${spread(ratios(turns, 'during'))})`,
      },
      {
        name: `Time of ${BATCH} erasures at once against one, ${log}`,
        value: `${batchTime(turns).toFixed(1)} ×`,
      },
    ]),
    tables: [
      {
        title: 'Each turn',
        columns: [
          'log',
          'erasures',
          'tasks',
          'deleted after, s',
          'done after, s',
          'round trips/s without',
          'while deleting',
          'while scrubbing',
        ],
        rows: runs.flatMap(({ log, turns }) =>
          turns.map(({ erasures, tasks, deletedMs, doneMs, rates }) => [
            log,
            ...[erasures, tasks, deletedMs / 1000, doneMs / 1000, rates.without].map((value) => short(value)),
            ...[rates.deleting, rates.scrubbing].map((rate) => `${(rate / rates.without).toFixed(2)} ×`),
          ]),
        ),
      },
    ],
    charts: [],
    raw: runs,
  };
}

async function measure(rig: Rig, log: keyof typeof LOGS): Promise<Turn[]> {
  const plan = rig.quick ? QUICK : FULL;
  await using open = new AsyncDisposableStack();
  const address = await deploy(open, rig.folder, log);
  const [hub, worker] = [
    open.use(await connect({ address, agent: 'web' })),
    open.use(await connect({ address, agent: 'worker' })),
  ];
  for (let number = 0; number < plan.backlog; number++)
    await hub.publish({
      to: 'type:backlog',
      headers: { user: `${number % USERS}` },
      payload: randomBytes(BACKLOG_BYTES),
    });
  await worker.work('type:echo', () => 'answer', { concurrency: IN_FLIGHT });
  const load = open.use(new Load(hub));
  rig.showProgress(`${LOGS[log]}: warming up`);
  await sleep(plan.warmUpMs);
  const turns: Turn[] = [];
  let before = await load.during(() => sleep(plan.restMs));
  for (let turn = 0; turn <= plan.turns; turn++) {
    rig.showProgress(`${LOGS[log]}: turn ${turn + 1} of ${plan.turns + 1}`);
    const users = Array.from({ length: turn < plan.turns ? 1 : BATCH }, (_, index) => `${turn + index}`);
    const deleting = await load.during(() =>
      Promise.all(users.map((value) => hub.erase({ header: { name: 'user', value } }))),
    );
    const scrubbing = await load.during(() =>
      Promise.all(deleting.value.map(({ id }) => hub.waitForErasure(id))),
    );
    const after = await load.during(() => sleep(plan.restMs));
    turns.push({
      erasures: users.length,
      tasks: scrubbing.value.reduce((sum, { tasks }) => sum + tasks, 0),
      deletedMs: deleting.ms,
      doneMs: deleting.ms + scrubbing.ms,
      rates: {
        without: rateOf(before, after),
        deleting: rateOf(deleting),
        scrubbing: rateOf(scrubbing),
        during: rateOf(deleting, scrubbing),
      },
    });
    before = after;
  }
  return turns;
}

/** Starts a broker with what its log needs, and returns its address. */
async function deploy(open: AsyncDisposableStack, folder: string, log: keyof typeof LOGS): Promise<string> {
  const dir = mkdtempSync(join(folder, 'erasure-'));
  open.defer(() => rmSync(dir, { recursive: true, force: true }));
  const own = <Process extends CliProcess>(child: Process): Process =>
    open.adopt(child, async () => void (await child.end('SIGKILL')));
  const flags = [`--history-max-bytes=${HISTORY_MIB}MiB`];
  if (log === 'jetstream') {
    const nats = open.adopt(await NatsServer.start({ folder: dir }), (server) => server.remove());
    flags.push(`--nats-servers=${nats.url}`);
    await own(new CliProcess(['indexer', ...flags, `--data-dir=${dir}`, '--http-port=0'])).waitForOutput(
      'is running',
    );
  }
  return (await own(new ServeProcess(join(dir, 'broker'), [...flags, `--data-log=${log}`])).ready()).grpc;
}

interface Period {
  readonly count: number;
  readonly ms: number;
}

/** A closed loop of requests. */
class Load implements AsyncDisposable {
  private count = 0;
  private isStopped = false;
  private readonly loops: Promise<unknown>;

  constructor(hub: Hub) {
    const loop = async (): Promise<void> => {
      for (; !this.isStopped; this.count++) await hub.request({ to: 'type:echo', payload: REQUEST });
    };
    this.loops = Promise.all(Array.from({ length: IN_FLIGHT }, loop));
  }

  /** Counts the round trips until the action has ended. */
  async during<T>(action: () => Promise<T>): Promise<Period & { readonly value: T }> {
    const [count, began] = [this.count, performance.now()];
    const value = await action();
    return { value, count: this.count - count, ms: performance.now() - began };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.isStopped = true;
    await this.loops;
  }
}

function rateOf(...periods: readonly Period[]): number {
  const sum = (field: keyof Period): number => periods.reduce((total, period) => total + period[field], 0);
  return (1000 * sum('count')) / sum('ms');
}
