import { create, toBinary } from '@bufbuild/protobuf';
import type { MessageInitShape } from '@bufbuild/protobuf';
import { describe, expect, test } from '@jest/globals';
import { Namespaces } from '../../../../src/auth/policy/namespaces.ts';
import { principal } from '../../../../src/auth/policy/principal.ts';
import { ClientFrameSchema } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { NamespaceMapper } from '../../../../src/wire/native/namespace-mapper.ts';
import { UNRESTRICTED_CALLER } from '../../../support/brokers/api.ts';
import { part } from '../../../support/proto.ts';
import { retainedBufferBytes } from '../../../support/retained-buffers.ts';
import { SimBrokers } from '../../../support/sim/fakes/sim-brokers.ts';

test('at the session limit, the hosts with the most sessions are logged once a minute', () => {
  const world = new SimBrokers(1);
  world.start('a');
  const [broker] = world.brokers;
  for (let session = 0; session < 102; session++) broker!.connect({ hello: { incarnation: 1 } });
  expect(broker!.warnings).toEqual([
    {
      limit: 'limits.sessions',
      most: [{ host: 'test', sessions: 100 }],
      message: expect.stringContaining('session limit reached'),
    },
  ]);
});

test.each(['at the owner', 'at another broker'])(
  'a session that resumes with smaller windows receives no more than those allow, %s',
  (where) => {
    const world = new SimBrokers(4);
    world.start('a', 'b');
    const owner = world.ownerOf('clerk');
    const gateway = where === 'at the owner' ? owner : world.otherThan(owner);
    const attach = [1, 2].map((attachment) => ({ attachment, mailbox: 'clerk', window: 10 }));
    const former = gateway.connect({ hello: { incarnation: 1 }, attach });
    world.clock.advance(100);
    const { sessionId } = former.welcome!;
    former.disconnect();
    owner
      .connect({ hello: { incarnation: 1 } })
      .send({ publish: [{ batch: 1n, tasks: Array.from({ length: 30 }, () => ({ to: 'clerk' })) }] });
    world.clock.advance(100);

    const client = gateway.connect({
      hello: { incarnation: 2, sessionId },
      attach: attach.map((each) => ({ ...each, window: 1 })),
    });
    world.clock.advance(100);
    expect(client.welcome).toMatchObject({ resumed: true });
    expect(client.deliveries.map(({ attachment }) => attachment).sort()).toEqual([1, 2]);
  },
);

test.each(['at the owner', 'at another broker'])(
  'leases that a reconnecting client does not list are released, and their credit is refilled at once, %s',
  (where) => {
    const world = new SimBrokers(4);
    world.start('a', 'b');
    const owner = world.ownerOf('clerk');
    const gateway = where === 'at the owner' ? owner : world.otherThan(owner);
    const attach = [{ attachment: 1, mailbox: 'clerk', window: 2 }];
    const former = gateway.connect({ hello: { incarnation: 1 }, attach });
    world.clock.advance(100);
    former.send({ publish: [{ batch: 1n, tasks: Array.from({ length: 4 }, () => ({ to: 'clerk' })) }] });
    world.clock.advance(100);
    expect(former.deliveries).toHaveLength(2);

    const { sessionId } = former.welcome!;
    const client = gateway.connect({ hello: { incarnation: 2, sessionId }, attach });
    world.clock.advance(100);
    expect(client.deliveries).toHaveLength(2);
  },
);

