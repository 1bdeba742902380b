import { PassThrough, Readable } from 'node:stream';
import { describe, expect, test } from '@jest/globals';
import type { Handler, TaskContext } from '../../../../src/client/index.ts';
import { PROBE_MS } from '../../../../src/client/workers/start-gate.ts';
import { ERRORS, HubError } from '../../../../src/std/errors.ts';
import { silent } from '../../../../src/std/logger.ts';
import { FakeBroker, leaseNo } from '../../../support/brokers/fake-broker.ts';
import { until } from '../../../support/inbox.ts';
import { SeededRandom } from '../../../support/random.ts';

/** Starts a worker, and delivers tasks with the leases 1, 2 … */
async function working(
  handler: Handler,
  { tasks = 1, options = {}, logger = silent, broker = new FakeBroker() } = {},
): Promise<FakeBroker> {
  const worker = (await broker.connected({ logger })).work('w', handler, options);
  await broker.settle();
  await worker;
  const delivery = Array.from({ length: tasks }, (_, index) => ({
    attachment: 1,
    lease: leaseNo(index + 1),
    attempt: 1,
    task: { id: `t${index + 1}` },
  }));
  broker.link.send({ delivery });
  await broker.settle();
  return broker;
}

/** Starts a task whose handler runs until the test calls `finish`. */
async function running(): Promise<{ broker: FakeBroker; context: TaskContext; finish: () => Promise<void> }> {
  const handler = Promise.withResolvers<string>();
  let context: TaskContext | undefined;
  const broker = await working((_task, given) => {
    context = given;
    return handler.promise;
  });
  const finish = (): Promise<void> => {
    handler.resolve('done');
    return broker.settle();
  };
  return { broker, context: context!, finish };
}

/** The writes on the current connection, such as `2: a b` for write number 2. */
function writesOf({ link }: FakeBroker): string[] {
  return link.writeBatches
    .flatMap(({ writes }) => writes)
    .map(
      ({ number, chunks }) =>
        `${number}: ${chunks.map(({ value }) => Buffer.from(value.value!).toString()).join(' ')}`,
    );
}

const verdictsOf = ({ link }: FakeBroker) => link.settlements.map(({ verdict }) => verdict);

/** Acknowledges the last batch, or refuses its first write. */
async function ack(
  broker: FakeBroker,
  refusal?: { code: number; message: string; retryAfterMs?: number },
): Promise<void> {
  const { batch } = broker.link.writeBatches.at(-1)!;
  broker.link.send({ writeAck: [{ batch, refused: refusal ? [refusal] : [] }] });
  await broker.settle();
}

