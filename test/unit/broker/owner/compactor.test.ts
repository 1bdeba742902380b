import { describe, expect, jest, test } from '@jest/globals';
import { checkpointBytes } from '../../../../src/broker/owner/checkpoint.ts';
import { fieldsOf } from '../../../../src/broker/owner/task-fields.ts';
import { Owner } from '../../../../src/broker/owner/owner.ts';
import { type Retention, type CompactionPolicy, Compactor } from '../../../../src/broker/owner/compactor.ts';
import { State } from '../../../../src/core/shard/task-table.ts';
import { census } from '../../../../src/api/admin/mailbox-totals.ts';
import { MemoryLog } from '../../../../src/log/memory.ts';
import { Metrics } from '../../../../src/obs/metrics.ts';
import type { TaskFields } from '../../../../src/wire/native/task.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { ownerOptions } from '../../../support/owner.ts';
import { resultRecord, taskBytes, taskRecord } from '../../../support/tasks.ts';

const DAY = 86_400_000;
const RETENTION: Retention = {
  taskMs: 7 * DAY,
  resultMs: DAY,
  deadLetterMs: 14 * DAY,
  deadPerMailbox: 2,
  resultsPerMailbox: 2,
};
/** Everything pays at once. */
const EAGER: Partial<CompactionPolicy> = { checkpointBytes: 1, checkpointShare: 0, wasteBytes: 1 };
const NEVER: Partial<CompactionPolicy> = { checkpointBytes: Infinity, wasteBytes: Infinity };

/** One shard, its owner, and the upkeep of it. */
class Shard {
  readonly clock = new VirtualClock();
  readonly log = new MemoryLog({ clock: this.clock, shards: 2 });
  private readonly metrics = new Metrics({ clock: this.clock, taskTypes: 1 });
  /** Forwarded, and not yet in the other shard's log. */
  readonly forwarding: (() => void)[] = [];
  private readonly thrift: Partial<CompactionPolicy>;
  private readonly number: number;
  owner: Owner;
  upkeep: Compactor;
  private results = 0;

  constructor(thrift: Partial<CompactionPolicy>, number = 0) {
    this.thrift = thrift;
    this.number = number;
    this.owner = this.start();
    this.upkeep = new Compactor(this.owner, this.log, this.clock, RETENTION, thrift);
  }

  private start(): Owner {
    const { clock } = this;
    const owner = new Owner(
      ownerOptions({
        clock,
        shard: this.number,
        log: this.log,
        metrics: this.metrics,
        forward: (_destination, _source, _parcels, done) => this.forwarding.push(() => done(undefined)),
        isAway: () => false,
      }),
    );
    owner.follow(() => owner.begin(0, () => owner.deliver()));
    clock.advance(100);
    return owner;
  }

  /** Another broker takes over, from what the log retains. */
  restart(): void {
    this.owner.stop();
    this.owner = this.start();
    this.upkeep = new Compactor(this.owner, this.log, this.clock, RETENTION, this.thrift);
  }

  private append(bytes: Uint8Array): void {
    this.log.append(this.number, { subject: 'tasks', bytes, id: '' }, () => {});
    this.clock.advance(100);
  }

  publish(...tasks: readonly Partial<TaskFields>[]): void {
    this.append(taskRecord(this.clock.now(), ...tasks.map(taskBytes)));
  }

  result(mailbox: string): void {
    this.append(resultRecord(this.clock.now(), mailbox, ++this.results));
  }

  turns(count = 1): void {
    for (let turn = 0; turn < count; turn++) {
      this.upkeep.run();
      this.clock.advance(1000);
    }
  }

  /** Slots by task id, in the order of acceptance. */
  get tasks(): Map<string, number> {
    const { tasks } = this.owner.state;
    const slots = [...tasks.slots()].sort((a, b) => tasks.order[a]! - tasks.order[b]!);
    return new Map(slots.map((slot) => [fieldsOf(this.owner.state, slot).id, slot]));
  }

  cancel(...ids: readonly string[]): void {
    for (const id of ids) this.owner.cancel(this.tasks.get(id)!, '', () => {});
    this.clock.advance(100);
  }

  kill(id: string): void {
    this.owner.endings.expire(this.tasks.get(id)!, 'deadline', 'too late', this.clock.now());
    this.clock.advance(100);
  }

