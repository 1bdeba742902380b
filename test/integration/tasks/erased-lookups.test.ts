import { afterEach, expect, test } from '@jest/globals';
import { changePlacement } from '../../../src/broker/admin/placement.ts';
import type { Hub } from '../../../src/client/index.ts';
import { Admin, connect, PermanentError } from '../../../src/client/index.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';

const hubs: Hub[] = [];
afterEach(() => Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 }))));
const own = brokers();
const { start: startCluster } = clusters();
const nats = new NatsFixtures();

const headers = { user: 'ann' };
const ANN = { header: { name: 'user', value: 'ann' } };

async function hubOf({ embedded }: TestBroker): Promise<Hub> {
  const hub = await connect({ address: `127.0.0.1:${embedded.grpcPort}`, agent: 'tester', logger: false });
  hubs.push(hub);
  return hub;
}

async function documentOf({ embedded }: TestBroker, mailbox: string, id: string): Promise<unknown> {
  return (await fetch(`http://127.0.0.1:${embedded.httpPort}/v1/mailboxes/${mailbox}/tasks/${id}`)).json();
}

test('a lookup marks an erased task wherever it was, and no other task, also after a restart', async () => {
  const broker = await own.start({ data: { log: 'file' } });
  const hub = await hubOf(broker);
  await hub.work('done', () => 'secret');
  await hub.work('failing', () => Promise.reject(new PermanentError('secret')));
  await hub.request({ to: 'done', id: 'ended', headers, retain: true });
  await hub.request({ to: 'done', id: 'other' });
  await hub.request({ to: 'done', id: 'kept', headers, keepResult: true });
  await hub.request({ to: 'failing', id: 'dead', headers }).catch(() => {});
  await hub.publish({ to: 'idle', id: 'queued', headers });
  await hub.publish({ to: 'idle', id: 'ended' });
  await hub.cancel({ mailbox: 'idle', id: 'ended', reason: 'the task was erased' });
  await hub.erase(ANN, { dryRun: true });
  expect(await documentOf(broker, 'done', 'ended')).not.toHaveProperty('erased');
  await hub.erase(ANN);

  const check = async (): Promise<void> => {
    for (const task of [
      { mailbox: 'done', id: 'ended', state: 'succeeded', incomplete: true },
      { mailbox: 'failing', id: 'dead', state: 'cancelled' },
      { mailbox: 'idle', id: 'queued', state: 'cancelled' },
    ])
      expect(await documentOf(broker, task.mailbox, task.id)).toEqual({ ...task, erased: true });
    expect(await documentOf(broker, 'done', 'kept')).toMatchObject({ erased: true });
    const reader = await hubOf(broker);
    expect((await reader.getTask({ mailbox: 'done', id: 'other' }))?.erased).toBe(false);
    expect((await reader.getTask({ mailbox: 'idle', id: 'ended' }))?.erased).toBe(false);
  };
  await check();
  expect(await hub.call(Admin.method.purgeMailbox, { mailbox: 'dead:reply:done' })).toMatchObject({
    purged: 1n,
  });
  await Promise.all(hubs.splice(0).map((each) => each.close()));
  await broker.restart();
  await check();
});

test('a task of a split capability has the name of the capability, and no attempts if they are unknown', async () => {
  const cluster = await startCluster(await nats.server(), 2, { shards: 4 });
  const [first, second] = cluster.brokers as [TestBroker, TestBroker];
  const { version, defaultPool } = first.broker.shardMap.layout.rules;
  const rules = [{ pool: defaultPool, taskTypes: '*', spread: 4 }];
  await changePlacement(first.broker, { version, defaultPool, rules });
  await until(() => cluster.brokers.every(({ broker }) => !broker.shardMap.isPlain));
  const hub = await hubOf(first);
  const mailbox = 'type:up';
  const ids = ['a', 'b', 'c', 'd', 'e', 'f'];
  for (const id of ids) await hub.publish({ to: mailbox, id, headers, retain: true });
  expect(await documentOf(second, mailbox, 'a')).toMatchObject({ mailbox, state: 'queued', attempts: 0 });
  await hub.work(mailbox, () => 'secret');
  for (const id of ids) await Array.fromAsync(hub.events({ mailbox, id }));
  await hub.erase(ANN);
  for (const id of ids)
    expect(await documentOf(second, mailbox, id)).toEqual({
      mailbox,
      id,
      state: 'succeeded',
      erased: true,
      incomplete: true,
    });
}, 60_000);
