import { expect, test } from '@jest/globals';
import type { ConsumerSpec, Sink } from '../../../../src/broker/owner/queues/consumer.ts';
import { Owner } from '../../../../src/broker/owner/owner.ts';
import { stateOf } from '../../../../src/broker/tasks/views.ts';
import { waitOf } from '../../../../src/broker/tasks/wait-reason.ts';
import { MemoryLog } from '../../../../src/log/memory.ts';
import { TaskState, WaitCause } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskFields } from '../../../../src/wire/native/tasks/task.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { ownerOptions } from '../../../support/fixtures/owner.ts';
import { taskBytes, taskRecord } from '../../../support/tasks.ts';

const HOUR = 3_600_000;

/** An owner with one task and one worker, for tests that set the clock. */
class ClockFixture {
  readonly clock = new VirtualClock();
  readonly log = new MemoryLog({ clock: this.clock, shards: 1 });
  /** How often the task was delivered. */
  deliveries = 0;
  owner: Owner;

  constructor(task: Partial<TaskFields>) {
    const bytes = taskRecord(this.clock.now(), taskBytes({ id: 'task', ...task }));
    this.log.append(0, { subject: 'tasks', bytes, id: '' }, () => {});
    this.owner = this.startOwner();
  }

  /** Starts a new owner. */
  startOwner(): Owner {
    const { clock, log } = this;
    this.owner = new Owner(ownerOptions({ clock, log, recoveryGraceUntil: () => clock.now() }));
    this.owner.follow(() => this.owner.begin(0, () => this.owner.deliver()));
    clock.advance(10);
    const sink = {
      id: '000000000000000a',
      ready: () => true,
      deliver: () => this.deliveries++,
      leaseKept() {},
      leaseEnded() {},
      abort() {},
    } as unknown as Sink;
    const spec: Omit<ConsumerSpec, 'types' | 'taskIds'> = {
      sink,
      number: 1,
      agent: 'planner',
      listener: false,
      window: 1,
      maxWindow: 1,
      attachedAt: 0,
    };
    this.owner.attach('planner', { ...spec, types: new Set(), taskIds: new Set() });
    clock.advance(10);
    return this.owner;
  }
}

const delayed = (clock: VirtualClock, delayMs: number): Partial<TaskFields> => ({
  delayMs,
  // As the ingress computes it from the delay.
  notBeforeMs: clock.now() + delayMs,
});

test('a delay ends on time although the clock was set back, also at the next owner', () => {
  const fixture = new ClockFixture(delayed(new VirtualClock(), 5000));
  fixture.clock.set(-HOUR);
  fixture.clock.advance(4900);
  expect(fixture.deliveries).toBe(0);
  fixture.clock.advance(100);
  expect(fixture.deliveries).toBe(1);

  const moved = new ClockFixture(delayed(new VirtualClock(), 5000));
  moved.clock.set(-HOUR);
  moved.startOwner();
  moved.clock.advance(5000);
  expect(moved.deliveries).toBe(1);
});

test('a task whose delay has ended is not shown as delayed after the clock was set back', () => {
  const fixture = new ClockFixture(delayed(new VirtualClock(), 5000));
  const { clock, owner } = fixture;
  const view = () => [stateOf(owner, 0, clock.now()), waitOf(owner, 0, clock.now())?.cause];
  owner.delivery.dispatcher.pause(true);
  clock.set(-HOUR);
  expect(view()).toEqual([TaskState.DELAYED, WaitCause.DELAY]);
  clock.advance(5000);
  expect(view()).toEqual([TaskState.QUEUED, WaitCause.OWNER]);
});

test('a task with an absolute start time follows the clock when it is set', () => {
  const fixture = new ClockFixture({ notBeforeMs: new VirtualClock().now() + 2 * HOUR });
  fixture.clock.set(-HOUR);
  fixture.clock.advance(2 * HOUR);
  expect(fixture.deliveries).toBe(0);
  fixture.clock.set(HOUR);
  fixture.clock.advance(60_000);
  expect(fixture.deliveries).toBe(1);
});

test('a back-off ends on time although the clock was set back', () => {
  const { clock, owner, ...fixture } = new ClockFixture({});
  expect(fixture.deliveries).toBe(1);
  owner.tasks.attempts.retry(0, 'no luck', 5000, clock.now());
  clock.advance(10);
  clock.set(-HOUR);
  clock.advance(4900);
  expect(owner.queues.leaseTable.count()).toBe(0);
  clock.advance(100);
  expect(owner.queues.leaseTable.count()).toBe(1);
});

test('a back-off ends on time at the next owner although the clock was set back', () => {
  const fixture = new ClockFixture({});
  fixture.owner.tasks.attempts.retry(0, 'no luck', 5000, fixture.clock.now());
  fixture.clock.advance(100);
  fixture.owner.stop();
  fixture.clock.set(-HOUR);
  fixture.startOwner();
  expect(fixture.deliveries).toBe(1);
  fixture.clock.advance(5000);
  expect(fixture.deliveries).toBe(2);
});

test('setting the clock forward does not shorten a run-time limit', () => {
  const { clock, owner } = new ClockFixture({ maxRunMs: 600_000 });
  clock.set(HOUR);
  clock.advance(590_000);
  expect(owner.state.tasks.attempts[0]).toBe(0);
  clock.advance(10_000);
  expect(owner.state.tasks.attempts[0]).toBe(1);
});

test('a task whose delay ended after the clock was set back still expires', () => {
  const clock = new VirtualClock();
  const fixture = new ClockFixture({ ...delayed(clock, 5000), deadlineMs: clock.now() + HOUR });
  fixture.owner.delivery.dispatcher.pause(true);
  fixture.clock.set(-HOUR);
  fixture.clock.advance(5000);
  expect(fixture.owner.state.tasks.count).toBe(1);
  fixture.clock.advance(2 * HOUR);
  expect(fixture.deliveries).toBe(0);
  expect(fixture.owner.state.deadLetters.size).toBe(1);
});
