import { describe, expect, test } from '@jest/globals';
import { ThrottleWarningLog, throttleWarnings } from '../../../src/broker/admin/throttle-warnings.ts';
import { formatLimit, parseThrottle } from '../../../src/config/throttle.ts';
import { NO_RULES } from '../../../src/core/placement/pools.ts';
import { SplitCapabilities } from '../../../src/core/placement/split-capabilities.ts';
import { sharedName, Throttles } from '../../../src/core/throttles.ts';
import { silent } from '../../../src/std/logger.ts';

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

describe('warnings about limits that count per partition', () => {
  const rules = {
    ...NO_RULES,
    rules: [
      { pool: 'default', taskTypes: 'ocr' },
      { pool: 'default', taskTypes: 'ocr-small-*', spread: 1 },
      { pool: 'default', taskTypes: 'ocr*', spread: 16 },
      { pool: 'default', agents: '*' },
    ],
  };

  test.each([
    ['type:ocr-large=5', true],
    ['type:ocr*=60/1m', true],
    ['*-large=900 cost/1m', true],
    ['*=5', true],
    ['type:ocr=5', false],
    ['type:ocr-small-?=5', false],
    ['type:draw*=5', false],
    ['ocr*=5', false],
    ['type:ocr*=0', false],
    ['type:ocr*=5 shared ocr', false],
  ])('%s: %s', (text, warns) => {
    expect(throttleWarnings([parseThrottle(text)!], new SplitCapabilities(rules))).toHaveLength(
      Number(warns),
    );
  });

  test('each is logged once, with its namespace, and again if it returns', () => {
    const logged: string[] = [];
    const log = new ThrottleWarningLog({ ...silent, warn: (_, text) => logged.push(text) });
    const own = { throttles: [parseThrottle('type:ocr-large=5')!], paused: [] };
    const { all } = new Throttles([], new Map([['acme', own]]));
    for (const each of [NO_RULES, rules, rules, NO_RULES, rules]) log.update(all, each);
    expect(logged).toEqual(Array(2).fill(expect.stringContaining('type:ocr-large=5 in namespace acme')));
  });
});
