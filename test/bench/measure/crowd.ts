import { setTimeout as sleep } from 'node:timers/promises';
import { short } from '../figures.ts';
import { openLoad } from '../load/open.ts';
import { agents, standardShape } from '../load/shapes.ts';
import type { Report } from '../report.ts';
import { timing } from '../report.ts';
import type { Rig } from '../rig.ts';

const WATCHED_MS = 5000;

const TEXT = `
Agents attach in 100 sessions, each with a window of one task. Each agent holds one task and has ten more queued. Another
session then works on 16 mailboxes of its own, which receive batches of 100 tasks of 150 bytes at a fixed rate (an open loop,
as in [latency under load](rate.md)). Its latency is measured before and after the agents arrive. The file log syncs every
commit. While the agents are attached, \`/metrics\` and \`/capacity\` are each read every ${WATCHED_MS / 1000} s, the shortest scrape interval
that a \`BrokerCluster\` allows.
`;

const TASKS_PER_SECOND = 20_000;

/** Measures how many agents and a large backlog affect the latency of other tasks. */
export async function crowd(rig: Rig): Promise<Report> {
  const count = rig.quick ? 10_000 : 100_000;
  const span = rig.quick ? { warmMs: 1000, measureMs: 2000 } : { warmMs: 3000, measureMs: 10_000 };
  const probe = { ...standardShape(agents(16, 'probe')), ...span, tasksPerSecond: TASKS_PER_SECOND };
  return rig.broker({}, ({ child, port, httpPort }) =>
    rig.load(async (load) => {
      rig.showProgress('baseline');
      const alone = await openLoad({ ...probe, port, first: 0 });
      const empty = await child.call('usage', { collect: true });
      const mailboxes = agents(count);
      rig.showProgress(`attaching ${count} agents`);
      let from = performance.now();
      await load.call('attachLoad', { port, sessions: 100, mailboxes, window: 1 });
      const attachMs = performance.now() - from;
      rig.showProgress(`publishing ${count * 11} tasks`);
      from = performance.now();
      await load.call('fillLoad', {
        ...standardShape(mailboxes, 'task'),
        port,
        tasks: count * 11,
        first: 1e10,
      });
      const fillMs = performance.now() - from;
      const held = await child.call('held', undefined);
      rig.showProgress('with all agents attached');
      await child.call('forgetPauses', undefined);
      const underLoad = await monitored(httpPort, () => openLoad({ ...probe, port, first: 1e9 }));
      const { pauses, rssBytes } = await child.call('usage', { collect: false });
      const rows = [
        ['baseline', alone],
        ['with agents and backlog', underLoad],
      ] as const;
      const { p99 } = underLoad;
      return {
        text: TEXT + timing(1, span),
        results: [
          {
            name: `Latency with ${short(count)} agents and ${short(held.tasks - count)} queued tasks`,
            value: `p99 ${p99.toFixed(2)} ms, RSS ${short(rssBytes / 2 ** 20)} MiB`,
          },
        ],
        tables: [
          {
            title: `Latency in ms from due time to delivery, at ${short(TASKS_PER_SECOND)} tasks/s`,
            columns: ['', 'p50', 'p90', 'p99', 'p99.9', 'max'],
            rows: rows.map(([name, delays]) => [
              name,
              ...[delays.p50, delays.p90, delays.p99, delays.p999, delays.most].map((value) =>
                value.toFixed(2),
              ),
            ]),
          },
          {
            title: 'Broker resources',
            columns: ['', ''],
            rows: [
              ['agents attached', `${short(count)} in ${short(attachMs / 1000)} s`],
              ['tasks published', `${short(count * 11)} in ${short(fillMs / 1000)} s`],
              ['unfinished tasks', short(held.tasks)],
              [
                'RSS before and after',
                `${short(empty.rssBytes / 2 ** 20)} MiB, ${short(rssBytes / 2 ** 20)} MiB`,
              ],
              [
                'garbage collection pauses',
                `${pauses.count}, total ${short(pauses.totalMs)} ms, longest ${short(pauses.longestMs)} ms`,
              ],
            ],
          },
        ],
        charts: [],
        raw: { alone, crowded: underLoad, attachMs, fillMs, held, empty, pauses, rssBytes },
      };
    }),
  );
}

/** Runs `run` while polling the endpoints that Prometheus and the operator read. */
async function monitored<T>(httpPort: number, run: () => Promise<T>): Promise<T> {
  let running = true;
  const poll = async (): Promise<void> => {
    for (let turn = 0; running; turn++) {
      const answer = await fetch(`http://127.0.0.1:${httpPort}/${turn % 2 === 0 ? 'metrics' : 'capacity'}`);
      if (!answer.ok) throw new Error(`${answer.url}: ${answer.status}`);
      await answer.arrayBuffer();
      await sleep(WATCHED_MS / 2);
    }
  };
  const [output] = await Promise.all([run().finally(() => (running = false)), poll()]);
  return output;
}
