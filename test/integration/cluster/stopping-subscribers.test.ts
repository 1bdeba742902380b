import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { AgentHub } from '../../../src/wire/gen/compat/agenthub_pb.ts';
import { EventBus } from '../../../src/wire/gen/eventbus/eventbus_pb.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { HubAgent, textPart } from '../../support/clients/agenthub.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';

const AGENTS = ['a', 'b', 'c', 'd', 'e', 'f'];
const TIMEOUT_MS = 60_000;
/** A takeover on a busy machine is no planned change. */
const SETTINGS = { stop: { deadlineMs: '30s' }, cluster: { deadAfterMs: '30s' }, session: { graceMs: '1s' } };

const ownBrokers = brokers();
const ownClusters = clusters();
let nats: NatsServer;

beforeAll(async () => {
  nats = await NatsServer.start();
});
afterAll(() => nats.stop());

const publishTask = (broker: TestBroker, to: string, taskId: string, text = 'x') =>
  broker.call(EventBus.method.publishTask, {
    task: { taskId, taskType: 'x', requesterAgentId: 'planner', responderAgentId: to, parameters: { text } },
  });

/** For each kind of stream: its method, how an item is sent to an agent, and the id of a received item. */
const STREAMS = {
  'tasks of eventbus.EventBus': {
    method: EventBus.method.subscribeToTasks,
    send: publishTask,
    idOf: ({ taskId }) => taskId,
  },
  'messages of agenthub.AgentHub': {
    method: AgentHub.method.subscribeToMessages,
    send: (broker, to, messageId, text = 'x') =>
      new HubAgent(broker, 'planner').send(to, { messageId, content: [textPart(text)] }),
    idOf: ({ payload }) => payload.value.messageId,
  },
  'tasks of agenthub.AgentHub': {
    method: AgentHub.method.subscribeToTasks,
    send: (broker, to, id) => new HubAgent(broker, 'planner').request(to, id),
    idOf: ({ payload }) => payload.value.id,
  },
};

/** Sends items to all agents until `during` has resolved. Returns the ids of those that were acknowledged. */
async function sendDuring(send: (to: string, id: string) => Promise<unknown>, during: () => Promise<void>) {
  const acknowledged: string[] = [];
  let isSending = true;
  const senders = [...AGENTS, ...AGENTS].map(async (to, sender) => {
    for (let count = 0; isSending; count++) {
      const id = `item-${sender}-${count}`;
      await send(to, id);
      acknowledged.push(id);
    }
  });
  await until(() => acknowledged.length > 50);
  await during().finally(() => (isSending = false));
  await Promise.all(senders);
  return acknowledged;
}

async function expectArrival(acknowledged: string[], received: Set<string>): Promise<void> {
  const missing = () => acknowledged.filter((id) => !received.has(id));
  const giveUp = AbortSignal.timeout(TIMEOUT_MS / 2);
  await until(() => missing().length === 0 || giveUp.aborted);
  expect(missing()).toEqual([]);
}

test.each([
  ['tasks of eventbus.EventBus', false],
  ['tasks of eventbus.EventBus', true],
  ['messages of agenthub.AgentHub', true],
  ['tasks of agenthub.AgentHub', false],
] as const)(
  'a stopping gateway loses no %s (drained first: %s)',
  async (kind, drains) => {
    const { method, send, idOf } = STREAMS[kind];
    const [staying, leaving] = (await ownClusters.start(nats, 2, SETTINGS)).brokers;
    const received = new Set<string>();
    const subscribe = (broker: TestBroker) =>
      AGENTS.map((agentId) => {
        const stream = broker.subscribe(method, { agentId });
        stream.call.on('data', (message) => received.add(idOf(message)));
        return stream;
      });
    const streams = subscribe(leaving);
    await Promise.all(streams.map(({ call }) => new Promise((resolve) => call.on('metadata', resolve))));
    const acknowledged = await sendDuring(
      (to, id) => send(staying, to, id),
      async () => {
        if (drains) {
          leaving.broker.evacuate('a test', 30_000);
          await until(() => leaving.broker.owners.length === 0);
        }
        await leaving.embedded.stop();
      },
    );
    for (const { status } of streams) expect((await status).code).toBe(14);
    subscribe(staying);
    await expectArrival(acknowledged, received);
  },
  TIMEOUT_MS,
);

test(
  'a listener that leaves a draining gateway loses no task',
  async () => {
    const cluster = await ownClusters.start(nats, 2, SETTINGS);
    const [staying, leaving] = cluster.brokers;
    const received = new Set<string>();
    await using hub = await connect({ address: `127.0.0.1:${leaving.embedded.grpcPort}`, logger: false });
    for (const agent of AGENTS) await hub.listen(agent, ({ id }) => received.add(id), { consume: true });
    const acknowledged = await sendDuring(
      (to, id) => publishTask(staying, to, id),
      async () => {
        await until(() => received.size > 50);
        await leaving.embedded.stop();
      },
    );
    await expectArrival(acknowledged, received);
  },
  TIMEOUT_MS,
);

test.each(['tasks of eventbus.EventBus', 'messages of agenthub.AgentHub'] as const)(
  'a single broker writes its buffered %s to a slow subscriber before it stops',
  async (kind) => {
    const { method, send, idOf } = STREAMS[kind];
    const broker = await ownBrokers.start({ data: { log: 'file' }, stop: SETTINGS.stop });
    const received = new Set<string>();
    const subscribe = () =>
      broker.subscribe(method, { agentId: 'a' }).call.on('data', (message) => received.add(idOf(message)));
    const ids = Array.from({ length: 100 }, (_, number) => `item-${number}`);
    const slow = subscribe().pause();
    for (const id of ids) await send(broker, 'a', id, 'x'.repeat(50_000));
    const stopped = broker.embedded.stop();
    await until(() => broker.broker.phase !== 'ready');
    slow.resume();
    await stopped;
    await broker.restart();
    subscribe();
    await expectArrival(ids, received);
  },
  TIMEOUT_MS,
);
