/** What schemas make of results and answers, in the first run and in a replay. */
import { expect, test } from '@jest/globals';
import { z } from 'zod';
import { fail, Scene, success } from './fixture.ts';

const scene = new Scene();

test.each(['Ann', '42', '"Ann"'])('a schema of strings takes the result and the answer %j', async (text) => {
  await scene.start(async ({ step, ask }) => [
    await step('name', () => text, { result: z.string() }),
    await ask('Who?', { answer: z.string() }),
  ]);
  await scene.answer(text);
  expect(await scene.ending()).toMatchObject(success([text, text]));
});

test('a schema restores each bigint exactly, and leaves numbers alone', async () => {
  // The second one has the digits with which JavaScript writes another integer.
  const given = { ids: [5n, 1234567890123456800n, -(2n ** 70n)], count: 3 };
  const result = z.object({ ids: z.array(z.bigint()), count: z.number() });
  const seen: unknown[] = [];
  const ending = await scene.run(async ({ step, attempt }) => {
    seen.push(await step('ids', () => given, { result }), await step('id', () => 0n, { result: z.bigint() }));
    return attempt > 1 ? 'done' : fail();
  });
  expect(ending).toMatchObject(success('done'));
  expect(seen).toEqual([given, 0n, given, 0n]);
});

test('a number that a schema refuses is reported as a number', async () => {
  const { error } = await scene.run(({ step }) => step('name', () => 5 as never, { result: z.string() }));
  expect(error).toContain('expected string, received number');
});

test.each<[unknown, z.ZodType]>([
  [new Date(0), z.date()],
  [{ items: [{ due: new Date(0) }] }, z.object({ items: z.array(z.object({ due: z.date().nullable() })) })],
  [{ due: new Date(0) }, z.union([z.object({ due: z.date() }), z.object({ error: z.string() })])],
  [{ id: 5n, due: new Date(0) }, z.object({ id: z.bigint(), due: z.date({ error: 'no' }) })],
])('a schema that refuses a stored Date gets the cure (%#)', async (value, result) => {
  const { error } = await scene.run(({ step }) => step('load', () => value, { result }));
  expect(error).toContain('a Date is stored as a string, so use z.coerce.date()');
});

test.each<[unknown, z.ZodType]>([
  [new Date(0).toISOString(), z.date()],
  [new Date(0), z.number()],
  [{ due: new Date(0), count: 'a' }, z.object({ due: z.coerce.date(), count: z.number() })],
])('another mismatch does not name z.coerce.date() (%#)', async (value, result) => {
  const { error } = await scene.run(({ step }) => step('load', () => value, { result }));
  expect(error).toContain('does not match its schema');
  expect(error).not.toContain('coerce');
});

class Invoice {
  readonly net = 100;
  get total() {
    return this.net + 19;
  }
}

test.each([
  [5n, 'result is a bigint'],
  [{ ids: [1, 5n] }, 'result.ids[1] is a bigint'],
  [[new Invoice()], 'result[0].total is a getter'],
  [Object.assign([1], { count: 7 }), 'result.count is a property of an array'],
])('a result that loses content fails the task, even if the error is caught (%#)', async (value, loss) => {
  const ending = await scene.run(({ step }) => step('load', () => value).catch(() => 'caught'));
  expect(ending).toMatchObject({ attempts: 1, error: expect.stringContaining(`in step("load"), ${loss}`) });
});

test.each([
  ['a bigint that stays one', { id: 2n ** 70n + 1n, count: 3 }, undefined],
  ['a conversion that its type shows', { at: new Date(0), url: new URL('a:b'), close() {} }, undefined],
  ['a getter that its schema omits', new Invoice(), z.object({ net: z.number() })],
])('a result may have %s', async (_what, value, result) => {
  const ending = await scene.run(({ step }) => step('load', () => value, { result }).then(() => 'done'));
  expect(ending).toMatchObject(success('done'));
});
