import { expect, test } from '@jest/globals';
import type { Line } from '../../../../src/cli/input/line-decoder.ts';
import { LineDecoder } from '../../../../src/cli/input/line-decoder.ts';
import { SeededRandom } from '../../../support/random.ts';

function decode(...chunks: readonly Buffer[]): Line[] {
  const decoder = new LineDecoder();
  return [...chunks.flatMap((chunk) => decoder.write(chunk)), ...decoder.end()];
}

const ENCODERS: Readonly<Record<string, (text: string) => Buffer>> = {
  'UTF-8': (text) => Buffer.from(text),
  'UTF-8 with a byte order mark': (text) => Buffer.from(`\uFEFF${text}`),
  'UTF-16LE': (text) => Buffer.from(`\uFEFF${text}`, 'utf16le'),
  'UTF-16BE': (text) => Buffer.from(`\uFEFF${text}`, 'utf16le').swap16(),
};

// In UTF-16, U+0A0D and U+010A contain the bytes of CR and LF.
const CHARACTERS = ['a', ' ', 'é', '€', '😀', '\u2028', '\u2029', '\u0085', '\u0a0d', '\u010a', '\uFFFD'];

test.each(Object.entries(ENCODERS))(
  '%s gives the same lines with any line ending and chunk size',
  (_name, encode) => {
    const random = new SeededRandom(28);
    for (let round = 0; round < 200; round++) {
      const lines = Array.from({ length: random.below(5) }, () =>
        Array.from({ length: random.below(4) }, () => CHARACTERS[random.below(CHARACTERS.length)]).join(''),
      );
      lines.push('last');
      const ending = ['\n', '\r\n', '\r'][random.below(3)]!;
      const bytes = encode(lines.join(ending) + (random.chance(0.5) ? ending : ''));
      const size = 1 + random.below(7);
      const chunks = Array.from({ length: Math.ceil(bytes.length / size) }, (_, at) =>
        bytes.subarray(at * size, (at + 1) * size),
      );
      expect(decode(...chunks)).toEqual(lines.map((text, index) => ({ number: index + 1, text })));
    }
  },
);

test('the byte order marks of concatenated files are dropped', () => {
  expect(decode(Buffer.from('\uFEFFa\n\uFEFFb\n'))).toMatchObject([{ text: 'a' }, { text: 'b' }]);
});

test('a line that ends with CR is complete before the next byte arrives', () => {
  expect(new LineDecoder().write(Buffer.from('a\r'))).toEqual([{ number: 1, text: 'a' }]);
});

test.each([
  ['Latin-1', Buffer.from('ok\nCaf\u00e9\n', 'latin1'), 2, /not valid UTF-8/],
  ['truncated UTF-8', Buffer.from('ok\n€').subarray(0, -1), 2, /not valid UTF-8/],
  ['UTF-16 without a byte order mark', Buffer.from('ok\n', 'utf16le'), 1, /NUL/],
  ['truncated UTF-16', Buffer.from('\uFEFFok\nno', 'utf16le').subarray(0, -1), 2, /middle of a UTF-16/],
  ['a lone surrogate', Buffer.from('\uFEFFok\n\ud83d\n', 'utf16le'), 2, /not valid UTF-16/],
  ['UTF-32', Buffer.of(0xff, 0xfe, 0, 0, 0x61, 0, 0, 0), 1, /UTF-32/],
  ['a line of 17 MiB', Buffer.alloc(17 * 1024 * 1024, 'a'), 1, /longer than 16 MiB/],
])('%s is reported with its line number', (_name, bytes, number, problem) => {
  const reported = decode(bytes).find((line) => line.problem !== undefined);
  expect(reported).toEqual({ number, problem: expect.stringMatching(problem) });
});
