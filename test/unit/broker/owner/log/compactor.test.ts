import { describe, expect, jest, test } from '@jest/globals';
import { checkpointBytes } from '../../../../../src/broker/owner/log/checkpoint.ts';
import type { CompactionPolicy } from '../../../../../src/broker/owner/log/compactor.ts';
import { EAGER, MaintenanceFixture, NEVER } from '../../../../support/fixtures/maintenance-fixture.ts';

describe('compaction', () => {
  test('the log is not truncated before a checkpoint is written', () => {
    const shard = new MaintenanceFixture(NEVER);
    shard.publish({ id: 'a' });
    shard.cancel('a');
    shard.maintain(10);
    expect(shard.first).toBe(1);
  });

  test('a large checkpoint is written in small parts, from which the next owner restores the known ids', () => {
    const shard = new MaintenanceFixture({ ...EAGER, partBytes: 200 });
    const ids = Array.from({ length: 50 }, (_, number) => `${number}`);
    shard.publish(...ids.map((id) => ({ id })));
    shard.cancel(...ids);
    const append = jest.spyOn(shard.log, 'append');
    shard.maintain(3);
    const sizes = append.mock.calls.map(([, { bytes }]) => bytes.length);
    expect(sizes.length).toBeGreaterThan(4);
    expect(Math.max(...sizes)).toBeLessThan(300);
    expect(shard.first).toBeGreaterThan(1);

    shard.restart();
    shard.publish(...ids.map((id) => ({ id })), { id: 'new' });
    expect([...shard.tasks.keys()]).toEqual(['new']);
  });

  test('the log is truncated below the oldest live task, and further when that task ends', () => {
    const shard = new MaintenanceFixture({ ...EAGER, garbageBytes: Infinity });
    shard.publish({ id: 'a' });
    shard.publish({ id: 'b' });
    const { order } = shard.owner.state.tasks;
    const record = Math.floor(order[shard.tasks.get('b')!]! / 8192);
    shard.cancel('a');
    shard.maintain(10);
    expect(shard.first).toBe(record);
    shard.cancel('b');
    shard.maintain(10);
    expect(shard.first).toBeGreaterThan(record);
  });

  test('the log is not truncated past a result that has not been forwarded', () => {
    const shard = new MaintenanceFixture({ ...EAGER, garbageBytes: Infinity });
    shard.publish({ id: 'a', requester: 'asker' });
    shard.cancel('a');
    const { outbox } = shard.owner.state;
    const record = outbox.oldest();
    shard.maintain(10);
    expect([shard.first, outbox.size]).toEqual([record, 1]);
    for (const done of shard.forwarding) done();
    shard.clock.advance(100);
    shard.maintain(10);
    expect([shard.first > record, outbox.size]).toEqual([true, 0]);
  });

  test('old entries are copied forward with their state, so that they do not pin the log', () => {
    const shard = new MaintenanceFixture(EAGER);
    shard.publish({ id: 'old', type: 'ocr', priority: 5 }, { id: 'dead', type: 'ocr' });
    shard.deadLetter('dead');
    for (let number = 0; number < 20; number++) {
      shard.publish({ id: `${number}`, payload: 'x'.repeat(1000) });
      shard.cancel(`${number}`);
    }
    const ordered = shard.orders('planner');
    shard.maintain(20);
    expect(shard.first).toBeGreaterThan(40);
    shard.restart();
    expect([shard.orders('planner'), shard.orders('dead:planner')]).toEqual([ordered, [ordered[0]! + 1]]);
    const { state } = shard.owner;
    const { ready } = shard.owner.queues;
    expect(ready.peek(state.mailboxes.find('planner'))).toBe(shard.tasks.get('old'));
    expect(state.deadLetters.get(shard.tasks.get('dead')!)?.error).toBe('too late');
  });

  test('an idle log is truncated when a checkpoint alone frees enough', () => {
    const shard = new MaintenanceFixture({ checkpointBytes: Infinity, garbageBytes: 1000 });
    shard.publish({ id: 'a', payload: 'x'.repeat(5000) });
    shard.cancel('a');
    shard.maintain(5);
    expect(shard.first).toBeGreaterThan(2);
  });

  test('a checkpoint that frees little is written if it lets old tasks be copied forward', () => {
    const shard = new MaintenanceFixture({ checkpointBytes: Infinity, garbageBytes: 2000 });
    shard.publish({ id: 'gone' });
    shard.publish({ id: 'old' });
    shard.cancel('gone');
    for (let number = 0; number < 20; number++) {
      shard.publish({ id: `${number}`, payload: 'x'.repeat(1000) });
      shard.cancel(`${number}`);
    }
    shard.maintain(20);
    expect(shard.log.extent(0).bytes).toBeLessThan(5000);
    expect([...shard.tasks.keys()]).toEqual(['old']);
  });

  test('the log becomes short although tasks arrive and end during the copies', () => {
    const shard = new MaintenanceFixture({
      checkpointBytes: 2000,
      checkpointShare: 0,
      garbageBytes: 2000,
      copyBytes: 500,
    });
    for (let number = 0; number < 40; number++) {
      shard.publish({ id: `old ${number}`, payload: 'x'.repeat(200) });
      shard.publish({ id: `${number}`, payload: 'x'.repeat(1000) });
      shard.cancel(`${number}`);
      shard.maintain();
    }
    shard.maintain(100);
    const { bytes } = shard.log.extent(0);
    expect(bytes).toBeLessThan(5 * shard.owner.state.bytes);
    const { last } = shard.log.extent(0);
    shard.maintain(50);
    expect(shard.log.extent(0).last).toBe(last);
  });

  test('an idle shard copies its old tasks once, and then stops writing', () => {
    const shard = new MaintenanceFixture({ checkpointBytes: 200, checkpointShare: 0, garbageBytes: 200 });
    for (let number = 0; number < 20; number++) {
      shard.publish({ id: `${number}`, payload: 'x'.repeat(500) });
      shard.publish({ id: `gone ${number}`, payload: 'x'.repeat(500) });
      shard.cancel(`gone ${number}`);
    }
    shard.maintain(200);
    const { last } = shard.log.extent(0);
    shard.maintain(50);
    expect([shard.log.extent(0).last, shard.tasks.size]).toEqual([last, 20]);
  });

  test('compaction does not copy entries again when all garbage is the overhead of their last copies', () => {
    const shard = new MaintenanceFixture({ checkpointBytes: Infinity, garbageBytes: 200 });
    // The error of a dead letter is part of every copy, but does not count as live bytes.
    for (const id of ['a', 'b']) {
      shard.publish({ id });
      shard.deadLetter(id, 'x'.repeat(900));
    }
    const { last: beforeCopies } = shard.log.extent(0);
    shard.maintain(30);
    const { first, last, bytes } = shard.log.extent(0);
    expect(first).toBeGreaterThan(beforeCopies);
    expect(bytes).toBeGreaterThan(5 * shard.owner.state.bytes);
    shard.maintain(30);
    expect(shard.log.extent(0).last).toBe(last);
  });

  test('checkpoints do not pile up while old tasks are copied, even in urgent mode', () => {
    for (const makesRoom of [false, true]) {
      const shard = new MaintenanceFixture({ checkpointBytes: Infinity, garbageBytes: 1000, copyBytes: 500 });
      for (let number = 0; number < 30; number++) {
        shard.publish({ id: `old ${number}`, payload: 'x'.repeat(100) });
        shard.publish(...Array.from({ length: 5 }, (_, index) => ({ id: `${number}-${index}` })));
        shard.publish({ id: `${number}`, payload: 'x'.repeat(2000) });
        shard.cancel(`${number}`, ...Array.from({ length: 5 }, (_, index) => `${number}-${index}`));
      }
      if (makesRoom) shard.compactor.reclaim();
      shard.maintain(100);
      const { state } = shard.owner;
      expect(shard.tasks.size).toBe(30);
      expect(shard.log.extent(0).bytes).toBeLessThan(3 * (state.bytes + checkpointBytes(state)));
    }
  });

  test('a republished task is still a duplicate after truncation and a restart', () => {
    const shard = new MaintenanceFixture(EAGER);
    shard.publish({ id: 'a' });
    shard.cancel('a');
    shard.maintain(10);
    expect(shard.first).toBeGreaterThan(2);
    shard.restart();
    shard.publish({ id: 'a' }, { id: 'b' });
    expect([...shard.tasks.keys()]).toEqual(['b']);
    shard.maintain(10);
    shard.restart();
    expect([...shard.tasks.keys()]).toEqual(['b']);
  });
});

