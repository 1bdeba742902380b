import { expect, test } from '@jest/globals';
import { formatLimit } from '../../../src/config/throttle.ts';
import { qualified } from '../../../src/core/namespace.ts';
import { sharedName, Throttles } from '../../../src/core/throttles.ts';

const throttles = new Throttles(
  [
    { mailboxes: 'type:*', max: 50, perMs: 0 },
    { mailboxes: 'type:gpt-*', max: 5, perMs: 0 },
    { mailboxes: 'type:gpt-*', max: 60, perMs: 60_000 },
    { mailboxes: 'billing', max: 0, perMs: 0 },
  ],
  new Map([
    ['blue', { paused: ['type:ocr', 'planner'], throttles: [{ mailboxes: 'type:*', max: 7, perMs: 0 }] }],
  ]),
);

test.each([
  ['type:ocr', ['50']],
  ['type:gpt-4', ['50', '5', '60/1m']],
  ['type:gpt-4~3', ['50', '5', '60/1m']],
  ['billing', ['0']],
  ['blue\u001fbilling', ['0']],
  ['type:blue\u001fchat', ['50', '7']],
  ['planner', undefined],
  ['billing~2', undefined],
  ['reply:billing', undefined],
  ['reply:blue\u001fplanner', undefined],
])('%j has the matching limits of the configuration and of its own namespace', (mailbox, limits) => {
  expect(throttles.of(mailbox)?.limits.map(formatLimit)).toEqual(limits);
});

test.each([
  ['type:blue\u001focr~3', true],
  ['blue\u001fplanner', true],
  ['type:blue\u001fchat', false],
  ['type:ocr', false],
])('a pause covers %j only if it names the mailbox in its namespace: %j', (mailbox, paused) => {
  expect(throttles.of(mailbox)?.paused).toBe(paused);
});

test('a shared limit that is set at run time is not shared with other namespaces', () => {
  const own = { paused: [], throttles: [{ mailboxes: '*', max: 5, perMs: 0, shared: 'gpu' }] };
  const all = new Throttles([], new Map(['red', 'blue'].map((namespace) => [namespace, own])));
  const [a, b, other] = ['red\u001fa', 'red\u001fb', 'blue\u001fa'].map((name) =>
    sharedName(all.of(name)!.limits[0]!),
  );
  expect([a === b, a === other]).toEqual([true, false]);
});

test('the partitions of a capability share each limit that has no name, within their namespace', () => {
  const all = new Throttles([{ mailboxes: 'type:*', max: 5, perMs: 0 }]);
  const nameOf = (mailbox: string, isSplit?: boolean): string =>
    sharedName(all.of(mailbox, isSplit)!.limits[0]!);
  const names = [
    nameOf('type:ocr~0'),
    nameOf('type:ocr~1'),
    nameOf('type:ocr', true),
    nameOf('type:sum~0'),
    nameOf(qualified('red', 'type:ocr~0')),
  ];
  expect(names.map((name) => names.indexOf(name))).toEqual([0, 0, 0, 3, 4]);
  expect(all.of('type:ocr')!.limits[0]!.shared).toBeUndefined();
});
