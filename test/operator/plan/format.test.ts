import { describe, expect, test } from '@jest/globals';
import { formatNumber, formatTime, formatList, parseTime } from '../../../operator/plan/format.ts';
import { START } from './support.ts';

describe('RFC 3339 times', () => {
  test('are formatted in whole seconds', () => {
    expect(formatTime(START + 61_999)).toBe('2026-01-01T00:01:01Z');
  });

  test('are parsed with microseconds and a time zone, and are undefined if invalid', () => {
    expect(parseTime('2026-01-01T01:00:00.123456+01:00')).toBe(START + 123);
    expect(parseTime('yesterday')).toBeUndefined();
    expect(parseTime(undefined)).toBeUndefined();
  });
});

test('numbers and lists are formatted for messages', () => {
  expect([0.44, 12.6, 1234.5, 1_234_567].map(formatNumber)).toEqual(['0.4', '13', '1,235', '1,234,567']);
  expect([[], ['a'], ['a', 'b'], ['a', 'b', 'c']].map(formatList)).toEqual([
    '',
    'a',
    'a and b',
    'a, b and c',
  ]);
});
