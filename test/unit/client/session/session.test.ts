import { runInNewContext } from 'node:vm';
import { create, toBinary } from '@bufbuild/protobuf';
import { describe, expect, jest, test } from '@jest/globals';
import { PermanentError, RetryLater } from '../../../../src/client/tasks/failures.ts';
import type { Delivery } from '../../../../src/client/connection/delivery.ts';
import type { Hub } from '../../../../src/client/hub/hub.ts';
import { PROBE_MS } from '../../../../src/client/workers/start-gate.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { silent } from '../../../../src/std/logger.ts';
import { ServerFrameSchema } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { Outcome } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { leaseHashOf } from '../../../../src/wire/native/frames/lease.ts';
import { FakeBroker, leaseNo } from '../../../support/brokers/fake-broker.ts';

const broken = (): HubError => new HubError('unavailable', 'the wire was cut');
const never = (): Promise<void> => new Promise(() => {});
const resolved = async <T>(broker: FakeBroker, answer: Promise<T>): Promise<T> => {
  await broker.settle();
  return answer;
};

describe('connecting', () => {
  test('the client sends a hello first, and is connected after the welcome', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected({ client: 'crew/1.2' });
    expect(broker.link.hello).toMatchObject({
      sessionId: '',
      incarnation: 1,
      client: 'crew/1.2',
      inFlight: [],
    });
    expect(hub.state).toBe('connected');
    expect(broker.states).toEqual(['connected']);
  });

  test('connect retries until its timeout, and then fails with advice', async () => {
    const broker = new FakeBroker();
    broker.autoReplies.welcome = false;
    const open = broker.client().open();
    open.catch(() => {});
    for (let dial = 0; dial < 100 && broker.states.at(-1) !== 'closed'; dial++) {
      if (!broker.link.destroyed) broker.link.break(broken());
      await broker.pass(500);
    }
    await expect(open).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.stringContaining('agenthub serve'),
    });
    expect(broker.links.length).toBeGreaterThan(5);
  });

  test('the client tries its addresses in turn, also after it has lost a broker', async () => {
    const broker = new FakeBroker();
    broker.autoReplies.welcome = false;
    const open = broker.client({ address: 'broker:1,broker:2' }).open();
    broker.link.break(broken());
    broker.autoReplies.welcome = true;
    await broker.pass(1_000);
    await open;
    broker.autoReplies.welcome = false;
    for (let attempt = 1; attempt <= 2; attempt++) {
      broker.link.break(broken());
      await broker.pass(1_000);
    }
    expect(broker.links.map(({ address }) => address)).toEqual([
      'broker:1',
      'broker:2',
      'broker:2',
      'broker:1',
    ]);
  });

  test('connect fails at once if the broker refuses the client', async () => {
    const broker = new FakeBroker();
    broker.autoReplies.welcome = false;
    const open = broker.client().open();
    broker.link.break(new HubError('unauthenticated', 'give a token'));
    await expect(open).rejects.toMatchObject({ code: 'unauthenticated' });
    expect(broker.links).toHaveLength(1);
  });

  test('a connection attempt without a welcome times out', async () => {
    const broker = new FakeBroker();
    broker.autoReplies.welcome = false;
    const open = broker.client().open();
    await broker.pass(5_000);
    broker.autoReplies.welcome = true;
    await broker.pass(1_000);
    await open;
    expect(broker.links).toHaveLength(2);
  });
});

test('an error in onStateChange does not affect the connection', async () => {
  const broker = new FakeBroker();
  const hub = await broker.connected({
    onStateChange: () => {
      throw new Error('bug');
    },
  });
  broker.link.break(broken());
  const published = hub.publish({ to: 'x' });
  await broker.pass(1_000);
  await published;
});

test('an unreachable broker is logged once, and a permanent refusal is logged as an error', async () => {
  const broker = new FakeBroker();
  const warn = jest.fn();
  const error = jest.fn();
  await broker.connected({ logger: { ...silent, warn, error } });
  broker.link.break(broken());
  await broker.pass(1_000);
  expect(warn).not.toHaveBeenCalled();

  broker.autoReplies.welcome = false;
  broker.link.break(broken());
  await broker.pass(60_000);
  expect(warn.mock.calls).toEqual([[expect.anything(), expect.stringContaining('did not answer')]]);
  broker.link.break(new HubError('unauthenticated', 'the token has expired'));
  expect(error.mock.calls).toEqual([[expect.anything(), 'disconnected permanently: the token has expired']]);
});

test('the log and onStateChange get a readable reason for a failed connection', async () => {
  const broker = new FakeBroker();
  const warn = jest.fn();
  const onStateChange = jest.fn();
  await broker.connected({ logger: { ...silent, warn }, onStateChange });
  broker.autoReplies.welcome = false;
  const refused = new HubError(
    'unavailable',
    'No connection established. Last error: Error: connect ECONNREFUSED 127.0.0.1:1. Resolution note: ',
  );
  broker.link.break(refused);
  await broker.pass(1_000);
  broker.link.break(refused);
  const message = 'no broker at broker:1: connection refused; `agenthub serve` starts one';
  expect(warn).toHaveBeenCalledWith(expect.anything(), `reconnecting: ${message}`);
  expect(onStateChange).toHaveBeenLastCalledWith('reconnecting', expect.objectContaining({ message }));
});

test('a new reason for a failed connection is logged again', async () => {
  const broker = new FakeBroker();
  const warn = jest.fn();
  await broker.connected({ logger: { ...silent, warn } });
  broker.autoReplies.welcome = false;
  for (const sign of ['ECONNREFUSED', 'ECONNREFUSED', 'Protocol error', 'ECONNREFUSED', 'Protocol error']) {
    broker.link.break(new HubError('unavailable', `No connection established. Last error: ${sign}`));
    await broker.pass(5_000);
  }
  expect(warn.mock.calls.map(([, message]) => message)).toEqual([
    expect.stringContaining('connection refused'),
    expect.stringContaining('may require TLS'),
  ]);
});

