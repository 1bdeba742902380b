/** What the scenarios in test/conformance/sdk/steps.test.ts can't control or observe. */
import { readFileSync } from 'node:fs';
import { describe, expect, test } from '@jest/globals';
import * as openTelemetry from '@opentelemetry/api';
import {
  BasicTracerProvider,
  InMemorySpanExporter,
  SimpleSpanProcessor,
} from '@opentelemetry/sdk-trace-base';
import { z } from 'zod';
import type { Handler, TaskContext } from '../../../../src/client/index.ts';
import { RetryLater } from '../../../../src/client/index.ts';
import { idempotencyKeyOf, retryIdOf, StepIds } from '../../../../src/client/steps/step-ids.ts';
import { ClientTraces } from '../../../../src/client/tasks/traces.ts';
import { SubtaskIds } from '../../../../src/client/subtasks/subtask-ids.ts';
import { ERRORS, HubError } from '../../../../src/std/errors.ts';
import { StepState } from '../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { JournalBroker } from '../../../support/brokers/journal-broker.ts';

const HOUR = 3_600_000;
const ONCE = { retry: false };

async function working(
  handler: (context: TaskContext) => unknown,
  broker = new JournalBroker(),
): Promise<JournalBroker> {
  await broker.work((_task, context) => handler(context));
  return broker;
}

const STATES = Object.fromEntries(Object.entries(StepState).map(([name, state]) => [state, name]));

/** The step events, such as `plan SUCCEEDED`. */
const stepsOf = ({ events }: JournalBroker): string[] =>
  events.flatMap(({ event }) =>
    event.case === 'step' ? `${event.value.name} ${STATES[event.value.state]}` : [],
  );

const failure = (error: RegExp, retryable = false) => ({
  verdict: { case: 'failed', value: { error: expect.stringMatching(error), retryable } },
});
const SUSPENDED = { verdict: { value: { suspension: expect.anything() } } };

const never = (): Promise<never> => new Promise(() => {});

function fail(): never {
  throw new RangeError('too far');
}

test('ids and idempotency keys match the vectors of all SDKs', () => {
  const path = new URL('../../../conformance/sdk/step-ids.json', import.meta.url);
  const { scopes, task, idempotencyKeys, subtasks, version2 } = JSON.parse(readFileSync(path, 'utf8'));
  for (const { outer, calls } of [...scopes, ...version2.scopes]) {
    const ids = new StepIds(outer);
    for (const { call, name, key = '', question = {}, id } of calls) {
      const [[kind, value] = []] = Object.entries<string>(question);
      const content =
        kind === 'hex' ? { case: 'data', value: Buffer.from(value!, 'hex') } : { case: kind, value };
      const args = { step: [name, key], sleep: [key], ask: [content] }[call as string] ?? [name];
      expect(ids[call](...args)).toBe(id);
    }
  }
  for (const { step, key, namespace } of [...idempotencyKeys, ...version2.idempotencyKeys])
    expect(idempotencyKeyOf({ ...task, id: task.taskId, namespace }, step)).toBe(key);
  for (const { step, calls } of subtasks) {
    const ids = new SubtaskIds(task.mailbox, task.taskId, task.acceptedAtMs, step);
    for (const call of calls) expect(ids.next(call, call.key)).toBe(call.id);
    const cleanups = version2.cleanups.find((one) => one.step === step)?.calls ?? [];
    for (const call of cleanups) expect(ids.nextCleanup(call, call.key)).toBe(call.id);
  }
  for (const { step, failures, id } of version2.retries) expect(retryIdOf(step, failures)).toBe(id);
});

