/** Contracts at run time. test/support/handler-types checks their types. */
import { afterEach, describe, expect, test } from '@jest/globals';
import { z } from 'zod';
import type { Hub, ReceivedTask } from '../../../src/client/index.ts';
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
      await ask('Right?');
      return { sum };
    });
  };
  try {
    const task = { to: total, payload };
    const run = await harness.run(workers, task, { answers: [true], checkReplay: true });
    expect(run.result.value).toEqual(value);
    expect(run.looseEnds).toEqual([]);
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
