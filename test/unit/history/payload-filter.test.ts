import { expect, test } from '@jest/globals';
import { qualified } from '../../../src/core/namespace.ts';
import { payloadFilter } from '../../../src/history/payload-filter.ts';

test.each([
  ['type:payroll-eu', false],
  [qualified('acme', 'type:payroll-eu'), false],
  ['type:hr', false],
  ['type:hr~3', false],
  ['type:hr-2', true],
  ['payroll-eu', true],
])('with type:payroll-* and type:hr omitted, storing the payloads of %j is %s', (mailbox, stores) => {
  expect(payloadFilter(['type:payroll-*', 'type:hr'])(mailbox)).toBe(stores);
});

test('without patterns, all payloads are stored', () => {
  expect(payloadFilter(undefined)('type:payroll-eu')).toBe(true);
});
