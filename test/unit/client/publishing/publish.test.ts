import { toBinary } from '@bufbuild/protobuf';
import { describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../../src/client/hub/hub.ts';
import type { TaskInput } from '../../../../src/client/tasks/messages.ts';
import { silent } from '../../../../src/std/logger.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { ClientFrameSchema } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { FakeBroker, leaseNo } from '../../../support/brokers/fake-broker.ts';
import fc from '../../../support/fast-check.ts';
import type { PublishOptions } from '../../../../src/client/session/publisher.ts';

const task = (id?: string): TaskInput => ({ to: 'x', type: 't', ...(id === undefined ? {} : { id }) });

describe('publishing', () => {
  test('tasks that are published in one tick are sent as one batch, and each handle has the durability', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const handles = Promise.all(Array.from({ length: 50 }, () => hub.publish(task())));
    await broker.settle();
    expect(broker.link.publishes).toHaveLength(1);
    const ids = broker.link.publishes[0]!.tasks.map(({ id }) => id);
    expect(new Set(ids).size).toBe(50);
    expect(await handles).toEqual(
      ids.map((id) => ({ id, mailbox: 'x', durability: 'synced', recipients: undefined, duplicate: false })),
    );
  });

  test('a publish resolves only after the acknowledgement', async () => {
    const broker = new FakeBroker();
    broker.autoReplies.published = false;
    const hub = await broker.connected();
    let done = false;
    const published = hub.publish(task()).then(() => (done = true));
    await broker.pass(20_000);
    expect(done).toBe(false);
    broker.link.send({ publishAck: [{ batch: broker.link.publishes[0]!.batch, durability: 2 }] });
    await published;
  });

  test('a schedule is refused in a request', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const repeating = { ...task(), repeat: { cron: '0 7 * * *' } };
    await expect(hub.request(repeating)).rejects.toMatchObject({ field: 'task.repeat', code: 'invalid' });
    await broker.settle();
    expect(broker.link.publishes).toEqual([]);
  });

  test('tasks with different durabilities are sent in separate batches', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    void hub.publish(task('a'));
    void hub.publish(task('b'), { durability: 'synced' });
    void hub.publish(task('c'), { durability: 'synced' });
    await broker.settle();
    expect(
      broker.link.publishes.map(({ durability, tasks }) => [durability, tasks.map(({ id }) => id)]),
    ).toEqual([
      [0, ['a']],
      [4, ['b', 'c']],
    ]);
  });

  test.each<[string, (hub: Hub, options: PublishOptions) => Promise<unknown>]>([
    ['publish', (hub, options) => hub.publish(task(), options)],
    ['publishBatch', (hub, options) => hub.publishBatch([task()], options)],
    ['request', (hub, options) => hub.request(task(), options)],
  ])('an unknown durability is refused before anything is sent: %s', async (_name, call) => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const pending = Promise.allSettled([call(hub, { durability: 'Synced' as 'synced' })]);
    await broker.close(hub);
    expect(await pending).toMatchObject([{ reason: { code: 'invalid', field: 'durability' } }]);
    expect(broker.link.publishes).toEqual([]);
  });

  test('all fields of a task reach the broker', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected({ agent: 'planner' });
    void hub.publish({
      capability: 'summarize',
      payload: { text: 'ü' },
      priority: 'urgent',
      deadline: new Date(2e12),
      delay: 500,
      ttlMs: 900,
      maxAttempts: 3,
      backoffMs: 10,
      maxRunMs: 20,
      headers: { traceparent: '00' },
      contextId: 'c',
    });
    void hub.publish({ to: 'x', type: 't', payload: 'text', requester: '' });
    void hub.publish({ to: 'x', type: 't', payload: new Uint8Array([1]), requester: 'other' });
    void hub.publish({ to: 'type:summarize' });
    await broker.settle();
    const [all, text, bytes, short] = broker.link.publishes[0]!.tasks;
    expect(all).toMatchObject({
      to: 'type:summarize',
      type: 'summarize',
      requester: 'planner',
      priority: 5,
      deadlineMs: 2_000_000_000_000n,
      delayMs: 500n,
      ttlMs: 900n,
      maxAttempts: 3,
      backoffMs: 10,
      maxRunMs: 20,
      headers: { traceparent: '00' },
      contextId: 'c',
      contentType: 'application/json',
      payload: Buffer.from('{"text":"ü"}'),
    });
    expect(text).toMatchObject({ requester: '', contentType: 'text/plain', payload: Buffer.from('text') });
    expect(bytes).toMatchObject({ requester: 'other', contentType: '', payload: Buffer.from([1]) });
    expect(short).toMatchObject({ type: 'summarize' });
  });

  test.each([
    [{ type: 't' }, 'task.to'],
    [{ to: 'x', capability: 'y' }, 'task.to'],
    [{ capability: 'type:y' }, 'task.capability'],
    [{ to: 'x', deadline: Number.NaN }, 'task.deadline'],
    [{ to: 'x', delay: Number.NaN }, 'task.delay'],
    [{ to: 'x', maxAttempts: 1.5 }, 'task.maxAttempts'],
    [{ to: 'x', maxRunMs: -1 }, 'task.maxRunMs'],
    [{ to: 'x', backoffMs: 2 ** 32 }, 'task.backoffMs'],
    [{ to: 'x', priority: 'asap' as 'low' }, 'task.priority'],
    [{ to: 'x', headers: { tenant: undefined as unknown as string } }, 'task.headers.tenant'],
    [{ to: 'x', headers: { count: 5 as unknown as string } }, 'task.headers.count'],
    [{ to: 'x', id: 5 as unknown as string }, 'task.id'],
    [{ to: 'x', id: 'half an emoji \ud83d' }, 'task.id'],
    [{ to: 'half an emoji \ud83d' }, 'task.to'],
    [{ to: 'x', contextId: {} as string }, 'task.contextId'],
    [{ to: 'x', payload: { score: Number.NaN } }, 'task.payload'],
    [{ to: 'x', payload: { found: new Map() } }, 'task.payload'],
    [{ to: 'x', payload: 'x'.repeat(1024 * 1024 + 1) }, 'task.payload'],
  ])('an invalid task is refused with its field: %#', async (input, field) => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const others = [hub.publish(task('a')), hub.publish(input), hub.publish(task('b'))];
    const settled = Promise.allSettled(others);
    await broker.settle();
    const [a, bad, b] = await settled;
    expect(bad).toMatchObject({ status: 'rejected', reason: { code: 'invalid', field } });
    expect([a!.status, b!.status]).toEqual(['fulfilled', 'fulfilled']);
  });
});