describe('reconnecting', () => {
  test('the session resumes with a higher incarnation, its leases and attachments, and resends unacknowledged batches in order', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const worker = hub.work('planner', (task) => (task.id === 'quick' ? 'done' : never()), {
      concurrency: 5,
    });
    await broker.settle();
    await worker;
    broker.autoReplies.published = false;
    broker.autoReplies.settled = false;
    const published = [];
    for (const id of ['a', 'b', 'c']) {
      published.push(hub.publish({ to: 'x', type: 't', id }));
      await broker.settle();
    }
    const [first] = broker.links;
    first!.deliver(1, leaseNo(1), { id: 'slow' });
    first!.deliver(1, leaseNo(2), { id: 'quick' });
    await broker.pass(PROBE_MS);
    expect(first!.settlements.map(({ lease }) => lease)).toEqual([Buffer.from(leaseNo(2))]);

    broker.autoReplies.published = true;
    broker.autoReplies.settled = true;
    first!.break(broken());
    expect(hub.state).toBe('reconnecting');
    await broker.pass(1_000);

    const second = broker.link;
    expect(second).not.toBe(first);
    expect(second.hello).toMatchObject({ sessionId: 's1', incarnation: 2, attachmentsComplete: true });
    expect(second.hello.inFlight).toEqual([Buffer.from(leaseNo(1)), Buffer.from(leaseNo(2))]);
    expect(second.frames[0]!.attach).toMatchObject([{ attachment: 1, mailbox: 'planner' }]);
    expect(second.publishes.flatMap(({ tasks }) => tasks.map(({ id }) => id))).toEqual(['a', 'b', 'c']);
    expect(second.publishes.map(({ batch }) => batch)).toEqual(first!.publishes.map(({ batch }) => batch));
    expect(second.settlements.map(({ lease }) => lease)).toEqual([Buffer.from(leaseNo(2))]);
    await Promise.all(published);

    second.break(broken());
    await broker.pass(1_000);
    expect(broker.link.hello.inFlight).toEqual([Buffer.from(leaseNo(1))]);
    expect(broker.link.publishes).toEqual([]);
    expect(broker.link.settles).toEqual([]);
  });

  test('an expired session loses its leases, but still sends its completions', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const signals: AbortSignal[] = [];
    const gates: PromiseWithResolvers<string>[] = [];
    const working = hub.work('planner', (task, context) => {
      if (task.id !== 'ignores it') signals.push(context.signal);
      const gate = Promise.withResolvers<string>();
      gates.push(gate);
      return gate.promise;
    });
    await broker.settle();
    await working;
    for (const [index, id] of ['ignores it', 'gives up', 'fails'].entries())
      broker.link.deliver(1, leaseNo(index + 1), { id });
    await broker.pass(PROBE_MS);

    broker.autoReplies.resumed = false;
    broker.link.break(broken());
    await broker.pass(1_000);
    expect(signals.map(({ aborted }) => aborted)).toEqual([true, true]);

    gates[0]!.resolve('after all');
    gates[1]!.resolve('half of it');
    gates[2]!.reject(new Error('aborted'));
    await broker.settle();
    expect(broker.link.settlements.map(({ lease }) => lease)).toEqual([Buffer.from(leaseNo(1))]);
    broker.link.break(broken());
    await broker.pass(1_000);
    expect(broker.link.hello).toMatchObject({ sessionId: 's2', inFlight: [] });
  });

  test('a session that belongs to another principal is replaced by a new one, with its attachments and publishes', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    let signal: AbortSignal | undefined;
    const working = hub.work('planner', (_task, context) => {
      ({ signal } = context);
      return never();
    });
    await broker.settle();
    await working;
    broker.link.deliver(1, leaseNo(1), { id: 'a' });
    broker.autoReplies.published = false;
    const published = hub.publish({ to: 'x', id: 'b' });
    await broker.settle();

    broker.autoReplies.published = true;
    broker.autoReplies.welcome = false;
    broker.link.break(broken());
    await broker.pass(1_000);
    const refused = broker.link;
    expect(refused.hello.sessionId).toBe('s1');
    broker.autoReplies.welcome = true;
    refused.break(new HubError('permission', 'not yours; open a new one', { field: 'hello.session_id' }));
    await broker.pass(2_000);
    expect(broker.link.hello).toMatchObject({ sessionId: '' });
    expect(broker.link.attaches).toMatchObject([{ attachment: 1, mailbox: 'planner' }]);
    expect(await published).toMatchObject({ id: 'b' });
    expect(signal!.aborted).toBe(true);
    expect(hub.state).toBe('connected');
  });

  test.each([
    ['the clone has resumed it', undefined],
    ['the clone has a later incarnation', 'hello.incarnation'],
  ])('a session that a clone has taken over is replaced by a new one: %s', async (_what, field) => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const { id: former } = await resolved(broker, hub.publish({ to: 'x' }));
    const taken = new HubError(
      'aborted',
      'resumed by a later connection',
      field === undefined ? {} : { field },
    );
    broker.link.break(taken);
    await broker.pass(1_000);
    expect(broker.link.hello).toMatchObject({ sessionId: '' });
    // The clone continues from the same counter.
    const { id } = await resolved(broker, hub.publish({ to: 'x' }));
    expect(id.split('-')[0]).not.toBe(former.split('-')[0]);
  });

  test('operations that start while disconnected are sent after the reconnect', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    broker.link.break(broken());
    const published = hub.publish({ to: 'x', type: 't' });
    const worker = hub.work('planner', () => {});
    const cancelled = hub.cancel({ mailbox: 'x', id: 'a' });
    await broker.pass(1_000);
    await published;
    await worker;
    broker.link.send({
      cancel: [{ call: broker.link.frames.flatMap(({ cancel }) => cancel)[0]!.call, outcome: 1 }],
    });
    expect(await cancelled).toBe('cancelled');
  });
});

describe('liveness', () => {
  test('a call that a handler makes during a redirect is sent on the next connection', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    let asked: Promise<unknown> | undefined;
    await resolved(
      broker,
      hub.work('planner', () => void (asked = hub.getTask({ id: 'a' }))),
    );
    broker.link.send({
      delivery: [{ attachment: 1, lease: leaseNo(1), task: {} }],
      goAway: { reason: 'stopping', address: 'broker:2', draining: true },
    });
    await broker.pass(1_000);
    expect(await asked).toBeUndefined();
  });

  test('a call with an expired token is retried with a new token', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    broker.link.answer = new HubError('unauthenticated', 'the token has expired');
    const asked = Promise.all([hub.getTask({ id: 'a' }), hub.getTask({ id: 'b' })]);
    await broker.pass(1_000);
    expect(await asked).toEqual([undefined, undefined]);
    expect(broker.links).toHaveLength(2);
  });

  test('heartbeats carry the count and hash of the held leases, without settled ones', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const worker = hub.work('planner', (task) => (task.id === 'quick' ? undefined : never()), {
      concurrency: 9,
    });
    await broker.settle();
    await worker;
    for (const [index, id] of ['slow', 'quick', 'slow2'].entries())
      broker.link.deliver(1, leaseNo(index + 1), { id });
    await broker.pass(3_000);
    const hash = (leaseHashOf(leaseNo(1), 0) ^ leaseHashOf(leaseNo(3), 0)) >>> 0;
    expect(broker.link.frames.flatMap(({ heartbeat }) => heartbeat ?? [])).toMatchObject([
      { inFlight: 2, hash },
    ]);
    broker.link.send({ listInFlight: true });
    await broker.settle();
    expect(
      broker.link.frames
        .at(-1)!
        .inFlight!.leases.map((lease) => lease[4])
        .sort(),
    ).toEqual([1, 3]);
  });

  test('the in-flight list includes unacknowledged settlements, because the list may overtake them', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const worker = hub.work('planner', () => 'done');
    await broker.settle();
    await worker;
    broker.autoReplies.settled = false;
    broker.link.deliver(1, leaseNo(1), { id: 'quick' });
    broker.link.send({ listInFlight: true });
    await broker.settle();
    expect(broker.link.settlements).toHaveLength(1);
    const list = broker.link.frames.findLast(({ inFlight }) => inFlight !== undefined);
    expect(list?.inFlight?.leases).toEqual([Buffer.from(leaseNo(1))]);
  });

  test('the dial timeout grows for a broker that is slow to welcome its clients', async () => {
    const broker = new FakeBroker();
    broker.autoReplies.heartbeat = false;
    const hub = await broker.connected();
    broker.autoReplies.welcome = false;
    broker.link.break(new HubError('unavailable', 'killed'));
    await broker.pass(60_000);
    const dials = broker.links.length;
    await broker.pass(15_000);
    expect(broker.links.length - dials).toBeLessThanOrEqual(1);
    broker.autoReplies.welcome = true;
    await broker.pass(25_000);
    expect(hub.state).toBe('connected');
  });

  test('the client reconnects after three missed heartbeats', async () => {
    const broker = new FakeBroker();
    await broker.connected();
    broker.autoReplies.heartbeat = false;
    await broker.pass(11_900);
    expect(broker.links).toHaveLength(1);
    await broker.pass(1_000);
    expect(broker.links).toHaveLength(2);
    expect(broker.links[0]!.destroyed).toBe(true);
    expect(broker.states).toEqual(['connected', 'reconnecting', 'connected']);
  });

  test('a malformed frame ends the connection, but not the session', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    broker.link.raw(Buffer.from([0xff, 0xff, 0xff]));
    await broker.pass(1_000);
    expect(hub.state).toBe('connected');
    expect(broker.links).toHaveLength(2);
  });
});

