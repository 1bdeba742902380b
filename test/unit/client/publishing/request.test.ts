import { describe, expect, jest, test } from '@jest/globals';
import type { MessageInitShape } from '@bufbuild/protobuf';
import type { TaskResult } from '../../../../src/client/tasks/messages.ts';
import type { Hub } from '../../../../src/client/hub/hub.ts';
import type { ResultSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { TaskState, WaitCause } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Outcome } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { silent } from '../../../../src/std/logger.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { FakeBroker, leaseNo } from '../../../support/brokers/fake-broker.ts';

const of = (
  taskId: string,
  more: MessageInitShape<typeof ResultSchema> = {},
): MessageInitShape<typeof ResultSchema> => ({ taskId, to: 'x', outcome: Outcome.SUCCEEDED, ...more });

async function requested(broker: FakeBroker, hub: Hub, ...ids: string[]): Promise<Promise<TaskResult>[]> {
  const requests = ids.map((id) => hub.request({ to: 'x', type: 't', id }));
  for (const request of requests) request.catch(() => {});
  await broker.settle();
  return requests;
}

describe('Hub.request', () => {
  test('a request attaches to the reply mailbox before it publishes, and acknowledges its result', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected({ agent: 'planner' });
    const [a, b] = await requested(broker, hub, 'a', 'b');
    const [, frame] = broker.link.frames;
    expect(frame!.attach).toMatchObject([{ mailbox: 'reply:planner', agent: 'planner' }]);
    expect(frame!.publish[0]!.tasks).toMatchObject([{ requester: 'planner' }, { requester: 'planner' }]);
    broker.link.deliverResult(
      1,
      leaseNo(2),
      of('b', { payload: Buffer.from('for b'), contentType: 'text/plain' }),
    );
    broker.link.deliverResult(
      1,
      leaseNo(1),
      of('a', { payload: Buffer.from('{"n":1}'), attempts: 2, finishedAtMs: 9n }),
    );
    expect((await b!).text()).toBe('for b');
    const result = await a!;
    expect(result).toMatchObject({
      taskId: 'a',
      mailbox: 'x',
      outcome: 'succeeded',
      attempts: 2,
      finishedAtMs: 9,
    });
    expect(result.json()).toEqual({ n: 1 });
    await broker.settle();
    expect(broker.link.settlements).toHaveLength(2);
  });

  test('a request ignores interim results', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected({ agent: 'planner' });
    const [request] = await requested(broker, hub, 'a');
    broker.link.deliverResult(1, leaseNo(1), of('a', { outcome: Outcome.UNSPECIFIED }));
    broker.link.deliverResult(1, leaseNo(2), of('a'));
    expect((await request!).outcome).toBe('succeeded');
    await broker.settle();
    expect(broker.link.settlements).toHaveLength(2);
  });

  test('idle reply mailboxes are detached when requests use ever new agent names', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const request = (n: number): Promise<TaskResult> =>
      hub.request({ to: 'x', id: `${n}`, requester: `talk-${n}` });
    const waiting = request(0);
    waiting.catch(() => {});
    const first = Array.from({ length: 999 }, (_, n) => request(n + 1));
    await broker.settle();
    for (let n = 1; n < 1_000; n++) broker.link.deliverResult(n + 1, leaseNo(n), of(`${n}`));
    await Promise.all(first);
    request(1_000).catch(() => {});
    await broker.settle();
    const detached = broker.link.frames.flatMap(({ detach }) => detach);
    expect(detached).toMatchObject([{ attachment: 2 }]);
  });

  test('a request without an agent gets a generated requester name', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected({ agent: '' });
    void (await requested(broker, hub, 'a'));
    const { mailbox } = broker.link.attaches[0]!;
    expect(mailbox).toMatch(/^reply:client-[0-9a-f]{16}$/);
    expect(`reply:${broker.link.publishes[0]!.tasks[0]!.requester}`).toBe(mailbox);
  });

  test.each([
    [Outcome.FAILED, 'aborted', 'failed'],
    [Outcome.CANCELLED, 'cancelled', 'cancelled'],
    [Outcome.EXPIRED, 'deadline', 'expired'],
  ])('a request rejects with the result if the task did not succeed: %s', async (outcome, code, name) => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const [request] = await requested(broker, hub, 'a');
    broker.link.deliverResult(1, leaseNo(1), of('a', { outcome, error: 'no luck' }));
    await expect(request).rejects.toMatchObject({
      code,
      result: { taskId: 'a', outcome: name, error: 'no luck' },
      message: expect.stringContaining('no luck'),
    });
  });

  test('a request with an empty id gets a generated id that matches its result', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const [request] = await requested(broker, hub, '');
    const { id } = broker.link.publishes[0]!.tasks[0]!;
    expect(id).not.toBe('');
    broker.link.deliverResult(1, leaseNo(1), of(id));
    expect(await request).toMatchObject({ taskId: id });
  });

  test('a request that times out is cancelled, and its late result is dropped', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const request = hub.request({ to: 'x', type: 't', id: 'a' }, { timeoutMs: 1_000 });
    request.catch(() => {});
    await broker.pass(1_000);
    await expect(request).rejects.toMatchObject({ code: 'deadline' });
    await broker.settle();
    expect(broker.link.frames.flatMap(({ cancel }) => cancel)).toMatchObject([{ mailbox: 'x', taskId: 'a' }]);
    broker.link.deliverResult(1, leaseNo(1), of('a', { outcome: Outcome.CANCELLED }));
    await broker.settle();
    expect(broker.link.settlements).toHaveLength(1);
    await broker.close(hub);
    expect(broker.clock.pending).toBe(0);
  });

  test('a request that times out on a full mailbox names the refusal, and stops publishing', async () => {
    const broker = new FakeBroker();
    broker.autoReplies.published = false;
    const hub = await broker.connected();
    const request = hub.request({ to: 'x', id: 'a' }, { timeoutMs: 3_100 });
    request.catch(() => {});
    const refuse = (): void => {
      const refusal = { code: 8, message: 'x is full', limit: 'limits.mailboxDepth', retryAfterMs: 1_000 };
      broker.link.send({ publishAck: [{ batch: broker.link.publishes.at(-1)!.batch, refused: [refusal] }] });
    };
    await broker.settle();
    for (let second = 0; second < 5; second++) {
      refuse();
      await broker.pass(1_000);
    }
    await expect(request).rejects.toMatchObject({
      code: 'deadline',
      limit: 'limits.mailboxDepth',
      message: 'task a for x was not accepted within 3100 ms: x is full',
    });
    expect(broker.link.publishes).toHaveLength(5);
  });

  test('the cancellation of an abandoned request is retried while the shard owner is unreachable', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const request = hub.request({ to: 'x', type: 't', id: 'a' }, { timeoutMs: 1_000 });
    request.catch(() => {});
    await broker.pass(1_000);
    await expect(request).rejects.toThrow(/its task is being cancelled/);
    const cancels = () => broker.link.frames.flatMap(({ cancel }) => cancel);
    const answer = (code: number) =>
      broker.link.send({ cancel: [{ call: cancels()[0]!.call, refusal: { code, message: 'not served' } }] });
    for (let times = 1; times < 10; times++) {
      expect(cancels()).toHaveLength(times);
      answer(14);
      await broker.pass(5_000);
    }
    answer(7);
    await broker.pass(60_000);
    expect(cancels()).toHaveLength(10);
    await broker.close(hub);
    expect(broker.clock.pending).toBe(0);
  });

  test('a request that is abandoned just before close leaves no result behind', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const controller = new AbortController();
    const request = hub.request({ to: 'x', type: 't', id: 'a' }, { signal: controller.signal });
    await broker.settle();
    controller.abort();
    await expect(request).rejects.toMatchObject({ code: 'cancelled' });
    const closed = hub.close();
    await broker.settle();
    broker.link.deliverResult(1, leaseNo(1), of('a', { outcome: Outcome.CANCELLED }));
    await broker.settle();
    await closed;
    expect(broker.link.settlements).toHaveLength(1);
    expect(broker.clock.pending).toBe(0);
  });

  test('a request that is repeated with its id after a timeout does not delay close', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    for (let time = 0; time < 2; time++) {
      const late = hub.request({ to: 'x', id: 'a' }, { timeoutMs: 1_000 });
      late.catch(() => {});
      await broker.pass(1_000);
    }
    const [request] = await requested(broker, hub, 'a');
    broker.link.deliverResult(1, leaseNo(1), of('a'));
    await request;
    const closed = hub.close();
    await broker.settle();
    expect(hub.state).toBe('closed');
    await closed;
  });

  test('an aborted request cancels its task only after the publish is acknowledged', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const controller = new AbortController();
    const request = hub.request({ to: 'x', type: 't', id: 'a' }, { signal: controller.signal });
    controller.abort(new Error('changed my mind'));
    await expect(request).rejects.toMatchObject({ code: 'cancelled', cause: { message: 'changed my mind' } });
    await broker.settle();
    const sent = broker.link.frames.map(({ publish, cancel }) => [publish.length, cancel.length]);
    expect(sent.findIndex(([publish]) => publish! > 0)).toBeLessThan(
      sent.findIndex(([, cancel]) => cancel! > 0),
    );
    await expect(hub.request({ to: 'x' }, { signal: controller.signal })).rejects.toMatchObject({
      code: 'cancelled',
    });
  });

  test('a request with an invalid signal is refused before it publishes', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const signal = new AbortController() as unknown as AbortSignal;
    await expect(hub.request({ to: 'x' }, { signal })).rejects.toMatchObject({
      code: 'invalid',
      field: 'signal',
    });
    await broker.close(hub);
    expect(broker.link.publishes).toEqual([]);
  });

  test('a request with an invalid timeout is refused', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const timeoutMs = Number(undefined);
    await expect(hub.request({ to: 'x' }, { timeoutMs })).rejects.toMatchObject({
      code: 'invalid',
      message: 'timeoutMs must be milliseconds, not NaN',
    });
  });

  test('a request receives the progress of its task', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected({ agent: 'planner' });
    const received: number[] = [];
    const request = hub.request(
      { to: 'x', id: 'a' },
      { onProgress: ({ percent }) => received.push(percent) },
    );
    const all = hub.progress();
    await broker.settle();
    for (const [taskId, percent] of [
      ['a', 10],
      ['b', 20],
      ['a', 30],
    ] as const) {
      broker.link.send({ progress: [{ taskId, to: 'x', requester: 'planner', percent }] });
    }
    expect(received).toEqual([10, 30]);
    const seen = [];
    for await (const { taskId, percent } of all) {
      seen.push([taskId, percent]);
      if (seen.length === 3) break;
    }
    expect(seen).toEqual([
      ['a', 10],
      ['b', 20],
      ['a', 30],
    ]);
    broker.link.deliverResult(1, leaseNo(1), of('a'));
    await request;
  });

  test('a request gets its result even if onProgress throws', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected({ agent: 'planner' });
    const request = hub.request(
      { to: 'x', id: 'a' },
      { onProgress: (progress) => progress.json<{ left: number }>()!.left },
    );
    await broker.settle();
    broker.link.send({ progress: [{ taskId: 'a', to: 'x', requester: 'planner', percent: 10 }] });
    broker.link.deliverResult(1, leaseNo(1), of('a'));
    await request;
    expect(hub.state).toBe('connected');
  });

  test('a request fails if its task or its reply mailbox is refused', async () => {
    const broker = new FakeBroker();
    broker.autoReplies.published = false;
    const hub = await broker.connected();
    const [request] = await requested(broker, hub, 'a');
    const { batch } = broker.link.publishes[0]!;
    broker.link.send({ publishAck: [{ batch, refused: [{ code: 3, message: 'bad', field: 'task.to' }] }] });
    await expect(request).rejects.toMatchObject({ code: 'invalid', field: 'task.to' });
    await expect(hub.request({ to: '*' })).rejects.toMatchObject({ code: 'invalid', field: 'task.to' });

    broker.autoReplies.attached = false;
    const other = hub.request({ to: 'x', requester: 'other' });
    other.catch(() => {});
    await broker.settle();
    broker.link.send({ attached: [{ attachment: 2, refusal: { code: 7, message: 'not yours' } }] });
    await expect(other).rejects.toMatchObject({ code: 'permission' });
    // The result could not be received, so the task is cancelled.
    broker.link.send({ publishAck: [{ batch: broker.link.publishes.at(-1)!.batch, durability: 4 }] });
    await broker.settle();
    const { id: taskId } = broker.link.publishes.at(-1)!.tasks[0]!;
    expect(broker.link.frames.flatMap(({ cancel }) => cancel)).toMatchObject([{ mailbox: 'x', taskId }]);
  });

  test('a request without an agent gets the advice to name one if a policy refuses it', async () => {
    const broker = new FakeBroker();
    broker.autoReplies.published = false;
    const hub = await broker.connected({ agent: '' });
    const [request] = await requested(broker, hub, 'a');
    const { batch, tasks } = broker.link.publishes[0]!;
    const message = `you may not be ${tasks[0]!.requester}`;
    broker.link.send({ publishAck: [{ batch, refused: [{ code: 7, message }] }] });
    await expect(request).rejects.toMatchObject({
      code: 'permission',
      message: `name the requester: --requester, --agent for mcp, or the option agent in the SDK (${message})`,
    });
  });

  test('the result of a request that lost its reply mailbox is dropped when the mailbox is attached again', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const [request] = await requested(broker, hub, 'a');
    broker.autoReplies.attached = false;
    broker.link.break(new HubError('unavailable', 'cut'));
    await broker.pass(1_000);
    broker.link.send({ attached: [{ attachment: 1, refusal: { code: 7, message: 'not yours' } }] });
    await expect(request).rejects.toMatchObject({ code: 'permission' });
    void (await requested(broker, hub, 'b'));
    broker.link.deliverResult(2, leaseNo(1), of('a'));
    await broker.settle();
    expect(broker.link.settlements).toHaveLength(1);
  });

  test('a request survives a reconnect and a duplicate result', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const [request] = await requested(broker, hub, 'a');
    broker.autoReplies.resumed = false;
    broker.link.break(new HubError('unavailable', 'cut'));
    await broker.pass(1_000);
    broker.link.deliverResult(1, leaseNo(1), of('a'));
    await request;
    broker.link.deliverResult(1, leaseNo(2), of('a'));
    await broker.settle();
    expect(broker.link.settlements).toHaveLength(2);
  });

  test('a request gets a result that arrived before it was made', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    void (await requested(broker, hub, 'other'));
    void hub.publish({ to: 'x', id: 'order' });
    broker.link.deliverResult(1, leaseNo(1), of('order'));
    await broker.settle();
    const [request] = await requested(broker, hub, 'order');
    expect((await request)?.taskId).toBe('order');
    expect(broker.link.settlements).toMatchObject([{ lease: leaseNo(1) }]);
  });

  test('requests for the same task share its result, and the task continues if one of them is aborted', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const [one, two] = await requested(broker, hub, 'a', 'a');
    const third = hub.request({ to: 'x', id: 'a' }, { timeoutMs: 100 });
    third.catch(() => {});
    await broker.pass(100);
    await expect(third).rejects.toMatchObject({ code: 'deadline' });
    expect(broker.link.frames.flatMap(({ cancel }) => cancel)).toEqual([]);
    broker.link.deliverResult(1, leaseNo(1), of('a'));
    expect(await one).toBe(await two);
  });

  test('a request for a task that has already ended fails, because no result will arrive', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const [request] = await requested(broker, hub, 'a');
    broker.link.answer = { task: { taskId: 'a', state: TaskState.RUNNING } };
    await broker.pass(60_000);
    broker.link.answer = { task: { taskId: 'a', state: TaskState.SUCCEEDED } };
    await broker.pass(60_000 + 10_000);
    await expect(request).rejects.toMatchObject({ code: 'conflict', field: 'task.id' });
    await broker.close(hub);
    expect(broker.clock.pending).toBe(0);
  });

  test('the error for a result that was not kept despite keepResult does not advise keepResult', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const request = hub.request({ to: 'x', id: 'a', keepResult: true });
    request.catch(() => {});
    await broker.settle();
    broker.link.answer = { task: { taskId: 'a', state: TaskState.SUCCEEDED } };
    await broker.pass(60_000);
    await expect(request).rejects.toThrow(
      /has ended \(succeeded\), and its result is not kept; use a new id only if/,
    );
    await broker.close(hub);
  });

  test('a request fails for an ended task that the same connection has published', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const publishing = hub.publish({ to: 'x' });
    await broker.settle();
    const { id } = await publishing;
    const [request] = await requested(broker, hub, id);
    broker.link.answer = { task: { taskId: id, state: TaskState.SUCCEEDED } };
    await broker.pass(60_000);
    await expect(request).rejects.toMatchObject({ code: 'conflict', field: 'task.id' });
    await broker.close(hub);
  });

  test('a request gets a result that was reserved for an earlier session during its grace period', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const [request] = await requested(broker, hub, 'a');
    broker.link.answer = { task: { taskId: 'a', state: TaskState.SUCCEEDED } };
    await broker.pass(15_000);
    broker.link.deliverResult(1, leaseNo(1), of('a'));
    expect((await request)?.taskId).toBe('a');
  });

  test('a request gets a result that was delayed by repeated reconnects', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const [request] = await requested(broker, hub, 'a');
    for (let cut = 0; cut < 5; cut++) {
      broker.link.answer = { task: { taskId: 'a', state: TaskState.SUCCEEDED } };
      await broker.pass(20_000);
      broker.link.break(new HubError('unavailable', 'cut'));
      await broker.pass(1_000);
    }
    broker.link.deliverResult(1, leaseNo(1), of('a'));
    expect((await request)?.taskId).toBe('a');
  });

  test('a request gets a result that was returned to the broker many times before the request was made', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    void (await requested(broker, hub, 'a'));
    const delivery = { attachment: 1, lease: leaseNo(1), attempt: 20, result: of('b') };
    broker.link.send({ delivery: [delivery] });
    await broker.settle();
    const { verdict } = broker.link.settlements[0]!;
    const [request] = await requested(broker, hub, 'b');
    broker.link.answer = { task: { taskId: 'b', state: TaskState.SUCCEEDED } };
    await broker.pass(verdict.case === 'failed' ? verdict.value.retryAfterMs : 0);
    broker.link.deliverResult(1, leaseNo(2), of('b'));
    expect((await request)?.taskId).toBe('b');
  });

  test('a request fails if the broker has lost its task, as an in-memory broker does on a restart', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const request = hub.request({ to: 'x' });
    request.catch(() => {});
    await broker.settle();
    broker.link.break(new HubError('unavailable', 'cut'));
    await broker.pass(40_000);
    await expect(request).rejects.toMatchObject({
      code: 'aborted',
      message: expect.stringContaining('request it again'),
    });
    await broker.close(hub);
    expect(broker.clock.pending).toBe(0);
  });

  test('a request that has created its task under a chosen id makes no lookup at first', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const call = jest.spyOn(broker.link, 'call');
    broker.autoReplies.published = false;
    void (await requested(broker, hub, 'a'));
    const { batch } = broker.link.frames.flatMap(({ publish }) => publish)[0]!;
    broker.link.send({ publishAck: [{ batch, created: [0] }] });
    await broker.pass(9_000);
    expect(call).not.toHaveBeenCalled();
    await broker.close(hub);
  });

  test('a request that has created its task under a chosen id fails if the task is purged', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    broker.autoReplies.published = false;
    const [request] = await requested(broker, hub, 'a');
    const failed = jest.fn();
    request!.catch(failed);
    const { batch } = broker.link.frames.flatMap(({ publish }) => publish)[0]!;
    broker.link.send({ publishAck: [{ batch, created: [0] }] });
    broker.link.answer = { task: { taskId: 'a', state: TaskState.CANCELLED } };
    await broker.pass(100_000);
    expect(failed).toHaveBeenCalledWith(expect.objectContaining({ code: 'conflict' }));
    await broker.close(hub);
    expect(broker.clock.pending).toBe(0);
  });

  test("concurrent task lookups are limited, so that thousands of requests don't overload the broker", async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const answer = Promise.withResolvers<never>();
    let lookups = 0;
    broker.link.call = () => {
      lookups++;
      return answer.promise;
    };
    for (let n = 0; n < 100; n++) hub.request({ to: 'x', id: `${n}`, keepResult: true }).catch(() => {});
    await broker.pass(5_000);
    expect(lookups).toBe(8);
    answer.reject(new HubError('unavailable', 'too busy'));
    await broker.pass(5_000);
    expect(lookups).toBeGreaterThan(100);
    await broker.close(hub);
    expect(broker.clock.pending).toBe(0);
  });

  test('a request without a worker logs one warning', async () => {
    const broker = new FakeBroker();
    const sent: string[] = [];
    const warn = (_fields: object, message: string): unknown => sent.push(message);
    const hub = await broker.connected({ logger: { ...silent, warn } });
    void (await requested(broker, hub, 'a', 'b'));
    broker.link.answer = {
      task: { taskId: 'a', state: TaskState.QUEUED, waitsFor: WaitCause.NO_WORKER },
    };
    await broker.pass(120_000);
    expect(sent).toEqual(['a request is waiting: there is no worker for x']);
    await broker.close(hub);
    expect(broker.clock.pending).toBe(0);
  });

  test('a request without onQuestion logs a warning when its task asks a question later', async () => {
    const broker = new FakeBroker();
    const sent: unknown[] = [];
    const hub = await broker.connected({
      logger: { ...silent, warn: (...line: unknown[]) => sent.push(line) },
    });
    void (await requested(broker, hub, 'a'));
    broker.link.answer = { task: { taskId: 'a', state: TaskState.RUNNING } };
    await broker.pass(20_000);
    broker.link.answer = { task: { taskId: 'a', state: TaskState.SUSPENDED, waitsFor: WaitCause.INPUT } };
    await broker.pass(120_000);
    expect(sent).toEqual([[{ task: 'a', mailbox: 'x' }, expect.stringContaining('x has asked a question')]]);
    await broker.close(hub);
  });

  test('a request rejects when the connection is closed', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const [request] = await requested(broker, hub, 'a');
    await broker.close(hub);
    await expect(request).rejects.toMatchObject({ code: 'cancelled' });
  });
});

