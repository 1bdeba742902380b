import { expect, test } from '@jest/globals';
import { scanGroups } from '../../../../../src/broker/queries/dead-letters/group-scan.ts';
import { DeadLetterIndex } from '../../../../../src/broker/owner/tasks/dead-letter-index.ts';
import { errorPattern } from '../../../../../src/core/dead-letter-group.ts';
import { sourceMailbox } from '../../../../../src/core/mailbox-name.ts';
import { Outcome, ShardState } from '../../../../../src/core/shard/state.ts';
import { Kind } from '../../../../../src/core/shard/task-table.ts';
import type { Sliced } from '../../../../../src/std/slices.ts';
import fc from '../../../../support/fast-check.ts';
import { StateFeeder } from '../../../../support/fixtures/shard.ts';

const ALL = { namespace: '', request: '' };

function run<T>(computation: Sliced<T>): T {
  for (;;) {
    const next = computation.next();
    if (next.done) return next.value;
  }
}

/** The groups of a state, computed without an index. */
function expectedGroups({ deadLetters, mailboxes, tasks }: ShardState): object[] {
  const letters = [...deadLetters]
    .filter(([slot]) => tasks.kind[slot] === Kind.task)
    .map(([slot, info]) => ({ ...info, mailbox: sourceMailbox(mailboxes.name(tasks.mailbox[slot]!)) }))
    .sort((a, b) => a.at - b.at);
  const groups = Map.groupBy(letters, (one) => `${one.mailbox} ${one.reason} ${errorPattern(one.error)}`);
  return [...groups.values()].map((same) => {
    const { at: lastAt, ...newest } = same.at(-1)!;
    return { ...newest, count: same.length, firstAt: same[0]!.at, lastAt };
  });
}

test('the groups follow the dead letters as they are added, replayed and deleted', () => {
  const step = fc.record({
    action: fc.constantFrom('fail', 'fail', 'fail', 'keep', 'replay', 'delete', 'read'),
    mailbox: fc.constantFrom('a', 'b'),
    reason: fc.constantFrom('attempts', 'rejected'),
    error: fc.constantFrom('down', 'status 500', 'status 503'),
    pick: fc.nat(50),
  });
  fc.assert(
    fc.property(fc.array(step, { size: 'medium' }), (steps) => {
      const state = new ShardState(1, 1024);
      const feeder = new StateFeeder(state);
      const index = new DeadLetterIndex(state);
      const check = (): void => {
        const groups = run(scanGroups([index], ALL, 100)).groups.map(({ key: _key, ...group }) => group);
        expect(new Set(groups)).toEqual(new Set(expectedGroups(state)));
      };
      for (const [number, { action, mailbox, reason, error, pick }] of steps.entries()) {
        // Imported dead letters do not arrive in the order of their times.
        const info = { reason, error, at: pick * 1000 + number };
        const slot = [...state.deadLetters.keys()][pick % state.deadLetters.size];
        if (action === 'fail') state.deadLetter(feeder.task({ mailbox }), 1, info, true);
        else if (action === 'keep')
          state.markDead(feeder.task({ mailbox: 'dead:reply:a', kind: Kind.result }), info);
        else if (action === 'read' || slot === undefined) check();
        else if (action === 'replay' && !state.isKept(slot)) state.redrive(slot, 0);
        else state.finish(slot, Outcome.cancelled);
      }
      check();
    }),
  );
});

test('a scan in several slices returns the largest groups, and counts the others', () => {
  const state = new ShardState(1);
  const feeder = new StateFeeder(state);
  const mailboxes = [...Array.from({ length: 5000 }, (_, at) => `m${at}`), 'm4000', 'm7', 'm4000'];
  for (const slot of feeder.record(...mailboxes.map((mailbox) => ({ mailbox }))))
    state.deadLetter(slot, 1, { reason: 'attempts', error: 'x'.repeat(2000), at: 1 }, true);
  expect(run(scanGroups([new DeadLetterIndex(state)], ALL, 2))).toMatchObject({
    groups: [
      { mailbox: 'm4000', count: 3, error: `${'x'.repeat(1000)}…` },
      { mailbox: 'm7', count: 2 },
    ],
    total: 5003,
    omittedGroups: 4998,
  });
});
