import { expect, test } from '@jest/globals';
import { linesIn, pemIn, textIn } from '../../../src/std/text.ts';
import { ENCODINGS } from '../../support/encodings.ts';
import fc from '../../support/fast-check.ts';

test.each(Object.entries(ENCODINGS))('any text in %s is decoded unchanged', (_, encode) => {
  const texts = fc.string({ unit: 'binary' }).filter((text) => !/\0|^\ufeff/.test(text));
  fc.assert(fc.property(texts, (text) => textIn(encode(text)) === text));
});

test.each([
  ['Latin-1', Buffer.from('a\r\nb\rgrößer\n', 'latin1'), /not UTF-8 \(line 3\)/],
  ['Latin-1 after a real U+FFFD', Buffer.from([...Buffer.from('\ufffd\n'), 0xe9]), /not UTF-8 \(line 2\)/],
  ['truncated UTF-8', Buffer.from('a\n€').subarray(0, -1), /not UTF-8 \(line 2\)/],
  ['UTF-16', Buffer.from('\ufeffshards: 4', 'utf16le'), /like UTF-16.*save it as UTF-8/],
  ['UTF-16 without a byte order mark', Buffer.from('shards: 4', 'utf16le'), /like UTF-16.*save it as UTF-8/],
  ['UTF-16 without a NUL byte', Buffer.from('\ufeff你好', 'utf16le'), /not UTF-8 \(line 1\)/],
])('a text in %s is refused with the cause', (_, bytes, cause) => {
  expect(() => textIn(bytes)).toThrow(cause);
});

test('lines end at LF, CRLF and CR, and at no Unicode separator', () => {
  expect(linesIn('a\nb\r\nc\r\rd\u2028e\u0085f')).toEqual(['a', 'b', 'c', '', 'd\u2028e\u0085f']);
});

test('a PEM bundle may have Latin-1 comments, and a byte order mark before each block', () => {
  const bundle = Buffer.concat([Buffer.from('# Autorité\n', 'latin1'), Buffer.from('\ufeff-----BEGIN\r')]);
  expect(pemIn(bundle)).toMatch(/\n-----BEGIN\n$/);
});

test('a PEM file in UTF-16 is refused', () => {
  expect(() => pemIn(Buffer.from('\ufeff-----BEGIN', 'utf16le'))).toThrow('save it as PEM, in UTF-8');
});
