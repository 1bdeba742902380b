import { expect, test } from '@jest/globals';
import { Permissions } from '../../../../src/auth/policy/permissions.ts';
import { Policy } from '../../../../src/auth/policy/policy.ts';
import { ANONYMOUS, loopback, principal } from '../../../../src/auth/policy/principal.ts';
import { checkAgentId } from '../../../../src/core/mailbox-name.ts';
import { ownRequesterOf } from '../../../../src/core/own-requester.ts';

const policy = Policy.read({ rules: [{ who: ['*'], be: ['#caller'] }] }, 'policy');

test('different principals get different valid agent ids without wildcards', () => {
  const parts = [
    '',
    'a',
    'A',
    '*',
    '?',
    '#',
    '%',
    '2A',
    '~1',
    'jwt:',
    '\ud800',
    '\ud801',
    '\ufffd',
    'é'.repeat(125),
  ];
  let names = ['jwt:', 'token:'];
  for (let length = 0; length < 3; length++)
    names = names.flatMap((name) => parts.map((part) => name + part));
  const requesters = new Set(names.map(ownRequesterOf));
  for (const requester of requesters) checkAgentId(requester, 'requester');
  expect([...requesters].filter((requester) => /[*?]/.test(requester))).toEqual([]);
  expect(requesters.size).toBe(new Set(names).size);
});

test.each([
  ['be', 'jwt:%2A', true],
  ['work', 'reply:jwt:%2A#1', true],
  ['be', 'jwt:ann', false],
  ['be', 'token:%2A', false],
  ['be', '#caller', false],
  ['work', 'jwt:%2A', false],
  ['read', 'jwt:%2A', false],
  ['manage', 'dead:jwt:%2A', false],
] as const)('the subject * may %s %s: %s', (verb, resource, expected) => {
  expect(Permissions.of(principal('jwt', '*'), policy).may({ verb, resource })).toBe(expected);
});

test.each([ANONYMOUS, loopback('agent')])('$name has no requester of its own', (shared) => {
  expect(Permissions.of(shared, policy).ownRequester).toBe('');
});

test('#caller is refused as a mailbox', () => {
  expect(() => Policy.read({ rules: [{ who: ['*'], read: ['#caller'] }] }, 'policy')).toThrow('only in be');
});
