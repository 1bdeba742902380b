import { expect, test } from '@jest/globals';
import { z } from 'zod';
import { readingFor, ignoredKeywords, validationOf } from '../../../src/broker/owner/streams/answer-check.ts';
import { withinCpuLimit } from '../../../src/broker/owner/streams/cpu-limit.ts';
import { answerSchemaText } from '../../../src/client/values/answer-schema.ts';
import { schemaMismatch } from '../../../src/core/answers/check.ts';
import { AnswerSchema } from '../../../src/core/answers/schema.ts';

const parsed = (schema) => new AnswerSchema(JSON.stringify(schema));
const read = (schema, kind, value) => readingFor({ value: { case: kind, value } }, JSON.stringify(schema));
const refused = (reason) => ({ refusal: expect.stringContaining(reason) });

const REFUND = {
  type: 'object',
  required: ['euros'],
  additionalProperties: false,
  properties: {
    euros: { type: 'integer', minimum: 1, maximum: 40 },
    reason: { anyOf: [{ $ref: '#/$defs/Reason' }, { type: 'null' }] },
    items: { type: 'array', maxItems: 2, items: { type: 'string', pattern: '^(a+)+$' } },
  },
  $defs: { Reason: { enum: ['late', 'broken'] } },
};

test.each([
  [{ type: 'boolean' }, false, undefined],
  [{ type: 'boolean' }, 'yes', 'it must have the type "boolean"'],
  [{ type: ['number', 'null'] }, [], 'it must have the type "number" or "null"'],
  [{ const: 0 }, 1, 'it must be 0'],
  [{ allOf: [{ minimum: 1 }, { maximum: 2 }] }, 3, 'it must be at most 2'],
  [{ prefixItems: [{ type: 'string' }], items: false }, ['a', 1], 'it[1] is not allowed'],
  [{ required: ['constructor'] }, {}, 'it must have the property "constructor"'],
  [{ patternProperties: { '^x': {} }, additionalProperties: false }, { x1: 1 }, undefined],
  [REFUND, { euros: 40, reason: null, items: ['aa'] }, undefined],
  [REFUND, { euros: 400 }, 'it.euros must be at most 40'],
  [REFUND, { euros: 1.5 }, 'it.euros must have the type "integer"'],
  [REFUND, {}, 'it must have the property "euros"'],
  [REFUND, { euros: 1, toString: 1 }, 'it.toString is not allowed'],
  [REFUND, { euros: 1, items: ['a', 'a', 'a'] }, 'it.items must have a length of at most 2'],
  [
    REFUND,
    { euros: 1, reason: 'x' },
    'it.reason must be "late" or "broken", or it.reason must have the type "null"',
  ],
])('%j with %j', (schema, value, expected) => {
  expect(schemaMismatch(parsed(schema), value, 'it')).toBe(expected);
});

test('a schema that takes exponential time refuses the answer', () => {
  const twice = (level) => Array(2).fill({ $ref: `#/$defs/${level + 1}` });
  const $defs = Object.fromEntries(
    Array.from({ length: 30 }, (_, level) => [level, { anyOf: twice(level) }]),
  );
  expect(read({ $ref: '#/$defs/0', $defs: { ...$defs, 30: false } }, 'json', '1')).toEqual({
    ...refused('too long'),
    isUndecided: true,
  });
  expect(read({ allOf: [{ $ref: '#' }, { $ref: '#' }, false] }, 'json', '1')).toEqual(refused('not allowed'));
  expect(read({ pattern: '^(?=a)(a+)+$' }, 'text', `${'a'.repeat(60)}!`)).toEqual({
    ...refused('too long'),
    isUndecided: true,
  });
});

test('the options of a schema do not list the keys of a large answer again and again', () => {
  const members = Object.fromEntries(Array.from({ length: 10_000 }, (_, index) => [`k${index}`, 0]));
  let listings = 0;
  const ownKeys = (target) => (listings++, Reflect.ownKeys(target));
  const schema = { anyOf: Array(50).fill({ additionalProperties: false }) };
  schemaMismatch(parsed(schema), new Proxy(members, { ownKeys }), 'it');
  expect(listings).toBe(1);
});

test.each([
  [{ exclusiveMinimum: 0 }, 0.1, 0],
  [{ maximum: 5, exclusiveMaximum: true }, 4, 5],
  [{ multipleOf: 0.01 }, 19.99, 19.991],
  [{ maxLength: 1 }, '😀', 'ab'],
  [{ pattern: '(?i)\\A(?P<code>de)\\Z' }, 'DE', 'DEU'],
  [{ format: 'date' }, '2024-02-29', '2023-02-29'],
  [{ format: 'date-time' }, '2024-02-29T10:00:00', '2024-02-29T25:00:00Z'],
  [{ format: 'email' }, 'a.b@example.org', 'a@'],
  [{ format: 'ipv4' }, '192.0.2.1', '192.0.2'],
  [{ not: { const: null } }, 0, null],
  [{ oneOf: [{ minimum: 1 }, { maximum: 2 }] }, 3, 2],
  [{ if: { minimum: 10 }, then: { multipleOf: 10 } }, 7, 17],
  [
    { uniqueItems: true },
    [1, '1'],
    [
      { a: 1, b: 2 },
      { b: 2, a: 1 },
    ],
  ],
  [{ enum: [{ a: [1] }] }, { a: [1] }, { a: [2] }],
  [{ contains: { const: 1 }, maxContains: 1 }, [1, 2], [1, 1]],
  [{ items: [{ const: 1 }], additionalItems: false }, [1], [1, 1]],
  [{ dependencies: { a: ['b'] } }, { b: 1 }, { a: 1 }],
  [{ propertyNames: { maxLength: 1 } }, { a: 1 }, { ab: 1 }],
  [{ allOf: [{ properties: { a: {} } }], unevaluatedProperties: false }, { a: 1 }, { b: 1 }],
  [{ $ref: '#/definitions/a~1b', definitions: { 'a/b': { const: 1 } } }, 1, 2],
  [{ items: { maximum: 1 } }, Array(20_000).fill(1), [...Array(20_000).fill(1), 2]],
])('%j is enforced', (schema, valid, invalid) => {
  expect(parsed(schema)).toMatchObject({ errors: [], unchecked: [], ignored: [] });
  expect(schemaMismatch(parsed(schema), valid, 'it')).toBeUndefined();
  expect(schemaMismatch(parsed(schema), invalid, 'it')).toMatch('it');
});

