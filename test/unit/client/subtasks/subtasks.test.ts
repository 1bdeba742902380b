import { describe, expect, test } from '@jest/globals';
import type { Handler, Hub, TaskContext, TaskInput, Worker } from '../../../../src/client/index.ts';
import { SubtaskIds } from '../../../../src/client/subtasks/subtask-ids.ts';
import { ERRORS, HubError } from '../../../../src/std/errors.ts';
import { silent } from '../../../../src/std/logger.ts';
import { TaskState } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { SlotChange } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { Task } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { Outcome } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { PROBE_MS } from '../../../../src/client/workers/start-gate.ts';
import { FakeBroker, leaseNo } from '../../../support/brokers/fake-broker.ts';

const CHILD = { to: 'child' };
const BROKEN = new HubError('unavailable', 'the connection broke');
const NO_SLOT = { code: ERRORS.exhausted.grpc, message: 'no free slot', retryAfterMs: 50 };

/** A worker with one slot. Each task runs until the test finishes it. */
class TestWorker {
  readonly broker = new FakeBroker();
  readonly warnings: string[] = [];
  readonly runs: { id: string; context: TaskContext; finish: () => void }[] = [];
  hub!: Hub;
  worker!: Worker;

  static async start(): Promise<TestWorker> {
    const self = new TestWorker();
    const { broker, runs, warnings } = self;
    const warn = (_fields: unknown, message?: string): void => void warnings.push(message ?? '');
    self.hub = await broker.connected({ logger: { ...silent, warn } });
    const handler: Handler = ({ id }, context) =>
      new Promise<void>((finish) => runs.push({ id, context, finish }));
    const worker = self.hub.work('w', handler, { concurrency: 1 });
    await broker.settle();
    self.worker = await worker;
    await self.deliver(1);
    return self;
  }

  /** The context of the first task. */
  get context(): TaskContext {
    return this.runs[0]!.context;
  }

  get started(): string[] {
    return this.runs.map(({ id }) => id);
  }

  get children(): Task[] {
    return this.broker.link.publishes.flatMap(({ tasks }) => tasks);
  }

  /** The writes so far, such as `1 release`. */
  get writes(): string[] {
    const writes = this.broker.link.writeBatches.flatMap((batch) => batch.writes);
    return writes.map(
      ({ number, slot }) =>
        `${number} ${slot === SlotChange.RELEASE ? 'release' : slot === SlotChange.ACQUIRE ? 'acquire' : 'output'}`,
    );
  }

  get verdicts(): (string | undefined)[] {
    return this.broker.link.settlements.map(({ verdict }) => verdict.case ?? 'completed');
  }

  async deliver(number: number): Promise<void> {
    this.broker.link.deliver(1, leaseNo(number), { to: 'w', id: `t${number}` });
    await this.broker.pass(PROBE_MS);
  }

  /** Makes a request of the first task. The returned object has its outcome, once the handler can see it. */
  async request(...args: Parameters<TaskContext['request']>): Promise<{ outcome?: unknown }> {
    const seen: { outcome?: unknown } = {};
    this.context.request(...args).then(
      ({ outcome }) => (seen.outcome = outcome),
      (error: unknown) => (seen.outcome = error),
    );
    await this.broker.settle();
    return seen;
  }

  /** Starts a request, and acknowledges the release of the slot. */
  async wait(): Promise<{ outcome?: unknown }> {
    const seen = await this.request(CHILD);
    await this.ackWrite();
    return seen;
  }

  async succeed(index: number): Promise<void> {
    const { id: taskId, to } = this.children[index]!;
    this.broker.link.deliverResult(2, leaseNo(100 + index), { taskId, to, outcome: Outcome.SUCCEEDED });
    await this.broker.settle();
    // Only the settlements of tasks matter here.
    for (const frame of this.broker.link.frames) frame.settle = [];
  }

  async ackWrite(refusal?: object): Promise<void> {
    const { batch } = this.broker.link.writeBatches.at(-1)!;
    this.broker.link.send({ writeAck: [{ batch, refused: refusal ? [refusal] : [] }] });
    await this.broker.settle();
  }

