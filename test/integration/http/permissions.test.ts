import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import type { Logger } from '../../../src/std/logger.ts';
import { silent } from '../../../src/std/logger.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import type { Reply } from '../../support/clients/http-api.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';

const POLICY = `
rules:
  - { who: ['token:planner', 'token:tenant'], be: [planner], publish: ['type:ocr'] }
  - { who: ['token:worker'], work: ['type:ocr'], publish: ['type:ocr'] }
  - { who: ['token:viewer'], read: ['*'], admin: ['list*', stats, namespaces] }
  - { who: ['token:manager'], be: [manager], read: ['type:*'], manage: ['type:*'], publish: ['type:*'], types: [ocr] }
  - { who: ['token:auditor'], read: ['*'], publish: ['*'] }
  - { who: ['token:operator'], admin: ['*Mailbox', '*Throttle', drain] }
  - { who: ['token:tenant'], admin: ['*'] }
`;
const AGENTS = ['planner', 'worker', 'viewer', 'manager', 'operator', 'nobody', 'tenant', 'auditor'];

const dir = mkdtempSync(join(tmpdir(), 'agenthub-permissions-'));
const audited: unknown[] = [];
const brokers = { policy: brokerWith({ policyFile: file('policy.yaml', POLICY) }), open: brokerWith({}) };

beforeAll(() => Promise.all(Object.values(brokers).map((broker) => broker.start())));

afterAll(async () => {
  await Promise.all(Object.values(brokers).map((broker) => broker.remove()));
  rmSync(dir, { recursive: true });
});

function file(name: string, content: string): string {
  writeFileSync(join(dir, name), content);
  return join(dir, name);
}

function brokerWith(auth: Record<string, string>): TestBroker {
  const line = (name: string): string =>
    `${tokenOf(name)} ${name} ${name === 'tenant' ? 'namespace=acme' : ''}`;
  const tokensFile = file('tokens', AGENTS.map(line).join('\n'));
  const adminTokensFile = file('admins', line('root'));
  const record = (fields: unknown): void => void audited.push(fields);
  const logger: Logger = {
    ...silent,
    child: ({ audit }) => (audit ? { ...silent, info: record, warn: record } : logger),
  };
  return new TestBroker({ auth: { tokensFile, adminTokensFile, ...auth }, http: { privatePort: 0 } }, logger);
}

function tokenOf(name: string): string {
  return `the-secret-token-of-${name}`;
}

function as(name: string, { broker = brokers.policy, isPublic = false, headers = {} } = {}): HttpClient {
  const { httpPort, privateHttpPort } = broker.embedded;
  const authorization = `Bearer ${tokenOf(name)}`;
  return new HttpClient(isPublic ? httpPort : privateHttpPort!, { headers: { authorization, ...headers } });
}

/** Whether a gRPC call of this principal gets past authorization. */
function allows(
  call: (metadata: Record<string, string>) => Promise<unknown>,
  name: string,
): Promise<boolean> {
  return call({ authorization: `Bearer ${tokenOf(name)}` }).then(
    () => true,
    ({ code }) => code !== 7,
  );
}

async function accepted(replies: Record<string, Promise<Reply | boolean>>): Promise<string[]> {
  const settled = await Promise.all(Object.values(replies));
  const isAccepted = (reply: Reply | boolean): boolean =>
    typeof reply === 'boolean' ? reply : reply.status < 300;
  return Object.keys(replies).filter((_, at) => isAccepted(settled[at]!));
}

const CALLERS = [
  ...[...AGENTS, 'root'].map((name) => [name, 'policy'] as const),
  ...['planner', 'root'].map((name) => [name, 'open'] as const),
];

