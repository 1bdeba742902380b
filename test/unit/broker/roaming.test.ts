import { create } from '@bufbuild/protobuf';
import { describe, expect, test } from '@jest/globals';
import { TaskState, WatchTasksRequestSchema } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { leaseHash, Lease } from '../../../src/wire/native/frames/lease.ts';
import type { SimClient } from '../../support/sim/fakes/sim-brokers.ts';
import { GRACE_MS, SimBrokers } from '../../support/sim/fakes/sim-brokers.ts';

/** Three brokers; a session at one of them holds a task of a mailbox that another one serves. */
function setUp({ shards = 6 } = {}) {
  const world = new SimBrokers(shards);
  world.start('a', 'b', 'c');
  const owner = world.ownerOf('clerk');
  const gateway = world.otherThan(owner);
  const third = world.otherThan(owner, gateway);
  const former = gateway.connect({
    hello: { incarnation: 1 },
    attach: [{ attachment: 1, mailbox: 'clerk', window: 10 }],
  });
  world.clock.advance(100);
  former.send({ publish: [{ batch: 1n, tasks: [{ id: 't', to: 'clerk' }] }] });
  world.clock.advance(100);
  const { lease } = former.deliveries[0]!;
  const sessionId = former.welcome!.sessionId;
  const resumed = { hello: { incarnation: 2, sessionId, inFlight: [lease] } };
  const attached = { ...resumed, attach: [{ attachment: 1, mailbox: 'clerk', window: 10 }] };
  return { world, owner, gateway, third, former, lease, resumed, attached };
}

/** Sends heartbeats with these leases, more often than the broker tolerates a mismatch. */
function sendHeartbeats(world: SimBrokers, client: SimClient, ...leases: Uint8Array[]): void {
  let hash = 0;
  for (const bytes of leases) {
    const lease = new Lease();
    lease.read(bytes, 0, bytes.length);
    hash ^= leaseHash(lease.shard, lease.order, lease.tag, lease.delivery);
  }
  for (let times = 0; times < 4; times++) {
    client.send({ heartbeat: { inFlight: leases.length, hash: hash >>> 0 } });
    world.clock.advance(1000);
  }
}