describe('GoAway', () => {
  test('a redirect is followed, and the leases move with the session', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const worker = hub.work('planner', never);
    await broker.settle();
    await worker;
    broker.link.deliver(1, leaseNo(1), { id: 'a' });
    broker.link.send({ goAway: { reason: 'balance', address: 'other:2', deadlineMs: 5_000 } });
    await broker.pass(1_000);
    expect(broker.link.address).toBe('other:2');
    expect(broker.link.hello.inFlight).toEqual([Buffer.from(leaseNo(1))]);
    broker.autoReplies.welcome = false;
    broker.link.break(broken());
    await broker.pass(200);
    broker.link.break(broken());
    await broker.pass(1_000);
    expect(broker.link.address).toBe('broker:1');
  });

  test('the session stays connected if the address is unreachable, and checks it again after ten minutes', async () => {
    const broker = new FakeBroker();
    await broker.connected();
    const elsewhere = { goAway: { reason: 'balance', address: 'pod-7.inside:1' } };
    broker.unreachable.add('pod-7.inside:1');
    for (const pauseMs of [6_000, 600_000]) {
      broker.link.send(elsewhere);
      await broker.pass(pauseMs);
    }
    expect(broker.probed).toHaveLength(1);
    expect(broker.states).toEqual(['connected']);
    broker.unreachable.clear();
    broker.link.send(elsewhere);
    await broker.pass(1_000);
    expect(broker.link.address).toBe('pod-7.inside:1');
  });

  test.each([
    ['the connection breaks', ({ link }: FakeBroker) => link.break(broken())],
    ['the broker drains', ({ link }: FakeBroker) => link.send({ goAway: { draining: true } })],
    ['the client closes', (_: FakeBroker, hub: Hub) => void hub.close()],
  ])('a redirect is dropped if %s while its address is checked', async (_, interrupt) => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    broker.link.send({ goAway: { reason: 'balance', address: 'other:2' } });
    interrupt(broker, hub);
    await broker.settle();
    await broker.pass(2_000);
    expect(broker.probed).toEqual(['other:2']);
    expect(broker.links.map(({ address }) => address)).not.toContain('other:2');
  });

  test('a redirect to an address that breaks the connection is followed only once', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const elsewhere = { goAway: { reason: 'balance', address: 'pod-7.inside:1' } };
    broker.autoReplies.welcome = false;
    broker.link.send(elsewhere);
    await broker.pass(200);
    expect(broker.link.address).toBe('pod-7.inside:1');
    broker.autoReplies.welcome = true;
    broker.link.break(broken());
    await broker.pass(1_000);
    expect(broker.link.address).toBe('broker:1');
    broker.link.send(elsewhere);
    await broker.pass(1_000);
    expect(hub.state).toBe('connected');
    expect(broker.links).toHaveLength(3);
    await broker.pass(600_000);
    broker.link.send(elsewhere);
    await broker.pass(1_000);
    expect(broker.link.address).toBe('pod-7.inside:1');
  });

  test('the client returns to its own address if the redirect target refuses it', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    broker.autoReplies.welcome = false;
    broker.link.send({ goAway: { reason: 'balance', address: '10.0.0.7:1' } });
    await broker.pass(200);
    expect(broker.link.address).toBe('10.0.0.7:1');
    broker.autoReplies.welcome = true;
    broker.link.break(new HubError('permission', 'RBAC: access denied'));
    await broker.pass(1_000);
    expect(broker.link.address).toBe('broker:1');
    expect(hub.state).toBe('connected');
  });

  test('a drain without a redirect lets running tasks settle, and holds new publishes for the next connection', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const gate = Promise.withResolvers<void>();
    const worker = hub.work('planner', () => gate.promise);
    await broker.settle();
    await worker;
    const [first] = broker.links;
    first!.deliver(1, leaseNo(1), { id: 'a' });
    first!.send({ goAway: { reason: 'stop', deadlineMs: 10_000, draining: true } });
    expect(hub.state).toBe('draining');
    const published = hub.publish({ to: 'x', type: 't' });
    await broker.settle();
    expect(first!.publishes).toEqual([]);
    gate.resolve();
    await broker.pass(1_000);
    expect(first!.settlements).toHaveLength(1);
    expect(first!.destroyed).toBe(true);
    await published;
    expect(broker.link.publishes).toHaveLength(1);
    expect(broker.link.hello.inFlight).toEqual([]);
  });

  test('publishes that a draining broker refuses are sent to the next broker', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    broker.autoReplies.published = false;
    const worker = hub.work('planner', never);
    await broker.settle();
    await worker;
    const [first] = broker.links;
    first!.deliver(1, leaseNo(1), { id: 'keeps the connection' });
    const published = [hub.publish({ to: 'x' }), hub.publishBatch([{ to: 'y' }, { to: 'z' }])] as const;
    await broker.settle();
    first!.send({ goAway: { reason: 'stop', deadlineMs: 10_000, draining: true } });
    for (const { batch, tasks } of first!.publishes) {
      // Other tasks of the batch may already have reached the log through an earlier connection.
      const refused = [{ index: tasks.length - 1, code: 14, message: 'draining' }];
      first!.send({ publishAck: [{ batch, refused }] });
    }
    broker.autoReplies.published = true;
    await broker.pass(10_000);
    const [, batch] = await Promise.all(published);
    expect(batch.outcomes.map(({ error }) => error)).toEqual([undefined, undefined]);
    expect(broker.link.publishes.map(({ batch }) => batch)).toEqual(
      first!.publishes.map(({ batch }) => batch),
    );
  });

  test.each([
    { address: '', first: 'the refusal' },
    { address: 'other:2', first: 'the refusal' },
    { address: '', first: 'the order to go' },
    { address: 'other:2', first: 'the order to go' },
  ])('a refusal in the frame of the GoAway is retried (next: "$address", first: $first)', async (given) => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    broker.autoReplies.published = false;
    const published = hub.publishBatch([{ to: 'y' }, { to: 'z' }]);
    await broker.settle();
    const first = broker.link;
    const { batch, tasks } = first.publishes[0]!;
    const refused = tasks.map((_task, index) => ({ index, code: 14, message: 'draining' }));
    broker.autoReplies.published = true;
    const { address } = given;
    const parts = [
      { publishAck: [{ batch, refused }] },
      { goAway: { reason: 'stop', deadlineMs: 10_000, draining: true, address } },
    ].map((part) => toBinary(ServerFrameSchema, create(ServerFrameSchema, part)));
    first.raw(Buffer.concat(given.first === 'the refusal' ? parts : parts.reverse()));
    await broker.pass(10_000);
    expect((await published).outcomes.map(({ error }) => error)).toEqual([undefined, undefined]);
    expect(broker.link).not.toBe(first);
  });

  test('a second GoAway from a draining broker does not end the next connection', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const working = hub.work('planner', never);
    await broker.settle();
    await working;
    broker.link.deliver(1, leaseNo(1), { id: 'long' });
    for (const deadlineMs of [60_000, 10_000])
      broker.link.send({ goAway: { reason: 'stopping', deadlineMs, draining: true } });
    await broker.pass(9_000);
    expect(broker.links).toHaveLength(2);
    await broker.pass(60_000);
    expect(broker.links).toHaveLength(2);
  });

  test('the client disconnects from a draining broker before its deadline', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const worker = hub.work('planner', never);
    await broker.settle();
    await worker;
    broker.link.deliver(1, leaseNo(1), { id: 'a' });
    broker.link.send({ goAway: { reason: 'stop', deadlineMs: 10_000, draining: true } });
    await broker.pass(7_900);
    expect(broker.links).toHaveLength(1);
    await broker.pass(1_100);
    expect(broker.link.hello.inFlight).toEqual([Buffer.from(leaseNo(1))]);
  });
});

