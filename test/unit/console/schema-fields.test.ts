import { expect, test } from '@jest/globals';
import { fieldOf, fieldsOf, payloadOf, valuesOf } from '../../../console/src/components/schema-fields.ts';
import fc from '../../support/fast-check.ts';

const fieldFor = (property, rest = {}) => fieldsOf({ properties: { a: property }, ...rest })[0];

test.each([
  [
    { type: 'string', default: 'x' },
    { kind: 'text', initial: 'x', required: false },
  ],
  [
    { type: 'integer', minimum: 1, title: 'Count' },
    { kind: 'integer', minimum: 1, label: 'Count' },
  ],
  [{ type: ['number', 'null'] }, { kind: 'number' }],
  [
    { type: 'boolean', default: false },
    { kind: 'choice', choices: ['true', 'false'], initial: 'false' },
  ],
  [{ enum: ['a', 1] }, { kind: 'choice', choices: ['"a"', '1'] }],
  [{ const: 'a' }, { kind: 'choice', choices: ['"a"'] }],
  [
    { anyOf: [{ type: 'string' }, { type: 'null' }], default: null },
    { kind: 'text', initial: '' },
  ],
  [{ anyOf: [{ type: 'string' }, { type: 'number' }] }, { kind: 'json' }],
  [
    { type: 'array', default: [1] },
    { kind: 'json', initial: '[1]' },
  ],
  [true, { kind: 'json', label: 'a' }],
])('the property %j becomes the field %j', (property, field) => {
  expect(fieldFor(property)).toMatchObject(field);
});

test('a field follows a local reference, and a circular reference becomes a JSON field', () => {
  const $defs = { Tone: { enum: ['warm'] }, Loop: { $ref: '#/$defs/Loop' } };
  expect(fieldFor({ $ref: '#/$defs/Tone' }, { $defs })).toMatchObject({ choices: ['"warm"'] });
  expect(fieldFor({ $ref: '#/$defs/Loop' }, { $defs })).toMatchObject({ kind: 'json' });
});

test('any JSON in any keyword of a schema gives fields whose labels and choices are text', () => {
  const keywords = ['type', 'title', 'description', 'enum', 'const', 'default', 'anyOf', '$ref', 'minimum'];
  const property = fc.dictionary(fc.constantFrom(...keywords), fc.jsonValue());
  const check = (properties, required) => {
    for (const { label, description = '', initial, choices } of fieldsOf({ properties, required }))
      for (const text of [label, description, initial, ...choices]) expect(typeof text).toBe('string');
  };
  fc.assert(fc.property(fc.dictionary(fc.string(), property), fc.jsonValue(), check));
});

const FIELDS = fieldsOf({
  properties: {
    name: { type: 'string' },
    id: { type: 'integer' },
    share: { type: 'number' },
    tags: { type: 'array' },
  },
});

test('a payload omits empty fields and keeps all digits', () => {
  expect(payloadOf(FIELDS, ['a"b', '12345678901234567890', '.5', ''])).toBe(
    '{"name":"a\\"b","id":12345678901234567890,"share":0.5}',
  );
});

test('a JSON field cannot add other properties to the payload', () => {
  expect(() => payloadOf(FIELDS, ['', '', '', '[],"admin":true'])).toThrow('tags is not valid JSON');
});

test.each([
  ['{"id":12345678901234567890,"tags":["a"]}', ['', '12345678901234567890', '', '["a"]']],
  ['{"other":1}', undefined],
  ['plain text', undefined],
])('the example %s gives the values %j', (example, values) => {
  expect(valuesOf(FIELDS, example)).toEqual(values);
});

test.each([
  [{ type: 'boolean' }, 'choice', ['true', 'false']],
  [{ anyOf: [{ const: 'a' }, { const: 2 }] }, 'choice', ['"a"', '2']],
  [{ $ref: '#/$defs/Seat', $defs: { Seat: { title: 'Seat', enum: ['aisle'] } } }, 'choice', ['"aisle"']],
  [{ type: 'integer' }, 'integer', []],
  [{ anyOf: [{ const: 'a' }, { type: 'number' }] }, 'json', []],
  [undefined, 'json', []],
])('a whole value with the schema %j is a field of the kind %s', (schema, kind, choices) => {
  expect(fieldOf(schema, 'Answer')).toMatchObject({ label: 'Answer', required: true, kind, choices });
});
