import { Readable } from 'node:stream';
import { expect, test } from '@jest/globals';
import { readPayload } from '../../../../src/cli/input/payload-input.ts';

const TEXT = '\r\n"Café"\n';
const MARKED = Buffer.from(`\uFEFF${TEXT}`);
const UTF_16 = Buffer.from(`\uFEFF${TEXT}`, 'utf16le');
const LATIN_1 = Buffer.from(TEXT, 'latin1');
const PNG = Buffer.from('89504e470d0a1a0a0000000d', 'hex');

const read = (bytes: Buffer, type: string | undefined) =>
  readPayload({ stdin: Readable.from([bytes]) }, undefined, type);

test.each([
  'text/plain',
  'Text/Plain; charset=UTF-8',
  'application/json',
  'application/ld+json',
  'application/x-ndjson',
])('a payload of type %s loses its byte order mark, and is refused unless it is UTF-8', async (type) => {
  for (const bytes of [Buffer.from(TEXT), MARKED]) expect(await read(bytes, type)).toEqual(Buffer.from(TEXT));
  await expect(read(LATIN_1, type)).rejects.toThrow(/^standard input was not published: .*line 2/);
  for (const bytes of [UTF_16, Buffer.from('Menu', 'utf16le')])
    await expect(read(bytes, type)).rejects.toThrow(/like UTF-16.*save it as UTF-8/);
});

test.each([undefined, 'application/octet-stream', 'text/plain; charset=utf-16', 'text/csv', 'image/png'])(
  'a payload of type %s stays unchanged',
  async (type) => {
    for (const bytes of [MARKED, UTF_16, LATIN_1, PNG, Buffer.of()])
      expect(await read(bytes, type)).toEqual(bytes);
  },
);

test.each([
  ['application/json', "{'a': 1}", 'it is not JSON'],
  ['application/json', '{"a": 1}\n{"a": 2}', 'it is not JSON'],
  ['application/ld+json; charset=utf-8', '', 'it is not JSON'],
  ['application/x-ndjson', '{"a": 1}\n\n{“a”: 2}', 'line 3 is not JSON'],
])('a payload of type %s is refused if it is %j', async (type, text, problem) => {
  await expect(read(Buffer.from(text), type)).rejects.toThrow(`standard input was not published: ${problem}`);
});
