import { setTimeout as sleep } from 'node:timers/promises';
import { short } from '../figures.ts';
import { openLoad } from '../load/open.ts';
import { agents, usual } from '../load/shapes.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';

const WATCHED_MS = 5000;

const TEXT = `
Agents are attached in 100 sessions with a window of one task each. Each gets one task that it holds and ten that
stay queued. Then another session works on 16 mailboxes of its own, to which batches of 100 tasks of 150 bytes are
published at a fixed rate (open loop, as in the measurement \`rate\`), and is measured. File log with fsync.
In the crowd, \`/metrics\` and \`/capacity\` are read every ${WATCHED_MS / 1000} s, the most often that a \`BrokerCluster\` lets Prometheus.
`;

const TASKS_PER_SECOND = 20_000;

/** Measures whether very many agents and tasks slow down others. */
export async function crowd(rig: Rig): Promise<Report> {
  const count = rig.quick ? 10_000 : 100_000;
  const span = rig.quick ? { warmMs: 1000, measureMs: 2000 } : { warmMs: 5000, measureMs: 30_000 };
  const probe = { ...usual(agents(16, 'probe')), ...span, tasksPerSecond: TASKS_PER_SECOND };
  return rig.broker({}, ({ child, port, httpPort }) =>
    rig.load(async (load) => {
      rig.tell('before the crowd');
      const alone = await openLoad({ ...probe, port, first: 0 });
      const empty = await child.ask('usage', { collect: true });
      const mailboxes = agents(count);
      rig.tell(`attaching ${count} agents`);
      let from = performance.now();
      await load.ask('attachLoad', { port, sessions: 100, mailboxes, window: 1 });
      const attachMs = performance.now() - from;
      rig.tell(`publishing ${count * 11} tasks`);
      from = performance.now();
      await load.ask('fillLoad', { ...usual(mailboxes, 'task'), port, tasks: count * 11, first: 1e10 });
      const fillMs = performance.now() - from;
      const held = await child.ask('held', undefined);
      rig.tell('in the crowd');
      await child.ask('forgetPauses', undefined);
      const crowded = await monitored(httpPort, () => openLoad({ ...probe, port, first: 1e9 }));
      const { pauses, rssBytes } = await child.ask('usage', { collect: false });
      const rows = [
        ['alone', alone],
        ['in the crowd', crowded],
      ] as const;
      const { p99 } = crowded;
      return {
        text: TEXT,
        targets: [
          {
            measure: `${short(count)} agents attached (100 sessions), ${short(held.tasks - count)} queued tasks`,
            reach: 'p99 ≤ 20 ms',
            got: `p99 ${p99.toFixed(2)} ms, RSS ${short(rssBytes / 2 ** 20)} MiB, longest pause ${short(pauses.longestMs)} ms`,
            reached: p99 <= 20 && held.tasks >= count * 11,
          },
        ],
        tables: [
          {
            title: `Milliseconds from due to delivered at ${short(TASKS_PER_SECOND)} tasks/s`,
            columns: ['', 'p50', 'p90', 'p99', 'p99.9', 'longest'],
            rows: rows.map(([name, delays]) => [
              name,
              ...[delays.p50, delays.p90, delays.p99, delays.p999, delays.most].map((value) =>
                value.toFixed(2),
              ),
            ]),
          },
          {
            title: 'The broker in the crowd',
            columns: ['', ''],
            rows: [
              ['agents attached', `${short(count)} in ${short(attachMs / 1000)} s`],
              ['tasks published', `${short(count * 11)} in ${short(fillMs / 1000)} s`],
              ['tasks that have not ended', short(held.tasks)],
              [
                'RSS before and in the crowd',
                `${short(empty.rssBytes / 2 ** 20)} MiB, ${short(rssBytes / 2 ** 20)} MiB`,
              ],
              [
                'pauses of the garbage collector',
                `${pauses.count}, ${short(pauses.totalMs)} ms together, the longest ${short(pauses.longestMs)} ms`,
              ],
            ],
          },
        ],
        charts: [],
        raw: { alone, crowded, attachMs, fillMs, held, empty, pauses, rssBytes },
      };
    }),
  );
}

/** Runs `run` while the broker is asked what Prometheus and the operator ask. */
async function monitored<T>(httpPort: number, run: () => Promise<T>): Promise<T> {
  let running = true;
  const ask = async (): Promise<void> => {
    for (let turn = 0; running; turn++) {
      const answer = await fetch(`http://127.0.0.1:${httpPort}/${turn % 2 === 0 ? 'metrics' : 'capacity'}`);
      if (!answer.ok) throw new Error(`${answer.url}: ${answer.status}`);
      await answer.arrayBuffer();
      await sleep(WATCHED_MS / 2);
    }
  };
  const [output] = await Promise.all([run().finally(() => (running = false)), ask()]);
  return output;
}