describe('pacing', () => {
  /** Two tasks whose first chunks are acknowledged. */
  async function streaming() {
    const contexts: TaskContext[] = [];
    const ends = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const broker = await working((_, context) => ends[contexts.push(context) - 1]!.promise, { tasks: 2 });
    await broker.pass(PROBE_MS);
    for (const context of contexts) void context.emit('first');
    await broker.settle();
    await ack(broker);
    void contexts[0]!.emit('after a pause');
    await broker.settle();
    await ack(broker);
    expect(writesOf(broker)).toEqual(['1: first', '1: first', '2: after a pause']);
    const [a, b] = contexts as [TaskContext, TaskContext];
    return { broker, a, b, end: ends[0]!.resolve, later: () => writesOf(broker).slice(3) };
  }

  test('the chunks that all tasks emit within 20 ms share one batch', async () => {
    const { broker, a, b, later } = await streaming();
    for (const [context, chunk] of [
      [a, 'x'],
      [b, 'y'],
      [a, 'z'],
    ] as const) {
      void context.emit(chunk);
      await broker.pass(6);
    }
    expect(later()).toEqual([]);
    await broker.pass(2);
    expect(later()).toEqual(['3: x z', '2: y']);
    expect(broker.link.writeBatches.at(-1)!.writes).toHaveLength(2);
  });

  test.each<[string, (context: TaskContext, end: () => void) => unknown]>([
    ['a state', (context) => context.save('state')],
    ['much output', (context) => context.emit('x'.repeat(8192))],
    ['the end of the handler', (_, end) => end()],
  ])('%s sends the held chunks of its task at once, and only once', async (_, act) => {
    const { broker, a, b, end, later } = await streaming();
    void a.emit('held');
    void b.emit('other');
    await broker.settle();
    void act(a, end);
    await broker.settle();
    expect(later().map((write) => write.slice(0, 7))).toEqual(['3: held']);
    await broker.pass(20);
    expect(later().slice(1)).toEqual(['2: other']);
  });

  test('256 held writes leave before the interval ends', async () => {
    const contexts: TaskContext[] = [];
    const handler: Handler = (_, context) => new Promise(() => contexts.push(context));
    const broker = await working(handler, { tasks: 300, options: { concurrency: 300 } });
    while (contexts.length < 300) await broker.pass(PROBE_MS);
    for (const chunk of ['first', 'next']) {
      for (const context of contexts) void context.emit(chunk);
      await broker.settle();
      await ack(broker);
    }
    // The first one follows a pause.
    expect(writesOf(broker).filter((write) => write === '2: next')).toHaveLength(1 + 256);
  });

  test('the first chunk after a state is not held', async () => {
    const { broker, a, later } = await streaming();
    void a.save('state');
    await broker.settle();
    await ack(broker);
    void a.emit('next');
    await broker.settle();
    expect(later()).toEqual(['3: ', '4: next']);
  });

  test('held chunks are sent on the next connection', async () => {
    const { broker, a } = await streaming();
    void a.emit('held');
    await reconnect(broker);
    expect(writesOf(broker)).toEqual(['3: held']);
  });

  test.each(Array.from({ length: 20 }, (_, seed) => seed))(
    'seed %i: despite refusals and lost acknowledgements, chunks are stored once, in order and in time',
    async (seed) => {
      const random = new SeededRandom(seed);
      const tasks: { context: TaskContext; emitted: string[]; stored: string[][] }[] = [];
      const broker = await working(
        (_, context) => new Promise(() => tasks.push({ context, emitted: [], stored: [] })),
        { tasks: 4 },
      );
      await broker.pass(4 * PROBE_MS);
      let retriesEndAt = 0;

      /** Stores the writes that have arrived. Like an owner, it ignores a number that it has stored already. */
      const store = (refusalChance = 0) =>
        broker.link.frames
          .splice(0)
          .flatMap(({ write }) => write)
          .map(({ batch, writes }) => {
            const refused = writes.flatMap(({ lease, number, chunks }, index) => {
              if (random.chance(refusalChance)) {
                retriesEndAt = broker.clock.now() + 30;
                return { index, code: ERRORS.exhausted.grpc, retryAfterMs: 30 };
              }
              const { stored } = tasks.find((_, at) => Buffer.from(lease).equals(leaseNo(at + 1)))!;
              stored[number - 1] ??= chunks.map(({ value }) => Buffer.from(value.value!).toString());
              return [];
            });
            return { batch, refused };
          });
      const acknowledge = (refusalChance = 0) => broker.link.send({ writeAck: store(refusalChance) });

      for (let round = 0; round < 10; round++) {
        for (let action = 0; action < 20; action++) {
          const { context, emitted } = tasks[random.below(4)]!;
          const chunk = `${emitted.length}`.padEnd(random.chance(0.03) ? 9000 : 0);
          emitted.push(chunk);
          void context.emit(chunk);
          if (random.chance(0.05)) void context.save('state');
          if (random.chance(0.5)) acknowledge(0.1);
          if (random.chance(0.7)) await broker.pass(random.below(8));
          if (!random.chance(0.03)) continue;
          if (random.chance(0.5)) store();
          await reconnect(broker);
        }
        // Once no write is in flight, the rest must leave within one interval.
        await broker.pass(Math.max(0, retriesEndAt - broker.clock.now()));
        acknowledge();
        await broker.pass(20);
        acknowledge();
        for (const { stored, emitted } of tasks) expect(stored.flat()).toEqual(emitted);
      }
    },
  );
});

async function reconnect(broker: FakeBroker): Promise<void> {
  broker.link.break(new HubError('unavailable', 'cut'));
  await broker.pass(200);
}

