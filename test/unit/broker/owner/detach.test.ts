import { expect, test } from '@jest/globals';
import type { ConsumerSpec, Sink } from '../../../../src/broker/owner/consumer.ts';
import type { OwnerOptions } from '../../../../src/broker/owner/owner.ts';
import { Owner } from '../../../../src/broker/owner/owner.ts';
import { DEFAULT_NAMESPACE } from '../../../../src/core/namespace.ts';
import { MemoryLog } from '../../../../src/log/memory.ts';
import type { TaskFields } from '../../../../src/wire/native/task.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { ownerOptions } from '../../../support/owner.ts';
import { resultRecord, taskBytes, taskRecord } from '../../../support/tasks.ts';

function worker(session: string): ConsumerSpec {
  const sink = {
    session,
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

/** An owner that serves, with one task for ann. */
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
  const owner = new Owner(ownerOptions({ clock, log, strangersUntil: () => clock.now(), ...options }));
  owner.follow(() => owner.begin(0, () => owner.deliver()));
  clock.advance(100);
  return owner;
}

/** A listener, or a worker that takes nothing because its client is away. Notes in `got` what it gets. */
function receiver(session: string, listener: boolean, got: string[]): ConsumerSpec {
  const { sink, ...spec } = worker(session);
  const deliver = (): void => void got.push(session);
  return { ...spec, listener, sink: { ...sink, ready: () => listener, deliver } };
}

test('an attachment that went with its session can be taken away once more: others of its mailbox stay', () => {
  const { owner } = serving();
  owner.attach('ann', worker('000000000000000a'));
  const gone = owner.attach('ann', worker('000000000000000b'));
  owner.sessionGone('000000000000000b', true);
  // As when the link closes over which it was told of.
  owner.detach(gone);
  expect(owner.audience.size(DEFAULT_NAMESPACE)).toBe(1);
});

test('what a session says that it holds counts in the window of an attachment that was there before', () => {
  const { owner } = serving();
  owner.dispatcher.pause(true);
  const spec = worker('000000000000000d');
  const consumer = owner.attach('ann', spec);
  const { order, tag } = owner.state.tasks;
  // As a former owner gave it that died before the log knew.
  const lease = { shard: 0, order: order[0]!, tag: tag[0]!, delivery: 1, epoch: 0, slot: 0 };
  expect(owner.reconcile(spec.sink, [lease], 'all')).toEqual([]);
  expect(consumer.inFlight).toBe(1);
});

test('an owner names no lease of a former one before its holder has done so', () => {
  const { owner, clock, log } = serving();
  const spec = worker('000000000000000e');
  owner.attach('ann', spec);
  clock.advance(100);
  const [lease] = owner.holders.told();
  const next = ownerOf(log, clock);
  expect([...next.holders.told()]).toEqual([]);
  next.reconcile(spec.sink, [lease!], 'all');
  expect([...next.holders.told()]).toMatchObject([{ epoch: lease!.epoch }]);
});

test('a task that hangs is as old at the next owner, which takes it from its worker when it has run for too long', () => {
  const { owner, clock, log } = serving({ maxRunMs: 10_000 });
  owner.attach('ann', worker('000000000000000f'));
  const since = clock.now();
  clock.advance(5000);
  const next = ownerOf(log, clock);
  const { attempts } = next.state.tasks;
  next.attach('ann', worker('000000000000000f'));
  // The log hears of a delivery a moment after it.
  expect(Math.abs(next.holders.since(0) - since)).toBeLessThan(1000);
  expect(attempts[0]).toBe(0);
  clock.advance(10_000);
  expect(attempts[0]).toBe(1);
});

test('a result that its requester has is as old at the next owner', () => {
  const clock = new VirtualClock();
  const log = new MemoryLog({ clock, shards: 1 });
  log.append(0, { subject: 'tasks', bytes: resultRecord(clock.now(), 'reply:ann', 1), id: '' }, () => {});
  ownerOf(log, clock).attach('reply:ann', worker('000000000000000f'));
  const since = clock.now();
  clock.advance(5000);
  const next = ownerOf(log, clock);
  expect(next.holders.count()).toBe(1);
  expect(Math.abs(next.holders.since(0) - since)).toBeLessThan(1000);
});

test('a task that does not say how long it may run may run as long as the broker says, unless its worker asks for more', () => {
  const { clock, log } = serving();
  const delivery = { ...ownerOptions({ clock, log }).delivery, maxRunMs: 10_000 };
  const owner = ownerOf(log, clock, { delivery });
  const session = '00000000000000a0';
  owner.attach('ann', worker(session));
  clock.advance(9000);
  const [lease] = owner.holders.told();
  owner.holders.extend(lease!, session, 0);
  clock.advance(9000);
  expect(owner.state.tasks.attempts[0]).toBe(0);
  clock.advance(2000);
  expect(owner.state.tasks.attempts[0]).toBe(1);
});

test('what waited for a worker that does not come back goes to listeners', () => {
  const got: string[] = [];
  const { owner, clock } = serving();
  owner.attach('ann', receiver('00000000000000a1', false, got));
  owner.attach('ann', receiver('00000000000000a2', true, got));
  clock.advance(1000);
  expect(got).toEqual([]);
  owner.sessionGone('00000000000000a1', true);
  expect(got).toEqual(['00000000000000a2']);
});

test.each([
  ['a listener that is back before the worker does not get what that one is to do', 1, ['worker'], 0],
  ['a listener gets what waits if no worker has come back in time', 1, ['listener'], 20_000],
  ['agents of the event bus listen, too, and have no workers to wait for', 0, ['listener'], 0],
])('after a restart %s', (_what, incarnation, taken, afterMs) => {
  const { clock, log } = serving();
  const until = clock.now() + 10_000;
  const owner = ownerOf(log, clock, { strangersUntil: () => (clock.now() < until ? until : 0) });
  const got: string[] = [];
  const attach = (name: string, listener: boolean): void => {
    const { sink, ...spec } = worker(name);
    const deliver = (): void => void got.push(name);
    owner.attach('ann', { ...spec, listener, sink: { ...sink, incarnation, deliver } });
  };
  attach('listener', true);
  clock.advance(afterMs);
  attach('worker', false);
  expect(got.slice(-1)).toEqual(taken);
});

test('the result for a session that may still come back is not given to listeners of its agent', () => {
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
  owner.dispatcher.lookAtLanes();
  expect(got).toEqual(['00000000000000b2']);
});

/** Counts from now on how often the owner looks whether a mailbox has something to deliver. */
function looksOf(owner: Owner): () => number {
  let looks = 0;
  const count = owner.ready.count.bind(owner.ready);
  owner.ready.count = (mailbox) => (looks++, count(mailbox));
  return () => looks;
}

/** Fifty sessions of one agent, and a log with a result for each. */
function crowd(clock: VirtualClock): { readonly sessions: readonly string[]; readonly log: MemoryLog } {
  const sessions = Array.from({ length: 50 }, (_, number) => `00000000000000${number + 10}`);
  const log = new MemoryLog({ clock, shards: 1 });
  for (const [number, session] of sessions.entries()) {
    const bytes = resultRecord(clock.now(), `reply:ann#${session}`, number + 1);
    log.append(0, { subject: 'tasks', bytes, id: '' }, () => {});
  }
  return { sessions, log };
}

/** Has each session read its own results, and those of their agent. */
function seatAll(owner: Owner, sessions: readonly string[], specOf: (session: string) => ConsumerSpec): void {
  for (const session of sessions) {
    const spec = specOf(session);
    owner.attach(`reply:ann#${session}`, spec, owner.attach('reply:ann', spec));
  }
}

test('the result for a session that goes is given to others of its agent, without a look at all their results', () => {
  const clock = new VirtualClock();
  const { sessions, log } = crowd(clock);
  const gone = new Set<string>();
  const owner = ownerOf(log, clock, { isAway: (session) => !gone.has(session) });
  seatAll(owner, sessions, (session) => receiver(session, false, []));
  const heir = owner.attach('reply:ann', worker('00000000000000c1'));
  const looks = looksOf(owner);
  gone.add(sessions[7]!);
  owner.sessionGone(sessions[7]!, true);
  clock.advance(10);
  expect(heir.inFlight).toBe(1);
  expect(looks()).toBeLessThan(10);
});

test('what a session settles does not have all others of its agent looked at', () => {
  const clock = new VirtualClock();
  const { sessions, log } = crowd(clock);
  const owner = ownerOf(log, clock);
  seatAll(owner, sessions, worker);
  clock.advance(100);
  const looks = looksOf(owner);
  const [lease] = owner.holders.told();
  const slot = owner.holders.held(lease!, lease!.sink.session);
  owner.endings.succeed(slot, '', undefined, clock.now());
  owner.settled(() => {});
  expect(looks()).toBeLessThan(10);
});

test('a session that comes does not have all others of its agent looked at that have no results', () => {
  const clock = new VirtualClock();
  const { sessions, log } = crowd(clock);
  const owner = ownerOf(log, clock);
  seatAll(owner, sessions, worker);
  clock.advance(100);
  for (const slot of [...owner.state.tasks.slots()]) owner.endings.succeed(slot, '', undefined, clock.now());
  owner.settled(() => {});
  clock.advance(100);
  let looks = 0;
  const reconsider = owner.ready.reconsider.bind(owner.ready);
  owner.ready.reconsider = (mailbox) => (looks++, reconsider(mailbox));
  owner.attach('reply:ann', worker('00000000000000c2'));
  expect(looks).toBeLessThan(10);
});
