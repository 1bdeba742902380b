import { expect, test } from '@jest/globals';
import { formatLimit, parseLimit } from '../../../src/config/throttle.ts';

test.each([
  ['1000 cost', { max: 1000, perMs: 0, countsCost: true }, '1000 cost'],
  ['2000000cost / m', { max: 2_000_000, perMs: 60_000, countsCost: true }, '2000000 cost/1m'],
  ['90_000 cost/1m', { max: 90_000, perMs: 60_000, countsCost: true }, '90000 cost/1m'],
  ['5 per  key', { max: 5, perMs: 0, isPerKey: true }, '5 per key'],
  [
    '9 cost/m per key shared a',
    { max: 9, perMs: 60_000, countsCost: true, isPerKey: true, shared: 'a' },
    '9 cost/1m per key shared a',
  ],
  ['5  shared gpu', { max: 5, perMs: 0, shared: 'gpu' }, '5 shared gpu'],
  [
    '9 cost/1s shared a.b-c',
    { max: 9, perMs: 1000, countsCost: true, shared: 'a.b-c' },
    '9 cost/1s shared a.b-c',
  ],
])('the limit "%s" is accepted, and formatted in its shortest form', (text, limit, shortest) => {
  expect(parseLimit(text)).toEqual(limit);
  expect(formatLimit(parseLimit(text)!)).toBe(shortest);
  expect(parseLimit(shortest)).toEqual(limit);
});

test.each([
  'cost',
  '5 tokens/1m',
  '5/1m cost',
  '0 cost/1m',
  '200000/1m',
  '0 per key',
  '500 cost per key',
  '5 per customer',
  '5 shared',
  '5/1m shared a b',
  '5 shared a/b',
])('the limit "%s" is not accepted', (text) => expect(parseLimit(text)).toBeUndefined());
