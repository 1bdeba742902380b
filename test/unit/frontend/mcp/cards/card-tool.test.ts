import { hash } from 'node:crypto';
import { expect, test } from '@jest/globals';
import { fromJsonSchema } from '@modelcontextprotocol/server';
import { Ajv } from '@modelcontextprotocol/server/validators/ajv';
import { taskOf, toolOf } from '../../../../../src/frontend/mcp/cards/card-tool.ts';
import { isDeeperThan } from '../../../../../src/std/json-text.ts';
import fc from '../../../../support/fast-check.ts';

const BLANK = { description: '', examples: [], inputSchema: '' };
const nameOf = (capability: string) => toolOf(`type:${capability}`, BLANK).name;
const toolWith = (schema: object) => toolOf('type:t', { ...BLANK, inputSchema: JSON.stringify(schema) });
const accepts = async (schema: object, value: unknown) =>
  (await fromJsonSchema(schema)['~standard'].validate(value)).issues === undefined;

test('names are valid, and differ for different capabilities', () => {
  const similar = fc.string({ unit: fc.constantFrom('a', '.', '_', 'ü', 'b'.repeat(29)), minLength: 1 });
  fc.assert(
    fc.property(fc.uniqueArray(similar, { minLength: 20 }), (capabilities) => {
      const names = capabilities.map(nameOf);
      for (const name of names) expect(name).toMatch(/^type[a-zA-Z0-9_-]{1,36}$/);
      expect(new Set(names).size).toBe(names.length);
    }),
  );
});

test('a name is stable, and no capability can take the name of another', () => {
  expect(nameOf('add')).toBe('type_add');
  expect(nameOf('a.b')).toBe('type-a_b-2e7336dc8eba87ef');
  expect(nameOf('a'.repeat(60))).toBe(
    `type-${'a'.repeat(18)}-${hash('sha256', 'a'.repeat(60)).slice(0, 16)}`,
  );
  expect(nameOf('a_b-2e7336dc8eba87ef')).not.toBe(nameOf('a.b'));
});

const [TEXT, NUMBER] = [{ type: 'string' }, { type: 'number' }];

test.each([
  ['an array without items', { type: ['array', 'null'] }, { type: ['array', 'null'], items: {} }],
  ['any items', { type: 'array', items: true }, { type: 'array', items: {} }],
  [
    'a closed tuple',
    { type: 'array', prefixItems: [TEXT, true], items: false },
    { type: 'array', prefixItems: [TEXT, {}], items: {}, maxItems: 2 },
  ],
  [
    'a tuple of draft 7',
    { type: 'array', items: [TEXT], additionalItems: NUMBER },
    { type: 'array', prefixItems: [TEXT], items: NUMBER },
  ],
  ['a forbidden property', { properties: { a: false } }, { properties: { a: { not: {} } } }],
  ['a closed object', { additionalProperties: false }, { additionalProperties: false }],
  ['a bound of draft 4', { minimum: 1, exclusiveMinimum: true }, { minimum: 1 }],
  ['repeated values', { enum: [1, 1], required: ['a', 'a'] }, { enum: [1], required: ['a'] }],
  ['a pattern for Python', { ...TEXT, pattern: '(?P<a>b)' }, TEXT],
  ['a dangling reference', { $ref: '#/$defs/none' }, {}],
  ['a remote reference', { $ref: 'https://example.org/schema.json' }, {}],
  ['a reference to itself', { $ref: '#/properties/a' }, {}],
  ['a URI and a dialect', { $id: 'urn:a', $schema: 'urn:b' }, {}],
  ['half a character', { title: 'a\ud83d' }, { title: 'a\ufffd' }],
])('a property with %s is listed as clients accept it', (_kind, given, listed) => {
  const schemaWith = (a: object) => ({ type: 'object', properties: { a } });
  expect(toolWith(schemaWith(given)).inputSchema).toEqual(schemaWith(listed));
});

test.each([
  { properties: { 'first name': TEXT } },
  { properties: { größe: NUMBER } },
  { properties: { ['a'.repeat(65)]: TEXT } },
  { not: { required: ['b'] } },
  { $ref: '#/$defs/a', $defs: { a: {} } },
])('an object with %j is wrapped, and is accepted only with the wrapper', (keywords) => {
  const tool = toolWith({ type: 'object', ...keywords });
  expect(tool.inputSchema).toMatchObject({ properties: { input: { type: 'object' } }, required: ['input'] });
  expect(taskOf(tool, { input: { größe: 1 } }).payload).toBe('{"größe":1}');
  expect(() => taskOf(tool, { größe: 1 })).toThrow('input: is required');
});

test('the deepest schema that a card can have leaves room for the message around it', () => {
  const nested = (levels: number, key: string): object =>
    levels === 0 ? {} : { [key]: nested(levels - 1, key) };
  for (const key of ['items', 'default'])
    expect(isDeeperThan(55, JSON.stringify(toolWith(nested(63, key)).inputSchema))).toBe(false);
});

