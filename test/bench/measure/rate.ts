import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { median, quantile, short } from '../figures.ts';
import type { DelaysAt } from '../half.ts';
import { atHalf } from '../half.ts';
import { onRamDisk, watchHost } from '../host.ts';
import { deliveryFrame } from '../load/bytes.ts';
import { agents, usual } from '../load/shapes.ts';
import type { Delays } from '../load/open.ts';
import { bareOpenLoad, openLoad } from '../load/open.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';

const PARTS = [0.1, 0.25, 0.5, 0.75];

/** The approximate size of a batch of 100 tasks in the log. */
const FLUSH_BYTES = 16 * 1024;
/** So many that the device's own pauses, which can be seconds apart, are among them. */
const FLUSHES = 30_000;

const TEXT = `
First the most tasks a second that go through (closed loop, as in the measurement \`native\`), then parts of that rate
in an open loop: batches of 100 are published at their times whether or not the broker keeps up, and a delay counts
from the time at which the task was due, not from that at which it could be sent, so that no stall hides
(coordinated omission). The clients of the open loop are in Go, and complete every task. File log with fsync, 16 mailboxes.
Medians of the turns.

Nothing is delivered before it is on the device, so the first row is the device alone: writes of ${FLUSH_BYTES / 1024} KiB with
fdatasync, one after the other, and nothing beside them. The second is what this machine and grpc-js take of it: as many
bytes at the same times, through a peer that reads and stores nothing (see [native sessions](native.md)). The third is what the
broker takes: the same log, but on a RAM disk, at half the rate that saturates it there.

*Withheld* is the part of the processors' time in which the host of a virtual machine did not let it run. A host that limits
a machine by a quota stops it for milliseconds at a time, and from about 1 % on these stops alone decide the p99.
`;

/** Measures how long tasks take under load. */
export async function rate(rig: Rig): Promise<Report> {
  const [turns, warmMs, measureMs] = rig.quick ? [1, 500, 1500] : [5, 5000, 8000];
  const shape = usual(agents(16));
  const saturated: number[] = [];
  const flushes: number[] = [];
  const bare: Delays[] = [];
  const inRam: DelaysAt[] = [];
  const withheld = new Map<number, number[]>(PARTS.map((part) => [part, []]));
  const delays = new Map<number, Delays[]>(PARTS.map((part) => [part, []]));
  for (let turn = 1; turn <= turns; turn++) {
    rig.tell(`turn ${turn} of ${turns}: the device`);
    const folder = mkdtempSync(join(rig.folder, 'flush-'));
    const device = { folder, bytes: FLUSH_BYTES, count: rig.quick ? 500 : FLUSHES };
    flushes.push(...(await rig.load((load) => load.ask('flushLoad', device))).pooled);
    rmSync(folder, { recursive: true });
    await rig.broker({}, ({ port }) =>
      rig.load(async (load) => {
        rig.tell(`turn ${turn} of ${turns}: saturated`);
        const done = await load.ask('nativeLoad', { ...shape, port, outstanding: 128, warmMs, measureMs });
        const most = (done.tasks / done.ms) * 1000;
        saturated.push(most);
        for (const [index, part] of PARTS.entries()) {
          rig.tell(`turn ${turn} of ${turns}: ${part * 100} % of ${short(most)} tasks/s`);
          const first = (index + 1) * 1e9;
          const tasksPerSecond = most * part;
          const host = watchHost();
          const delivered = await openLoad({ ...shape, port, tasksPerSecond, warmMs, measureMs, first });
          delays.get(part)!.push(delivered);
          withheld.get(part)!.push(host());
        }
      }),
    );
    await onRamDisk((ram) =>
      rig.broker({ 'data-dir': ram }, async ({ port }) => {
        const tell = (what: string): void => rig.tell(`turn ${turn} of ${turns}: RAM disk, ${what}`);
        inRam.push(await atHalf(rig, port, { warmMs, measureMs }, tell));
      }),
    );
    rig.tell(`turn ${turn} of ${turns}: bare grpc-js, at half the rate on the device`);
    const tasksPerSecond = saturated.at(-1)! / 2;
    await rig.bare(async (peer) => {
      const delivery = deliveryFrame({ ...shape, tasks: shape.batch, requester: '' });
      const port = await peer.ask('start', { delivery, ack: Buffer.alloc(8) });
      const half = { ...shape, port, tasksPerSecond, warmMs, measureMs, first: 0 };
      bare.push(await bareOpenLoad(half));
    });
  }
  const most = median(saturated);
  const of = (measured: readonly Delays[], key: keyof Delays): number =>
    median(measured.map((turn) => turn[key]));
  const row = (measured: readonly Delays[]): string[] =>
    (['p50', 'p90', 'p99', 'p999', 'most'] as const).map((key) => of(measured, key).toFixed(2));
  const half = of(delays.get(0.5)!, 'p99');
  return {
    text: TEXT,
    targets: [
      {
        measure: 'p99 of publish → delivered at half the saturated rate',
        reach: '≤ 5 ms',
        got: `${half.toFixed(2)} ms at ${short(most / 2)} tasks/s; bare grpc-js: ${of(bare, 'p99').toFixed(2)} ms`,
        reached: half <= 5,
      },
    ],
    tables: [
      {
        title: `Milliseconds from due to delivered; saturated at ${short(most)} tasks/s`,
        columns: ['rate', 'tasks/s', 'p50', 'p90', 'p99', 'p99.9', 'longest', 'withheld'],
        rows: [
          [
            'device alone',
            '',
            ...[0.5, 0.9, 0.99, 0.999, 1].map((at) => quantile(flushes, at).toFixed(2)),
            '',
          ],
          ['bare grpc-js, 50 %', short(most / 2), ...row(bare), ''],
          ...(inRam.length > 0
            ? [['RAM disk, 50 %', short(median(inRam.map(({ rate }) => rate))), ...row(inRam), '']]
            : []),
          ...PARTS.map((part) => [
            `${part * 100} %`,
            short(most * part),
            ...row(delays.get(part)!),
            `${(median(withheld.get(part)!) * 100).toFixed(1)} %`,
          ]),
        ],
      },
    ],
    charts: [
      {
        title: 'Delay by load',
        x: '% of the saturated rate',
        y: 'ms',
        series: (['p50', 'p90', 'p99'] as const).map((name) => ({
          name,
          points: PARTS.map((part): [number, number] => [part * 100, of(delays.get(part)!, name)]),
        })),
      },
    ],
    raw: { saturated, bare, inRam, delays: Object.fromEntries(delays) },
  };
}
