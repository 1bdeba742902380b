import { expect, test } from '@jest/globals';
import { EXPIRED } from '../../../../src/core/requeue-cause.ts';
import type { ConsumerSpec, Sink } from '../../../../src/broker/owner/queues/consumer.ts';
import type { OwnerOptions } from '../../../../src/broker/owner/options.ts';
import { Owner } from '../../../../src/broker/owner/owner.ts';
import { DEFAULT_NAMESPACE } from '../../../../src/core/namespace.ts';
import { MemoryLog } from '../../../../src/log/memory.ts';
import type { TaskFields } from '../../../../src/wire/native/tasks/task.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { ownerOptions } from '../../../support/fixtures/owner.ts';
import { resultRecord, taskBytes, taskRecord } from '../../../support/tasks.ts';

function worker(session: string): ConsumerSpec {
  const sink = {
    id: session,
    ready: () => true,
    deliver() {},
    leaseKept() {},
    leaseEnded() {},
    abort() {},
  } as unknown as Sink;
  const none = new Set<string>();
  return {
    sink,
    number: 1,
    agent: 'ann',
    listener: false,
    window: 1,
    maxWindow: 1,
    attachedAt: 0,
    types: none,
    taskIds: none,
  };
}

/** A serving owner with one task for ann. */
function serving(task: Partial<TaskFields> = {}): {
  readonly owner: Owner;
  readonly clock: VirtualClock;
  readonly log: MemoryLog;
} {
  const clock = new VirtualClock();
  const log = new MemoryLog({ clock, shards: 1 });
  const bytes = taskRecord(clock.now(), taskBytes({ id: 'task', to: 'ann', ...task }));
  log.append(0, { subject: 'tasks', bytes, id: '' }, () => {});
  return { owner: ownerOf(log, clock), clock, log };
}

function ownerOf(log: MemoryLog, clock: VirtualClock, options: Partial<OwnerOptions> = {}): Owner {
  const owner = new Owner(ownerOptions({ clock, log, recoveryGraceUntil: () => clock.now(), ...options }));
  owner.follow(() => owner.begin(0, () => owner.deliver()));
  clock.advance(100);
  return owner;
}

/** A listener, or a worker that is not ready because its client is disconnected. Records its deliveries in `got`. */
function receiver(session: string, listener: boolean, got: string[]): ConsumerSpec {
  const { sink, ...spec } = worker(session);
  const deliver = (): void => void got.push(session);
  return { ...spec, listener, consumes: listener, sink: { ...sink, ready: () => listener, deliver } };
}

test('detaching an attachment of an ended session again does not affect other attachments', () => {
  const { owner } = serving();
  owner.attach('ann', worker('000000000000000a'));
  const gone = owner.attach('ann', worker('000000000000000b'));
  owner.endSession('000000000000000b', EXPIRED);
  // As happens when the link that reported the attachment closes.
  owner.detach(gone);
  expect(owner.queues.audience.size(DEFAULT_NAMESPACE)).toBe(1);
});

test('a reported lease counts in the window of an earlier attachment', () => {
  const { owner } = serving();
  owner.delivery.dispatcher.pause(true);
  const spec = worker('000000000000000d');
  const consumer = owner.attach('ann', spec);
  const { order, tag } = owner.state.tasks;
  // A lease from a former owner that crashed before logging it.
  const lease = { shard: 0, order: order[0]!, tag: tag[0]!, delivery: 1, epoch: 0, slot: 0 };
  expect(owner.reconcile(spec.sink, [lease], 'all')).toEqual([]);
  expect(consumer.inFlight).toBe(1);
});

test('an inherited lease is not reachable until its holder has reported it', () => {
  const { owner, clock, log } = serving();
  const spec = worker('000000000000000e');
  owner.attach('ann', spec);
  clock.advance(100);
  const [lease] = owner.queues.leaseTable.reachableLeases();
  const next = ownerOf(log, clock);
  expect([...next.queues.leaseTable.reachableLeases()]).toEqual([]);
  next.reconcile(spec.sink, [lease!], 'all');
  expect([...next.queues.leaseTable.reachableLeases()]).toMatchObject([{ epoch: lease!.epoch }]);
});