test.each([
  ['at the owner', 0, 0],
  ['at another broker', 1, 1],
  ['that has moved to its owner', 1, 0],
  ['that has moved from its owner', 0, 1],
  ['that has moved between others', 1, 2],
])('a reconnecting worker %s first receives the deliveries that were in flight', (_, from, to) => {
  const world = new SimBrokers(4);
  world.start('a', 'b', 'c');
  const owner = world.ownerOf('clerk');
  const gateways = [owner, ...world.brokers.filter((broker) => broker !== owner)];
  const attach = [{ attachment: 1, mailbox: 'clerk', window: 3 }];
  const former = gateways[from]!.connect({ hello: { incarnation: 1 }, attach });
  world.clock.advance(100);
  const tasks = Array.from({ length: 9 }, (_task, index) => ({ id: `${index}`, to: 'clerk' }));
  owner.connect({ hello: { incarnation: 1 } }).send({ publish: [{ batch: 1n, tasks }] });
  world.clock.advance(100);
  const ids = (client: typeof former): unknown[] => client.deliveries.map(({ task }) => task?.id);
  expect(ids(former)).toEqual(['0', '1', '2']);

  const { sessionId } = former.welcome!;
  const { lease } = former.deliveries[1]!;
  former.disconnect();
  const hello = { incarnation: 2, sessionId, inFlight: [lease] };
  const client = gateways[to]!.connect({ hello, attach });
  world.clock.advance(100);
  expect(ids(client)).toEqual(['0', '2']);
  const settlements = [lease, ...client.deliveries.map((delivery) => delivery.lease)].map((one) => ({
    lease: one,
  }));
  client.send({ settle: [{ batch: 1n, settlements }] });
  world.clock.advance(100);
  expect(ids(client)).toEqual(['0', '2', '3', '4', '5']);
});

test.each([
  ['even if session isolation was enabled in between', UNRESTRICTED_CALLER.principal],
  ['even if its client had no token before', principal('token', 'planner')],
])('a session resumes at another broker with its leases, %s', (_, identity) => {
  const world = new SimBrokers(4);
  const [one, two] = world.start('a', 'b');
  const attach = [{ attachment: 1, mailbox: 'clerk', window: 1 }];
  const former = one!.connect({ hello: { incarnation: 1 }, attach });
  world.clock.advance(100);
  former.send({ publish: [{ batch: 1n, tasks: [{ to: 'clerk', maxAttempts: 1 }] }] });
  world.clock.advance(100);
  const { sessionId } = former.welcome!;
  const { lease } = former.deliveries[0]!;
  former.disconnect();

  const hello = { incarnation: 2, sessionId, inFlight: [lease] };
  const client = two!.connect(
    { hello, attach },
    { ...UNRESTRICTED_CALLER, isolated: true, principal: identity },
  );
  world.clock.advance(100);
  expect(client.welcome).toMatchObject({ resumed: true });
  client.send({ settle: [{ batch: 1n, settlements: [{ lease }] }] });
  world.clock.advance(100);
  expect(client.settleAcks).toMatchObject([{ batch: 1n, refused: [] }]);
  expect([...client.aborted, ...client.deliveries]).toEqual([]);
});

test.each(['at the owner', 'at another broker'])(
  'an attachment that a reconnecting client does not list is removed, %s',
  (where) => {
    const world = new SimBrokers(4);
    world.start('a', 'b');
    const owner = world.ownerOf('clerk');
    const gateway = where === 'at the owner' ? owner : world.otherThan(owner);
    const attach = [1, 2].map((attachment) => ({ attachment, mailbox: 'clerk', window: 1 }));
    const former = gateway.connect({ hello: { incarnation: 1 }, attach });
    world.clock.advance(100);
    const { sessionId } = former.welcome!;
    former.disconnect();
    const client = gateway.connect({ hello: { incarnation: 2, sessionId }, attach: attach.slice(1) });
    world.clock.advance(100);
    client.send({ publish: [{ batch: 1n, tasks: Array.from({ length: 2 }, () => ({ to: 'clerk' })) }] });
    world.clock.advance(100);
    expect(client.deliveries.map(({ attachment }) => attachment)).toEqual([2]);
  },
);

