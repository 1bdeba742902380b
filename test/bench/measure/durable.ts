import { median, quantile, short } from '../figures.ts';
import type { DelaysAt } from '../half.ts';
import { atHalf } from '../half.ts';
import { onRamDisk } from '../host.ts';
import { usual } from '../load/shapes.ts';
import { withNats } from '../nats.ts';
import type { Report } from '../report.ts';
import type { Rig, RunningBroker } from '../rig.ts';
import type { NatsServer } from '../../support/nats-server.ts';

const TASK_BYTES = 150;
const MAILBOX = 'planner';

const TEXT = `
One broker whose log is in NATS JetStream (one server, file storage, \`sync_interval: 1s\`), as in
[brokers on NATS](cluster.md); there it is about cost, here about time.

- **One at a time**: a task of ${TASK_BYTES} bytes, from its publish to its delivery, as in [latency](latency.md). It is stored
  before that, so the acknowledgement takes no longer.
- **At half the saturated rate**: batches of 100 in an open loop, as in [latency under load](rate.md). NATS takes no appends to
  a stream while it flushes it. With its store on a RAM disk, that takes no time: the difference is the device's share.
- **Recovery**: a broker starts again while one mailbox, and so one shard, holds that many tasks, until it serves the shard.
  Everything is read from NATS.

Medians of the turns.
`;

/** Measures how long tasks take through a log in NATS, and how long a broker takes to read it again. */
export async function durable(rig: Rig): Promise<Report> {
  const [turns, count, queued] = rig.quick ? [1, 500, 20_000] : [5, 5000, 1_000_000];
  const span = rig.quick ? { warmMs: 500, measureMs: 1500 } : { warmMs: 5000, measureMs: 8000 };
  const pings: number[][] = [];
  const halves: DelaysAt[] = [];
  const inRam: DelaysAt[] = [];
  const recoveries: number[] = [];
  for (let turn = 1; turn <= turns; turn++) {
    const tell = (what: string): void => rig.tell(`turn ${turn} of ${turns}: ${what}`);
    await withNats(async (nats) => {
      await broker(rig, nats, ({ port }) =>
        rig.load(async (load) => {
          tell('one at a time');
          pings.push(await load.ask('pingLoad', { port, taskBytes: TASK_BYTES, warm: count, count }));
          halves.push(await atHalf(rig, port, span, tell));
          tell(`${short(queued)} tasks stay`);
          await load.ask('fillLoad', { ...usual([MAILBOX]), port, tasks: queued, first: 3e9 });
        }),
      );
      tell('recovery');
      const began = performance.now();
      await broker(rig, nats, async ({ child }) => {
        while ((await child.ask('owned', [MAILBOX])).length === 0) await new Promise(setImmediate);
        recoveries.push(performance.now() - began);
        const { tasks } = await child.ask('held', undefined);
        if (tasks < queued) throw new Error(`only ${tasks} of ${queued} tasks are back`);
      });
    });
    const measure = async ({ port }: RunningBroker): Promise<void> => {
      inRam.push(await atHalf(rig, port, span, (what) => tell(`RAM disk, ${what}`)));
    };
    await onRamDisk((folder) => withNats((nats) => broker(rig, nats, measure), { folder }));
  }
  const ping = (q: number): number => median(pings.map((turn) => quantile(turn, q)));
  const half = (key: keyof DelaysAt, turns = halves): number => median(turns.map((turn) => turn[key]));
  const row = (turns: DelaysAt[], where = ''): string[] => [
    `${short(half('rate', turns))} tasks/s${where}`,
    half('p50', turns).toFixed(2),
    half('p99', turns).toFixed(2),
  ];
  const recovery = median(recoveries) / 1000;
  return {
    text: TEXT,
    targets: [
      {
        measure: 'log in NATS: latency, 1 in flight, publish → delivered',
        reach: 'p50 ≤ 1 ms, p99 ≤ 3 ms',
        got: `p50 ${ping(0.5).toFixed(2)} ms, p99 ${ping(0.99).toFixed(2)} ms`,
        reached: ping(0.5) <= 1 && ping(0.99) <= 3,
      },
      {
        measure: 'log in NATS: p99 of publish → delivered at half the saturated rate',
        reach: '≤ 8 ms',
        got: `${half('p99').toFixed(2)} ms at ${short(half('rate'))} tasks/s`,
        reached: half('p99') <= 8,
      },
      {
        measure: `log in NATS: recovery of a shard with ${short(queued)} tasks`,
        reach: '≤ 10 s',
        got: `${recovery.toFixed(1)} s, ${short(queued / recovery)} tasks/s`,
        reached: recovery <= 10,
      },
    ],
    tables: [
      {
        title: 'Milliseconds from publish to delivery',
        columns: ['', 'p50', 'p99'],
        rows: [
          ['one at a time', ping(0.5).toFixed(2), ping(0.99).toFixed(2)],
          row(halves),
          ...(inRam.length > 0 ? [row(inRam, ', NATS on a RAM disk')] : []),
        ],
      },
    ],
    charts: [],
    raw: {
      pings: pings.map((turn) => ({ p50: quantile(turn, 0.5), p99: quantile(turn, 0.99) })),
      halves,
      inRam,
      recoveries,
    },
  };
}

function broker<T>(rig: Rig, nats: NatsServer, use: (broker: RunningBroker) => Promise<T>): Promise<T> {
  return rig.broker({ 'data-log': 'jetstream', 'nats-servers': nats.url, 'service-name': 'b0' }, use);
}
