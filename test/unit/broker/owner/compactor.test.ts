import { describe, expect, jest, test } from '@jest/globals';
import { checkpointBytes } from '../../../../src/broker/owner/checkpoint.ts';
import type { CompactionPolicy } from '../../../../src/broker/owner/compactor.ts';
import { EAGER, MaintenanceFixture, NEVER } from '../../../support/maintenance-fixture.ts';

describe('the log', () => {
  test('is not cut as long as no checkpoint repeats what the cut would forget', () => {
    const shard = new MaintenanceFixture(NEVER);
    shard.publish({ id: 'a' });
    shard.cancel('a');
    shard.turns(10);
    expect(shard.first).toBe(1);
  });

  test('has a large checkpoint in parts, for which nobody waits long, and what it says is known at the next owner', () => {
    const shard = new MaintenanceFixture({ ...EAGER, partBytes: 200 });
    const ids = Array.from({ length: 50 }, (_, number) => `${number}`);
    shard.publish(...ids.map((id) => ({ id })));
    shard.cancel(...ids);
    const append = jest.spyOn(shard.log, 'append');
    shard.turns(3);
    const sizes = append.mock.calls.map(([, { bytes }]) => bytes.length);
    expect(sizes.length).toBeGreaterThan(4);
    expect(Math.max(...sizes)).toBeLessThan(300);
    expect(shard.first).toBeGreaterThan(1);

    shard.restart();
    shard.publish(...ids.map((id) => ({ id })), { id: 'new' });
    expect([...shard.tasks.keys()]).toEqual(['new']);
  });

  test('is cut below the oldest task that lives, and moves on when that ends', () => {
    const shard = new MaintenanceFixture({ ...EAGER, wasteBytes: Infinity });
    shard.publish({ id: 'a' });
    shard.publish({ id: 'b' });
    const { order } = shard.owner.state.tasks;
    const record = Math.floor(order[shard.tasks.get('b')!]! / 8192);
    shard.cancel('a');
    shard.turns(10);
    expect(shard.first).toBe(record);
    shard.cancel('b');
    shard.turns(10);
    expect(shard.first).toBeGreaterThan(record);
  });

  test('is not cut above a result that was not forwarded', () => {
    const shard = new MaintenanceFixture({ ...EAGER, wasteBytes: Infinity });
    shard.publish({ id: 'a', requester: 'asker' });
    shard.cancel('a');
    const { outbox } = shard.owner.state;
    const record = outbox.oldest();
    shard.turns(10);
    expect([shard.first, outbox.size]).toEqual([record, 1]);
    for (const done of shard.forwarding) done();
    shard.clock.advance(100);
    shard.turns(10);
    expect([shard.first > record, outbox.size]).toEqual([true, 0]);
  });

  test('does not grow for one old task: it is copied forward, and is the same for who reads the rest', () => {
    const shard = new MaintenanceFixture(EAGER);
    shard.publish({ id: 'old', type: 'ocr', priority: 5 }, { id: 'dead', type: 'ocr' });
    shard.kill('dead');
    for (let number = 0; number < 20; number++) {
      shard.publish({ id: `${number}`, payload: 'x'.repeat(1000) });
      shard.cancel(`${number}`);
    }
    const ordered = shard.orders('planner');
    shard.turns(20);
    expect(shard.first).toBeGreaterThan(40);
    shard.restart();
    expect([shard.orders('planner'), shard.orders('dead:planner')]).toEqual([ordered, [ordered[0]! + 1]]);
    const { state, ready } = shard.owner;
    expect(ready.peek(state.mailboxes.find('planner'))).toBe(shard.tasks.get('old'));
    expect(state.deaths.get(shard.tasks.get('dead')!)?.error).toBe('too late');
  });

  test('becomes short also when nothing more comes: what held it has ended, and a checkpoint alone makes room', () => {
    const shard = new MaintenanceFixture({ checkpointBytes: Infinity, wasteBytes: 1000 });
    shard.publish({ id: 'a', payload: 'x'.repeat(5000) });
    shard.cancel('a');
    shard.turns(5);
    expect(shard.first).toBeGreaterThan(2);
  });

  test('becomes short also when a checkpoint frees little: it lets the old tasks behind it be copied', () => {
    const shard = new MaintenanceFixture({ checkpointBytes: Infinity, wasteBytes: 2000 });
    shard.publish({ id: 'gone' });
    shard.publish({ id: 'old' });
    shard.cancel('gone');
    for (let number = 0; number < 20; number++) {
      shard.publish({ id: `${number}`, payload: 'x'.repeat(1000) });
      shard.cancel(`${number}`);
    }
    shard.turns(20);
    expect(shard.log.extent(0).bytes).toBeLessThan(5000);
    expect([...shard.tasks.keys()]).toEqual(['old']);
  });

  test('is short again after tasks have come and gone while it was copied', () => {
    const shard = new MaintenanceFixture({
      checkpointBytes: 2000,
      checkpointShare: 0,
      wasteBytes: 2000,
      copyBytes: 500,
    });
    for (let number = 0; number < 40; number++) {
      shard.publish({ id: `old ${number}`, payload: 'x'.repeat(200) });
      shard.publish({ id: `${number}`, payload: 'x'.repeat(1000) });
      shard.cancel(`${number}`);
      shard.turns();
    }
    shard.turns(100);
    const { bytes } = shard.log.extent(0);
    expect(bytes).toBeLessThan(5 * shard.owner.state.bytes);
    const { last } = shard.log.extent(0);
    shard.turns(50);
    expect(shard.log.extent(0).last).toBe(last);
  });

  test('of a shard at rest is not written on: old tasks are copied once', () => {
    const shard = new MaintenanceFixture({ checkpointBytes: 200, checkpointShare: 0, wasteBytes: 200 });
    for (let number = 0; number < 20; number++) {
      shard.publish({ id: `${number}`, payload: 'x'.repeat(500) });
      shard.publish({ id: `gone ${number}`, payload: 'x'.repeat(500) });
      shard.cancel(`gone ${number}`);
    }
    shard.turns(200);
    const { last } = shard.log.extent(0);
    shard.turns(50);
    expect([shard.log.extent(0).last, shard.tasks.size]).toEqual([last, 20]);
  });

  test('is not left full of checkpoints when all that is old has been copied, though the log was filling up', () => {
    for (const makesRoom of [false, true]) {
      const shard = new MaintenanceFixture({ checkpointBytes: Infinity, wasteBytes: 1000, copyBytes: 500 });
      for (let number = 0; number < 30; number++) {
        shard.publish({ id: `old ${number}`, payload: 'x'.repeat(100) });
        shard.publish(...Array.from({ length: 5 }, (_, index) => ({ id: `${number}-${index}` })));
        shard.publish({ id: `${number}`, payload: 'x'.repeat(2000) });
        shard.cancel(`${number}`, ...Array.from({ length: 5 }, (_, index) => `${number}-${index}`));
      }
      if (makesRoom) shard.compactor.makeRoom();
      shard.turns(100);
      const { state } = shard.owner;
      expect(shard.tasks.size).toBe(30);
      expect(shard.log.extent(0).bytes).toBeLessThan(3 * (state.bytes + checkpointBytes(state)));
    }
  });

  test('that was cut does not forget ids: what comes again is still no new task', () => {
    const shard = new MaintenanceFixture(EAGER);
    shard.publish({ id: 'a' });
    shard.cancel('a');
    shard.turns(10);
    expect(shard.first).toBeGreaterThan(2);
    shard.restart();
    shard.publish({ id: 'a' }, { id: 'b' });
    expect([...shard.tasks.keys()]).toEqual(['b']);
    shard.turns(10);
    shard.restart();
    expect([...shard.tasks.keys()]).toEqual(['b']);
  });
});

