/** What the workers and the callers of erased tasks see. The history is left alone, so that only the shards act. */
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { ShardErasure } from '../../src/broker/erasure/shard-erasure.ts';
import { connect } from '../../src/client/index.ts';
import { systemClock } from '../../src/std/system.ts';
import { Registry } from '../../src/wire/gen/agenthub/v1/registry_pb.ts';
import { Outcome } from '../../src/wire/gen/agenthub/v1/task_pb.ts';
import { ERASED } from '../../src/wire/native/tasks/result.ts';
import type { Settings } from '../support/brokers/broker.ts';
import { brokers } from '../support/brokers/broker.ts';
import { Agent } from '../support/clients/agent.ts';
import { HttpClient, replyOf } from '../support/clients/http-api.ts';
import { filesWith, ofUser, scrubAll, sweepAll } from '../support/fixtures/history-erasure.ts';
import { Inbox, until } from '../support/inbox.ts';

const SECRET = 'SECRET';
const ANN = { user: 'ann' };

const { start } = brokers();

async function setUp(settings: Settings = {}) {
  const broker = await start(settings);
  const shards = new ShardErasure(broker.broker, systemClock);
  const hub = await connect({ address: `127.0.0.1:${broker.embedded.grpcPort}`, env: {}, logger: false });
  const http = new HttpClient(broker.embedded.httpPort);
  return { broker, shards, hub, http, [Symbol.asyncDispose]: () => hub.close({ graceMs: 0 }) };
}

const aborted = (signal: AbortSignal) => new Promise((resolve) => signal.addEventListener('abort', resolve));

test('the worker is aborted, its requester and its reader get an end, and the next task of its key starts', async () => {
  await using world = await setUp();
  const { broker, shards, hub, http } = world;
  const started = new Inbox<string>();
  const aborts = new Inbox<string>();
  await hub.work('writer', async function* ({ id }, { signal }) {
    if (id === 'next') return started.push(id);
    yield SECRET;
    started.push(id);
    await aborted(signal);
    aborts.push(id);
    return SECRET;
  });
  const task = {
    to: 'writer',
    id: 'first',
    serialKey: 'k',
    headers: ANN,
    contextId: SECRET,
    keepResult: true,
  };
  const result = hub.request(task).catch((error) => error.result);
  await started.next();
  await hub.publish({ to: 'writer', id: 'next', serialKey: 'k' });
  const events = replyOf(await http.open('/v1/mailboxes/writer/tasks/first/events'));
  await until(() => broker.broker.owners.some(({ streams }) => streams.waiters.has(0)));

  expect(await sweepAll(shards, ofUser('ann'))).toBe(1);
  expect(await result).toMatchObject({ outcome: 'cancelled', error: ERASED, contextId: '' });
  expect((await events).text).toContain(ERASED);
  expect([await aborts.next(), await started.next()]).toEqual(['first', 'next']);
  expect(await hub.request(task).catch((error) => error.result)).toMatchObject({ error: ERASED });
  for (const path of ['', '/result', '/events'])
    expect((await http.get(`/v1/mailboxes/writer/tasks/first${path}`)).text).not.toContain(SECRET);
  expect(await sweepAll(shards, ofUser('ann'))).toBe(0);
});

test('the late settlement, write and sub-task of a worker are refused', async () => {
  await using world = await setUp();
  const worker = await Agent.connect(world.broker);
  await worker.attach(1, 'writer');
  await world.hub.publish({ to: 'writer', id: 't', headers: ANN });
  const { lease } = await worker.delivery();
  await sweepAll(world.shards, ofUser('ann'));
  expect((await worker.aborts.next()).reason).toContain(ERASED);
  const chunks = [{ value: { case: 'text', value: SECRET } } as const];
  worker.send({ write: [{ batch: 101n, writes: [{ lease, number: 1, chunks }] }] });
  worker.send({ settle: [{ batch: 102n, settlements: [{ lease }] }] });
  const child = await worker.publish([{ to: 'tool', id: 'c', parent: { mailbox: 'writer', id: 't' } }]);
  for (const { refused } of [await worker.writeAcks.next(), await worker.settleAcks.next(), child])
    expect(refused).toHaveLength(1);
});