describe('resuming a session', () => {
  test.each(['owner', 'third', 'gateway'] as const)(
    'a session that resumes at the %s keeps its leases, and both sides agree on them',
    (where) => {
      const fixture = setUp();
      const { world, former, lease, attached } = fixture;
      former.disconnect();
      const client = fixture[where].connect(attached);
      world.clock.advance(500);
      expect(client.welcome).toMatchObject({ resumed: true, sessionId: attached.hello.sessionId });
      sendHeartbeats(world, client, lease);
      expect(client.lastHeartbeat?.inFlight).toBe(1);
      expect(client.received.some(({ listInFlight }) => listInFlight)).toBe(false);
      client.send({ settle: [{ batch: 1n, settlements: [{ lease }] }] });
      world.clock.advance(500);
      expect(client.settleAcks).toMatchObject([{ batch: 1n, refused: [] }]);
      sendHeartbeats(world, client);
      expect(client.lastHeartbeat?.inFlight).toBe(0);
      expect(client.aborted).toEqual([]);
      expect(client.deliveries).toEqual([]);
    },
  );

  test.each(['owner', 'third', 'gateway'] as const)(
    'a session that resumes at the %s keeps its leases in mailboxes from which it has detached',
    (where) => {
      const fixture = setUp();
      const { world, former, lease, resumed } = fixture;
      former.send({ detach: [{ attachment: 1 }] });
      world.clock.advance(100);
      former.disconnect();
      const client = fixture[where].connect(resumed);
      world.clock.advance(500);
      sendHeartbeats(world, client, lease);
      expect(client.lastHeartbeat?.inFlight).toBe(1);
      client.send({ settle: [{ batch: 1n, settlements: [{ lease }] }] });
      world.clock.advance(500);
      expect(client.settleAcks).toMatchObject([{ batch: 1n, refused: [] }]);
      sendHeartbeats(world, client);
      expect(client.lastHeartbeat?.inFlight).toBe(0);
      expect(client.received.some(({ listInFlight }) => listInFlight)).toBe(false);
      expect(client.aborted).toEqual([]);
    },
  );

  test.each([
    ['owner', false],
    ['third', false],
    ['gateway', false],
    ['gateway', true],
  ] as const)(
    'a session that resumes at the %s after its grace period keeps an undelivered task as the same attempt (new owner: %s)',
    (where, moves) => {
      const fixture = setUp();
      const { world, owner, third, former, lease, attached } = fixture;
      former.disconnect();
      world.clock.advance(2 * GRACE_MS);
      if (moves) third.broker.cluster.move(owner.broker.shardOf('clerk'), third.broker.id, () => {});
      world.clock.advance(GRACE_MS);
      expect(third.broker.ownerOf('clerk') !== undefined).toBe(moves);
      const client = fixture[where].connect(attached);
      world.clock.advance(500);
      sendHeartbeats(world, client, lease);
      expect(client.lastHeartbeat?.inFlight).toBe(1);
      expect(client.received.some(({ listInFlight }) => listInFlight)).toBe(false);
      expect([client.aborted, client.deliveries]).toEqual([[], []]);
      const failed = { case: 'failed', value: { error: 'no luck', retryable: true } } as const;
      client.send({ settle: [{ batch: 1n, settlements: [{ lease, verdict: failed }] }] });
      world.clock.advance(1000);
      expect(client.deliveries).toMatchObject([{ attempt: 2 }]);
    },
  );

  test('a session that resumes after its grace period can fail a task once, and is notified of cancellations', () => {
    const world = new SimBrokers(1);
    const [broker] = world.start('a');
    const attach = [{ attachment: 1, mailbox: 'clerk', window: 10 }];
    const former = broker!.connect({ hello: { incarnation: 1 }, attach });
    const tasks = ['fails', 'runs'].map((id) => ({ id, type: id, to: 'clerk', maxAttempts: 2 }));
    former.send({ publish: [{ batch: 1n, tasks }] });
    world.clock.advance(100);
    const inFlight = former.deliveries.map(({ lease }) => lease);
    former.disconnect();
    world.clock.advance(2 * GRACE_MS);
    const { watchBuffer } = broker!.broker.ownerOf('clerk')!.streams;
    const watched = { mailbox: 'clerk', types: ['runs'] };
    const { next } = watchBuffer.read(create(WatchTasksRequestSchema, watched));
    const failed = { case: 'failed', value: { error: 'no luck', retryable: true } } as const;
    const client = broker!.connect({
      hello: { incarnation: 2, sessionId: former.welcome!.sessionId, inFlight },
      attach,
      settle: [{ batch: 1n, settlements: [{ lease: inFlight[0]!, verdict: failed }] }],
    });
    const { events } = watchBuffer.read(create(WatchTasksRequestSchema, { ...watched, after: next }));
    expect(events).toMatchObject([{ id: 'runs', state: TaskState.RUNNING, attempt: 1 }]);
    client.send({ cancel: [{ call: 1n, mailbox: 'clerk', taskId: 'runs' }] });
    world.clock.advance(1000);
    expect(client.aborted).toMatchObject([{ lease: inFlight[1], reason: 'cancelled' }]);
    expect(client.deliveries).toMatchObject([{ task: { id: 'fails' }, attempt: 2 }]);
  });

  test('a session keeps its task if it resumes before the log has committed its loss', () => {
    const world = new SimBrokers(1);
    const [broker] = world.start('a');
    const attach = [{ attachment: 1, mailbox: 'clerk', window: 10 }];
    const former = broker!.connect({ hello: { incarnation: 1 }, attach });
    former.send({ publish: [{ batch: 1n, tasks: [{ id: 't', to: 'clerk' }] }] });
    world.clock.advance(100);
    const { lease } = former.deliveries[0]!;
    const { append } = world.log;
    const heldBack: (() => void)[] = [];
    world.log.append = (...record) => void heldBack.push(() => append.apply(world.log, record));
    former.disconnect();
    world.clock.advance(2 * GRACE_MS);
    expect(heldBack).not.toEqual([]);
    const hello = { incarnation: 2, sessionId: former.welcome!.sessionId, inFlight: [lease] };
    const client = broker!.connect({ hello, attach });
    world.log.append = append;
    for (const write of heldBack) write();
    world.clock.advance(1000);
    const failed = { case: 'failed', value: { error: 'no luck', retryable: true } } as const;
    client.send({ settle: [{ batch: 1n, settlements: [{ lease, verdict: failed }] }] });
    world.clock.advance(1000);
    expect(client.aborted).toEqual([]);
    expect(client.deliveries).toMatchObject([{ attempt: 2 }]);
  });

  test('a session keeps its lease while the shard moves to its broker and away again', () => {
    const { world, owner, gateway, third, former, lease } = setUp();
    const shard = owner.broker.shardOf('clerk');
    for (const next of [gateway, third]) {
      gateway.broker.cluster.move(shard, next.broker.id, () => {});
      world.until(() => next.broker.ownerOf('clerk') !== undefined);
      world.clock.advance(1000);
      sendHeartbeats(world, former, lease);
      expect(former.lastHeartbeat?.inFlight).toBe(1);
    }
    former.send({ settle: [{ batch: 1n, settlements: [{ lease }] }] });
    world.clock.advance(500);
    expect(former.settleAcks).toMatchObject([{ batch: 1n, refused: [] }]);
    sendHeartbeats(world, former);
    expect(former.lastHeartbeat?.inFlight).toBe(0);
    expect(former.received.some(({ listInFlight }) => listInFlight)).toBe(false);
    expect(former.deliveries).toHaveLength(1);
  });

  test('a session that returns to a broker during a hand-over holds the leases that it reports', () => {
    const world = new SimBrokers(6);
    world.start('a', 'b', 'c');
    const owner = world.ownerOf('clerk');
    const next = world.otherThan(owner);
    const third = world.otherThan(owner, next);
    const attach = [{ attachment: 1, mailbox: 'clerk', window: 10 }];
    const former = owner.connect({ hello: { incarnation: 1 }, attach });
    const tasks = ['done', 'held'].map((id) => ({ id, to: 'clerk' }));
    former.send({ publish: [{ batch: 1n, tasks }] });
    world.clock.advance(100);
    const [done, held] = former.deliveries.map(({ lease }) => lease) as [Uint8Array, Uint8Array];

    const shard = owner.broker.shardOf('clerk');
    const { append } = world.log;
    const heldBack: (() => void)[] = [];
    world.log.append = (...record) => void heldBack.push(() => append.apply(world.log, record));
    former.send({ settle: [{ batch: 1n, settlements: [{ lease: done }] }] });
    next.broker.cluster.move(shard, next.broker.id, () => {});
    world.until(() => owner.broker.shards.isLeaving(shard));
    const hello = { sessionId: former.welcome!.sessionId, inFlight: [held] };
    third.connect({ hello: { ...hello, incarnation: 2 }, attach });
    world.clock.advance(20);
    const client = owner.connect({ hello: { ...hello, incarnation: 3 }, attach });
    world.log.append = append;
    for (const write of heldBack) write();

    world.until(() => next.broker.ownerOf('clerk') !== undefined);
    sendHeartbeats(world, client, held);
    expect(client.lastHeartbeat?.inFlight).toBe(1);
    client.send({ settle: [{ batch: 1n, settlements: [{ lease: held }] }] });
    sendHeartbeats(world, client);
    expect(client.lastHeartbeat?.inFlight).toBe(0);
  });

  test('a session can resume at a broker that has had no news of it since a shard moved away', () => {
    const { world, owner, gateway, third, former, lease, attached } = setUp();
    third.broker.cluster.move(owner.broker.shardOf('clerk'), third.broker.id, () => {});
    world.until(() => third.broker.ownerOf('clerk') !== undefined);
    world.bus.cut(owner.broker.id, gateway.broker.id);
    for (let since = 0; since < 2 * GRACE_MS; since += 4000) sendHeartbeats(world, former, lease);
    former.disconnect();
    const client = owner.connect(attached);
    world.clock.advance(500);
    expect(client.welcome?.resumed).toBe(true);
    expect(client.aborted).toEqual([]);
  });

  test('the tasks of a session are requeued if its new broker dies before reporting it', () => {
    const world = new SimBrokers(6);
    world.start('a', 'b', 'c');
    const former = world.ownerOf('clerk');
    const next = world.otherThan(former);
    const third = world.otherThan(former, next);
    const elsewhere = ['ann', 'bob', 'cid', 'dee', 'eve', 'fay'].find((name) => third.broker.ownerOf(name))!;
    const attach = ['clerk', elsewhere].map((mailbox, at) => ({ attachment: at + 1, mailbox, window: 10 }));
    const client = former.connect({ hello: { incarnation: 1 }, attach });
    client.send({ publish: [{ batch: 1n, tasks: [{ id: 't', to: 'clerk' }] }] });
    world.clock.advance(100);
    expect(client.deliveries).toHaveLength(1);
    world.bus.cut(former.broker.id, next.broker.id);
    next.connect({ hello: { incarnation: 2, sessionId: client.welcome!.sessionId }, attach });
    world.clock.advance(100);
    expect(client.ended).toBe(true);
    next.broker.stop();
    const other = former.connect({ hello: { incarnation: 1 }, attach });
    world.clock.advance(GRACE_MS + 2000);
    expect(other.deliveries).toHaveLength(1);
  });
});

