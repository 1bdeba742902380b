import { statfsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { short } from '../figures.ts';
import type { Rig, RunningBroker } from '../rig.ts';
import { runLoad } from './load.ts';
import type { Part } from '../part.ts';

const TASK_BYTES = 1_000_000;
/** The disk holds the steps, and a log that is not compacted yet. By default, the broker takes two thirds of the disk. */
const DISK_FACTOR = 2;
/** The broker has finished its background work if it has offloaded nothing for so many milliseconds. */
const SETTLE_MS = 2000;

const count = (tasks: number): string => tasks.toLocaleString('en');
const mib = (bytes: number): string => short(bytes / 2 ** 20);

const method = (few: number, many: number, isScaled: boolean): string => `
**Sleeping tasks.** Each task records 1 MB in steps of 50 KB, and sleeps. The memory of one broker is read after a garbage
collection, with ${count(few)} and then with ${count(many)} tasks. _Objects and buffers_ is what V8 and Node count as live.${
  isScaled ? ' This quick run has a tenth of the tasks of the goal.' : ''
}`;

/** Measures how the memory of a broker grows with the journals of sleeping tasks. */
export async function sleeping(rig: Rig): Promise<Part> {
  const [few, many] = rig.quick ? [100, 1000] : [1000, 10_000];
  checkDisk(rig.folder, DISK_FACTOR * many * TASK_BYTES);
  const [before, after] = await rig.broker({}, async (broker) => {
    return [await fillTo(rig, broker, few), await fillTo(rig, broker, many)] as const;
  });
  return {
    text: method(few, many, rig.quick),
    results: [
      {
        name: `Broker memory with ${count(many)} sleeping tasks of 1 MB, relative to ${count(few)} (goal ≤ 1.25 ×)`,
        value: `RSS ${short(after.rss / before.rss)} ×, objects and buffers ${short(after.live / before.live)} ×`,
      },
    ],
    tables: [
      {
        title: 'Sleeping tasks',
        columns: ['tasks', 'RSS, MiB', 'objects and buffers, MiB'],
        rows: [before, after].map(({ tasks, rss, live }) => [count(tasks), mib(rss), mib(live)]),
      },
    ],
    raw: [before, after],
  };
}

async function fillTo(rig: Rig, { child, port, httpPort }: RunningBroker, tasks: number) {
  rig.showProgress(`${count(tasks)} sleeping tasks`);
  const missing = tasks - (await child.call('held', undefined)).tasks;
  await runLoad({ system: 'agenthub', port }, 'fill', { tasks: missing, bytes: TASK_BYTES });
  await untilOffloaded(httpPort);
  const { rssBytes, heapBytes, bufferBytes } = await child.call('usage', { collect: true });
  return { tasks, rss: rssBytes, live: heapBytes + bufferBytes };
}

async function untilOffloaded(httpPort: number): Promise<void> {
  const offloaded = async (): Promise<string | undefined> => {
    const metrics = await (await fetch(`http://127.0.0.1:${httpPort}/metrics`)).text();
    return metrics.match(/^agenthub_offload_bytes_total.*/gm)?.join();
  };
  for (let before, now = await offloaded(); now !== before; now = await offloaded()) {
    before = now;
    await sleep(SETTLE_MS);
  }
}

function checkDisk(folder: string, bytes: number): void {
  const { bavail, bsize } = statfsSync(folder);
  if (bavail * bsize >= bytes) return;
  throw new Error(
    `the sleeping tasks need ${bytes / 1e9} GB in ${folder}; free some space, or pass --folder`,
  );
}
