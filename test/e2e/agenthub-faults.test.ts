import { Client, credentials } from '@grpc/grpc-js';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { connect } from '../../src/client/index.ts';
import { TaskState } from '../../src/wire/gen/compat/a2a_pb.ts';
import { HubAgent, next, stateName, textIn, textPart } from '../support/clients/agenthub.ts';
import { TestBroker } from '../support/brokers/broker.ts';
import { until } from '../support/inbox.ts';
import { ProcessCluster } from '../support/brokers/process-cluster.ts';

const cluster = new ProcessCluster(['--session-grace-ms', '2s']);
const clients: Client[] = [];

beforeAll(() => cluster.start(), 60_000);
afterAll(async () => {
  for (const client of clients) client.close();
  await cluster.remove();
});

function at(broker: number, id: string): HubAgent {
  const client = new Client(`127.0.0.1:${cluster.backends[broker]!.grpcPort}`, credentials.createInsecure());
  clients.push(client);
  const { call, subscribe } = TestBroker.prototype;
  return new HubAgent({ client, call, subscribe }, id);
}

test('when the broker that holds the tasks of an agent is killed, nothing that it has acknowledged is lost', async () => {
  const [boss, worker] = [at(0, 'boss'), at(2, 'worker')];
  const stream = await at(1, 'worker').tasks();
  const ids = Array.from({ length: 20 }, (_, index) => `t${index}`);
  for (const id of [...ids, 'final']) await boss.request('worker', id);
  await at(1, 'boss').send('worker', { content: [textPart('stored')] });
  await stream.take(ids.length + 1);
  await worker.artifact('final', 'kept');
  await worker.status('final', TaskState.COMPLETED);
  await cluster.killBroker(1);

  const again = await worker.tasks({ states: [TaskState.SUBMITTED] });
  const delivered: string[] = [];
  while (delivered.length < ids.length) {
    const { id } = (await again.next(({ payload }) => payload.case === 'task')).payload.value;
    delivered.push(id);
    await at(0, 'worker').complete(id, `result of ${id}`);
  }
  expect(delivered.toSorted()).toEqual(ids.toSorted());
  expect(await next(await worker.messages())).toEqual(['message stored']);

  await using hub = await connect({ address: `127.0.0.1:${cluster.backends[0]!.grpcPort}` });
  for (const id of [...ids, 'final']) {
    await until(async () => (await hub.getTask({ mailbox: 'worker', id }))?.state === 'succeeded');
    const task = await boss.get(id);
    const expected = id === 'final' ? 'kept' : `result of ${id}`;
    expect([stateName(task), textIn(task.artifacts[0].parts)]).toEqual(['COMPLETED', expected]);
  }
  expect(again.pending.filter(({ payload }) => payload.case === 'task')).toEqual([]);
}, 60_000);