test('any schema is listed as one that is valid, compiles, and has an object as the items of each array', () => {
  const words = fc.constantFrom(
    'array',
    'object',
    'a',
    '(',
    '#',
    '#/$defs/a',
    '#/properties/a',
    '#/items/0',
    '#%',
  );
  const leaf = fc.oneof(words, fc.array(words), fc.constantFrom(true, false, null, -1, 0, 1.5, 2));
  const constraints = [
    'enum',
    'pattern',
    'minItems',
    'maximum',
    'exclusiveMinimum',
    'multipleOf',
    'format',
    'examples',
  ];
  const { schema } = fc.letrec((tie) => {
    const child = fc.oneof({ maxDepth: 3 }, fc.boolean(), tie('schema'));
    const children = fc.array(child, { maxLength: 2 });
    const named = fc.dictionary(words, child, { maxKeys: 2 });
    const keywords = {
      ...Object.fromEntries(constraints.map((keyword) => [keyword, leaf])),
      ...{ type: fc.constantFrom('array', 'object'), $ref: words, $id: words, required: fc.array(words) },
      ...{ items: fc.oneof(child, children), anyOf: children, properties: named, $defs: named },
    };
    return { schema: fc.record(keywords, { requiredKeys: [] }) };
  });
  const ajv = new Ajv({ strict: false, logger: false, validateFormats: false });
  fc.assert(
    fc.property(schema, (given) => {
      const listed = JSON.stringify(toolWith(given).inputSchema, (_key, part) => {
        if (part?.type === 'array') expect(Object.getPrototypeOf(part.items)).toBe(Object.prototype);
        return part;
      });
      expect(listed).not.toContain('malformed');
      ajv.compile(JSON.parse(listed));
    }),
  );
});

test.each([
  [
    'definitions',
    { type: 'array', items: { $ref: '#/$defs/n' }, $defs: { n: { type: 'number' } } },
    [1],
    ['a'],
  ],
  ['itself', { type: 'array', items: { $ref: '#' } }, [[[]]], [[1]]],
  [
    'a part',
    { type: 'array', prefixItems: [{ type: 'null' }, { $ref: '#/prefixItems/0' }] },
    [null, null],
    [null, 1],
  ],
  [
    'itself from a definition',
    { $ref: '#/$defs/l', $defs: { l: { type: 'array', items: { $ref: '#' } } } },
    [[]],
    [1],
  ],
  ['its own URI', { $id: 'urn:x:list', type: 'array', items: { $ref: '#' } }, [[]], [1]],
])('a wrapped schema that refers to %s accepts the same values', async (_kind, schema, good, bad) => {
  const { inputSchema } = toolWith(schema);
  expect(await accepts(inputSchema, { input: good })).toBe(true);
  expect(await accepts(inputSchema, { input: bad })).toBe(false);
});

test.each([
  [{ type: 'object', properties: 5 }, 'properties'],
  [{ type: 'object', required: 'a' }, 'required'],
  [{ type: 'object', $schema: 1 }, '$schema'],
  [{ type: 'object', properties: { a: { type: 'text' } } }, 'type'],
  [{ anyOf: [null] }, 'anyOf'],
])('the malformed schema %j is replaced with one for any value', (schema, keyword) => {
  expect(toolWith(schema).inputSchema).toEqual({
    type: 'object',
    properties: { input: { description: expect.stringContaining(`"${keyword}"`) } },
    required: ['input'],
  });
});

test('x-mcp-header is removed as a keyword, but not as a name or from data', () => {
  const kept = { 'x-mcp-header': { const: { 'x-mcp-header': 1 } } };
  const { inputSchema } = toolWith({ type: 'object', properties: { a: { 'x-mcp-header': 'A' }, ...kept } });
  expect(inputSchema).toEqual({ type: 'object', properties: { a: {}, ...kept } });
});

test.each([
  [{ type: 'object' }, { input: 1 }, '{"input":1}'],
  [{ type: 'string' }, { input: 'hi' }, '"hi"'],
  [{ type: 'null' }, { input: null }, 'null'],
  [{ type: 'object', properties: { a: true } }, { input: { a: 1 } }, '{"a":1}'],
])('with the schema %j, the arguments %j are sent as JSON', (schema, args, payload) => {
  expect(taskOf(toolWith(schema), args)).toEqual({ to: 'type:t', payload, contentType: 'application/json' });
});

test('a call without its only argument is refused', () => {
  expect(() => taskOf(toolWith({ type: 'string' }), {})).toThrow('input: is required');
  expect(() => taskOf(toolOf('type:t', BLANK), { task: 5 })).toThrow('task: must be a string');
});
