import { expect, test } from '@jest/globals';
import { schemaMismatch } from '../../../src/core/answer-schema.ts';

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
  [{ $ref: 'https://example.com/schema' }, 1, undefined],
  [{ required: ['constructor'] }, {}, 'it must have the property "constructor"'],
  [{ patternProperties: { '^x': {} }, additionalProperties: false }, { x1: 1 }, undefined],
  [REFUND, { euros: 40, reason: null, items: ['patterns are skipped'] }, undefined],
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
  expect(schemaMismatch(schema, value, 'it')).toBe(expected);
});

test('a schema that takes exponential time accepts the answer', () => {
  const twice = (level) => Array(2).fill({ $ref: `#/$defs/${level + 1}` });
  const $defs = Object.fromEntries(
    Array.from({ length: 30 }, (_, level) => [level, { anyOf: twice(level) }]),
  );
  expect(schemaMismatch({ $ref: '#/$defs/0', $defs: { ...$defs, 30: false } }, 1, 'it')).toBeUndefined();
  expect(schemaMismatch({ allOf: [{ $ref: '#' }, { $ref: '#' }] }, 1, 'it')).toBeUndefined();
});

test('the options of a schema do not list the keys of a large answer again and again', () => {
  const members = Object.fromEntries(Array.from({ length: 10_000 }, (_, index) => [`k${index}`, 0]));
  let listings = 0;
  const ownKeys = (target) => (listings++, Reflect.ownKeys(target));
  const schema = { anyOf: Array(50).fill({ additionalProperties: false }) };
  schemaMismatch(schema, new Proxy(members, { ownKeys }), 'it');
  expect(listings).toBe(1);
});
