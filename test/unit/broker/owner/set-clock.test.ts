import { expect, test } from '@jest/globals';
import type { ConsumerSpec, Sink } from '../../../../src/broker/owner/consumer.ts';
import { Owner } from '../../../../src/broker/owner/owner.ts';
import { stateOf } from '../../../../src/broker/tasks/views.ts';
import { waitOf } from '../../../../src/broker/tasks/wait-reason.ts';
import { MemoryLog } from '../../../../src/log/memory.ts';
import { TaskState, WaitCause } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskFields } from '../../../../src/wire/native/task.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { ownerOptions } from '../../../support/owner.ts';
import { taskBytes, taskRecord } from '../../../support/tasks.ts';

const HOUR = 3_600_000;

/** An owner with one task and one worker, for tests that set the clock. */
class Desk {
  readonly clock = new VirtualClock();
  readonly log = new MemoryLog({ clock: this.clock, shards: 1 });
  /** How often the task was delivered. */
  given = 0;
  owner: Owner;

  constructor(task: Partial<TaskFields>) {
    const bytes = taskRecord(this.clock.now(), taskBytes({ id: 'task', ...task }));
    this.log.append(0, { subject: 'tasks', bytes, id: '' }, () => {});
    this.owner = this.own();
  }

  /** Starts a new owner. */
  own(): Owner {
    const { clock, log } = this;
    this.owner = new Owner(ownerOptions({ clock, log, strangersUntil: () => clock.now() }));
    this.owner.follow(() => this.owner.begin(0, () => this.owner.deliver()));
    clock.advance(10);
    const sink = {
      session: '000000000000000a',
      ready: () => true,
      deliver: () => this.given++,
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
  const desk = new Desk(delayed(new VirtualClock(), 5000));
  desk.clock.set(-HOUR);
  desk.clock.advance(4900);
  expect(desk.given).toBe(0);
  desk.clock.advance(100);
  expect(desk.given).toBe(1);

  const moved = new Desk(delayed(new VirtualClock(), 5000));
  moved.clock.set(-HOUR);
  moved.own();
  moved.clock.advance(5000);
  expect(moved.given).toBe(1);
});

test('a task whose delay has ended is not shown as delayed after the clock was set back', () => {
  const desk = new Desk(delayed(new VirtualClock(), 5000));
  const { clock, owner } = desk;
  const told = () => [stateOf(owner, 0, clock.now()), waitOf(owner, 0, clock.now())?.cause];
  owner.dispatcher.pause(true);
  clock.set(-HOUR);
  expect(told()).toEqual([TaskState.DELAYED, WaitCause.DELAY]);
  clock.advance(5000);
  expect(told()).toEqual([TaskState.QUEUED, WaitCause.OWNER]);
});

test('a task with an absolute start time follows the clock when it is set', () => {
  const desk = new Desk({ notBeforeMs: new VirtualClock().now() + 2 * HOUR });
  desk.clock.set(-HOUR);
  desk.clock.advance(2 * HOUR);
  expect(desk.given).toBe(0);
  desk.clock.set(HOUR);
  desk.clock.advance(60_000);
  expect(desk.given).toBe(1);
});

test('a back-off ends on time although the clock was set back', () => {
  const { clock, owner, ...desk } = new Desk({});
  expect(desk.given).toBe(1);
  owner.endings.retry(0, 'no luck', 5000, clock.now());
  clock.advance(10);
  clock.set(-HOUR);
  clock.advance(4900);
  expect(owner.holders.count()).toBe(0);
  clock.advance(100);
  expect(owner.holders.count()).toBe(1);
});

test('a back-off ends on time at the next owner although the clock was set back', () => {
  const desk = new Desk({});
  desk.owner.endings.retry(0, 'no luck', 5000, desk.clock.now());
  desk.clock.advance(100);
  desk.owner.stop();
  desk.clock.set(-HOUR);
  desk.own();
  expect(desk.given).toBe(1);
  desk.clock.advance(5000);
  expect(desk.given).toBe(2);
});

test('setting the clock forward does not shorten a run-time limit', () => {
  const { clock, owner } = new Desk({ maxRunMs: 600_000 });
  clock.set(HOUR);
  clock.advance(590_000);
  expect(owner.state.tasks.attempts[0]).toBe(0);
  clock.advance(10_000);
  expect(owner.state.tasks.attempts[0]).toBe(1);
});

test('a task whose delay ended after the clock was set back still expires', () => {
  const clock = new VirtualClock();
  const desk = new Desk({ ...delayed(clock, 5000), deadlineMs: clock.now() + HOUR });
  desk.owner.dispatcher.pause(true);
  desk.clock.set(-HOUR);
  desk.clock.advance(5000);
  expect(desk.owner.state.tasks.count).toBe(1);
  desk.clock.advance(2 * HOUR);
  expect(desk.given).toBe(0);
  expect(desk.owner.state.deaths.size).toBe(1);
});
