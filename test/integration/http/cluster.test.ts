import { describe, expect, test } from '@jest/globals';
import type { Logger } from '../../../src/std/logger.ts';
import { silent } from '../../../src/std/logger.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Agent } from '../../support/clients/agent.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import type { Reply } from '../../support/clients/http-api.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';

// Brokers are removed before the NATS servers that they use.
const own = brokers();
const { start: startCluster } = clusters();
const nats = new NatsFixtures();

const TIMEOUT_MS = 120_000;

type Document = Reply['json'];

function httpOf(hub: TestBroker, headers: Record<string, string> = {}): HttpClient {
  return new HttpClient(hub.embedded.httpPort, { headers });
}

function drainOf(hub: TestBroker): string {
  return `/v1/brokers/${hub.broker.id}/drain`;
}

/** Polls a route until its document meets the condition, and returns that document. */
async function polled(
  http: HttpClient,
  path: string,
  holds: (document: Document) => boolean,
): Promise<Document> {
  let document: Document;
  await until(async () => {
    const { status, json, text } = await http.get(path);
    if (status !== 200) throw new Error(text);
    return holds((document = json));
  });
  return document;
}

/** The statuses of all five operations. */
async function statuses(http: HttpClient, drain: string): Promise<number[]> {
  const replies = [await http.get('/v1/shards'), await http.get('/v1/nats')];
  for (const method of ['GET', 'POST', 'DELETE']) replies.push(await http.get(drain, { method }));
  return replies.map(({ status }) => status);
}

describe('on one broker', () => {
  test('every shard is listed with its owner and its tasks, and there are no connections to NATS', async () => {
    const hub = await own.start();
    const http = httpOf(hub);
    await http.publish('planner');
    const { shards } = await polled(http, '/v1/shards', ({ shards }) =>
      shards.some(({ tasks }: Document) => tasks > 0),
    );
    expect(shards.map(({ shard }: Document) => shard)).toEqual([0, 1, 2, 3]);
    const shard = hub.broker.shardOf('planner');
    expect(shards[shard]).toEqual({
      shard,
      owner: hub.broker.id,
      assigned: hub.broker.id,
      pool: 'default',
      epoch: 1,
      tasks: 1,
      mailboxes: 1,
      tasksPerSecond: expect.any(Number),
      bytes: expect.any(Number),
      lag: 0,
      stalled: false,
      ownedSince: expect.stringMatching(/^2\d{3}-.*Z$/),
    });
    expect((await http.get('/v1/nats')).json).toEqual({ connections: [] });
  });

  test('a drained broker keeps its tasks and serves HTTP, a cancelled one accepts tasks, and both changes are audited', async () => {
    const audited: unknown[] = [];
    const info: Logger['info'] = (fields) => void ('action' in fields && audited.push(fields));
    const logger: Logger = { ...silent, info, child: () => logger };
    const hub = await own.start({}, logger);
    const http = httpOf(hub);
    await http.publish('planner');
    const left = { shardsLeft: 0, sessionsLeft: 0, leasesLeft: 0, tasksLeft: 1 };
    const serving = { draining: false, finished: false, ...left };
    expect(await polled(http, drainOf(hub), ({ tasksLeft }) => tasksLeft > 0)).toEqual(serving);

    expect((await http.post(drainOf(hub))).json).toEqual({ draining: true, finished: true, ...left });
    expect((await http.post('/v1/mailboxes/planner/tasks')).status).toBe(503);
    expect((await http.get('/readyz')).status).toBe(503);

    expect((await http.get(drainOf(hub), { method: 'DELETE' })).json).toEqual(serving);
    expect((await http.post('/v1/mailboxes/planner/tasks')).status).toBe(202);
    expect(audited).toMatchObject([
      { action: 'drain', on: `start ${hub.broker.id}` },
      { action: 'drain', on: `cancel ${hub.broker.id}` },
    ]);
  });

  test('an unknown broker, a prefix of an id and an unknown parameter are refused, and drain nothing', async () => {
    const hub = await own.start();
    const http = httpOf(hub);
    expect(await statuses(http, '/v1/brokers/nobody/drain')).toEqual([200, 200, 404, 404, 404]);
    const prefix = hub.broker.id.slice(0, -1);
    expect((await http.post(`/v1/brokers/${prefix}/drain`)).json).toMatchObject({
      status: 404,
      field: 'broker',
      detail: expect.stringContaining(`there is no broker ${prefix}`),
    });
    expect((await http.post(`${drainOf(hub)}?cancel=true`)).status).toBe(400);
    expect(hub.broker.phase).toBe('ready');
  });

  test('with a private port, only that port serves shards, NATS and drains', async () => {
    const hub = await own.start({ http: { privatePort: 0 } });
    expect(await statuses(httpOf(hub), drainOf(hub))).toEqual([404, 404, 404, 404, 404]);
    const privately = new HttpClient(hub.embedded.privateHttpPort!);
    expect(await statuses(privately, drainOf(hub))).toEqual([200, 200, 200, 200, 200]);
  });

  test('without a policy, an agent may not see NATS or the shards, or drain', async () => {
    const hub = await own.start({ auth: { tokens: 'token-of-an-agent', adminTokens: 'token-of-the-admin' } });
    const agent = httpOf(hub, { authorization: 'Bearer token-of-an-agent' });
    expect(await statuses(agent, drainOf(hub))).toEqual([403, 403, 403, 403, 403]);
  });
});

