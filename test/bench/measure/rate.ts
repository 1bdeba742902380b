import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { median, quantile, short } from '../figures.ts';
import { measureCpuSteal } from '../cpu-steal.ts';
import { deliveryFrame } from '../load/bytes.ts';
import { agents, standardShape } from '../load/shapes.ts';
import type { Latencies } from '../load/open.ts';
import { bareOpenLoad, openLoad } from '../load/open.ts';
import type { Report } from '../report.ts';
import { timing } from '../report.ts';
import type { Rig } from '../rig.ts';

const FRACTIONS = [0.1, 0.5, 0.75];

/** The approximate size of a batch of 100 tasks in the log. */
const FLUSH_BYTES = 16 * 1024;
/** Enough to include the disk's own pauses, which can be seconds apart. */
const FLUSHES = 8000;

const TEXT = `
A closed loop first finds the saturated rate, as in [session throughput](native.md). An open loop then publishes fractions of
that rate: batches of 100 are sent on schedule whether or not the broker keeps up. Latency counts from the time at which a task
was due, which avoids coordinated omission. The clients of the open loop are written in Go, and complete every task. The file
log syncs every commit, and there are 16 mailboxes.

- **Disk alone**: sequential writes of ${FLUSH_BYTES / 1024} KiB with fdatasync, from all turns together. No task is delivered before it is synced.
- **Bare grpc-js**: the same bytes on the same schedule through a server that decodes and stores nothing.
- **CPU steal**: the share of time in which the hypervisor did not run this machine. A CPU quota stops a virtual machine for
  milliseconds at a time, and from about 1 % these stops alone determine the p99.
`;

/** Measures latency under load. */
export async function rate(rig: Rig): Promise<Report> {
  const [turns, warmMs, measureMs] = rig.quick ? [1, 500, 1500] : [3, 2500, 3000];
  const shape = standardShape(agents(16));
  const saturated: number[] = [];
  const flushes: number[] = [];
  const bare: Latencies[] = [];
  const cpuSteal = new Map<number, number[]>(FRACTIONS.map((part) => [part, []]));
  const delays = new Map<number, Latencies[]>(FRACTIONS.map((part) => [part, []]));
  for (let turn = 1; turn <= turns; turn++) {
    rig.showProgress(`turn ${turn} of ${turns}: disk`);
    const folder = mkdtempSync(join(rig.folder, 'flush-'));
    const device = { folder, bytes: FLUSH_BYTES, count: rig.quick ? 500 : FLUSHES };
    flushes.push(...(await rig.load((load) => load.call('flushLoad', device))).pooled);
    rmSync(folder, { recursive: true });
    await rig.broker({}, ({ port }) =>
      rig.load(async (load) => {
        rig.showProgress(`turn ${turn} of ${turns}: saturated`);
        const done = await load.call('nativeLoad', { ...shape, port, outstanding: 128, warmMs, measureMs });
        const saturatedRate = (done.tasks / done.ms) * 1000;
        saturated.push(saturatedRate);
        for (const [index, part] of FRACTIONS.entries()) {
          rig.showProgress(`turn ${turn} of ${turns}: ${part * 100} % of ${short(saturatedRate)} tasks/s`);
          const first = (index + 1) * 1e9;
          const tasksPerSecond = saturatedRate * part;
          const host = measureCpuSteal();
          const delivered = await openLoad({ ...shape, port, tasksPerSecond, warmMs, measureMs, first });
          delays.get(part)!.push(delivered);
          cpuSteal.get(part)!.push(host());
        }
      }),
    );
    rig.showProgress(`turn ${turn} of ${turns}: bare grpc-js, at half the saturated rate`);
    const tasksPerSecond = saturated.at(-1)! / 2;
    await rig.bare(async (peer) => {
      const delivery = deliveryFrame({ ...shape, tasks: shape.batch, requester: '' });
      const port = await peer.call('start', { delivery, ack: Buffer.alloc(8) });
      const half = { ...shape, port, tasksPerSecond, warmMs, measureMs, first: 0 };
      bare.push(await bareOpenLoad(half));
    });
  }
  const saturatedRate = median(saturated);
  const of = (measured: readonly Latencies[], key: keyof Latencies): number =>
    median(measured.map((turn) => turn[key]));
  const row = (measured: readonly Latencies[]): string[] =>
    (['p50', 'p90', 'p99', 'p999', 'most'] as const).map((key) => of(measured, key).toFixed(2));
  const half = of(delays.get(0.5)!, 'p99');
  return {
    text: TEXT + timing(turns, { warmMs, measureMs }),
    results: [
      {
        name: 'Latency at half the saturated rate, file log',
        value: `p99 ${half.toFixed(2)} ms at ${short(saturatedRate / 2)} tasks/s`,
      },
    ],
    tables: [
      {
        title: `Latency in ms from due time to delivery; saturated at ${short(saturatedRate)} tasks/s`,
        columns: ['rate', 'tasks/s', 'p50', 'p90', 'p99', 'p99.9', 'max', 'CPU steal'],
        rows: [
          ['disk alone', '', ...[0.5, 0.9, 0.99, 0.999, 1].map((at) => quantile(flushes, at).toFixed(2)), ''],
          ['bare grpc-js, 50 %', short(saturatedRate / 2), ...row(bare), ''],
          ...FRACTIONS.map((part) => [
            `${part * 100} %`,
            short(saturatedRate * part),
            ...row(delays.get(part)!),
            `${(median(cpuSteal.get(part)!) * 100).toFixed(1)} %`,
          ]),
        ],
      },
    ],
    charts: [
      {
        title: 'Latency by load',
        x: '% of the saturated rate',
        y: 'ms',
        series: (['p50', 'p90', 'p99'] as const).map((name) => ({
          name,
          points: FRACTIONS.map((part): [number, number] => [part * 100, of(delays.get(part)!, name)]),
        })),
      },
    ],
    raw: { saturated, bare, delays: Object.fromEntries(delays) },
  };
}
