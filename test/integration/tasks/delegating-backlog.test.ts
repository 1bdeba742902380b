/** A backlog of tasks that delegate drains, whichever limit it has reached. */
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { afterAll, expect, test } from '@jest/globals';
import type { Hub, HubError } from '../../../src/client/index.ts';
import { connect, PermanentError } from '../../../src/client/index.ts';
import type { Settings } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import { replacedFile } from '../../support/replaced-file.ts';

const { start } = brokers();
const dir = mkdtempSync(`${tmpdir()}/agenthub-delegating-`);
afterAll(() => rmSync(dir, { recursive: true }));

const PLAN = 'type:plan';

function namespaceLimits(limits: object): Settings {
  const text = JSON.stringify({ namespaces: [{ name: 'default', limits }] });
  return { auth: { namespacesFile: replacedFile(dir, Object.keys(limits).join(), text) } };
}

async function hubWith(settings: Settings): Promise<Hub> {
  const { grpcPort } = (await start(settings)).embedded;
  return connect({ address: `127.0.0.1:${grpcPort}`, env: {}, logger: false });
}

/** Publishes until a limit is reached. */
async function fill(hub: Hub, task: object): Promise<{ count: number; limit: string | undefined }> {
  for (let count = 0; ; count++) {
    const refusal = await hub.publish({ requester: '', ...task }, { retry: false }).then(
      () => undefined,
      (error: HubError) => error,
    );
    if (refusal) return { count, limit: refusal.limit };
  }
}

test.each<[string, Settings]>([
  ['data.maxBytes', { data: { log: 'file', sync: 'none', maxBytes: '4MiB' } }],
  ['limits.mailboxDepth', { limits: { mailboxDepth: 10 } }],
  ['limits.mailboxBytes', { limits: { mailboxBytes: '1MiB' } }],
  ['namespaces.queued', namespaceLimits({ queued: 10 })],
  ['namespaces.queuedBytes', namespaceLimits({ queuedBytes: 1_000_000 })],
])('trees of three levels end although their roots have reached %s', async (limit, settings) => {
  await using hub = await hubWith(settings);
  const backlog = await fill(hub, { to: PLAN, payload: Buffer.alloc(100_000), maxAttempts: 1 });
  expect(backlog.limit).toBe(limit);
  let ended = 0;
  await hub.work(PLAN, async ({ parent }, { request }) => {
    if (parent?.depth !== 2) await Promise.all(['a', 'b'].map((payload) => request({ to: PLAN, payload })));
    if (!parent) ended++;
  });
  await until(() => ended === backlog.count);
});

test.each<[string, Settings]>([
  ['data.maxBytes', { data: { log: 'file', sync: 'none', maxBytes: '8MiB' } }],
  ['namespaces.queuedBytes', namespaceLimits({ queuedBytes: 4_000_000 })],
])('the results of the sub-tasks of ended trees do not use up %s', async (_limit, settings) => {
  await using hub = await hubWith(settings);
  await hub.work('type:fetch', () => randomBytes(300_000));
  await hub.work(PLAN, async (_task, { request }) => (await request({ to: 'type:fetch' })).size);
  for (let tree = 0; tree < 24; tree++) expect((await hub.request({ to: PLAN })).json()).toBe(300_000);
});

test('a suspended parent finds the results of its sub-tasks after their retention time', async () => {
  await using hub = await hubWith({ retention: { resultMs: '1s', deadLetterMs: '1s' } });
  await hub.work('type:draft', (task) =>
    task.text() === 'bad' ? Promise.reject(new PermanentError('no')) : 'Dear',
  );
  await hub.work(PLAN, async (_task, { request, inputs, suspend }) => {
    const draft = await request({ to: 'type:draft', payload: 'good' });
    const failure = await request({ to: 'type:draft', payload: 'bad' }).catch((error) => error.result.error);
    return inputs.length === 0 ? suspend('send?') : [draft.text(), failure];
  });
  const root = { mailbox: PLAN, id: 'mail' };
  const result = hub.request({ to: PLAN, id: root.id, maxAttempts: 1 });
  await until(async () => (await hub.getTask(root))?.state === 'suspended');
  // Two later results in a row show that retention has passed the others, and has deleted the dead letter.
  for (const id of ['first', 'second']) {
    await hub.request({ to: 'type:draft', id, keepResult: true });
    await until(async () => !(await hub.getTask({ mailbox: 'type:draft', id, includeResult: true }))?.result);
  }
  await hub.answer(root, 'yes');
  expect((await result).json()).toEqual(['Dear', 'no']);
});

test('trees end although their waiting parents have used up the quota for events', async () => {
  await using hub = await hubWith({ shards: 1, limits: { shardStreamBytes: '4KiB' } });
  await hub.work(PLAN, (_task, { request }) => request({ to: 'type:step' }).then(() => 'done'));
  const results = Array.from({ length: 150 }, () => hub.request({ to: PLAN, maxAttempts: 1 }));
  await until(async () => (await Array.fromAsync(hub.listTasks({ mailbox: 'type:step' }))).length >= 64);
  await hub.work('type:step', () => 'done');
  expect(new Set((await Promise.all(results)).map((result) => result.text()))).toEqual(new Set(['done']));
});

test('detached sub-tasks beyond a limit count until they end, although their root has ended', async () => {
  await using hub = await hubWith({ shards: 1, limits: { mailboxDepth: 1 } });
  await hub.publish({ to: PLAN });
  const detachedOf = async (mailbox: string) => ({
    to: PLAN,
    parent: { mailbox, id: (await hub.publish({ to: mailbox, id: 'root' })).id, detached: true },
  });
  const child = await detachedOf('first');
  const oldest = [await hub.publish(child), await hub.publish(child)];
  await fill(hub, child);
  await hub.cancel({ mailbox: 'first', id: 'root' });
  const later = await detachedOf('second');
  await hub.publish(later);
  expect(await fill(hub, later)).toMatchObject({ count: 0 });
  await Promise.all(oldest.map((task) => hub.cancel(task)));
  expect(await hub.publish(later)).toMatchObject({ mailbox: PLAN });
});

test('sub-tasks exceed a limit by a bounded number, and only until they end', async () => {
  await using hub = await hubWith({ shards: 1, limits: { mailboxDepth: 1 } });
  const { mailbox, id } = await hub.publish({ to: PLAN });
  const child = { to: PLAN, parent: { mailbox, id } };
  const first = await hub.publish(child);
  expect(await fill(hub, child)).toEqual({ count: 63, limit: 'limits.mailboxDepth' });
  await hub.cancel(first);
  await hub.publish(child);
  expect(await fill(hub, child)).toMatchObject({ count: 0 });
  await hub.publish({ to: 'other', id });
  expect(await fill(hub, { to: PLAN, parent: { mailbox: 'other', id } })).toMatchObject({ count: 1 });
});

test('sub-tasks beyond the queue limit of a namespace still obey its rate', async () => {
  await using hub = await hubWith(namespaceLimits({ queued: 1, tasksPerSecond: 3 }));
  const { mailbox, id } = await hub.publish({ to: PLAN });
  expect(await fill(hub, { to: PLAN })).toEqual({ count: 0, limit: 'namespaces.queued' });
  expect((await fill(hub, { to: PLAN, parent: { mailbox, id } })).limit).toBe('namespaces.tasksPerSecond');
});
