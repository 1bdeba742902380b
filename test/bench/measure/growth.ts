import { short } from '../figures.ts';
import { agents, standardShape } from '../load/shapes.ts';
import type { Report } from '../report.ts';
import { durations } from '../report.ts';
import type { Rig } from '../rig.ts';
import { watched } from '../watch.ts';

const TEXT = `
CPU time of the broker process (all threads) per task from publish to completion, in the closed loop of
[session throughput](native.md): tasks of 150 bytes in batches of 100, on a file log that syncs every commit.

- **Agents**: tasks go to the agents round-robin, so with many agents each batch goes to 100 mailboxes. Up to 1,000 agents share
  a session.
- **Workers**: all agents share one capability.
- **Backlog**: tasks are queued in 16 mailboxes before work begins, and each completed task is replaced by a new one.

Other programs can only add to a cost, so each figure is the best of its turns. The CPU time of the clients is not included.
`;

interface Point {
  readonly cpuUs: number;
  readonly perSecond: number;
}

/** Measures how the CPU time per task depends on the number of agents and queued tasks. */
export async function growth(rig: Rig): Promise<Report> {
  const [turns, span] = rig.quick
    ? [1, { warmMs: 1000, measureMs: 1000 }]
    : // The deduplication window fills after a few seconds, and V8 then recompiles.
      [2, { warmMs: 6000, measureMs: 2000 }];
  const counts = rig.quick ? [10, 1000] : [10, 1000, 100_000];
  const backlogs = rig.quick ? [0, 100_000] : [0, 1_000_000];
  const byAgents = new Map<number, Point[]>(counts.map((count) => [count, []]));
  const byWorkers = new Map<number, Point[]>([counts[0]!, counts.at(-1)!].map((count) => [count, []]));
  const byBacklog = new Map<number, Point[]>(backlogs.map((count) => [count, []]));
  for (let turn = 1; turn <= turns; turn++) {
    for (const count of counts) {
      rig.showProgress(`turn ${turn} of ${turns}: ${count} agents`);
      byAgents.get(count)!.push(await point(rig, span, agents(count), 0));
    }
    for (const [count, points] of byWorkers) {
      rig.showProgress(`turn ${turn} of ${turns}: ${count} workers`);
      points.push(await point(rig, span, Array<string>(count).fill('type:summarize'), 0));
    }
    for (const count of backlogs) {
      rig.showProgress(`turn ${turn} of ${turns}: backlog of ${count}`);
      byBacklog.get(count)!.push(await point(rig, span, agents(16), count));
    }
  }
  return {
    text: `${TEXT}\n${turns} turns in new processes. ${durations(span)}`,
    results: [
      summary('agents', byAgents),
      summary('workers of one capability', byWorkers),
      summary('queued tasks', byBacklog),
    ],
    tables: [
      {
        title: 'By agents',
        columns: ['agents', 'CPU, µs/task', '× the first', 'tasks/s'],
        rows: rows(byAgents),
      },
      {
        title: 'By workers of one capability',
        columns: ['workers', 'CPU, µs/task', '× the first', 'tasks/s'],
        rows: rows(byWorkers),
      },
      {
        title: 'By backlog',
        columns: ['queued tasks', 'CPU, µs/task', '× the first', 'tasks/s'],
        rows: rows(byBacklog),
      },
    ],
    charts: [
      {
        title: 'CPU time per task',
        x: 'agents, or queued tasks',
        y: 'µs',
        logX: true,
        series: [
          { name: 'by agents', points: points(byAgents) },
          { name: 'by backlog', points: points(byBacklog) },
        ],
      },
    ],
    raw: {
      byAgents: Object.fromEntries(byAgents),
      byWorkers: Object.fromEntries(byWorkers),
      byBacklog: Object.fromEntries(byBacklog),
    },
  };
}

function point(
  rig: Rig,
  span: { warmMs: number; measureMs: number },
  mailboxes: readonly string[],
  backlog: number,
): Promise<Point> {
  const shape = standardShape(mailboxes, 'task');
  return rig.broker({}, ({ child, port }) =>
    rig.load(async (load) => {
      if (backlog > 0) await load.call('fillLoad', { ...shape, port, tasks: backlog, first: 1e10 });
      const workers = Math.ceil(mailboxes.length / 1000);
      const { output, cpuUs } = await watched(child, () =>
        load.call('nativeLoad', { ...shape, ...span, port, outstanding: 128, workers }),
      );
      const { tasks, ms, from, to } = output;
      return { cpuUs: cpuUs(from, to) / tasks, perSecond: (tasks / ms) * 1000 };
    }),
  );
}

function cost(all: readonly Point[]): number {
  return Math.min(...all.map(({ cpuUs }) => cpuUs));
}

function rows(by: ReadonlyMap<number, readonly Point[]>): string[][] {
  const first = cost([...by.values()][0]!);
  return [...by].map(([count, all]) => [
    short(count),
    cost(all).toFixed(2),
    (cost(all) / first).toFixed(2),
    short(Math.max(...all.map(({ perSecond }) => perSecond))),
  ]);
}

function points(by: ReadonlyMap<number, readonly Point[]>): [number, number][] {
  return [...by].map(([count, all]) => [count, cost(all)]);
}

function summary(what: string, by: ReadonlyMap<number, readonly Point[]>): Report['results'][number] {
  const costs = [...by.values()].map(cost);
  const counts = [...by.keys()];
  return {
    name: `CPU per task with ${short(counts.at(-1)!)} ${what}`,
    value: `${(costs.at(-1)! / costs[0]!).toFixed(2)} × that with ${short(counts[0]!)}`,
  };
}
