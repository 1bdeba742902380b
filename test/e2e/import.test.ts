/** The long form of test/integration/admin/import.test.ts. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { natsPermissions, natsPermissionsText } from '../../operator/plan/nats/permissions.ts';
import type { Handler } from '../../src/client/index.ts';
import { natsPublicKey, newNatsSeed } from '../../operator/plan/nats/seeds.ts';
import { TOKENS } from '../support/access/namespace-isolation.ts';
import { held, importing, importSite, move } from '../support/brokers/import-site.ts';
import { until } from '../support/inbox.ts';
import { NatsServer } from '../support/nats/server.ts';
import { freePort } from '../support/network/ports.ts';

const { ACME, NOBODY } = TOKENS;
const { dir, inFolder, onNats, serve, hubOf } = importSite();

test('suspended tasks are imported with their events and state, even if those exceed the size of one call', async () => {
  const old = await serve(inFolder('asking', 1));
  const planner = await hubOf(old.grpc, 'planner', ACME);
  const draft = 'x'.repeat(200_000);
  const handler: Handler = async (_task, context) => {
    if (context.inputs.length > 0) return [context.state?.text(), context.inputs[0]!.text()];
    for (let part = 0; part < 10; part++) await context.emit(draft);
    return context.suspend('Send it?', 'drafted');
  };
  await planner.work('writer', handler);
  const ids = ['1', '2', '3', '4', '5'];
  for (const id of ids) {
    await planner.publish({ to: 'writer', id });
    await until(async () => (await planner.getTask({ mailbox: 'writer', id }))?.state === 'suspended');
  }
  const before = await held(old);
  await old.end('SIGTERM');

  const next = await serve(inFolder('answering', 2));
  expect(await move(inFolder('asking', 1), next)).toMatchObject({ tasks: ids.length, left: 0 });
  expect(await held(next)).toEqual(before);
  const resumed = await hubOf(next.grpc, 'planner', ACME);
  await resumed.work('writer', handler);
  await resumed.answer({ mailbox: 'writer', id: '5' }, 'yes', { question: 12 });
  const stream = resumed.events({ mailbox: 'writer', id: '5' });
  const events = await Array.fromAsync(stream);
  expect(events.slice(-3).map(({ number, kind }) => `${number} ${kind}`)).toEqual([
    '12 question',
    '13 input',
    '14 end',
  ]);
  expect(stream.text === draft.repeat(10)).toBe(true);
  const end = events.at(-1);
  expect(end?.kind === 'end' && end.result.json()).toEqual(['drafted', 'yes']);
}, 180_000);

test('an imported tree keeps its budget, and its root cancels its descendants in fewer shards', async () => {
  const old = await serve(inFolder('tree', 8));
  const planner = await hubOf(old.grpc, 'planner', ACME);
  const root = { mailbox: 'root', id: 'r' };
  await planner.publish({ to: root.mailbox, id: root.id, budget: 100 });
  const children = ['a', 'b', 'c', 'd'].map((mailbox) => ({ mailbox, id: 'child' }));
  for (const { mailbox, id } of children) await planner.publish({ to: mailbox, id, parent: root, cost: 20 });
  await old.end('SIGTERM');

  const next = await serve(inFolder('tree-again', 2));
  expect(await move(inFolder('tree', 8), next)).toMatchObject({ tasks: 5, left: 0 });
  const resumed = await hubOf(next.grpc, 'planner', ACME);
  await expect(resumed.publish({ to: 'e', parent: children[0], cost: 21 })).rejects.toMatchObject({
    limit: 'task.budget',
  });
  await resumed.cancel(root);
  for (const child of children)
    await until(async () => (await resumed.getTask(child))?.state === 'cancelled');
}, 180_000);

test('a cluster with NATS memory storage can be imported, and a wrong stream prefix is refused', async () => {
  const cluster = await serve([...onNats('small', 3), '--nats-storage', 'memory']);
  const planner = await hubOf(cluster.grpc, 'planner', ACME);
  await planner.publish({ to: 'idle', payload: 'x' });
  await cluster.end('SIGTERM');
  const next = await serve(inFolder('next', 2));
  const wrong = await importing(onNats('smal', 3), next).ended;
  expect(wrong.code).toBe(4);
  expect(wrong.stderr).toContain('specify the prefix');
  expect(await move(onNats('small', 3), next)).toMatchObject({ tasks: 1, left: 0 });
}, 180_000);

test('an import from one NATS server to three needs only the NATS permissions of a broker', async () => {
  const seed = newNatsSeed();
  const nkeyFile = join(dir, 'nkey');
  writeFileSync(nkeyFile, seed);
  const permissions = natsPermissionsText(natsPermissions('agenthub'));
  const one = await NatsServer.start({
    more: `authorization { users: [{ nkey: ${natsPublicKey(seed)}, permissions: ${permissions} }] }`,
  });
  const three = await NatsServer.cluster(3);
  try {
    const single = ['--nats-servers', one.url, '--nats-nkey-file', nkeyFile];
    const old = await serve(['--data-log', 'jetstream', ...single, '--shards', '2']);
    const planner = await hubOf(old.grpc, 'planner', NOBODY);
    await planner.publishBatch(Array.from({ length: 500 }, (_, index) => ({ to: 'idle', id: `${index}` })));
    const before = await held(old);
    await old.end('SIGTERM');
    const servers = three.map(({ url }) => url).join(',');
    const copied = ['--nats-servers', servers, '--nats-replicas', '3', '--shards', '2'];
    const next = await serve(['--data-log', 'jetstream', ...copied]);
    const moved = { tasks: 500, results: 0, deadLetters: 0, left: 0 };
    expect(await move(['--data-log', 'jetstream', ...single, '--shards'], next)).toEqual(moved);
    expect(await held(next)).toEqual(before);
  } finally {
    await Promise.all([one, ...three].map((server) => server.remove()));
  }
}, 180_000);

test('an import that is killed and resumed under load delivers each task once, and the requester gets its result', async () => {
  const port = await freePort();
  const old = await serve(inFolder('busy', 4), port);
  const planner = await hubOf(old.grpc, 'planner', NOBODY);
  const answer = planner.request({ capability: 'add', payload: [1, 2], id: 'asked' });
  const ids = Array.from({ length: 30_000 }, (_, index) => `task-${index}`);
  for (let first = 0; first < ids.length; first += 10_000)
    await planner.publishBatch(ids.slice(first, first + 10_000).map((id) => ({ to: `agent-${first}`, id })));
  await old.end('SIGKILL');

  const cluster = await serve(onNats('busy', 8), port);
  const worker = await hubOf(cluster.grpc, 'worker', NOBODY);
  const done: string[] = [];
  await worker.work({ capability: 'add' }, (task) =>
    (task.json<number[]>() ?? []).reduce((sum, one) => sum + one, 0),
  );
  for (const first of [0, 10_000, 20_000])
    await worker.work(`agent-${first}`, ({ id }) => void done.push(id), { concurrency: 100 });
  for (const part of [1, 8000, 16_000]) {
    const interrupted = importing(inFolder('busy', 4), cluster);
    await until(() => done.length >= part);
    await interrupted.end('SIGKILL');
  }
  expect(await move(inFolder('busy', 4), cluster)).toMatchObject({ left: 0 });
  expect((await answer).json()).toBe(3);
  await until(() => done.length >= ids.length);
  expect(done.length).toBe(ids.length);
  expect(new Set(done).size).toBe(ids.length);
}, 180_000);
