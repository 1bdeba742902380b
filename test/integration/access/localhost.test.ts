import { createSocket } from 'node:dgram';
import { getServers, setServers } from 'node:dns';
import { once } from 'node:events';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { NatsServer } from '../../support/nats/server.ts';

const { start } = brokers();
const before = getServers();
/** A DNS server that never answers, and the queries that it received. */
let dns;
const queries: Buffer[] = [];

beforeAll(async () => {
  dns = createSocket('udp4');
  dns.on('message', (query) => queries.push(query));
  dns.bind(0, '127.0.0.1');
  await once(dns, 'listening');
  setServers([`127.0.0.1:${dns.address().port}`]);
});

afterAll(() => {
  setServers(before);
  dns.close();
});

test('brokers and clients resolve localhost without a DNS query', async () => {
  await using stack = new AsyncDisposableStack();
  const nats = stack.adopt(await NatsServer.start(), (server) => server.remove());
  const { embedded } = await start({
    data: { log: 'jetstream' },
    nats: { servers: [nats.url.replace('127.0.0.1', 'localhost')] },
  });
  const hub = stack.use(await connect({ address: `localhost:${embedded.grpcPort}` }));
  expect(hub.state).toBe('connected');
  expect(queries).toEqual([]);
});