describe('writes', () => {
  test('chunks that are emitted while a write is in flight form the next write, and the result comes last', async () => {
    const { broker, context, finish } = await running();
    void context.emit('a');
    await broker.settle();
    for (const chunk of ['b', 'c']) void context.emit(chunk);
    await finish();
    expect(writesOf(broker)).toEqual(['1: a']);
    await ack(broker);
    expect(writesOf(broker)).toEqual(['1: a', '2: b c']);
    expect(verdictsOf(broker)).toEqual([]);
    await ack(broker);
    expect(verdictsOf(broker)).toMatchObject([{ case: 'completed' }]);
  });

  test('the writes of many tasks share one batch', async () => {
    const broker = await working(({ id }, { emit }) => void emit(id), { tasks: 3 });
    expect(broker.link.writeBatches).toHaveLength(1);
    expect(writesOf(broker)).toEqual(['1: t1', '1: t2', '1: t3']);
  });

  test('large output is split into writes and batches well below the frame limit', async () => {
    const chunk = 'x'.repeat(100_000);
    const broker = await working((_task, { emit }) => [1, 2, 3].forEach(() => void emit(chunk)), {
      tasks: 2,
    });
    const shapes = broker.link.writeBatches.map(({ writes }) => writes.map(({ chunks }) => chunks.length));
    expect(shapes).toEqual([[2], [2]]);
  });

  test('bytes are copied, so that the handler may reuse its buffer', async () => {
    const broker = await working((_task, { emit }) => {
      const buffer = Buffer.from('a');
      void emit(buffer);
      buffer.write('b');
    });
    expect(writesOf(broker)).toEqual(['1: a']);
  });

  test('emit waits only while too much output is unacknowledged', async () => {
    let emitted = 0;
    const broker = await working(async (_task, { emit }) => {
      for (; emitted < 10; emitted++) await emit('x'.repeat(10_000));
    });
    expect(emitted).toBe(6);
    await ack(broker);
    expect(emitted).toBeGreaterThan(6);
  });

  test('save resolves when the broker has acknowledged the state', async () => {
    const broker = await working((_task, { save }) => save({ page: 2 }).then(() => 'saved'));
    expect(broker.link.writeBatches[0]!.writes[0]!.state!.value).toEqual({
      case: 'json',
      value: '{"page":2}',
    });
    expect(verdictsOf(broker)).toEqual([]);
    await ack(broker);
    expect(verdictsOf(broker)).toMatchObject([{ case: 'completed' }]);
  });

  test('an unacknowledged write is sent again unchanged after a reconnect', async () => {
    const { broker, context } = await running();
    void context.emit('a');
    await broker.settle();
    void context.emit('b');
    await reconnect(broker);
    await ack(broker);
    expect(writesOf(broker)).toEqual(['1: a', '2: b']);
  });

  test('a temporarily refused write is sent again unchanged after the delay', async () => {
    const { broker, context } = await running();
    void context.emit('a');
    await broker.settle();
    await ack(broker, { code: ERRORS.exhausted.grpc, message: 'full', retryAfterMs: 500 });
    void context.emit('b');
    await broker.pass(499);
    expect(writesOf(broker)).toEqual(['1: a']);
    await broker.pass(1);
    expect(writesOf(broker)).toEqual(['1: a', '1: a']);
  });
});

describe('missing output', () => {
  test('a permanent refusal fails the task with its message, although the handler has returned', async () => {
    const broker = await working((_task, { emit }) => void emit('a'));
    await ack(broker, { code: ERRORS.exhausted.grpc, message: 'too much output' });
    expect(verdictsOf(broker)).toMatchObject([
      { case: 'failed', value: { error: 'too much output', retryable: false } },
    ]);
  });

  test.each<[string, (broker: FakeBroker) => unknown]>([
    ['an abort', ({ link }) => link.send({ abort: [{ lease: leaseNo(1), reason: 'cancelled' }] })],
    ['a refusal as aborted', (broker) => ack(broker, { code: ERRORS.aborted.grpc, message: 'cancelled' })],
  ])('%s stops the writes, and the task is not completed', async (_cause, abort) => {
    const { broker, context, finish } = await running();
    void context.emit('a');
    await broker.settle();
    const saved = context.save('state');
    await abort(broker);
    await expect(saved).rejects.toThrow('cancelled');
    await expect(context.emit('b')).rejects.toThrow('cancelled');
    await finish();
    expect(writesOf(broker)).toEqual(['1: a']);
    expect(verdictsOf(broker)).toMatchObject([{ case: 'released' }]);
  });

  test('a task whose first chunk comes after an abort is not completed', async () => {
    const { broker, context, finish } = await running();
    broker.link.send({ abort: [{ lease: leaseNo(1), reason: 'redelivered' }] });
    void context.emit('a');
    await finish();
    expect(verdictsOf(broker)).toMatchObject([{ case: 'released' }]);
  });

  test('a thrown revoked proxy fails a task that has output, and not the process', async () => {
    const { proxy, revoke } = Proxy.revocable(new Error('unreadable'), {});
    revoke();
    const broker = await working((_task, { emit }) => {
      void emit('a');
      throw proxy;
    });
    await ack(broker);
    expect(verdictsOf(broker)).toMatchObject([{ case: 'failed', value: { retryable: true } }]);
  });

  test('emitting after the handler has ended rejects', async () => {
    const { context, finish } = await running();
    await finish();
    expect(() => context.emit('late')).toThrow('emit() was called after the handler had ended');
  });

  test.each<[unknown, string]>([
    [undefined, 'chunk must be text, bytes or a JSON-serializable value'],
    [{ score: NaN }, 'chunk.score is NaN'],
  ])('the chunk %p is refused at the call', async (chunk, message) => {
    const { context } = await running();
    expect(() => context.emit(chunk)).toThrow(message);
  });

  test('the limit of a chunk applies to its encoded size', async () => {
    const { broker, context } = await running();
    const largest = 'é'.repeat((broker.chunkBytes - 4) / 2);
    expect(() => context.emit(largest)).not.toThrow();
    expect(() => context.emit(`${largest}x`)).toThrow('limits.chunkBytes');
  });

  test.each<[string, Handler]>([
    ['chunk', (_task, { emit }) => emit('x'.repeat(100_000))],
    ['suspension', (_task, { suspend }) => suspend('x'.repeat(60_000), 'x'.repeat(60_000))],
  ])('a %s that does not fit into a frame is refused at the call', async (_what, handler) => {
    const broker = new FakeBroker();
    broker.limits = { ...broker.limits, taskBytes: 30_000, frameBytes: 100_000 };
    await working(handler, { broker });
    expect(verdictsOf(broker)).toMatchObject([
      { case: 'failed', value: { error: expect.stringContaining('grpc.maxMessageBytes') } },
    ]);
  });
});

