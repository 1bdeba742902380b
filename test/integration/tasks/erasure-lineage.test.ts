/** Erasures of data that has outlived the task from which it derives. */
import { create, toBinary } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { chatHandler, eraseChat, eraseUserChats } from '../../../src/client/chat/index.ts';
import { conversationOf } from '../../../src/client/chat/request.ts';
import type { Hub } from '../../../src/client/index.ts';
import { Admin, connect, PermanentError, upload } from '../../../src/client/index.ts';
import { WEBHOOKS_NAMESPACE } from '../../../src/core/namespace.ts';
import { TaskSchema } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { WebhookReceiver, webhookSecret } from '../../support/clients/webhook-receiver.ts';
import { filesWith } from '../../support/files.ts';
import { until } from '../../support/inbox.ts';

const { start } = brokers();
const NO_HISTORY = { shards: 2, history: { enabled: false } };

const hubOf = ({ embedded }: TestBroker, namespace?: string) =>
  connect({ address: `127.0.0.1:${embedded.grpcPort}`, agent: 'app', namespace, env: {}, logger: false });
const byUser = (value: string) => ({ header: { name: 'user', value } });
const listed = (hub: Hub, mailbox: string) => Array.fromAsync(hub.listTasks({ mailbox }));
const typesIn = async (hub: Hub, mailbox: string) =>
  (await listed(hub, mailbox)).map(({ type }) => type).sort();

/** A task for `app` leaves a dead letter, and a cleanup and an upload in `left`. Their type is its payload. */
async function workOnTrees(hub: Hub): Promise<void> {
  await hub.work('type:fails', () => Promise.reject(new PermanentError('down')));
  await hub.work('app', async (task, { request }) => {
    const fields = { type: task.text(), payload: `secret-${task.text()}`, contextId: 'other' };
    await request({ ...fields, to: 'type:fails' }).catch(() => {});
    await request({ ...fields, to: 'type:branch' }, { detached: true });
  });
  await hub.work('type:branch', async (task, { publish, cleanup }) => {
    const fields = { to: 'left', type: task.type };
    await cleanup({ ...fields, payload: task.text() }, { on: ['succeeded'] });
    await publish({ ...fields, payload: upload(Buffer.from(task.text())) }, { detached: true });
  });
}

test('without a history, each selector finds the descendants, and none of another user or tenant', async () => {
  const broker = await start({ ...NO_HISTORY, data: { log: 'file' }, retention: { payloadGraceMs: '3s' } });
  await using hub = await hubOf(broker, 'acme');
  await using other = await hubOf(broker);
  await Promise.all([hub, other].map(workOnTrees));
  const fields = (name: string) => ({
    to: 'app',
    id: name,
    contextId: name,
    headers: { user: name },
    payload: name,
    requester: '',
  });
  for (const name of ['ann', 'bob', 'cyd', 'kept']) await hub.publish(fields(name));
  await hub.publish({ ...fields('eve'), id: 'eve@2026-01-01T00:00:00Z' });
  await other.publish({ ...fields('ann'), payload: 'kept' });
  await until(
    async () => (await listed(hub, 'left')).length === 10 && (await listed(other, 'left')).length === 2,
  );
  await until(async () => (await listed(hub, 'app')).length === 0);
  const stored = () =>
    ['ann', 'bob', 'cyd', 'eve', 'kept'].filter((name) => filesWith(`secret-${name}`, broker.dir).length > 0);
  expect(stored()).toHaveLength(5);

  const selectors = [
    byUser('ann'),
    { contextId: 'bob' },
    { task: { mailbox: 'app', id: 'cyd' } },
    { task: { mailbox: 'app', id: 'eve' } },
  ];
  const erasures = await Promise.all(selectors.map((selector) => hub.erase(selector, { until: 'done' })));

  expect(erasures.flatMap(({ warnings }) => warnings)).toEqual([]);
  expect(stored()).toEqual(['kept']);
  for (const tenant of [hub, other]) expect(await typesIn(tenant, 'left')).toEqual(['kept', 'kept']);
});

