import { afterEach, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { Admin, connect, PermanentError } from '../../../src/client/index.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';

const hubs: Hub[] = [];
afterEach(() => Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 }))));
const { start } = brokers();
const { start: startCluster } = clusters();
const nats = new NatsFixtures();

const TASK = { mailbox: 'w', id: 't' };
const forever = (): Promise<never> => new Promise(() => {});

async function hubOf({ embedded }: TestBroker): Promise<Hub> {
  const hub = await connect({ address: `127.0.0.1:${embedded.grpcPort}`, logger: false });
  hubs.push(hub);
  return hub;
}

async function reaches(hub: Hub, expected: string): Promise<void> {
  await until(async () => {
    const info = await hub.getTask(TASK);
    return `${info?.state} ${info?.progress?.percent ?? 'without progress'}` === expected;
  });
}

test('the report of a failed attempt is gone, also after a replay, for lookups and new readers', async () => {
  const hub = await hubOf(await start());
  const fails = Promise.withResolvers<never>();
  const first = await hub.work('w', (_task, { progress }) => (progress(90), fails.promise));
  await hub.publish({ to: 'w', id: 't' });
  await reaches(hub, 'running 90');
  fails.reject(new PermanentError('no'));
  await first.close();
  await reaches(hub, 'dead without progress');
  await hub.call(Admin.method.replayDeadLetters, { mailbox: 'w' });
  await reaches(hub, 'queued without progress');
  await hub.work('w', async (_task, { emit }) => (await emit('again'), forever()));
  await reaches(hub, 'running without progress');
  for await (const event of hub.events(TASK, { progress: true })) {
    expect(event.kind).not.toBe('progress');
    if (event.kind === 'output') break;
  }
});

test('a worker that takes a task over starts without progress', async () => {
  const broker = await start();
  const [hub, leaving] = [await hubOf(broker), await hubOf(broker)];
  await leaving.work('w', (_task, { progress }) => (progress(90), forever()));
  await hub.publish({ to: 'w', id: 't' });
  await reaches(hub, 'running 90');
  await hub.work('w', forever);
  await leaving.close({ graceMs: 0 });
  await reaches(hub, 'running without progress');
});

test('a task keeps its progress while it sleeps, and while it waits for an answer', async () => {
  const hub = await hubOf(await start());
  await hub.work('w', async (_task, { progress, sleep, ask }) => {
    progress(10);
    await sleep(3_600_000);
    progress(50);
    await ask('Go on?', { answer: {} });
  });
  await hub.publish({ to: 'w', id: 't' });
  await reaches(hub, 'delayed 10');
  await hub.wake(TASK);
  await reaches(hub, 'suspended 50');
});

test('a broker that gets a shard back does not show its earlier report', async () => {
  const cluster = await startCluster(await nats.server(), 2, { shards: 2 });
  const hub = await hubOf(cluster.brokers[0]!);
  let report = (_percent: number): void => {};
  await hub.work('w', (_task, { progress }) => ((report = progress), forever()));
  await hub.publish({ to: 'w', id: 't' });
  await reaches(hub, 'running without progress');
  const { shard } = (await hub.call(Broker.method.getTask, { mailbox: 'w', taskId: 't' })).task!;
  const owns = ({ broker }: TestBroker): boolean => broker.shards.owner(shard)?.serving === true;
  for (const percent of [10, 90]) {
    await until(async () => (report(percent), (await hub.getTask(TASK))?.progress?.percent === percent));
    const next = cluster.brokers.find((one) => !owns(one))!;
    await hub.call(Admin.method.moveShard, { shard, broker: next.broker.id });
    await until(() => owns(next));
  }
  expect((await hub.getTask(TASK))?.progress?.percent).not.toBe(10);
}, 60_000);