describe('refusals', () => {
  const refuse = (broker: FakeBroker, refusal: object): void => {
    const { batch } = broker.link.publishes.at(-1)!;
    broker.link.send({
      publishAck: [{ batch, durability: 4, refused: [{ index: 1, message: 'why', ...refusal }] }],
    });
  };

  test('a refusal fails only the task that it names, with its limit and delay', async () => {
    const broker = new FakeBroker();
    broker.autoReplies.published = false;
    const hub = await broker.connected();
    const published = ['a', 'b', 'c'].map((id) => hub.publish(task(id), { retry: false }));
    const settled = Promise.allSettled(published);
    await broker.settle();
    refuse(broker, { code: 8, limit: 'limits.mailboxDepth', retryAfterMs: 250 });
    const [a, b, c] = await settled;
    expect([a!.status, b!.status, c!.status]).toEqual(['fulfilled', 'rejected', 'fulfilled']);
    expect((b as PromiseRejectedResult).reason).toMatchObject({
      code: 'exhausted',
      limit: 'limits.mailboxDepth',
      retryAfterMs: 250,
      message: 'why',
    });
  });

  test('a temporary refusal is retried after its delay, with the same id', async () => {
    const broker = new FakeBroker();
    broker.autoReplies.published = false;
    const hub = await broker.connected();
    const published = [hub.publish(task('a')), hub.publish(task('b'))];
    await broker.settle();
    refuse(broker, { code: 8, limit: 'limits.mailboxDepth', retryAfterMs: 250 });
    await published[0];
    broker.autoReplies.published = true;
    await broker.pass(249);
    expect(broker.link.publishes).toHaveLength(1);
    await broker.pass(1);
    expect(broker.link.publishes[1]!.tasks.map(({ id }) => id)).toEqual(['b']);
    await published[1];
  });

  test('a limit that keeps refusing causes one warning, long before the timeout', async () => {
    const broker = new FakeBroker();
    broker.autoReplies.published = false;
    const warnings: string[] = [];
    const hub = await broker.connected({
      logger: { ...silent, warn: (_fields, text) => warnings.push(text) },
    });
    hub.publish(task('a')).catch(() => {});
    await broker.settle();
    const counts: number[] = [];
    for (let tries = 0; tries < 5; tries++) {
      refuse(broker, { index: 0, code: 8, limit: 'namespaces.queued', retryAfterMs: 2000 });
      await broker.pass(2000);
      counts.push(warnings.length);
    }
    expect(counts).toEqual([0, 0, 1, 1, 1]);
    expect(warnings).toEqual(['published tasks are retried, because the broker refuses them: why']);
  });

  test('a temporary refusal becomes the error if it outlasts the timeout', async () => {
    const broker = new FakeBroker();
    broker.autoReplies.published = false;
    const hub = await broker.connected();
    const published = Promise.allSettled([hub.publish(task('a')), hub.publish(task('b'))]);
    await broker.settle();
    refuse(broker, { code: 14, retryAfterMs: 31_000 });
    expect((await published)[1]).toMatchObject({ status: 'rejected', reason: { code: 'unavailable' } });
  });

  test('the timeout of a retry names the earlier refusal', async () => {
    const broker = new FakeBroker();
    broker.autoReplies.published = false;
    const hub = await broker.connected();
    const published = Promise.allSettled([hub.publish(task('a')), hub.publish(task('b'))]);
    await broker.settle();
    refuse(broker, { code: 14, message: 'the stream has no leader' });
    await broker.pass(31_000);
    expect((await published)[1]).toMatchObject({
      reason: { code: 'deadline', message: expect.stringContaining('the stream has no leader') },
    });
  });

  test('a retried task keeps its own timeout in a batch with newer tasks', async () => {
    const broker = new FakeBroker();
    broker.autoReplies.published = false;
    const hub = await broker.connected();
    const published = [hub.publish(task('a')), hub.publish(task('b'))];
    await broker.settle();
    refuse(broker, { code: 8, retryAfterMs: 20_200 });
    let answer: unknown;
    published[1]!.catch((error: unknown) => (answer = error));
    await broker.pass(20_100);
    broker.link.writable = false;
    for (const id of ['c', 'd']) {
      hub.publish(task(id)).catch(() => {});
      await broker.settle();
    }
    await broker.pass(11_000);
    expect(answer).toMatchObject({ code: 'deadline' });
  });

  test.each([
    { code: 9, field: 'durability' },
    { code: 8, limit: 'limits.batchTasks' },
  ])('a permanent refusal is not retried: %j', async (refusal) => {
    const broker = new FakeBroker();
    broker.autoReplies.published = false;
    const hub = await broker.connected();
    const published = Promise.allSettled([hub.publish(task('a')), hub.publish(task('b'))]);
    await broker.settle();
    refuse(broker, refusal);
    const { code: _code, ...named } = refusal;
    expect((await published)[1]).toMatchObject({ status: 'rejected', reason: named });
  });
});

