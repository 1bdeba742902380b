import type { Version } from '../../release/versions.ts';
import { CURRENT } from '../../release/versions.ts';
import { BacklogBrokers } from '../../support/brokers/backlog-brokers.ts';
import { compiledCli } from '../../support/brokers/compiled-cli.ts';
import { BACKLOG_WINDOW, drainBacklog, fillBacklog } from '../../support/load/backlog.ts';
import { short } from '../figures.ts';
import type { Part } from '../part.ts';
import type { Rig } from '../rig.ts';
import { listOf, repeat } from '../rounds.ts';
import { timed } from '../timed.ts';
import { evict } from './page-cache.ts';

const TASK_BYTES = 100_000;

/** The life of a backlog. Peaks are those of the resident memory. */
export interface BacklogRun {
  readonly queueMbPerSecond: number;
  readonly queuePeakMib: number;
  readonly recoverySeconds: number;
  readonly drainMbPerSecond: number;
  /** The peak of the restarted broker. */
  readonly drainPeakMib: number;
}

/** Measures a backlog that is much larger than the broker's memory. */
export async function backlog(rig: Rig): Promise<Part> {
  const gigabytes = rig.quick ? 0.2 : 1.25;
  const runs = await repeat(rig, 'backlog', () => crashAndDrain(rig, CURRENT, gigabytes));
  return {
    text: `
**Backlog.** One mailbox gets ${short((gigabytes * 1e9) / TASK_BYTES)} tasks of 100 KB from the TypeScript SDK, ${BACKLOG_WINDOW} at a time. The broker is compiled, as in the
packages, and has its default settings and no memory limit. Right after the last publish, it is killed with \`kill -9\` and started again.
_Recovery_ lasts until a new client finds a task. The files are then evicted from the page cache, and one worker completes all tasks and verifies their checksums.

The backlog is larger than the broker's memory, but not than the machine's. Memory holds an index of the tasks and a cache of payloads, so it still grows with the
number of tasks. A backlog on JetStream is not measured here.`,
    tables: [
      listOf(`A backlog of ${gigabytes} GB`, runs, {
        'queueing, MB/s': (run) => run.queueMbPerSecond,
        'peak RSS while queueing, MiB': (run) => run.queuePeakMib,
        'recovery after a crash, s': (run) => run.recoverySeconds,
        'draining, MB/s': (run) => run.drainMbPerSecond,
        'peak RSS while recovering and draining, MiB': (run) => run.drainPeakMib,
      }),
    ],
    raw: runs,
  };
}

/** Queues a backlog on the file log, kills the broker, and drains the backlog from disk. */
export async function crashAndDrain(rig: Rig, version: Version, gigabytes: number): Promise<BacklogRun> {
  const tasks = Math.round((gigabytes * 1e9) / TASK_BYTES);
  await using broker = new BacklogBrokers([], compiledCli(version.path()), rig.folder);
  await broker.start('file');
  const queueSeconds = await timed(() => fillBacklog(broker.address, 0, tasks, TASK_BYTES));
  const queuePeakMib = broker.peakOfRunning / 2 ** 20;
  const recoverySeconds = await timed(() => broker.crash());
  evict(broker.dir);
  const drainSeconds = await timed(async () => {
    const wrong = await drainBacklog(broker.address, tasks);
    if (wrong.length > 0) throw new Error(`${wrong.length} tasks have a wrong payload`);
  });
  return {
    queueMbPerSecond: (gigabytes * 1000) / queueSeconds,
    queuePeakMib,
    recoverySeconds,
    drainMbPerSecond: (gigabytes * 1000) / drainSeconds,
    drainPeakMib: broker.peakOfRunning / 2 ** 20,
  };
}