test.each([
  ['mailbox', { mailbox: 'clerk' }],
  ['types', { types: ['letter'] }],
  ['agent', { agent: 'ann' }],
  ['listener', { listener: true }],
])('a reconnecting client can reuse an attachment number with another %s', (_, change) => {
  const world = new SimBrokers(4);
  const [gateway] = world.start('a');
  const attach = { attachment: 1, mailbox: 'planner', window: 9 };
  const former = gateway!.connect({ hello: { incarnation: 1 }, attach: [attach] });
  world.clock.advance(100);
  former.send({ attach: [{ ...attach, ...change }] });
  world.clock.advance(100);
  expect(former.attached.at(-1)?.refusal?.message).toMatch(/in use for planner/);
  former.disconnect();

  const { sessionId } = former.welcome!;
  const client = gateway!.connect({
    hello: { incarnation: 2, sessionId },
    attach: [{ ...attach, ...change }],
  });
  world.clock.advance(100);
  expect(client.attached.map(({ refusal }) => refusal)).toEqual([undefined]);
  const bindings = [...gateway!.broker.sessions.getLocal(sessionId)!.bindings()];
  const now = bindings.map(({ mailbox, spec }) => ({ ...spec, mailbox, types: [...spec.types] }));
  expect(now).toMatchObject([change]);
});

test('a reconnecting client that lists no attachments keeps them, unless it marks the list as complete', () => {
  const world = new SimBrokers(4);
  world.start('a');
  const owner = world.ownerOf('clerk');
  const attach = [{ attachment: 1, mailbox: 'clerk', window: 1 }];
  const first = owner.connect({ hello: { incarnation: 1 }, attach });
  world.clock.advance(100);
  const { sessionId } = first.welcome!;
  const bindings = (hello: { attachmentsComplete?: boolean; incarnation: number }): number => {
    owner.connect({ hello: { ...hello, sessionId } });
    return [...owner.broker.sessions.getLocal(sessionId)!.bindings()].length;
  };
  expect(bindings({ incarnation: 2 })).toBe(1);
  expect(bindings({ incarnation: 3, attachmentsComplete: true })).toBe(0);
});

test('unnumbered batches are all published, and acknowledged one by one', () => {
  const world = new SimBrokers(1);
  const [broker] = world.start('a');
  const attach = [{ attachment: 1, mailbox: 'clerk', window: 2 }];
  const client = broker!.connect({ hello: { incarnation: 1 }, attach });
  client.send({ publish: ['one', 'two'].map((id) => ({ tasks: [{ id, to: 'clerk' }] })) });
  world.clock.advance(100);
  expect(client.received.flatMap(({ publishAck }) => publishAck)).toHaveLength(2);
  expect(client.deliveries.map(({ task }) => task?.id)).toEqual(['one', 'two']);
});

test('a client that lists its leases during the handover of their shard keeps them', () => {
  const world = new SimBrokers(1);
  world.start('a', 'b');
  const owner = world.ownerOf('clerk');
  const attach = [{ attachment: 1, mailbox: 'clerk', window: 2 }];
  const client = owner.connect({ hello: { incarnation: 1 }, attach });
  world.clock.advance(100);
  client.send({ publish: [{ batch: 1n, tasks: [{ to: 'clerk' }, { to: 'clerk' }] }] });
  world.clock.advance(100);
  const [one, two] = client.deliveries;

  // The end of the second task is the owner's last record, and its append is slow.
  const { append } = world.log;
  const held: (() => void)[] = [];
  world.log.append = (...call) => held.push(() => append.apply(world.log, call));
  client.send({ settle: [{ batch: 1n, settlements: [{ lease: two!.lease }] }] });
  owner.broker.shards.release(0);
  for (let times = 0; times < 2; times++) client.send({ heartbeat: { inFlight: 7, hash: 7 } });
  world.clock.advance(50);
  expect(client.received.some(({ listInFlight }) => listInFlight)).toBe(true);
  client.send({ inFlight: { leases: [one!.lease] } });
  world.log.append = append;
  for (const write of held) write();
  world.clock.advance(2000);
  expect(client.aborted).toEqual([]);
  client.send({ settle: [{ batch: 2n, settlements: [{ lease: one!.lease }] }] });
  world.clock.advance(100);
  expect(client.settleAcks).toMatchObject([
    { batch: 1n, refused: [] },
    { batch: 2n, refused: [] },
  ]);
});