describe('what a caller is told that it may do', () => {
  test('the caller has its name, namespace and default requester', async () => {
    expect((await as('planner').get('/v1/caller')).json).toEqual({
      principal: 'token:planner',
      namespace: 'default',
      administration: true,
      readsAll: false,
      requester: 'planner',
      admin: [],
    });
    expect((await as('tenant').get('/v1/caller')).json).toMatchObject({ namespace: 'acme' });
  });

  test('a caller that has named another namespace may still choose one, but not list shards', async () => {
    const { json } = await as('viewer', { headers: { 'agenthub-namespace': 'acme' } }).get('/v1/caller');
    expect(json).toMatchObject({ namespace: 'acme', readsAll: true });
    expect(json.admin).toEqual(['listMailboxes', 'listAgents', 'stats', 'listThrottles', 'namespaces']);
  });

  test('the public port offers no administration', async () => {
    const http = as('root', { isPublic: true });
    expect((await http.get('/v1/caller')).json).toMatchObject({
      administration: false,
      admin: ['namespaces'],
    });
    expect((await http.get('/v1/permissions?mailbox=a')).json.mailboxes).toEqual([
      { mailbox: 'a', actions: ['publish', 'cancel'] },
    ]);
  });

  test.each(CALLERS)('the caller %s (%s) is offered the operations that it can call', async (name, kind) => {
    const broker = brokers[kind];
    const http = as(name, { broker });
    const { admin, readsAll } = (await http.get('/v1/caller')).json;
    expect(admin).toEqual(
      await accepted({
        listMailboxes: http.get('/v1/mailboxes'),
        listAgents: http.get('/v1/agents'),
        stats: allows((metadata) => broker.call(Admin.method.stats, {}, metadata), name),
        describeCluster: http.get('/v1/cluster'),
        listShards: allows((metadata) => broker.call(Admin.method.listShards, {}, metadata), name),
        listThrottles: http.get('/v1/throttles'),
        setThrottle: http.get('/v1/throttles/x*?limit=9', { method: 'PUT' }),
        removeThrottle: http.get('/v1/throttles/x*', { method: 'DELETE' }),
        drain: allows((metadata) => broker.call(Admin.method.drain, { status: true }, metadata), name),
        eraseTasks: http.get('/v1/erasures'),
        namespaces: http.get('/v1/caller', { headers: { 'agenthub-namespace': 'elsewhere' } }),
      }),
    );
    const lists = await accepted({ ended: http.get('/v1/tasks'), live: http.get('/v1/unfinished-tasks') });
    expect(lists).toEqual(readsAll ? ['ended', 'live'] : []);
  });

  test.each(CALLERS)('the caller %s (%s) is offered the mailbox actions that succeed', async (name, kind) => {
    const broker = brokers[kind];
    const http = as(name, { broker });
    const root = as('root', { broker, headers: name === 'tenant' ? { 'agenthub-namespace': 'acme' } : {} });
    const { json } = await http.get('/v1/permissions?mailbox=planner&mailbox=type:ocr&mailbox=type:a*');
    expect(json.mailboxes).toHaveLength(3);
    for (const { mailbox, actions } of json.mailboxes) {
      const path = `/v1/mailboxes/${mailbox}`;
      const foreign = await root.publish(mailbox, '', 'requester=somebody');
      const cancelled = await http.post(`${foreign}/cancel`);
      const purge = (metadata: Record<string, string>): Promise<unknown> =>
        broker.call(Admin.method.purgeMailbox, { mailbox }, metadata);
      const succeeded = await accepted({
        publish: http.post(`${path}/tasks?type=ocr`),
        cancel: Promise.resolve(cancelled),
        pause: http.post(`${path}/pause`).then(() => http.post(`${path}/resume`)),
        // With a wildcard, the request would throttle other mailboxes, too.
        throttle: mailbox.includes('*')
          ? Promise.resolve(false)
          : http.get(`/v1/throttles/${mailbox}?limit=9`, { method: 'PUT' }),
        purge: allows(purge, name),
        replay: http.post(`${path}/dead-letters/replay`),
        'delete-dead-letters': http.get(`${path}/dead-letters`, { method: 'DELETE' }),
      });
      expect({ mailbox, actions }).toEqual({ mailbox, actions: succeeded });
    }
  });

  test('asking writes no audit entry, while an operation does', async () => {
    audited.length = 0;
    for (const path of ['/v1/caller', '/v1/permissions?mailbox=a']) await as('worker').get(path);
    await as('root').get('/v1/caller');
    expect(audited).toEqual([]);
    await as('root').post('/v1/mailboxes/a/resume');
    expect(audited).toHaveLength(1);
  });

  test.each(['', 'mailbox=a%23b', 'mailbox=a&'.repeat(101)])(
    'bad mailboxes are refused (%#)',
    async (query) => {
      const { json } = await as('root').get(`/v1/permissions?${query}`);
      expect(json).toMatchObject({ status: 400, field: 'mailbox' });
    },
  );
});

