import { describe, expect, test } from '@jest/globals';
import type { Hub, ReceivedTask, TaskInput } from '../../../../src/client/index.ts';
import { BUSY_POLICIES } from '../../../../src/wire/native/tasks/task-options.ts';
import { ERRORS } from '../../../../src/std/errors.ts';
import { BusyPolicy, Outcome } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { FakeBroker, leaseNo } from '../../../support/brokers/fake-broker.ts';

const KEYS = { serialKey: 'thread-ü', fairnessKey: 'acme', fairnessWeight: 1000, affinityKey: 'cache' };

async function connected(): Promise<{ broker: FakeBroker; hub: Hub }> {
  const broker = new FakeBroker();
  return { broker, hub: await broker.connected({ agent: 'planner' }) };
}

describe.each<[string, (hub: Hub, task: TaskInput) => Promise<unknown>]>([
  ['publish', (hub, task) => hub.publish(task)],
  ['publishBatch', (hub, task) => hub.publishBatch([task])],
  ['request', (hub, task) => hub.request(task)],
])('%s', (_name, send) => {
  test('all keys reach the broker', async () => {
    const { broker, hub } = await connected();
    void send(hub, { to: 'x', ...KEYS, ifBusy: 'interrupt' });
    await broker.settle();
    expect(broker.link.publishes[0]!.tasks).toMatchObject([{ ...KEYS, ifBusy: BusyPolicy.INTERRUPT }]);
  });
});

test('an affinity key and empty keys are sent', async () => {
  const { broker, hub } = await connected();
  void hub.publish({ to: 'x', affinityKey: 'k', serialKey: '', fairnessKey: '' });
  await broker.settle();
  expect(broker.link.publishes[0]!.tasks).toMatchObject([{ affinityKey: 'k', serialKey: '' }]);
});

test('each busy policy has its number in the protocol', async () => {
  const { broker, hub } = await connected();
  void hub.publishBatch(BUSY_POLICIES.map((ifBusy) => ({ to: 'x', serialKey: 'k', ifBusy })));
  await broker.settle();
  const { QUEUE, REPLACE, INTERRUPT, REJECT } = BusyPolicy;
  const sent = broker.link.publishes[0]!.tasks.map(({ ifBusy }) => ifBusy);
  expect(sent).toEqual([QUEUE, REPLACE, INTERRUPT, REJECT]);
});

test.each<[object, string]>([
  [{ serialKey: 42 }, 'serialKey'],
  [{ serialKey: 'half an emoji \ud83d' }, 'serialKey'],
  [{ fairnessKey: {} }, 'fairnessKey'],
  [{ affinityKey: true }, 'affinityKey'],
  [{ serialKey: 'k', ifBusy: 'drop' }, 'ifBusy'],
  [{ ifBusy: 'reject' }, 'ifBusy'],
  [{ serialKey: '', ifBusy: 'queue' }, 'ifBusy'],
  [{ fairnessWeight: 2 }, 'fairnessWeight'],
  ...[0, 1.5, 1001, '2'].map((fairnessWeight): [object, string] => [
    { fairnessKey: 'k', fairnessWeight },
    'fairnessWeight',
  ]),
])('a task with %j is refused, naming %s', async (keys, field) => {
  const { hub } = await connected();
  await expect(hub.publish({ to: 'x', ...keys })).rejects.toMatchObject({
    code: 'invalid',
    field: `task.${field}`,
  });
});

test('a handler gets the keys of its task, and undefined for those that are not set', async () => {
  const { broker, hub } = await connected();
  const tasks: ReceivedTask[] = [];
  void hub.work('w', (task) => void tasks.push(task));
  await broker.settle();
  broker.link.deliver(1, leaseNo(1), { ...KEYS, ifBusy: BusyPolicy.REPLACE });
  broker.link.deliver(1, leaseNo(2), {});
  await broker.settle();
  const unset = Object.fromEntries([...Object.keys(KEYS), 'ifBusy'].map((name) => [name, undefined]));
  expect(tasks).toMatchObject([{ ...KEYS, ifBusy: 'replace' }, unset]);
});

test('a rejected request is not retried, and does not consume the result of a later task with its id', async () => {
  const { broker, hub } = await connected();
  broker.autoReplies.published = false;
  const request = hub.request({ to: 'x', id: 'a', serialKey: 'k', ifBusy: 'reject' });
  const failed = request.catch((error: unknown) => error);
  await broker.settle();
  const refusal = { index: 0, code: ERRORS.conflict.grpc, message: 'busy', field: 'task.serial_key' };
  broker.link.send({ publishAck: [{ batch: broker.link.publishes[0]!.batch, refused: [refusal] }] });
  expect(await failed).toMatchObject({ code: 'conflict', field: 'task.serial_key' });
  const next = hub.results().next();
  await broker.settle();
  broker.link.deliverResult(1, leaseNo(1), { to: 'x', taskId: 'a', outcome: Outcome.SUCCEEDED });
  await broker.settle();
  expect((await next).value).toMatchObject({ taskId: 'a' });
  expect(broker.link.publishes).toHaveLength(1);
});
