import { short } from '../figures.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';
import type { CpuTimes } from './deployment.ts';
import { CAPABILITIES, Deployment, HISTORY_MIB, IN_FLIGHT } from './deployment.ts';

const LOGS = { file: 'file log', jetstream: 'JetStream' } as const;
const MODES = ['on', 'off'] as const;
/** The warm-up fills the history. The measured tasks must fit into it, so that a search can find them all. */
const FULL = { warmUp: 24_000, turns: 4, tasks: 4500 };
const QUICK = { warmUp: 2000, turns: 2, tasks: 1000 };

type Mode = (typeof MODES)[number];

interface Comparison {
  readonly log: keyof typeof LOGS;
  /** The CPU times of a round trip in each turn. */
  readonly turns: Readonly<Record<Mode, CpuTimes[]>>;
  readonly missing: number;
}

/** Measures the CPU time that the history adds to a round trip, with every task indexed. */
export async function roundTripOverhead(rig: Rig): Promise<Omit<Report, 'charts'>> {
  const { warmUp, turns, tasks } = rig.quick ? QUICK : FULL;
  const comparisons: Comparison[] = [];
  for (const log of ['file', 'jetstream'] as const)
    if (log.includes(rig.match)) comparisons.push(await compare(rig, log));
  return {
    text: `
- **Round trips**: requests of 8 KB and answers of 2 KB from the TypeScript SDK, ${IN_FLIGHT} at a time, to ${CAPABILITIES} capabilities. Two brokers,
  with and without \`history.enabled\`, take ${turns} turns of ${short(tasks)} each, after a warm-up of ${short(warmUp)}. \`history.maxBytes\` is
  ${HISTORY_MIB} MiB, so the index also evicts after a full warm-up. A turn ends when a search has found its last task. The CPU time is that of all
  threads of the broker, and on JetStream also of the indexer and of one NATS server. Afterwards a search by text must return every
  measured task, with its whole request and answer. The index stores all 10 KB of a task. So the kernel's write and the two SQLite
  rows already cost more than the goal allows. On JetStream the bytes also pass through NATS, and the buffers of the NATS client
  cause full garbage collections in the indexer.`,
    results: comparisons.map(({ log, turns: { on, off }, missing }) => ({
      name: `CPU time of a round trip with every task indexed, against no history, ${LOGS[log]} (goal ≤ 1.2 ×)`,
      value: `${(totalOf(on) / totalOf(off)).toFixed(2)} ×; ${missing} of ${short(turns * tasks)} tasks missing`,
    })),
    tables: [
      {
        title: 'CPU time of a round trip in µs',
        columns: ['log', 'history', 'broker', 'indexer', 'NATS', 'total', 'total in each turn'],
        rows: comparisons.flatMap((comparison) => MODES.map((mode) => rowOf(comparison, mode))),
      },
    ],
    raw: comparisons,
    incomplete: comparisons.some(({ missing }) => missing > 0),
  };
}

async function compare(rig: Rig, log: Comparison['log']): Promise<Comparison> {
  const plan = rig.quick ? QUICK : FULL;
  await using on = new Deployment(true);
  await using off = new Deployment(false);
  const deployments = { on, off };
  for (const mode of MODES) {
    rig.showProgress(`round trips on ${LOGS[log]}: warming up with history ${mode}`);
    await deployments[mode].start(rig.folder, log);
    await deployments[mode].run(plan.warmUp);
  }
  const turns: Comparison['turns'] = { on: [], off: [] };
  let indexed: string[] = [];
  for (let turn = 1; turn <= plan.turns; turn++) {
    rig.showProgress(`round trips on ${LOGS[log]}: turn ${turn} of ${plan.turns}`);
    for (const mode of turn % 2 === 1 ? MODES : MODES.toReversed()) {
      const { ids, cpuUs } = await deployments[mode].run(plan.tasks);
      turns[mode].push(cpuUs);
      if (mode === 'on') indexed = indexed.concat(ids);
    }
  }
  return { log, turns, missing: await on.countMissing(indexed) };
}

function rowOf({ log, turns }: Comparison, mode: Mode): string[] {
  const all = turns[mode];
  const means = (['broker', 'indexer', 'nats'] as const).map((name) => mean(all.map((turn) => turn[name])));
  const totals = all.map((turn) => short(totalOf([turn])));
  return [LOGS[log], mode, ...[...means, totalOf(all)].map((us) => short(us)), totals.join(', ')];
}

/** The mean, not the median, because rare work such as a full garbage collection must count. */
function totalOf(turns: readonly CpuTimes[]): number {
  return mean(turns.map(({ broker, indexer, nats }) => broker + indexer + nats));
}

function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}
