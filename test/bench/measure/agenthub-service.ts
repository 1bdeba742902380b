import { median, short, spread } from '../figures.ts';
import type { BusLoad, BusLoadResult } from '../load/bus.ts';
import { goBusLoad } from '../load/gobus.ts';
import { goMessageLoad } from '../load/hub-messages.ts';
import type { Report } from '../report.ts';
import { timing } from '../report.ts';
import type { Rig } from '../rig.ts';
import type { Run } from '../run.ts';
import { measured } from '../run.ts';

const CONCURRENCY = 256;
const CONNECTIONS = 4;

const TEXT = `
Unary \`agenthub.AgentHub/PublishMessage\` beside \`eventbus.EventBus/PublishTask\`, each with ${CONCURRENCY} concurrent calls on
${CONNECTIONS} connections from Go clients, and a new broker for each run. A call returns when its content is in the file log and synced
to disk. A subscriber in the process of the callers receives everything, and what it does not receive counts as lost. The ratio
is the median of the ratios within each turn.

The messages have a recipient and no task id, so both calls end with the delivery. A message with a task id costs more, and is not
measured here: the broker also holds its lease, stores its updates, and keeps its record.
`;

/** Measures delivered messages of `agenthub.AgentHub` per second, relative to tasks of the event bus. */
export async function agentHubService(rig: Rig): Promise<Report> {
  const [turns, span] = rig.quick
    ? [1, { warmMs: 1000, measureMs: 2000 }]
    : [3, { warmMs: 3500, measureMs: 3500 }];
  const messages: Run[] = [];
  const tasks: Run[] = [];
  const total = { accepted: 0, lost: 0 };
  const measure = (load: (load: BusLoad) => Promise<BusLoadResult>): Promise<Run> =>
    rig.broker({}, async ({ child, port }) => {
      const options = { ...span, port, concurrency: CONCURRENCY, connections: CONNECTIONS };
      const { done, run } = await measured(child, () => load(options));
      total.accepted += done.accepted;
      total.lost += done.lost;
      return run;
    });
  for (let turn = 1; turn <= turns; turn++) {
    rig.showProgress(`turn ${turn} of ${turns}: PublishMessage`);
    messages.push(await measure(goMessageLoad));
    rig.showProgress(`turn ${turn} of ${turns}: PublishTask`);
    tasks.push(await measure(goBusLoad));
  }
  const ratio = median(messages.map(({ perSecond }, turn) => perSecond / tasks[turn]!.perSecond));
  const perSecond = median(messages.map((run) => run.perSecond));
  return {
    text: TEXT + timing(turns, span),
    results: [
      {
        name: '`PublishMessage` delivered, file log',
        value: `${short(perSecond)}/s, ${ratio.toFixed(2)} × the event bus; ${total.lost} of ${short(total.accepted)} calls lost`,
      },
    ],
    tables: [
      {
        title: 'Calls per second',
        columns: ['', 'calls/s', 'range', 'server CPU, µs/call'],
        rows: [row('`PublishMessage`', messages), row('`PublishTask`', tasks)],
      },
    ],
    charts: [],
    raw: { messages, tasks, total },
  };
}

function row(name: string, runs: readonly Run[]): string[] {
  const speeds = runs.map(({ perSecond }) => perSecond);
  return [name, short(median(speeds)), spread(speeds), short(median(runs.map(({ peerCpuUs }) => peerCpuUs)))];
}