describe('tasks under a policy', () => {
  let asking: string;
  let ended: string;

  beforeAll(async () => {
    const address = `127.0.0.1:${brokers.policy.embedded.grpcPort}`;
    await using hub = await connect({ address, token: tokenOf('root'), logger: false });
    ended = await as('planner').publish('type:ocr', 'scan', 'context=policy');
    await as('planner').post(`${ended}/cancel`);
    asking = await as('planner').publish('type:ocr', 'scan', 'context=policy');
    await hub.work('type:ocr', (_task, { ask }) =>
      ask('Which one?', { answer: {}, answerers: ['requester', '*'] }),
    );
    await until(async () => (await as('planner').get(asking)).json.state === 'suspended');
  });

  test.each([
    ['planner', 'requester=planner', 200],
    ['planner', 'requester=planner&text=scan', 200],
    ['planner', 'mailbox=type:ocr', 403],
    ['worker', 'mailbox=type:ocr', 200],
    ['worker', 'mailbox=type:ocr&text=scan', 403],
    ['worker', 'requester=planner', 403],
    ['manager', 'mailbox=type:ocr&text=scan', 200],
    ['viewer', 'text=scan', 200],
  ])('%s lists unfinished tasks with %s: %i', async (name, query, status) => {
    const reply = await as(name).get(`/v1/unfinished-tasks?context=policy&${query}`);
    expect([reply.status, reply.json.tasks?.length]).toEqual([status, status === 200 ? 1 : undefined]);
  });

  test('a requester of the same name in another namespace lists nothing', async () => {
    const { json } = await as('tenant').get('/v1/unfinished-tasks?requester=planner&context=policy');
    expect(json.tasks).toEqual([]);
  });

  test.each([
    ['planner', 'Which one?', ['cancel', 'answer']],
    ['manager', 'Which one?', ['cancel', 'answer']],
    ['viewer', 'Which one?', []],
    ['worker', undefined, []],
  ])('%s sees the question %s and the actions %j', async (name, question, actions) => {
    const query = 'mailbox=type:ocr&requester=planner&context=policy&actions=true';
    const [listed] = (await as(name).get(`/v1/unfinished-tasks?${query}`)).json.tasks;
    expect([listed.question.text, listed.actions]).toEqual([question, actions]);
    expect((await as(name).get(`${asking}?actions=true`)).json.actions).toEqual(actions);
  });

  test.each([
    ['read', []],
    ['input', ['answer']],
    ['input,cancel', ['cancel', 'answer']],
  ])('a task token that allows %s has the actions %j', async (allow, actions) => {
    const { token } = (await as('planner').post(`${asking}/tokens?allow=${allow}`)).json;
    const http = new HttpClient(brokers.policy.embedded.httpPort);
    expect((await http.get(`${asking}?actions=true&token=${token}`)).json.actions).toEqual(actions);
  });

  test.each(['planner', 'root', 'manager'])('a rerun by %s has the readers of the original', async (name) => {
    expect((await as(name).get(`${ended}?actions=true`)).json.actions).toEqual(['rerun']);
    const copy = (await as(name).post(`${ended}/rerun`)).headers.location!;
    expect((await as('planner').get(copy)).json).toMatchObject({ requester: 'planner' });
    expect((await as('worker').get(`${copy}/events`)).status).toBe(403);
  });

  test('a publisher is told that its task has no requester, and a stranger is not', async () => {
    const hub = await connect({
      address: `127.0.0.1:${brokers.policy.embedded.grpcPort}`,
      token: tokenOf('planner'),
      logger: false,
    });
    const { id } = await hub.publish({ to: 'type:ocr', retain: true }).finally(() => hub.close());
    const events = `/v1/mailboxes/type:ocr/tasks/${id}/events`;
    expect((await as('planner').get(events)).json.detail).toBe(
      'token:planner may not read the output of this task in type:ocr: the task has no requester; publish tasks with a requester that token:planner may be',
    );
    const { json } = await as('operator').get(events);
    expect(json.detail).toBe((await as('operator').get(events.replace(id, 'unknown'))).json.detail);
  });

  test('a rerun of a task without a requester has none', async () => {
    const task = await as('root').publish('type:idle', '', 'type=ocr');
    await as('root').post(`${task}/cancel`);
    const copy = (await as('manager').post(`${task}/rerun`)).headers.location!;
    expect((await as('manager').get(copy)).json).not.toHaveProperty('requester');
  });

  test.each([
    ['viewer', 'may not publish'],
    ['auditor', 'may not rerun a task of planner'],
    ['worker', 'may not read the output'],
  ])('a rerun by %s is neither offered nor done: it %s', async (name, cause) => {
    expect((await as(name).get(`${ended}?actions=true`)).json.actions).toEqual([]);
    const { json } = await as(name).post(`${ended}/rerun`);
    expect(json).toMatchObject({ status: 403, detail: expect.stringContaining(cause) });
  });
});

