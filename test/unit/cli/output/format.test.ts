import { describe, expect, test } from '@jest/globals';
import { bytes, milliseconds, rate } from '../../../../src/cli/output/format.ts';
import { PassThrough } from 'node:stream';
import { Output } from '../../../../src/cli/output/output.ts';

test.each([
  [0, '0 B'],
  [999, '999 B'],
  [1024, '1 KiB'],
  [1536, '1.5 KiB'],
  [1_500_000, '1.4 MiB'],
  [5 * 2 ** 40, '5 TiB'],
])('%p bytes are formatted as %s', (value, text) => expect(bytes(value)).toBe(text));

test('latencies and rates keep their significant digits', () => {
  expect([0.1234, 12.34, 1234].map(milliseconds)).toEqual(['0.12', '12.3', '1,234']);
  expect([0, 0.25, 12, 12.34, 1234.5].map(rate)).toEqual(['0', '0.3', '12', '12.3', '1,235']);
});

test('line breaks and escape codes in a cell cannot break a table or control the terminal', () => {
  const output = new Output(new PassThrough(), false);
  const text = output.table([{ name: 'a\nb\u001b[2Jc' }], [{ head: 'NAME', value: ({ name }) => name }]);
  expect(text).toContain('a b [2Jc');
});

describe('a table', () => {
  const columns = [
    { head: 'NAME', value: ({ name }: { readonly name: string }) => name },
    { head: 'LENGTH', value: ({ name }: { readonly name: string }) => name.length, right: true },
    { head: 'END', value: () => '' },
  ];
  const output = new Output(new PassThrough(), false);

  test('columns stay aligned with wide characters', () => {
    const rows = [{ name: '東京' }, { name: 'a\tb\u001b' }];
    expect(output.table(rows, columns).split('\n')).toEqual([
      'NAME  LENGTH  END',
      '東京       2',
      'a b        4',
    ]);
  });

  test('a table of 50,000 rows can be formatted', () => {
    const rows = Array.from({ length: 50_000 }, (_, index) => ({ name: `task-${index}` }));
    expect(output.table(rows, columns).split('\n')).toHaveLength(rows.length + 1);
  });
});