test('an inherited lease keeps its age, and is revoked when the task exceeds its run-time limit', () => {
  const { owner, clock, log } = serving({ maxRunMs: 10_000 });
  owner.attach('ann', worker('000000000000000f'));
  const since = clock.now();
  clock.advance(5000);
  const next = ownerOf(log, clock);
  const { attempts } = next.state.tasks;
  next.attach('ann', worker('000000000000000f'));
  // A lease is logged shortly after the delivery.
  expect(Math.abs(next.queues.leaseTable.since(0) - since)).toBeLessThan(1000);
  expect(attempts[0]).toBe(0);
  clock.advance(10_000);
  expect(attempts[0]).toBe(1);
});

test('the inherited lease of a result keeps its age', () => {
  const clock = new VirtualClock();
  const log = new MemoryLog({ clock, shards: 1 });
  log.append(0, { subject: 'tasks', bytes: resultRecord(clock.now(), 'reply:ann', 1), id: '' }, () => {});
  ownerOf(log, clock).attach('reply:ann', worker('000000000000000f'));
  const since = clock.now();
  clock.advance(5000);
  const next = ownerOf(log, clock);
  expect(next.queues.leaseTable.count()).toBe(1);
  expect(Math.abs(next.queues.leaseTable.since(0) - since)).toBeLessThan(1000);
});

test('a task without a run-time limit gets the default one, which its worker can extend', () => {
  const { clock, log } = serving();
  const delivery = { ...ownerOptions({ clock, log }).delivery, maxRunMs: 10_000 };
  const owner = ownerOf(log, clock, { delivery });
  const session = '00000000000000a0';
  owner.attach('ann', worker(session));
  clock.advance(9000);
  const [lease] = owner.queues.leaseTable.reachableLeases();
  owner.queues.leaseTable.extend(lease!, session, 0);
  clock.advance(9000);
  expect(owner.state.tasks.attempts[0]).toBe(0);
  clock.advance(2000);
  expect(owner.state.tasks.attempts[0]).toBe(1);
});

test("tasks that waited for a worker go to listeners when that worker's session ends", () => {
  const got: string[] = [];
  const { owner, clock } = serving();
  owner.attach('ann', receiver('00000000000000a1', false, got));
  owner.attach('ann', receiver('00000000000000a2', true, got));
  clock.advance(1000);
  expect(got).toEqual([]);
  owner.endSession('00000000000000a1', EXPIRED);
  expect(got).toEqual(['00000000000000a2']);
});

test.each([
  ["a listener that reconnects before the worker does not get the worker's task", 1, ['worker'], 0],
  ['a listener gets the task if no worker reconnects in time', 1, ['listener'], 20_000],
  ['an event bus listener gets the task without waiting for workers', 0, ['listener'], 0],
])('after a restart %s', (_what, incarnation, taken, afterMs) => {
  const { clock, log } = serving();
  const until = clock.now() + 10_000;
  const owner = ownerOf(log, clock, { recoveryGraceUntil: () => (clock.now() < until ? until : 0) });
  const got: string[] = [];
  const attach = (name: string, listener: boolean): void => {
    const { sink, ...spec } = worker(name);
    const deliver = (): void => void got.push(name);
    owner.attach('ann', { ...spec, listener, consumes: listener, sink: { ...sink, incarnation, deliver } });
  };
  attach('listener', true);
  clock.advance(afterMs);
  attach('worker', false);
  expect(got.slice(-1)).toEqual(taken);
});

