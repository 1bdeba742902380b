import { request as httpRequest } from 'node:http';
import { connect as tcpConnect } from 'node:net';
import type { Socket } from 'node:net';
import type { DescMethod } from '@bufbuild/protobuf';
import { create, fromBinary, ScalarType, toBinary } from '@bufbuild/protobuf';
import { describe, expect, test } from '@jest/globals';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker, PublishResponseSchema } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { Refusal } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { ClientFrameSchema } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { TaskSchema } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { EventBus, PublishTaskRequestSchema } from '../../../src/wire/gen/eventbus/eventbus_pb.ts';
import { identityMethod, pathOf } from '../../../src/wire/native/service.ts';
import { Agent } from '../../support/clients/agent.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers, sharedBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import { count, MALFORMED, INVALID_UTF8, part, varint } from '../../support/proto.ts';
import { SeededRandom } from '../../support/random.ts';

const hub = brokers();

/** Asserts that the broker still accepts, delivers and completes a task. */
async function expectHealthy(broker: TestBroker): Promise<void> {
  const agent = await Agent.connect(broker);
  await agent.attach(1, 'proof');
  const { refused } = await agent.publish([{ to: 'proof' }]);
  expect(refused).toEqual([]);
  const { lease } = await agent.delivery();
  agent.complete(lease);
  expect((await agent.settled()).refused).toEqual([]);
  agent.send({ goodbye: true });
  await agent.status;
}

/** Every method that takes one request. */
const METHODS: readonly DescMethod[] = [Broker, Admin, EventBus]
  .flatMap((service): readonly DescMethod[] => service.methods)
  .filter(({ methodKind }) => methodKind === 'unary' || methodKind === 'server_streaming');

const named = (methods: readonly DescMethod[]) => methods.map((method) => [method.name, method] as const);

describe('malformed requests', () => {
  const common = sharedBroker();

  test.each(named(METHODS))('%s returns INVALID_ARGUMENT for malformed protobuf', async (_, method) => {
    const { broker } = common;
    for (const [what, bytes] of MALFORMED) {
      const { code, details } = await broker.callRaw(method, bytes);
      expect({ what, code }).toEqual({ what, code: 3 });
      expect(details).toMatch(/malformed message|cannot be nil/);
    }
    await expectHealthy(broker);
  });

  const withText = METHODS.filter(({ input }) =>
    input.fields.some((field) => field.scalar === ScalarType.STRING),
  );
  test.each(named(withText))(
    '%s returns INVALID_ARGUMENT for a string that is not UTF-8',
    async (_, method) => {
      const { broker } = common;
      for (const field of method.input.fields.filter(({ scalar }) => scalar === ScalarType.STRING)) {
        const { code } = await broker.callRaw(method, part(field.number, INVALID_UTF8));
        expect({ field: field.name, code }).toEqual({ field: field.name, code: 3 });
      }
      await expectHealthy(broker);
    },
  );

  test.each(named(METHODS))('%s returns RESOURCE_EXHAUSTED for an oversized message', async (_, method) => {
    const broker = await hub.start({ grpc: { maxMessageBytes: '128KiB' }, limits: { taskBytes: '32KiB' } });
    expect((await broker.callRaw(method, part(999, Buffer.alloc(200_000)))).code).toBe(8);
    await expectHealthy(broker);
  });

  test.each([
    ['GetTask', Broker.method.getTask, 'task_id'],
    ['CancelTask', Broker.method.cancelTask, 'task_id'],
    ['Publish', Broker.method.publish, 'tasks'],
    ['Locate', Broker.method.locate, 'mailbox'],
    ['ReplayDeadLetters', Admin.method.replayDeadLetters, 'mailbox'],
    ['PurgeMailbox', Admin.method.purgeMailbox, 'mailbox'],
  ] as const)('%s names the field that is missing', async (_, method, field) => {
    const { broker } = common;
    const { code, details } = await broker.callRaw(method, Buffer.alloc(0));
    expect(code).toBe(3);
    expect(details).toContain(field);
  });

  test('ListTasks refuses an unknown state', async () => {
    const { broker } = common;
    const { code, details } = await broker.callRaw(Broker.method.listTasks, count(2, 99));
    expect({ code, details }).toEqual({ code: 3, details: 'states has the unknown state 99' });
  });

  test('GetTask and CancelTask refuse invalid ids and mailboxes', async () => {
    const { broker } = common;
    for (const method of [Broker.method.getTask, Broker.method.cancelTask]) {
      expect((await broker.callRaw(method, part(1, 'x'.repeat(257)))).code).toBe(3);
      expect((await broker.callRaw(method, Buffer.concat([part(1, 'x'), part(2, 'a\nb')]))).code).toBe(3);
      expect((await broker.callRaw(method, Buffer.concat([part(1, 'x'), part(2, 'type:')]))).code).toBe(3);
    }
  });

  test('the broker survives random bytes in every unary RPC', async () => {
    const { broker } = common;
    const random = new SeededRandom(7);
    const valid = toBinary(
      PublishTaskRequestSchema,
      create(PublishTaskRequestSchema, {
        task: { taskId: 'a', taskType: 'b', requesterAgentId: 'c', parameters: { d: [1, { e: 'f' }] } },
      }),
    );
    const calls: Promise<unknown>[] = [];
    for (let round = 0; round < 40; round++) {
      for (const method of METHODS) {
        // A drain would end the test, and a subscription does not end.
        if (method.name === 'Drain' || method.methodKind === 'server_streaming') continue;
        const bytes = Buffer.from(
          random.float() < 0.5 ? valid : Buffer.from(random.token(1 + (round % 30)), 'hex'),
        );
        for (let flips = round % 5; flips > 0; flips--)
          bytes[random.uint32() % bytes.length] = random.uint32();
        calls.push(broker.callRaw(method, bytes));
      }
    }
    await Promise.all(calls);
    await expectHealthy(broker);
  });
});

