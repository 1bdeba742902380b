/** Contracts at run time. test/support/handler-types checks their types. */
import { randomUUID } from 'node:crypto';
import { afterEach, describe, expect, test } from '@jest/globals';
import { z } from 'zod';
import type { Hub, ReceivedTask, TaskContext } from '../../../src/client/index.ts';
import { connect, contract, PermanentError, upload } from '../../../src/client/index.ts';
import { startHarness } from '../../../src/client/testing/index.ts';
import { brokers } from '../../support/brokers/broker.ts';

const { start } = brokers();
const hubs: Hub[] = [];
afterEach(() => Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 }))));

async function open(): Promise<Hub> {
  const broker = await start();
  const hub = await connect({ address: `127.0.0.1:${broker.embedded.grpcPort}`, logger: false });
  hubs.push(hub);
  return hub;
}

const total = contract({
  to: 'type:total',
  input: z.object({ prices: z.array(z.number()), currency: z.string().default('EUR') }),
  output: z.object({ sum: z.number(), note: z.string().default('none') }),
});
const payload = { prices: [1, 2] };
const value = { sum: 3, note: 'none' };
const MISMATCH = {
  code: 'invalid',
  field: 'output',
  message: expect.stringMatching(/^the result of task \S+ does not match the contract of type:total: sum: /),
};

const workOnTotals = (hub: Hub) =>
  hub.work(total, ({ value: { prices } }) => {
    if (prices.length === 0) throw new PermanentError('no prices');
    return { sum: prices.reduce((sum, price) => sum + price) };
  });

async function streamed(hub: Hub, prices: number[]) {
  const events = await Array.fromAsync(hub.stream({ to: total, payload: { prices } }));
  return events.find((event) => event.kind === 'end')?.result;
}

test('a worker validates with its contract, and puts the schemas on its card', async () => {
  const hub = await open();
  await workOnTotals(hub);
  expect((await hub.request({ to: total, payload })).value).toEqual(value);
  expect((await streamed(hub, [1, 2]))?.value).toEqual(value);
  await expect(hub.request({ to: total.to, payload: {} })).rejects.toThrow('invalid input: prices');
  expect((await hub.getCard(total.to))?.inputSchema).toMatchObject({ required: ['prices'] });
});

test('the stream of a failed task ends without a value', async () => {
  const hub = await open();
  await workOnTotals(hub);
  const result = await streamed(hub, []);
  expect(result).toMatchObject({ outcome: 'failed', error: 'no prices' });
  expect(result?.value).toBeUndefined();
});

test('a worker without the contract gets the same task as from a plain call', async () => {
  const hub = await open();
  const tasks: ReceivedTask[] = [];
  await hub.work(total.to, (task) => ({ sum: tasks.push(task) }), { concurrency: 1 });
  await hub.publish({ to: total, payload, requester: 'caller' });
  await hub.request({ to: total.to, payload, requester: 'caller' });
  const [typed, plain] = tasks.map((task) => [task.mailbox, task.type, task.contentType, task.text()]);
  expect(typed).toEqual(plain);
});

test('a result that does not match is refused', async () => {
  const hub = await open();
  await hub.work(total.to, () => ({ sum: '3' }));
  await expect(hub.request({ to: total, payload })).rejects.toMatchObject(MISMATCH);
  await expect(streamed(hub, [1])).rejects.toMatchObject(MISMATCH);
});

test.each<[string, z.ZodType, () => unknown, unknown]>([
  ['text', z.string(), () => 'Ann', 'Ann'],
  ['text that looks like JSON', z.string(), () => '"Ann"', '"Ann"'],
  ['empty text', z.string(), () => '', ''],
  ['JSON in text', z.number(), () => '3', 3],
  ['text in bytes', z.string(), () => Buffer.from('3'), '3'],
  ['nothing', z.number().optional(), () => undefined, undefined],
  ['an upload', z.array(z.number()), () => upload(Buffer.from('[3]')), [3]],
  ['a value for an asynchronous schema', z.number().refine(async (number) => number > 0), () => 3, 3],
])('a worker without schemas returns %s', async (_name, output, handler, expected) => {
  const hub = await open();
  await hub.work('a', handler);
  expect((await hub.request({ to: contract({ to: 'a', output }) })).value).toEqual(expected);
});

test('wrong arguments are refused', async () => {
  const hub = await open();
  expect(() => contract({ to: '' })).toThrow('to must name a mailbox');
  expect(() => contract({ to: 'a', input: { name: z.string() } })).toThrow('input must be one schema');
  expect(() => contract({ to: 'a', result: z.string() } as never)).toThrow('unknown option "result"');
  await expect(hub.work(total, () => value, { output: z.string() } as never)).rejects.toThrow(
    'set it in the contract of type:total',
  );
});