test('a lease that is delivered while the client lists its leases is kept, even if the clock is set back', () => {
  const world = new SimBrokers(1);
  const [broker] = world.start('a');
  const client = broker!.connect({
    hello: { incarnation: 1 },
    attach: [{ attachment: 1, mailbox: 'clerk', window: 2 }],
  });
  world.clock.advance(100);
  for (let times = 0; times < 2; times++) client.send({ heartbeat: { inFlight: 7, hash: 7 } });
  world.clock.set(-50);
  client.send({ publish: [{ batch: 1n, tasks: [{ to: 'clerk' }] }] });
  world.clock.advance(20);
  client.send({ inFlight: { leases: [] } });
  world.clock.advance(100);
  expect(client.deliveries).toHaveLength(1);
});

test('messages after a goodbye in the same frame do not reopen the session', () => {
  const world = new SimBrokers(1);
  world.start('a', 'b');
  const owner = world.ownerOf('clerk');
  const client = world
    .otherThan(owner)
    .connect({ hello: { incarnation: 1 }, attach: [{ attachment: 1, mailbox: 'clerk', window: 2 }] });
  world.clock.advance(100);
  client.send({ publish: [{ batch: 1n, tasks: [{ to: 'clerk' }] }] });
  world.clock.advance(100);
  const { sessionId } = client.welcome!;
  const { lease } = client.deliveries[0]!;
  const bytes = (frame: MessageInitShape<typeof ClientFrameSchema>) =>
    toBinary(ClientFrameSchema, create(ClientFrameSchema, frame));
  client.sendBytes(
    Buffer.concat([bytes({ goodbye: true }), bytes({ settle: [{ batch: 2n, settlements: [{ lease }] }] })]),
  );
  world.clock.advance(100);
  expect(owner.broker.sessions.get(sessionId)).toBeUndefined();
});

describe('a client that does not read its responses', () => {
  /** Publishes until the broker stops reading, and returns the number of published batches. */
  function unread() {
    const world = new SimBrokers(1);
    const [gateway] = world.start('a');
    const client = gateway!.connect({ hello: { incarnation: 1 } });
    world.clock.advance(100);
    client.reads = false;
    const wrong = Array.from({ length: 100 }, () => ({ to: '' }));
    let sentFrames = 0;
    while (client.isBeingRead && sentFrames < 1000) {
      client.send({ publish: [{ batch: BigInt(++sentFrames), tasks: wrong }] });
      world.clock.advance(1);
    }
    expect(client.isBeingRead).toBe(false);
    return { client, said: sentFrames };
  }

  test('the broker stops reading from the client until the client reads', () => {
    const { client, said: sentFrames } = unread();
    client.read();
    expect(client.isBeingRead).toBe(true);
    const answered = client.received.flatMap(({ publishAck }) => publishAck);
    expect(answered.map(({ batch }) => Number(batch))).toEqual(
      Array.from({ length: sentFrames }, (_, index) => index + 1),
    );
  });

  test('the broker drops the unsent responses when the client disconnects', () => {
    const { client } = unread();
    client.disconnect();
    expect(client.isBeingRead).toBe(true);
  });
});

test('a client that was told to finish its tasks during a drain reconnects when the drain is cancelled', () => {
  const world = new SimBrokers(1);
  const [gateway] = world.start('a');
  const client = gateway!.connect({ hello: { incarnation: 1 } });
  gateway!.broker.evacuate('this broker is draining', 20_000);
  world.clock.advance(100);
  gateway!.broker.undrain();
  world.clock.advance(100);
  expect(client.received.flatMap(({ goAway }) => goAway ?? [])).toMatchObject([
    { draining: true, address: '', deadlineMs: 20_000 },
    { draining: false, address: '', deadlineMs: 0 },
  ]);
});