test('an HTTP caller and an A2A caller stop waiting', async () => {
  await using world = await setUp();
  const { broker, shards, hub, http } = world;
  await broker.call(Registry.method.putCard, { mailbox: 'slow', card: { description: 'Waits.' } });
  const message = { messageId: 'm', role: 'ROLE_USER', parts: [{ text: SECRET }] };
  const request = { jsonrpc: '2.0', id: 1, method: 'SendMessage', params: { message } };
  const headers = { 'content-type': 'application/json', 'a2a-version': '1.0' };
  const calls = [
    http.post('/v1/mailboxes/slow/tasks?wait=60s', SECRET),
    http.post('/a2a/slow', JSON.stringify(request), headers),
  ];
  const waiting = () => Array.fromAsync(hub.listTasks());
  await until(async () => (await waiting()).length === 2);
  for (const { mailbox, id } of await waiting()) await sweepAll(shards, { kind: 'task', mailbox, id });
  const [plain, a2a] = await Promise.all(calls);
  expect(JSON.parse(plain.text)).toMatchObject({ state: 'cancelled' });
  expect(JSON.parse(a2a.text).result.task.status.state).toBe('TASK_STATE_CANCELED');
});

test.each(['running', 'succeeded'])(
  'a parent that stays learns in every attempt that its %s sub-task was erased',
  async (state) => {
    await using world = await setUp();
    const { shards, hub } = world;
    const seen = new Inbox<string>();
    const proceed = Promise.withResolvers<void>();
    await hub.work('tool', async (_task, { signal }) => {
      if (state === 'succeeded') return SECRET;
      seen.push('running');
      return aborted(signal);
    });
    await hub.work('lead', async (_task, { request, attempt }) => {
      const child = request({ to: 'tool', headers: ANN });
      seen.push(await child.then((result) => result.text()).catch((error) => error.result.error));
      await proceed.promise;
      if (attempt === 1) throw new Error('once more');
    });
    const result = hub.request({ to: 'lead', backoffMs: 1 });
    expect(await seen.next()).toBe(state === 'running' ? 'running' : SECRET);
    expect(await sweepAll(shards, ofUser('ann'))).toBe(1);
    proceed.resolve();
    await result;
    const expected = state === 'running' ? [ERASED, ERASED] : [ERASED];
    expect(await seen.take(expected.length)).toEqual(expected);
  },
);

test('a task that a listener has consumed stays delivered for its requester', async () => {
  await using world = await setUp();
  const [listener, requester] = [await Agent.connect(world.broker), await Agent.connect(world.broker)];
  await listener.attach(1, 'bus', { listener: true, consume: true });
  await requester.attach(1, 'reply:app');
  await requester.publish([{ to: 'bus', id: 't', requester: 'app' }]);
  await listener.delivery();
  await sweepAll(world.shards, { kind: 'task', mailbox: 'bus', id: 't' });
  const { result } = await requester.delivery();
  expect(result).toMatchObject({ taskId: 't', requester: 'app', outcome: Outcome.DELIVERED });
});

test('a full file log with packs is scrubbed, and the other tasks survive a restart', async () => {
  await using world = await setUp({ data: { log: 'file', maxBytes: '64MiB', cacheBytes: '4MiB' } });
  const { broker, shards } = world;
  const publisher = await Agent.connect(broker);
  const others: string[] = [];
  for (let number = 0, isFull = false; !isFull; number++) {
    const [id, isAnn] = [`t${number}`, number % 20 === 0];
    const payload = `${id} ${isAnn ? SECRET : ''}`.padEnd(50_000, '.');
    const task = { to: `m${number % 8}`, id, headers: isAnn ? ANN : {} };
    const { refused } = await publisher.publish([{ ...task, payload: Buffer.from(payload) }]);
    isFull = refused.length > 0;
    if (!isFull && !isAnn) others.push(id);
  }
  expect(filesWith(SECRET, join(broker.dir, 'blobs'))).not.toEqual([]);
  await sweepAll(shards, ofUser('ann'));
  expect(await scrubAll(shards)).toEqual([]);
  expect(filesWith(SECRET, broker.dir)).toEqual([]);

  await broker.restart();
  await using worker = await connect({
    address: `127.0.0.1:${broker.embedded.grpcPort}`,
    env: {},
    logger: false,
  });
  const delivered = new Inbox<string>();
  for (let mailbox = 0; mailbox < 8; mailbox++)
    await worker.work(`m${mailbox}`, (task) => delivered.push(task.text().replace(/ \.*$/, '')));
  expect((await delivered.take(others.length)).sort()).toEqual(others.sort());
});
