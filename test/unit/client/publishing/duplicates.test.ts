import { describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../../src/client/hub/hub.ts';
import type { RequestOptions } from '../../../../src/client/publishing/request.ts';
import { ERRORS, HubError } from '../../../../src/std/errors.ts';
import { TaskState } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Outcome } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { FakeBroker } from '../../../support/brokers/fake-broker.ts';

/** A client whose publishes the test acknowledges. */
async function connected(): Promise<{ broker: FakeBroker; hub: Hub }> {
  const broker = new FakeBroker();
  broker.autoReplies.published = false;
  return { broker, hub: await broker.connected() };
}

const checksOf = ({ link }: FakeBroker): number[][] => link.publishes.map((batch) => batch.checkDuplicates);

describe('the duplicate check', () => {
  const tasks = [{ to: 'x' }, { to: 'x', id: 'used' }, { to: 'x', id: 'new' }, { to: 'x', id: 'unknown' }];

  test.each<[string, (hub: Hub) => Promise<readonly { duplicate: boolean | undefined }[]>]>([
    ['single tasks', (hub) => Promise.all(tasks.map((task) => hub.publish(task)))],
    ['a batch', async (hub) => (await hub.publishBatch(tasks)).outcomes],
  ])(
    'only caller-chosen ids are checked, and the answer is true, false or unknown: %s',
    async (_what, publish) => {
      const { broker, hub } = await connected();
      const published = publish(hub);
      await broker.settle();
      expect(broker.link.publishes).toMatchObject([{ checkDuplicates: [1, 2, 3], tasks: [{}, {}, {}, {}] }]);
      broker.link.send({ publishAck: [{ batch: 1n, duplicates: [1], created: [2] }] });
      expect((await published).map(({ duplicate }) => duplicate)).toEqual([false, true, false, undefined]);
    },
  );

  test('duplicate indexes count only the tasks that were sent, and refused tasks have no answer', async () => {
    const { broker, hub } = await connected();
    const large = { to: 'x', id: 'large', payload: Buffer.alloc(broker.limits.taskBytes + 1) };
    const published = hub.publishBatch([large, { to: 'x', id: 'used' }, { to: 'x' }]);
    expect(checksOf(broker)).toEqual([]);
    await broker.settle();
    expect(checksOf(broker)).toEqual([[0]]);
    const refused = [{ index: 1, code: ERRORS.permission.grpc }];
    broker.link.send({ publishAck: [{ batch: 1n, duplicates: [0], refused }] });
    expect((await published).outcomes.map(({ duplicate }) => duplicate)).toEqual([
      undefined,
      true,
      undefined,
    ]);
  });

  test('a resent batch has no duplicate check, but a batch that only waited for a connection has', async () => {
    const { broker, hub } = await connected();
    void hub.publish({ to: 'x', id: 'sent' });
    await broker.settle();
    broker.link.break(new HubError('unavailable', 'cut'));
    void hub.publishBatch([{ to: 'x', id: 'waited' }]);
    await broker.pass(1_000);
    expect(checksOf(broker)).toEqual([[], [0]]);
  });

  test.each([
    ['exhausted', [0]],
    ['unavailable', []],
  ] as const)(
    'the duplicate check is repeated after the refusal %s only if nothing can have been stored',
    async (code, checks) => {
      const { broker, hub } = await connected();
      void hub.publish({ to: 'x', id: 'a' });
      await broker.settle();
      const refused = [{ index: 0, code: ERRORS[code].grpc, retryAfterMs: 10 }];
      broker.link.send({ publishAck: [{ batch: 1n, refused }] });
      await broker.pass(10);
      expect(checksOf(broker)).toEqual([[0], checks]);
    },
  );
});

