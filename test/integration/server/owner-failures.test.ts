import { afterAll, afterEach, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { TaskListener } from '../../../src/broker/owner/listener.ts';
import { ShardState } from '../../../src/core/shard/state.ts';
import { HubError } from '../../../src/std/errors.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { Agent } from '../../support/clients/agent.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';
import { taskBytes, taskRecord } from '../../support/tasks.ts';

const IDS = Array.from({ length: 10 }, (_, index) => `t${index}`);
const TASKS = IDS.map((id) => ({ id, to: 'ann' }));

afterEach(() => void jest.restoreAllMocks());

function throwing(error: Error = new TypeError('a bug')): () => never {
  return () => {
    throw error;
  };
}

async function counters({ embedded }: TestBroker): Promise<{ failures: number; skipped: number }> {
  const text = await (await fetch(`http://127.0.0.1:${embedded.httpPort}/metrics`)).text();
  const value = (name: string): number =>
    Number(new RegExp(`^agenthub_${name}_total (.*)`, 'm').exec(text)![1]);
  return { failures: value('owner_failures'), skipped: value('unreadable_records') };
}

async function workerAt(broker: TestBroker): Promise<Agent> {
  const worker = await Agent.connect(broker);
  await worker.attach(1, 'ann');
  return worker;
}

describe('a standalone broker', () => {
  const hub = brokers();

  test.each([
    new TypeError('a bug'),
    new RangeError('the record is truncated'),
    new HubError('precondition', 'the lease has ended'),
  ])('keeps its tasks, sessions and leases if a listener throws %s', async (error) => {
    const broker = await hub.start({ data: { log: 'file' } });
    const worker = await workerAt(broker);
    await worker.publish([{ id: 'held', to: 'ann' }]);
    const { lease } = await worker.delivery();
    jest.spyOn(TaskListener.prototype, 'arrived').mockImplementationOnce(throwing(error));
    expect((await worker.publish(TASKS)).refused).toEqual([]);
    worker.complete(lease);
    expect(await worker.ids(10)).toEqual(IDS);
    expect((await worker.settled()).refused).toEqual([]);
    expect(await counters(broker)).toEqual({ failures: 1, skipped: 0 });
  });

  test('answers a call whose owner fails before the commit', async () => {
    const broker = await hub.start({ shards: 1 });
    await broker.call(Broker.method.publish, { tasks: TASKS });
    const commit = jest.spyOn(broker.broker.owners[0].log.logWriter, 'touch').mockImplementation(() => {});
    const cancelled = broker.call(Broker.method.cancelTask, { mailbox: 'ann', taskId: 't0' });
    const answer = cancelled.catch((error: unknown) => error);
    await until(() => commit.mock.calls.length > 0);
    jest.spyOn(TaskListener.prototype, 'arrived').mockImplementationOnce(throwing());
    await broker.call(Broker.method.publish, { tasks: [{ to: 'bob' }] });
    expect(await answer).toMatchObject({ code: 14 });
  });

  test('skips unreadable records, and replays its log if it has applied a part of one', async () => {
    const broker = await hub.start({ shards: 1 });
    const worker = await workerAt(broker);
    const append = (bytes: Uint8Array): Promise<unknown> =>
      new Promise((resolve) => broker.broker.log.append(0, { subject: 'tasks', bytes, id: '' }, resolve));
    await append(Buffer.from('not a record'));
    expect(await counters(broker)).toEqual({ failures: 0, skipped: 1 });
    const record = Buffer.from(taskRecord(Date.now(), taskBytes(TASKS[0]), taskBytes(TASKS[1])));
    // The length of the second entry.
    record.writeUInt32LE(record.length, 24 + record.readUInt32LE(24));
    await append(record);
    await worker.publish([TASKS[2]]);
    expect(await worker.ids(2)).toEqual(['t0', 't2']);
    expect(await counters(broker)).toEqual({ failures: 1, skipped: 3 });
  });
});

describe('a cluster', () => {
  const { start } = clusters();
  let server: NatsServer;
  beforeAll(async () => {
    server = await NatsServer.start();
  });
  afterAll(() => server.remove());

  test('hands a shard over only when the next owner has applied its whole log', async () => {
    const cluster = await start(server, 2, { shards: 2 });
    await until(() => cluster.served.join() === '1,1');
    const former = cluster.ownerOf('ann')!;
    const next = cluster.brokers.find((broker) => broker !== former)!;
    const worker = await workerAt(next);
    await worker.publish(TASKS.slice(0, 5));
    expect(await worker.ids(5)).toEqual(IDS.slice(0, 5));
    const bug = jest.spyOn(ShardState.prototype, 'enqueue').mockImplementation(throwing());
    former.broker.drain();
    await until(async () => (await counters(next)).failures >= 2);
    expect(cluster.ownerOf('ann') === former).toBe(true);
    bug.mockRestore();
    await until(() => cluster.ownerOf('ann') === next);
    await worker.publish(TASKS.slice(5));
    expect(await worker.ids(5)).toEqual(IDS.slice(5));
    expect(next.broker.leases()).toBe(10);
  });
});