describe('on three brokers', () => {
  test(
    'one broker drains another, shows where its shards have moved, and cancels the drain',
    async () => {
      const cluster = await startCluster(await nats.server(), 3, { shards: 6, stop: { deadlineMs: '10m' } });
      const [gateway, target] = cluster.brokers as [TestBroker, TestBroker];
      const http = httpOf(gateway);
      await until(() => cluster.served.join() === '2,2,2');
      const settled = ({ shards }: Document): boolean =>
        shards.every(({ owner, assigned, ownedSince }: Document) => owner === assigned && ownedSince);
      const before = await polled(http, '/v1/shards', settled);
      const agent = Agent.open(target);
      agent.send({ hello: {} });
      await agent.attach(1, 'planner');

      const draining = { draining: true, finished: false, sessionsLeft: 1 };
      expect((await http.post(drainOf(target))).json).toMatchObject(draining);
      expect(cluster.brokers.map(({ broker }) => broker.phase)).toEqual(['ready', 'draining', 'ready']);
      expect(await polled(http, drainOf(target), ({ shardsLeft }) => shardsLeft === 0)).toMatchObject(
        draining,
      );
      agent.send({ goodbye: true });
      await polled(http, drainOf(target), ({ finished }) => finished);

      const after = await polled(httpOf(target), '/v1/shards', settled);
      const moved = before.shards.filter(({ owner }: Document) => owner === target.broker.id);
      expect(moved).toHaveLength(2);
      for (const { shard, epoch, ownedSince } of moved) {
        expect(after.shards[shard].owner).not.toBe(target.broker.id);
        expect(after.shards[shard].epoch).toBeGreaterThan(epoch);
        expect(Date.parse(after.shards[shard].ownedSince)).toBeGreaterThan(Date.parse(ownedSince));
      }

      expect((await http.get(drainOf(target), { method: 'DELETE' })).json).toMatchObject({ draining: false });
      await until(() => cluster.served.join() === '2,2,2');
      await target.call(Admin.method.moveShard, { shard: 0, broker: target.broker.id });
      await polled(http, '/v1/shards', ({ shards }) => shards[0].pinned === target.broker.id);
    },
    TIMEOUT_MS,
  );

  test(
    'a policy grants each route separately, and no grant reaches them from another namespace',
    async () => {
      const tokens = ['viewer', 'operator', 'agent', 'tenant namespace=acme'];
      const policy = `rules:
        - { who: ['token:viewer'], admin: ['list*', describeCluster] }
        - { who: ['token:operator'], admin: [drain] }
        - { who: ['token:tenant'], admin: ['*'] }`;
      const auth = {
        tokensFile: nats.file(tokens.map((line) => `token-of-the-${line.split(' ')[0]} ${line}`).join('\n')),
        adminTokens: 'token-of-the-admin',
        policyFile: nats.file(policy),
      };
      const cluster = await startCluster(await nats.server(), 3, { auth });
      const [gateway, target] = cluster.brokers as [TestBroker, TestBroker];
      const as = (name: string, headers = {}, drain = drainOf(target)): Promise<number[]> =>
        statuses(httpOf(gateway, { authorization: `Bearer token-of-the-${name}`, ...headers }), drain);
      await until(() => gateway.broker.cluster.members().length === 3);
      const refused = [403, 403, 403, 403, 403];
      expect(await as('viewer')).toEqual([200, 200, 403, 403, 403]);
      expect(await as('agent')).toEqual(refused);
      expect(await as('tenant')).toEqual(refused);
      expect(await as('tenant', {}, '/v1/brokers/nobody/drain')).toEqual(refused);
      expect(await as('admin', { 'agenthub-namespace': 'acme' })).toEqual(refused);
      expect(await as('operator')).toEqual([403, 403, 200, 200, 200]);
    },
    TIMEOUT_MS,
  );

  test(
    'the routes answer while NATS is frozen or stopped, count the reconnect, and never show its password',
    async () => {
      const server = await nats.server({ more: 'authorization { user: hub, password: swordfish }' });
      const address = server.url.replace(/^\w+:\/\//, '');
      const cluster = await startCluster(server, 3, {
        nats: { servers: `nats://hub:swordfish@${address}`, streamPrefix: 'hub' },
      });
      const [gateway, other] = cluster.brokers as [TestBroker, TestBroker];
      const http = httpOf(gateway);
      const ids = cluster.brokers.map(({ broker }) => broker.id);
      const isHealthy = ({ connections, streams }: Document): boolean =>
        connections.filter(({ rttMs }: Document) => rttMs > 0).length === 3 && streams.withoutLeader === 0;
      const healthy = (reconnects: number): object => ({
        connections: ids.map((broker) => ({
          broker,
          connected: true,
          responding: true,
          server: address,
          version: expect.stringMatching(/^2\.\d+\.\d+/),
          rttMs: expect.any(Number),
          reconnects,
        })),
        streams: { total: 4, withoutLeader: 0, withLaggingReplicas: 0, replicas: 1 },
      });
      const isDown = ({ connections }: Document): boolean =>
        connections.every(({ connected }: Document) => !connected);
      const down = {
        connections: ids.map((broker, at) => ({
          broker,
          connected: false,
          responding: at === 0,
          reconnects: 0,
        })),
      };
      expect(await polled(http, '/v1/nats', isHealthy)).toEqual(healthy(0));

      await server.pause();
      expect(await polled(http, '/v1/nats', isDown)).toEqual(down);
      await server.kill();
      expect((await http.post(drainOf(other))).status).toBe(503);
      expect((await http.get(drainOf(gateway))).json).toMatchObject({ draining: false });
      const { shards } = (await http.get('/v1/shards')).json;
      expect(shards).toHaveLength(4);
      const silent = shards.filter(({ ownedSince }: Document) => !ownedSince);
      expect(silent).not.toEqual([]);
      for (const shard of silent) expect(shard).not.toHaveProperty('tasks');
      const grpc = `127.0.0.1:${gateway.embedded.grpcPort}`;
      const { stdout } = await new TestTerminal().run('shards', '--broker', grpc);
      expect(stdout.match(/( +\?){8}$/gm)).toHaveLength(silent.length);
      expect((await http.get('/v1/nats')).json).toEqual(down);

      await server.start();
      expect(await polled(http, '/v1/nats', isHealthy)).toEqual(healthy(1));
    },
    TIMEOUT_MS,
  );
});
