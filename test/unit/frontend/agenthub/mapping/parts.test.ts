import { create } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { bodyOf, partsOf } from '../../../../../src/frontend/agenthub/mapping/parts.ts';
import { PartSchema } from '../../../../../src/wire/gen/compat/a2a_pb.ts';

const BYTES = Uint8Array.of(0xff, 0);
const text = (value: string, more = {}) => create(PartSchema, { part: { case: 'text', value }, ...more });
const data = (value: object) => create(PartSchema, { part: { case: 'data', value: { data: value } } });
const file = (mimeType: string, name = '', value = BYTES) =>
  create(PartSchema, {
    part: { case: 'file', value: { file: { case: 'fileWithBytes', value }, mimeType, name } },
  });

test.each([
  ['a text', [text('é')], 'text/plain'],
  ['an empty text', [text('')], 'text/plain'],
  ['data', [data({ a: [1] })], 'application/json'],
  ['a file', [file('image/png')], 'image/png'],
  ['no parts', [], 'application/json'],
  ['two parts', [text('a'), data({})], 'application/json'],
  ['a part with metadata', [text('a', { metadata: { b: 1 } })], 'application/json'],
  ['data that looks like a message', [data({ '@type': 'a2a.Message' })], 'application/json'],
  ['a named file', [file('image/png', 'a.png')], 'application/json'],
  ['a text file', [file('text/csv', '', Uint8Array.of(65))], 'application/json'],
])('a message with %s is restored from its payload', (_, parts, contentType) => {
  const body = bodyOf(parts);
  expect(body.contentType).toBe(contentType);
  expect(JSON.stringify(partsOf(body))).toBe(JSON.stringify(parts));
});

const DEEP = `${'['.repeat(40)}${']'.repeat(40)}`;

test.each([
  ['a JSON array', 'application/json', '[1]', [data({ value: [1] })]],
  ['JSON null', 'application/json', 'null', [data({ value: null })]],
  ['malformed JSON', 'application/json', '{', [text('{')]],
  ['JSON too deep for a Struct', 'application/json', DEEP, [text(DEEP)]],
  ['a number too large for a Struct', 'application/json', '1e999', [text('1e999')]],
  [
    'an integer that a Struct would round',
    'application/json',
    '9007199254740993',
    [text('9007199254740993')],
  ],
  ['UTF-8 without a type', '', 'a', [text('a')]],
  ['text that is not UTF-8', 'text/plain', BYTES, [file('text/plain')]],
  ['nothing', '', '', []],
])('a native payload of %s becomes parts that any agent can decode', (_, contentType, payload, parts) => {
  expect(
    partsOf({ contentType, payload: typeof payload === 'string' ? Buffer.from(payload) : payload }),
  ).toEqual(parts);
});
