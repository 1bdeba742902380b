import { expect, test } from '@jest/globals';
import { checkGroupKey, errorPattern, groupKey } from '../../../src/core/dead-letter-group.ts';

test.each([
  ['', ''],
  ['no such model', 'no such model'],
  ['timed out after 30012 ms', 'timed out after # ms'],
  ['took 1.5s for 12,000 tokens.', 'took #s for # tokens.'],
  ['connect ECONNREFUSED 10.0.3.17:5432', 'connect ECONNREFUSED #:#'],
  ['order-17 is unknown', 'order-# is unknown'],
  ['no user 3F2504E0-4F89-11D3-9A0C-0305E82C3301', 'no user #'],
  ['no user abcdefab-abcd-abcd-abcd-abcdefabcdef!', 'no user #!'],
  ['request req_8f3a9c2b77e1 failed', 'request req_# failed'],
  ['commits a56763e, 1234567 and deadbeef', 'commits #, # and #'],
  ['fault at 0xFF', 'fault at #'],
  ['the facade was defaced in a decade', 'the facade was defaced in a decade'],
  ['  bad input \r\n  at parse (a.ts:1)', 'bad input'],
  ['Größe 12 überschritten', 'Größe # überschritten'],
])('the pattern of the error %j is %j', (error, pattern) => {
  expect(errorPattern(error)).toBe(pattern);
});

test('long errors have the same pattern whatever the length of their numbers', () => {
  const rest = ' is wrong'.repeat(500);
  expect(errorPattern(`1${rest}`)).toBe(errorPattern(`123456789${rest}`));
  expect(errorPattern(rest)).toHaveLength(200);
});

test('the key of a group is valid, and depends on the mailbox, the reason and the pattern', () => {
  const keys = [
    groupKey('a', 'attempts', 'x'),
    groupKey('b', 'attempts', 'x'),
    groupKey('a', 'rejected', 'x'),
    groupKey('a', 'attempts', 'y'),
  ];
  expect(new Set(keys).size).toBe(4);
  for (const key of keys) expect(() => checkGroupKey(key)).not.toThrow();
});
