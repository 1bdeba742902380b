import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';
import type { Method } from '../scale-out/page.ts';
import { MIN_IDLE, reportOf } from '../scale-out/page.ts';
import type { Row, Scenario, ScenarioKey } from '../scale-out/rows.ts';
import { SCENARIOS } from '../scale-out/rows.ts';
import type { Figures } from '../scale-out/samples.ts';
import type { Setup } from '../scale-out/testbed.ts';
import { Testbed } from '../scale-out/testbed.ts';

const LARGEST = 6;
/** The CPU limit of a broker, in cores. With more than `max`, the one process of all clients could be the limit. */
const LIMIT = { min: 0.05, trial: 0.125, max: 0.2, step: 0.005 };
/** The share of the machine that is left for the kernel, and for runs that cost more than the trial. */
const MARGIN = 0.08;

const FULL: Method = {
  rounds: 3,
  compileMs: 45_000,
  warmMs: 1500,
  settleMs: 3000,
  rebalanceMs: 18_000,
  measureMs: 5000,
};
const QUICK: Method = {
  rounds: 1,
  compileMs: 12_000,
  warmMs: 1000,
  settleMs: 500,
  rebalanceMs: 500,
  measureMs: 2000,
};

/** Measures how the throughput of a cluster grows with its brokers. */
export async function scaleOut(rig: Rig): Promise<Report> {
  const method = rig.quick ? QUICK : FULL;
  const checkout = join(import.meta.dirname, '../../..');
  await using testbed = await Testbed.start({ checkout, brokers: LARGEST, folder: rig.folder });
  // Most code runs only once in a turn, so turns need the longer warm-up.
  for (const [scenario, share] of [
    [SCENARIOS.requests, 0.3],
    [SCENARIOS.turns, 0.7],
  ] as const) {
    rig.showProgress(`warm-up: ${scenario.name}`);
    await testbed.warm(setupOf(scenario, LARGEST, LIMIT.trial), share * method.compileMs);
  }
  rig.showProgress('choosing the CPU limit');
  const trial = await testbed.run(setupOf(SCENARIOS.requests, LARGEST, LIMIT.trial), method);
  const limit = affordableLimit(trial.figures);
  const rows = emptyRows(rig, limit);
  for (let round = 1; round <= method.rounds; round++) {
    // The direction alternates, so that a drift in the speed of the machine favours no row.
    for (const row of round % 2 === 1 ? rows : rows.toReversed()) {
      const scenario = SCENARIOS[row.scenario];
      rig.showProgress(`round ${round} of ${method.rounds}: ${scenario.name}, ${row.brokers}`);
      const movesShards = row.brokers > 1 && scenario.spread === undefined;
      const phases = { ...method, settleMs: movesShards ? method.rebalanceMs : method.settleMs };
      const { figures } = await testbed.run(setupOf(scenario, row.brokers, row.limit), phases);
      row.runs.push(figures);
    }
  }
  return reportOf(rows, method, limit);
}

/** One broker gets no partitions: they would only slow it down, and so improve the ratios. */
function setupOf(scenario: Scenario, brokers: number, limit: number): Setup {
  return { ...scenario, brokers, limit, spread: brokers === 1 ? undefined : scenario.spread };
}

/** The highest limit at which the largest cluster, its NATS server and its clients leave enough of the machine idle. */
function affordableLimit({ brokersUs, natsUs, clientsUs }: Figures): number {
  const usable = availableParallelism() * (1 - MIN_IDLE - MARGIN);
  const cores = (usable * brokersUs) / (brokersUs + natsUs + clientsUs) / LARGEST;
  const rounded = Number((Math.floor(cores / LIMIT.step) * LIMIT.step).toFixed(3));
  return Math.min(Math.max(rounded, LIMIT.min), LIMIT.max);
}

function emptyRows({ quick, match }: Rig, limit: number): (Row & { readonly runs: Figures[] })[] {
  return (Object.entries(SCENARIOS) as [ScenarioKey, Scenario][])
    .filter(([, { name }]) => name.includes(match))
    .flatMap(([scenario, { sizes, quickSizes, limit: own }]) =>
      (quick ? quickSizes : sizes).map((brokers) => ({ scenario, brokers, limit: own ?? limit, runs: [] })),
    );
}