test('the rerun of a detached sub-task belongs to its root, and a rerun to its source', async () => {
  const broker = await start(NO_HISTORY);
  await using hub = await hubOf(broker);
  await hub.work('root', (_task, { publish }) =>
    publish({ to: 'left', ttlMs: 1 }, { detached: true }).then(({ id }) => id),
  );
  const child = await hub.request({ to: 'root', headers: { user: 'ann' } });
  await hub.publish({ to: 'left', id: 'plain', ttlMs: 1 });
  const rerun = async (id: string) => {
    await until(async () => (await hub.getTask({ mailbox: 'left', id }))?.state === 'dead');
    const url = `http://127.0.0.1:${broker.embedded.httpPort}/v1/mailboxes/left/tasks/${id}/rerun`;
    expect((await fetch(url, { method: 'POST', headers: { 'idempotency-key': `${id}-2` } })).ok).toBe(true);
  };
  const ids = async () =>
    (
      await Array.fromAsync(hub.listTasks({ mailbox: 'left', states: ['queued', 'dead'] }), ({ id }) => id)
    ).sort();
  await Promise.all([child.text(), 'plain'].map(rerun));

  await hub.erase(byUser('ann'));
  expect(await ids()).toEqual(['plain', 'plain-2']);
  await hub.erase({ task: { mailbox: 'left', id: 'plain' } });
  expect(await ids()).toEqual([]);
});

test('a webhook that outlives its task is erased by the header of that task', async () => {
  const receiver = await new WebhookReceiver().start();
  const { origin } = receiver;
  receiver.close();
  const broker = await start({ ...NO_HISTORY, webhooks: { allow: [origin], secrets: [webhookSecret()] } });
  await using hub = await hubOf(broker);
  await using webhooks = await hubOf(broker, WEBHOOKS_NAMESPACE);
  for (const id of ['ann', 'bob']) {
    const url = `http://127.0.0.1:${broker.embedded.httpPort}/v1/mailboxes/inbox/tasks?callback=${origin}&header=user=${id}`;
    expect((await fetch(url, { method: 'POST', headers: { 'idempotency-key': id } })).ok).toBe(true);
    await hub.cancel({ mailbox: 'inbox', id });
  }
  expect(await listed(webhooks, 'webhooks')).toHaveLength(2);

  await hub.erase(byUser('ann'));

  expect(await listed(webhooks, 'webhooks')).toHaveLength(1);
});

test('an erasure warns about a sub-task of an earlier release only if its parent is gone', async () => {
  await using hub = await hubOf(await start(NO_HISTORY));
  const parent = { mailbox: 'root', id: 'r', rootMailbox: 'root', rootId: 'r', depth: 1, detached: true };
  const value = toBinary(TaskSchema, create(TaskSchema, { to: 'left', id: 'old', parent }));
  await hub.publish({ to: 'root', id: 'r', requester: '' });
  await hub.publish({ to: 'inbox', id: 'a', headers: { user: 'ann' } });
  await hub.call(Admin.method.importTasks, {
    tasks: [{ mailbox: 'left', acceptedAtMs: BigInt(Date.now()), content: { case: 'task', value } }],
  });
  const warningsOf = async (selector) => (await hub.erase(selector, { dryRun: true })).warnings;
  expect(await listed(hub, 'left')).toHaveLength(1);
  expect(await warningsOf(byUser('ann'))).toEqual([]);

  await hub.cancel({ mailbox: 'root', id: 'r' });

  expect(await warningsOf({ task: { mailbox: 'inbox', id: 'a' } })).toEqual([]);
  expect((await hub.erase(byUser('ann'))).warnings).toEqual([expect.stringContaining("can't be linked")]);
  expect(await listed(hub, 'left')).toHaveLength(1);
});

test('one call erases a chat, or the chats of a user, and warns about those of release 0.3.0', async () => {
  await using hub = await hubOf(await start({ shards: 2 }));
  await hub.work('support', () => 'Hello');
  const send = (user: string, path: string, init?: RequestInit) =>
    chatHandler(hub, { to: 'support', user: () => user })(new Request(`http://localhost/${path}`, init)).then(
      (response) => response.text(),
    );
  const chats = [
    ['ann', 'a'],
    ['ann', 'b'],
    ['bob', 'a'],
  ];
  const messages = [{ id: 'm', role: 'user', parts: [{ type: 'text', text: 'Hi' }] }];
  for (const [user, id] of chats)
    await send(user, '', {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ id, messages }),
    });
  const contextId = conversationOf('ann', 'old');
  await hub.request({ to: 'support', contextId, id: `${contextId}-${'0'.repeat(32)}`, retain: true });
  await hub.publish({ to: 'orders', headers: { user: 'ann' } });
  const served = () =>
    Promise.all(
      [...chats, ['ann', 'old']].map(async ([user, id]) =>
        (await send(user, `${id}/stream`)).includes('Hello'),
      ),
    );

  await expect(eraseChat(hub, 'ann', undefined)).rejects.toThrow('chatId must');
  await expect(eraseUserChats(hub, '')).rejects.toThrow('user must');
  expect(await eraseChat(hub, 'ann', 'a')).toMatchObject({ tasks: 1, warnings: [] });
  expect(await served()).toEqual([false, true, true, true]);
  expect(await eraseUserChats(hub, 'ann')).toMatchObject({
    tasks: 1,
    warnings: [expect.stringContaining('by its chat id')],
  });
  await eraseChat(hub, 'ann', 'old');
  expect(await served()).toEqual([false, false, true, false]);
  expect(await listed(hub, 'orders')).toHaveLength(1);
  expect(await hub.erase(byUser('bob'))).toMatchObject({ tasks: 1, warnings: [] });
});