describe('closing', () => {
  test('close finishes running tasks, releases waiting ones, waits for the acks, and sends a goodbye', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const gate = Promise.withResolvers<string>();
    const working = hub.work('planner', () => gate.promise, { concurrency: 1, window: 2 });
    await broker.settle();
    const worker = await working;
    broker.link.deliver(1, leaseNo(1), { id: 'runs' });
    broker.link.deliver(1, leaseNo(2), { id: 'waits' });
    const published = hub.publish({ to: 'x', type: 't' });
    const closed = hub.close();
    await broker.settle();
    expect(broker.link.frames.flatMap(({ detach }) => detach)).toMatchObject([{ attachment: 1 }]);
    expect(broker.link.settlements).toMatchObject([{ verdict: { case: 'released' } }]);
    expect(hub.state).toBe('connected');
    gate.resolve('done');
    await broker.settle();
    await Promise.all([closed, published, worker.closed]);
    expect(broker.link.settlements[1]).toMatchObject({ verdict: { case: 'completed' } });
    expect(broker.link.frames.at(-1)!.goodbye).toBe(true);
    expect(hub.state).toBe('closed');
    expect(broker.clock.pending).toBe(0);
    await expect(hub.publish({ to: 'x', type: 't' })).rejects.toMatchObject({ code: 'cancelled' });
  });

  test('closing one worker does not wait for later settlements of other workers', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const [leaving] = await resolved(broker, Promise.all([hub.work('a', () => {}), hub.work('b', () => {})]));
    broker.autoReplies.settled = false;
    const settled = async (no: number, attachment: number): Promise<bigint> => {
      broker.link.deliver(attachment, leaseNo(no), {});
      await broker.settle();
      return broker.link.settles.at(-1)!.batch;
    };
    const own = await settled(1, 1);
    let isClosed = false;
    const closed = leaving.close().then(() => (isClosed = true));
    await settled(2, 2);
    expect(isClosed).toBe(false);
    broker.link.send({ settleAck: [{ batch: own, refused: [{ code: 14, retryAfterMs: 50 }] }] });
    await broker.pass(50);
    expect(isClosed).toBe(false);
    const again = broker.link.settles.at(-1)!.batch;
    await settled(3, 2);
    for (const batch of [2n, again]) broker.link.send({ settleAck: [{ batch }] });
    await broker.settle();
    expect(isClosed).toBe(true);
    await closed;
  });

  test('close waits for the publishes of the last handlers', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const gate = Promise.withResolvers<void>();
    let published: Promise<unknown> | undefined;
    await resolved(
      broker,
      hub.work('planner', async () => {
        await gate.promise;
        published = hub.publish({ to: 'x' });
      }),
    );
    broker.link.deliver(1, leaseNo(1), {});
    const closed = hub.close();
    await broker.settle();
    broker.autoReplies.published = false;
    gate.resolve();
    await broker.settle();
    broker.link.send({ publishAck: [{ batch: broker.link.publishes[0]!.batch, durability: 4 }] });
    await broker.settle();
    await expect(published).resolves.toMatchObject({ mailbox: 'x' });
    await closed;
  });

  test('close lets batch handlers finish', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const gate = Promise.withResolvers<void>();
    await resolved(
      broker,
      hub.workBatch('planner', async (deliveries, worker) => {
        await gate.promise;
        worker.settleAll(deliveries);
      }),
    );
    broker.link.deliver(1, leaseNo(1), {});
    const closed = hub.close();
    await broker.settle();
    gate.resolve();
    await broker.settle();
    await closed;
    expect(broker.link.settlements).toMatchObject([{ lease: leaseNo(1) }]);
  });

  test('close lets a handler finish whose worker the broker has not confirmed yet', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    broker.autoReplies.attached = false;
    const gate = Promise.withResolvers<string>();
    const working = hub.work('planner', () => gate.promise);
    await broker.settle();
    broker.link.deliver(1, leaseNo(1), { id: 'runs' });
    const closed = hub.close();
    await broker.settle();
    gate.resolve('done');
    await broker.settle();
    await Promise.all([closed, (await working).closed]);
    expect(broker.link.settlements).toMatchObject([{ verdict: { case: 'completed' } }]);
  });

  test.each(['work', 'workBatch'] as const)('%s starts no worker on a closing connection', async (method) => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    void hub.close();
    const outcome = hub[method]('planner', () => {}).catch((error: unknown) => error);
    await broker.settle();
    expect(await outcome).toMatchObject({ code: 'cancelled' });
    expect(broker.link.attaches).toEqual([]);
  });

  test('close ends after its grace period', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const signals: AbortSignal[] = [];
    const working = hub.work('planner', (_task, { signal }) => {
      signals.push(signal);
      return never();
    });
    await broker.settle();
    const worker = await working;
    broker.link.deliver(1, leaseNo(1), { id: 'runs' });
    broker.autoReplies.published = false;
    const published = hub.publish({ to: 'x', type: 't' });
    published.catch(() => {});
    const closed = hub.close({ graceMs: 2_000 });
    await broker.pass(3_000);
    await closed;
    await worker.closed;
    await expect(published).rejects.toMatchObject({ code: 'cancelled' });
    expect(signals.map(({ aborted }) => aborted)).toEqual([true]);
    expect(broker.clock.pending).toBe(0);
  });

  test('close sends the goodbye on a congested connection, so that its tasks are redelivered at once', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    broker.link.writable = false;
    for (const id of ['taken', 'waits']) {
      hub.publish({ to: 'x', id }).catch(() => {});
      await broker.settle();
    }
    const closed = hub.close({ graceMs: 100 });
    await broker.pass(2_000);
    await closed;
    expect(broker.link.frames.at(-1)).toMatchObject({ goodbye: true, publish: [] });
  });

  test('a worker closes after its session has ended, even if its handlers finish later', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const gate = Promise.withResolvers<string>();
    const working = hub.work('planner', () => gate.promise);
    await broker.settle();
    const worker = await working;
    broker.link.deliver(1, leaseNo(1), { id: 'runs' });
    broker.link.break(new HubError('unauthenticated', 'the token has expired'));
    gate.resolve('done');
    await broker.settle();
    const closed = Promise.race([worker.close().then(() => 'closed'), broker.settle().then(() => 'waits')]);
    expect(await closed).toBe('closed');
  });

  describe.each(['work', 'workBatch'] as const)('a worker of %s with an unacknowledged result', (method) => {
    async function closeWorker(graceMs: number) {
      const broker = new FakeBroker();
      const warn = jest.fn();
      const hub = await broker.connected({ logger: { ...silent, warn } });
      const worker = await resolved<{ close(options: { graceMs: number }): Promise<void> }>(
        broker,
        method === 'work'
          ? hub.work('planner', () => 'done')
          : hub.workBatch('planner', (deliveries, self) => self.settleAll(deliveries)),
      );
      broker.autoReplies.settled = false;
      broker.link.deliver(1, leaseNo(1), { id: 'runs' });
      await broker.settle();
      const onClosed = jest.fn();
      void worker.close({ graceMs }).then(onClosed);
      const reconnect = async (): Promise<void> => {
        broker.autoReplies.settled = true;
        broker.link.break(broken());
        await broker.pass(500);
      };
      return { broker, warn, onClosed, reconnect };
    }

    test.each([
      [0, 30_000],
      [90_000, 90_000],
    ])('with graceMs %i closes after %i ms, and the hub keeps the result', async (graceMs, waitMs) => {
      const { broker, warn, onClosed, reconnect } = await closeWorker(graceMs);
      await broker.pass(waitMs - 1);
      expect(onClosed).not.toHaveBeenCalled();
      await broker.pass(1);
      expect(onClosed).toHaveBeenCalled();
      expect(warn.mock.calls).toEqual([[expect.anything(), expect.stringContaining('may run again')]]);
      await reconnect();
      expect(broker.link.settlements).toHaveLength(1);
    });

    test('closes without a warning as soon as the next connection has the ack', async () => {
      const { broker, warn, onClosed, reconnect } = await closeWorker(0);
      await reconnect();
      expect(onClosed).toHaveBeenCalled();
      await broker.pass(60_000);
      expect(warn).not.toHaveBeenCalled();
    });
  });

  test('a closing batch worker takes no more tasks', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    let taken = 0;
    const working = hub.workBatch('planner', (deliveries, worker) => {
      taken += deliveries.length;
      worker.settleAll(deliveries);
    });
    await broker.settle();
    await working;
    broker.autoReplies.published = false;
    const published = hub.publish({ to: 'x', type: 't' });
    const closed = hub.close();
    await broker.settle();
    broker.link.deliver(1, leaseNo(1), { id: 'late' });
    await broker.settle();
    expect(taken).toBe(0);
    expect(broker.link.settlements).toMatchObject([{ verdict: { case: 'released' } }]);
    broker.link.send({ publishAck: [{ batch: 1n, durability: 4 }] });
    await broker.settle();
    await Promise.all([published, closed]);
  });

  test('close returns at once without a connection', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    broker.link.break(broken());
    await hub.close();
    expect(broker.clock.pending).toBe(0);
  });

  test.each<[string, (hub: Hub) => Promise<unknown>]>([
    ['publish', (hub) => hub.publish({ to: 'x' })],
    ['request', (hub) => hub.request({ to: 'x' })],
    ['work', (hub) => hub.work('x', () => {})],
    ['workBatch', (hub) => hub.workBatch('x', () => {})],
    ['listen', (hub) => hub.listen('x', () => {})],
    ['results', (hub) => hub.results().next()],
    ['progress', (hub) => hub.progress().next()],
    ['cancel', (hub) => hub.cancel({ mailbox: 'x', id: 'a' })],
    ['getTask', (hub) => hub.getTask({ id: 'a' })],
  ])('after close, %s fails at once', async (_name, call) => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    await broker.close(hub);
    const answer = Promise.race([call(hub), broker.settle().then(() => 'nothing')]);
    await expect(answer).rejects.toMatchObject({ code: 'cancelled' });
  });
});