describe('publish timeouts', () => {
  test('the timeout error says that the task may have been accepted', async () => {
    const broker = new FakeBroker();
    broker.autoReplies.published = false;
    const hub = await broker.connected();
    const single = hub.publish(task());
    single.catch(() => {});
    const batch = hub.publishBatch([task('a'), task('b')]);
    await broker.pass(31_000);
    await expect(single).rejects.toMatchObject({ code: 'deadline' });
    expect((await batch).outcomes.map(({ error }) => error?.code)).toEqual(['deadline', 'deadline']);
    broker.link.break(new HubError('unavailable', 'cut'));
    await broker.pass(1_000);
    expect(broker.link.publishes).toEqual([]);
  });

  test.each([
    ['is unreachable', (broker: FakeBroker) => broker.link.break(new HubError('unavailable', 'cut'))],
    ['reads nothing', (broker: FakeBroker) => void (broker.link.writable = false)],
  ])('a publish times out on schedule while the broker %s', async (_how, injectFault) => {
    const broker = new FakeBroker();
    const hub = await broker.connected({ publisher: { unacknowledgedBytes: 1_000_000, timeoutMs: 2_000 } });
    broker.autoReplies.welcome = false;
    broker.autoReplies.published = false;
    injectFault(broker);
    // Only a write reveals that the peer has stopped reading.
    hub.publish(task()).catch(() => {});
    await broker.settle();
    const published = Promise.allSettled([hub.publish(task('a')), hub.publish(task('b'))]);
    await broker.pass(2_000);
    const late = { status: 'rejected', reason: { code: 'deadline' } };
    expect(await Promise.race([published, Promise.resolve('nothing')])).toMatchObject([late, late]);
  });
  test.each([3_600_000, -3_600_000])(
    'a publish times out on schedule if the clock jumps by %i ms',
    async (ms) => {
      const broker = new FakeBroker();
      broker.autoReplies.published = false;
      const hub = await broker.connected();
      let answer: unknown;
      hub.publish(task()).catch((error: unknown) => (answer = error));
      const wait = async (seconds: number): Promise<void> => {
        for (let second = 0; second < seconds; second++) {
          broker.clock.advance(1_000);
          await broker.settle();
        }
      };
      await wait(10);
      broker.clock.set(ms);
      await wait(15);
      expect(answer).toBeUndefined();
      await wait(10);
      expect(answer).toMatchObject({ code: 'deadline' });
    },
  );
});