describe('in a handler', () => {
  test('a retry that adopts the contract gets the same sub-tasks, also after a suspension', async () => {
    const hub = await open();
    const [ran, ids]: [string[], string[][]] = [[], []];
    await hub.work(total.to, (task) => {
      ran.push(task.id);
      return { sum: 3 };
    });
    await hub.work('parent', async (_task, { attempt, request, publish, step, sleep }) => {
      await step('begin', () => 1);
      if (attempt === 1) {
        const { id } = await publish({ to: total.to, payload: { prices: [] } }, { detached: true });
        ids.push([id, (await request({ capability: 'total', payload })).taskId]);
        throw new Error('once more');
      }
      const { id } = await publish({ to: total, payload: { prices: [] } }, { detached: true });
      const result = await request({ to: total, payload });
      ids.push([id, result.taskId]);
      await sleep(1_500);
      return result.value;
    });
    expect((await hub.request({ to: 'parent', backoffMs: 1 })).json()).toEqual(value);
    expect(ids.at(-1)).toEqual(ids[0]);
    expect(ran.toSorted()).toEqual(ids[0]!.toSorted());
  });

  test('a sub-task whose result does not match fails its parent at once', async () => {
    const hub = await open();
    await hub.work(total.to, () => ({}));
    await hub.work('parent', (_task, { request }) => request({ to: total, payload }));
    await expect(hub.request({ to: 'parent' })).rejects.toMatchObject({
      result: { attempts: 1, error: expect.stringContaining('does not match the contract of type:total') },
    });
  });
});

test('the harness takes a contract, and replays a mismatch that the handler has caught', async () => {
  const harness = await startHarness();
  const workers = async (hub: Hub) => {
    await hub.work('wrong', () => 'three');
    await hub.work(total, async (_task, { request, step, ask }) => {
      const wrong = contract({ to: 'wrong', output: z.number() });
      const [sum] = await Promise.all([
        request({ to: wrong }).then(
          () => 0,
          () => step('fall back', () => 3),
        ),
        step('beside', () => 1),
      ]);
      await ask('Right?', { answer: z.boolean() });
      return { sum };
    });
  };
  try {
    const task = { to: total, payload };
    const run = await harness.run(workers, task, { answers: [true], checkReplay: true });
    expect(run.result.value).toEqual(value);
    expect(await harness.checkChange(workers, workers, task, { answers: [true] })).toEqual([]);
  } finally {
    await harness.stop();
  }
}, 60_000);

test('a string reaches the worker of a contract unchanged, even if it is valid JSON', async () => {
  const hub = await open();
  const echo = contract({ to: 'type:echo', input: z.string(), output: z.string() });
  await hub.work(echo, ({ value }) => value);
  for (const text of ['"q"', '42', 'null', 'plain'])
    expect((await hub.request({ to: echo, payload: text })).value).toBe(text);
});

describe('a result is converted once', () => {
  const cents = z
    .number()
    .max(1_000)
    .transform((euros) => euros * 100)
    .pipe(z.int());
  const output = z.object({ amount: cents, note: z.string().optional() });
  const quote = contract({ to: 'quote', output });

  test.each<[string, (hub: Hub) => Promise<unknown>]>([
    ['the contract', (hub) => hub.work(quote, () => ({ amount: 50 }))],
    ['the schema as its option', (hub) => hub.work('quote', () => ({ amount: 50 }), { output })],
    ['no schema', (hub) => hub.work('quote', () => ({ amount: 50 }))],
    [
      'a sub-task whose result it passes on',
      async (hub) => {
        await hub.work('inner', () => ({ amount: 50 }), { output });
        await hub.work('quote', (_task, { request }) => request({ to: 'inner' }));
      },
    ],
  ])('if the worker has %s', async (_name, work) => {
    const hub = await open();
    await work(hub);
    expect((await hub.request({ to: quote })).value).toEqual({ amount: 5_000 });
  });

  test('if it is uploaded for a parent', async () => {
    const hub = await open();
    await hub.work(quote, () => ({ amount: 5, note: 'x'.repeat(2_000_000) }));
    await hub.work('parent', async (_task, { request }) => (await request({ to: quote })).value.amount);
    expect((await hub.request({ to: 'parent' })).json()).toBe(500);
  });

  test("and a caller's own schema still applies", async () => {
    const hub = await open();
    await hub.work(quote, () => ({ amount: 5 }));
    const read = (own: z.ZodType) => hub.request({ to: contract({ to: 'quote', output: own }) });
    expect((await read(z.object({ amount: z.int().transform(String) }))).value).toEqual({ amount: '500' });
    expect((await read(z.object({ amount: z.int(), tax: z.int().default(0) }))).value).toEqual({
      amount: 500,
      tax: 0,
    });
    await expect(read(z.object({ amount: z.string() }))).rejects.toMatchObject({
      code: 'invalid',
      field: 'output',
    });
  });
});