test('a relayed settlement that a fenced local owner did not commit is applied by the next owner', () => {
  const { world, owner, gateway, third, former, lease } = setUp();
  const shard = owner.broker.shardOf('clerk');
  const { append } = world.log;
  const heldBack: (() => void)[] = [];
  world.log.append = (to, record, done) => {
    const write = (): void => append.call(world.log, to, record, done);
    if (to === shard && record.subject === 'owner' && gateway.broker.ownerOf('clerk')) heldBack.push(write);
    else write();
  };
  world.bus.cut(gateway.broker.id, owner.broker.id);
  former.send({ settle: [{ batch: 1n, settlements: [{ lease }] }] });
  third.broker.cluster.move(shard, gateway.broker.id, () => {});
  world.until(() => gateway.broker.ownerOf('clerk') !== undefined && heldBack.length > 0);
  expect(former.settleAcks).toEqual([]);
  world.log.append = append;
  world.bus.isolate(gateway.broker.id);
  world.until(
    () => third.broker.ownerOf('clerk') !== undefined || owner.broker.ownerOf('clerk') !== undefined,
  );
  for (const write of heldBack) write();
  world.bus.heal();
  world.until(() => former.settleAcks.length > 0);
  expect(former.settleAcks).toMatchObject([{ batch: 1n, refused: [] }]);
});