describe('a log that wants ten seconds between its truncations', () => {
  /** The seconds in which a shard was truncated that has a task in each of thirty. */
  function truncations(
    thrift: Partial<CompactionPolicy>,
    prepare?: (shard: MaintenanceFixture) => void,
    number = 0,
  ): number[] {
    const shard = new MaintenanceFixture({ ...EAGER, ...thrift }, number);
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
    jest.spyOn(shard.log, 'fill').mockReturnValue({ taken, limit: 100 });

  test('gets them', () => {
    expect(truncations({})).toEqual([1, 11, 21]);
    expect(truncations({}, filled(24))).toEqual([1, 11, 21]);
  });

  test('gets them at other times for other shards', () => {
    expect(truncations({}, undefined, 1)).toEqual([1, 6, 16, 26]);
  });

  test('does not get them if it grows fast', () => {
    expect(truncations({ restBytes: 3000 }).length).toBeGreaterThanOrEqual(10);
  });

  test('does not get them if a quarter of its store is taken', () => {
    expect(truncations({}, filled(25))).toHaveLength(29);
  });

  test('does not grow for a backlog that is worked off slowly', () => {
    const shard = new MaintenanceFixture({ checkpointBytes: 2000, checkpointShare: 0, wasteBytes: 2000 });
    Object.assign(shard.log, { truncateEveryMs: 10_000 });
    for (let number = 0; number < 60; number++) shard.publish({ id: `old ${number}` });
    for (let second = 0; second < 150; second++) {
      shard.publish({ id: `${second}`, payload: 'x'.repeat(10_000) });
      shard.cancel(`${second}`, ...(second % 3 === 0 ? [`old ${second / 3}`] : []));
      shard.turns();
    }
    expect(shard.log.extent(0).bytes).toBeLessThan(30 * 10_000);
  });

  test('becomes short when nothing more comes, and does not wait between its rounds of copies', () => {
    const shard = new MaintenanceFixture({ checkpointBytes: Infinity, wasteBytes: 2000 });
    Object.assign(shard.log, { truncateEveryMs: 10_000 });
    for (let number = 0; number < 20; number++) {
      shard.publish({ id: `old ${number}`, payload: 'x'.repeat(200) });
      shard.publish({ id: `${number}`, payload: 'x'.repeat(5000) });
      shard.cancel(`${number}`);
    }
    shard.turns(20);
    expect(shard.log.extent(0).bytes).toBeLessThan(20_000);
    expect(shard.tasks.size).toBe(20);
  });
});
