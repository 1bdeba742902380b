import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { AgentHub } from '../../../src/wire/gen/compat/agenthub_pb.ts';
import { ISSUER, keySet, Signer } from '../../support/access/signer.ts';
import { brokers, TestBroker } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { backUpToPipe, restoreFromPipe } from '../../support/clients/backup.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { replacedFile } from '../../support/replaced-file.ts';
import { until } from '../../support/inbox.ts';

const POLICY = `
rules:
  - { who: ['group:staff'], be: ['#caller'], publish: ['type:*'] }
  - { who: ['group:admins', 'jwt:root'], be: ['*'], read: ['*'], work: ['*'], admin: ['*'] }
  - { who: ['group:platform'], read: ['*'], admin: [namespaces] }
  - { who: ['jwt:*@ops.example.org'], admin: [listShards] }
  - { who: ['jwt:*@acme.example.org'], read: ['*'], admin: ['*'] }
  - { who: ['jwt:named'], publish: [x] }
  - { who: ['group:named'], be: ['jwt:*'], publish: ['type:*'] }
`;
const NAMESPACES = `namespaces: [{ name: default, who: ['group:internal'] }, { name: acme, who: ['group:acme'] }]`;
const TASKS = '/v1/mailboxes/type:hr/tasks';

const others = brokers();
let dir: string;
let signer: Signer;
let broker: TestBroker;
let worker: Hub;

beforeAll(async () => {
  dir = mkdtempSync(join(tmpdir(), 'agenthub-users-'));
  signer = await Signer.make();
  broker = new TestBroker({
    jwt: {
      issuer: ISSUER,
      jwks: replacedFile(dir, 'keys', keySet(signer)),
      namespaceClaim: 'tenant',
      requireNamespace: true,
    },
    a2a: { serialMailboxes: 'type:serial' },
    http: { publicUrl: 'https://hub.example.org' },
    sso: { mcpAuthorizationServer: `${ISSUER}/oauth21` },
    auth: {
      policyFile: replacedFile(dir, 'policy', POLICY),
      namespacesFile: replacedFile(dir, 'namespaces', NAMESPACES),
    },
  });
  await broker.start();
  worker = await hubOf(await user('worker', { groups: ['admins'] }));
  await worker.work(
    'type:hr',
    async (_task, { ask }) => void (await ask('Go on?', { answer: {}, answerers: ['requester'] })),
    {
      description: 'Asks.',
    },
  );
  await worker.work('type:whoami', ({ requester }) => requester);
});

afterAll(async () => {
  await worker.close();
  await broker.remove();
  rmSync(dir, { recursive: true, force: true });
});

function user(subject: string, claims: object = {}): Promise<string> {
  return signer.sign(subject, { expires: 3600, groups: ['staff'], tenant: 'acme', ...claims });
}

function hubOf(token: string, at = broker): Promise<Hub> {
  return connect({ address: `127.0.0.1:${at.embedded.grpcPort}`, token, env: {}, logger: false });
}

/** A POST if there is a body, and otherwise a GET. */
async function call(token: string, path: string, body?: unknown, headers: object = {}) {
  const response = await fetch(`http://127.0.0.1:${broker.embedded.httpPort}${path}`, {
    headers: { authorization: `Bearer ${token}`, 'content-type': 'application/json', ...headers },
    ...(body !== undefined && { method: 'POST', body: JSON.stringify(body) }),
  });
  return { status: response.status, text: await response.text() };
}

