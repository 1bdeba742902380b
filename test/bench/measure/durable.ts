import { median, quantile, short } from '../figures.ts';
import type { LatencyAtRate } from '../half-load.ts';
import { latencyAtHalfLoad } from '../half-load.ts';
import { standardShape } from '../load/shapes.ts';
import { withNats } from '../nats.ts';
import type { Report } from '../report.ts';
import { timing } from '../report.ts';
import type { Rig, RunningBroker } from '../rig.ts';
import type { NatsServer } from '../../support/nats/server.ts';

const TASK_BYTES = 150;
const MAILBOX = 'planner';

const TEXT = `
One broker on JetStream (one server, file storage, \`sync_interval: 1s\`). [Clusters on JetStream](cluster.md) has the throughput.

- **One at a time**: a task of ${TASK_BYTES} bytes from publish to delivery, as in [single-task latency](latency.md). The task is stored
  before it is delivered, so its acknowledgement takes no longer.
- **At half the saturated rate**: batches of 100 in an open loop, as in [latency under load](rate.md), with twice the warm-up.
  NATS accepts no appends to a stream while it syncs the stream, so the disk affects the upper percentiles.
- **Recovery**: the time from the start of a broker until it serves a shard with a large backlog in one mailbox, all of which
  it reads from NATS.
`;

/** Measures the latency of tasks on JetStream, and how long a broker takes to recover a shard from it. */
export async function durable(rig: Rig): Promise<Report> {
  const [turns, count, queued] = rig.quick ? [1, 500, 20_000] : [3, 2000, 1_000_000];
  const span = rig.quick ? { warmMs: 500, measureMs: 1500 } : { warmMs: 1500, measureMs: 3000 };
  const pings: number[][] = [];
  const halves: LatencyAtRate[] = [];
  const recoveries: number[] = [];
  for (let turn = 1; turn <= turns; turn++) {
    const showProgress = (what: string): void => rig.showProgress(`turn ${turn} of ${turns}: ${what}`);
    await withNats(async (nats) => {
      await broker(rig, nats, ({ port }) =>
        rig.load(async (load) => {
          showProgress('one at a time');
          pings.push(await load.call('pingLoad', { port, taskBytes: TASK_BYTES, warm: count, count }));
          halves.push(await latencyAtHalfLoad(rig, port, span, showProgress));
          showProgress(`queueing ${short(queued)} tasks`);
          await load.call('fillLoad', { ...standardShape([MAILBOX]), port, tasks: queued, first: 3e9 });
        }),
      );
      showProgress('recovery');
      const began = performance.now();
      await broker(rig, nats, async ({ child }) => {
        while ((await child.call('owned', [MAILBOX])).length === 0) await new Promise(setImmediate);
        recoveries.push(performance.now() - began);
        const { tasks } = await child.call('held', undefined);
        if (tasks < queued) throw new Error(`only ${tasks} of ${queued} tasks were recovered`);
      });
    });
  }
  const ping = (q: number): number => median(pings.map((turn) => quantile(turn, q)));
  const half = (key: keyof LatencyAtRate): number => median(halves.map((turn) => turn[key]));
  const recovery = median(recoveries) / 1000;
  return {
    text: TEXT + timing(turns, span),
    results: [
      {
        name: 'Single-task latency, JetStream',
        value: `p50 ${ping(0.5).toFixed(2)} ms, p99 ${ping(0.99).toFixed(2)} ms`,
      },
      {
        name: 'Latency at half the saturated rate, JetStream',
        value: `p99 ${half('p99').toFixed(2)} ms at ${short(half('rate'))} tasks/s`,
      },
      {
        name: `Recovery of a shard with ${short(queued)} tasks from JetStream`,
        value: `${recovery.toFixed(1)} s`,
      },
    ],
    tables: [
      {
        title: 'Latency in ms from publish to delivery',
        columns: ['', 'p50', 'p99'],
        rows: [
          ['one at a time', ping(0.5).toFixed(2), ping(0.99).toFixed(2)],
          [`${short(half('rate'))} tasks/s`, half('p50').toFixed(2), half('p99').toFixed(2)],
        ],
      },
    ],
    charts: [],
    raw: {
      pings: pings.map((turn) => ({ p50: quantile(turn, 0.5), p99: quantile(turn, 0.99) })),
      halves,
      recoveries,
    },
  };
}

function broker<T>(rig: Rig, nats: NatsServer, use: (broker: RunningBroker) => Promise<T>): Promise<T> {
  return rig.broker({ 'data-log': 'jetstream', 'nats-servers': nats.url, 'service-name': 'b0' }, use);
}