describe('publishBatch', () => {
  test('each task of a batch has its own outcome', async () => {
    const broker = new FakeBroker();
    broker.autoReplies.published = false;
    const hub = await broker.connected();
    const batch = hub.publishBatch([
      task('a'),
      { ...task('b'), payload: 'x'.repeat(2 ** 21) },
      task('c'),
      { to: '*', id: 'd' },
    ]);
    await broker.settle();
    const [publish] = broker.link.publishes;
    expect(publish!.tasks.map(({ id }) => id)).toEqual(['a', 'c', 'd']);
    broker.link.send({
      publishAck: [
        {
          batch: publish!.batch,
          durability: 2,
          refused: [{ index: 1, code: 8, message: 'full', limit: 'limits.mailboxDepth' }],
          recipients: [{ index: 2, count: 7 }],
        },
      ],
    });
    const { durability, outcomes } = await batch;
    expect(durability).toBe('stored');
    expect(outcomes).toMatchObject([
      { id: 'a', mailbox: 'x', error: undefined },
      { id: 'b', error: { code: 'invalid', limit: 'limits.taskBytes' } },
      { id: 'c', error: { code: 'exhausted', limit: 'limits.mailboxDepth' } },
      { id: 'd', mailbox: '*', error: undefined, recipients: 7 },
    ]);
  });

  test("a batch keeps its order among single tasks, and respects the broker's batch limit", async () => {
    const broker = new FakeBroker();
    broker.limits = { ...broker.limits, batchTasks: 2 };
    const hub = await broker.connected();
    const all = [hub.publish(task('a')), hub.publishBatch(['b', 'c', 'd'].map(task)), hub.publish(task('e'))];
    await broker.settle();
    await Promise.all(all);
    expect(broker.link.publishes.map(({ tasks }) => tasks.map(({ id }) => id))).toEqual([
      ['a'],
      ['b', 'c'],
      ['d'],
      ['e'],
    ]);
  });
});

