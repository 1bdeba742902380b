import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { status as grpc } from '@grpc/grpc-js';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { TaskState } from '../../../src/wire/gen/compat/a2a_pb.ts';
import { Broker, TaskState as NativeState } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { HubAgent, next, stateName, textIn, textPart } from '../../support/clients/agenthub.ts';
import { TestCluster } from '../../support/brokers/cluster.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';

const POLICY = `
rules:
  - { who: ['token:boss'], be: [boss, boss.messages], publish: ['worker*'] }
  - { who: ['token:worker'], be: ['worker*'] }
  - { who: ['token:stranger'], be: [stranger, stranger.messages] }
  - { who: ['token:tenant', 'token:herald'], be: ['*'], publish: ['*'] }
`;
const NAMES = ['boss', 'worker', 'stranger', 'herald'];
const TOKENS = [
  ...NAMES.map((name) => `${tokenOf(name)} ${name}`),
  `${tokenOf('tenant')} tenant namespace=acme`,
];
const DENIED = { code: grpc.PERMISSION_DENIED };

const dir = mkdtempSync(join(tmpdir(), 'agenthub-service-'));
let nats: NatsServer;
let cluster: TestCluster;

function tokenOf(principal: string): string {
  return `the-test-token-of-${principal}`;
}

/** An agent at one of the brokers. */
const at = (broker: number, id: string, principal = id): HubAgent =>
  new HubAgent(cluster.brokers[broker]!, id, tokenOf(principal));

beforeAll(async () => {
  const auth = { tokensFile: join(dir, 'tokens'), policyFile: join(dir, 'policy.yaml') };
  writeFileSync(auth.tokensFile, TOKENS.join('\n'));
  writeFileSync(auth.policyFile, POLICY);
  nats = await NatsServer.start();
  cluster = new TestCluster(nats, { auth });
  for (let count = 0; count < 3; count++) await cluster.add();
  await until(() => cluster.brokers.every(({ broker }) => broker.cluster.members().length === 3));
});

afterAll(async () => {
  await cluster.remove();
  await nats.remove();
  rmSync(dir, { recursive: true });
});

test('each call of a task may go to another broker, and only those who may read its output hear of it', async () => {
  const heard = await at(0, 'boss').tasks();
  const outsiders = [await at(0, 'stranger').events(), await at(0, 'boss', 'tenant').events()];
  const stream = await at(1, 'worker').tasks();
  await at(2, 'boss').request('worker', 't');
  expect(await next(stream)).toEqual(['task t hello']);

  await expect(at(0, 'worker', 'stranger').status('t', TaskState.FAILED)).rejects.toMatchObject(DENIED);
  await expect(at(0, 'stranger').status('t', TaskState.FAILED)).rejects.toMatchObject(DENIED);
  await expect(at(0, '', 'stranger').status('t', TaskState.FAILED)).rejects.toMatchObject(DENIED);
  await at(0, 'worker', 'tenant').status('t', TaskState.FAILED);
  for (const outsider of [at(1, 'stranger'), at(1, 'boss', 'tenant')])
    for (const method of ['getTask', 'cancelTask'])
      await expect(outsider.call(method, { taskId: 't' })).rejects.toMatchObject({ code: grpc.NOT_FOUND });

  await at(2, 'worker').status('t', TaskState.COMPLETED);
  await at(0, 'worker').artifact('t', 'secret');
  expect(await next(heard, 2)).toEqual(['status t COMPLETED', 'artifact t secret']);
  const metadata = { authorization: `Bearer ${tokenOf('worker')}` };
  const view = () =>
    cluster.brokers[0]!.call(Broker.method.getTask, { mailbox: 'worker', taskId: 't' }, metadata);
  await until(async () => (await view()).task?.state === NativeState.SUCCEEDED);
  const task = await at(0, 'boss').get('t');
  expect([stateName(task), textIn(task.artifacts[0].parts)]).toEqual(['COMPLETED', 'secret']);

  await at(1, 'herald').send('', { content: [textPart('marker')] });
  await at(1, 'boss', 'tenant').send('', { content: [textPart('own marker')] });
  expect(await next(outsiders[0]!)).toEqual(['message marker']);
  expect(await next(outsiders[1]!, 2)).toEqual(['status t FAILED', 'message own marker']);
});

test('messages and registrations cross brokers, within the permissions of the sender and the listener', async () => {
  await at(0, 'boss').send('worker2', { content: [textPart('stored')] });
  expect(await next(await at(1, 'worker2', 'worker').messages())).toEqual(['message stored']);
  await expect(at(0, 'boss').send('', {})).rejects.toMatchObject(DENIED);
  await expect(at(0, 'boss').send('stranger', {})).rejects.toMatchObject(DENIED);
  await expect(at(0, 'herald', 'boss').send('worker2', {})).rejects.toMatchObject(DENIED);
  for (const kind of ['tasks', 'messages', 'events'])
    await expect(at(0, 'worker2', 'stranger')[kind]()).rejects.toMatchObject(DENIED);

  const [boss, stranger] = [await at(0, 'boss').events(), await at(1, 'stranger').events()];
  await at(2, 'worker2', 'worker').call('registerAgent', { agentCard: { name: 'worker2' } });
  await at(2, 'stranger').call('registerAgent', { agentCard: { name: 'stranger' } });
  expect([await next(boss), await next(stranger)]).toEqual([['card worker2'], ['card stranger']]);
});