describe('a log with truncateEveryMs of ten seconds', () => {
  /** Publishes and cancels a task every second for 30 seconds. Returns the seconds in which the log was truncated. */
  function truncations(
    compaction: Partial<CompactionPolicy>,
    prepare?: (shard: MaintenanceFixture) => void,
    number = 0,
  ): number[] {
    const shard = new MaintenanceFixture({ ...EAGER, ...compaction }, number);
    Object.assign(shard.log, { truncateEveryMs: 10_000 });
    prepare?.(shard);
    const seconds: number[] = [];
    for (let second = 0; second < 30; second++) {
      const { first } = shard;
      shard.publish({ id: `${second}`, payload: 'x'.repeat(1000) });
      shard.cancel(`${second}`);
      shard.compactor.run();
      shard.clock.advance(800);
      if (shard.first > first) seconds.push(second);
    }
    return seconds;
  }
  const filled = (taken: number) => (shard: MaintenanceFixture) =>
    jest.spyOn(shard.log, 'usage').mockReturnValue({ taken, limit: 100 });

  test('the log is truncated once every ten seconds', () => {
    expect(truncations({})).toEqual([0, 10, 20]);
    expect(truncations({}, filled(24))).toEqual([0, 10, 20]);
  });

  test('different shards are truncated at different times', () => {
    expect(truncations({}, undefined, 1)).toEqual([0, 5, 15, 25]);
  });

  test('a log that grows fast is truncated more often', () => {
    expect(truncations({ forceTruncateBytes: 3000 }).length).toBeGreaterThanOrEqual(10);
  });

  test('a log that uses a quarter of its capacity is truncated at every step', () => {
    expect(truncations({}, filled(25))).toHaveLength(30);
  });

  test('a backlog that is worked off slowly does not make the log grow', () => {
    const shard = new MaintenanceFixture({ checkpointBytes: 2000, checkpointShare: 0, garbageBytes: 2000 });
    Object.assign(shard.log, { truncateEveryMs: 10_000 });
    for (let number = 0; number < 60; number++) shard.publish({ id: `old ${number}` });
    for (let second = 0; second < 150; second++) {
      shard.publish({ id: `${second}`, payload: 'x'.repeat(10_000) });
      shard.cancel(`${second}`, ...(second % 3 === 0 ? [`old ${second / 3}`] : []));
      shard.maintain();
    }
    expect(shard.log.extent(0).bytes).toBeLessThan(30 * 10_000);
  });

  test('rounds of copies do not wait for the next truncation period', () => {
    const shard = new MaintenanceFixture({ checkpointBytes: Infinity, garbageBytes: 2000 });
    Object.assign(shard.log, { truncateEveryMs: 10_000 });
    for (let number = 0; number < 20; number++) {
      shard.publish({ id: `old ${number}`, payload: 'x'.repeat(200) });
      shard.publish({ id: `${number}`, payload: 'x'.repeat(5000) });
      shard.cancel(`${number}`);
    }
    shard.maintain(20);
    expect(shard.log.extent(0).bytes).toBeLessThan(20_000);
    expect(shard.tasks.size).toBe(20);
  });
});

