/** Workers that reconnect with leases which a crash has kept out of the log. */
import { expect, test } from '@jest/globals';
import type { Sink } from '../../../../../src/broker/owner/queues/consumer.ts';
import { Owner } from '../../../../../src/broker/owner/owner.ts';
import { fieldsOf } from '../../../../../src/broker/owner/base/task-fields.ts';
import { NONE } from '../../../../../src/core/shard/task-table.ts';
import { MemoryLog } from '../../../../../src/log/memory.ts';
import type { Delivery } from '../../../../../src/wire/native/frames/delivery.ts';
import type { LeaseId } from '../../../../../src/wire/native/frames/lease.ts';
import type { TaskFields } from '../../../../../src/wire/native/tasks/task.ts';
import { WriteScan } from '../../../../../src/wire/native/frames/write-scan.ts';
import { VirtualClock } from '../../../../support/clock.ts';
import { ownerOptions } from '../../../../support/fixtures/owner.ts';
import { taskBytes, taskRecord } from '../../../../support/tasks.ts';

const KEY = { serialKey: 'ada' };
/** Long enough for a commit, and too short for a lease to be logged. */
const COMMIT_MS = 5;

/** A task that a worker has received. */
interface Held {
  readonly id: string;
  readonly sink: Sink;
  readonly lease: LeaseId;
}

/** The successive owners of a shard with these tasks. */
class ReclaimFixture {
  readonly clock = new VirtualClock();
  owner: Owner;
  private readonly log = new MemoryLog({ clock: this.clock, shards: 1 });
  private sessions = 0;

  constructor(...tasks: readonly Partial<TaskFields>[]) {
    const bytes = taskRecord(this.clock.now(), ...tasks.map((task) => taskBytes(task)));
    this.log.append(0, { subject: 'tasks', bytes, id: '' }, () => {});
    this.owner = this.start();
  }

  crash(): void {
    this.owner.stop();
    this.owner = this.start();
  }

  /** Attaches a new worker until it has received up to `window` tasks. */
  take(window = 1): Held[] {
    const { owner } = this;
    const held: Held[] = [];
    const sink = {
      id: String(++this.sessions).padStart(16, '0'),
      ready: () => true,
      deliver: ({ lease }: Delivery) =>
        held.push({ id: fieldsOf(owner.state, lease!.slot).id, sink, lease: { ...lease! } }),
      leaseKept() {},
      leaseEnded() {},
      abort() {},
    } as unknown as Sink;
    const filters = { types: new Set<string>(), taskIds: new Set<string>() };
    const spec = { sink, number: 1, agent: 'planner', listener: false, attachedAt: 0, ...filters };
    owner.detach(owner.attach('planner', { ...spec, window, maxWindow: window }));
    return held;
  }

  /** Reports the lease, and returns whether its worker may keep it. */
  reclaim({ sink, lease }: Held): boolean {
    return this.owner.reconcile(sink, [lease], 'all').length === 0;
  }

  /** Changes a task, and commits that. */
  commit(task: Held, change: (slot: number, now: number) => unknown): void {
    change(this.slotOf(task), this.clock.now());
    this.owner.log.logWriter.touch();
    this.clock.advance(COMMIT_MS);
  }

  expire(task: Held): void {
    this.commit(task, (slot, now) => this.owner.tasks.expiry.expire(slot, 'deadline', 'too late', now));
  }

  replay(task: Held): void {
    this.commit(task, (slot, now) => expect(this.owner.tasks.repairs.redrive(slot, now)).toBe(true));
  }

  slotOf({ lease }: Held): number {
    const slot = this.owner.state.at(lease.order);
    expect(slot).not.toBe(NONE);
    return slot;
  }

  private start(): Owner {
    const owner = new Owner(ownerOptions({ clock: this.clock, log: this.log }));
    owner.follow(() => owner.begin(0, () => owner.deliver()));
    this.clock.advance(100);
    return owner;
  }
}

/** The first task is delivered before a crash and expires. It is replayed when the second one has got the key. */
function overtaken(): { fixture: ReclaimFixture; first: Held; second: Held } {
  const fixture = new ReclaimFixture({ id: 'first', ...KEY }, { id: 'second', ...KEY });
  const first = fixture.take()[0]!;
  fixture.crash();
  fixture.expire(first);
  const second = fixture.take()[0]!;
  fixture.replay(first);
  return { fixture, first, second };
}

test('a worker cannot reclaim a task while another task with its serial key is running', () => {
  const { fixture, first } = overtaken();
  expect(fixture.reclaim(first)).toBe(false);
});

test.each(['suspend', 'requeue'] as const)(
  'a worker cannot reclaim a task while another task has its serial key during or after a %s',
  (transition) => {
    const { fixture, first, second } = overtaken();
    fixture.owner.tasks.transitions[transition](fixture.slotOf(second), fixture.clock.now());
    expect(fixture.reclaim(first)).toBe(false);
    fixture.clock.advance(COMMIT_MS);
    expect(fixture.reclaim(first)).toBe(false);
    fixture.crash();
    expect(fixture.reclaim(first)).toBe(false);
  },
);

test('a reclaimed task takes its serial key from a replayed dead letter that has not started', () => {
  const { fixture, second } = overtaken();
  fixture.crash();
  expect(fixture.reclaim(second)).toBe(true);
  expect(fixture.take()).toEqual([]);
});

test('a worker cannot continue its output after the task was dead-lettered and replayed', () => {
  const fixture = new ReclaimFixture({ id: 'task' });
  const task = fixture.take()[0]!;
  const holder = { session: task.sink.id, lease: task.lease };
  const write = Object.assign(new WriteScan(), { number: 1 });
  fixture.commit(task, (slot, now) =>
    fixture.owner.streams.events.write(slot, holder, write, new Uint8Array(), now),
  );
  fixture.crash();
  fixture.expire(task);
  fixture.replay(task);
  expect(fixture.reclaim(task)).toBe(false);
  expect(fixture.take()).toMatchObject([{ lease: { delivery: 2 } }]);
});

test('a reclaimed task does not use a second turn of its fairness key', () => {
  const ids = ['a1', 'a2', 'a3', 'b1', 'b2', 'b3'];
  const fixture = new ReclaimFixture(...ids.map((id) => ({ id, fairnessKey: id[0]! })));
  const a1 = fixture.take()[0]!;
  fixture.crash();
  expect(fixture.reclaim(a1)).toBe(true);
  expect(fixture.take(5).map(({ id }) => id)).toEqual(['a2', 'b1', 'a3', 'b2', 'b3']);
});