describe('results', () => {
  test('every run gets the stored form of a result, as its schema parses it', async () => {
    const seen: unknown[] = [];
    const broker = await working(async ({ step, sleep }) => {
      seen.push([
        await step('date', () => ({ at: new Date(0) })),
        await step('parsed', () => new Date(0), { result: z.coerce.date() }),
        String(await step('bytes', () => Uint8Array.of(1, 255))),
        String(await step('buffer', () => Buffer.from('hi'))),
        await step('empty', () => ''),
        await step('null', () => null),
        await step('nothing', () => {}),
        await step('generator', function* () {
          yield 'chunk';
          return 2n ** 60n;
        }),
      ]);
      await sleep(HOUR);
    });
    await broker.run();
    await broker.run();
    const values = [
      { at: '1970-01-01T00:00:00.000Z' },
      new Date(0),
      '1,255',
      'hi',
      '',
      null,
      undefined,
      2n ** 60n,
    ];
    expect(seen).toEqual([values, values]);
    expect(broker.chunks).toEqual(['chunk']);
  });

  test('a write has at most 512 KiB of a result, even if chunks may be larger', async () => {
    const broker = Object.assign(new JournalBroker(), { chunkBytes: 2 ** 20 });
    await working(({ step }) => step('long', () => 'x'.repeat(900_000)).then(() => {}), broker);
    await broker.run();
    const sizes = broker.writes.map(
      ({ parts, steps }) => Buffer.concat([...parts, ...steps].map(({ result }) => result)).length,
    );
    expect(stepsOf(broker)).toEqual(['long SUCCEEDED']);
    expect(Math.max(...sizes)).toBeLessThanOrEqual(512 * 1024);
  });

  test('the parts of a result that was cut off are not mixed with those of the next run', async () => {
    let result: unknown;
    const broker = await working(async ({ step, sleep, attempt }) => {
      result = await step('long', () => String(attempt).repeat(attempt === 1 ? 900_000 : 300_000));
      await sleep(HOUR);
    });
    broker.crashes = () => broker.writes.length === 3;
    await broker.run();
    broker.crashes = () => false;
    await broker.run();
    result = undefined;
    await broker.run();
    expect(result === '2'.repeat(300_000)).toBe(true);
  });

  test.each<[string, unknown, object, RegExp]>([
    ['too large', 'x'.repeat(2 ** 20), {}, /"a" has \d+ bytes.*limits.taskBytes/],
    [
      'against its schema',
      { euros: '40' },
      { result: z.object({ euros: z.number() }) },
      /"a" does not match.*euros/,
    ],
  ])(
    'a result that is %s fails the task, even if the error is caught',
    async (_what, value, options, error) => {
      const broker = await working(({ step }) => step('a', () => value, options).catch(() => 'caught'));
      expect(await broker.run()).toMatchObject(failure(error));
      expect(stepsOf(broker)).toEqual([]);
    },
  );
});