test.each([
  [{ type: 'boolean' }, 'text', 'false\n', 'json'],
  [{ type: ['boolean', 'string'] }, 'text', 'false', 'text'],
  [{ type: 'boolean' }, 'json', '"false"', refused('type')],
  [{ type: 'boolean' }, 'json', 'null', refused('type')],
  [{ type: 'boolean' }, 'json', 'no', refused('not valid JSON')],
  [{ maximum: 100 }, 'text', '9000', refused('at most 100')],
  [{ type: 'number' }, 'text', '1e999', refused('too large')],
  [{ maximum: 2 ** 53 }, 'json', '9007199254740993', refused('at most')],
  [{ type: 'object' }, 'text', '{"a":1,"\\u0061":2}', refused('twice')],
  [{ type: 'object' }, 'text', '{"a":{"a":"a"},"b":"1e999"}', 'json'],
])('%j reads the %s %j', (schema, kind, value, expected) => {
  expect(read(schema, kind, value)).toEqual(expected);
});

test.each([
  [{ type: 'bool' }, '#/type must be'],
  [{ properties: { a: { maximun: 1 } } }, '#/properties/a/maximun is no keyword; did you mean maximum?'],
  [{ tpye: 'string' }, 'did you mean type?'],
  [{ maximum: '1' }, 'must be a number'],
  [{ pattern: '(' }, 'must be a regular expression'],
  [{ $ref: '#/$defs/missing' }, 'must refer to a part'],
  [{ $ref: '#' }, 'refers to itself'],
])('%j is wrong', (schema, error) => {
  expect(() => answerSchemaText(schema)).toThrow(error);
});

test('keywords without an effect are named, except for annotations', () => {
  const schema = {
    title: 'a',
    discriminator: {},
    'x-ui': 1,
    cost: 1,
    format: 'iban',
    else: {},
    items: { pattern: 'a++' },
  };
  expect(parsed(schema)).toMatchObject({
    errors: [],
    ignored: ['#/cost', '#/format', '#/else'],
    unchecked: ['#/items/pattern'],
  });
});

test.each([
  [z.email(), 'a@example.org'],
  [z.url(), 'https://example.org/ä'],
  [z.iso.datetime({ local: true }), '2024-01-01T10:00'],
  [z.url(), 'https://example.org/a b'],
  [z.preprocess((text) => String(text).trim(), z.string().max(2)), ' de '],
  [z.object({ a: z.email().catch('') }), { a: 'none' }],
  [z.base64(), 'YQ=='],
  [z.string().regex(/^yes$/i), 'YES'],
  [z.string().trim().length(2), ' de '],
  [z.discriminatedUnion('a', [z.object({ a: z.literal(1) }), z.object({ a: z.literal(2) })]), { a: 2 }],
])('the broker accepts what zod accepts: %#', (type, value) => {
  const content = { value: { case: 'json', value: JSON.stringify(value) } };
  expect(type.safeParse(value).success).toBe(true);
  expect(ignoredKeywords(answerSchemaText(type), false)).toEqual([]);
  expect(validationOf(content, answerSchemaText(type), false)).toEqual({ isJson: false });
  const released = JSON.stringify(z.toJSONSchema(type, { io: 'input' }));
  expect(validationOf(content, released, true)).toMatchObject({ isJson: false });
});

test.each([z.email(), { pattern: '^yes$' }])('an exact schema is not left to the worker: %#', (type) => {
  const content = { value: { case: 'text', value: 'YES' } };
  expect(validationOf(content, answerSchemaText(type), false)).toEqual(refused('must'));
});

test.each([{ maximum: null }, { format: 'iban' }, z.string().meta({ placeholder: 'a' })])(
  'a keyword without an effect is accepted: %#',
  (schema) => {
    expect(ignoredKeywords(answerSchemaText(schema), false)).toHaveLength(1);
  },
);

test.each([{ $ref: 'https://example.com/schema' }, { pattern: 'a++' }])(
  "a restriction that can't be enforced is refused, unless the worker checks it or the wait is known: %#",
  (schema) => {
    const text = JSON.stringify(schema);
    expect(() => ignoredKeywords(text, false)).toThrow("which the broker can't enforce");
    expect(ignoredKeywords(text, false, true)).toHaveLength(1);
    expect(ignoredKeywords(text, true)).toHaveLength(1);
    expect(ignoredKeywords(JSON.stringify({ ...schema, 'x-checked-by-worker': true }), false)).toEqual([]);
  },
);

test('one slow try does not end a check', () => {
  let tries = 0;
  const work = () => ++tries > 1 || /^(?=a)(a+)+$/.test(`${'a'.repeat(60)}!`);
  expect(withinCpuLimit(20, work)).toBe(true);
});