describe('generator handlers', () => {
  function* plain(): Generator<string, string> {
    yield* ['a', 'b'];
    return 'done';
  }

  async function* asynchronous(): AsyncGenerator<string, string> {
    return yield* plain();
  }

  test.each([plain, asynchronous])(
    'the generator %p emits what it yields, and returns the result',
    async (handler) => {
      const broker = await working(handler);
      while (verdictsOf(broker).length === 0) await ack(broker);
      expect(writesOf(broker).join(' ').replace(/\d: /g, '')).toBe('a b');
      expect(verdictsOf(broker)).toMatchObject([
        { value: { payload: Uint8Array.from(Buffer.from('done')) } },
      ]);
    },
  );

  test.each<[string, Handler]>([
    [
      'a generator',
      function* () {
        yield* ['a', undefined, 'b', undefined];
      },
    ],
    ['a Node stream', () => Readable.from(['a', 'b'])],
    ['a promise of a web stream', () => Promise.resolve(ReadableStream.from(['a', undefined, 'b']))],
  ])('%s emits its items except undefined', async (_what, handler) => {
    const broker = await working(handler);
    await until(async () => {
      await (writesOf(broker).length > 0 ? ack(broker) : broker.settle());
      return verdictsOf(broker).length > 0;
    });
    expect(writesOf(broker).join(' ').replace(/\d: /g, '')).toBe('a b');
    expect(verdictsOf(broker)).toEqual([{ case: undefined }]);
  });

  test('an async iterable with toJSON is a result', async () => {
    const broker = await working(() => ({ [Symbol.asyncIterator]: asynchronous, toJSON: () => 7 }));
    expect(verdictsOf(broker)).toMatchObject([{ value: { payload: Uint8Array.from(Buffer.from('7')) } }]);
  });

  test('an abort destroys a returned stream that has stalled', async () => {
    const stream = new PassThrough();
    const broker = await working(() => stream);
    broker.link.send({ abort: [{ lease: leaseNo(1), reason: 'cancelled' }] });
    await broker.settle();
    expect(stream.destroyed).toBe(true);
  });

  test('an aborted generator is closed, so that its finally block runs', async () => {
    let isClosed = false;
    const broker = await working(function* () {
      try {
        for (;;) yield 'x'.repeat(50_000);
      } finally {
        isClosed = true;
      }
    });
    broker.link.send({ abort: [{ lease: leaseNo(1), reason: 'cancelled' }] });
    await broker.settle();
    expect(isClosed).toBe(true);
  });
});

describe('suspension', () => {
  const SUSPENDED = {
    case: 'released',
    value: { suspension: { question: { value: { value: 'Sure?' } }, state: { value: { value: '[1]' } } } },
  };

  test('a task is suspended after its output is acknowledged, and no failure is logged', async () => {
    const logged: unknown[] = [];
    const logger = { ...silent, warn: (...args: unknown[]) => logged.push(args) };
    const handler: Handler = (_task, { emit, suspend }) => {
      void emit('a');
      suspend('Sure?', [1]);
    };
    const broker = await working(handler, { logger });
    expect(verdictsOf(broker)).toEqual([]);
    await ack(broker);
    expect(verdictsOf(broker)).toMatchObject([SUSPENDED]);
    expect(logged).toEqual([]);
  });

  test('a handler that catches the exception of suspend is still suspended', async () => {
    const broker = await working((_task, { suspend }) => {
      try {
        return suspend('Sure?', [1]);
      } catch {
        return 'the tool has failed';
      }
    });
    expect(verdictsOf(broker)).toMatchObject([SUSPENDED]);
  });
});