describe('a request for an id that another session may have published', () => {
  const kept = { to: 'x', id: 'a', keepResult: true };
  const report = (percent: number) => ({
    taskId: 'a',
    to: 'x',
    requester: 'planner',
    percent,
    updatedAtMs: BigInt(1_000 + percent),
  });
  const running = (percent: number) => ({ task: { state: TaskState.RUNNING, progress: report(percent) } });

  async function requestWithAck(options: RequestOptions, ack: object = { duplicates: [0] }, mayWait = false) {
    const { broker, hub } = await connected();
    if (!mayWait)
      broker.link.readEvents = () => {
        throw new HubError('permission', 'denied');
      };
    broker.link.answer = running(0);
    const result = hub.request(kept, options);
    await broker.settle();
    broker.link.send({ publishAck: [{ batch: 1n, ...ack }] });
    await broker.settle();
    return { broker, result };
  }

  test('a second requester polls for progress and the result, and stops when it has the result', async () => {
    const seen: number[] = [];
    const { broker, result } = await requestWithAck({ onProgress: ({ percent }) => seen.push(percent) });
    for (const percent of [10, 10, 20]) {
      broker.link.answer = running(percent);
      await broker.pass(100);
    }
    const ended = { taskId: 'a', to: 'x', outcome: Outcome.SUCCEEDED };
    broker.link.answer = { ...running(100), result: ended };
    await broker.pass(100);
    await expect(result).resolves.toMatchObject({ outcome: 'succeeded' });
    expect(seen).toEqual([0, 10, 20, 100]);
    const calls = broker.link.calls.length;
    await broker.pass(5_000);
    expect(broker.link.calls).toHaveLength(calls);
  });

  /** A second requester whose call for progress is open. */
  async function waitingAtBroker(options: RequestOptions = {}) {
    const { broker, result } = await requestWithAck(options, { duplicates: [0] }, true);
    await broker.pass(100);
    return { broker, result, call: broker.link.eventCalls[0]! };
  }

  test('a second requester waits at the broker instead of polling, and looks up the result at the end', async () => {
    const seen: number[] = [];
    const { broker, result, call } = await waitingAtBroker({
      onProgress: ({ percent }) => seen.push(percent),
    });
    expect(call.request).toMatchObject({ mailbox: 'x', taskId: 'a', progressOnly: true });
    const lookups = broker.link.calls.length;
    for (const progress of [report(0), report(10), {}, report(20)]) call.sendPage({ progress });
    await broker.pass(800);
    expect([seen, broker.link.calls.length]).toEqual([[0, 10, 20], lookups]);
    const ended = { taskId: 'a', to: 'x', outcome: Outcome.SUCCEEDED };
    broker.link.answer = { task: { state: TaskState.SUCCEEDED }, result: ended };
    call.end();
    await broker.settle();
    await broker.pass(100);
    await expect(result).resolves.toMatchObject({ outcome: 'succeeded' });
    expect(broker.link.eventCalls).toHaveLength(1);
  });

  test.each([
    ['denies the call', new HubError('permission', 'denied'), 1],
    ['has too many readers', new HubError('exhausted', 'full'), 1],
    ['loses the owner', new HubError('unavailable', 'moved'), 2],
  ])('a second requester still gets progress if the broker %s', async (_what, error, calls) => {
    const seen: number[] = [];
    const { broker, call } = await waitingAtBroker({ onProgress: ({ percent }) => seen.push(percent) });
    call.end(error);
    broker.link.answer = running(10);
    await broker.settle();
    await broker.pass(500);
    expect([seen, call.state, broker.link.eventCalls.length]).toEqual([[0, 10], 'cancelled', calls]);
  });

  test('an aborted request cancels its call for progress', async () => {
    const controller = new AbortController();
    const { result, call } = await waitingAtBroker({ signal: controller.signal });
    controller.abort();
    await expect(result).rejects.toMatchObject({ code: 'cancelled' });
    expect(call.state).toBe('cancelled');
  });

  test('progress that is both pushed and polled is reported once and in order', async () => {
    const seen: number[] = [];
    const { broker } = await requestWithAck({ onProgress: ({ percent }) => seen.push(percent) }, {});
    broker.link.answer = running(20);
    await broker.pass(100);
    broker.link.send({ progress: [10, 20, 30].map(report) });
    await broker.pass(100);
    broker.link.answer = running(30);
    await broker.pass(100);
    expect(seen).toEqual([0, 20, 30]);
  });

  test.each([
    ['the progress does not change', running(0)],
    ['the calls fail', new HubError('unavailable', 'busy')],
  ])('a second requester polls once a second while %s', async (_what, answer) => {
    const { broker } = await requestWithAck({});
    broker.link.answer = answer;
    // Between 31 s and 63 s, nothing else looks the task up.
    await broker.pass(40_000);
    const before = broker.link.calls.length;
    await broker.pass(10_000);
    expect(broker.link.calls.length - before).toBe(10);
  });

  test('the creator of a task prefers the pushed result to the dead letter, which has no payload', async () => {
    const { broker, result } = await requestWithAck({}, { created: [0] });
    let hasEnded = false;
    result.catch(() => (hasEnded = true));
    const failed = { taskId: 'a', to: 'x', outcome: Outcome.FAILED };
    broker.link.answer = { task: { state: TaskState.DEAD }, result: failed };
    await broker.pass(61_000);
    const lookups = broker.link.calls.filter(({ includeResult }) => includeResult);
    expect([lookups.length, hasEnded]).toEqual([1, false]);
    // If no result is pushed, the next lookup ends the request.
    await broker.pass(30_000);
    await expect(result).rejects.toMatchObject({ result: { outcome: 'failed' } });
  });

  test('a request does not poll if it has created the task, or the id is generated', async () => {
    const { broker, hub } = await connected();
    for (const task of [kept, { to: 'x' }]) void hub.request(task, { onProgress: () => {} });
    await broker.settle();
    broker.link.send({ publishAck: [{ batch: 1n, created: [0] }] });
    await broker.pass(900);
    expect(broker.link.calls).toEqual([]);
  });

  test('requests share 200 lookups a second fairly, and then all of them wait at the broker', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    broker.link.answer = running(0);
    for (let id = 0; id < 150; id++) void hub.request({ to: 'x', id: `${id}` }, { onProgress: () => {} });
    await broker.pass(100 + 150 * 5 - 1);
    const ids = broker.link.calls.map((call) => (call as { taskId: string }).taskId);
    expect(ids).toEqual(Array.from({ length: 150 }, (_, id) => `${id}`));
    expect(broker.link.eventCalls).toHaveLength(150);
  });
});