test('no session times out because the clock was set forward', () => {
  const world = new SimBrokers(1);
  const [gateway] = world.start('a');
  const client = gateway!.connect({ hello: { incarnation: 1 } });
  world.clock.advance(100);
  const session = gateway!.broker.sessions.getLocal(client.welcome!.sessionId)!;
  for (let hour = 0; hour < 5; hour++) {
    world.clock.set(3_600_000);
    session.checkAlive(world.clock.now());
    client.send({ heartbeat: {} });
  }
  expect(client.ended).toBe(false);
});

test('a session without heartbeats times out, even if the clock was set back', () => {
  const world = new SimBrokers(1);
  const [gateway] = world.start('a');
  const client = gateway!.connect({ hello: { incarnation: 1 } });
  world.clock.advance(100);
  const session = gateway!.broker.sessions.getLocal(client.welcome!.sessionId)!;
  world.clock.set(-3_600_000);
  for (const [passed, ended] of [
    [0, false],
    [12_500, false],
    [1, true],
  ] as const) {
    world.clock.advance(passed);
    session.checkAlive(world.clock.now());
    expect(client.ended).toBe(ended);
  }
});

test('progress above the task size limit is dropped, whichever field is large', () => {
  const world = new SimBrokers(1);
  const [gateway] = world.start('a');
  const client = gateway!.connect({
    hello: { incarnation: 1 },
    attach: [{ attachment: 1, mailbox: 'clerk', window: 1 }],
  });
  client.send({ publish: [{ batch: 1n, tasks: [{ to: 'clerk', requester: 'clerk' }] }] });
  world.clock.advance(100);
  const { lease } = client.deliveries[0]!;
  const large = 'x'.repeat(64 * 1024);
  for (const report of [
    { payload: Buffer.from(large), message: '1' },
    { message: `${large}2` },
    { contentType: large, message: '3' },
    { message: '4' },
  ]) {
    client.send({ progress: [{ lease, ...report }] });
    world.clock.advance(100);
  }
  expect(client.received.flatMap(({ progress }) => progress).map(({ message }) => message)).toEqual(['4']);
});

test('a session resumes at another broker even if its namespace is at its session limit', () => {
  const namespaces = Namespaces.read({ namespaces: [{ name: 'acme', limits: { sessions: 1 } }] }, 'test');
  const world = new SimBrokers(4, { namespaces });
  const [one, two] = world.start('a', 'b');
  const inside = { ...UNRESTRICTED_CALLER, names: NamespaceMapper.of('acme') };
  const former = one!.connect({ hello: { incarnation: 1 } }, inside);
  world.clock.advance(1000);
  const { sessionId } = former.welcome!;
  former.disconnect();
  const other = two!.connect({ hello: { incarnation: 1 } }, inside);
  expect(other.error?.limit).toBe('namespaces.sessions');
  const client = two!.connect({ hello: { incarnation: 2, sessionId } }, inside);
  world.clock.advance(100);
  expect(client.welcome).toMatchObject({ resumed: true });
});

test('a session does not retain a buffer for the headers of a result', () => {
  const world = new SimBrokers(1);
  const [gateway] = world.start('a');
  const clients = Array.from({ length: 30 }, () => gateway!.connect({ hello: { incarnation: 1 } }));
  const completed = part(2, Buffer.alloc(200_000, Buffer.of(0x1a, 0)));
  const settlement = Buffer.concat([part(1, Buffer.alloc(24)), completed]);
  const frame = part(5, part(2, settlement));
  const kept = retainedBufferBytes(() => {
    for (const client of clients) client.sendBytes(frame);
  });
  world.clock.advance(100);
  expect(clients.map(({ settleAcks }) => settleAcks[0]?.refused.length)).toEqual(clients.map(() => 1));
  expect(kept).toBeLessThan(5_000_000);
});
