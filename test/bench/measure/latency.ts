import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { median, quantile } from '../figures.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';

const TASK_BYTES = 150;
/** The approximate size of such a task in the log, including the headers of its record and of the segment. */
const RECORD_BYTES = 256;

const TEXT = `
One task of ${TASK_BYTES} bytes at a time, from writing the publish frame until the worker, in the same process as the publisher,
receives the delivery. The next task follows when the completion is acknowledged. Baselines:

- **Write and fdatasync**: the file log delivers a task only after syncing it, so these rows show sequential writes of
  ${RECORD_BYTES} bytes in the same folder. Blocking calls measure the disk and the file system alone. The broker uses Node's thread pool.
- **Bare grpc-js**: a server that does nothing but answer a message on one stream with a message on another.
`;

/** Measures the latency of a single task from its publisher to its worker. */
export async function latency(rig: Rig): Promise<Report> {
  const [turns, warm, count] = rig.quick ? [1, 200, 500] : [3, 3000, 3000];
  const samples = new Map<string, number[][]>();
  const note = (name: string, values: number[]): void => {
    samples.set(name, [...(samples.get(name) ?? []), values]);
  };
  for (let turn = 1; turn <= turns; turn++) {
    rig.showProgress(`turn ${turn} of ${turns}: disk`);
    await rig.load(async (load) => {
      const folder = mkdtempSync(join(rig.folder, 'flush-'));
      const { blocking, pooled } = await load.call('flushLoad', { folder, bytes: RECORD_BYTES, count });
      rmSync(folder, { recursive: true });
      note('write and fdatasync, blocking', blocking);
      note('write and fdatasync, thread pool', pooled);
    });
    rig.showProgress(`turn ${turn} of ${turns}: bare grpc-js`);
    await rig.bare((peer) =>
      rig.load(async (load) => {
        const port = await peer.call('start', {
          delivery: Buffer.alloc(TASK_BYTES, 1),
          ack: Buffer.alloc(8),
        });
        note('bare grpc-js', await load.call('barePingLoad', { port, taskBytes: TASK_BYTES, warm, count }));
      }),
    );
    for (const log of ['memory', 'file']) {
      rig.showProgress(`turn ${turn} of ${turns}: ${log} log`);
      await rig.broker({ 'data-log': log }, ({ port }) =>
        rig.load(async (load) => {
          note(`${log} log`, await load.call('pingLoad', { port, taskBytes: TASK_BYTES, warm, count }));
        }),
      );
    }
  }
  const of = (name: string, q: number): number =>
    median((samples.get(name) ?? []).map((turn) => quantile(turn, q)));
  const memory = of('memory log', 0.5);
  const file = of('file log', 0.5);
  return {
    text: `${TEXT}\nFigures are medians of ${turns} turns in new processes, each with ${count} tasks after a warm-up of ${warm}.`,
    results: [
      { name: 'Single-task latency, memory log', value: `p50 ${memory.toFixed(3)} ms` },
      { name: 'Single-task latency, file log', value: `p50 ${file.toFixed(3)} ms` },
    ],
    tables: [
      {
        title: 'Latency in ms',
        columns: ['', 'p50', 'p90', 'p99', 'p99.9'],
        rows: [...samples.keys()].map((name) => [
          name,
          ...[0.5, 0.9, 0.99, 0.999].map((q) => of(name, q).toFixed(3)),
        ]),
      },
    ],
    charts: [],
    raw: Object.fromEntries(
      [...samples].map(([name, all]) => [
        name,
        all.map((turn) => ({ p50: quantile(turn, 0.5), p99: quantile(turn, 0.99), count: turn.length })),
      ]),
    ),
  };
}