  async finish(index: number): Promise<void> {
    this.runs[index]!.finish();
    await this.broker.settle();
  }

  async abort(): Promise<void> {
    this.broker.link.send({ abort: [{ lease: leaseNo(1), reason: 'stop' }] });
    await this.broker.settle();
  }
}

describe('the ids of sub-tasks', () => {
  const child = { to: 'type:search', type: 'q', payload: '{"x":1}' };
  const ids = (): SubtaskIds => new SubtaskIds('type:plan', 't1', 1_700_000_000_000);

  test('the id of an upload covers its checksum and options, as in the other SDKs', () => {
    const options = { contextId: 'chat', headers: { é: '', lang: 'de' }, parent: { detached: true } };
    const child = { to: 'ocr', type: 'pdf', payloadRef: { sha256: Buffer.from('sum') }, ...options };
    expect(ids().next(child, '')).toBe('a75924c63a8b73a1fb3694d62fe912d1');
  });

  test('ids match the vectors that all SDKs share', () => {
    const one = ids();
    expect(one.next(child, 'a')).toBe('e6f02aafdac2e99e998af1feecf9f4b1');
    one.next({ ...child, payload: Buffer.from(child.payload) }, '');
    expect(one.next(child, '')).toBe('37156136050a76ecb1379425948c17df');
  });

  test('ids do not depend on the order of different calls', () => {
    const calls = [child, { ...child, type: 'r' }, { ...child, to: 'x' }, { ...child, payload: 'é' }];
    const [forward, backward] = [ids(), ids()];
    const expected = calls.map((call) => forward.next(call, ''));
    expect(calls.toReversed().map((call) => backward.next(call, ''))).toEqual(expected.toReversed());
    expect(new Set(expected).size).toBe(calls.length);
  });
});

test('a sub-task waits for room beyond the time limit of a publish', async () => {
  const worker = await TestWorker.start();
  const { broker } = worker;
  broker.autoReplies.published = false;
  const seen = await worker.request(CHILD);
  const full = { ...NO_SLOT, message: 'the log is full', retryAfterMs: 5000 };
  for (let refusals = 0; refusals < 8; refusals++) {
    broker.link.send({ publishAck: [{ batch: broker.link.publishes.at(-1)!.batch, refused: [full] }] });
    await broker.pass(full.retryAfterMs);
  }
  expect([worker.children.length, seen]).toEqual([9, {}]);
});

test('a refused publish gives up the slot, and resolves when the handler has the slot again', async () => {
  const worker = await TestWorker.start();
  const { broker } = worker;
  broker.autoReplies.published = false;
  const answer = async (refused: object[]): Promise<void> => {
    broker.link.send({ publishAck: [{ batch: broker.link.publishes.at(-1)!.batch, refused }] });
    await broker.settle();
  };
  let isPublished = false;
  void worker.context.publish(CHILD).then(() => (isPublished = true));
  await broker.settle();
  await answer([{ ...NO_SLOT, message: 'the mailbox is full' }]);
  await worker.ackWrite();
  await worker.deliver(2);
  await broker.pass(NO_SLOT.retryAfterMs);
  await answer([]);
  await worker.ackWrite();
  expect([worker.started, worker.writes, isPublished]).toEqual([
    ['t1', 't2'],
    ['1 release', '2 acquire'],
    false,
  ]);
  await worker.finish(1);
  expect(isPublished).toBe(true);
});