describe('what a schema generates', () => {
  let [count, clock] = [0, 0];
  const next = (): number => ++count;

  test.each<[string, z.ZodType, unknown]>([
    ['a default', z.object({ id: z.uuid().default(randomUUID) }), {}],
    ['a clock that has not advanced', z.object({ day: z.int().default(() => clock) }), {}],
    [
      'a date in a list',
      z.array(
        z.object({
          at: z.iso
            .date()
            .transform((day) => new Date(day))
            .default(() => new Date(next())),
        }),
      ),
      [{}],
    ],
    ['a list', z.object({ ids: z.array(z.int()).default(() => Array.from({ length: next() }, next)) }), {}],
    ['a frozen object', z.object({ id: z.int().default(next) }).readonly(), {}],
    ['a changed text', z.string().transform((name) => `${name}-${next()}`), 'order'],
    ['an asynchronous transform', z.int().transform((id) => Promise.resolve(id + next())), 1],
    ['a fallback', z.object({ id: z.int().catch(next) }), { id: 'none' }],
    [
      'many defaults',
      z.array(z.object({ id: z.uuid().default(randomUUID) })),
      Array.from({ length: 900 }, () => ({})),
    ],
  ])('is the same in each run: %s', async (_name, input, given) => {
    const hub = await open();
    const seen: unknown[] = [];
    await hub.work(contract({ to: 'order', input }), async ({ value }, { step, attempt }) => {
      seen.push(value);
      await step('create', () => ++clock);
      if (attempt < 3) throw new Error('once more');
    });
    const events = await Array.fromAsync(hub.stream({ to: 'order', payload: given as string, backoffMs: 1 }));
    expect(seen).toEqual([seen[0], seen[0], seen[0]]);
    expect(events.flatMap((event) => (event.kind === 'step' ? [event.name] : []))).toEqual(['create']);
  });

  const order = contract({ to: 'order', input: z.object({ id: z.uuid().default(randomUUID) }) });

  test.each<[string, (id: string, context: TaskContext) => Promise<unknown>]>([
    ['a sub-task', (id, { request }) => request({ to: 'ship', payload: id })],
    ['a saved state', (id, { save }) => save(id)],
  ])('is recorded before %s', async (_name, call) => {
    const hub = await open();
    const seen = new Set<string>();
    await hub.work('ship', () => 'shipped');
    await hub.work(order, async ({ value }, context) => {
      seen.add(value.id);
      await call(value.id, context);
      if (context.attempt === 1) throw new Error('once more');
    });
    await hub.request({ to: order, payload: {}, backoffMs: 1 });
    expect(seen.size).toBe(1);
  });

  test('is not recorded for a handler without calls', async () => {
    const hub = await open();
    await hub.work(order, ({ value }) => value.id);
    const task = await hub.publish({ to: order, payload: {}, retain: true });
    const events = await Array.fromAsync(hub.events(task));
    expect(events).toMatchObject([{ kind: 'end', number: 1, result: { outcome: 'succeeded' } }]);
  });

  test('is the same in each run for an answer', async () => {
    const hub = await open();
    const seen: unknown[] = [];
    await hub.work('order', async (_task, { ask, attempt }) => {
      seen.push(await ask('Ship it?', { answer: order.input! }));
      if (attempt === 1) throw new Error('once more');
    });
    await hub.request({ to: 'order', backoffMs: 1 }, { onQuestion: () => ({}) });
    expect(seen).toEqual([seen[0], seen[0]]);
  });

  test('stays when a deployment adds further defaults', async () => {
    const hub = await open();
    const seen: object[] = [];
    const added = order.input!.extend({ rush: z.boolean().default(false), trace: z.int().default(next) });
    const handler = async ({ value }: { value: object }, { ask }: TaskContext) => {
      seen.push(value);
      await ask('Pack it?', { answer: z.boolean() });
      await ask('Ship it?', { answer: z.boolean() });
    };
    const old = await hub.work(order, handler);
    let deployed: Promise<unknown> | undefined;
    const deploy = () => (deployed ??= old.close().then(() => hub.work('order', handler, { input: added })));
    await hub.request({ to: order, payload: {} }, { onQuestion: () => deploy().then(() => true) });
    expect(seen).toEqual([seen[0], { ...seen[0], rush: false, trace: expect.any(Number) }, seen[1]]);
  });
});