describe("be: ['#caller']", () => {
  test.each([
    ['auth0|1', 'auth0|2'],
    ['ann@example.org', '*'],
    ['a#EXT#@example.org', 'a%23EXT%23@example.org'],
    [`${'é'.repeat(400)}1`, `${'é'.repeat(400)}2`],
  ])('a user reads, lists and answers only their own task (%#)', async (first, second) => {
    const [owner, other, id] = [await user(first), await user(second), randomUUID()];
    const publish = (token: string) =>
      call(token, `${TASKS}?wait=30s&context=shared`, 'private', { 'idempotency-key': id });
    expect((await publish(owner)).text).toContain('Go on?');
    expect((await publish(other)).status).toBe(409);
    for (const below of ['', '/payload', '/events', '/steps', '/tree'])
      expect([below, (await call(other, `${TASKS}/${id}${below}`)).status]).toEqual([below, 403]);
    for (const below of ['/input', '/cancel'])
      expect((await call(other, `${TASKS}/${id}${below}`, 'no')).status).toBe(404);
    const list = '/v1/unfinished-tasks?context=shared';
    expect((await call(owner, list)).text).toContain(id);
    expect(JSON.parse((await call(other, list)).text).tasks).toEqual([]);

    const { token } = JSON.parse((await call(owner, `${TASKS}/${id}/tokens?allow=input`, '')).text);
    expect((await call(token, `${TASKS}/${id}/input`, 'yes')).status).toBe(200);
    expect(JSON.parse((await publish(owner)).text).state).toBe('succeeded');
    expect((await publish(other)).status).toBe(409);
    expect((await call(other, `${TASKS}/${id}/result`)).status).toBe(404);
  });

  test('the dead letters of a mailbox are listed only for their user', async () => {
    await worker.work('type:broken', () => Promise.reject(new Error('broken')));
    const [owner, other] = [await user('gil'), await user('hal')];
    const { id } = JSON.parse(
      (await call(owner, '/v1/mailboxes/type:broken/tasks?maxAttempts=1&wait=30s', '')).text,
    );
    const list = '/v1/mailboxes/type:broken/dead-letters';
    expect((await call(owner, list)).text).toContain(id);
    expect(await call(other, list)).toEqual({ status: 200, text: expect.not.stringContaining(id) });
  });

  test('the id of an ended task without a record is a duplicate only for its user', async () => {
    const at = await others.start({
      history: { enabled: false },
      jwt: { issuer: ISSUER, jwks: join(dir, 'keys') },
      auth: { policyFile: join(dir, 'policy') },
    });
    await using clerk = await hubOf(await user('root'), at);
    await clerk.work('type:whoami', () => '');
    await using ann = await hubOf(await user('ida'), at);
    await using bob = await hubOf(await user('jo'), at);
    const task = { to: 'type:whoami', id: 'ended' };
    await ann.request(task);
    await until(
      async () =>
        (await ann.call(Broker.method.getTask, { mailbox: task.to, taskId: task.id })).task?.acceptedAtMs ===
        0n,
    );
    await expect(bob.publish(task)).rejects.toMatchObject({
      code: 'conflict',
      message: expect.stringContaining('another requester'),
    });
    expect(await ann.publish(task)).toMatchObject({ duplicate: true });
  });

  test('a restored record keeps its id from other users', async () => {
    const adminTokens = 'the-secret-token-of-the-admin';
    const settings = {
      jwt: { issuer: ISSUER, jwks: join(dir, 'keys') },
      auth: { policyFile: join(dir, 'policy'), adminTokens },
    };
    const [source, target] = [await others.start(settings), await others.start(settings)];
    const flags = (at: TestBroker) => [
      '--broker',
      `127.0.0.1:${at.embedded.grpcPort}`,
      '--token',
      adminTokens,
    ];
    const post = async (name: string, at: TestBroker, path = TASKS) =>
      new HttpClient(at.embedded.httpPort).post(path, '', {
        authorization: `Bearer ${await user(name)}`,
        'idempotency-key': 'old',
      });
    await post('ann', source);
    await post('ann', source, `${TASKS}/old/cancel`);
    const { bytes } = await backUpToPipe(flags(source));
    expect((await restoreFromPipe(bytes, flags(target))).stderr).toContain('reconcile payments');
    expect((await post('bob', target)).json).toMatchObject({ code: 'conflict' });
    await using bob = await hubOf(await user('bob'), target);
    await expect(bob.publish({ to: 'type:hr', id: 'old' })).rejects.toMatchObject({ code: 'conflict' });
    expect((await post('ann', target)).status).toBe(202);
  });

  test('the id of a task without a requester is a duplicate only for its publisher', async () => {
    const publish = async (name: string) =>
      broker.call(
        Broker.method.publish,
        { tasks: [{ to: 'type:idle', id: 'plain' }] },
        { authorization: `Bearer ${await user(name)}` },
      );
    expect((await publish('kim')).ack?.refused).toEqual([]);
    expect((await publish('kim')).ack?.refused).toEqual([]);
    expect((await publish('lee')).ack?.refused).toMatchObject([{ field: 'task.id' }]);
  });

  test('the rule separates conversations, and a requester that is named like a principal does not', async () => {
    const seen: unknown[][] = [];
    await worker.work(
      'type:serial',
      ({ requester, serialKey, headers }) =>
        void seen.push([requester, serialKey, headers['agenthub-own-requester']]),
      { description: 'Records.' },
    );
    const message = { messageId: 'm', contextId: 'c', role: 'ROLE_USER', parts: [{ text: 'hi' }] };
    for (const token of [await user('mo'), await user('ned'), await user('jwt:old', { groups: ['named'] })])
      await call(
        token,
        '/a2a/type:serial/',
        { jsonrpc: '2.0', id: 1, method: 'SendMessage', params: { message } },
        { 'a2a-version': '1.0' },
      );
    expect(seen).toEqual([
      ['jwt:mo', expect.any(String), 'true'],
      ['jwt:ned', expect.any(String), 'true'],
      ['jwt:old', 'c', undefined],
    ]);
    expect(new Set(seen.map(([, key]) => key)).size).toBe(3);
  });

  test.each([
    ['be jwt:ann', true],
    ['be jwt:bob', false],
    ['work jwt:ann', false],
    ['publish type:hr --requester jwt:ann', true],
    ['publish type:hr --requester jwt:bob', false],
  ])('auth check %s: %s', async (action, allowed) => {
    const args = `auth check --as jwt:ann --group staff -o json ${action}`.split(' ');
    const { stdout } = await new TestTerminal().run(...args, '--policy', join(dir, 'policy'));
    expect(JSON.parse(stdout)).toMatchObject({ allowed });
  });

  test('only one of several concurrent users gets an id', async () => {
    const tokens = await Promise.all(['a', 'b', 'c'].map((name) => user(name)));
    const replies = await Promise.all(
      tokens.map((token) => call(token, TASKS, '', { 'idempotency-key': 'race' })),
    );
    expect(replies.map(({ status }) => status).sort()).toEqual([202, 409, 409]);
  });

  test('an SDK without an agent name requests as its user, and can be no worker', async () => {
    await using ann = await hubOf(await user('ann'));
    await using bob = await hubOf(await user('bob'));
    expect((await ann.request({ to: 'type:whoami' })).text()).toBe('jwt:ann');
    const task = { to: 'type:idle', id: 'chosen' };
    expect(await ann.publish(task)).toMatchObject({ duplicate: false });
    expect(await ann.publish(task)).toMatchObject({ duplicate: true });
    await expect(bob.publish(task)).rejects.toMatchObject({ code: 'conflict' });
    await expect(bob.publish({ ...task, requester: 'jwt:ann' })).rejects.toMatchObject({
      code: 'permission',
    });
    for (const mailbox of ['ann', 'jwt:ann', 'type:hr'])
      await expect(ann.work(mailbox, () => '', { agent: 'jwt:ann' })).rejects.toMatchObject({
        code: 'permission',
      });
  });

  test('A2A and MCP show a task only to its user', async () => {
    const [owner, other] = [await user('cy'), await user('di')];
    const rpc = async (token: string, path: string, method: string, params: object): Promise<string> =>
      (
        await call(
          token,
          path,
          { jsonrpc: '2.0', id: 1, method, params },
          { 'a2a-version': '1.0', accept: 'application/json, text/event-stream' },
        )
      ).text;
    const tool = (token: string, name: string, values: object) =>
      rpc(token, '/mcp', 'tools/call', { name, arguments: values });
    const message = { messageId: 'm', contextId: 'c', role: 'ROLE_USER', parts: [{ text: 'hi' }] };
    const { id } = JSON.parse(await rpc(owner, '/a2a/type:hr/', 'SendMessage', { message })).result.task;
    expect(await rpc(owner, '/a2a/type:hr/', 'ListTasks', { contextId: 'c' })).toContain(id);
    expect(
      JSON.parse(await rpc(other, '/a2a/type:hr/', 'ListTasks', { contextId: 'c' })).result.tasks,
    ).toEqual([]);
    expect(await tool(owner, 'list_tasks', {})).toContain(id);
    expect(await tool(other, 'list_tasks', {})).toContain('There are no such tasks');
    expect(await tool(other, 'ask_agent', { agent: 'type:whoami', task: 'hi' })).toContain('jwt:di');
  });

  test('agenthub.AgentHub stores the task of each user who chooses an id', async () => {
    for (const name of ['ed', 'flo']) {
      const headers = { authorization: `Bearer ${await user(name)}` };
      const request = { message: { messageId: name, taskId: 'same' }, routing: { toAgentId: 'type:compat' } };
      await broker.call(AgentHub.method.publishMessage, request, headers);
      expect((await broker.call(Broker.method.listTasks, {}, headers)).tasks).toMatchObject([
        { requester: `jwt:${name}` },
      ]);
    }
  });
});

