import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../../src/client/index.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';

const MAX = 100_000;
const PERIOD_MS = 1000;
/** The precision of the time between two task events, in milliseconds. */
const ROUNDING_MS = 2;
const COSTS = [200, 3000, 700, 1500, 400];

const CONTENDERS = [
  { name: 'one mailbox', mailboxes: 1, suffix: '' },
  { name: '8 mailboxes with a shared limit', mailboxes: 8, suffix: ' shared model' },
];

const method = (periods: number): string => `
One broker has a limit of ${MAX.toLocaleString('en')} cost per second. Its mailboxes have a backlog of tasks that cost ${Math.min(...COSTS)} to
${Math.max(...COSTS).toLocaleString('en')}, with exact estimates. Each handler takes 100 ms. The run lasts ${periods} s after a warm-up of 1.5 s.

- **Use** is the cost of the started tasks, relative to the limit.
- **Peak** is the highest cost in any ${PERIOD_MS - ROUNDING_MS} ms, which is the period less the rounding of two times.

The times are those of the deliveries, as the broker reports them to a watcher.
`;

interface Start {
  readonly atMs: number;
  readonly cost: number;
}

/** Measures how much of a limit on cost is used under overload. */
export async function costLimit(rig: Rig): Promise<Report> {
  const periods = rig.quick ? 3 : 15;
  const figures = [];
  for (const { name, mailboxes, suffix } of CONTENDERS) {
    rig.showProgress(name);
    const limit = `${MAX} cost/${PERIOD_MS}ms${suffix}`;
    const starts = await rig.broker({}, ({ port }) => overload(port, mailboxes, limit, periods + 3));
    const fromMs = starts[0]!.atMs + 1.5 * PERIOD_MS;
    const use = costIn(starts, fromMs, periods * PERIOD_MS) / (periods * MAX);
    const peak = Math.max(...starts.map(({ atMs }) => costIn(starts, atMs, PERIOD_MS - ROUNDING_MS))) / MAX;
    figures.push({ name, use, peak });
  }
  const percent = (share: number): string => `${(100 * share).toFixed(1)} %`;
  const rows = figures.map(({ name, use, peak }) => [name, percent(use), percent(peak)]);
  return {
    text: method(periods),
    results: rows.map(([name, use, peak]) => ({
      name: `Use of a limit: ${name}`,
      value: `${use}, peak ${peak}`,
    })),
    tables: [
      { title: 'Share of the limit', columns: ['', 'use (goal ≥ 95 %)', 'peak (goal ≤ 100 %)'], rows },
    ],
    charts: [],
    raw: figures,
  };
}

async function overload(port: number, count: number, limit: string, periods: number): Promise<Start[]> {
  await using hub = await connect({ address: `127.0.0.1:${port}`, env: {}, logger: false });
  await hub.setThrottle('model-*', limit);
  const mailboxes = Array.from({ length: count }, (_, index) => `model-${index}`);
  const backlog = Array.from({ length: 200 * periods }, (_, index) => ({
    id: String(index),
    to: mailboxes[index % count]!,
    cost: COSTS[index % COSTS.length]!,
  }));
  await hub.publishBatch(backlog);
  const starts: Start[] = [];
  for (const mailbox of mailboxes) {
    await hub.watch(mailbox, ({ id, state, atMs }) => {
      if (state === 'running') starts.push({ atMs, cost: backlog[Number(id)]!.cost });
    });
  }
  for (const mailbox of mailboxes) await hub.work(mailbox, () => sleep(100), { concurrency: 200 });
  await sleep(periods * PERIOD_MS);
  return starts.toSorted((a, b) => a.atMs - b.atMs);
}

function costIn(starts: readonly Start[], fromMs: number, ms: number): number {
  return starts.reduce((sum, { atMs, cost }) => sum + (atMs >= fromMs && atMs < fromMs + ms ? cost : 0), 0);
}