test('the result for a session that may still resume is not delivered to listeners of its agent', () => {
  const clock = new VirtualClock();
  const log = new MemoryLog({ clock, shards: 1 });
  const bytes = resultRecord(clock.now(), 'reply:ann#00000000000000b1', 1);
  log.append(0, { subject: 'tasks', bytes, id: '' }, () => {});
  const alive = new Set(['00000000000000b1']);
  const got: string[] = [];
  const owner = ownerOf(log, clock, { isAway: (session) => alive.has(session) });
  owner.attach('reply:ann', receiver('00000000000000b2', true, got));
  clock.advance(1000);
  expect(got).toEqual([]);
  alive.clear();
  owner.delivery.dispatcher.pollReplyQueues();
  expect(got).toEqual(['00000000000000b2']);
});

/** Starts counting how often the owner checks a mailbox for deliverable tasks. */
function countChecks(owner: Owner): () => number {
  let checks = 0;
  const count = owner.queues.ready.count.bind(owner.queues.ready);
  owner.queues.ready.count = (mailbox) => (checks++, count(mailbox));
  return () => checks;
}

/** Fifty sessions of one agent, and a log with a result for each. */
function manySessions(clock: VirtualClock): {
  readonly sessions: readonly string[];
  readonly log: MemoryLog;
} {
  const sessions = Array.from({ length: 50 }, (_, number) => `00000000000000${number + 10}`);
  const log = new MemoryLog({ clock, shards: 1 });
  for (const [number, session] of sessions.entries()) {
    const bytes = resultRecord(clock.now(), `reply:ann#${session}`, number + 1);
    log.append(0, { subject: 'tasks', bytes, id: '' }, () => {});
  }
  return { sessions, log };
}

/** Attaches each session to its reply queue and to the agent's reply mailbox. */
function attachAll(
  owner: Owner,
  sessions: readonly string[],
  specOf: (session: string) => ConsumerSpec,
): void {
  for (const session of sessions) {
    const spec = specOf(session);
    owner.attach(`reply:ann#${session}`, spec, owner.attach('reply:ann', spec));
  }
}

test('the result for an ended session goes to another session of its agent, without a scan of all reply queues', () => {
  const clock = new VirtualClock();
  const { sessions, log } = manySessions(clock);
  const gone = new Set<string>();
  const owner = ownerOf(log, clock, { isAway: (session) => !gone.has(session) });
  attachAll(owner, sessions, (session) => receiver(session, false, []));
  const other = owner.attach('reply:ann', worker('00000000000000c1'));
  const checks = countChecks(owner);
  gone.add(sessions[7]!);
  owner.endSession(sessions[7]!, EXPIRED);
  clock.advance(10);
  expect(other.inFlight).toBe(1);
  expect(checks()).toBeLessThan(10);
});

test("a settlement does not scan the reply queues of the agent's other sessions", () => {
  const clock = new VirtualClock();
  const { sessions, log } = manySessions(clock);
  const owner = ownerOf(log, clock);
  attachAll(owner, sessions, worker);
  clock.advance(100);
  const checks = countChecks(owner);
  const [lease] = owner.queues.leaseTable.reachableLeases();
  const slot = owner.queues.leaseTable.slotOfHeld(lease!, lease!.sink.id);
  owner.tasks.transitions.succeed(slot, '', undefined, clock.now());
  owner.settled(() => {});
  expect(checks()).toBeLessThan(10);
});

test('a new attachment does not reconsider the empty reply queues of its agent', () => {
  const clock = new VirtualClock();
  const { sessions, log } = manySessions(clock);
  const owner = ownerOf(log, clock);
  attachAll(owner, sessions, worker);
  clock.advance(100);
  for (const slot of [...owner.state.tasks.slots()])
    owner.tasks.transitions.succeed(slot, '', undefined, clock.now());
  owner.settled(() => {});
  clock.advance(100);
  let checks = 0;
  const reconsider = owner.queues.ready.reconsider.bind(owner.queues.ready);
  owner.queues.ready.reconsider = (mailbox) => (checks++, reconsider(mailbox));
  owner.attach('reply:ann', worker('00000000000000c2'));
  expect(checks).toBeLessThan(10);
});