describe('attachments', () => {
  test('a worker attaches to a capability by its name', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const sing = { capability: 'sing' };
    const attached = Promise.all([
      hub.work(sing, () => {}),
      hub.workBatch(sing, () => {}),
      hub.listen(sing, () => {}),
    ]);
    await broker.settle();
    await attached;
    expect(broker.link.attaches.map(({ mailbox }) => mailbox)).toEqual([
      'type:sing',
      'type:sing',
      'type:sing',
    ]);
    await expect(hub.work({} as typeof sing, () => {})).rejects.toMatchObject({ field: 'capability' });
  });

  const wrong = (value: unknown): string => value as string;
  test.each<[string, (hub: Hub) => Promise<unknown>]>([
    ['concurrency', (hub) => hub.work('x', () => {}, { concurrency: Number.MAX_SAFE_INTEGER })],
    ['concurrency', (hub) => hub.work('x', () => {}, { concurrency: 0 })],
    ['handler', (hub) => hub.work('x', undefined as never)],
    ['mailbox', (hub) => hub.work(null as never, () => {})],
    ['capability', (hub) => hub.work({ capability: 'type:sing' }, () => {})],
    ['task.capability', (hub) => hub.publish({ capability: null as never })],
    ['window', (hub) => hub.work('x', () => {}, { window: 1e12 })],
    ['window', (hub) => hub.workBatch('x', () => {}, { window: -1 })],
    ['window', (hub) => hub.workBatch('x', () => {}, { window: 1.5 })],
    ['types', (hub) => hub.workBatch('x', () => {}, { types: [wrong(5)] })],
    ['agent', (hub) => hub.work('x', () => {}, { agent: wrong(5) })],
    ['mailbox', (hub) => hub.listen(wrong(5), () => {})],
    ['mailbox', (hub) => hub.work('half an emoji \ud83d', () => {})],
    ['agent', async (hub) => hub.results(wrong(5)).next()],
  ])(
    'an invalid attachment is refused with its field, and leaves no state behind: %s (%#)',
    async (field, call) => {
      const broker = new FakeBroker();
      const hub = await broker.connected();
      await expect(call(hub)).rejects.toMatchObject({ code: 'invalid', field });
      broker.link.break(broken());
      await broker.pass(1_000);
      expect(hub.state).toBe('connected');
      expect(broker.link.attaches).toEqual([]);
    },
  );

  test('work() rejects with the refusal of the broker', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    broker.autoReplies.attached = false;
    const worker = hub.work('planner', () => {});
    await broker.settle();
    broker.link.send({
      attached: [
        { attachment: 1, refusal: { code: 8, message: 'full', limit: 'limits.attachmentsPerSession' } },
      ],
    });
    await expect(worker).rejects.toMatchObject({ code: 'exhausted', limit: 'limits.attachmentsPerSession' });
    broker.link.break(broken());
    await broker.pass(1_000);
    expect(broker.link.attaches).toEqual([]);
  });

  test('an attachment that is refused after a reconnect is reported as lost', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const working = hub.work('planner', never, { concurrency: 1, window: 2 });
    await broker.settle();
    const worker = await working;
    for (const n of [1, 2]) broker.link.deliver(1, leaseNo(n), { id: `t${n}` });
    broker.autoReplies.attached = false;
    broker.link.break(broken());
    await broker.pass(1_000);
    broker.link.send({
      attached: [{ attachment: 1, refusal: { code: 14, message: 'busy', retryAfterMs: 100 } }],
    });
    await broker.pass(200);
    expect(broker.link.attaches).toHaveLength(2);
    broker.link.send({ attached: [{ attachment: 1, refusal: { code: 3, message: 'no such name' } }] });
    await expect(worker.closed).rejects.toMatchObject({ code: 'invalid' });
    await broker.settle();
    const released = { case: 'released' };
    expect(broker.link.settlements).toMatchObject([{ verdict: released }, { verdict: released }]);
  });

  test('an attachment that a policy denies is retried every few seconds, also after a reconnect', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const working = hub.work('planner', () => {});
    await broker.settle();
    await working;
    broker.autoReplies.attached = false;
    const refuse = (): void =>
      broker.link.send({ attached: [{ attachment: 1, refusal: { code: 7, message: 'not yours' } }] });
    refuse();
    await broker.pass(1_000);
    broker.link.break(broken());
    await broker.pass(1_000);
    for (let asked = 1; asked < 4; asked++) {
      expect(broker.link.attaches).toHaveLength(asked);
      refuse();
      await broker.pass(5_000);
    }
    await broker.close(hub);
    expect(broker.clock.pending).toBe(0);
  });

  test('attachment changes between hello and welcome reach the broker', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const requests = [hub.request({ to: 'x', id: 'a' }), hub.work('planner', () => {})] as const;
    await broker.settle();
    const worker = await requests[1];
    for (let n = 0; n < 128; n++) void hub.publish({ to: 'x', id: `old${n}` });
    const result = (taskId: string) => ({ taskId, to: 'x', outcome: Outcome.SUCCEEDED });
    broker.link.deliverResult(1, leaseNo(999), result('a'));
    for (let n = 0; n < 128; n++) broker.link.deliverResult(1, leaseNo(n), result(`old${n}`));
    await broker.settle();
    await requests[0];

    broker.autoReplies.welcome = false;
    broker.autoReplies.attached = false;
    broker.link.break(broken());
    await broker.pass(1_000);
    expect(broker.link.attaches).toMatchObject([{ window: 256 }, { mailbox: 'planner' }]);
    // This needs a wider window, because old results take up half of it.
    hub.request({ to: 'x', id: 'b' }).catch(() => {});
    void worker.close();
    await broker.settle();
    const welcome = { level: broker.level, sessionId: 's1', resumed: true, limits: broker.limits };
    broker.link.send({ welcome, attached: [{ attachment: 1 }, { attachment: 2 }] });
    await broker.settle();
    expect(broker.link.attaches.slice(2)).toMatchObject([{ attachment: 1, window: 512 }]);
    expect(broker.link.frames.flatMap(({ detach }) => detach)).toMatchObject([{ attachment: 2 }]);
  });

  test('tasks in the same frame are released when a handler closes its worker', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const begin = jest.fn();
    const closed = await resolved(broker, hub.work('b', begin));
    await resolved(
      broker,
      hub.work('a', () => void closed.close()),
    );
    broker.link.send({
      delivery: [
        { attachment: 2, lease: leaseNo(1), task: {} },
        { attachment: 1, lease: leaseNo(2), task: {} },
      ],
    });
    await broker.settle();
    expect(begin).not.toHaveBeenCalled();
    expect(broker.link.settlements).toMatchObject([{}, { verdict: { case: 'released' } }]);
  });

  test('a delivery that races with a detach is released', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const working = hub.work('planner', () => {});
    await broker.settle();
    await (await working).close();
    broker.link.deliver(1, leaseNo(1), { id: 'late' });
    await broker.settle();
    expect(broker.link.settlements).toMatchObject([{ verdict: { case: 'released' } }]);
  });
});