describe('erasure', () => {
  const SECRET = 'ann@example.org';
  const erase = (name: string, body: object | string): Promise<Reply> =>
    as(name).post('/v1/erasures', typeof body === 'string' ? body : JSON.stringify(body));

  /** Starts an erasure, and returns its status when no API returns the data. */
  async function erased(name: string, body: object): Promise<Reply['json']> {
    const started = await erase(name, body);
    expect([started.status, started.headers.location]).toEqual([202, `/v1/erasures/${started.json.id}`]);
    let status = started.json;
    await until(
      async () => (status = (await as(name).get(started.headers.location!)).json).state !== 'deleting',
    );
    return status;
  }

  test('neither manage, a grant for all lists nor an agent token without a policy allows it', async () => {
    const body = JSON.stringify({ task: { mailbox: 'type:ocr', id: 'any' } });
    for (const http of [
      as('manager'),
      as('viewer'),
      as('operator'),
      as('planner', { broker: brokers.open }),
    ]) {
      const replies = [
        http.post('/v1/erasures', body),
        http.get('/v1/erasures'),
        http.get('/v1/erasures/any'),
      ];
      for (const { json } of await Promise.all(replies))
        expect(json).toMatchObject({ status: 403, detail: expect.stringContaining('eraseTasks') });
    }
  });

  test('a tenant erases and sees only its own, and the audit log has none of the data', async () => {
    const query = `header=user=${SECRET}`;
    const tenant = as('root', { headers: { 'agenthub-namespace': 'acme' } });
    const [ours, theirs] = [
      await tenant.publish('inbox', 'text', query),
      await as('root').publish('inbox', 'text', query),
    ];
    const header = { name: 'user', value: SECRET };
    expect((await erase('viewer', { header })).status).toBe(403);
    const counted = await erased('tenant', { header, dryRun: true });
    expect(counted).toMatchObject({ dryRun: true, state: 'done', tasks: 1, unfinished: 1 });
    const { id, ...status } = await erased('tenant', { header });
    expect(status).toMatchObject({ selects: 'header', requestedBy: 'token:tenant', tasks: 1 });

    expect((await tenant.get(`${ours}?payload=true`)).json).not.toHaveProperty('payload');
    expect((await as('root').get(`${theirs}?payload=true`)).json.payload.text).toBe('text');
    expect((await as('tenant').get('/v1/erasures')).json.erasures).toMatchObject([{ id }]);
    expect((await as('root').get('/v1/erasures')).json.erasures).toEqual([]);
    expect((await as('root').get(`/v1/erasures/${id}`)).status).toBe(404);
    const entry = { who: 'token:tenant', namespace: 'acme', action: 'eraseTasks', result: 'done' };
    expect(audited).toContainEqual(
      expect.objectContaining({
        ...entry,
        action: 'endErasure',
        on: `dry run by header: ${counted.id}`,
        tasks: 1,
        warnings: [],
      }),
    );
    expect(audited.filter(({ action }) => action === 'eraseTasks').slice(-2)).toMatchObject([
      { ...entry, on: `dry run by header: ${counted.id}` },
      { ...entry, on: `erasure by header: ${id}` },
    ]);
    expect(JSON.stringify([audited, status])).not.toContain(SECRET);
  });

  test('the status and the audit log warn of a selector that matches no task, and do not quote it', async () => {
    const { id, ...status } = await erased('root', { contextId: SECRET, dryRun: true });
    const warnings = [expect.stringContaining('no task matched')];
    expect(status).toMatchObject({
      warnings,
      outOfReach: expect.arrayContaining([expect.stringContaining('backups')]),
    });
    expect(audited.filter(({ on }) => on === `dry run by conversation: ${id}`)).toMatchObject([
      { action: 'eraseTasks' },
      { action: 'endErasure', result: 'warnings', tasks: 0, warnings },
    ]);
    expect(JSON.stringify([audited, status])).not.toContain(SECRET);
  });

  test.each([
    ['tenant', 'dead:type:ocr'],
    ['root', 'type:ocr~3'],
  ])('%s finds a task by the name %s', async (name, mailbox) => {
    const id = (await as(name).publish('type:ocr')).split('/').at(-1);
    expect(await erased(name, { task: { mailbox, id }, dryRun: true })).toMatchObject({ tasks: 1 });
  });

  test.each([
    [{}, 'body: must have exactly one of'],
    [{ contextId: SECRET, header: { name: 'user', value: SECRET } }, 'body: must have exactly one of'],
    [{ contextId: '' }, 'contextId'],
    [{ contextId: `${SECRET}\ud800` }, 'contextId: must be well-formed'],
    [{ header: { name: 'user', value: '' } }, 'header.value'],
    [{ header: { name: 'user' } }, 'header.value'],
    [{ task: { id: 'a' } }, 'task.mailbox'],
    [{ task: { mailbox: 'reply:planner', id: 'a' } }, 'task.mailbox: holds results'],
    [{ task: { mailbox: 'acme\u001fplanner', id: 'a' } }, 'control characters'],
    [{ contextId: SECRET, dry_run: true }, 'dry_run: unknown field'],
    [{ contextId: SECRET, dryRun: 'true' }, 'dryRun'],
    [SECRET, 'body: is not JSON'],
  ])('the body %j is refused, and not quoted', async (body, cause) => {
    const { json, text } = await erase('root', body);
    expect(json).toMatchObject({ status: 400, detail: expect.stringContaining(cause) });
    expect(text).not.toContain(SECRET);
  });

  test('a gRPC call without a selector is refused', async () => {
    const call = brokers.policy.call(
      Admin.method.eraseTasks,
      {},
      { authorization: `Bearer ${tokenOf('root')}` },
    );
    await expect(call).rejects.toThrow('name exactly one of');
  });
});
