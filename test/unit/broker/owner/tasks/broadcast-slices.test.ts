import { expect, test } from '@jest/globals';
import type { Consumer, ConsumerSpec, Sink } from '../../../../../src/broker/owner/queues/consumer.ts';
import { FanOutPacer } from '../../../../../src/broker/owner/tasks/fan-out-pacer.ts';
import { Owner } from '../../../../../src/broker/owner/owner.ts';
import { fieldsOf } from '../../../../../src/broker/owner/base/task-fields.ts';
import { qualified } from '../../../../../src/core/namespace.ts';
import { Kind } from '../../../../../src/core/shard/task-table.ts';
import { MemoryLog } from '../../../../../src/log/memory.ts';
import type { TaskFields } from '../../../../../src/wire/native/tasks/task.ts';
import { VirtualClock } from '../../../../support/clock.ts';
import { ownerOptions } from '../../../../support/fixtures/owner.ts';
import { taskBytes, taskRecord } from '../../../../support/tasks.ts';

const SLICE = 10;
const SINK = { id: '000000000000000a', ready: () => false } as unknown as Sink;

/** The shards of one broker, whose agents accept no deliveries, so that all copies stay queued. */
class Shards {
  readonly clock = new VirtualClock();
  readonly log: MemoryLog;
  readonly owners: Owner[];

  constructor(shards: number) {
    const { clock } = this;
    const log = (this.log = new MemoryLog({ clock, shards }));
    const pacer = new FanOutPacer(clock, SLICE);
    this.owners = Array.from({ length: shards }, (_, shard) => {
      const owner = new Owner(ownerOptions({ shard, clock, log, pacer }));
      owner.follow(() => owner.begin(0, () => owner.deliver()));
      return owner;
    });
    clock.advance(100);
  }

  attach(shard: number, mailbox: string, spec: Partial<ConsumerSpec> = {}): Consumer {
    const defaults = { number: 1, listener: false, types: new Set(''), taskIds: new Set(''), agent: '' };
    const all = { ...defaults, sink: SINK, window: 1, maxWindow: 1, attachedAt: 0, ...spec };
    return this.owners[shard]!.attach(mailbox, all);
  }

  attachMany(shard: number, count: number): Consumer[] {
    return Array.from({ length: count }, (_, index) => this.attach(shard, `agent-${shard}-${index}`));
  }

  publish(shard: number, ...tasks: Partial<TaskFields>[]): void {
    const bytes = taskRecord(this.clock.now(), ...tasks.map((task) => taskBytes({ to: '*', ...task })));
    this.log.append(shard, { subject: 'tasks', bytes, id: '' }, () => {});
  }

  /** Never answers an append of the shard's owner. */
  stall(stalled: number): void {
    const { log } = this;
    const append = log.append.bind(log);
    log.append = (shard, record, done) => {
      if (shard !== stalled || record.subject === 'tasks') append(shard, record, done);
    };
  }

  /** The number of tasks that have arrived in all shards. */
  get arrivals(): number {
    return this.owners.reduce((sum, { tasks }) => sum + tasks.arrivals, 0);
  }

  /** Runs until nothing is left. Returns the number of tasks that arrived in each callback, if any did. */
  steps(): number[] {
    const steps: number[] = [];
    for (let before = this.arrivals; this.clock.step(); before = this.arrivals)
      if (this.arrivals > before) steps.push(this.arrivals - before);
    return steps;
  }

  /** The mailbox and id of each task of the shard, in the order of acceptance. */
  queued(shard: number): string[] {
    const { state } = this.owners[shard]!;
    const { tasks, mailboxes } = state;
    return [...tasks.slots()]
      .filter((slot) => tasks.kind[slot] === Kind.task)
      .sort((a, b) => tasks.order[a]! - tasks.order[b]!)
      .map((slot) => `${mailboxes.name(tasks.mailbox[slot]!)} ${fieldsOf(state, slot).id}`);
  }
}

test('all shards of a broker together apply one slice of a broadcast per commit', () => {
  const shards = new Shards(4);
  for (let shard = 0; shard < 4; shard++) {
    shards.attachMany(shard, 3 * SLICE);
    shards.publish(shard, { id: 'news' });
  }
  expect(shards.steps()).toEqual(Array<number>(12).fill(SLICE));
});

test('a small broadcast is written in all shards at once', () => {
  const shards = new Shards(4);
  for (let shard = 0; shard < 4; shard++) {
    shards.attachMany(shard, 2);
    shards.publish(shard, { id: 'news' });
  }
  expect(shards.steps()).toEqual([8]);
});

test('a task of the same shard arrives between the slices of a broadcast', () => {
  const shards = new Shards(1);
  shards.attachMany(0, 10 * SLICE);
  shards.publish(0, { id: 'news' });
  shards.clock.run(() => shards.arrivals > 0);
  shards.publish(0, { id: 'other', to: 'type:ocr' });
  shards.clock.run();
  expect(shards.queued(0).indexOf('type:ocr other')).toBeLessThanOrEqual(2 * SLICE);
  expect(shards.queued(0)).toHaveLength(10 * SLICE + 1);
});

test('each agent gets its copies in the order of the broadcasts', () => {
  const shards = new Shards(1);
  shards.attachMany(0, 25);
  shards.publish(0, { id: 'a' }, { id: 'b' }, { id: 'c' });
  shards.clock.run();
  const ids = shards.queued(0).map((line) => line.at(-1));
  expect(ids.join('')).toBe('a'.repeat(25) + 'b'.repeat(25) + 'c'.repeat(25));
});