describe('context.request', () => {
  test('the sub-task names its parent, keeps its result and leaves its priority to the broker', async () => {
    const worker = await TestWorker.start();
    await worker.request(CHILD, { key: 'k', detached: true });
    const id = new SubtaskIds('w', 't1', 7).next({ ...CHILD, type: '', payload: '' }, 'k');
    const parent = { mailbox: 'w', id: 't1', detached: true, privateId: true };
    expect(worker.children).toMatchObject([
      { id, parent, keepResult: true, requester: 'planner', priority: 0 },
    ]);
    expect(worker.broker.link.publishes[0]!.checkDuplicates).toEqual([0]);
  });

  test.each<[TaskInput, object, string]>([
    [{ ...CHILD, id: 'mine' }, {}, 'task.id'],
    [{ ...CHILD, parent: { mailbox: 'a', id: 'b' } }, {}, 'task.parent'],
    [{ ...CHILD, repeat: { cron: '* * * * *' } }, {}, 'task.repeat'],
    [{ ...CHILD, budget: 1.5 }, {}, 'task.budget'],
    ['child' as unknown as TaskInput, {}, 'task'],
    [CHILD, { key: 5 }, 'key'],
    [CHILD, { detach: true }, 'detach'],
  ])('%j with the options %j is refused, and the handler keeps its slot', async (task, options, field) => {
    const worker = await TestWorker.start();
    expect((await worker.request(task, options)).outcome).toMatchObject({ code: 'invalid', field });
    await expect(worker.context.publish(task, options)).rejects.toMatchObject({ code: 'invalid', field });
    expect([worker.writes, worker.children]).toEqual([[], []]);
  });

  test('sub-tasks are refused after the handler has ended', async () => {
    const worker = await TestWorker.start();
    await worker.finish(0);
    expect((await worker.request(CHILD)).outcome).toMatchObject({ code: 'precondition' });
    await expect(worker.context.publish(CHILD)).rejects.toMatchObject({ code: 'precondition' });
  });
});

