import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { toBinary } from '@bufbuild/protobuf';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { Broker, TaskState as NativeState } from '../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { AgentEventSchema } from '../../src/wire/gen/compat/agenthub_pb.ts';
import { HubAgent, next, summary } from '../support/agenthub.ts';
import { TestBroker } from '../support/broker.ts';
import { until } from '../support/inbox.ts';

const POLICY = `
rules:
  - { who: ['token:alice'], be: ['alice*'], publish: ['*'] }
  - { who: ['token:bob'], be: ['bob*'], publish: ['*'] }
  - { who: ['token:worker'], be: ['worker*'] }
`;

const dir = mkdtempSync(join(tmpdir(), 'agenthub-delivery-'));
const auth = { tokensFile: join(dir, 'tokens'), policyFile: join(dir, 'policy.yaml') };
const broker = new TestBroker({ auth });

const tokenOf = (principal: string): string => `the-test-token-of-${principal}`;
/** An agent of the principal with which its id begins. */
const agent = (id: string): HubAgent => new HubAgent(broker, id, tokenOf(id.split('-')[0]!));

async function nativeState(mailbox: string, taskId: string): Promise<NativeState | undefined> {
  const metadata = { authorization: `Bearer ${tokenOf('worker')}` };
  return (await broker.call(Broker.method.getTask, { mailbox, taskId }, metadata)).task?.state;
}

beforeAll(async () => {
  writeFileSync(
    auth.tokensFile,
    ['alice', 'bob', 'worker'].map((name) => `${tokenOf(name)} ${name}`).join('\n'),
  );
  writeFileSync(auth.policyFile, POLICY);
  await broker.start();
});

afterAll(async () => {
  await broker.remove();
  rmSync(dir, { recursive: true });
});

test('a requester that has missed the updates of its task, because it was behind, still gets the result', async () => {
  const [requester, worker] = [agent('alice-slow'), agent('worker-slow')];
  const heard = await requester.tasks();
  await requester.request(worker.id, 'slow');
  const stream = await worker.tasks();
  await stream.next();
  heard.call.pause();
  const { copiesDropped } = broker.broker.metrics;
  const update = {
    update: { taskId: 'filler', metadata: { text: 'x'.repeat(500_000) } },
    routing: { fromAgentId: requester.id, toAgentId: requester.id },
  };
  while (copiesDropped.value === 0) await requester.call('publishTaskUpdate', update);
  await worker.complete('slow', 'done');
  await until(async () => (await nativeState(worker.id, 'slow')) === NativeState.SUCCEEDED);
  heard.call.resume();
  const events: string[] = [];
  while (events.length < 2) {
    const event = summary(await heard.next());
    if (!event.includes('filler')) events.push(event);
  }
  expect(events).toEqual(['status slow COMPLETED', 'artifact slow done']);
  for (const one of [heard, stream]) one.cancel();
});

test("a task with the id of another requester's task comes without that requester's messages", async () => {
  const worker = agent('worker-shared');
  const stream = await worker.tasks();
  await agent('alice').request(worker.id, 'shared', 'secret', { messageId: '1' });
  await agent('bob').request(worker.id, 'shared', 'first', { messageId: '2' });
  await agent('alice').request(worker.id, 'shared', 'more', { messageId: '3' });
  await agent('bob').request(worker.id, 'shared', 'second', { messageId: '4' });
  expect((await next(stream, 4)).sort()).toEqual([
    'task shared first',
    'task shared first,second',
    'task shared secret',
    'task shared secret,more',
  ]);
  stream.cancel();
});

test('tasks without a recipient that share an id are all executed, even if they are concurrent or hidden', async () => {
  const stream = await agent('worker-all').tasks();
  await Promise.all(['one', 'two'].map((text) => agent('alice').request('', 'all', text)));
  await agent('bob').request('', 'all', 'three');
  expect((await next(stream, 3)).sort()).toEqual(['task all one', 'task all three', 'task all two']);
  stream.cancel();
});

test('a task of more than half the message limit of gRPC clients reaches its agent', async () => {
  const worker = agent('worker-large');
  const stream = await worker.tasks();
  await agent('alice').request(worker.id, 'large', 'x'.repeat(3e6));
  const event = await stream.next();
  expect(summary(event).length).toBeGreaterThan(3e6);
  expect(toBinary(AgentEventSchema, event).length).toBeLessThanOrEqual(4 * 2 ** 20);
  stream.cancel();
});