/** Publishes `count` small tasks that stay, each followed by `garbage` bytes of a task that is cancelled. */
function interleave(shard: MaintenanceFixture, prefix: string, count: number, garbage: number): void {
  const gone = Array.from({ length: count }, (_, number) => `${prefix} ${number}`);
  for (const id of gone) shard.publish({ id: `stays ${id}` }, { id, payload: 'x'.repeat(garbage) });
  shard.cancel(...gone);
}

describe('garbage that piles up', () => {
  const POLICY = { checkpointBytes: 2000, garbageBytes: 8000, copyBytes: 200 };

  test('one turn removes the garbage between small tasks, however many steps that takes', () => {
    const shard = new MaintenanceFixture(POLICY);
    for (let second = 0; second < 5; second++) {
      interleave(shard, `${second}`, 20, 20_000);
      shard.maintain();
      expect(shard.log.extent(0).bytes).toBeLessThan(40_000);
    }
    shard.restart();
    expect(shard.tasks.size).toBe(100);
  });

  test('large tasks that follow the garbage are not copied', () => {
    const shard = new MaintenanceFixture(POLICY);
    interleave(shard, 'old', 20, 20_000);
    shard.maintain();
    shard.publish({ id: 'gone', payload: 'x'.repeat(1_000_000) });
    shard.cancel('gone');
    const { last } = shard.log.extent(0);
    for (let number = 0; number < 10; number++)
      shard.publish({ id: `${number}`, payload: 'x'.repeat(20_000) });
    const before = shard.owner.log.appliedBytes;
    shard.maintain(30);
    expect(shard.first).toBe(last + 1);
    expect(shard.owner.log.appliedBytes - before).toBeLessThan(20_000);
  });

  test('moderate garbage gets one step per turn', () => {
    const shard = new MaintenanceFixture(POLICY);
    interleave(shard, 'old', 20, 1000);
    const { last } = shard.log.extent(0);
    shard.maintain(3);
    expect(shard.log.extent(0).last).toBe(last + 3);
  });
});

describe('an idle shard', () => {
  test('an idle shard without tasks shrinks to one checkpoint, after every burst', () => {
    const shard = new MaintenanceFixture({});
    for (const id of ['a', 'b']) {
      shard.publish({ id, payload: 'x'.repeat(100_000) });
      shard.cancel(id);
      const { last } = shard.log.extent(0);
      shard.maintain(60);
      expect(shard.log.extent(0)).toMatchObject({ first: last + 1, last: last + 1 });
    }
  });

  test('an idle backlog is copied once, and not again by the next owner', () => {
    const shard = new MaintenanceFixture({ garbageBytes: 500_000 });
    interleave(shard, 'old', 100, 3000);
    shard.maintain(12);
    expect(shard.log.extent(0).bytes).toBeLessThan(30_000);
    shard.restart();
    const { last } = shard.log.extent(0);
    shard.maintain(60);
    expect([shard.log.extent(0).last, shard.tasks.size]).toEqual([last, 100]);
  });

  test('a shard that gets a task every few seconds is not idle', () => {
    const shard = new MaintenanceFixture({});
    for (let turn = 0; turn < 5; turn++) {
      interleave(shard, `${turn}`, 1, 100_000);
      shard.maintain(8);
    }
    expect(shard.first).toBe(1);
  });
});