describe('errors', () => {
  test('a long error is truncated within a character, and is the same in every run', async () => {
    const errors: unknown[] = [];
    const broker = await working(async ({ step, sleep }) => {
      await step('a', () => Promise.reject(new TypeError('😀'.repeat(3_000))), ONCE).catch((error) =>
        errors.push(error),
      );
      await sleep(HOUR);
    });
    await broker.run();
    await broker.run();
    const recorded = { step: 'a', type: 'TypeError', message: '😀'.repeat(2_045), permanent: false };
    expect(errors).toMatchObject([{ ...recorded, cause: expect.any(TypeError) }, recorded]);
  });

  test('an error ends the attempt only after the other steps, and no further step starts', async () => {
    const slow = Promise.withResolvers<void>();
    const broker = await working(({ step, emit }) =>
      Promise.all([
        step('slow', () => slow.promise.then(() => step('inner', () => emit('late')))).then(() =>
          step('next', fail),
        ),
        step('failing', fail, ONCE),
      ]),
    );
    broker.deliver();
    await expect(broker.serve()).rejects.toThrow('does not settle');
    slow.resolve();
    expect(await broker.serve()).toMatchObject(
      failure(/^the step "failing" has failed: RangeError: too far$/, true),
    );
    expect(stepsOf(broker)).toEqual([
      'failing FAILED',
      'inner SUCCEEDED',
      'slow SUCCEEDED',
      'failing DISCARDED',
    ]);
    expect(broker.chunks).toEqual(['late']);
  });

  test.each<[string, (context: TaskContext) => unknown, string[]]>([
    [
      'is replaced',
      ({ step }) => step('a', fail, ONCE).catch(() => Promise.reject(new RetryLater(5))),
      ['a DISCARDED'],
    ],
    [
      'is thrown after a cleanup step',
      ({ step }) => step('a', fail, ONCE).finally(() => step('b', () => {})),
      ['b SUCCEEDED'],
    ],
    [
      'was followed by a step',
      ({ step }) => step('a', fail, ONCE).catch(() => step('b', () => {}).then(fail)),
      ['b SUCCEEDED'],
    ],
  ])('whether a step without retry runs again if its error %s', async (_what, handler, later) => {
    const broker = await working(handler);
    await broker.run();
    expect(stepsOf(broker)).toEqual(['a FAILED', ...later]);
  });

  const nested = (context: TaskContext): Promise<unknown> => context.step('a', () => nested(context));

  test.each<[RegExp, (context: TaskContext) => unknown]>([
    [/name must not be empty/, ({ step }) => step('', () => {})],
    [/key must have at most 256 bytes/, ({ step }) => step('a', () => {}, { key: 'ü'.repeat(129) })],
    [/body must be a function/, ({ step }) => step('a', Promise.resolve() as never)],
    [/did you mean cost/, ({ step }) => step('a', () => {}, { costs: 1 } as never)],
    [/at most 16 levels/, nested],
    [/suspend\(\) can't be called inside a step/, ({ step, suspend }) => step('a', () => suspend('?'))],
    [/ms must be milliseconds.*NaN/, ({ sleep }) => sleep(NaN)],
    [/timeoutMs must be .*ten years/, ({ ask }) => ask('?', { answer: {}, timeoutMs: 1e12 })],
    [/answer must be one schema/, ({ ask }) => ask('?', { answer: { ok: z.boolean() } })],
    [
      /answer must have at most 32768 bytes/,
      ({ ask }) => ask('?', { answer: { title: 'x'.repeat(40_000) } }),
    ],
  ])('misuse fails the task permanently, and is not recorded: %s', async (error, handler) => {
    const broker = await working(handler);
    expect(await broker.run()).toMatchObject(failure(error));
    expect(stepsOf(broker)).toEqual([]);
  });
});

describe('the rest of a journal', () => {
  async function reading(): Promise<{ broker: JournalBroker; calls: () => number }> {
    let calls = 0;
    const broker = await working(async ({ step, sleep }) => {
      calls++;
      await step('a', () => {});
      await sleep(HOUR);
    });
    await broker.run();
    broker.link.answer = new HubError('aborted', 'the owner does not know the lease yet');
    broker.deliver(1);
    await broker.pass(500);
    return { broker, calls: () => calls };
  }

  test('is read with the lease before the handler runs, however often the call fails', async () => {
    const { broker, calls } = await reading();
    expect(broker.link.calls.at(1)).toMatchObject({ mailbox: 'w', after: 1, lease: { sessionId: 's1' } });
    expect(calls()).toBe(1);
    broker.link.answer = { events: broker.events.slice(1) };
    await broker.pass(2_000);
    expect(await broker.serve()).toMatchObject({ verdict: { case: undefined } });
    expect(stepsOf(broker)).toEqual(['a SUCCEEDED']);
  });

  test('fails the task permanently if it is damaged', async () => {
    const { broker } = await reading();
    broker.link.answer = new HubError('corrupt', 'a part is missing');
    await broker.pass(2_000);
    expect(await broker.serve()).toMatchObject(failure(/a part is missing/));
  });

  test('is no longer read after an abort', async () => {
    const { broker, calls } = await reading();
    await broker.abort();
    const { length } = broker.link.calls;
    await broker.pass(5_000);
    expect([broker.link.calls.length, calls()]).toEqual([length, 1]);
  });
});

describe('cost', () => {
  const costWrites = ({ link }: JournalBroker) =>
    link.writeBatches.flatMap(({ writes }) => writes.map(({ number, cost }) => [number, cost]));

  async function running(): Promise<{ broker: JournalBroker; context: TaskContext }> {
    const started = Promise.withResolvers<TaskContext>();
    const broker = await working((context) => (started.resolve(context), never()));
    broker.deliver();
    await broker.settle();
    return { broker, context: await started.promise };
  }

  test('goes with the next write, or alone after a second, and at once after an abort', async () => {
    const { broker, context } = await running();
    context.reportCost(5);
    void context.emit('a');
    await broker.pass(1_000);
    expect(costWrites(broker)).toEqual([[1, 5]]);
    context.reportCost(2);
    await broker.pass(1_000);
    context.reportCost(1);
    await broker.abort();
    expect(costWrites(broker)).toEqual([
      [1, 5],
      [0, 7],
      [0, 8],
    ]);
  });

  test('a refused cost write is sent again only if the refusal has a delay', async () => {
    const { broker, context } = await running();
    context.reportCost(5);
    for (const retryAfterMs of [10, 0]) {
      await broker.pass(1_000);
      const { batch } = broker.link.writeBatches.at(-1)!;
      broker.link.send({ writeAck: [{ batch, refused: [{ code: ERRORS.aborted.grpc, retryAfterMs }] }] });
    }
    await broker.pass(1_000);
    expect(costWrites(broker)).toEqual([
      [0, 5],
      [0, 5],
    ]);
    expect(context.signal.aborted).toBe(false);
  });

  test('a body waits for its reservation, and a run that only passes the step reports 0', async () => {
    let hasRun = false;
    const broker = await working(async ({ step, sleep }) => {
      await step('a', () => (hasRun = true), { cost: 30 });
      await sleep(HOUR);
    });
    broker.link.answer = new HubError('unavailable', 'the owner is changing');
    broker.deliver();
    await broker.pass(500);
    expect(hasRun).toBe(false);
    broker.link.answer = { reserved: true };
    await broker.pass(900);
    expect(await broker.serve()).toMatchObject({ ...SUSPENDED, cost: 30 });
    expect(broker.writes.filter(({ steps }) => steps.length > 0)).toMatchObject([
      { cost: 30, steps: [{ cost: 30 }] },
    ]);
    expect(await broker.run()).toMatchObject({ cost: 0 });
  });

  test('a body does not run if a write is refused while it waits for its reservation', async () => {
    let hasRun = false;
    const broker = await working(({ step, emit }) =>
      Promise.all([emit('a'), step('a', () => (hasRun = true), { cost: 30 })]),
    );
    broker.link.answer = new HubError('unavailable', 'the owner is changing');
    broker.deliver();
    await broker.pass(500);
    const { batch } = broker.link.writeBatches.at(-1)!;
    const refused = [{ code: ERRORS.invalid.grpc, message: 'the journal is full' }];
    broker.link.send({ writeAck: [{ batch, refused }] });
    broker.link.answer = { reserved: true };
    await broker.pass(900);
    expect(await broker.serve()).toMatchObject(failure(/the journal is full/));
    expect(hasRun).toBe(false);
  });
});

test('each step that runs is a span below its outer step, and its sub-tasks are below it', async () => {
  const exporter = new InMemorySpanExporter();
  const provider = new BasicTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] });
  const broker = new JournalBroker();
  const handler: Handler = async (_task, { step, sleep, reportCost, publish }) => {
    const inner = async (): Promise<void> => {
      reportCost(3);
      await publish({ to: 'child', type: 'leaf' });
    };
    await step('outer', () => step('inner', inner, { key: 'k' }));
    await step('failing', fail, ONCE).catch(() => sleep(HOUR));
  };
  await broker.work(handler, { traces: new ClientTraces(openTelemetry, provider.getTracer('test')) });
  await broker.run();
  await broker.run();

  const spans = exporter.getFinishedSpans();
  const nameOf = (id: string | undefined) => spans.find((span) => span.spanContext().spanId === id)?.name;
  expect(spans.filter(({ name }) => /^(publish|step) /.test(name))).toMatchObject([
    { name: 'publish task:leaf' },
    { attributes: { 'agenthub.step.name': 'inner', 'agenthub.step.key': 'k', 'agenthub.step.cost': 3 } },
    { name: 'step outer' },
    { name: 'step failing', status: { code: openTelemetry.SpanStatusCode.ERROR, message: 'too far' } },
  ]);
  expect(spans.slice(0, 3).map((span) => nameOf(span.parentSpanContext?.spanId))).toEqual([
    'step inner',
    'step outer',
    expect.stringMatching(/^process/),
  ]);
});
