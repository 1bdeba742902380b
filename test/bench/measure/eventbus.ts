import { median, short, spread } from '../figures.ts';
import type { BusLoadResult } from '../load/bus.ts';
import { goBusLoad } from '../load/gobus.ts';
import { withNats } from '../nats.ts';
import type { Report } from '../report.ts';
import { timing } from '../report.ts';
import type { Rig, RunningBroker } from '../rig.ts';
import type { Run } from '../run.ts';
import { measured } from '../run.ts';

const CONCURRENCY = 256;
const CONNECTIONS = 4;

const TEXT = `
Unary \`eventbus.EventBus/PublishTask\` with ${CONCURRENCY} concurrent calls on ${CONNECTIONS} connections. A call returns when its task is in the
file log and synced to disk. A subscriber (\`SubscribeToTasks\`) in the process of the callers receives the tasks, and every
accepted task that it does not receive counts as lost.

- **Bare grpc-js** does nothing: the same Node clients send the same bytes to a grpc-js server whose handler returns 8 bytes at
  once without decoding the request. It has no subscriber. The ratio is the median of the ratios within each turn.
- **Go clients** need about a third of the CPU time of Node clients, which use most of a core here. With them, the broker is
  also measured on JetStream (one server, file storage).
`;

/** Measures unary publishes per second, relative to a grpc-js server that does nothing. */
export async function eventbus(rig: Rig): Promise<Report> {
  const [turns, span] = rig.quick
    ? [1, { warmMs: 1000, measureMs: 2000 }]
    : [3, { warmMs: 3500, measureMs: 3500 }];
  const load = { ...span, concurrency: CONCURRENCY, connections: CONNECTIONS };
  const broker: Run[] = [];
  const bare: Run[] = [];
  const [go, nats]: Run[][] = [[], []];
  const counts: Pick<BusLoadResult, 'accepted' | 'delivered' | 'lost'>[] = [];
  const count = ({ accepted, delivered, lost }: BusLoadResult): void =>
    void counts.push({ accepted, delivered, lost });
  const fromGo = async ({ child, port }: RunningBroker): Promise<Run> => {
    const { done, run } = await measured(child, () => goBusLoad({ ...load, port }));
    count(done);
    return run;
  };
  for (let turn = 1; turn <= turns; turn++) {
    rig.showProgress(`turn ${turn} of ${turns}: broker`);
    await rig.broker({}, ({ child, port }) =>
      rig.load(async (generator) => {
        const { done, run } = await measured(child, () => generator.call('busLoad', { ...load, port }));
        count(done);
        broker.push(run);
      }),
    );
    rig.showProgress(`turn ${turn} of ${turns}: bare grpc-js`);
    await rig.bare((peer) =>
      rig.load(async (generator) => {
        const port = await peer.call('start', { delivery: Buffer.alloc(8), ack: Buffer.alloc(8) });
        bare.push((await measured(peer, () => generator.call('bareCallLoad', { ...load, port }))).run);
      }),
    );
    rig.showProgress(`turn ${turn} of ${turns}: Go clients`);
    go!.push(await rig.broker({}, fromGo));
    rig.showProgress(`turn ${turn} of ${turns}: Go clients, JetStream`);
    await withNats(async ({ url }) => {
      nats!.push(await rig.broker({ 'data-log': 'jetstream', 'nats-servers': url }, fromGo));
    });
  }
  const perSecond = (runs: readonly Run[]): number => median(runs.map((run) => run.perSecond));
  const ratio = median(broker.map(({ perSecond }, turn) => perSecond / bare[turn]!.perSecond));
  const sum = (key: keyof (typeof counts)[number]): number =>
    counts.reduce((all, each) => all + each[key], 0);
  return {
    text: TEXT + timing(turns, span),
    results: [
      {
        name: 'Unary publishes from Node clients, file log',
        value: `${short(perSecond(broker))}/s, ${ratio.toFixed(2)} × a grpc-js server that does nothing`,
      },
      {
        name: 'Unary publishes from Go clients',
        value: `${short(perSecond(go!))}/s on the file log, ${short(perSecond(nats!))}/s on JetStream`,
      },
      { name: 'Unary publishes that were lost', value: `${sum('lost')} of ${short(sum('accepted'))}` },
    ],
    tables: [
      {
        title: 'Calls per second',
        columns: ['', 'calls/s', 'range', 'server CPU, µs/call', 'client CPU, µs/call'],
        rows: [
          row('broker, Node clients', broker),
          row('bare grpc-js, Node clients', bare),
          row('broker, Go clients', go!),
          row('broker on JetStream, Go clients', nats!),
        ],
      },
    ],
    charts: [],
    raw: { broker, bare, go, nats, counts },
  };
}

function row(name: string, runs: readonly Run[]): string[] {
  const speeds = runs.map(({ perSecond }) => perSecond);
  return [
    name,
    short(median(speeds)),
    spread(speeds),
    short(median(runs.map(({ peerCpuUs }) => peerCpuUs))),
    short(median(runs.map(({ loadCpuUs }) => loadCpuUs))),
  ];
}
