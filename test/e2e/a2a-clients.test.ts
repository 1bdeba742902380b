/** The official A2A clients against three broker processes. The short form is in test/integration. */
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../src/client/index.ts';
import { connect } from '../../src/client/index.ts';
import type { OfficialClient } from '../support/a2a/clients.ts';
import { JS_CLIENTS, PYTHON_CLIENTS } from '../support/a2a/clients.ts';
import {
  agentUrl,
  DemoWorker,
  message,
  Reader,
  testOperations,
  textOf,
  TOKEN,
  unary,
  untilDescribed,
} from '../support/a2a/scenarios.ts';
import { Balancer } from '../support/network/balancer.ts';
import { ProcessCluster } from '../support/brokers/process-cluster.ts';

const KINDS = [...JS_CLIENTS, ...PYTHON_CLIENTS];
const worker = new DemoWorker();
let balancer: Balancer;
let cluster: ProcessCluster;
let hub: Hub;

beforeAll(async () => {
  balancer = await Balancer.start();
  cluster = new ProcessCluster([
    ...['--auth-tokens', TOKEN, '--a2a-grpc-address', balancer.grpcAddress],
    ...['--delivery-backoff-initial-ms', '1ms', '--session-grace-ms', '2s'],
  ]);
  await cluster.start();
  balancer.backends = cluster.backends;
  hub = await connect({ address: cluster.address, token: TOKEN, env: {}, logger: false });
  await worker.start(hub);
  await untilDescribed(cluster.backends.map(({ httpPort }) => httpPort));
});

afterAll(async () => {
  await hub?.close({ graceMs: 0 });
  balancer.close();
  await cluster.remove();
});

describe.each(KINDS)('$name, with each call sent to the next broker', (kind) => {
  testOperations(kind, worker, () => balancer.origin);
});

describe('all clients at once', () => {
  let clients: OfficialClient[];

  beforeAll(async () => {
    clients = await Promise.all(KINDS.map((kind) => kind.connect(agentUrl(balancer.origin), TOKEN)));
  });

  afterAll(() => clients.forEach((client) => client.close()));

  // One of the brokers owns the mailbox, and one has the session of the worker.
  test.each([0, 1, 2])(
    'the streams of broker %d continue elsewhere after kill -9, and the restarted broker serves their tasks',
    async (index) => {
      const victim = cluster.backends[index];
      balancer.backends = [victim];
      const readers = await Promise.all(
        clients.map((client) => new Reader(client.call('stream', message('count'))).more()),
      );
      const waiting = await Promise.all(clients.map((client) => unary(client, 'send', message('book'))));

      await cluster.killBroker(index);
      balancer.backends = cluster.backends.filter((backend) => backend !== victim);
      await Promise.all(
        readers.map(async (reader, at) => {
          await expect(reader.rest()).rejects.toThrow();
          await reader.resume(clients[at].call('subscribe', { id: reader.id })).more();
          await reader.more();
          worker.finish(reader.id);
          await reader.rest();
          expect([reader.state, reader.text]).toEqual(['TASK_STATE_COMPLETED', worker.written(reader.id)]);
        }),
      );

      await cluster.startBroker(index);
      balancer.backends = [victim];
      await Promise.all(
        clients.map(async (client, at) => {
          const [ended, answered, fresh] = await Promise.all([
            unary(client, 'get', { id: readers[at].id }),
            unary(client, 'send', message('Monday', { taskId: waiting[at].id })),
            unary(client, 'send', message('back')),
          ]);
          expect([ended, answered, fresh].map(textOf)).toEqual([
            readers[at].text,
            'booked for Monday',
            'BACK',
          ]);
        }),
      );
    },
    120_000,
  );
});