describe('backpressure', () => {
  test('frames are buffered while the connection applies backpressure', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    broker.link.writable = false;
    const published = [hub.publish(task('a'))];
    await broker.settle();
    const before = broker.link.frames.length;
    for (const id of ['b', 'c', 'd']) {
      published.push(hub.publish(task(id)));
      await broker.settle();
    }
    expect(broker.link.frames).toHaveLength(before);
    broker.link.drain();
    expect(broker.link.frames).toHaveLength(before + 1);
    expect(broker.link.publishes.flatMap(({ tasks }) => tasks.map(({ id }) => id))).toEqual([
      'a',
      'b',
      'c',
      'd',
    ]);
    await broker.settle();
    await Promise.all(published);
  });

  test('publishing waits, in order, while too many bytes are unacknowledged', async () => {
    const broker = new FakeBroker();
    broker.autoReplies.published = false;
    const hub = await broker.connected({ publisher: { unacknowledgedBytes: 10_000, timeoutMs: 30_000 } });
    const payload = new Uint8Array(6_000);
    const done: string[] = [];
    const ids = ['a', 'b', 'c', 'd', 'e', 'f'];
    for (const id of ids) void hub.publish({ ...task(id), payload }).then(({ id: of }) => done.push(of));
    await broker.settle();
    // The tasks of one tick form one batch; later ones wait.
    for (const id of ['g', 'h', 'i'])
      void hub.publish({ ...task(id), payload }).then(({ id: of }) => done.push(of));
    await broker.settle();
    const publishedIds = (): string[] =>
      broker.link.publishes.flatMap(({ tasks }) => tasks.map(({ id }) => id));
    expect(publishedIds()).toEqual(ids);
    let answered = 0;
    while (answered < broker.link.publishes.length) {
      broker.link.send({ publishAck: [{ batch: broker.link.publishes[answered++]!.batch, durability: 4 }] });
      await broker.settle();
    }
    expect(publishedIds()).toEqual([...ids, 'g', 'h', 'i']);
    expect(done).toEqual(publishedIds());
  });

  test('close waits for publishes that are blocked by backpressure', async () => {
    const broker = new FakeBroker();
    broker.autoReplies.published = false;
    const hub = await broker.connected({ publisher: { unacknowledgedBytes: 10_000, timeoutMs: 30_000 } });
    const payload = new Uint8Array(20_000);
    const first = hub.publish({ ...task('a'), payload });
    await broker.settle();
    const others = [
      hub.publish({ ...task('b'), payload }),
      hub.publishBatch([{ ...task('c'), payload }]),
      hub.publish({ ...task('d'), payload }),
    ];
    const closed = hub.close();
    await broker.settle();
    broker.autoReplies.published = true;
    broker.link.send({ publishAck: [{ batch: broker.link.publishes[0]!.batch, durability: 4 }] });
    await broker.settle();
    await Promise.all([first, ...others, closed]);
    expect(broker.link.publishes.flatMap(({ tasks }) => tasks.map(({ id }) => id))).toEqual([...'abcd']);
  });

  test('frames stay within their size bound under any load', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected({ publisher: { unacknowledgedBytes: 2 ** 30, timeoutMs: 30_000 } });
    const payload = new Uint8Array(100_000);
    const all = hub.publishBatch(
      Array.from({ length: 40 }, (_, index) => ({ ...task(`${index}`), payload })),
    );
    await broker.settle();
    await all;
    const bytes = broker.link.frames.map(({ publish }) =>
      publish.flatMap(({ tasks }) => tasks).reduce((sum, one) => sum + one.payload.length, 0),
    );
    expect(Math.max(...bytes)).toBeLessThan(600_000);
    expect(bytes.reduce((a, b) => a + b)).toBe(4_000_000);
  });

  test("no frame exceeds the broker's limit, which would end every connection", async () => {
    const broker = new FakeBroker();
    broker.limits = { ...broker.limits, taskBytes: 10_000, frameBytes: 80_000 };
    const hub = await broker.connected();
    const payload = new Uint8Array(9_000);
    const numbers = Array.from({ length: 50 }, (_, n) => n);
    const worker = hub.work('x', () => payload, { concurrency: 50 });
    const batch = hub.publishBatch(numbers.map((n) => ({ ...task(`batch-${n}`), payload })));
    const singles = numbers.map((n) => hub.publish({ ...task(`${n}`), payload }));
    await broker.settle();
    await Promise.all([worker, batch, ...singles]);
    broker.link.send({ delivery: numbers.map((n) => ({ attachment: 1, lease: leaseNo(n), task: {} })) });
    await broker.settle();
    const { frames, publishes, settlements } = broker.link;
    expect(publishes.flatMap(({ tasks }) => tasks)).toHaveLength(100);
    expect(settlements).toHaveLength(50);
    const sizes = frames.map((frame) => toBinary(ClientFrameSchema, frame).length);
    expect(Math.max(...sizes)).toBeLessThanOrEqual(80_000);
  });
});

describe('random failures', () => {
  test('every task is accepted in order and answered once, whenever the connection breaks', async () => {
    await fc.assert(
      fc.asyncProperty(
        fc.array(fc.constantFrom('publish', 'batch', 'break', 'mute', 'pass'), { maxLength: 30 }),
        async (steps) => {
          const broker = new FakeBroker();
          const hub = await broker.connected();
          const answers: Promise<unknown>[] = [];
          const wanted: string[] = [];
          const next = (): TaskInput => {
            wanted.push(`t${wanted.length}`);
            return task(wanted.at(-1));
          };
          for (const step of steps) {
            if (step === 'publish') answers.push(hub.publish(next()));
            else if (step === 'batch') answers.push(hub.publishBatch([next(), next()]));
            else if (step === 'pass') await broker.pass(700);
            else if (step === 'mute') broker.autoReplies.published = !broker.autoReplies.published;
            else broker.link.break(new HubError('unavailable', 'cut'));
          }
          broker.autoReplies.published = true;
          broker.link.break(new HubError('unavailable', 'cut'));
          await broker.pass(10_000);
          await Promise.all(answers);
          const accepted = new Set<string>();
          for (const { publishes } of broker.links) {
            for (const { tasks } of publishes) for (const { id } of tasks) accepted.add(id);
          }
          expect([...accepted]).toEqual(wanted);
          expect(hub.state).toBe('connected');
        },
      ),
      { numRuns: 100 },
    );
  });
});