describe('the slot of a waiting handler', () => {
  test("a handler continues when it has the broker's slot and a local one, before queued tasks", async () => {
    const worker = await TestWorker.start();
    const request = await worker.wait();
    await worker.deliver(2);
    await worker.deliver(3);
    await worker.succeed(0);
    await worker.ackWrite(NO_SLOT);
    await worker.broker.pass(50);
    await worker.ackWrite();
    expect(worker.writes).toEqual(['1 release', '2 acquire', '2 acquire']);
    expect(request).toEqual({});
    await worker.finish(1);
    expect([request.outcome, worker.started]).toEqual(['succeeded', ['t1', 't2']]);
    await worker.finish(0);
    expect(worker.started).toEqual(['t1', 't2', 't3']);
  });

  test.each([
    ['has no throttle', () => {}, true],
    ['has got a throttle', ({ link }: FakeBroker) => link.send({ attached: [{ attachment: 1 }] }), false],
    ['may have got one since a reconnect', ({ link }: FakeBroker) => link.break(BROKEN), false],
  ])(
    "whether a handler continues before the broker's ack, if its mailbox %s",
    async (_, change, continues) => {
      const worker = await TestWorker.start();
      worker.broker.link.send({ attached: [{ attachment: 1, unthrottled: true }] });
      const stop = new AbortController();
      const request = await worker.request(CHILD, { signal: stop.signal });
      await worker.ackWrite();
      change(worker.broker);
      stop.abort();
      await worker.broker.settle();
      expect(request.outcome !== undefined).toBe(continues);
    },
  );

  test('only the request that ends last waits for the slot', async () => {
    const worker = await TestWorker.start();
    const [first, second] = [await worker.wait(), await worker.request(CHILD)];
    await worker.succeed(1);
    expect([second.outcome, worker.writes]).toEqual(['succeeded', ['1 release']]);
    await worker.succeed(0);
    expect(first).toEqual({});
    await worker.ackWrite();
    expect(first.outcome).toBe('succeeded');
  });

  test.each(["the broker's", 'the local'])('a new request ends the wait for %s slot', async (which) => {
    const worker = await TestWorker.start();
    const first = await worker.wait();
    await worker.deliver(2);
    await worker.succeed(0);
    if (which === 'the local') await worker.ackWrite();
    await worker.request(CHILD);
    expect(first.outcome).toBe('succeeded');
    await worker.ackWrite();
    await worker.finish(1);
    await worker.deliver(3);
    expect(worker.writes).toEqual(['1 release', '2 acquire', '3 release']);
    expect(worker.started).toEqual(['t1', 't2', 't3']);
  });

  test.each(['a timeout', 'a signal'])('%s ends only the wait, after the slot is back', async (cause) => {
    const worker = await TestWorker.start();
    const controller = new AbortController();
    const request = await worker.request(CHILD, { timeoutMs: 100, signal: controller.signal });
    await worker.ackWrite();
    if (cause === 'a signal') controller.abort();
    await worker.broker.pass(100);
    expect(request).toEqual({});
    await worker.ackWrite();
    expect(request.outcome).toMatchObject({ code: cause === 'a signal' ? 'cancelled' : 'deadline' });
    expect(worker.broker.link.frames.flatMap(({ cancel }) => cancel)).toEqual([]);
  });

  test.each(['the result', 'the slot'])(
    'an abort ends the wait for %s, and spares the sub-task',
    async (what) => {
      const worker = await TestWorker.start();
      const request = await worker.wait();
      if (what === 'the slot') await worker.succeed(0);
      await worker.abort();
      expect(request.outcome).toMatchObject({ code: 'cancelled', message: expect.stringContaining('stop') });
      expect((await worker.request(CHILD)).outcome).toBe(request.outcome);
      await worker.deliver(2);
      expect(worker.started).toEqual(['t1']);
      await worker.finish(0);
      await worker.deliver(3);
      expect([worker.started, worker.verdicts]).toEqual([['t1', 't2'], ['released']]);
      expect(worker.broker.link.frames.flatMap(({ cancel }) => cancel)).toEqual([]);
    },
  );

  test('a handler that ends with a pending request is settled without taking its slot back', async () => {
    const worker = await TestWorker.start();
    const request = await worker.wait();
    worker.context.request(CHILD).catch(() => {});
    await worker.finish(0);
    expect(request.outcome).toMatchObject({ code: 'cancelled' });
    expect([worker.writes, worker.verdicts]).toEqual([['1 release'], ['completed']]);
    await worker.deliver(2);
    await worker.deliver(3);
    expect(worker.started).toEqual(['t1', 't2']);
  });

  test.each([false, true])(
    'a handler that ends while a throttle refuses its slot is settled without it (with output: %s)',
    async (hasOutput) => {
      const worker = await TestWorker.start();
      await worker.wait();
      await worker.succeed(0);
      await worker.ackWrite(NO_SLOT);
      if (hasOutput) void worker.context.emit('last');
      await worker.finish(0);
      await worker.broker.pass(50);
      await worker.ackWrite();
      if (hasOutput) await worker.ackWrite();
      expect(worker.writes).toEqual([
        '1 release',
        '2 acquire',
        '2 release',
        ...(hasOutput ? ['3 output'] : []),
      ]);
      expect(worker.verdicts).toEqual(['completed']);
    },
  );

  test.each(['before', 'after'])(
    'a task that arrives %s a handler resumes does not use its time limit while it waits',
    async (when) => {
      const worker = await TestWorker.start();
      const extensions = (): number[] =>
        worker.broker.link.frames.flatMap(({ extend }) => extend).map(({ runMs }) => runMs);
      await worker.wait();
      await worker.deliver(2);
      if (when === 'before') await worker.deliver(3);
      await worker.succeed(0);
      await worker.ackWrite();
      const earlier = extensions().length;
      await worker.finish(1);
      if (when === 'after') await worker.deliver(3);
      expect([worker.started, extensions().slice(earlier)]).toEqual([['t1', 't2'], [86_400_000]]);
      await worker.finish(0);
      expect(worker.started).toEqual(['t1', 't2', 't3']);
      expect(extensions().slice(earlier)).toEqual([86_400_000, 0]);
    },
  );

  test('a request fails if the slot cannot be released because the broker has refused output', async () => {
    const worker = await TestWorker.start();
    void worker.context.emit('chunk');
    const request = await worker.request(CHILD);
    await worker.ackWrite({ code: ERRORS.exhausted.grpc, message: 'too much output' });
    expect(request.outcome).toMatchObject({ message: 'too much output' });
  });

  test('a closing worker requeues a waiting task after the grace period', async () => {
    const worker = await TestWorker.start();
    const request = await worker.wait();
    const closed = worker.worker.close({ graceMs: 1_000 });
    await worker.broker.pass(1_000);
    await closed;
    expect(request.outcome).toMatchObject({ message: 'the worker is closing' });
    expect(worker.verdicts).toEqual(['released']);
  });
});

