import { expect, jest, test } from '@jest/globals';
import { z } from 'zod';
import * as mini from 'zod/mini';
import { describeIssues } from '../../../../src/client/values/schema-issues.ts';
import { withValidation } from '../../../../src/client/workers/typed-handler.ts';
import type { ErrorCode } from '../../../../src/std/errors.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { silent } from '../../../../src/std/logger.ts';
import { FakeBroker } from '../../../support/brokers/fake-broker.ts';

async function connected() {
  const broker = new FakeBroker();
  const warn = jest.fn();
  const hub = await broker.connected({ logger: { ...silent, warn } });
  /** Resolves with the worker, or with the error. */
  const work = async (options: object): Promise<unknown> => {
    const outcome = hub.work('w', () => {}, options).catch((error: unknown) => error);
    await broker.settle();
    return outcome;
  };
  return { broker, link: broker.link, hub, warn, work };
}

test.each<ErrorCode>(['exhausted', 'unavailable', 'precondition', 'deadline', 'internal'])(
  'a worker whose card fails with %s logs the cause once and attaches',
  async (code) => {
    const { link, warn, work } = await connected();
    link.answer = new HubError(code, 'the cause');
    expect(await work({ description: 'd' })).toMatchObject({ mailbox: 'w' });
    expect(warn.mock.calls).toEqual([[{ mailbox: 'w', code }, expect.stringContaining('the cause')]]);
    expect(link.attaches).toHaveLength(1);
  },
);

test.each<ErrorCode>(['invalid', 'permission'])(
  'a worker whose card fails with %s does not attach',
  async (code) => {
    const { link, work } = await connected();
    link.answer = new HubError(code, 'the cause');
    expect(await work({ description: 'd' })).toBe(link.answer);
    expect(link.attaches).toEqual([]);
  },
);

test('a described worker on a closed connection fails without a warning', async () => {
  const { broker, hub, warn, work } = await connected();
  await broker.close(hub);
  expect(await work({ description: 'd' })).toMatchObject({ code: 'cancelled' });
  expect(warn).not.toHaveBeenCalled();
});

test.each<[string, object]>([
  ['description must be text', { description: 5 }],
  ['tags must be a list of strings', { tags: 'shop' }],
  ['examples[1] must be text', { examples: ['a', { b: 1 }] }],
  ['types must be text', { description: 'd', types: [1] }],
  ["input can't be converted to JSON Schema: Date", { input: z.object({ at: z.date() }) }],
  ["output can't be converted to JSON Schema: Transforms", { output: z.string().transform(Number) }],
  ['does not implement Standard JSON Schema', { input: mini.string() }],
  ['input must be one schema', { input: { city: z.string() } }],
  ['input must be a Standard Schema', { input: '{"type":"object"}' }],
  ['input must be a Standard Schema', { input: null }],
  ['output must be a Standard Schema', { output: [] }],
  ['input.maximum is Infinity', { input: { maximum: Infinity } }],
])('work() refuses bad options before any call: %s', async (message, options) => {
  const { link, work } = await connected();
  expect(await work(options)).toMatchObject({ code: 'invalid', message: expect.stringContaining(message) });
  expect([link.calls, link.attaches]).toEqual([[], []]);
});

test('a card describes the payload before parsing and the result after parsing', async () => {
  const { link, work } = await connected();
  const schema = z.object({ limit: z.number().default(1) });
  await work({ input: schema, output: schema });
  const [{ card }] = link.calls as [{ card: { inputSchema: string; outputSchema: string } }];
  expect(JSON.parse(card.inputSchema).required).toBeUndefined();
  expect(JSON.parse(card.outputSchema).required).toEqual(['limit']);
});

test('cards() warns about pools without a broker', async () => {
  const { link, hub, warn } = await connected();
  link.answer = { views: [{ mailbox: 'w' }], missingPools: ['gpu'] };
  expect(await Array.fromAsync(hub.cards())).toMatchObject([{ mailbox: 'w', online: false }]);
  expect(warn.mock.calls).toEqual([[{ pools: ['gpu'] }, expect.stringContaining('not counted')]]);
});

test('a synchronous handler with synchronous schemas stays synchronous', () => {
  const handler = withValidation(() => 2, { input: z.number(), output: z.number() });
  expect(handler({ json: () => 1 } as never, {} as never)).toMatchObject({ payload: '2' });
});

test.each([
  [undefined, 'bad'],
  [['items', 2, 'price'], 'items[2].price: bad'],
  [[{ key: 0 }, { key: 'id' }], '[0].id: bad'],
  [['first name', 'a\nb'], '["first name"]["a\\nb"]: bad'],
])('an issue with the path %j is described as %s', (path, text) => {
  expect(describeIssues([{ path, message: 'bad' }])).toBe(text);
});

test('the description of many long issues is bounded and well-formed', () => {
  const long = `x${'😀'.repeat(10_000)}`;
  const text = describeIssues(Array.from({ length: 1_000 }, () => ({ path: [long], message: long })));
  expect(text.length).toBeLessThan(3_200);
  expect(text.isWellFormed()).toBe(true);
  expect(text).toMatch(/; and 990 more$/);
});