test.each([undefined, 'acme'])(
  'the lineage of a rerun does not count as its size, in the namespace %s',
  async (namespace) => {
    const broker = await start({ ...NO_HISTORY, limits: { taskBytes: '4KiB' } });
    await using hub = await hubOf(broker, namespace);
    const headers = Object.fromEntries(Array.from({ length: 200 }, (_, number) => [`h${number}`, 'v']));
    await hub.publish({ to: 'left', id: 'a', ttlMs: 1, headers, payload: 'x'.repeat(1000) });
    await until(async () => (await hub.getTask({ mailbox: 'left', id: 'a' }))?.state === 'dead');

    const url = `http://127.0.0.1:${broker.embedded.httpPort}/v1/mailboxes/left/tasks/a/rerun`;
    const response = await fetch(url, {
      method: 'POST',
      headers: { 'agenthub-namespace': namespace ?? 'default' },
    });

    expect(await response.json()).toMatchObject({ mailbox: 'left' });
  },
);

test('the webhook that is published with a sub-task is erased by the header of the root', async () => {
  const receiver = await new WebhookReceiver().start();
  const { origin } = receiver;
  receiver.close();
  const broker = await start({ ...NO_HISTORY, webhooks: { allow: [origin], secrets: [webhookSecret()] } });
  await using hub = await hubOf(broker);
  await using webhooks = await hubOf(broker, WEBHOOKS_NAMESPACE);
  const publishBelow = (id: string, query = `&callback=${origin}`) =>
    fetch(
      `http://127.0.0.1:${broker.embedded.httpPort}/v1/mailboxes/inbox/tasks?parent=${id}&parentMailbox=root${query}`,
      { method: 'POST' },
    );
  for (const id of ['ann', 'bob']) {
    await hub.publish({ to: 'root', id, headers: { user: id }, requester: '' });
    expect((await publishBelow(id)).ok).toBe(true);
    await hub.cancel({ mailbox: 'root', id });
  }
  await until(async () => (await listed(hub, 'inbox')).length === 0);
  expect((await publishBelow('missing')).status).toBe((await publishBelow('missing', '')).status);
  expect(await listed(webhooks, 'webhooks')).toHaveLength(2);

  expect((await hub.erase(byUser('ann'))).warnings).toEqual([]);

  expect(await listed(webhooks, 'webhooks')).toHaveLength(1);
});

test('an erasure warns about a webhook of an earlier release only if its task is gone', async () => {
  const broker = await start(NO_HISTORY);
  await using hub = await hubOf(broker);
  await using webhooks = await hubOf(broker, WEBHOOKS_NAMESPACE);
  await hub.publish({ to: 'inbox', id: 'old', requester: '' });
  await hub.publish({ to: 'inbox', headers: { user: 'ann' } });
  await webhooks.publish({
    to: 'webhooks',
    type: 'webhook:default',
    headers: { mailbox: 'inbox', task: 'old' },
    requester: '',
  });
  const warnings = async () => (await hub.erase(byUser('ann'), { dryRun: true })).warnings;
  expect(await warnings()).toEqual([]);

  await hub.cancel({ mailbox: 'inbox', id: 'old' });

  expect(await warnings()).toEqual([expect.stringContaining("can't be linked")]);
  await hub.erase({ task: { mailbox: 'inbox', id: 'old' } });
  expect(await warnings()).toEqual([]);
});

test("a chat keeps the back end's header `user`, and accepts an id that is cut within a character", async () => {
  await using hub = await hubOf(await start({ shards: 2 }));
  await hub.work('support', ({ headers }) => `Hello ${headers['user']}`);
  const user = 'ann\ud83d';
  const handler = chatHandler(hub, {
    to: 'support',
    user: () => user,
    fields: { headers: { user: 'shop' } },
  });
  const messages = [{ id: 'm', role: 'user', parts: [{ type: 'text', text: 'Hi' }] }];

  const response = await handler(
    new Request('http://localhost/', {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ id: 'a', messages }),
    }),
  );

  expect(await response.text()).toContain('Hello shop');
  expect(await eraseUserChats(hub, user)).toMatchObject({ tasks: 1, warnings: [] });
});
