import type { MessageInitShape } from '@bufbuild/protobuf';
import { describe, expect, jest, test } from '@jest/globals';
import { failoverKindOf } from '../../../src/broker/sessions/session-id.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-level.ts';
import { Broker, TaskState } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { Refusal } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { CancelOutcome, Durability } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { TaskSchema } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { Outcome, Priority } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { systemClock } from '../../../src/std/system.ts';
import { leaseHashOf } from '../../../src/wire/native/frames/lease.ts';
import { Agent } from '../../support/clients/agent.ts';
import type { Settings, TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';

const hub = brokers();

type TaskInit = MessageInitShape<typeof TaskSchema>;

/** A short grace period, and immediate retries. */
const SHORT_TIMEOUTS: Settings = {
  session: { heartbeatMs: '50ms', timeoutMs: '60s', graceMs: '100ms' },
  delivery: { backoffInitialMs: '0', backoffMaxMs: '0' },
};
/** No session or task expires while a test runs. */
const LONG_TIMEOUTS: Settings = {
  session: { graceMs: '60s' },
  delivery: { backoffInitialMs: '0', backoffMaxMs: '0' },
};

function tasks(to: string, ...ids: string[]): TaskInit[] {
  return ids.map((id) => ({ id, to }));
}

async function taskOf(broker: TestBroker, taskId: string, mailbox: string) {
  return (await broker.call(Broker.method.getTask, { taskId, mailbox })).task;
}

async function state(broker: TestBroker, taskId: string, mailbox: string): Promise<TaskState | undefined> {
  return (await taskOf(broker, taskId, mailbox))?.state;
}

async function refusalOf(agent: Agent, task: TaskInit): Promise<Refusal | undefined> {
  return (await agent.publish([task])).refused[0];
}

/** A session with one attachment. */
async function worker(broker: TestBroker, mailbox: string, window = 100): Promise<Agent> {
  const agent = await Agent.connect(broker);
  expect((await agent.attach(1, mailbox, { window })).code).toBe(0);
  return agent;
}

describe('sessions', () => {
  test('a session with a deadline of a month stays open', async () => {
    const agent = Agent.open(await hub.start(), undefined, { 'grpc-timeout': `${30 * 24 * 3600}S` });
    agent.send({ hello: {} });
    await agent.welcomes.next();
    for (let beats = 0; beats < 20; beats++) {
      agent.send({ heartbeat: {} });
      await agent.heartbeats.next();
    }
  });

  test("a session is welcomed with its id and the broker's limits", async () => {
    const broker = await hub.start({ data: { log: 'file' }, limits: { window: 50, batchTasks: 500 } });
    const { welcome } = await Agent.connect(broker);
    expect(welcome).toMatchObject({
      resumed: false,
      heartbeatMs: 3000,
      graceMs: 10_000,
      durability: Durability.SYNCED,
      broker: broker.broker.id,
      level: FEATURE_LEVEL,
      limits: { window: 50, batchTasks: 500, taskBytes: 4 * 2 ** 20, frameBytes: 8 * 2 ** 20 },
    });
    expect(welcome?.sessionId).toMatch(/^[0-9a-f]{16}$/);
  });

  test.each([
    ['quick', true],
    ['slow', false],
  ])('a session is %s if fails_over_quickly is %s', async (kind, failsOverQuickly) => {
    const agent = await Agent.connect(await hub.start(), { failsOverQuickly });
    expect(failoverKindOf(agent.sessionId)).toBe(kind);
  });

  test('a resumed session keeps its leases and attachments', async () => {
    const broker = await hub.start(LONG_TIMEOUTS);
    const before = await worker(broker, 'worker');
    await before.publish(tasks('worker', 'a'));
    const { lease } = await before.delivery();
    await before.drop();
    const after = await Agent.connect(broker, {
      sessionId: before.sessionId,
      incarnation: 1,
      inFlight: [lease],
    });
    expect(after.welcome).toMatchObject({ resumed: true, sessionId: before.sessionId });
    expect(await state(broker, 'a', 'worker')).toBe(TaskState.RUNNING);
    after.complete(lease);
    expect((await after.settled()).refused).toEqual([]);
    await after.publish(tasks('worker', 'b'));
    expect(await after.ids(1)).toEqual(['b']);
  });

  test('leases that a resumed session does not list are released without counting an attempt', async () => {
    const broker = await hub.start(LONG_TIMEOUTS);
    const before = await worker(broker, 'worker');
    await before.publish(tasks('worker', 'a', 'b', 'c'));
    const [, b] = await before.deliveries.take(3);
    await before.drop();
    const inFlight = [b!.lease];
    const after = await Agent.connect(broker, { sessionId: before.sessionId, incarnation: 1, inFlight });
    const again = await after.deliveries.take(2);
    expect(again.map(({ task, attempt }) => [task?.id, attempt])).toEqual([
      ['a', 1],
      ['c', 1],
    ]);
    after.complete(b!.lease);
    expect((await after.settled()).refused).toEqual([]);
  });

  test('a resumed session gets the window that it states, because a window update may have been lost', async () => {
    const broker = await hub.start(LONG_TIMEOUTS);
    const before = await worker(broker, 'worker', 1);
    await before.publish(tasks('worker', 'a', 'b'));
    const { lease } = await before.delivery();
    await before.drop();
    const hello = { sessionId: before.sessionId, incarnation: 1, inFlight: [lease] };
    const after = await Agent.connect(broker, hello);
    expect((await after.attach(1, 'worker', { window: 2 })).code).toBe(0);
    expect(await after.ids(1)).toEqual(['b']);
  });

  test('a resumed session receives the tasks that arrived while it was disconnected', async () => {
    const broker = await hub.start(LONG_TIMEOUTS);
    const before = await worker(broker, 'worker');
    await before.drop();
    await until(() => !broker.broker.sessions.get(before.sessionId)?.connected);
    const other = await Agent.connect(broker);
    await other.publish(tasks('worker', 'a', 'b'));
    expect(before.deliveries.pending).toEqual([]);
    const after = await Agent.connect(broker, { sessionId: before.sessionId, incarnation: 1 });
    expect(await after.ids(2)).toEqual(['a', 'b']);
  });

  test('the highest incarnation owns a session, and lower ones are closed or refused', async () => {
    const broker = await hub.start(LONG_TIMEOUTS);
    const first = await worker(broker, 'worker');
    const { sessionId } = first;
    const second = await Agent.connect(broker, { sessionId, incarnation: 3 });
    expect((await first.status).code).toBe(10);
    for (const incarnation of [0, 2, 3]) {
      const stale = Agent.open(broker);
      stale.send({ hello: { sessionId, incarnation } });
      expect((await stale.status).code).toBe(10);
    }
    await second.publish(tasks('worker', 'a'));
    expect(await second.ids(1)).toEqual(['a']);
  });

  test('a session that resumes after its grace period loses the redelivered leases and keeps the rest', async () => {
    const broker = await hub.start(SHORT_TIMEOUTS);
    const before = await worker(broker, 'worker');
    await before.publish(tasks('worker', 'a', 'b'));
    const inFlight = (await before.deliveries.take(2)).map(({ lease }) => lease);
    await before.drop();
    const other = await worker(broker, 'worker', 1);
    const { task, attempt } = await other.delivery();
    expect({ id: task?.id, attempt }).toEqual({ id: 'a', attempt: 2 });
    const { sessionId } = before;
    const after = await Agent.connect(broker, { sessionId, incarnation: 1, inFlight });
    expect(after.welcome).toMatchObject({ resumed: true, sessionId });
    expect(Buffer.from((await after.abort()).lease)).toEqual(Buffer.from(inFlight[0]!));
    expect(await state(broker, 'b', 'worker')).toBe(TaskState.RUNNING);
    // Its first attempt fails only now.
    after.fail(inFlight[1]!, { retryable: true });
    expect((await after.settled()).refused).toEqual([]);
    await after.attach(1, 'worker');
    const again = await after.delivery();
    expect([again.task?.id, again.attempt]).toEqual(['b', 2]);
  });

  test('a failure that is repeated after the grace period counts as one attempt', async () => {
    const broker = await hub.start(SHORT_TIMEOUTS);
    const before = await worker(broker, 'worker');
    await before.publish(tasks('worker', 'a'));
    const { lease } = await before.delivery();
    const failure = { retryable: true, retryAfterMs: 3_600_000 };
    before.fail(lease, failure);
    await before.settled();
    const { sessionId } = before;
    await before.drop();
    await until(() => !broker.broker.sessions.get(sessionId));
    const after = await Agent.connect(broker, { sessionId, incarnation: 1, inFlight: [lease] });
    after.fail(lease, failure);
    expect((await after.settled()).refused).toMatchObject([{ code: 9 }]);
    expect(await taskOf(broker, 'a', 'worker')).toMatchObject({ state: TaskState.DELAYED, attempts: 1 });
  });

  test('a goodbye ends a session at once, and requeues its tasks without counting an attempt', async () => {
    const broker = await hub.start(LONG_TIMEOUTS);
    const leaving = await worker(broker, 'worker');
    await leaving.publish(tasks('worker', 'a'));
    await leaving.delivery();
    const other = await worker(broker, 'worker');
    leaving.send({ goodbye: true });
    expect((await leaving.status).code).toBe(0);
    const { task, attempt } = await other.delivery();
    expect({ id: task?.id, attempt }).toEqual({ id: 'a', attempt: 1 });
    expect(broker.broker.sessions.get(leaving.sessionId)).toBeUndefined();
  });

  test('after two heartbeat mismatches the broker requests the lease list, and redelivers what the client never got', async () => {
    const broker = await hub.start(LONG_TIMEOUTS);
    const agent = await worker(broker, 'worker');
    await agent.publish(tasks('worker', 'a', 'b'));
    const [a, b] = await agent.deliveries.take(2);
    const hash = (leases: Uint8Array[]): number =>
      leases.reduce((sum, lease) => sum ^ leaseHashOf(lease, 0), 0) >>> 0;
    agent.send({ heartbeat: { inFlight: 2, hash: hash([a!.lease, b!.lease]) } });
    expect(await agent.heartbeats.next()).toMatchObject({ inFlight: 2, hash: hash([a!.lease, b!.lease]) });
    agent.send({ heartbeat: { inFlight: 1, hash: hash([a!.lease]) } });
    await agent.heartbeats.next();
    expect(agent.listRequests.pending).toEqual([]);
    agent.send({ heartbeat: { inFlight: 1, hash: hash([a!.lease]) } });
    await agent.listRequests.next();
    agent.send({ inFlight: { leases: [a!.lease] } });
    const again = await agent.delivery();
    expect([again.task?.id, again.attempt]).toEqual(['b', 1]);
    agent.send({ heartbeat: { inFlight: 2, hash: hash([a!.lease, again.lease]) } });
    await agent.heartbeats.next((beat) => beat.hash === hash([a!.lease, again.lease]));
  });

  test('a stopping broker tells a session to reconnect, and accepts its settlements until the deadline', async () => {
    const broker = await hub.start({ ...LONG_TIMEOUTS, data: { log: 'file' }, stop: { deadlineMs: '5s' } });
    const agent = await worker(broker, 'worker');
    await agent.publish(tasks('worker', 'a'));
    const { lease } = await agent.delivery();
    const stopped = broker.stop();
    const { draining, deadlineMs } = await agent.goAways.next();
    expect({ draining, deadlineMs }).toEqual({ draining: true, deadlineMs: 5000 });
    agent.complete(lease);
    expect((await agent.settled()).refused).toEqual([]);
    await stopped;
    await agent.status;
    await broker.start();
    expect(await state(broker, 'a', 'worker')).toBe(TaskState.SUCCEEDED);
  });

  test('a session that settles nothing does not delay a stop, even if the clock is set back', async () => {
    const broker = await hub.start();
    const stubborn = await worker(broker, 'stubborn');
    await stubborn.publish(tasks('stubborn', 'a'));
    await stubborn.delivery();
    const stopped = broker.stop();
    const { now } = Date;
    const clock = jest.spyOn(Date, 'now').mockImplementation(() => now() - 3_600_000);
    try {
      await stopped;
    } finally {
      clock.mockRestore();
    }
  });

  test('a session with long-running tasks does not delay a stop', async () => {
    const broker = await hub.start({ ...LONG_TIMEOUTS, stop: { deadlineMs: '1h' } });
    const busy = await worker(broker, 'busy');
    await busy.publish(tasks('busy', 'a'));
    await busy.delivery();
    await broker.stop();
    expect((await busy.goAways.next()).draining).toBe(true);
  });

  test('after a broker restart a session keeps the leases that it lists, and the others are released', async () => {
    const broker = await hub.start({ ...LONG_TIMEOUTS, data: { log: 'file' }, stop: { deadlineMs: '0' } });
    const before = await worker(broker, 'worker');
    await before.publish(tasks('worker', 'a', 'b'));
    const [a] = await before.deliveries.take(2);
    await broker.restart();
    const { sessionId } = before;
    const after = await Agent.connect(broker, { sessionId, incarnation: 1, inFlight: [a!.lease] });
    expect(after.welcome).toMatchObject({ resumed: true, sessionId });
    await after.attach(1, 'worker');
    const again = await after.delivery();
    expect([again.task?.id, again.attempt]).toEqual(['b', 1]);
    after.complete(a!.lease);
    expect((await after.settled()).refused).toEqual([]);
    expect(await state(broker, 'a', 'worker')).toBe(TaskState.SUCCEEDED);
  });

  test('a session keeps its leases even if the broker expired it and then restarted', async () => {
    const broker = await hub.start({ ...SHORT_TIMEOUTS, data: { log: 'file' } });
    const before = await worker(broker, 'worker');
    await before.publish(tasks('worker', 'a'));
    const { lease } = await before.delivery();
    const { sessionId } = before;
    await before.drop();
    await until(() => !broker.broker.sessions.get(sessionId));
    await broker.restart();
    expect(await state(broker, 'a', 'worker')).toBe(TaskState.QUEUED);
    const after = await Agent.connect(broker, { sessionId, incarnation: 1, inFlight: [lease] });
    expect(await taskOf(broker, 'a', 'worker')).toMatchObject({ state: TaskState.RUNNING, attempts: 0 });
    await broker.restart();
    const last = await Agent.connect(broker, { sessionId, incarnation: 2, inFlight: [lease] });
    last.complete(lease);
    expect((await last.settled()).refused).toEqual([]);
    expect(last.aborts.pending).toEqual([]);
    expect(after.aborts.pending).toEqual([]);
  });
});

describe('tasks', () => {
  test('a completed task ends, and its result reaches the requester', async () => {
    const broker = await hub.start();
    const requester = await worker(broker, 'reply:asker');
    const executor = await worker(broker, 'worker');
    await requester.publish([{ id: 'a', to: 'worker', type: 'sum', requester: 'asker', contextId: 'talk' }]);
    const { lease } = await executor.delivery();
    executor.complete(lease, {
      payload: Buffer.from('4'),
      contentType: 'text/plain',
      headers: { cost: '1' },
    });
    const { result, lease: resultLease } = await requester.delivery();
    expect(result).toMatchObject({
      taskId: 'a',
      to: 'worker',
      type: 'sum',
      requester: 'asker',
      outcome: Outcome.SUCCEEDED,
      executor: 'worker',
      contentType: 'text/plain',
      attempts: 1,
      headers: { cost: '1' },
      contextId: 'talk',
    });
    expect(Buffer.from(result!.payload).toString()).toBe('4');
    requester.complete(resultLease);
    expect((await requester.settled()).refused).toEqual([]);
    expect(await state(broker, 'a', 'worker')).toBe(TaskState.SUCCEEDED);
  });

  test("a permanently failed task becomes a dead letter, and the requester gets the worker's error", async () => {
    const broker = await hub.start();
    const agent = await worker(broker, 'worker');
    await agent.attach(2, 'reply:asker');
    await agent.publish([{ id: 'a', to: 'worker', requester: 'asker' }]);
    const { lease } = await agent.delivery();
    agent.fail(lease, {
      error: 'too hard',
      retryable: false,
      payload: Buffer.from('why'),
      contentType: 'text/plain',
    });
    const { result } = await agent.delivery();
    expect(result).toMatchObject({
      taskId: 'a',
      outcome: Outcome.FAILED,
      error: 'too hard',
      executor: 'worker',
      attempts: 1,
      contentType: 'text/plain',
    });
    expect(Buffer.from(result!.payload).toString()).toBe('why');
    const seen = await taskOf(broker, 'a', 'worker');
    expect(seen).toMatchObject({
      mailbox: 'dead:worker',
      state: TaskState.DEAD,
      deadReason: 'rejected',
      deadError: 'too hard\nwhy',
      attempts: 1,
    });
  });

  test('a failed task is retried until its attempts are used up', async () => {
    const broker = await hub.start(LONG_TIMEOUTS);
    const agent = await worker(broker, 'worker');
    await agent.attach(2, 'reply:asker');
    await agent.publish([{ id: 'a', to: 'worker', requester: 'asker', maxAttempts: 3 }]);
    for (const attempt of [1, 2, 3]) {
      const delivery = await agent.delivery();
      expect(delivery.attempt).toBe(attempt);
      agent.fail(delivery.lease, { error: `attempt ${attempt}`, retryable: true });
    }
    const { result } = await agent.delivery();
    expect(result).toMatchObject({ outcome: Outcome.FAILED, error: 'attempt 3', attempts: 3 });
    expect(await taskOf(broker, 'a', 'worker')).toMatchObject({
      state: TaskState.DEAD,
      deadReason: 'attempts',
      attempts: 3,
      maxAttempts: 3,
    });
  });

  test('a retry waits for the delay that the worker or the task specifies', async () => {
    const broker = await hub.start();
    const agent = await worker(broker, 'worker');
    await agent.publish([
      { id: 'by worker', to: 'worker' },
      { id: 'by task', to: 'worker', backoffMs: 40_000 },
    ]);
    const [first, second] = await agent.deliveries.take(2);
    agent.fail(first!.lease, { retryable: true, retryAfterMs: 1_000_000 });
    agent.fail(second!.lease, { retryable: true });
    await agent.settleAcks.take(2);
    for (const [id, min, max] of [
      ['by worker', 990_000, 1_000_000],
      ['by task', 10_000, 40_000],
    ] as const) {
      await until(async () => (await state(broker, id, 'worker')) === TaskState.DELAYED);
      const { notBeforeMs = 0n } = (await taskOf(broker, id, 'worker')) ?? {};
      expect(Number(notBeforeMs) - Date.now()).toBeGreaterThan(min);
      expect(Number(notBeforeMs) - Date.now()).toBeLessThanOrEqual(max);
    }
  });

  test('a released task returns to the front of its queue without counting an attempt', async () => {
    const broker = await hub.start();
    const agent = await worker(broker, 'worker', 1);
    await agent.publish(tasks('worker', 'a', 'b', 'c'));
    agent.release((await agent.delivery()).lease);
    expect((await agent.settled()).refused).toEqual([]);
    // The task is withheld until the release is in the log, so the next task is delivered first.
    const b = await agent.delivery();
    agent.complete(b.lease);
    const a = await agent.delivery();
    expect([b.task?.id, a.task?.id, a.attempt]).toEqual(['b', 'a', 1]);
    agent.complete(a.lease);
    expect(await agent.ids(1)).toEqual(['c']);
  });

  test('tasks are delivered in the order of acceptance', async () => {
    const broker = await hub.start();
    const agent = await Agent.connect(broker);
    const ids = Array.from({ length: 500 }, (_, index) => `t${index}`);
    for (let from = 0; from < ids.length; from += 50)
      await agent.publish(tasks('worker', ...ids.slice(from, from + 50)));
    await agent.attach(1, 'worker', { window: 1000 });
    expect(await agent.ids(ids.length)).toEqual(ids);
  });

  test('tasks are delivered by priority, and unspecified means medium', async () => {
    const broker = await hub.start();
    const agent = await Agent.connect(broker);
    const { LOW, UNSPECIFIED, MEDIUM, HIGH, CRITICAL, URGENT } = Priority;
    const levels = [LOW, UNSPECIFIED, MEDIUM, HIGH, CRITICAL, URGENT];
    await agent.publish(levels.map((priority) => ({ id: `p${priority}`, to: 'worker', priority })));
    await agent.attach(1, 'worker');
    expect(await agent.ids(6)).toEqual(['p5', 'p4', 'p3', 'p0', 'p2', 'p1']);
  });

  test('the workers of a capability share its tasks, within their windows', async () => {
    const broker = await hub.start();
    const one = await worker(broker, 'type:ocr', 3);
    const two = await worker(broker, 'type:ocr', 5);
    await one.publish(Array.from({ length: 20 }, (_, index) => ({ id: `t${index}`, to: 'type:ocr' })));
    const first = [...(await one.deliveries.take(3)), ...(await two.deliveries.take(5))];
    expect(new Set(first.map(({ task }) => task?.id)).size).toBe(8);
    one.send({ heartbeat: {} });
    two.send({ heartbeat: {} });
    await Promise.all([one.heartbeats.next(), two.heartbeats.next()]);
    expect([...one.deliveries.pending, ...two.deliveries.pending]).toEqual([]);
    one.send({ window: [{ attachment: 1, window: 15 }] });
    expect(await one.deliveries.take(12)).toHaveLength(12);
  });

  test('a detached worker keeps its leases, and new tasks go to the next worker', async () => {
    const broker = await hub.start();
    const leaving = await worker(broker, 'worker', 1);
    await leaving.publish(tasks('worker', 'a', 'b'));
    const { lease } = await leaving.delivery();
    leaving.send({ detach: [{ attachment: 1 }] });
    const staying = await worker(broker, 'worker');
    expect(await staying.ids(1)).toEqual(['b']);
    leaving.complete(lease);
    expect((await leaving.settled()).refused).toEqual([]);
  });

  test('a task can be completed only once', async () => {
    const broker = await hub.start(LONG_TIMEOUTS);
    const agent = await worker(broker, 'worker');
    await agent.publish(tasks('worker', 'a'));
    const { lease } = await agent.delivery();
    agent.complete(lease);
    agent.complete(lease);
    agent.fail(lease, { retryable: true });
    const acks = await agent.settleAcks.take(3);
    expect(acks.map(({ refused }) => refused.map(({ code }) => code)).sort()).toEqual([[], [9], [9]]);
    await agent.publish(tasks('worker', 'mark'));
    expect(await agent.ids(1)).toEqual(['mark']);
  });

  test('a worker that lost its lease can still complete the task, if no other worker has', async () => {
    const broker = await hub.start(LONG_TIMEOUTS);
    const slow = await worker(broker, 'worker', 1);
    await slow.publish([{ id: 'a', to: 'worker', maxRunMs: 60_000 }]);
    const { lease } = await slow.delivery();
    slow.send({ extend: [{ lease, runMs: 1 }] });
    await slow.abort();
    const { lease: second, attempt } = await slow.delivery();
    expect(attempt).toBe(2);
    slow.complete(lease);
    expect((await slow.settled()).refused).toEqual([]);
    slow.complete(second);
    expect((await slow.settled()).refused).toMatchObject([{ code: 9 }]);
    await slow.publish(tasks('worker', 'b'));
    expect(await slow.ids(1)).toEqual(['b']);
  });

  test('a task may run for as long as its lease is extended', async () => {
    const broker = await hub.start(LONG_TIMEOUTS);
    const agent = await worker(broker, 'worker');
    await agent.publish([
      { id: 'short', to: 'worker', maxRunMs: 1000 },
      { id: 'long', to: 'worker', maxRunMs: 1000 },
    ]);
    const [short, long] = await agent.deliveries.take(2);
    agent.send({ extend: [{ lease: long!.lease, runMs: 60_000 }] });
    const { lease, reason } = await agent.abort();
    expect({ lease, reason }).toEqual({
      lease: short!.lease,
      reason: 'the task ran longer than its max_run_ms',
    });
    expect(await agent.ids(1)).toEqual(['short']);
    agent.complete(long!.lease);
    expect((await agent.settled()).refused).toEqual([]);
    agent.send({ extend: [{ lease: long!.lease }] });
    await agent.aborts.next(({ reason }) => reason === 'the lease has ended');
  });

  test("a task that a worker's type filter excludes waits for another worker", async () => {
    const broker = await hub.start();
    const paintWorker = await Agent.connect(broker);
    await paintWorker.attach(1, 'studio', { types: ['paint'] });
    await paintWorker.publish([
      { id: 'song', to: 'studio', type: 'sing' },
      { id: 'picture', to: 'studio', type: 'paint' },
    ]);
    expect(await paintWorker.ids(1)).toEqual(['picture']);
    const singWorker = await Agent.connect(broker);
    await singWorker.attach(1, 'studio', { types: ['sing'] });
    expect(await singWorker.ids(1)).toEqual(['song']);
  });

  test('filtered-out tasks do not block the tasks behind them, however many there are', async () => {
    const broker = await hub.start();
    const agent = await Agent.connect(broker);
    const others = Array.from({ length: 500 }, (_, index) => ({
      id: `o${index}`,
      to: 'studio',
      type: 'sing',
    }));
    await agent.publish([...others, { id: 'before', to: 'studio', type: 'paint' }]);
    await agent.attach(1, 'studio', { types: ['paint'] });
    expect(await agent.ids(1)).toEqual(['before']);
    await agent.publish([{ id: 'after', to: 'studio', type: 'paint' }]);
    expect(await agent.ids(1)).toEqual(['after']);
    const all = await worker(broker, 'studio', 1000);
    expect(await all.ids(others.length)).toEqual(others.map(({ id }) => id));
  });

  test('consuming listeners get copies beside the workers; without workers, the first copy ends the task', async () => {
    const broker = await hub.start();
    const executor = await worker(broker, 'worker');
    const listener = await Agent.connect(broker);
    await listener.attach(1, 'worker', { listener: true, consume: true });
    await executor.publish(tasks('worker', 'a'));
    const { lease } = await executor.delivery();
    const copy = await listener.delivery();
    expect({ id: copy.task?.id, lease: copy.lease }).toEqual({ id: 'a', lease: Buffer.alloc(0) });
    executor.complete(lease);
    await executor.settled();
    executor.send({ detach: [{ attachment: 1 }] });
    await executor.publish(tasks('worker', 'b'));
    expect(await listener.ids(1)).toEqual(['b']);
    await until(async () => (await state(broker, 'b', 'worker')) === TaskState.DELIVERED);
  });
});

describe('publishing', () => {
  test('republishing an id to the same mailbox has no effect, before and after the task ends', async () => {
    const broker = await hub.start({ ...LONG_TIMEOUTS, data: { log: 'file' } });
    const agent = await worker(broker, 'worker');
    expect((await agent.publish(tasks('worker', 'a', 'a'))).refused).toEqual([]);
    expect((await agent.publish(tasks('worker', 'a'))).refused).toEqual([]);
    const { lease } = await agent.delivery();
    agent.complete(lease);
    await agent.settled();
    expect((await agent.publish(tasks('worker', 'a'))).refused).toEqual([]);
    await broker.restart();
    const again = await worker(broker, 'worker');
    await again.attach(2, 'other');
    await again.publish([...tasks('worker', 'a'), ...tasks('other', 'a'), ...tasks('worker', 'mark')]);
    const got = await again.deliveries.take(2);
    expect(got.map(({ task }) => [task?.to, task?.id]).sort()).toEqual([
      ['other', 'a'],
      ['worker', 'mark'],
    ]);
  });

  test('the broker assigns and returns an id for a task without one', async () => {
    const broker = await hub.start();
    const agent = await worker(broker, 'worker');
    const { assigned } = await agent.publish([
      { to: 'worker' },
      { id: 'mine', to: 'worker' },
      { to: 'worker' },
    ]);
    expect(assigned.map(({ index }) => index)).toEqual([0, 2]);
    expect(await agent.ids(3)).toEqual([assigned[0]!.id, 'mine', assigned[1]!.id]);
  });

  test('a delayed task is not delivered early', async () => {
    const broker = await hub.start();
    const agent = await worker(broker, 'worker');
    const notBefore = Math.ceil(systemClock.now()) + 300;
    await agent.publish([
      { id: 'much later', to: 'worker', notBeforeMs: BigInt(notBefore + 3_600_000) },
      { id: 'later', to: 'worker', notBeforeMs: BigInt(notBefore) },
    ]);
    expect(await agent.ids(1)).toEqual(['later']);
    expect(systemClock.now()).toBeGreaterThanOrEqual(notBefore);
    expect(await state(broker, 'much later', 'worker')).toBe(TaskState.DELAYED);
  });

  test('a task past its deadline becomes a dead letter without delivery, and its requester is notified', async () => {
    const broker = await hub.start();
    const requester = await worker(broker, 'reply:asker');
    await requester.publish([
      { id: 'a', to: 'worker', requester: 'asker', deadlineMs: BigInt(Date.now() + 100) },
    ]);
    const { result } = await requester.delivery();
    expect(result).toMatchObject({ taskId: 'a', outcome: Outcome.EXPIRED, attempts: 0 });
    expect(result?.error).toBe('the deadline passed while nobody was there to work on it');
    expect(await taskOf(broker, 'a', 'worker')).toMatchObject({
      state: TaskState.DEAD,
      deadReason: 'deadline',
    });
    const late = await worker(broker, 'worker');
    await late.publish(tasks('worker', 'mark'));
    expect(await late.ids(1)).toEqual(['mark']);
  });

  test('a broadcast reaches every attached agent, and the ack has the number of recipients', async () => {
    const broker = await hub.start(LONG_TIMEOUTS);
    const agent = await Agent.connect(broker);
    expect((await agent.publish(tasks('*', 'nobody'))).recipients).toMatchObject([{ index: 0, count: 0 }]);
    const names = ['a', 'b', 'c', 'd', 'e', 'f', 'g'];
    for (const [index, name] of names.entries()) await agent.attach(index + 1, name);
    await agent.attach(99, 'type:other');
    expect((await agent.publish(tasks('*', 'all'))).recipients).toMatchObject([{ index: 0, count: 7 }]);
    const got = await agent.deliveries.take(7);
    expect(got.map(({ attachment }) => attachment).sort()).toEqual([1, 2, 3, 4, 5, 6, 7]);
    agent.fail(got[0]!.lease, { retryable: true, error: 'no' });
    await agent.settled();
    await agent.publish(tasks(names[got[0]!.attachment - 1]!, 'mark'));
    expect(await agent.ids(1)).toEqual(['mark']);
  });

  test('an ack states the durability, and a publish that requires more is refused', async () => {
    const memory = await Agent.connect(await hub.start());
    expect((await memory.publish(tasks('worker', 'a'))).durability).toBe(Durability.MEMORY);
    const { refused } = await memory.publish(tasks('worker', 'b'), Durability.STORED);
    expect(refused).toMatchObject([{ index: 0, code: 9, field: 'durability' }]);
    const stored = await Agent.connect(await hub.start({ data: { log: 'file', sync: 'none' } }));
    expect((await stored.publish(tasks('worker', 'a'), Durability.STORED)).durability).toBe(
      Durability.STORED,
    );
    const synced = await Agent.connect(await hub.start({ data: { log: 'file', sync: 'always' } }));
    // A single machine can't replicate.
    const { refused: alone } = await synced.publish(tasks('worker', 'a'), Durability.REPLICATED);
    expect(alone).toMatchObject([{ index: 0, code: 9, field: 'durability' }]);
    expect((await synced.publish(tasks('worker', 'a'), Durability.SYNCED)).durability).toBe(
      Durability.SYNCED,
    );
  });
});

describe('cancellation', () => {
  test('a cancel removes a queued task, aborts a running one, and reports an ended one', async () => {
    const broker = await hub.start();
    const agent = await worker(broker, 'worker', 2);
    await agent.attach(2, 'reply:asker');
    await agent.publish(
      tasks('worker', 'done', 'runs', 'waits').map((task) => ({ ...task, requester: 'asker' })),
    );
    const [done, runs] = await agent.deliveries.take(2);
    agent.complete(done!.lease);
    await agent.deliveries.take(1);
    const cancel = async (taskId: string): Promise<CancelOutcome> => {
      agent.send({ cancel: [{ call: 7n, mailbox: 'worker', taskId, reason: 'not needed' }] });
      return (await agent.cancelAnswers.next()).outcome;
    };
    const results = agent.deliveries;
    agent.send({ window: [{ attachment: 1, window: 1 }] });
    expect(await cancel('done')).toBe(CancelOutcome.TOO_LATE);
    expect(await cancel('runs')).toBe(CancelOutcome.CANCELLED);
    expect(await agent.abort()).toMatchObject({ lease: runs!.lease, reason: 'cancelled: not needed' });
    agent.complete(runs!.lease);
    await agent.settleAcks.next(({ refused }) => refused[0]?.code === 9);
    expect((await results.next(({ result }) => result?.taskId === 'runs')).result).toMatchObject({
      outcome: Outcome.CANCELLED,
      error: 'not needed',
    });
    expect(await cancel('waits')).toBe(CancelOutcome.CANCELLED);
    expect(await cancel('never')).toBe(CancelOutcome.NOT_FOUND);
    expect(await state(broker, 'runs', 'worker')).toBe(TaskState.CANCELLED);
  });

  test('a cancel finds a task without its mailbox', async () => {
    const broker = await hub.start();
    const agent = await Agent.connect(broker);
    await agent.publish(tasks('worker', 'a'));
    const cancel = async (taskId: string) =>
      (await broker.call(Broker.method.cancelTask, { taskId })).outcome;
    expect(await cancel('a')).toBe(CancelOutcome.CANCELLED);
    expect(await cancel('b')).toBe(CancelOutcome.NOT_FOUND);
  });

  test.each([1, 2, 3, 4, 5])(
    'a race between a cancel and a failure has exactly one winner (%i)',
    async () => {
      const broker = await hub.start({ ...LONG_TIMEOUTS, data: { log: 'file' } });
      const agent = await worker(broker, 'worker', 1);
      await agent.publish(tasks('worker', 'a'));
      const { lease } = await agent.delivery();
      agent.fail(lease, { retryable: true, error: 'again' });
      agent.send({ cancel: [{ call: 1n, mailbox: 'worker', taskId: 'a' }] });
      expect((await agent.cancelAnswers.next()).outcome).toBe(CancelOutcome.CANCELLED);
      await agent.publish(tasks('worker', 'b', 'c'));
      const b = await agent.delivery();
      expect(b.task?.id).toBe('b');
      agent.complete(b.lease);
      expect(await agent.ids(1)).toEqual(['c']);
      expect(await state(broker, 'a', 'worker')).toBe(TaskState.CANCELLED);
    },
  );
});

describe('results', () => {
  test('a result goes to the replica of the agent that published the task', async () => {
    const broker = await hub.start(LONG_TIMEOUTS);
    const one = await worker(broker, 'reply:planner');
    const two = await worker(broker, 'reply:planner');
    const executor = await worker(broker, 'worker');
    const tasksWithPrefix = (prefix: string) =>
      Array.from({ length: 20 }, (_, index) => ({
        id: `${prefix}${index}`,
        to: 'worker',
        requester: 'planner',
      }));
    await one.publish(tasksWithPrefix('one-'));
    await two.publish(tasksWithPrefix('two-'));
    for (const { lease } of await executor.deliveries.take(40)) executor.complete(lease);
    const [first, second] = await Promise.all([one.ids(20), two.ids(20)]);
    expect(first.every((id) => id.startsWith('one-'))).toBe(true);
    expect(second.every((id) => id.startsWith('two-'))).toBe(true);
  });

  test('a result goes to another replica if the publishing one is gone', async () => {
    const broker = await hub.start(SHORT_TIMEOUTS);
    const gone = await worker(broker, 'reply:planner');
    const executor = await worker(broker, 'worker');
    await gone.publish([{ id: 'a', to: 'worker', requester: 'planner' }]);
    const { lease } = await executor.delivery();
    await gone.drop();
    const other = await worker(broker, 'reply:planner');
    executor.complete(lease);
    expect((await other.delivery()).result?.taskId).toBe('a');
  });

  test('the result of a unary publish goes to any replica, including a later one', async () => {
    const broker = await hub.start({ ...LONG_TIMEOUTS, data: { log: 'file' } });
    await broker.call(Broker.method.publish, { tasks: [{ id: 'a', to: 'worker', requester: 'planner' }] });
    const executor = await worker(broker, 'worker');
    const { lease } = await executor.delivery();
    executor.complete(lease);
    await executor.settled();
    await broker.restart();
    const planner = await worker(broker, 'reply:planner');
    expect((await planner.delivery()).result?.taskId).toBe('a');
  });

  test('a result is redelivered until it is acknowledged', async () => {
    const broker = await hub.start(SHORT_TIMEOUTS);
    const first = await worker(broker, 'reply:planner');
    const executor = await worker(broker, 'worker');
    await first.publish([{ id: 'a', to: 'worker', requester: 'planner' }]);
    executor.complete((await executor.delivery()).lease);
    await first.delivery();
    await first.drop();
    const second = await worker(broker, 'reply:planner');
    const { result, lease } = await second.delivery();
    expect(result?.taskId).toBe('a');
    second.complete(lease);
    await second.settled();
    const { tasks: left } = await broker.call(Broker.method.listTasks, { mailbox: 'reply:planner' });
    expect(left).toEqual([]);
  });
});

describe('progress', () => {
  test("progress goes to the publishing session or else to the agent's other sessions, and shows on the task", async () => {
    const broker = await hub.start(SHORT_TIMEOUTS);
    const requester = await worker(broker, 'reply:planner');
    const replica = await worker(broker, 'reply:planner');
    const executor = await worker(broker, 'worker');
    await requester.publish([{ id: 'a', to: 'worker', requester: 'planner' }]);
    const { lease } = await executor.delivery();
    const report = (percent: number): void => {
      executor.send({ progress: [{ lease, percent, message: `${percent} %`, payload: Buffer.of(percent) }] });
    };
    report(10);
    expect(await requester.progresses.next()).toMatchObject({
      taskId: 'a',
      to: 'worker',
      requester: 'planner',
      executor: 'worker',
      percent: 10,
      message: '10 %',
      payload: Buffer.of(10),
    });
    await requester.drop();
    await until(() => broker.broker.sessions.get(requester.sessionId) === undefined);
    report(255);
    expect(await replica.progresses.next()).toMatchObject({ percent: 100, message: '255 %' });
    expect((await taskOf(broker, 'a', 'worker'))?.progress).toMatchObject({ percent: 100 });
  });
});

describe('retention', () => {
  test('an unclaimed task eventually becomes a dead letter', async () => {
    const broker = await hub.start({ retention: { taskMs: '1s' } });
    const requester = await worker(broker, 'reply:asker');
    await requester.publish([{ id: 'a', to: 'worker', requester: 'asker' }]);
    expect((await requester.delivery()).result).toMatchObject({ taskId: 'a', outcome: Outcome.EXPIRED });
    expect(await taskOf(broker, 'a', 'worker')).toMatchObject({
      state: TaskState.DEAD,
      deadReason: 'retention',
    });
  });

  test('results and dead letters expire', async () => {
    const broker = await hub.start({ retention: { resultMs: '1s', deadLetterMs: '1s' } });
    const agent = await worker(broker, 'worker');
    await agent.publish([{ id: 'a', to: 'worker', requester: 'asker' }]);
    agent.fail((await agent.delivery()).lease, { retryable: false });
    await agent.settled();
    const list = async () =>
      (await broker.call(Broker.method.listTasks, {})).tasks.map(({ mailbox }) => mailbox);
    let both: string[] = [];
    await until(async () => (both = await list()).length === 2);
    expect(both.sort()).toEqual(['dead:worker', 'reply:asker']);
    await until(async () => (await list()).length === 0);
  });

  test('above their count limit, the oldest results and dead letters are removed', async () => {
    const broker = await hub.start({ retention: { deadPerMailbox: 3, resultsPerMailbox: 2 } });
    const agent = await worker(broker, 'worker');
    const ids = ['a', 'b', 'c', 'd', 'e', 'f'];
    for (const id of ids) {
      await agent.publish([{ id, to: 'worker' }]);
      agent.fail((await agent.delivery()).lease, { retryable: false });
      await agent.settled();
    }
    const left = async (mailbox: string) =>
      (await broker.call(Broker.method.listTasks, { mailbox })).tasks.map(({ id }) => id);
    await until(async () => String(await left('dead:worker')) === 'd,e,f');
    await broker.call(Broker.method.publish, {
      tasks: ids.map((id) => ({ id: `r${id}`, to: 'worker', requester: 'asker' })),
    });
    for (const { lease } of await agent.deliveries.take(6)) agent.complete(lease);
    await until(async () => String(await left('reply:asker')) === 're,rf');
  });
});

describe('a refusal names its limit', () => {
  test('limits.taskBytes refuses tasks and results as not retryable', async () => {
    const broker = await hub.start({ limits: { taskBytes: '1KiB' } });
    const agent = await worker(broker, 'worker');
    const big = Buffer.alloc(2000);
    expect(await refusalOf(agent, { to: 'worker', payload: big })).toMatchObject({
      code: 8,
      limit: 'limits.taskBytes',
      retryAfterMs: 0,
      message: expect.stringContaining('limits.taskBytes'),
    });
    await agent.publish([{ to: 'worker' }]);
    const { lease } = await agent.delivery();
    agent.complete(lease, { payload: big });
    expect((await agent.settled()).refused).toMatchObject([{ code: 8, limit: 'limits.taskBytes' }]);
    agent.fail(lease, { payload: big });
    expect((await agent.settled()).refused).toMatchObject([{ code: 8, limit: 'limits.taskBytes' }]);
    agent.complete(lease, { headers: { trace: 'x'.repeat(2000) } });
    expect((await agent.settled()).refused).toMatchObject([{ code: 8, limit: 'limits.taskBytes' }]);
    const many = Array.from({ length: 125 }, (_, index) => [`h${index}`, '']);
    agent.complete(lease, { headers: Object.fromEntries(many) as Record<string, string> });
    expect((await agent.settled()).refused).toMatchObject([{ code: 8, limit: 'limits.taskBytes' }]);
    agent.complete(lease);
    expect((await agent.settled()).refused).toEqual([]);
  });

  test('limits.batchTasks refuses the rest of the batch', async () => {
    const broker = await hub.start({ limits: { batchTasks: 2 } });
    const agent = await Agent.connect(broker);
    const { refused } = await agent.publish(tasks('worker', 'a', 'b', 'c', 'd'));
    expect(refused.map(({ index, code, limit }) => ({ index, code, limit }))).toEqual([
      { index: 2, code: 8, limit: 'limits.batchTasks' },
      { index: 3, code: 8, limit: 'limits.batchTasks' },
    ]);
  });

  test.each([
    ['limits.mailboxDepth', { mailboxDepth: 2 }, 3, 0],
    ['limits.mailboxBytes', { mailboxBytes: '1MiB' }, 3, 700_000],
  ] as const)('%s, until workers make room', async (limit, limits, count, bytes) => {
    const broker = await hub.start({ limits });
    const agent = await Agent.connect(broker);
    const acks = [];
    for (let index = 0; index < count; index++) {
      acks.push(await refusalOf(agent, { id: `t${index}`, to: 'worker', payload: Buffer.alloc(bytes) }));
    }
    expect(acks.slice(0, -1)).toEqual(acks.slice(0, -1).map(() => undefined));
    expect(acks.at(-1)).toMatchObject({ code: 8, limit, retryAfterMs: 1000 });
    expect(await refusalOf(agent, { to: 'elsewhere' })).toBeUndefined();
    await agent.attach(1, 'worker');
    for (const { lease } of await agent.deliveries.take(count - 1)) agent.complete(lease);
    await agent.settleAcks.take(count - 1);
    await until(async () => (await refusalOf(agent, { id: 'again', to: 'worker' })) === undefined);
  });

  test('limits.mailboxes refuses a new mailbox', async () => {
    const broker = await hub.start({ limits: { mailboxes: 4 } });
    const agent = await Agent.connect(broker);
    const names = Array.from({ length: 40 }, (_, index) => `agent-${index}`);
    const { refused } = await agent.publish(names.map((to) => ({ to })));
    await until(async () => {
      const refusal = await refusalOf(agent, { to: `agent-${Math.random()}` });
      return refusal?.limit === 'limits.mailboxes' && refusal.code === 8 && refusal.retryAfterMs > 0;
    });
    expect(refused.every(({ limit }) => limit === 'limits.mailboxes')).toBe(true);
    expect(await refusalOf(agent, { id: 'known', to: 'agent-0' })).toBeUndefined();
  });

  test('limits.memoryHighWaterBytes refuses new tasks', async () => {
    const broker = await hub.start({ limits: { memoryHighWaterBytes: '64MiB' } });
    const agent = await Agent.connect(broker);
    let refusal: Refusal | undefined;
    await until(async () => (refusal = await refusalOf(agent, { to: 'worker' })) !== undefined);
    expect(refusal).toMatchObject({ code: 8, limit: 'limits.memoryHighWaterBytes', retryAfterMs: 1000 });
  });

  test('limits.sessions refuses a new session', async () => {
    const broker = await hub.start({ limits: { sessions: 1 } });
    const first = await Agent.connect(broker);
    const second = Agent.open(broker);
    second.send({ hello: {} });
    expect(await second.status).toMatchObject({
      code: 8,
      details: expect.stringContaining('limits.sessions'),
    });
    first.send({ goodbye: true });
    await first.status;
    expect((await Agent.connect(broker)).welcome?.resumed).toBe(false);
  });

  test('limits.attachmentsPerSession and limits.agentsPerSession refuse an attachment', async () => {
    const broker = await hub.start({ limits: { attachmentsPerSession: 3, agentsPerSession: 2 } });
    const agent = await Agent.connect(broker);
    expect((await agent.attach(1, 'a')).code).toBe(0);
    expect((await agent.attach(2, 'b')).code).toBe(0);
    expect(await agent.attach(3, 'c')).toMatchObject({ code: 8, limit: 'limits.agentsPerSession' });
    expect((await agent.attach(3, 'type:x', { agent: 'a' })).code).toBe(0);
    expect(await agent.attach(4, 'type:y', { agent: 'a' })).toMatchObject({
      code: 8,
      limit: 'limits.attachmentsPerSession',
    });
    agent.send({ detach: [{ attachment: 2 }] });
    expect((await agent.attach(4, 'c')).code).toBe(0);
  });

  test('limits.window caps a window instead of refusing it', async () => {
    const broker = await hub.start({ limits: { window: 3 } });
    const agent = await worker(broker, 'worker', 1000);
    await agent.publish(tasks('worker', 'a', 'b', 'c', 'd'));
    await agent.deliveries.take(3);
    agent.send({ window: [{ attachment: 1, window: 50 }], heartbeat: {} });
    await agent.heartbeats.next();
    expect(agent.deliveries.pending).toEqual([]);
  });
});

describe('queries', () => {
  test('GetTask shows a task in each of its states', async () => {
    const broker = await hub.start();
    const agent = await Agent.connect(broker, { client: 'test' });
    await agent.publish([
      {
        id: 'a',
        to: 'worker',
        type: 'sum',
        requester: 'asker',
        priority: Priority.HIGH,
        payload: Buffer.from('1+1'),
      },
    ]);
    expect(await taskOf(broker, 'a', 'worker')).toMatchObject({
      id: 'a',
      mailbox: 'worker',
      state: TaskState.QUEUED,
      type: 'sum',
      requester: 'asker',
      priority: Priority.HIGH,
      attempts: 0,
      maxAttempts: 5,
    });
    await agent.attach(1, 'worker');
    const { lease } = await agent.delivery();
    const { task } = await broker.call(Broker.method.getTask, { taskId: 'a', includeTask: true });
    expect(task).toMatchObject({ state: TaskState.RUNNING, executor: 'worker', sessionId: agent.sessionId });
    expect(Buffer.from(task!.task!.payload).toString()).toBe('1+1');
    agent.complete(lease);
    await agent.settled();
    expect(await state(broker, 'a', 'worker')).toBe(TaskState.SUCCEEDED);
    await expect(
      broker.call(Broker.method.getTask, { taskId: 'x', mailbox: 'worker' }),
    ).rejects.toMatchObject({ code: 5, details: 'there is no task x in worker' });
    await expect(broker.call(Broker.method.getTask, { taskId: 'a' })).rejects.toMatchObject({
      code: 5,
      details: 'there is no unfinished task a; if it has ended, name its mailbox',
    });
  });

  test('ListTasks pages and filters by mailbox, state, type and requester', async () => {
    const broker = await hub.start();
    const agent = await Agent.connect(broker);
    const all = Array.from({ length: 50 }, (_, index) => ({
      id: `t${String(index).padStart(2, '0')}`,
      to: 'worker',
      type: index % 2 === 0 ? 'even' : 'odd',
      requester: index < 10 ? 'first' : 'second',
    }));
    await agent.publish([...all, { id: 'x', to: 'other', type: 'even', requester: 'first' }]);
    const list = (request: object) => broker.call(Broker.method.listTasks, request);
    const seen: string[] = [];
    let pageToken = '';
    do {
      const page = await list({
        mailbox: 'worker',
        type: 'even',
        requester: 'second',
        pageSize: 7,
        pageToken,
      });
      seen.push(...page.tasks.map(({ id }) => id));
      pageToken = page.nextPageToken;
    } while (pageToken !== '');
    expect(seen).toEqual(
      all.filter((one) => one.type === 'even' && one.requester === 'second').map(({ id }) => id),
    );
    await agent.attach(1, 'other');
    await agent.delivery();
    const { tasks: running } = await list({ states: [TaskState.RUNNING] });
    expect(running.map(({ id }) => id)).toEqual(['x']);
  });

  test('ListTasks does not mistake an agent whose name ends with a number for a partition', async () => {
    const broker = await hub.start({ shards: 1 });
    const agent = await Agent.connect(broker);
    await agent.publish([
      { id: 'mine', to: 'worker' },
      { id: 'theirs', to: 'worker~2' },
    ]);
    const { tasks } = await broker.call(Broker.method.listTasks, { mailbox: 'worker' });
    expect(tasks.map(({ id }) => id)).toEqual(['mine']);
  });

  test('Locate and DescribeCluster report the owner of a mailbox and the brokers', async () => {
    const broker = await hub.start({ shards: 8, data: { log: 'file' } });
    const { shard, broker: id } = await broker.call(Broker.method.locate, { mailbox: 'worker' });
    expect({ shard, id }).toEqual({ shard: broker.broker.shardOf('worker'), id: broker.broker.id });
    expect(await broker.call(Broker.method.describeCluster, {})).toMatchObject({
      log: 'file',
      durability: Durability.SYNCED,
      shards: 8,
      broker: id,
      brokers: [{ id, shards: 8, sessions: 0, draining: false, level: FEATURE_LEVEL }],
    });
  });
});