test('a broadcast reaches the agents that accepted its type when it arrived', () => {
  const shards = new Shards(1);
  shards.attachMany(0, 5 * SLICE);
  const listener = (type: string): Partial<ConsumerSpec> => ({
    listener: true,
    consumes: true,
    types: new Set([type]),
  });
  const leaving = [shards.attach(0, 'worker'), shards.attach(0, 'listener', listener('news'))];
  shards.attach(0, 'picky-worker', { types: new Set(['sport']) });
  shards.attach(0, 'picky-listener', listener('sport'));
  shards.publish(0, { id: 'b', type: 'news' });
  shards.clock.run(() => shards.arrivals > 0);

  for (const consumer of leaving) shards.owners[0]!.detach(consumer);
  shards.attach(0, 'late');
  shards.attach(0, 'picky-listener', listener('news'));
  shards.clock.run();
  expect(shards.queued(0).slice(5 * SLICE)).toEqual(['worker b', 'listener b', 'picky-worker b']);
});

test('a small broadcast does not wait for a large one of another namespace', () => {
  const shards = new Shards(1);
  shards.attachMany(0, 10 * SLICE);
  shards.attach(0, qualified('acme', 'ann'));
  shards.publish(0, { id: 'large' }, { id: 'small', to: qualified('acme', '*') });
  shards.clock.run();
  expect(shards.queued(0).findIndex((line) => line.endsWith('small'))).toBe(2 * SLICE);
});

test('a shard whose log does not respond writes two slices, and does not stop the other shards', () => {
  const shards = new Shards(2);
  const { logWriter } = shards.owners[0]!.log;
  const reserve = logWriter.reserve.bind(logWriter);
  let written = 0;
  logWriter.reserve = (copies) => {
    written += copies;
    reserve(copies);
  };
  shards.stall(0);
  for (const shard of [0, 1]) {
    shards.attachMany(shard, 10 * SLICE);
    shards.publish(shard, { id: 'news' });
  }
  shards.clock.advance(100);
  expect(written).toBe(2 * SLICE);
  expect(shards.queued(1)).toHaveLength(10 * SLICE);
});

test('a slice that throws does not stop the slices of other shards', () => {
  const clock = new VirtualClock();
  const pacer = new FanOutPacer(clock, SLICE);
  const logWriter = { after() {} };
  const fault = (): number => {
    throw new RangeError('a fault');
  };
  let written = 0;
  expect(() => pacer.request({ logWriter, write: fault })).toThrow('a fault');
  pacer.request({ logWriter, write: () => ++written });
  clock.advance(10);
  expect(written).toBe(1);
});

test('a broadcast that has expired is not fanned out by the next owner', () => {
  const shards = new Shards(1);
  const { clock, log, owners } = shards;
  const takeOver = (): Owner => {
    owners[0]!.stop();
    const owner = (owners[0] = new Owner(ownerOptions({ shard: 0, clock, log })));
    owner.follow(() => owner.begin(0, () => owner.deliver()));
    clock.advance(100);
    return owner;
  };
  owners[0]!.stop();
  shards.publish(0, { id: 'old' });
  clock.advance(100);
  const { state, tasks } = takeOver();
  const [slot] = state.tasks.slots();
  tasks.expiry.expire(slot!, 'retention', 'too old', clock.now());
  clock.advance(100);
  takeOver();
  shards.attachMany(0, 3);
  clock.advance(60_000);
  expect(shards.arrivals).toBe(0);
});

test('a handover writes the remaining copies without waiting for the slices of other shards', () => {
  const shards = new Shards(2);
  for (const shard of [0, 1]) {
    shards.attachMany(shard, 10 * SLICE);
    shards.publish(shard, { id: 'news' });
  }
  shards.clock.run(() => shards.arrivals > 0);
  let isHandedOver = false;
  shards.owners[0]!.handOver(() => (isHandedOver = true));
  shards.clock.run(() => isHandedOver);
  expect(shards.queued(1).length).toBeLessThan(5 * SLICE);

  const next = new Owner(ownerOptions({ clock: shards.clock, log: shards.log }));
  next.follow(() => {});
  shards.clock.run();
  expect(next.state.tasks.count).toBe(10 * SLICE);
});

test('a large broadcast is repeated in fewer slices', () => {
  const shards = new Shards(1);
  shards.attachMany(0, 10 * SLICE);
  shards.publish(0, { id: 'news', payload: 'x'.repeat(5 * SLICE * 256) });
  expect(shards.steps()).toEqual([5 * SLICE, 5 * SLICE]);
});

test('the oldest broadcasts are written at once when more than 100,000 copies wait', () => {
  const shards = new Shards(1);
  const owner = shards.owners[0]!;
  const finishSilently = owner.tasks.transitions.finishSilently.bind(owner.tasks.transitions);
  let finished = 0;
  owner.tasks.transitions.finishSilently = (...args) => {
    finished++;
    finishSilently(...args);
  };
  shards.attachMany(0, 1000);
  shards.stall(0);
  shards.publish(0, ...Array.from({ length: 104 }, (_, index) => ({ id: `b${index}` })));
  shards.clock.advance(100);
  // One is in progress, and 100 wait.
  expect(finished).toBe(3);
});
