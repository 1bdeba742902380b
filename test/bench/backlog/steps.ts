import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../../src/client/index.ts';
import { silent } from '../../../src/std/logger.ts';
import { BacklogBrokers } from '../../support/brokers/backlog-brokers.ts';
import { drainBacklog, fillBacklog, numberedPayload } from '../../support/load/backlog.ts';
import { compiledCli } from '../../support/brokers/compiled-cli.ts';
import type { Rig } from '../rig.ts';
import { evict, readSequentially } from './files.ts';

export const TASK_BYTES = 100_000;
/** The traffic beside a backlog goes to this many mailboxes, and so to every shard. */
const OTHER_MAILBOXES = 100;

export type LogKind = 'file' | 'jetstream';

/** Starts brokers without a history. */
export async function startBrokers(rig: Rig, log: LogKind, ...flags: string[]): Promise<BacklogBrokers> {
  const brokers = new BacklogBrokers(['--history-enabled=false', ...flags], compiledCli(), rig.folder);
  await brokers.start(log);
  return brokers;
}

/** Queues the backlog. */
export async function fill(brokers: BacklogBrokers, tasks: number) {
  await fillBacklog(brokers.address, 0, tasks / 10, TASK_BYTES);
  const rssAtTenth = brokers.peakBytes;
  const seconds = await timed(() => fillBacklog(brokers.address, tasks / 10, tasks, TASK_BYTES));
  return {
    rssAtTenth,
    rss: brokers.peakBytes,
    fillRate: (0.9 * tasks * TASK_BYTES) / seconds,
    fillWrites: brokers.writtenBytes / (tasks * TASK_BYTES),
  };
}

/** Crashes the owner of the backlog, and that of as many small tasks. */
export async function recover(rig: Rig, log: LogKind, brokers: BacklogBrokers, tasks: number) {
  const recovery = await timed(() => brokers.crash());
  await using small = await startBrokers(rig, log);
  await fillBacklog(small.address, 0, tasks, 100);
  return { recovery, smallRecovery: await timed(() => small.crash()) };
}

/** Runs the same traffic beside the backlog and on empty brokers, and attributes the difference to the backlog. */
export async function rest(rig: Rig, log: LogKind, brokers: BacklogBrokers, tasks: number, seconds: number) {
  await using empty = await startBrokers(rig, log);
  const [beside, alone] = await Promise.all([
    writesOfTraffic(brokers, seconds),
    writesOfTraffic(empty, seconds),
  ]);
  return { restWrites: (beside - alone) / (tasks * TASK_BYTES) };
}

/** Drains the backlog from a cold cache, and a fifth of it from memory. */
export async function drain(rig: Rig, log: LogKind, brokers: BacklogBrokers, tasks: number) {
  evict(brokers.dir);
  const readRate = await readSequentially(brokers.dir);
  evict(brokers.dir);
  const coldRate = await drainRate(brokers, tasks);
  const peakRss = brokers.peakBytes;
  await brokers[Symbol.asyncDispose]();
  await using cached = await startBrokers(rig, log, '--data-cache-bytes=8GiB');
  await fillBacklog(cached.address, 0, tasks / 5, TASK_BYTES);
  return { readRate, coldRate, peakRss, memoryRate: await drainRate(cached, tasks / 5) };
}

async function drainRate({ address }: BacklogBrokers, tasks: number): Promise<number> {
  const seconds = await timed(async () => {
    const wrong = await drainBacklog(address, tasks);
    if (wrong.length > 0) throw new Error(`${wrong.length} tasks have a wrong payload`);
  });
  return (tasks * TASK_BYTES) / seconds;
}

async function writesOfTraffic(brokers: BacklogBrokers, seconds: number): Promise<number> {
  const before = brokers.writtenBytes;
  await using hub = await connect({ address: brokers.address, logger: silent });
  const tasks = Array.from({ length: OTHER_MAILBOXES }, (_, number) => ({
    to: `type:other-${number}`,
    payload: numberedPayload(number, 10_000),
  }));
  await Promise.all(tasks.map(({ to }) => hub.work(to, () => {})));
  for (let second = 0; second < seconds; second++)
    await Promise.all([sleep(1000), ...tasks.map((task) => hub.publish(task))]);
  return brokers.writtenBytes - before;
}

async function timed(run: () => Promise<void>): Promise<number> {
  const started = performance.now();
  await run();
  return (performance.now() - started) / 1000;
}