describe('a disconnected session whose shard moves to another broker', () => {
  /** Moves the shard of a worker after the worker has lost its connection. */
  function moved() {
    const world = new SimBrokers(6);
    world.start('a', 'b', 'c');
    const former = world.ownerOf('clerk');
    const next = world.otherThan(former);
    const attach = [{ attachment: 1, mailbox: 'clerk', window: 10 }];
    const worker = former.connect({ hello: { incarnation: 1 }, attach });
    world.clock.advance(100);
    worker.disconnect();
    next.broker.cluster.move(former.broker.shardOf('clerk'), next.broker.id, () => {});
    world.until(() => next.broker.ownerOf('clerk') !== undefined);
    world.clock.advance(500);
    const publish = [{ batch: 1n, tasks: [{ id: 't', to: 'clerk' }] }];
    return { world, former, next, attach, worker, publish };
  }

  test('a disconnected session gets no tasks from the new owner', () => {
    const { world, next, attach, publish } = moved();
    next.connect({ hello: { incarnation: 1 }, publish });
    world.clock.advance(100);
    const other = next.connect({ hello: { incarnation: 1 }, attach });
    world.clock.advance(100);
    expect(other.deliveries).toMatchObject([{ attempt: 1 }]);
  });

  test('a session gets tasks from the new owner when it resumes', () => {
    const { world, former, next, attach, worker, publish } = moved();
    next.connect({ hello: { incarnation: 1 }, publish });
    const sessionId = worker.welcome!.sessionId;
    const back = former.connect({ hello: { incarnation: 2, sessionId }, attach });
    world.clock.advance(100);
    expect(back.deliveries).toMatchObject([{ attempt: 1 }]);
  });
});

test('a task that a worker releases during a hand-over is redelivered at once, without counting as an attempt', () => {
  const world = new SimBrokers(6);
  world.start('a', 'b', 'c');
  const former = world.ownerOf('clerk');
  const next = world.otherThan(former);
  const attach = [{ attachment: 1, mailbox: 'clerk', window: 10 }];
  const worker = former.connect({ hello: { incarnation: 1 }, attach });
  worker.send({ publish: [{ batch: 1n, tasks: ['done', 'held'].map((id) => ({ id, to: 'clerk' })) }] });
  world.clock.advance(100);

  const shard = former.broker.shardOf('clerk');
  const { append } = world.log;
  const heldBack: (() => void)[] = [];
  world.log.append = (...record) => void heldBack.push(() => append.apply(world.log, record));
  worker.send({ settle: [{ batch: 1n, settlements: [{ lease: worker.deliveries[0]!.lease }] }] });
  next.broker.cluster.move(shard, next.broker.id, () => {});
  world.until(() => former.broker.shards.isLeaving(shard));
  worker.send({ goodbye: true });
  world.clock.advance(20);
  world.log.append = append;
  for (const write of heldBack) write();

  world.until(() => next.broker.ownerOf('clerk') !== undefined);
  const other = next.connect({ hello: { incarnation: 1 }, attach });
  world.clock.advance(1000);
  expect(other.deliveries).toMatchObject([{ attempt: 1 }]);
});
