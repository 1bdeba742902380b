import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { NatsConnection } from 'nats';
import { connect } from 'nats';
import { HttpBrokerClient } from '../../../operator/controller/broker-client.ts';
import { memberKey } from '../../../src/cluster/metadata-cache.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';

const { start } = clusters();
let server: NatsServer;
let nats: NatsConnection;

beforeAll(async () => {
  server = await NatsServer.start();
  nats = await connect({ servers: server.url });
});

afterAll(async () => {
  await nats.close();
  await server.remove();
});

/** What Kubernetes and the operator learn from a broker. */
async function stateOf({ embedded: { httpPort: port } }: TestBroker): Promise<string> {
  const { status } = await fetch(`http://127.0.0.1:${port}/readyz`, { method: 'HEAD' });
  const address = { ip: '127.0.0.1', port, token: undefined };
  const { registered } = await new HttpBrokerClient().drainStatus(address, new AbortController().signal);
  return `${status} ${registered === true ? 'registered' : 'removed'}`;
}

test('a removed broker is not ready until it has registered again, unless all are removed', async () => {
  const { brokers } = await start(server, 2, { nats: { servers: server.url, streamPrefix: 'r' } });
  const [first, second] = brokers as [TestBroker, TestBroker];
  const become = (...states: string[]) =>
    until(async () => (await Promise.all(brokers.map(stateOf))).join() === states.join());
  const { streams } = await nats.jetstreamManager();
  const bucket = await nats.jetstream().views.kv('r-cluster', { bindOnly: true });
  await become('200 registered', '200 registered');

  // A removal fits into this size, but a broker's document does not.
  await streams.update('KV_r-cluster', { max_msg_size: 64 });
  await bucket.delete(memberKey(second.broker.id));
  await become('200 registered', '503 removed');
  expect((await fetch(`http://127.0.0.1:${second.embedded.httpPort}/healthz`)).status).toBe(200);

  await bucket.delete(memberKey(first.broker.id));
  await become('200 removed', '200 removed');
  await streams.update('KV_r-cluster', { max_msg_size: -1 });
  await become('200 registered', '200 registered');
}, 60_000);