describe('malformed tasks', () => {
  const common = sharedBroker();

  /** Publishes a serialized task, and resolves with its refusal, if any. */
  async function publish(broker: TestBroker, ...task: Buffer[]): Promise<Refusal | undefined> {
    const { path, requestSerialize, responseDeserialize } = identityMethod(pathOf(Broker.method.publish), {
      requestStream: false,
      responseStream: false,
    });
    const answer = await new Promise<Buffer>((resolve, reject) => {
      const request = part(1, Buffer.concat(task));
      broker.client.makeUnaryRequest(
        path,
        requestSerialize,
        responseDeserialize,
        request,
        (error, response) => (error ? reject(error) : resolve(response ?? Buffer.alloc(0))),
      );
    });
    return fromBinary(PublishResponseSchema, answer).ack?.refused[0];
  }

  const TO = part(2, 'worker');

  test.each([
    ['no mailbox', 'task.to', []],
    ['an empty mailbox', 'task.to', [part(2, '')]],
    ['a capability without a name', 'task.to', [part(2, 'type:')]],
    ['a reserved mailbox', 'task.to', [part(2, 'reply:me')]],
    ['a mailbox of dead letters', 'task.to', [part(2, 'dead:worker')]],
    ['a mailbox that is too long', 'task.to', [part(2, 'x'.repeat(257))]],
    ['a mailbox with a control character', 'task.to', [part(2, 'a\u0000b')]],
    ['a mailbox with the separator of reply queues', 'task.to', [part(2, 'a#b')]],
    ['an id that is too long', 'task.id', [TO, part(1, 'x'.repeat(257))]],
    ['a type that is too long', 'task.type', [TO, part(3, 'é'.repeat(129))]],
    ['a requester that is not an agent', 'task.requester', [TO, part(4, 'type:x')]],
    ['an unknown priority', 'task.priority', [TO, count(5, 6)]],
    ['a negative priority', 'task.priority', [TO, count(5, -1)]],
    ['a negative deadline', 'task.deadline_ms', [TO, count(6, -1)]],
    ['a time out of range', 'task.not_before_ms', [TO, count(7, 2n ** 60n)]],
    ['too many attempts', 'task.max_attempts', [TO, count(8, 256)]],
    ...(
      [
        [1, 'task.id'],
        [2, 'task.to'],
        [3, 'task.type'],
        [4, 'task.requester'],
        [11, 'task.content_type'],
        [13, 'task.context_id'],
      ] as const
    ).map(([field, name]) => [`no UTF-8 in ${name}`, name, [TO, part(field, INVALID_UTF8)]] as const),
    ['invalid UTF-8 in a header name', 'task.headers', [TO, part(12, part(1, INVALID_UTF8))]],
    ['invalid UTF-8 in a header value', 'task.headers', [TO, part(12, part(2, INVALID_UTF8))]],
    ['a malformed header', 'task.headers', [TO, part(12, count(1, 5))]],
    ...(
      [
        [1, 'task.id'],
        [2, 'task.to'],
        [3, 'task.type'],
        [4, 'task.requester'],
        [11, 'task.content_type'],
        [12, 'task.headers'],
        [13, 'task.context_id'],
        [14, 'task.payload'],
      ] as const
    ).map(([field, name]) => [`a number for ${name}`, name, [TO, count(field, 1)]] as const),
    ...(
      [
        [5, 'task.priority'],
        [6, 'task.deadline_ms'],
        [7, 'task.not_before_ms'],
        [8, 'task.max_attempts'],
        [9, 'task.backoff_ms'],
        [10, 'task.max_run_ms'],
      ] as const
    ).map(([field, name]) => [`text for ${name}`, name, [TO, part(field, 'x')]] as const),
  ] as const)('a task with %s is refused, and the error names %s', async (_, field, task) => {
    const { broker } = common;
    expect(await publish(broker, ...task)).toMatchObject({ index: 0, code: 3, field, retryAfterMs: 0 });
  });

  test.each([
    ...MALFORMED,
    // Some decoders accept these, but the receiver's decoder may not.
    ['a field number that is too high', count(2 ** 29, 0)],
    ['a key of six bytes', Buffer.of(0xf8, 0x80, 0x80, 0x80, 0x80, 0x00, 0x00)],
    ['a number of 65 bits', Buffer.concat([Buffer.of(0x48), Buffer.alloc(9, 0xff), Buffer.of(0x02)])],
  ] as const)('a task with %s is refused', async (_, bytes) => {
    const { broker } = common;
    expect(await publish(broker, TO, bytes)).toMatchObject({ code: 3 });
    await expectHealthy(broker);
  });

  test('a task with unknown fields is delivered with those fields', async () => {
    const broker = await hub.start();
    const agent = await Agent.connect(broker);
    await agent.attach(1, 'worker');
    expect(await publish(broker, TO, part(999, 'later'))).toBeUndefined();
    const { task } = await agent.delivery();
    expect(Buffer.from(toBinary(TaskSchema, task!)).includes('later')).toBe(true);
  });

  test.each([
    ['tasks', 4],
    ['settlements', 5],
  ])('a batch with too many empty %s fails its call, and the broker survives', async (_, field) => {
    const broker = await hub.start();
    const empty = Buffer.alloc(400_000, Buffer.of(field === 4 ? 0x0a : 0x12, 0));
    if (field === 4) expect((await broker.callRaw(Broker.method.publish, empty)).code).toBe(3);
    const session = new RawSession(broker);
    session.send(Buffer.from(toBinary(ClientFrameSchema, create(ClientFrameSchema, { hello: {} }))));
    session.send(part(field, Buffer.alloc(400_000, Buffer.of(0x12, 0))));
    expect((await session.status).code).toBe(3);
    await expectHealthy(broker);
  });

  test('a frame with too many empty parts closes its session, and the broker survives', async () => {
    const broker = await hub.start();
    const session = new RawSession(broker);
    session.send(Buffer.from(toBinary(ClientFrameSchema, create(ClientFrameSchema, { hello: {} }))));
    // Empty `extend` messages.
    session.send(Buffer.alloc(400_000, Buffer.of((6 << 3) | 2, 0)));
    expect((await session.status).code).toBe(3);
    await expectHealthy(broker);
  });

  test('a refused task does not affect the other tasks of its batch', async () => {
    const broker = await hub.start();
    const agent = await Agent.connect(broker);
    await agent.attach(1, 'worker');
    const { refused } = await agent.publish([
      { id: 'a', to: 'worker' },
      { id: 'b', to: '' },
      { id: 'c', to: 'worker' },
    ]);
    expect(refused).toMatchObject([{ index: 1, code: 3, field: 'task.to' }]);
    expect(await agent.ids(2)).toEqual(['a', 'c']);
  });
});

