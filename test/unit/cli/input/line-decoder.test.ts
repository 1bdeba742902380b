import { expect, test } from '@jest/globals';
import type { Line } from '../../../../src/cli/input/line-decoder.ts';
import { LineDecoder } from '../../../../src/cli/input/line-decoder.ts';
import { ENCODINGS } from '../../../support/encodings.ts';
import { SeededRandom } from '../../../support/random.ts';

function decode(...chunks: readonly Buffer[]): Line[] {
  const decoder = new LineDecoder();
  return [...chunks.flatMap((chunk) => decoder.write(chunk)), ...decoder.end()];
}

const CHARACTERS = ['a', ' ', 'é', '€', '😀', '\u2028', '\u2029', '\u0085', '\uFFFD'];

test.each(Object.entries(ENCODINGS))(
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
  ['UTF-16', Buffer.from('\uFEFFok\n', 'utf16le'), 1, /like UTF-16/],
  ['a line of 17 MiB', Buffer.alloc(17 * 1024 * 1024, 'a'), 1, /longer than 16 MiB/],
])('%s is reported with its line number', (_name, bytes, number, problem) => {
  const reported = decode(bytes).find((line) => line.problem !== undefined);
  expect(reported).toEqual({ number, problem: expect.stringMatching(problem) });
});