describe('the claims of a token', () => {
  test.each<[string, unknown, unknown, number[]]>([
    ['ann', 'acme', ['admins'], [200, 403, 403]],
    ['ann', 'default', ['admins'], [200, 200, 200]],
    ['ann', undefined, ['admins'], [403, 403, 403]],
    ['ann', '', ['admins'], [403, 403, 403]],
    ['ann', ' ', ['admins'], [401, 401, 401]],
    ['ann', null, ['admins'], [401, 401, 401]],
    ['ann', [], ['admins'], [401, 401, 401]],
    ['ann', undefined, ['admins', 'acme'], [200, 403, 403]],
    ['ann', undefined, ['admins', 'internal'], [200, 200, 200]],
    ['ann', undefined, ['platform'], [200, 200, 403]],
    ['ann', undefined, ['platform', 'admins'], [200, 200, 200]],
    ['root', undefined, undefined, [403, 403, 403]],
    ['root', 'default', ['internal'], [200, 200, 200]],
    ['named', undefined, ['admins'], [403, 403, 403]],
    ['ann@ops.example.org', undefined, [], [403, 403, 200]],
    ['ann@acme.example.org', undefined, [], [403, 403, 403]],
    ['ann@acme.example.org', 'default', undefined, [403, 403, 403]],
    ['ann@acme.example.org', 'default', ['x', { name: 'acme' }], [403, 403, 403]],
  ])(
    '%s with the tenant %j and the groups %j reads its namespace, another one, and the shards: %j',
    async (name, tenant, groups, expected) => {
      const token = await user(name, { tenant, groups });
      const replies = [
        await call(token, '/v1/unfinished-tasks'),
        await call(token, '/v1/unfinished-tasks', undefined, { 'agenthub-namespace': 'beta' }),
        await call(token, '/v1/shards'),
      ];
      expect(replies.map(({ status }) => status)).toEqual(expected);
    },
  );

  const inGroups = (length: number) => ({ groups: ['staff', ...Array.from({ length }, () => randomUUID())] });

  test('600 groups are accepted over HTTP and gRPC', async () => {
    const token = await user('ann', inGroups(600));
    expect((await call(token, TASKS, '')).status).toBe(202);
    await using hub = await hubOf(token);
    expect((await hub.request({ to: 'type:whoami' })).text()).toBe('jwt:ann');
  });

  test.each([
    [403, /claim tenant is missing/, { tenant: undefined }],
    [403, /user has too many/, { groups: undefined, _claim_names: { groups: 'src1' } }],
    [403, /user has too many/, { groups: undefined, hasgroups: true }],
    [401, /"https:\/\/id.example.org\/"; jwt.issuer .* final slash/, { issuer: `${ISSUER}/` }],
    [401, /jwt.audience; the token has "bank"/, { audience: 'bank' }],
    [401, /token is too large/, inGroups(700)],
    [431, /fewer groups/, inGroups(1000)],
  ])('a %d gives the reason %s', async (expected, reason, claims) => {
    const { status, text } = await call(await user('ann', claims), TASKS, '');
    expect([status, JSON.parse(text).detail]).toEqual([expected, expect.stringMatching(reason)]);
  });
});

test('MCP clients are sent to sso.mcpAuthorizationServer', async () => {
  const { text } = await call('', '/.well-known/oauth-protected-resource/mcp');
  expect(JSON.parse(text).authorization_servers).toEqual([`${ISSUER}/oauth21`]);
});
