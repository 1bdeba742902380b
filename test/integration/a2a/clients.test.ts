/** The official JavaScript client against three brokers. test/e2e has all clients, and kills brokers. */
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { JS_CLIENTS } from '../../support/a2a/clients.ts';
import {
  agentUrl,
  DemoWorker,
  message,
  Reader,
  testOperations,
  TOKEN,
  untilDescribed,
} from '../../support/a2a/scenarios.ts';
import { Balancer } from '../../support/network/balancer.ts';
import { TestIndexer } from '../../support/brokers/cluster-history.ts';
import { TestCluster } from '../../support/brokers/cluster.ts';
import { NatsServer } from '../../support/nats/server.ts';

const worker = new DemoWorker();
let nats: NatsServer;
let balancer: Balancer;
let cluster: TestCluster;
let indexer: TestIndexer;
let hub: Hub;

beforeAll(async () => {
  nats = await NatsServer.start();
  balancer = await Balancer.start();
  const shared = { nats: { servers: nats.url } };
  indexer = new TestIndexer(shared);
  cluster = new TestCluster(nats, {
    ...shared,
    auth: { tokens: TOKEN },
    a2a: { grpcAddress: balancer.grpcAddress },
    delivery: { backoffInitialMs: 1 },
  });
  for (let count = 0; count < 3; count++) await cluster.add();
  await indexer.start();
  balancer.backends = cluster.brokers.map(({ embedded }) => embedded);
  const address = balancer.backends.map(({ grpcPort }) => `127.0.0.1:${grpcPort}`).join();
  hub = await connect({ address, token: TOKEN, env: {}, logger: false });
  await worker.start(hub);
  await untilDescribed(balancer.backends.map(({ httpPort }) => httpPort));
});

afterAll(async () => {
  await hub.close({ graceMs: 0 });
  balancer.close();
  await Promise.all([cluster.remove(), indexer.remove()]);
  await nats.remove();
});

describe.each(JS_CLIENTS)('$name, with each call sent to the next broker', (kind) => {
  testOperations(kind, worker, () => balancer.origin);
});

test('a stream whose broker stops continues at another broker, with the whole output once', async () => {
  const client = await JS_CLIENTS[0].connect(agentUrl(balancer.origin), TOKEN);
  const [first, ...others] = balancer.backends;
  balancer.backends = [first];
  const reader = await new Reader(client.call('stream', message('count'))).more();
  balancer.backends = others;
  await Promise.all([
    cluster.brokers[0].stop(),
    expect(reader.rest()).rejects.toThrow('subscribe to it again'),
  ]);
  await reader.resume(client.call('subscribe', { id: reader.id })).more();
  worker.finish(reader.id);
  await reader.rest();
  expect([reader.state, reader.text]).toEqual(['TASK_STATE_COMPLETED', worker.written(reader.id)]);
});
