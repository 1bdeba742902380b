import { expect, test } from '@jest/globals';
import { Rank, RUNNING } from '../../../src/core/cost/claimant.ts';
import { SharedLimit, type UsageReport } from '../../../src/core/shared-limit.ts';

/** A limit of 100 per second. The returned function reports for a member, and returns the credit. */
function limitOf100() {
  const limit = new SharedLimit();
  let number = 0;
  return (member: string, fields: Partial<UsageReport>, now = 0, mayGrant = true): number => {
    const defaults = { epoch: 1, number: ++number, max: 100, perMs: 1000, held: 0, needs: 0, wants: 0 };
    return limit.report({ member, ...defaults, ...fields }, now, mayGrant).credit;
  };
}

test('credit of a shared limit counts as held until the next report of its member', () => {
  const report = limitOf100();
  expect(report('a', { needs: 10, wants: 500 })).toBe(100);
  expect(report('b', { needs: 10, wants: 10 })).toBe(0);
  report('a', { held: 90 });
  expect(report('b', { needs: 10, wants: 10 })).toBe(10);
});

test('a member that needs much of a shared limit is not overtaken by members that need little', () => {
  const report = limitOf100();
  report('small', { held: 50 });
  expect(report('large', { needs: 80 })).toBe(0);
  expect(report('small', { held: 50, needs: 1 })).toBe(0);
  expect(report('small', { held: 20, needs: 1 })).toBe(0);
  expect(report('large', { needs: 80 })).toBe(80);
});

test('a member with a lower number for a shared limit is not starved by members with a higher one', () => {
  const report = limitOf100();
  report('high', { held: 70 });
  expect(report('low', { max: 50, needs: 10 })).toBe(0);
  expect(report('high', { held: 40, needs: 10 })).toBe(0);
  expect([report('low', { max: 50, needs: 10 }), report('high', { held: 40, needs: 10 })]).toEqual([10, 10]);
});

test('a task that costs more than a shared limit gets credit when nothing else counts', () => {
  const report = limitOf100();
  report('a', { held: 1 });
  expect(report('b', { needs: 300 })).toBe(0);
  report('a', { held: 0 });
  expect([report('b', { needs: 300 }), report('a', { needs: 1 })]).toEqual([300, 0]);
});

test.each([[{ number: 1, epoch: 2 }], [{ number: 9, epoch: 1 }]])(
  'a report that was overtaken does not free a shared limit: %j',
  (late) => {
    const report = limitOf100();
    report('a', { held: 100, number: 2, epoch: 2 });
    report('a', { held: 0, ...late });
    expect(report('b', { needs: 1 })).toBe(0);
  },
);

test('the usage of a silent member counts until its last credit and one period have passed', () => {
  const report = limitOf100();
  report('a', { needs: 100 });
  expect([report('b', { needs: 1 }, 3999), report('b', { needs: 1 }, 5000)]).toEqual([0, 1]);
});

test('a shared limit grants nothing while the credit of its members is unknown', () => {
  const report = limitOf100();
  expect([report('a', { needs: 1 }, 0, false), report('a', { needs: 1 })]).toEqual([0, 1]);
});

test('a repeated report does not free the credit that was granted for it', () => {
  const report = limitOf100();
  const repeated = { needs: 100, number: 1 };
  expect([report('a', repeated), report('b', { needs: 1 }), report('a', repeated)]).toEqual([100, 0, 0]);
  expect(report('b', { needs: 1 })).toBe(0);
});

test('a late report of a former owner gets no credit after the new owner has become idle', () => {
  const report = limitOf100();
  report('a', { held: 0, epoch: 2 });
  expect([report('a', { needs: 100, epoch: 1 }), report('b', { needs: 100 })]).toEqual([0, 100]);
});

test.each([
  ['a sub-task', { rank: Rank.child, priority: 2 }, 1000, true],
  ['a less urgent sub-task', { rank: Rank.child, priority: 1 }, 1000, false],
  ['a less urgent sub-task, without a period', { rank: Rank.child, priority: 1 }, 0, true],
  ['a step', RUNNING, 1000, true],
  ['a more urgent root', { rank: Rank.root, priority: 4 }, 1000, false],
])('whether a waiting root is overtaken by %s', (_, claimant, perMs, overtakes) => {
  const report = limitOf100();
  report('busy', { perMs, held: 50 });
  report('root', { perMs, needs: 60, claimant: { rank: Rank.root, priority: 2 } });
  expect(report('later', { perMs, needs: 10, claimant })).toBe(overtakes ? 10 : 0);
});

test('what waiting handlers have yielded of a shared limit counts only against roots', () => {
  const report = limitOf100();
  report('parents', { held: 100, yielded: 70 });
  expect(report('root', { needs: 1 })).toBe(0);
  expect(report('step', { needs: 10, wants: 500, claimant: RUNNING })).toBe(35);
});
