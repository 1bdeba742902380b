import { describe, expect, test } from '@jest/globals';
import type { Owner } from '../../../../../src/broker/owner/owner.ts';
import { mailboxTotals } from '../../../../../src/broker/queries/mailboxes/totals.ts';
import { qualified, WEBHOOKS_NAMESPACE } from '../../../../../src/core/namespace.ts';
import { State } from '../../../../../src/core/shard/task-table.ts';
import {
  DAY,
  EAGER,
  MaintenanceFixture,
  NEVER,
  RETENTION,
} from '../../../../support/fixtures/maintenance-fixture.ts';

describe('retention', () => {
  test('an unclaimed task is dead-lettered after taskMs, and deleted after deadLetterMs', () => {
    const shard = new MaintenanceFixture(NEVER);
    shard.publish({ id: 'a' });
    shard.clock.advance(RETENTION.taskMs - 200);
    shard.maintain();
    expect(shard.orders('planner')).toHaveLength(1);
    shard.maintain(2);
    const slot = shard.tasks.get('a')!;
    expect([shard.orders('planner'), shard.owner.state.tasks.state[slot]]).toEqual([[], State.dead]);
    expect(shard.owner.state.deadLetters.get(slot)?.reason).toBe('retention');
    shard.clock.advance(RETENTION.deadLetterMs);
    shard.maintain();
    expect(shard.tasks.size).toBe(0);
    expect(shard.discarded).toEqual({ 'retention.deadLetterMs': 1 });
  });

  test.each([
    ['is released', (owner: Owner, slot: number, now: number) => owner.tasks.transitions.requeue(slot, now)],
    [
      'loses its worker to another task',
      (owner: Owner, slot: number, now: number) =>
        owner.tasks.attempts.workerLost(slot, { shard: 1, order: 0 }, now),
    ],
  ])('taskMs starts again for a task that %s', (_, comeBack) => {
    const shard = new MaintenanceFixture(NEVER);
    shard.publish({ id: 'a' });
    const slot = shard.tasks.get('a')!;
    const { state } = shard.owner;
    const { logWriter } = shard.owner.log;
    logWriter.record.lease('00000000000000a1', state.tasks.order[slot]!, state.tasks.tag[slot]!, slot, false);
    logWriter.touch();
    shard.clock.advance(2 * RETENTION.taskMs);
    comeBack(shard.owner, slot, shard.clock.now());
    shard.maintain(2);
    shard.clock.advance(RETENTION.taskMs - 5000);
    shard.maintain();
    expect(state.tasks.state[slot]).toBe(State.queued);
    shard.maintain(5);
    expect(state.deadLetters.get(slot)?.reason).toBe('retention');
  });

  test('an unclaimed result is deleted after resultMs', () => {
    const shard = new MaintenanceFixture(NEVER);
    shard.result('reply:asker');
    shard.clock.advance(RETENTION.resultMs - 200);
    shard.maintain();
    expect(shard.orders('reply:asker')).toHaveLength(1);
    shard.maintain(2);
    expect(shard.orders('reply:asker')).toEqual([]);
    expect(shard.discarded).toEqual({ 'retention.resultMs': 1 });
  });

  test('a kept result is deleted after resultMs, and its id stays known', async () => {
    const shard = new MaintenanceFixture(EAGER);
    const kept = (): number => shard.orders('dead:reply:planner').length;
    shard.publish({ id: 'a', requester: 'asker', keepResult: true });
    shard.cancel('a');
    for (const done of shard.forwarding) done();
    // A kept result counts neither as reclaimable space nor as a backlog.
    expect(shard.owner.state.resultBytes).toBe(0);
    expect(
      await mailboxTotals([shard.owner], { now: () => shard.clock.now(), soon: queueMicrotask }),
    ).toMatchObject({
      queued: 0,
      deadLetters: 0,
      unserved: 0,
    });
    shard.maintain(10);
    shard.restart();
    shard.clock.advance(RETENTION.resultMs - 15_000);
    shard.maintain();
    expect(kept()).toBe(1);
    shard.clock.advance(15_000);
    shard.maintain();
    expect([kept(), shard.owner.state.resultBytes]).toEqual([0, 0]);
    expect(shard.discarded).toEqual({ 'retention.resultMs': 1 });
    shard.publish({ id: 'a' });
    expect(shard.tasks.size).toBe(0);
  });

  test('the failure of a sub-task outlives its displaced dead letter, until resultMs after its end', () => {
    const shard = new MaintenanceFixture(EAGER);
    const kept = (): number => shard.orders('dead:reply:planner').length;
    const keeps = { requester: 'asker', keepResult: true };
    const parent = {
      mailbox: 'lead',
      id: 'root',
      detached: false,
      rootMailbox: 'lead',
      rootId: 'root',
      depth: 1,
    };
    shard.publish({ id: 'sub', ...keeps, parent }, { id: 'plain', ...keeps }, { id: 'c' }, { id: 'd' });
    for (const id of ['sub', 'plain', 'c', 'd']) shard.deadLetter(id);
    for (const done of shard.forwarding) done();
    shard.clock.advance(RETENTION.resultMs - 15_000);
    shard.maintain(10);
    shard.restart();
    expect([shard.orders('dead:planner').length, kept()]).toEqual([2, 1]);
    shard.maintain(10);
    expect(kept()).toBe(0);
  });

  describe('the kept results of sub-tasks', () => {
    const keeps = { requester: 'asker', keepResult: true };
    const parent = { mailbox: 'lead', id: 'root', rootMailbox: 'lead', rootId: 'root', depth: 1 };

    /** A shard with the kept results of a needed sub-task, of another sub-task, and of these plain tasks. */
    function withResults(...plain: string[]): MaintenanceFixture {
      const shard = new MaintenanceFixture(EAGER);
      shard.needed.add('needed');
      const subtasks = ['needed', 'other'].map((id) => ({ id, ...keeps, parent }));
      shard.publish(...subtasks, ...plain.map((id) => ({ id, ...keeps })));
      shard.cancel('needed', 'other', ...plain);
      for (const done of shard.forwarding) done();
      return shard;
    }

    test('outlast resultMs and a restart, until the root no longer needs them', () => {
      const shard = withResults();
      shard.maintain(5);
      shard.restart();
      shard.clock.advance(RETENTION.resultMs);
      shard.maintain(2);
      expect([...shard.tasks.keys()]).toEqual(['needed']);
      shard.needed.clear();
      shard.maintain(62);
      expect([shard.tasks.size, shard.discarded]).toEqual([0, { 'retention.resultMs': 2 }]);
    });

    test('stay for an hour after a restore, in which their roots may not have arrived yet', () => {
      const shard = new MaintenanceFixture(EAGER);
      shard.clock.advance(2 * RETENTION.resultMs);
      shard.moveIn(withResults(), 'needed');
      shard.maintain(3);
      expect([...shard.tasks.keys()]).toEqual(['needed']);
      shard.clock.advance(DAY / 24);
      shard.maintain(3);
      expect(shard.tasks.size).toBe(0);
    });

    test('may exceed resultsPerMailbox while they are needed, and displace no newer result', () => {
      const shard = withResults('a', 'b');
      shard.maintain(3);
      expect([...shard.tasks.keys()]).toEqual(['needed', 'a', 'b']);
    });

    test('are deleted early if a limit is near, unlike those of other tasks', () => {
      const shard = withResults();
      shard.publish({ id: 'plain', to: 'other', ...keeps });
      shard.cancel('plain');
      shard.maintain(3);
      expect(shard.tasks.size).toBe(3);
      shard.nearLimit = 'data.maxBytes';
      shard.maintain(2);
      expect([[...shard.tasks.keys()], shard.discarded]).toEqual([
        ['needed', 'plain'],
        { 'data.maxBytes': 1 },
      ]);
    });

    test('include the failure of a needed sub-task whose dead letter has expired', () => {
      const shard = new MaintenanceFixture(EAGER);
      shard.needed.add('needed');
      shard.publish({ id: 'needed', ...keeps, parent });
      shard.deadLetter('needed');
      shard.clock.advance(RETENTION.deadLetterMs);
      shard.maintain(5);
      expect([shard.orders('dead:planner').length, shard.orders('dead:reply:planner').length]).toEqual([
        0, 1,
      ]);
    });
  });

  test('the retention of a delayed or redriven task starts when it becomes deliverable', () => {
    const shard = new MaintenanceFixture(NEVER);
    const notBeforeMs = shard.clock.now() + 2 * RETENTION.taskMs;
    shard.publish({ id: 'delayed', notBeforeMs }, { id: 'died' });
    shard.clock.advance(RETENTION.taskMs);
    shard.maintain();
    expect(shard.orders('dead:planner')).toHaveLength(1);
    shard.clock.advance(RETENTION.taskMs);
    shard.owner.tasks.repairs.redrive(shard.tasks.get('died')!);
    shard.clock.advance(RETENTION.taskMs - DAY);
    shard.maintain();
    expect(shard.orders('planner')).toHaveLength(2);
    shard.clock.advance(DAY);
    shard.maintain();
    expect(shard.orders('dead:planner')).toHaveLength(2);
  });

  test('the oldest results beyond resultsPerMailbox are deleted, in that mailbox only', () => {
    const shard = new MaintenanceFixture(NEVER);
    // Reuse a slot, so that slot order differs from age.
    for (const mailbox of ['reply:asker', 'reply:other', 'reply:asker']) shard.result(mailbox);
    shard.owner.tasks.repairs.purge([...shard.owner.state.tasks.slots()][0]!, shard.clock.now());
    shard.clock.advance(100);
    for (let number = 0; number < 3; number++) shard.result('reply:asker');
    const before = shard.orders('reply:asker');
    shard.maintain(5);
    expect(shard.orders('reply:asker')).toEqual(before.slice(-2));
    expect(shard.orders('reply:other')).toHaveLength(1);
    expect(shard.discarded).toEqual({ 'retention.resultsPerMailbox': before.length - 2 });
  });

  test('the dead letters beyond deadPerMailbox are deleted in the order in which they were dead-lettered', () => {
    const shard = new MaintenanceFixture(NEVER);
    shard.publish({ id: 'a' }, { id: 'b' }, { id: 'c' }, { id: 'd' });
    for (const id of ['d', 'b', 'a', 'c']) shard.deadLetter(id);
    shard.maintain(5);
    expect([...shard.tasks.keys()]).toEqual(['a', 'c']);
    expect(shard.discarded).toEqual({ 'retention.deadPerMailbox': 2 });
  });

  test('of the dead letters of webhooks, the namespace with the most loses its oldest', () => {
    const shard = new MaintenanceFixture(NEVER);
    const ids = ['quiet', 'busy-1', 'busy-2', 'busy-3'];
    const to = qualified(WEBHOOKS_NAMESPACE, 'webhooks');
    shard.publish(...ids.map((id) => ({ id, to, type: `webhook:${id.split('-')[0]}` })));
    for (const id of ids) shard.deadLetter(id);
    shard.maintain(5);
    expect([...shard.tasks.keys()]).toEqual(['quiet', 'busy-3']);
  });

  test('dead letters keep their events, and leave the quota to unfinished tasks', () => {
    const shard = new MaintenanceFixture(NEVER);
    shard.publish({ id: 'a' }, { id: 'b' }, { id: 'live' });
    const { tasks, owner } = shard;
    for (const slot of tasks.values())
      owner.state.streams.update(slot, (stream) => (stream.state = new Uint8Array(600)));
    const { quota } = owner.streams;
    expect(quota.isFull(tasks.get('live')!)).toBe(true);
    for (const id of ['a', 'b']) shard.deadLetter(id);
    shard.maintain(2);
    expect([[...shard.tasks.keys()], quota.isFull(tasks.get('live')!)]).toEqual([['a', 'b', 'live'], false]);
  });
});
