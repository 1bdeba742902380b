import { expect, test } from '@jest/globals';
import { parseExactly } from '../../../src/std/exact-json.ts';
import fc from '../../support/fast-check.ts';

test.each([
  '9007199254740993',
  '[-1234567890123456789,{"a":18446744073709551615}]',
  '[0.12345678901234567890123,1234567890.1234567891e-5]',
  '[1e400,-1.5E-400]',
  String.raw`["\"",9007199254740993,"\\",9007199254740993,"9007199254740993"]`,
  '{"__proto__":9007199254740993}',
])('%s is written as it was read', (json) => {
  expect(JSON.stringify(parseExactly(json))).toBe(json);
});

test('numbers that a double holds are plain numbers', () => {
  fc.assert(fc.property(fc.json(), (json) => void expect(parseExactly(json)).toEqual(JSON.parse(json))));
});