test('a progress iterator ends with the connection, even if no result was ever requested', async () => {
  const broker = new FakeBroker();
  const hub = await broker.connected();
  const next = hub.progress().next();
  await broker.close(hub);
  expect(await next).toEqual({ done: true, value: undefined });
});

describe('Hub.results', () => {
  test('results() is refused without an agent', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected({ agent: '' });
    expect(() => hub.results()).toThrow(expect.objectContaining({ code: 'invalid', field: 'agent' }));
    expect(() => hub.results('planner')).not.toThrow();
  });

  test('results wait for a reader, and each is acknowledged when the next one is read', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected({ agent: 'planner' });
    const results = hub.results();
    await broker.settle();
    for (const [index, id] of ['a', 'b'].entries()) broker.link.deliverResult(1, leaseNo(index), of(id));
    await broker.settle();
    expect((await results.next()).value).toMatchObject({ taskId: 'a' });
    await broker.settle();
    expect(broker.link.settlements).toHaveLength(0);
    expect((await results.next()).value).toMatchObject({ taskId: 'b' });
    await broker.settle();
    expect(broker.link.settlements).toHaveLength(1);
    await results.return!();
    await broker.settle();
    expect(broker.link.settlements).toHaveLength(2);
    expect(await results.next()).toEqual({ done: true, value: undefined });
  });

  test('results reach a waiting reader, whose iteration ends with the connection', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected({ agent: 'planner' });
    const results = hub.results();
    const first = results.next();
    await broker.settle();
    broker.link.deliverResult(1, leaseNo(1), of('a'));
    expect((await first).value).toMatchObject({ taskId: 'a' });
    const second = results.next();
    await broker.settle();
    await broker.close(hub);
    expect(await second).toEqual({ done: true, value: undefined });
  });

  test('unread results are released when the last reader leaves, and redelivered to the next reader', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const results = hub.results();
    await broker.settle();
    for (const [index, id] of ['a', 'b'].entries()) broker.link.deliverResult(1, leaseNo(index), of(id));
    await results.next();
    await results.return!();
    await broker.settle();
    expect(broker.link.settlements).toMatchObject([
      { lease: leaseNo(0), verdict: { case: undefined } },
      { lease: leaseNo(1), verdict: { case: 'released' } },
    ]);
    expect(broker.link.frames.flatMap(({ detach }) => detach)).toMatchObject([{ attachment: 1 }]);
    const next = hub.results().next();
    await broker.settle();
    broker.link.deliverResult(2, leaseNo(2), of('b'));
    expect((await next).value).toMatchObject({ taskId: 'b' });
  });

  test('results of tasks from another connection of the agent are returned to the broker', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    void (await requested(broker, hub, 'a'));
    broker.link.deliverResult(1, leaseNo(1), of('asked-by-a-twin'));
    await broker.settle();
    const soon = { case: 'failed', value: { retryable: true, retryAfterMs: 250 } };
    expect(broker.link.settlements).toMatchObject([{ lease: leaseNo(1), verdict: soon }]);
  });

  test('the result of a replayed dead letter reaches a reader, even if a request got the first result', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const [request] = await requested(broker, hub, 'a');
    const failed = of('a', { outcome: Outcome.FAILED, finishedAtMs: 1n });
    broker.link.deliverResult(1, leaseNo(1), failed);
    await expect(request).rejects.toMatchObject({ result: { outcome: 'failed' } });
    const results = hub.results();
    // The same one again, whose acknowledgement was lost, and then the new one.
    broker.link.deliverResult(1, leaseNo(2), failed);
    broker.link.deliverResult(1, leaseNo(3), of('a', { finishedAtMs: 2n }));
    expect((await results.next()).value).toMatchObject({ taskId: 'a', outcome: 'succeeded' });
  });

  test("unread results don't block the results of requests", async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    void (await requested(broker, hub, 'a'));
    const { window } = broker.link.attaches[0]!;
    for (let n = 0; n < window; n++) void hub.publish({ to: 'x', id: `old${n}` });
    const stale = Array.from({ length: window }, (_, n) => ({
      attachment: 1,
      lease: leaseNo(n),
      result: of(`old${n}`),
    }));
    broker.link.send({ delivery: stale });
    await broker.settle();
    expect(broker.link.frames.flatMap((frame) => frame.window)).toMatchObject([
      { attachment: 1, window: window * 2 },
    ]);
  });

  test('unread results are returned to the broker before they fill the memory', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    void (await requested(broker, hub, 'a'));
    const payload = new Uint8Array(1024 * 1024);
    for (let n = 0; n < 40; n++) {
      void hub.publish({ to: 'x', id: `old${n}` });
      broker.link.deliverResult(1, leaseNo(n), of(`old${n}`, { payload }));
    }
    await broker.settle();
    const kept = 40 - broker.link.settlements.length;
    expect(kept).toBeGreaterThan(0);
    expect(kept).toBeLessThanOrEqual(16);
    const results = hub.results();
    expect((await results.next()).value).toMatchObject({ taskId: 'old0' });
  });

  test('half of the unread results are deferred if they fill the largest window while a request waits', async () => {
    const broker = new FakeBroker();
    broker.limits = { ...broker.limits, window: 4 };
    const hub = await broker.connected();
    const [first] = await requested(broker, hub, 'a');
    broker.link.deliverResult(1, leaseNo(0), of('a'));
    await first;
    for (const n of [1, 2, 3, 4]) void hub.publish({ to: 'x', id: `old${n}` });
    for (const n of [1, 2, 3, 4]) broker.link.deliverResult(1, leaseNo(n), of(`old${n}`));
    await broker.settle();
    expect(broker.link.settlements).toHaveLength(1);

    const [second] = await requested(broker, hub, 'b');
    const later = { case: 'failed', value: { retryable: true, retryAfterMs: 2_000 } };
    expect(broker.link.settlements.slice(1)).toMatchObject([
      { lease: leaseNo(3), verdict: later },
      { lease: leaseNo(4), verdict: later },
    ]);
    broker.link.deliverResult(1, leaseNo(5), of('b'));
    await second;
    const results = hub.results();
    expect((await results.next()).value).toMatchObject({ taskId: 'old1' });
  });
});
