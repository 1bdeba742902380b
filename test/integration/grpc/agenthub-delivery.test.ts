import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { toBinary } from '@bufbuild/protobuf';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { Broker, TaskState as NativeState } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { TaskState } from '../../../src/wire/gen/compat/a2a_pb.ts';
import { AgentEventSchema } from '../../../src/wire/gen/compat/agenthub_pb.ts';
import { HubAgent, next, stateName, summary, textIn, textPart } from '../../support/clients/agenthub.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';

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
    'task shared secret',
    'task shared secret,more',
    'task shared~run2 first',
    'task shared~run2 first,second',
  ]);
  stream.cancel();
});

test.each([
  ['the id that it got', '~run2', {}],
  ['the plain id and the recipient', '', { toAgentId: 'bob' }],
  ['the plain id and the context', '', { contextId: 'of-bob' }],
])(
  'of two requesters with one task id, each gets its own answer if the agent names %s',
  async (_, suffix, names) => {
    const { toAgentId, contextId } = names;
    const id = `same${suffix.length}${Object.keys(names).join()}`;
    const [alice, bob, worker] = [agent('alice'), agent('bob'), agent(`worker-${id}`)];
    const [stream, heard] = [await worker.tasks(), await bob.tasks()];
    for (const one of [alice, bob]) await one.request(worker.id, id, one.id, { contextId: `of-${one.id}` });
    await stream.take(2);
    await worker.call('publishTaskArtifact', {
      artifact: {
        taskId: id + suffix,
        contextId,
        artifact: { artifactId: 'a', parts: [textPart('for bob')] },
      },
      routing: { fromAgentId: worker.id, toAgentId },
    });
    expect(await next(heard)).toEqual([`artifact ${id} for bob`]);
    await worker.complete(id, 'for alice');
    const answerOf = (task) => [
      task.id,
      stateName(task),
      ...task.artifacts.map(({ parts }) => textIn(parts)),
    ];
    expect([answerOf(await alice.get(id)), answerOf(await bob.get(id))]).toEqual([
      [id, 'COMPLETED', 'for alice'],
      [id, 'WORKING', 'for bob'],
    ]);
    const { tasks } = await bob.call('listTasks', { agentId: 'bob', contextId: 'of-bob' });
    expect(tasks.map(answerOf)).toContainEqual([id, 'WORKING', 'for bob']);
    for (const one of [stream, heard]) one.cancel();
  },
);

test('a requester answers and cancels its own task, although earlier tasks of others have its id', async () => {
  const [alice, bob, worker] = [agent('alice'), agent('bob'), agent('worker-asking')];
  const stream = await worker.tasks();
  for (const one of [alice, alice, bob]) await one.request(worker.id, 'asked', one.id);
  await stream.take(3);
  await worker.status('asked~run3', TaskState.INPUT_REQUIRED);
  await bob.request(worker.id, 'asked', 'today', { messageId: '2' });
  expect(await next(stream)).toEqual(['task asked~run3 bob,today']);
  await bob.call('cancelTask', { taskId: 'asked' });
  expect(await next(stream)).toEqual(['status asked~run3 CANCELLED']);
  expect(stateName(await alice.get('asked'))).toBe('WORKING');
  stream.cancel();
});

test('tasks without a recipient that share an id are all executed, even if they are concurrent or hidden', async () => {
  const stream = await agent('worker-all').tasks();
  await Promise.all(['one', 'two'].map((text) => agent('alice').request('', 'all', text)));
  await agent('bob').request('', 'all', 'three');
  const texts = (await next(stream, 3)).map((event) => event.split(' ')[2]);
  expect(texts.sort()).toEqual(['one', 'three', 'two']);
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
