import { expect } from '@jest/globals';
import type { Hub, ReceivedTask, TaskInfo, TaskInput } from '../../src/client/index.ts';
import { Admin } from '../../src/client/index.ts';
import { until } from '../support/inbox.ts';
import { poll, whenAvailable } from './polling.ts';
import { reportOf } from './report.ts';
import type { BrokerProcess } from './sandbox.ts';
import { Sandbox } from './sandbox.ts';
import type { Version } from './versions.ts';
import { CURRENT } from './versions.ts';

/** How a release writes its data. */
export interface StoredDataCase {
  readonly log: 'file' | 'jetstream';
  /** The signal that ends the release's broker. */
  readonly signal: 'SIGTERM' | 'SIGKILL';
  /** The number of tasks of each kind, at most 1,000. */
  readonly count: number;
  /** Whether to write and complete so many other tasks that the log is truncated and holds checkpoints. */
  readonly truncated?: boolean;
}

const HOUR_MS = 3_600_000;
const EVERY_SECOND = { cron: '* * * * * *' };

/** Lets a release store every kind of data, then checks that this checkout's broker opens all of it and continues. */
export async function expectStoredDataToOpen(release: Version, stored: StoredDataCase): Promise<void> {
  await using sandbox = new Sandbox();
  const flags = await logFlags(sandbox, stored.log);
  const released = await sandbox.serve(release.cli, ...flags);
  const tasks = await storeTasks(release, released, stored);
  await released.stop(stored.signal);
  await expectTasksToContinue(release, await sandbox.serve(CURRENT.cli, ...flags), tasks);
}

/** What {@link storeTasks} has stored, as JSON. */
export interface StoredTasks {
  readonly count: number;
  readonly report: unknown;
}

/** Stores every kind of task and result of level 2, with the SDK of a version. */
export async function storeTasks(
  sdk: Version,
  { grpc }: BrokerProcess,
  { count, truncated }: Pick<StoredDataCase, 'count' | 'truncated'>,
): Promise<StoredTasks> {
  await using writer = await sdk.connect(grpc, 'writer');
  await store(writer, sampleTasks(count));
  if (truncated) await truncateLog(writer);
  const report = await reportOf(() => snapshot(writer));
  expect(report).toHaveLength(4 * count + 1);
  await writer.publish({ to: 'ticker', id: 'tick', repeat: EVERY_SECOND });
  return { count, report };
}

/** Checks that a broker reports the tasks as before, and delivers them. A newer SDK may report further fields. */
export async function expectTasksToContinue(
  sdk: Version,
  { grpc }: BrokerProcess,
  { count, report }: StoredTasks,
): Promise<void> {
  await using reader = await sdk.connect(grpc, 'reader');
  const tasks = sampleTasks(count);
  expect({ report: await reportOf(() => snapshot(reader)) }).toMatchObject({ report });
  await expectResults(reader, tasks);
  await expectDeliveries(reader, tasks);
}

/** The flags for a log of two shards in a sandbox. Starts NATS if the log needs it. */
export async function logFlags(sandbox: Sandbox, log: StoredDataCase['log']): Promise<string[]> {
  const where = log === 'file' ? ['--data-segment-bytes', '1MiB'] : ['--nats-servers', await sandbox.nats()];
  return ['--data-log', log, '--shards', '2', ...where];
}

type SampleTasks = ReturnType<typeof sampleTasks>;

/** Tasks that set every stored field. Each kind has the mailbox of its name. */
function sampleTasks(count: number) {
  const many = (to: string, fields: Omit<TaskInput, 'id'> = {}) =>
    Array.from({ length: count }, (_, index) => ({
      to,
      id: `${to}-${index}`,
      type: `type-${index % 3}`,
      payload: Buffer.from([0, 255, index % 256, ...Buffer.from(`Grüße 🐝 ${index}`)]),
      contentType: 'application/x-sample',
      headers: { tenant: `tenant-${index}` },
      contextId: `conversation-${index}`,
      priority: index % 2 === 0 ? ('low' as const) : ('urgent' as const),
      maxAttempts: 7,
      maxRunMs: HOUR_MS,
      ttlMs: 48 * HOUR_MS,
      requester: '',
      ...fields,
    }));
  return {
    queued: many('queued'),
    delayed: many('delayed', { delay: 24 * HOUR_MS }),
    dead: many('dead', { maxAttempts: 2, backoffMs: 1 }),
    pending: many('pending', { requester: 'collector' }),
    kept: many('kept', { keepResult: true, requester: 'writer' }),
  };
}