describe('a worker', () => {
  test('a worker runs handlers up to its concurrency, and sends their results', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    let running = 0;
    let max = 0;
    const working = hub.work(
      'type:sum',
      async (task, context) => {
        max = Math.max(max, ++running);
        await Promise.resolve();
        running--;
        return { sum: task.json<number[]>()!.reduce((a, b) => a + b), attempt: context.attempt };
      },
      { concurrency: 2, window: 8, types: ['sum'], agent: 'adder' },
    );
    await broker.settle();
    await working;
    expect(broker.link.attaches).toMatchObject([
      { mailbox: 'type:sum', window: 8, types: ['sum'], agent: 'adder' },
    ]);
    const payload = Buffer.from('[1,2,3]');
    broker.link.send({
      delivery: [1, 2, 3, 4].map((n) => ({
        attachment: 1,
        lease: leaseNo(n),
        attempt: n,
        task: { id: `t${n}`, payload },
      })),
    });
    await broker.settle();
    expect(max).toBe(2);
    const completed = broker.link.settlements.map(({ verdict }) => verdict.value);
    expect(completed).toMatchObject([1, 2, 3, 4].map(() => ({ contentType: 'application/json' })));
    expect(Buffer.from((completed[3] as { payload: Uint8Array }).payload).toString()).toBe(
      '{"sum":6,"attempt":4}',
    );
  });

  test('a worker prefetches while its handlers are fast, and releases the tasks when they become slow', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    let ms = 1;
    const work = (): Promise<void> => new Promise((resolve) => broker.clock.after(ms, resolve));
    const working = hub.work('quick', work, { concurrency: 2 });
    await broker.settle();
    await working;
    let tasks = 0;
    const deliver = (count: number): void =>
      broker.link.send({
        delivery: Array.from({ length: count }, () => {
          const number = ++tasks;
          return { attachment: 1, lease: leaseNo(number), attempt: 1, task: { id: `t${number}` } };
        }),
      });
    const windows = (): number[] =>
      broker.link.frames.flatMap((frame) => frame.window.map(({ window }) => window));

    deliver(2);
    await broker.pass(2);
    // The first handler runs alone. Two tasks in 2 ms are 50 in 50 ms.
    expect(windows()).toEqual([52]);

    ms = 60_000;
    deliver(52);
    await broker.pass(1_000);
    expect(windows()).toEqual([52, 2]);
    const released = broker.link.settlements.filter(({ verdict }) => verdict.case === 'released');
    expect(released).toHaveLength(50);
  });

  test("a handler's error fails the attempt, and determines whether it is retried", async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const working = hub.work('planner', (task) => {
      if (task.id === 'a') throw new Error('this time');
      if (task.id === 'b') throw new PermanentError('never');
      if (task.id === 'c') throw new RetryLater(5_000);
      if (task.id === 'd') return Number.NaN;
      return Promise.reject(new Error('later'));
    });
    await broker.settle();
    await working;
    for (const [index, id] of ['a', 'b', 'c', 'd', 'e'].entries())
      broker.link.deliver(1, leaseNo(index), { id });
    await broker.settle();
    expect(broker.link.settlements.map(({ verdict }) => verdict.value)).toMatchObject([
      { error: 'this time', retryable: true, retryAfterMs: 0 },
      { error: 'never', retryable: false },
      { afterMs: 5_000 },
      { error: expect.stringContaining('JSON'), retryable: false },
      { error: 'later', retryable: true },
    ]);
  });

  test.each([0, NaN])('RetryLater without a positive delay does not retry at once: %s', async (ms) => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const busy = (): never => {
      throw new RetryLater(ms);
    };
    await resolved(broker, hub.work('planner', busy));
    broker.link.deliver(1, leaseNo(1), {});
    await broker.settle();
    expect(broker.link.settlements).toMatchObject([
      { verdict: { case: 'released', value: { afterMs: 1_000 } } },
    ]);
  });

  test.each<[string, () => unknown]>([
    ['an error whose message was never set', () => Object.assign(new Error(), { message: undefined })],
    ['an error whose message is not a string', () => Object.assign(new Error(), { message: { code: 5 } })],
    ['an object without a prototype', () => Object.create(null) as unknown],
    ['undefined', () => undefined],
  ])('any thrown value fails the attempt, and the worker continues: %s', async (_what, thrown) => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const fail = (): never => {
      throw thrown();
    };
    const working = hub.work('planner', ({ id }) => {
      if (id === 'good') return 'done';
      return id === 'later' ? Promise.resolve().then(fail) : fail();
    });
    await broker.settle();
    await working;
    for (const [n, id] of ['now', 'later', 'good'].entries()) broker.link.deliver(1, leaseNo(n), { id });
    await broker.settle();
    const verdicts = broker.link.settlements.map(({ verdict }) => verdict);
    const failed = { case: 'failed', value: { error: expect.stringMatching(/./), retryable: true } };
    expect(verdicts.toSorted((a, b) => a.case!.localeCompare(b.case!))).toMatchObject([
      { case: 'completed' },
      failed,
      failed,
    ]);
    expect(broker.links).toHaveLength(1);
  });

  test.each<[unknown, string]>([
    [{ message: 'no credits', code: 402 }, 'no credits'],
    [{ code: 402 }, '{ code: 402 }'],
    [
      new TypeError('fetch failed', { cause: new Error('connect ECONNREFUSED') }),
      'TypeError: fetch failed: connect ECONNREFUSED',
    ],
    [new Error('can not read it: gone', { cause: new Error('gone') }), 'can not read it: gone'],
    [
      new AggregateError([new Error('::1 refuses'), new Error('127.0.0.1 refuses')]),
      'AggregateError: ::1 refuses; 127.0.0.1 refuses',
    ],
    [runInNewContext("new AggregateError([new Error('no route')])"), 'AggregateError: no route'],
    [new RangeError(), 'RangeError'],
  ])("a failure's text includes the causes of the error: %s", async (thrown, error) => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const working = hub.work('planner', () => {
      throw thrown;
    });
    await broker.settle();
    await working;
    broker.link.deliver(1, leaseNo(1), { id: 'a' });
    await broker.settle();
    expect(broker.link.settlements).toMatchObject([{ verdict: { case: 'failed', value: { error } } }]);
  });

  test("a handler's error is logged, unless it is RetryLater", async () => {
    const warnings: unknown[] = [];
    const warn = (fields: object, message: string): void => void warnings.push({ ...fields, message });
    const broker = new FakeBroker();
    const hub = await broker.connected({ logger: { ...silent, warn, error: warn } });
    const errors = [new Error('this time'), new PermanentError('never'), new RetryLater(5_000)];
    const working = hub.work('planner', ({ id }) => Promise.reject(errors[Number(id)]!));
    await broker.settle();
    await working;
    for (const id of errors.keys()) broker.link.deliver(1, leaseNo(id), { id: `${id}` }, 2);
    await broker.settle();
    expect(warnings).toEqual([
      {
        err: errors[0],
        task: '0',
        mailbox: 'planner',
        attempt: 2,
        message: 'a task failed; it is retried if it has attempts left',
      },
      { err: errors[1], task: '1', mailbox: 'planner', attempt: 2, message: 'a task failed permanently' },
    ]);
  });

  test("an abort reaches the handler's signal, and no failure is reported for it", async () => {
    const warn = jest.fn();
    const broker = new FakeBroker();
    const hub = await broker.connected({ logger: { ...silent, warn } });
    const reasons: unknown[] = [];
    const working = hub.work(
      'planner',
      (_task, { signal }) =>
        new Promise((_resolve, reject) => {
          signal.addEventListener('abort', () => {
            reasons.push((signal.reason as HubError).message);
            reject(signal.reason as HubError);
          });
        }),
      { concurrency: 1, window: 2 },
    );
    await broker.settle();
    await working;
    broker.link.deliver(1, leaseNo(1), { id: 'runs' });
    broker.link.deliver(1, leaseNo(2), { id: 'waits' });
    broker.link.send({ abort: [1, 2].map((n) => ({ lease: leaseNo(n), reason: 'cancelled by planner' })) });
    await broker.settle();
    expect(reasons).toEqual(['cancelled by planner']);
    expect(broker.link.settlements.map(({ verdict }) => verdict.case)).toEqual(['released', 'released']);
    expect(warn).not.toHaveBeenCalled();
  });

  test('the next task starts even if an aborted handler ignores its signal', async () => {
    const warn = jest.fn();
    const broker = new FakeBroker();
    const hub = await broker.connected({ logger: { ...silent, warn } });
    const working = hub.work('planner', ({ id }) => (id === 'hangs' ? never() : 'done'), { concurrency: 1 });
    await broker.settle();
    await working;
    broker.link.deliver(1, leaseNo(1), { id: 'hangs' });
    broker.link.send({ abort: [{ lease: leaseNo(1), reason: 'its time is up' }] });
    broker.link.deliver(1, leaseNo(2), { id: 'waits' });
    await broker.settle();
    expect(broker.link.settlements).toEqual([]);
    await broker.pass(10_000);
    expect(broker.link.settlements).toMatchObject([{ verdict: { case: 'completed' } }]);
    expect(warn.mock.calls).toEqual([
      [
        { task: 'hangs', mailbox: 'planner', reason: 'its time is up' },
        expect.stringContaining('its slot is given to the next task'),
      ],
    ]);
  });

  test('a worker sends the latest progress report of a tick, and time limit extensions', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const working = hub.work('planner', (_task, context) => {
      context.progress(10, 'begun');
      context.progress(99.6, 'nearly', { left: 1 });
      context.extend(60_000);
      return never();
    });
    await broker.settle();
    await working;
    broker.link.deliver(1, leaseNo(1), { id: 'a' });
    await broker.settle();
    const frame = broker.link.frames.at(-1)!;
    expect(frame.progress).toMatchObject([
      { percent: 100, message: 'nearly', contentType: 'application/json' },
    ]);
    expect(frame.extend).toMatchObject([{ runMs: 60_000 }]);
  });

  test('an oversized progress report is logged and dropped, and the connection stays open', async () => {
    const broker = new FakeBroker();
    const warn = jest.fn();
    const hub = await broker.connected({ logger: { ...silent, warn } });
    const working = hub.work('planner', (_task, { progress }) => {
      progress(50, 'half', 'x'.repeat(broker.limits.taskBytes + 1));
      return never();
    });
    await broker.settle();
    await working;
    broker.link.deliver(1, leaseNo(1), { id: 'a' });
    await broker.settle();
    expect(broker.link.frames.flatMap(({ progress }) => progress)).toEqual([]);
    expect(warn).toHaveBeenCalledWith(
      { limit: 'limits.taskBytes', task: 'a' },
      expect.stringContaining('1048577 bytes'),
    );
  });

  test("a task completes even if its progress report can't be encoded", async () => {
    const broker = new FakeBroker();
    const warn = jest.fn();
    const hub = await broker.connected({ logger: { ...silent, warn } });
    const working = hub.work('planner', (_task, { progress }) => {
      progress(50, 'half', { tokens: Number.NaN });
      return 'done';
    });
    await broker.settle();
    await working;
    broker.link.deliver(1, leaseNo(1), { id: 'a' });
    await broker.settle();
    expect(broker.link.settlements).toMatchObject([{ verdict: { case: 'completed' } }]);
    const err: unknown = expect.objectContaining({ field: 'progress.data' });
    expect(warn).toHaveBeenCalledWith({ err, task: 'a' }, 'a progress report is not sent');
  });

  test('an extension of any length is clamped to the range of the protocol', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const working = hub.work('planner', ({ id }, context) => {
      if (context.attempt === 2) throw new RetryLater(Number(id));
      context.extend(Number(id));
      return never();
    });
    await broker.settle();
    await working;
    const times = [Infinity, 1e300, Number.NaN, -1];
    for (const [index, ms] of times.entries()) {
      broker.link.deliver(1, leaseNo(2 * index), { id: `${ms}` });
      broker.link.deliver(1, leaseNo(2 * index + 1), { id: `${ms}` }, 2);
    }
    await broker.pass(PROBE_MS);
    const max = 0xffff_ffff;
    const extended = broker.link.frames.flatMap(({ extend }) => extend.map(({ runMs }) => runMs));
    // The first handler is a probe, so the time limits of the other seven tasks are deferred until they start.
    const deferred = Array.from({ length: 7 }, () => 24 * 3_600_000);
    expect(extended).toEqual([max, ...deferred, max, 0, 0]);
    const retried = broker.link.settlements.map(({ verdict }) => verdict.value);
    expect(retried).toMatchObject([max, max, 1_000, 1_000].map((afterMs) => ({ afterMs })));
  });

  test('a temporarily refused settlement is resent', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const working = hub.work('planner', (task) => task.id);
    await broker.settle();
    await working;
    broker.autoReplies.settled = false;
    broker.link.send({
      delivery: [1, 2].map((n) => ({ attachment: 1, lease: leaseNo(n), attempt: 1, task: { id: `t${n}` } })),
    });
    await broker.settle();
    const { batch } = broker.link.settles[0]!;
    broker.link.send({
      settleAck: [{ batch, refused: [{ index: 1, code: 8, message: 'the log is full', retryAfterMs: 500 }] }],
    });
    await broker.pass(499);
    expect(broker.link.settles).toHaveLength(1);
    await broker.pass(2);
    expect(broker.link.settlements[2]).toEqual(broker.link.settlements[1]);
  });

  test('a permanently refused result fails its task with the reason', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const answer = (bytes: number) => ({
      payload: new Uint8Array(bytes),
      contentType: '',
      headers: undefined,
    });
    const { taskBytes } = broker.limits;
    const working = hub.workBatch('sink', ([one, two], worker) => {
      worker.complete(one!, answer(taskBytes + 1));
      worker.complete(two!, answer(taskBytes));
    });
    await broker.settle();
    await working;
    broker.autoReplies.settled = false;
    broker.link.send({
      delivery: [1, 2].map((n) => ({ attachment: 1, lease: leaseNo(n), attempt: 1, task: { id: `t${n}` } })),
    });
    await broker.settle();
    const failure = { case: 'failed', value: { retryable: false, error: expect.stringContaining('bytes') } };
    expect(broker.link.settlements).toMatchObject([{ verdict: failure }, { verdict: { case: 'completed' } }]);
    const refused = [{ index: 1, code: 8, message: 'more than 9 bytes', limit: 'limits.taskBytes' }];
    broker.link.send({ settleAck: [{ batch: broker.link.settles[0]!.batch, refused }] });
    await broker.settle();
    expect(broker.link.settlements.slice(2)).toMatchObject([{ lease: leaseNo(2), verdict: failure }]);
  });

  test('a long error message is truncated to its beginning', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const working = hub.work('planner', () => Promise.reject(new Error('x'.repeat(9 * 1024 * 1024))));
    await broker.settle();
    await working;
    broker.link.deliver(1, leaseNo(1), { id: 'a' });
    await broker.settle();
    expect(broker.link.settlements).toMatchObject([
      { verdict: { value: { error: `${'x'.repeat(4096)}…` } } },
    ]);
  });

  test('a batch worker settles each task only once', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const got: Delivery[] = [];
    const working = hub.workBatch('sink', (deliveries) => got.push(...deliveries));
    await broker.settle();
    const worker = await working;
    for (const n of [1, 2, 3]) broker.link.deliver(1, leaseNo(n), { id: `t${n}` });
    worker.settleAll(got);
    worker.settleAll(got);
    worker.fail(got[0]!, 'too late');
    worker.release(got[1]!);
    await broker.settle();
    expect(broker.link.settlements.map(({ verdict }) => verdict.case)).toEqual([
      undefined,
      undefined,
      undefined,
    ]);
  });

  test('a batch handler that throws fails its deliveries', async () => {
    const broker = new FakeBroker();
    const hub = await broker.connected();
    const working = hub.workBatch('sink', () => {
      throw new Error('bug');
    });
    await broker.settle();
    await working;
    broker.link.deliver(1, leaseNo(1), { id: 'a' });
    await broker.settle();
    expect(broker.link.settlements).toMatchObject([
      { verdict: { case: 'failed', value: { error: 'bug', retryable: true } } },
    ]);
    expect(hub.state).toBe('connected');
  });
});
