import { expect, test } from '@jest/globals';
import { fromJsonSchema } from '@modelcontextprotocol/server';
import fc from 'fast-check';
import { taskOf, toolOf } from '../../../../src/frontend/mcp/card-tool.ts';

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
      for (const name of names) expect(name).toMatch(/^type[a-zA-Z0-9_-]{1,60}$/);
      expect(new Set(names).size).toBe(names.length);
    }),
    { seed: 1 },
  );
});

test('a name is stable, and no capability can take the name of another', () => {
  expect(nameOf('add')).toBe('type_add');
  expect(nameOf('a.b')).toBe('type-a_b-2e7336dc8eba87ef');
  expect(nameOf('a_b-2e7336dc8eba87ef')).not.toBe(nameOf('a.b'));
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
