import { describe, expect, test } from '@jest/globals';
import { qualified } from '../../../../../src/core/namespace.ts';
import { Flag } from '../../../../../src/core/shard/task-table.ts';
import { MaintenanceFixture, NEVER, RETENTION } from '../../../../support/fixtures/maintenance-fixture.ts';

const UNSET = { ...RETENTION, deadPerMailbox: undefined, resultsPerMailbox: undefined };

/** Publishes tasks with the ids 0, 1 and so on, and dead-letters them. */
function failTasks(shard: MaintenanceFixture, count: number): void {
  shard.publish(...Array.from({ length: count }, (_, id) => ({ id: `${id}` })));
  for (const slot of shard.tasks.values())
    shard.owner.tasks.expiry.expire(slot, 'deadline', 'too late', shard.clock.now());
  shard.clock.advance(100);
}

test('without a limit, dead letters stay although room is short', () => {
  const shard = new MaintenanceFixture(NEVER, 0, UNSET);
  failTasks(shard, 10_005);
  shard.nearLimit = 'data.maxBytes';
  shard.maintain(2);
  expect([shard.tasks.size, shard.warnings]).toEqual([10_005, []]);
});

describe('lost work', () => {
  test('is logged at once and then once a minute, with the mailbox, the limit and the remedy', () => {
    const shard = new MaintenanceFixture(NEVER);
    const busy = `reply:${qualified('acme', 'busy')}`;
    for (let count = 0; count < 3; count++) shard.result('reply:asker');
    shard.maintain();
    for (const mailbox of ['reply:asker', busy, busy, busy, busy]) shard.result(mailbox);
    shard.maintain(50);
    expect(shard.warnings).toEqual([
      {
        namespace: 'default',
        mailbox: 'reply:asker',
        limit: 'retention.resultsPerMailbox',
        deleted: 1,
        deletedElsewhere: 0,
        message:
          'a limit has deleted unread results; read the results, or publish without a requester, or raise retention.resultsPerMailbox',
      },
    ]);
    shard.maintain(80);
    expect(shard.warnings.slice(1)).toMatchObject([
      { namespace: 'acme', mailbox: 'reply:busy', deleted: 2, deletedElsewhere: 1 },
    ]);
    expect(shard.lostWork).toEqual({ 'retention.resultsPerMailbox': 4 });
  });

  test('includes an expired dead letter, but not an expired kept result', () => {
    const shard = new MaintenanceFixture(NEVER);
    shard.publish({ id: 'kept', requester: 'asker', keepResult: true }, { id: 'dead' });
    shard.cancel('kept');
    shard.deadLetter('dead');
    shard.clock.advance(RETENTION.deadLetterMs);
    shard.maintain();
    expect(shard.discarded).toMatchObject({ 'retention.deadLetterMs': 1, 'retention.resultMs': 1 });
    expect(shard.lostWork).toEqual({ 'retention.deadLetterMs': 1 });
  });

  test('includes an expired copy of a broadcast, which leaves no dead letter', () => {
    const shard = new MaintenanceFixture(NEVER);
    shard.publish({ id: 'copy' });
    shard.owner.state.tasks.flags[shard.tasks.get('copy')!] |= Flag.once;
    shard.clock.advance(RETENTION.taskMs);
    shard.maintain();
    expect([shard.tasks.size, shard.lostWork]).toEqual([0, { 'retention.taskMs': 1 }]);
  });

  test('includes an evicted reply address, which a replay does not count again', () => {
    const shard = new MaintenanceFixture(NEVER);
    shard.publish(...Array.from({ length: 16_386 }, (_, id) => ({ id: `${id}`, requester: 'asker' })));
    for (const slot of shard.tasks.values()) shard.owner.tasks.replies.delivered(slot, shard.clock.now());
    shard.clock.advance(100);
    shard.restart();
    expect(shard.lostWork).toEqual({ pendingReplies: 2 });
    expect(shard.warnings).toMatchObject([{ mailbox: 'planner', limit: 'pendingReplies', deleted: 2 }]);
  });
});