describe('publishes in flight', () => {
  test.each(['publish', 'request'] as const)('a task is settled after the ack of its %s', async (method) => {
    const worker = await TestWorker.start();
    const { broker } = worker;
    broker.autoReplies.published = false;
    worker.context[method](CHILD, { detached: true }).catch(() => {});
    await worker.finish(0);
    if (method === 'request') await worker.ackWrite();
    expect(worker.verdicts).toEqual([]);
    broker.link.send({ publishAck: [{ batch: broker.link.publishes[0]!.batch }] });
    await broker.settle();
    expect(worker.verdicts).toEqual(['completed']);
  });

  test('context.publish keeps the slot, and asks for no result', async () => {
    const worker = await TestWorker.start();
    void worker.context.publish(CHILD);
    await worker.deliver(2);
    expect(worker.children).toMatchObject([{ requester: '', keepResult: false, parent: { id: 't1' } }]);
    expect([worker.started, worker.writes]).toEqual([['t1'], []]);
  });

  test.each([
    [undefined, 'planner'],
    ['archive', 'archive'],
  ])(
    'context.publish with keepResult and the requester %s keeps the result for %s',
    async (given, requester) => {
      const worker = await TestWorker.start();
      void worker.context.publish({ ...CHILD, keepResult: true, requester: given });
      await worker.broker.settle();
      expect(worker.children).toMatchObject([{ requester, keepResult: true }]);
    },
  );
});

describe('the warning about blocked workers', () => {
  test('a worker whose handlers all wait for hub.request is reported once', async () => {
    const worker = await TestWorker.start();
    void worker.hub.request(CHILD);
    await worker.broker.pass(4_999);
    expect(worker.warnings).toEqual([]);
    await worker.broker.pass(4_000);
    expect(worker.warnings).toEqual([expect.stringContaining('context.request')]);
  });

  test('a slow handler is not reported because of sub-tasks, or of requests that began before it', async () => {
    const worker = await TestWorker.start();
    await worker.wait();
    void worker.hub.request(CHILD);
    await worker.deliver(2);
    await worker.broker.pass(9_000);
    expect([worker.started, worker.warnings]).toEqual([['t1', 't2'], []]);
  });
});

test('a parent gets the kept result of a sub-task that a restored tree reports as new, within seconds', async () => {
  const worker = await TestWorker.start();
  const { broker } = worker;
  broker.autoReplies.published = false;
  const seen = await worker.wait();
  broker.link.send({ publishAck: [{ batch: broker.link.publishes[0]!.batch, created: [0] }] });
  const { id: taskId, to } = worker.children[0]!;
  broker.link.answer = {
    task: { state: TaskState.SUCCEEDED },
    result: { taskId, to, outcome: Outcome.SUCCEEDED },
  };
  await broker.pass(2_900);
  // Until then, the parent only asks whether its sub-task waits.
  expect(broker.link.calls).toMatchObject([{ explain: true, includeResult: false }]);
  await broker.pass(200);
  // The parent takes its slot back.
  await worker.ackWrite();
  expect(seen.outcome).toBe('succeeded');
});

test('a sub-task that waits for the lookup of earlier ones is not sent after an abort', async () => {
  const worker = await TestWorker.start();
  const { link } = worker.broker;
  worker.runs[0]!.finish();
  link.deliver(1, leaseNo(2), { to: 'w', id: 't2' }, 2);
  await worker.broker.pass(PROBE_MS);
  const lookup = Promise.withResolvers();
  link.call = () => lookup.promise;
  const published = worker.runs[1]!.context.publish(CHILD).catch(() => 'refused');
  link.send({ abort: [{ lease: leaseNo(2), reason: 'stop' }] });
  await worker.broker.settle();
  lookup.resolve({ tasks: [] });
  await worker.broker.settle();
  expect(worker.children).toEqual([]);
  expect(await published).toBe('refused');
});