  /** Orders of what waits in that mailbox. */
  orders(mailbox: string): number[] {
    const { tasks, mailboxes } = this.owner.state;
    const slots = [...tasks.slots()].filter((slot) => mailboxes.name(tasks.mailbox[slot]!) === mailbox);
    return slots.map((slot) => tasks.order[slot]!).sort((a, b) => a - b);
  }

  /** What was counted as deleted, by the setting that was met. */
  get discarded(): object {
    const counts = [...this.metrics.discarded.entries()].map(([key, { value }]) => [key, value] as const);
    return Object.fromEntries(counts.filter(([, count]) => count > 0));
  }

  get first(): number {
    return this.log.extent(this.number).first;
  }
}

describe('the log', () => {
  test('is not cut as long as no checkpoint repeats what the cut would forget', () => {
    const shard = new Shard(NEVER);
    shard.publish({ id: 'a' });
    shard.cancel('a');
    shard.turns(10);
    expect(shard.first).toBe(1);
  });

  test('has a large checkpoint in parts, for which nobody waits long, and what it says is known at the next owner', () => {
    const shard = new Shard({ ...EAGER, partBytes: 200 });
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
    const shard = new Shard({ ...EAGER, wasteBytes: Infinity });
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
    const shard = new Shard({ ...EAGER, wasteBytes: Infinity });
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
    const shard = new Shard(EAGER);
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
    const shard = new Shard({ checkpointBytes: Infinity, wasteBytes: 1000 });
    shard.publish({ id: 'a', payload: 'x'.repeat(5000) });
    shard.cancel('a');
    shard.turns(5);
    expect(shard.first).toBeGreaterThan(2);
  });

  test('becomes short also when a checkpoint frees little: it lets the old tasks behind it be copied', () => {
    const shard = new Shard({ checkpointBytes: Infinity, wasteBytes: 2000 });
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
    const shard = new Shard({ checkpointBytes: 2000, checkpointShare: 0, wasteBytes: 2000, copyBytes: 500 });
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
    const shard = new Shard({ checkpointBytes: 200, checkpointShare: 0, wasteBytes: 200 });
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
      const shard = new Shard({ checkpointBytes: Infinity, wasteBytes: 1000, copyBytes: 500 });
      for (let number = 0; number < 30; number++) {
        shard.publish({ id: `old ${number}`, payload: 'x'.repeat(100) });
        shard.publish(...Array.from({ length: 5 }, (_, index) => ({ id: `${number}-${index}` })));
        shard.publish({ id: `${number}`, payload: 'x'.repeat(2000) });
        shard.cancel(`${number}`, ...Array.from({ length: 5 }, (_, index) => `${number}-${index}`));
      }
      if (makesRoom) shard.upkeep.makeRoom();
      shard.turns(100);
      const { state } = shard.owner;
      expect(shard.tasks.size).toBe(30);
      expect(shard.log.extent(0).bytes).toBeLessThan(3 * (state.bytes + checkpointBytes(state)));
    }
  });

  test('that was cut does not forget ids: what comes again is still no new task', () => {
    const shard = new Shard(EAGER);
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
    prepare?: (shard: Shard) => void,
    number = 0,
  ): number[] {
    const shard = new Shard({ ...EAGER, ...thrift }, number);
    Object.assign(shard.log, { truncateEveryMs: 10_000 });
    prepare?.(shard);
    const seconds: number[] = [];
    for (let second = 0; second < 30; second++) {
      const { first } = shard;
      shard.publish({ id: `${second}`, payload: 'x'.repeat(1000) });
      shard.cancel(`${second}`);
      shard.upkeep.run();
      shard.clock.advance(800);
      if (shard.first > first) seconds.push(second);
    }
    return seconds;
  }
  const filled = (taken: number) => (shard: Shard) =>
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
    const shard = new Shard({ checkpointBytes: 2000, checkpointShare: 0, wasteBytes: 2000 });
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
    const shard = new Shard({ checkpointBytes: Infinity, wasteBytes: 2000 });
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

describe('what nobody asks for', () => {
  test('is kept for its time: a task, then its dead letter', () => {
    const shard = new Shard(NEVER);
    shard.publish({ id: 'a' });
    shard.clock.advance(RETENTION.taskMs - 200);
    shard.turns();
    expect(shard.orders('planner')).toHaveLength(1);
    shard.turns(2);
    const slot = shard.tasks.get('a')!;
    expect([shard.orders('planner'), shard.owner.state.tasks.state[slot]]).toEqual([[], State.dead]);
    expect(shard.owner.state.deaths.get(slot)?.reason).toBe('retention');
    shard.clock.advance(RETENTION.deadLetterMs);
    shard.turns();
    expect(shard.tasks.size).toBe(0);
    expect(shard.discarded).toEqual({ 'retention.deadLetterMs': 1 });
  });

  test('is kept for its time: a result', () => {
    const shard = new Shard(NEVER);
    shard.result('reply:asker');
    shard.clock.advance(RETENTION.resultMs - 200);
    shard.turns();
    expect(shard.orders('reply:asker')).toHaveLength(1);
    shard.turns(2);
    expect(shard.orders('reply:asker')).toEqual([]);
    expect(shard.discarded).toEqual({ 'retention.resultMs': 1 });
  });

  test('is kept for its time: the result of a task that asked for that, whose id stays used', async () => {
    const shard = new Shard(EAGER);
    const kept = (): number => shard.orders('dead:reply:planner').length;
    shard.publish({ id: 'a', requester: 'asker', keepResult: true });
    shard.cancel('a');
    for (const done of shard.forwarding) done();
    // Whoever waits for room in the log must not wait for this to go, and nobody needs to look at it.
    expect(shard.owner.state.resultBytes).toBe(0);
    expect(await census([shard.owner], { now: () => shard.clock.now(), soon: queueMicrotask })).toMatchObject(
      {
        queued: 0,
        deadLetters: 0,
        unserved: 0,
      },
    );
    shard.turns(10);
    shard.restart();
    shard.clock.advance(RETENTION.resultMs - 15_000);
    shard.turns();
    expect(kept()).toBe(1);
    shard.clock.advance(15_000);
    shard.turns();
    expect([kept(), shard.owner.state.resultBytes]).toEqual([0, 0]);
    expect(shard.discarded).toEqual({ 'retention.resultMs': 1 });
    shard.publish({ id: 'a' });
    expect(shard.tasks.size).toBe(0);
  });

  test('is kept for its time from when it may be delivered: it was delayed, or is a dead letter that is tried again', () => {
    const shard = new Shard(NEVER);
    const notBeforeMs = shard.clock.now() + 2 * RETENTION.taskMs;
    shard.publish({ id: 'delayed', notBeforeMs }, { id: 'died' });
    shard.clock.advance(RETENTION.taskMs);
    shard.turns();
    expect(shard.orders('dead:planner')).toHaveLength(1);
    shard.clock.advance(RETENTION.taskMs);
    shard.owner.endings.redrive(shard.tasks.get('died')!);
    shard.clock.advance(RETENTION.taskMs - DAY);
    shard.turns();
    expect(shard.orders('planner')).toHaveLength(2);
    shard.clock.advance(DAY);
    shard.turns();
    expect(shard.orders('dead:planner')).toHaveLength(2);
  });

  test('makes room for the latest results of its mailbox, and of no other', () => {
    const shard = new Shard(NEVER);
    // Slots that are used again do not say which is older.
    for (const mailbox of ['reply:asker', 'reply:other', 'reply:asker']) shard.result(mailbox);
    shard.owner.endings.purge([...shard.owner.state.tasks.slots()][0]!, shard.clock.now());
    shard.clock.advance(100);
    for (let number = 0; number < 3; number++) shard.result('reply:asker');
    const before = shard.orders('reply:asker');
    shard.turns(5);
    expect(shard.orders('reply:asker')).toEqual(before.slice(-2));
    expect(shard.orders('reply:other')).toHaveLength(1);
    expect(shard.discarded).toEqual({ 'retention.resultsPerMailbox': before.length - 2 });
  });

  test('makes room for the latest dead letters of its mailbox, by the time of their deaths', () => {
    const shard = new Shard(NEVER);
    shard.publish({ id: 'a' }, { id: 'b' }, { id: 'c' }, { id: 'd' });
    for (const id of ['d', 'b', 'a', 'c']) shard.kill(id);
    shard.turns(5);
    expect([...shard.tasks.keys()]).toEqual(['a', 'c']);
    expect(shard.discarded).toEqual({ 'retention.deadPerMailbox': 2 });
  });
});
