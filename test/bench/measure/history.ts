import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { Broker, connect } from '../../../src/client/index.ts';
import { median, short, spread } from '../figures.ts';
import { roundTripOverhead } from '../history/overhead.ts';
import { fillHistory, FILTERS, RARE_TASKS, searchTimes } from '../load/history.ts';
import type { Span } from '../load/meter.ts';
import { openLoad } from '../load/open.ts';
import { agents, standardShape } from '../load/shapes.ts';
import type { Report } from '../report.ts';
import { timing } from '../report.ts';
import type { Rig } from '../rig.ts';
import type { Run } from '../run.ts';
import { measured } from '../run.ts';

const SHAPE = standardShape(agents(16));
/** Low enough that the steady load also has to delete old tasks. */
const STEADY_MAX_BYTES = '32MiB';

const TEXT = `
- **Saturated**: the load of [session throughput](native.md), with and without \`history.enabled\`, in alternating order. The
  index caps its CPU time, and skips the tasks beyond that. The ratio is the median of the ratios within each turn.
- **A tenth of the rate**: one open loop, as in [latency under load](rate.md), at a tenth of the saturated rate with history.
  \`history.maxBytes\` is ${STEADY_MAX_BYTES}, so the broker also deletes old tasks.
- **Search**: the median time of a \`SearchTasks\` call for the first 100 matches, from the SDK. The tasks were written directly
  into the history: one per millisecond, with random ids. A _common_ value fills the page. A _rare_ value belongs to ${RARE_TASKS} tasks
  that are spread over the whole history, so the search covers all of it. Text has no index, and is not measured.
`;

/** A saturated run, and the share of its tasks that the index took. */
interface Saturated extends Run {
  readonly indexed: number;
}

/** Measures what the history costs plain tasks, and how the time of a search grows with the history. */
export async function history(rig: Rig): Promise<Report> {
  const roundTrips = await roundTripOverhead(rig);
  const [turns, steadyMs, sizes] = rig.quick
    ? [1, 4000, [10_000, 100_000]]
    : [3, 20_000, [100_000, 1_000_000]];
  const span = rig.quick ? { warmMs: 1000, measureMs: 1500 } : { warmMs: 2500, measureMs: 3000 };
  const runs = { on: [] as Saturated[], off: [] as Saturated[] };
  for (let turn = 1; turn <= turns; turn++) {
    for (const mode of turn % 2 === 1 ? (['on', 'off'] as const) : (['off', 'on'] as const)) {
      rig.showProgress(`turn ${turn} of ${turns}: history ${mode}`);
      runs[mode].push(await saturated(rig, mode, span));
    }
  }
  const ratio = median(runs.on.map(({ perSecond }, turn) => perSecond / runs.off[turn]!.perSecond));
  const tenth = median(runs.on.map(({ perSecond }) => perSecond)) / 10;
  rig.showProgress(`${short(tenth)} tasks/s`);
  const steady = await atRate(rig, tenth, steadyMs);

  const [small, large] = [await searches(rig, sizes[0]!), await searches(rig, sizes[1]!)];
  const growth = (name: string): number => large[name]! / small[name]!;
  const names = Object.keys(FILTERS);
  return {
    text: `One broker, on the file log unless stated otherwise.\n${roundTrips.text}${TEXT}${timing(turns, span)}`,
    results: [
      ...roundTrips.results,
      { name: 'Session throughput with history', value: `${ratio.toFixed(2)} × without` },
      {
        name: `Tasks missing from the index after ${steadyMs / 1000} s at a tenth of that rate`,
        value: `${steady.skipped} of ${short(steady.added + steady.skipped)} at ${short(tenth)} tasks/s; ${steady.gaps} gaps`,
      },
      {
        name: `Search in ${short(sizes[1]!)} tasks, by the filter that slows down most`,
        value: `${Math.max(...names.map(growth)).toFixed(2)} × the time in ${short(sizes[0]!)}`,
      },
    ],
    tables: [
      ...roundTrips.tables,
      {
        title: 'Saturated broker',
        columns: ['history', 'tasks/s', 'range', 'server CPU, µs/task', 'tasks indexed'],
        rows: Object.entries(runs).map(([mode, all]) => [
          mode,
          short(median(all.map(({ perSecond }) => perSecond))),
          spread(all.map(({ perSecond }) => perSecond)),
          short(median(all.map(({ peerCpuUs }) => peerCpuUs))),
          `${(100 * median(all.map(({ indexed }) => indexed))).toFixed(0)} %`,
        ]),
      },
      {
        title: 'Search time in ms',
        columns: ['filter', ...sizes.map((size) => `${short(size)} tasks`), 'ratio'],
        rows: names.map((name) => [
          name,
          ...[small[name]!, large[name]!, growth(name)].map((value) => value.toFixed(2)),
        ]),
      },
    ],
    charts: [],
    raw: { roundTrips: roundTrips.raw, runs, steady, small, large },
    incomplete: roundTrips.incomplete === true,
  };
}

function saturated(rig: Rig, mode: 'on' | 'off', span: Span): Promise<Saturated> {
  return rig.broker({ 'history-enabled': mode }, ({ child, port, httpPort }) =>
    rig.load(async (load) => {
      const { run } = await measured(child, () =>
        load.call('nativeLoad', { ...SHAPE, ...span, port, outstanding: 128 }),
      );
      const { added, skipped } = await summaryCounts(httpPort);
      return { ...run, indexed: added / Math.max(1, added + skipped) };
    }),
  );
}

function atRate(
  rig: Rig,
  tasksPerSecond: number,
  measureMs: number,
): Promise<{ added: number; skipped: number; gaps: number }> {
  return rig.broker({ 'history-max-bytes': STEADY_MAX_BYTES }, async ({ port, httpPort }) => {
    await openLoad({ ...SHAPE, port, tasksPerSecond, warmMs: 0, measureMs, first: 0 });
    const hub = await connect({ address: `127.0.0.1:${port}` });
    const { gaps } = await hub.call(Broker.method.searchTasks, {}).finally(() => hub.close());
    return { ...(await summaryCounts(httpPort)), gaps: gaps.length };
  });
}

async function summaryCounts(httpPort: number): Promise<{ added: number; skipped: number }> {
  const metrics = await (await fetch(`http://127.0.0.1:${httpPort}/metrics`)).text();
  const count = (result: string): number =>
    Number(
      new RegExp(`^agenthub_history_summaries_total{result="${result}"} (\\S+)`, 'm').exec(metrics)?.[1] ?? 0,
    );
  return { added: count('added'), skipped: count('skipped') };
}

/** The median time of each search in a history of that many tasks, in milliseconds. */
async function searches(rig: Rig, tasks: number): Promise<Record<string, number>> {
  const dir = mkdtempSync(join(rig.folder, 'history-'));
  try {
    rig.showProgress(`writing ${short(tasks)} tasks`);
    const firstMs = await fillHistory(dir, tasks);
    rig.showProgress(`searching in ${short(tasks)} tasks`);
    return await rig.broker({ 'data-dir': dir }, ({ port }) =>
      searchTimes(port, firstMs, rig.quick ? 10 : 50),
    );
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}