async function store(hub: Hub, { queued, delayed, dead, pending, kept }: SampleTasks): Promise<void> {
  await hub.work('dead', (task) => Promise.reject(new Error(`cannot do ${task.id}`)));
  for (const mailbox of ['pending', 'kept']) await hub.work(mailbox, (task) => `result of ${task.id}`);
  const repeat = { cron: '0 7 29 2 *', timeZone: 'Europe/Berlin' };
  const repeating = { to: 'repeating', id: 'leap-day', payload: 'report', repeat };
  const { outcomes } = await hub.publishBatch([...queued, ...delayed, ...dead, ...pending, repeating]);
  expect(outcomes.filter(({ error }) => error !== undefined)).toEqual([]);
  await Promise.all(kept.map((task) => hub.request(task)));
  const count = async (mailbox: string, state: 'dead' | 'queued'): Promise<number> =>
    (await Array.fromAsync(hub.listTasks({ mailbox, states: [state] }))).length;
  await poll(async () => (await count('dead', 'dead')) === dead.length);
  await poll(async () => (await count('reply:collector', 'queued')) === pending.length);
}

/** Completes bulky tasks in every shard until the broker has truncated the log above the sample tasks. */
export async function truncateLog(hub: Hub): Promise<void> {
  const mailboxes = ['bulk-a', 'bulk-b'];
  const payload = Buffer.alloc(1024 * 1024);
  for (const mailbox of mailboxes) await hub.work(mailbox, () => undefined);
  const listShards = async () => (await hub.call(Admin.method.listShards, {})).shards;
  const written = await whenAvailable(listShards);
  await poll(async () => {
    await Promise.all(mailboxes.map((to) => hub.request({ to, payload })));
    return (await listShards()).every((shard, index) => shard.firstSequence > written[index]!.lastSequence);
  });
}

/** Everything that the broker reports about the stored tasks, dead letters and kept results. */
async function snapshot(hub: Hub): Promise<unknown[]> {
  const tasks: TaskInfo[] = [];
  for (const mailbox of ['queued', 'delayed', 'repeating', 'dead']) {
    tasks.push(...(await Array.fromAsync(hub.listTasks({ mailbox, includeTask: true }))));
  }
  const kept = await Array.fromAsync(hub.listTasks({ mailbox: 'kept', states: ['succeeded'] }));
  // A kept result is in no queue, and a restore does not keep its priority.
  return [...tasks, ...kept.map(({ priority: _, ...result }) => result)];
}

async function expectResults(hub: Hub, { pending, kept }: SampleTasks): Promise<void> {
  const collected = new Set<string>();
  for await (const result of hub.results('collector')) {
    if (collected.add(`${result.taskId}: ${result.text()}`).size === pending.length) break;
  }
  expect(collected).toEqual(new Set(pending.map(({ id }) => `${id}: result of ${id}`)));

  await hub.work('kept', () => 'executed a second time');
  const again = await Promise.all(kept.map((task) => hub.request({ ...task, requester: 'reader' })));
  expect(again.map((result) => result.text())).toEqual(kept.map(({ id }) => `result of ${id}`));
}

async function expectDeliveries(hub: Hub, { queued, dead }: SampleTasks): Promise<void> {
  const byPriority = (priority: string) => queued.filter((task) => task.priority === priority);
  const inOrder = [...byPriority('urgent'), ...byPriority('low')];
  expect((await receive(hub, 'queued', queued.length)).map(content)).toEqual(inOrder.map(content));

  await whenAvailable(() => hub.call(Admin.method.replayDeadLetters, { mailbox: 'dead' }));
  const replayed = await receive(hub, 'dead', dead.length);
  expect(replayed.sort(byId).map(content)).toEqual(dead.toSorted(byId).map(content));

  // The first run may be one that the release made. The second is made only after the first has ended.
  const runs = await receive(hub, 'ticker', 2);
  expect(runs.map(({ id }) => id.split('@')[0])).toEqual(['tick', 'tick']);
}

/** The first `count` distinct tasks that a worker gets, in order. */
async function receive(hub: Hub, mailbox: string, count: number): Promise<ReceivedTask[]> {
  const tasks = new Map<string, ReceivedTask>();
  await hub.work(mailbox, (task) => void tasks.set(task.id, task), { concurrency: 1 });
  await until(() => tasks.size >= count);
  return [...tasks.values()].slice(0, count);
}

function byId(first: { id: string }, second: { id: string }): number {
  return first.id.localeCompare(second.id);
}

function content({ id, type, payload, contentType, headers, contextId }: TaskInput): object {
  return { id, type, payload: [...(payload as Uint8Array)], contentType, headers: { ...headers }, contextId };
}