describe('malformed event bus messages', () => {
  const common = sharedBroker();

  const { publishTask } = EventBus.method;
  const GOOD = [part(1, 'id'), part(2, 'type'), part(4, 'asker')];
  const publish = (broker: TestBroker, ...more: Buffer[]) =>
    broker.callRaw(publishTask, part(1, Buffer.concat([...GOOD, ...more])));

  test.each([
    ['a deadline out of range', part(6, count(1, 2n ** 62n))],
    ['a deadline with too many nanoseconds', part(6, Buffer.concat([count(1, 1), count(2, 1_000_000_000)]))],
    ['an invalid responder', part(5, 'dead:x')],
    ['a broken Struct', part(3, part(1, Buffer.of(0x0a, 0x09)))],
    ['a Struct with a key that is not UTF-8', part(3, part(1, part(1, INVALID_UTF8)))],
    ['a Struct with a text that is not UTF-8', part(3, part(1, part(2, part(3, INVALID_UTF8))))],
    ['a Struct with a number of the wrong wire type', part(3, part(1, part(2, count(2, 1))))],
    ['a Struct that is nested too deeply', part(3, nested(400))],
    ['broken metadata', part(8, Buffer.of(0x0a, 0x09))],
    ['a malformed timestamp', part(9, part(1, 'x'))],
  ])('an event bus task with %s is refused', async (_, field) => {
    const { broker } = common;
    expect((await publish(broker, field)).code).toBe(3);
    await expectHealthy(broker);
  });

  test('an event bus task with an unknown priority gets the nearest known one', async () => {
    const { broker } = common;
    const to = part(5, 'sorter');
    for (const [id, priority] of [
      ['negative', -1],
      ['medium', 2],
      ['beyond', 9],
    ] as const)
      expect((await publish(broker, part(1, id), to, count(7, priority))).code).toBe(0);
    const stream = broker.subscribe(EventBus.method.subscribeToTasks, { agentId: 'sorter' });
    expect((await stream.take(3)).map(({ taskId }) => taskId)).toEqual(['beyond', 'negative', 'medium']);
    stream.cancel();
    await until(() => broker.broker.sessions.size === 0);
  });

  test('an event bus task in two parts is merged, as protobuf specifies', async () => {
    const broker = await hub.start();
    const [id, ...rest] = GOOD;
    const request = Buffer.concat([part(1, id!), part(1, Buffer.concat([...rest, part(5, 'worker')]))]);
    expect((await broker.callRaw(publishTask, request)).code).toBe(0);
    const stream = broker.subscribe(EventBus.method.subscribeToTasks, { agentId: 'worker' });
    expect(await stream.next()).toMatchObject({ taskId: 'id', taskType: 'type', requesterAgentId: 'asker' });
  });

  test.each([
    ['PublishTaskResult', EventBus.method.publishTaskResult],
    ['PublishTaskProgress', EventBus.method.publishTaskProgress],
  ] as const)('%s refuses a malformed Struct, but accepts any status', async (_, method) => {
    const { broker } = common;
    const send = (...fields: Buffer[]) =>
      broker.callRaw(method, part(1, Buffer.concat([part(1, 'id'), ...fields])));
    for (const field of method === EventBus.method.publishTaskResult ? [3, 7] : [5]) {
      expect((await send(part(field, part(1, part(1, INVALID_UTF8))))).code).toBe(3);
    }
    for (const status of [2, 6, -1]) expect((await send(count(2, status))).code).toBe(0);
    await expectHealthy(broker);
  });

  test.each([
    ['agent_id', EventBus.method.subscribeToTasks],
    ['requester_agent_id', EventBus.method.subscribeToTaskResults],
    ['requester_agent_id', EventBus.method.subscribeToTaskProgress],
  ] as const)('a subscription with an invalid %s is refused', async (field, method) => {
    const { broker } = common;
    for (const id of ['*', 'reply:a', 'dead:a', 'a#b', 'a\nb', 'x'.repeat(257)]) {
      const { code, details } = await broker.callRaw(method, part(1, id));
      expect({ id, code }).toEqual({ id, code: 3 });
      expect(details).toMatch(new RegExp(`^${field}`));
    }
    expect(broker.broker.sessions.size).toBe(0);
  });
});

