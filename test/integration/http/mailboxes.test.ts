import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { status } from '@grpc/grpc-js';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { Admin, connect, PermanentError, RetryLater } from '../../../src/client/index.ts';
import type { Settings, TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { TestCluster } from '../../support/brokers/cluster.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';

const { start } = brokers();
const DELETE = { method: 'DELETE' };

interface Clients extends AsyncDisposable {
  readonly hub: Hub;
  readonly http: HttpClient;
}

async function clientsOf({ embedded }: TestBroker, namespace = 'default'): Promise<Clients> {
  const hub = await connect({ address: `127.0.0.1:${embedded.grpcPort}`, namespace, env: {}, logger: false });
  const http = new HttpClient(embedded.httpPort, { headers: { 'agenthub-namespace': namespace } });
  return { hub, http, [Symbol.asyncDispose]: () => hub[Symbol.asyncDispose]() };
}

/** Creates one dead letter for each error, one after the other. Its id is the error. */
async function fail({ hub }: Clients, to: string, errors: readonly string[]): Promise<void> {
  const worker = await hub.work(to, ({ id }) => Promise.reject(new PermanentError(id)));
  const address = to.startsWith('type:') ? { capability: to.slice('type:'.length) } : { to };
  for (const id of errors) {
    await hub.publish({ ...address, id });
    await until(async () => (await hub.getTask({ mailbox: to, id }))?.state === 'dead');
  }
  await worker.close();
}

/** The names on all pages of the mailbox list. */
async function names({ http }: Clients, query: string): Promise<string[]> {
  const found: string[] = [];
  for (let token: string | undefined = ''; token !== undefined;) {
    const { json } = await http.get(`/v1/mailboxes?${query}&pageToken=${token}`);
    found.push(...json.mailboxes.map(({ mailbox }: { mailbox: string }) => mailbox));
    token = json.nextPageToken;
  }
  return found;
}

async function mailbox({ http }: Clients, name: string): Promise<Record<string, unknown>> {
  return (await http.get(`/v1/mailboxes?prefix=${name}`)).json.mailboxes[0];
}

async function deadIds({ http }: Clients, name: string, query = ''): Promise<string[]> {
  const { json } = await http.get(`/v1/mailboxes/${name}/dead-letters?${query}`);
  return json.tasks.map(({ id }: { id: string }) => id).sort();
}

describe.each([1, 3])('mailboxes and dead letters on %i broker(s)', (count) => {
  let server: NatsServer;
  let cluster: TestCluster;
  let namespaces = 0;
  /** Each test has a namespace, in which it must see nothing of the others. */
  const open = (): Promise<Clients> => clientsOf(cluster.brokers[0]!, `n${++namespaces}`);

  beforeAll(async () => {
    server = await NatsServer.start();
    cluster = new TestCluster(server, { shards: 6 });
    for (let started = 0; started < count; started++) await cluster.add();
    await until(() => cluster.brokers.every(({ broker }) => broker.owners.length === 6 / count));
  });

  afterAll(async () => {
    await cluster.remove();
    await server.remove();
  });

  test('the list is filtered by kind and by a part of the name', async () => {
    await using own = await open();
    await fail(own, 'writer', ['broken']);
    await own.hub.publishBatch([{ to: 'writer' }, { to: 'planner' }, { capability: 'write' }]);
    await own.hub.pause('idle');
    expect(await names(own, 'kind=tasks')).toEqual(['idle', 'planner', 'writer', 'type:write']);
    expect(await names(own, 'contains=rite')).toEqual(['dead:writer', 'writer', 'type:write']);
    expect(await names(own, 'contains=rite&kind=tasks&prefix=w')).toEqual(['writer']);
    expect(await names(own, 'contains=e:wr')).toEqual(['type:write']);
    expect(await names(own, `contains=n${namespaces}`)).toEqual([]);
  });

  test('the pages list each mailbox once, by name or fullest first', async () => {
    await using own = await open();
    const all = Array.from({ length: 40 }, (_, at) => ({ to: `m${(at * 7) % 40}`, tasks: 1 + (at % 3) }));
    await own.hub.publishBatch(all.flatMap(({ to, tasks }) => Array.from({ length: tasks }, () => ({ to }))));
    all.sort((a, b) => (a.to < b.to ? -1 : 1));
    expect(await names(own, 'kind=tasks&pageSize=3')).toEqual(all.map(({ to }) => to));
    all.sort((a, b) => b.tasks - a.tasks);
    expect(await names(own, 'kind=tasks&pageSize=3&fullestFirst=true')).toEqual(all.map(({ to }) => to));
  });

  test('a mailbox shows the usage of its limits, and of a shared one that of all mailboxes', async () => {
    await using own = await open();
    const { hub } = own;
    await hub.setThrottle('busy', [2, '10/1h', '100 cost/1h']);
    await hub.setThrottle('*', '2 shared gpu');
    const released = Promise.withResolvers<void>();
    let running = 0;
    await hub.work('busy', () => (running++, released.promise), { concurrency: 5 });
    await hub.publishBatch(['busy', 'busy', 'busy', 'idle'].map((to) => ({ to, cost: 7 })));
    await until(() => running === 2);
    const shared = { limit: '2 shared gpu', used: 2, max: 2 };
    const [busy, idle] = [await mailbox(own, 'busy'), await mailbox(own, 'idle')];
    released.resolve();
    expect(busy.usage).toEqual([
      shared,
      { limit: '2', used: 2, max: 2 },
      { limit: '10/1h', used: 2, max: 10 },
      { limit: '100 cost/1h', used: 14, max: 100 },
    ]);
    expect(idle.usage).toEqual([shared]);
    expect(idle).not.toHaveProperty('heldUntil');
  });

  test('a mailbox shows until when RetryLater holds it', async () => {
    await using own = await open();
    const before = Date.now();
    await own.hub.work('api', () => Promise.reject(new RetryLater(600_000, { holdMailbox: true })));
    await own.hub.publish({ to: 'api' });
    await until(async () => 'heldUntil' in (await mailbox(own, 'api')));
    const { heldUntil, usage } = await mailbox(own, 'api');
    expect(Math.round((Date.parse(String(heldUntil)) - before) / 600_000)).toBe(1);
    expect(usage).toEqual([]);
  });

  test('a purge deletes queued, delayed and suspended tasks, and schedules only by id', async () => {
    await using own = await open();
    const { hub, http } = own;
    const released = Promise.withResolvers<void>();
    await hub.work('full', ({ id }, context) => (id === 'asks' ? context.suspend('Why?') : released.promise));
    await hub.publishBatch(['asks', 'runs'].map((id) => ({ to: 'full', id })));
    await until(async () => {
      const { suspended, running } = await mailbox(own, 'full');
      return suspended === 1 && running === 1;
    });
    await hub.pause('full');
    await hub.publishBatch([
      { to: 'full', id: 'a' },
      { to: 'full', id: 'b' },
      { to: 'full', id: 'later', delay: 3_600_000 },
      { to: 'full', id: 'yearly', repeat: { cron: '0 0 1 7 *' } },
    ]);
    const purge = async (query: string): Promise<unknown> =>
      (await http.get(`/v1/mailboxes/full/tasks?${query}`, DELETE)).json;
    try {
      expect(await purge('id=a&id=runs&id=unknown')).toEqual({ purged: 1 });
      expect(await purge('')).toEqual({ purged: 3 });
      expect(await mailbox(own, 'full')).toMatchObject({
        queued: 0,
        delayed: 0,
        schedules: 1,
        suspended: 0,
        running: 1,
      });
      expect(await purge('id=yearly')).toEqual({ purged: 1 });
    } finally {
      released.resolve();
    }
  });

  test('dead letters are grouped, and a group is listed, replayed and deleted up to a time', async () => {
    await using own = await open();
    const { http } = own;
    await fail(own, 'a', ['status 500', 'no model', 'status 502', 'status 503']);
    await fail(own, 'b', ['status 500', 'status 501']);
    const { json } = await http.get('/v1/dead-letter-groups');
    expect(json).toMatchObject({
      groups: [
        { mailbox: 'a', reason: 'rejected', error: 'status 503', count: 3 },
        { mailbox: 'b', error: 'status 501', count: 2 },
        { mailbox: 'a', error: 'no model', count: 1 },
      ],
      total: 6,
      omittedGroups: 0,
      missingPools: [],
    });
    const [{ group, firstAt, lastAt }] = json.groups;
    expect(await deadIds(own, 'a', `group=${group}`)).toEqual(['status 500', 'status 502', 'status 503']);
    expect(await deadIds(own, 'b', `group=${group}`)).toEqual([]);

    await fail(own, 'a', ['status 504']);
    const path = '/v1/mailboxes/a/dead-letters';
    expect((await http.get(`${path}?until=1970-01-01T00:00:00Z`, DELETE)).json).toEqual({ purged: 0 });
    expect((await http.post(`${path}/replay?group=${group}&until=${firstAt}`)).json).toEqual({ replayed: 1 });
    expect((await http.get(`${path}?group=${group}&id=no%20model`, DELETE)).json).toEqual({ purged: 0 });
    expect((await http.get(`${path}?group=${group}&until=${lastAt}`, DELETE)).json).toEqual({ purged: 2 });
    expect(await deadIds(own, 'a')).toEqual(['no model', 'status 504']);
    const left = (await http.get('/v1/dead-letter-groups?mailbox=a')).json;
    expect(left.total).toBe(2);
    expect(left.groups).toContainEqual(expect.objectContaining({ group, error: 'status 504', count: 1 }));

    await using outside = await clientsOf(cluster.brokers[0]!);
    expect((await outside.http.get('/v1/dead-letter-groups')).json).toMatchObject({ groups: [], total: 0 });
    expect((await outside.http.get(`${path}?group=${group}`, DELETE)).json).toEqual({ purged: 0 });
  });

  test('the dead letters in all partitions of a capability are one group', async () => {
    const rules = [{ pool: 'default', match: { case: 'taskTypes' as const, value: 'ocr' }, spread: 6 }];
    await cluster.brokers[0]!.call(Admin.method.setPlacement, { rules });
    await until(() => cluster.brokers.every(({ broker }) => !broker.shardMap.isPlain));
    await using own = await open();
    await fail(
      own,
      'type:ocr',
      Array.from({ length: 12 }, (_, page) => `page ${page}`),
    );
    expect((await names(own, 'prefix=dead:type:ocr~')).length).toBeGreaterThan(1);
    const { json } = await own.http.get('/v1/dead-letter-groups?mailbox=type:ocr');
    expect(json).toMatchObject({
      groups: [{ mailbox: 'type:ocr', error: 'page 11', count: 12 }],
      omittedGroups: 0,
    });
    const query = `group=${json.groups[0].group}`;
    expect(await deadIds(own, 'type:ocr', query)).toHaveLength(12);
    expect((await own.http.post(`/v1/mailboxes/type:ocr/dead-letters/replay?${query}`)).json).toEqual({
      replayed: 12,
    });
    expect((await own.http.get('/v1/dead-letter-groups')).json).toMatchObject({ groups: [], total: 0 });
  });
});

test('a broker with many mailboxes shows a pause at once, and a new mailbox soon', async () => {
  await using own = await clientsOf(await start());
  for (let batch = 0; batch < 21; batch++)
    await own.hub.publishBatch(Array.from({ length: 1000 }, (_, at) => ({ to: `m${batch}-${at}` })));
  const first = async (): Promise<Record<string, unknown>> =>
    (await own.http.get('/v1/mailboxes?kind=tasks&pageSize=1')).json.mailboxes[0];
  expect(await first()).toMatchObject({ mailbox: 'm0-0', paused: false });
  await own.hub.pause('m0-0');
  expect(await first()).toMatchObject({ mailbox: 'm0-0', paused: true });
  await own.hub.publish({ to: 'a' });
  expect(await names(own, 'contains=a')).toEqual(['a']);
  await until(async () => (await first()).mailbox === 'a');
  expect(await names(own, 'contains=-999&pageSize=10')).toHaveLength(21);
});

describe('refusals of the routes for mailboxes and dead letters', () => {
  async function statuses(port: number, calls: Readonly<Record<string, number>>): Promise<object> {
    const found: Record<string, number> = {};
    for (const call of Object.keys(calls)) {
      const [method, path] = call.split(' ');
      found[call] = (await new HttpClient(port).get(path!, { method })).status;
    }
    return found;
  }

  async function withGrants(grants: string): Promise<Settings> {
    const policyFile = join((await start()).dir, 'policy.yaml');
    writeFileSync(policyFile, `rules: [{ who: [loopback], ${grants} }]`);
    return { auth: { policyFile } };
  }

  test('groups need the same grants as the list of dead letters, and a purge needs manage', async () => {
    const { embedded } = await start(await withGrants("read: [a, 'dead:a', b], manage: [b]"));
    const expected = {
      'GET /v1/dead-letter-groups?mailbox=a': 200,
      'GET /v1/mailboxes/a/dead-letters': 200,
      'GET /v1/dead-letter-groups?mailbox=b': 403,
      'GET /v1/mailboxes/b/dead-letters': 403,
      'GET /v1/dead-letter-groups': 403,
      'DELETE /v1/mailboxes/a/tasks': 403,
      'DELETE /v1/mailboxes/b/tasks': 200,
    };
    expect(await statuses(embedded.httpPort, expected)).toEqual(expected);
  });

  test('with a private port, the public one serves neither groups nor purges', async () => {
    const { embedded } = await start({ http: { privatePort: 0 } });
    const expected = { 'GET /v1/dead-letter-groups': 404, 'DELETE /v1/mailboxes/a/tasks': 404 };
    expect(await statuses(embedded.httpPort, expected)).toEqual(expected);
    expect(Object.values(await statuses(embedded.privateHttpPort!, expected))).toEqual([200, 200]);
  });

  test('an invalid filter is refused, naming it', async () => {
    const broker = await start();
    const http = new HttpClient(broker.embedded.httpPort);
    for (const [method, path, field] of [
      ['GET', '/v1/mailboxes?kind=dead', 'kind'],
      ['GET', '/v1/dead-letter-groups?mailbox=', 'mailbox'],
      ['GET', '/v1/dead-letter-groups?mailbox=dead:', 'mailbox'],
      ['GET', '/v1/dead-letter-groups?mailbox=acme%1Fa', 'mailbox'],
      ['GET', '/v1/mailboxes/a/dead-letters?group=x', 'group'],
      ['DELETE', '/v1/mailboxes/a/dead-letters?group=', 'group'],
      ['DELETE', '/v1/mailboxes/a/dead-letters?until=now', 'until'],
      ['POST', '/v1/mailboxes/a/dead-letters/replay?group=x', 'group'],
      ['DELETE', '/v1/mailboxes/a/tasks?id=', 'id'],
    ] as const)
      expect([path, (await http.get(path, { method })).json]).toMatchObject([path, { status: 400, field }]);
    await expect(broker.call(Admin.method.purgeMailbox, { mailbox: 'a', untilMs: 1n })).rejects.toMatchObject(
      {
        code: status.INVALID_ARGUMENT,
      },
    );
  });
});