describe('malformed session frames', () => {
  test.each([
    ['is not hello', { heartbeat: { inFlight: 0 } }, 3],
    ['has an invalid session id', { hello: { sessionId: 'x' } }, 3],
  ])('a session whose first frame %s is refused', async (_, frame, code) => {
    const broker = await hub.start();
    const agent = Agent.open(broker);
    agent.send(frame);
    expect((await agent.status).code).toBe(code);
    expect(broker.broker.sessions.size).toBe(0);
  });

  test('a session that sends hello twice is closed', async () => {
    const broker = await hub.start();
    const agent = await Agent.connect(broker);
    agent.send({ hello: {} });
    expect(await agent.status).toMatchObject({ code: 3, details: expect.stringContaining('hello') });
    await expectHealthy(broker);
  });

  test('an unknown session cannot take over the leases that it claims to hold', async () => {
    const broker = await hub.start({ session: { graceMs: '0' } });
    const worker = await Agent.connect(broker);
    await worker.attach(1, 'worker');
    worker.send({ publish: [{ batch: 1n, tasks: [{ id: 'a', to: 'worker' }] }] });
    const { lease } = await worker.deliveries.next();
    const intruder = await Agent.connect(broker, {
      sessionId: '0123456789abcdef',
      incarnation: 5,
      inFlight: [lease],
    });
    expect(await intruder.aborts.next()).toMatchObject({ lease });
    intruder.send({ settle: [{ batch: 1n, settlements: [{ lease }] }] });
    expect((await intruder.settleAcks.next()).refused).toHaveLength(1);
    worker.send({ settle: [{ batch: 2n, settlements: [{ lease }] }] });
    expect(await worker.settleAcks.next()).toMatchObject({ batch: 2n, refused: [] });
  });

  test.each(MALFORMED)(
    'a session that sends a frame with %s is closed with INVALID_ARGUMENT, before or after hello',
    async (_, bytes) => {
      const broker = await hub.start();
      const first = new RawSession(broker);
      first.send(bytes);
      expect((await first.status).code).toBe(3);
      const later = new RawSession(broker);
      later.send(Buffer.from(toBinary(ClientFrameSchema, create(ClientFrameSchema, { hello: {} }))));
      later.send(bytes);
      expect((await later.status).code).toBe(3);
      await expectHealthy(broker);
    },
  );

  test.each([
    ['attach', 2, part(2, INVALID_UTF8)],
    ['extend', 6, count(1, 1)],
    ['progress', 7, part(3, INVALID_UTF8)],
    ['cancel', 8, part(2, INVALID_UTF8)],
    ['hello', 1, part(3, INVALID_UTF8)],
    ['publish', 4, count(2, 1)],
    ['settle', 5, count(2, 1)],
    ['publish batch number', 4, count(1, -1)],
    ['settle batch number', 5, count(1, -1)],
  ])('a session that sends a malformed %s is closed with INVALID_ARGUMENT', async (_, field, content) => {
    const broker = await hub.start();
    const session = new RawSession(broker);
    session.send(Buffer.from(toBinary(ClientFrameSchema, create(ClientFrameSchema, { hello: {} }))));
    session.send(part(field, content));
    expect((await session.status).code).toBe(3);
    await expectHealthy(broker);
  });

  test.each([
    ['number 0', { attachment: 0, mailbox: 'a' }, 'attachment'],
    ['no mailbox', { attachment: 1 }, 'mailbox'],
    ['the broadcast mailbox', { attachment: 1, mailbox: '*' }, 'mailbox'],
    ['a dead-letter mailbox', { attachment: 1, mailbox: 'dead:a' }, 'mailbox'],
    ['the reply queue of another session', { attachment: 1, mailbox: 'reply:a#0123456789abcdef' }, 'mailbox'],
    ['a name that is too long', { attachment: 1, mailbox: 'x'.repeat(257) }, 'mailbox'],
    ['an invalid agent name', { attachment: 1, mailbox: 'a', agent: 'type:x' }, 'agent'],
  ])('an attach request with %s is refused', async (_, attach, field) => {
    const broker = await hub.start();
    const agent = await Agent.connect(broker);
    agent.send({ attach: [attach] });
    const { code, message } = await agent.attachments.next();
    expect(code).toBe(3);
    expect(message).toMatch(new RegExp(`^${field}`));
    await expectHealthy(broker);
  });

  test('an attachment can be repeated, but its number cannot be reused for another mailbox', async () => {
    const broker = await hub.start();
    const agent = await Agent.connect(broker);
    expect((await agent.attach(1, 'a')).code).toBe(0);
    expect((await agent.attach(1, 'a')).code).toBe(0);
    expect((await agent.attach(1, 'b')).code).toBe(6);
    const { agents } = await broker.call(Admin.method.listAgents, {});
    expect(agents.map(({ mailbox }) => mailbox)).toEqual(['a']);
  });

  test('settlements with invalid leases are refused individually', async () => {
    const broker = await hub.start();
    const agent = await Agent.connect(broker);
    await agent.attach(1, 'worker');
    await agent.publish([{ to: 'worker' }]);
    const { lease } = await agent.delivery();
    const other = Buffer.from(lease);
    other[4]! ^= 1;
    const elsewhere = Buffer.from(lease);
    elsewhere.writeUInt16LE(999, 0);
    for (const [bad, code] of [
      [Buffer.alloc(0), 3],
      [Buffer.alloc(5), 3],
      [Buffer.alloc(20, 0xff), 3],
      [elsewhere, 3],
      [other, 9],
    ] as const) {
      agent.complete(bad);
      expect({ bad, refused: (await agent.settled()).refused }).toMatchObject({
        bad,
        refused: [{ index: 0, code }],
      });
    }
    agent.complete(lease);
    expect((await agent.settled()).refused).toEqual([]);
  });

  test('a result that its requester could not decode is refused', async () => {
    const broker = await hub.start();
    const agent = await Agent.connect(broker);
    await agent.attach(1, 'worker');
    await agent.attach(2, 'reply:asker');
    await agent.publish([{ id: 'a', to: 'worker', requester: 'asker' }]);
    const { lease } = await agent.delivery();
    for (const completed of [
      part(2, INVALID_UTF8),
      part(3, part(1, INVALID_UTF8)),
      part(3, count(1, 1)),
      count(1, 1),
    ]) {
      agent.sendRaw(part(5, part(2, Buffer.concat([part(1, lease), part(2, completed)]))));
      expect((await agent.settled()).refused).toMatchObject([{ code: 3 }]);
    }
    agent.complete(lease);
    expect((await agent.delivery()).result?.taskId).toBe('a');
  });

  test('frames about unknown attachments, leases and fields do not close the session', async () => {
    const broker = await hub.start();
    const agent = await Agent.connect(broker);
    agent.send({});
    agent.send({ detach: [{ attachment: 9 }], window: [{ attachment: 9, window: 5 }] });
    agent.send({ extend: [{ lease: Buffer.alloc(3) }], progress: [{ lease: Buffer.alloc(3) }] });
    agent.send({ inFlight: { leases: [Buffer.alloc(7)] } });
    agent.send({ cancel: [{ call: 1n, mailbox: '', taskId: '' }] });
    expect(await agent.cancelAnswers.next()).toMatchObject({ call: 1n, outcome: 0 });
    agent.sendRaw(Buffer.concat([part(999, 'later'), count(998, 5)]));
    expect((await agent.publish([])).refused).toEqual([]);
    agent.send({ heartbeat: { inFlight: 0 } });
    expect(await agent.heartbeats.next()).toMatchObject({ inFlight: 0 });
    expect((await agent.abort()).lease).toHaveLength(3);
    await expectHealthy(broker);
  });

  test('a session that resumes with unknown leases is told to abort them', async () => {
    const broker = await hub.start();
    const agent = await Agent.connect(broker);
    await agent.drop();
    const inFlight = [Buffer.alloc(20), Buffer.alloc(20, 0xff), Buffer.alloc(3)];
    const again = await Agent.connect(broker, { sessionId: agent.sessionId, incarnation: 1, inFlight });
    expect(again.welcome?.resumed).toBe(true);
    expect(await again.aborts.take(3)).toHaveLength(3);
    await expectHealthy(broker);
  });

  test('the broker survives randomly corrupted session frames', async () => {
    const broker = await hub.start();
    const random = new SeededRandom(11);
    const frame = toBinary(
      ClientFrameSchema,
      create(ClientFrameSchema, {
        attach: [{ attachment: 1, mailbox: 'worker', window: 5 }],
        publish: [{ batch: 1n, tasks: [{ id: 'a', to: 'worker', type: 't', headers: { a: 'b' } }] }],
        settle: [{ batch: 2n, settlements: [{ lease: Buffer.alloc(20, 1) }] }],
        heartbeat: { inFlight: 3, hash: 4 },
      }),
    );
    const hello = Buffer.from(toBinary(ClientFrameSchema, create(ClientFrameSchema, { hello: {} })));
    for (let round = 0; round < 60; round++) {
      const session = new RawSession(broker);
      session.send(hello);
      for (let frames = 0; frames < 5; frames++) {
        const bytes = Buffer.from(frame);
        for (let flips = random.uint32() % 8; flips > 0; flips--)
          bytes[random.uint32() % bytes.length] = random.uint32();
        session.send(bytes);
      }
      session.end();
      await session.status;
    }
    await expectHealthy(broker);
  });
});

describe('malformed connections', () => {
  async function garbage(port: number, random: SeededRandom): Promise<void> {
    const socket = tcpConnect(port, '127.0.0.1');
    socket.on('error', () => {});
    socket.resume();
    const closed = new Promise((resolve) => socket.on('close', resolve));
    socket.write(Buffer.from(random.token(1 + (random.uint32() % 500)), 'hex'));
    socket.end();
    await closed;
  }

  test('the broker survives random bytes on both ports', async () => {
    const broker = await hub.start();
    const random = new SeededRandom(3);
    for (let round = 0; round < 30; round++) {
      await garbage(broker.embedded.grpcPort, random);
      await garbage(broker.embedded.httpPort, random);
    }
    const status = await new Promise((resolve) => {
      httpRequest({ port: broker.embedded.httpPort, path: '/healthz' }, (response) => {
        response.resume();
        resolve(response.statusCode);
      }).end();
    });
    expect(status).toBe(200);
    await expectHealthy(broker);
  });

  test('the broker survives random bytes after the HTTP/2 preface', async () => {
    const broker = await hub.start();
    const random = new SeededRandom(5);
    for (let round = 0; round < 30; round++) {
      const socket = tcpConnect(broker.embedded.grpcPort, '127.0.0.1');
      socket.on('error', () => {});
      socket.resume();
      const closed = new Promise((resolve) => socket.on('close', resolve));
      socket.write('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
      socket.write(Buffer.from(random.token(200), 'hex'));
      socket.end();
      await closed;
    }
    await expectHealthy(broker);
  });

  test('the broker survives idle connections and connection resets', async () => {
    const broker = await hub.start();
    const sockets: Socket[] = [];
    for (let index = 0; index < 50; index++) {
      const socket = tcpConnect(broker.embedded.grpcPort, '127.0.0.1');
      socket.on('error', () => {});
      await new Promise((resolve) => socket.on('connect', resolve));
      if (index % 2 === 0) socket.write('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
      sockets.push(socket);
    }
    await expectHealthy(broker);
    for (const socket of sockets) socket.resetAndDestroy();
    await expectHealthy(broker);
  });

  test('a silent session times out, and its tasks are redelivered', async () => {
    const broker = await hub.start({ session: { heartbeatMs: '500ms', timeoutMs: '2s', graceMs: '50ms' } });
    const silent = await Agent.connect(broker);
    await silent.attach(1, 'worker');
    await broker.call(Broker.method.publish, { tasks: [{ id: 'a', to: 'worker' }] });
    await silent.delivery();
    expect((await silent.status).code).toBe(4);
    await until(() => broker.broker.sessions.get(silent.sessionId) === undefined);
    const worker = await Agent.connect(broker);
    await worker.attach(1, 'worker');
    const { task, attempt } = await worker.delivery();
    expect({ id: task?.id, attempt }).toEqual({ id: 'a', attempt: 2 });
  });
});

/** A session that sends raw bytes as frames. */
class RawSession {
  readonly status: Promise<{ code: number; details: string }>;
  private readonly call;

  constructor(broker: TestBroker) {
    const { path, requestSerialize, responseDeserialize } = identityMethod(pathOf(Broker.method.connect), {
      requestStream: true,
      responseStream: true,
    });
    this.call = broker.client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize);
    this.call.on('data', () => {});
    this.call.on('error', () => {});
    this.status = new Promise((resolve) => {
      this.call.on('status', ({ code, details }) => resolve({ code, details }));
    });
  }

  send(frame: Buffer): void {
    this.call.write(frame);
  }

  end(): void {
    this.call.end();
  }
}

/** A Struct with nested lists. */
function nested(depth: number): Buffer {
  let value: Buffer = part(3, 'deep');
  for (let level = 0; level < depth; level++) value = part(6, part(1, value));
  return part(1, Buffer.concat([part(1, 'key'), part(2, value)]));
}

test('the protobuf helpers produce the same bytes as protobuf-es', () => {
  const made = Buffer.concat([part(1, 'id'), count(5, 3), count(8, 200), part(14, Buffer.of(1, 2))]);
  const encoded = toBinary(
    TaskSchema,
    create(TaskSchema, { id: 'id', priority: 3, maxAttempts: 200, payload: Buffer.of(1, 2) }),
  );
  expect(made).toEqual(Buffer.from(encoded));
  expect(varint(-1)).toHaveLength(10);
});
