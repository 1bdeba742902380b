import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { z } from 'zod';
import type { Hub } from '../../../src/client/index.ts';
import { connect, PermanentError } from '../../../src/client/index.ts';
import { Registry } from '../../../src/wire/gen/agenthub/v1/registry_pb.ts';
import { ISSUER, keySet, Signer, trustingIssuer } from '../../support/access/signer.ts';
import { brokers, TestBroker } from '../../support/brokers/broker.ts';
import { TestCluster } from '../../support/brokers/cluster.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';

const own = brokers();
const HEADERS = { 'content-type': 'application/json', accept: 'application/json, text/event-stream' };
const urlOf = (port: number | undefined, query = '') => `http://127.0.0.1:${port}/mcp${query}`;
const hubAt = (broker: TestBroker) =>
  connect({ address: `127.0.0.1:${broker.embedded.grpcPort}`, env: {}, logger: false });

/** The official client, which sends each request to the next of the brokers. */
async function clientOf(targets: readonly TestBroker[], { mode = 'auto', query = '', headers = {} } = {}) {
  let sent = 0;
  let lastBody: Promise<string> | undefined;
  const nextUrl = () => urlOf(targets[sent++ % targets.length]!.embedded.httpPort, query);
  const client = new Client({ name: 'test', version: '1' }, { versionNegotiation: { mode } });
  const options = {
    requestInit: { headers },
    async fetch(_url: unknown, init?: RequestInit) {
      const response = await fetch(nextUrl(), init);
      if (init?.method === 'POST') lastBody = response.clone().text().catch(String);
      return response;
    },
  };
  await client.connect(new StreamableHTTPClientTransport(new URL(nextUrl()), options));
  /** The text of a tool's result, prefixed with `error: ` if the call has failed. */
  const call = async (name: string, args: Record<string, unknown> = {}, more = {}) => {
    const { content, isError } = await client.callTool({ name, arguments: args }, more);
    return `${isError ? 'error: ' : ''}${content.map((part) => (part.type === 'text' ? part.text : '')).join()}`;
  };
  const cardTools = async () => (await client.listTools()).tools.slice(7).map(({ name }) => name);
  return { client, call, cardTools, lastBody: () => lastBody, [Symbol.asyncDispose]: () => client.close() };
}

const toolCall = (name: string, args: string) =>
  `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"${name}","arguments":${args}}}`;
const post = (url: string, body: string | Buffer, headers = {}) =>
  fetch(url, { method: 'POST', body, headers: { ...HEADERS, ...headers } });

test('the path may end with a slash, and Accept may have wildcards or be missing', async () => {
  const { httpPort } = (await own.start()).embedded;
  const statusOf = (suffix: string, accept?: string) =>
    new Promise((resolve, reject) => {
      const headers = { 'content-type': 'application/json', ...(accept && { accept }) };
      request(urlOf(httpPort, suffix), { method: 'POST', headers }, (response) =>
        resolve(response.resume().statusCode),
      )
        .on('error', reject)
        .end('{"jsonrpc":"2.0","id":1,"method":"tools/list"}');
    });
  for (const suffix of ['/', '/?wait=1s']) expect(await statusOf(suffix, HEADERS.accept)).toBe(200);
  expect(await statusOf('/other', HEADERS.accept)).toBe(404);
  for (const accept of [undefined, '*/*', 'application/json, text/plain, */*;q=0.8', 'Application/*, text/*'])
    expect(await statusOf('', accept)).toBe(200);
  for (const accept of ['text/html', '*/*;q=0', '*/*, text/*;q=0'])
    expect(await statusOf('', accept)).toBe(406);
});

describe('three brokers, with each request sent to the next one', () => {
  let nats: NatsServer;
  let cluster: TestCluster;
  let hub: Hub;

  beforeAll(async () => {
    nats = await NatsServer.start();
    cluster = new TestCluster(nats, {});
    for (let count = 0; count < 3; count++) await cluster.add();
    hub = await hubAt(cluster.brokers[0]!);
    const input = z.object({ a: z.number(), b: z.number() });
    await hub.work('type:add', ({ value }) => value.a + value.b, { description: 'Adds', input });
    const { listCards } = Registry.method;
    for (const broker of cluster.brokers)
      await until(async () => (await broker.call(listCards, {})).views.length > 0);
  });

  afterAll(async () => {
    await hub.close({ graceMs: 0 });
    await cluster.remove();
    await nats.remove();
  });

  test.each(['legacy', 'auto'] as const)(
    'a client lists and calls the tools for cards (%s)',
    async (mode) => {
      await using app = await clientOf(cluster.brokers, { mode });
      expect(app.client.getServerCapabilities()?.tools?.listChanged).toBe(false);
      expect(await app.cardTools()).toEqual(['type_add']);
      for (const b of [1, 2, 3]) expect(await app.call('type_add', { a: 1, b })).toBe(`${1 + b}`);
      expect(await app.call('type_add', { a: 1 })).toMatch(/^error: .*invalid input: b: /);
      expect(await app.call('list_agents')).toContain('type:add (');
      await expect(app.call('type_none')).rejects.toThrow('not found');
    },
  );

  test('every broker reports the progress and the result of a slow task', async () => {
    const gate = Promise.withResolvers<string>();
    await hub.work('slow', async (_task, { progress, emit }) => {
      await emit('thinking');
      progress(20, 'yawning');
      return gate.promise;
    });
    await using hasty = await clientOf(cluster.brokers, { query: '?wait=0' });
    await using app = await clientOf(cluster.brokers);
    const answer = await hasty.call('ask_agent', { agent: 'slow', task: 'wake up' });
    expect(answer).toMatch(/^Task \w+ is not done yet/);
    const task = { task_id: answer.split(' ')[1] };
    expect(await app.call('list_tasks', { agent: 'slow' })).toContain(task.task_id);
    const onprogress = ({ message }: { message: string }) => gate.resolve(`done ${message}`);
    expect(await app.call('get_result', task, { onprogress })).toBe('done yawning');
    for (const _ of cluster.brokers) expect(await hasty.call('cancel_task', task)).toMatch(/already ended$/);
    for (const _ of cluster.brokers) expect(await hasty.call('get_result', task)).toBe('done yawning');
  });

  test('a question is answered at another broker', async () => {
    await hub.work('curious', (_task, { inputs, suspend }) => inputs[0]?.text() ?? suspend('Which one?'));
    await using app = await clientOf(cluster.brokers);
    const asked = await app.call('ask_agent', { agent: 'curious', task: 'x' });
    const question = JSON.parse(/{.*}/.exec(asked)![0]);
    expect(await app.call('answer_question', { ...question, answer: 'this one' })).toBe('this one');
  });

  test('a call that waits gets comments, so that a proxy keeps it open', async () => {
    const bodyIn = async (mode: string) => {
      await using app = await clientOf(cluster.brokers, { mode, query: '?wait=4s' });
      await app.call('ask_agent', { agent: 'nobody', task: 'x' });
      return await app.lastBody();
    };
    for (const body of await Promise.all(['legacy', 'auto'].map(bodyIn))) expect(body).toMatch(/^: keep/);
  });

  test('a task and a schedule are cancelled at another broker', async () => {
    await using hasty = await clientOf(cluster.brokers, { query: '?wait=0' });
    await using app = await clientOf(cluster.brokers);
    const answer = await hasty.call('ask_agent', { agent: 'nobody', task: 'x' });
    expect(answer).toContain('nobody has no workers.');
    const task = { task_id: answer.split(' ')[1] };
    expect(await hasty.call('cancel_task', task)).toMatch(/is cancelled/);
    expect(await app.call('get_result', task)).toMatch(/^error: .*cancelled/);
    const schedule = { agent: 'nobody', task: 'x', cron: '0 0 1 1 *', time_zone: 'UTC' };
    expect(await app.call('repeat_task', { ...schedule, task_id: 'yearly' })).toMatch(/is scheduled/);
    expect(await app.call('cancel_task', { task_id: 'yearly' })).toMatch(/is cancelled/);
    await hub.publish({ to: 'nobody', id: 'taken' });
    expect(await app.call('repeat_task', { ...schedule, task_id: 'taken' })).toMatch(/is not a schedule/);
  });

  test('cancel_task needs the agent if several have a task with the id', async () => {
    await using app = await clientOf(cluster.brokers);
    for (const to of ['east', 'west']) await hub.publish({ to, id: 'survey' });
    expect(await app.call('cancel_task', { task_id: 'survey' })).toMatch(/several mailboxes: east, west/);
    expect(await app.call('cancel_task', { task_id: 'survey', agent: 'west' })).toMatch(/is cancelled/);
    expect(await hub.getTask({ id: 'survey' })).toMatchObject({ mailbox: 'east', state: 'queued' });
  });

  test('failures, long results and missing results are reported as on stdio', async () => {
    await hub.work('moody', (task) => {
      if (task.text() === 'bad') throw new PermanentError('no way');
      return `${'a'.repeat(40_000)}end`;
    });
    await using app = await clientOf(cluster.brokers);
    expect(await app.call('ask_agent', { agent: 'moody', task: 'bad' })).toMatch(/^error: .*no way$/);
    const first = await app.call('ask_agent', { agent: 'moody', task: 'long' });
    expect(await app.call('get_result', JSON.parse(/{.*}/.exec(first)![0]))).toBe('end');
    await hub.request({ to: 'moody', id: 'plain', payload: 'long' });
    expect(await app.call('get_result', { task_id: 'plain', agent: 'moody' })).toMatch(
      /^error: .*not available/,
    );
    expect(await app.call('get_result', { task_id: 'never', agent: 'moody' })).toMatch(
      /^error: .*knows no task/,
    );
    expect(await app.call('ask_agent', { agent: '*', task: 'x' })).toMatch(/^error: .*broadcast/);
  });
});

describe('one broker with a policy', () => {
  const [ANN, BOB, TENANT] = ['ann', 'bob', 'tenant'].map((name) => `the-long-token-of-${name}`);
  const as = (token = '') => ({ authorization: `Bearer ${token}` });
  const dir = mkdtempSync(join(tmpdir(), 'agenthub-mcp-'));
  const broker = new TestBroker({
    auth: {
      tokensFile: join(dir, 'tokens'),
      policyFile: join(dir, 'policy'),
      adminTokens: 'the-token-of-the-admin',
    },
    limits: { taskBytes: 500_000 },
    http: { privatePort: 0 },
  });
  let hub: Hub;

  beforeAll(async () => {
    writeFileSync(join(dir, 'tokens'), `${ANN} ann\n${BOB} bob\n${TENANT} tenant namespace=acme\n`);
    const rule = (name: string, publish: string) => ({
      who: [`token:${name}`],
      be: [name],
      publish: [publish],
    });
    const rules = [rule('ann', 'type:echo'), rule('bob', 'type:other'), rule('tenant', '*')];
    writeFileSync(join(dir, 'policy'), JSON.stringify({ rules }));
    await broker.start();
    const address = `127.0.0.1:${broker.embedded.grpcPort}`;
    hub = await connect({ address, token: 'the-token-of-the-admin', env: {}, logger: false });
    await hub.work('type:echo', (task) => `${task.id} ${task.requester}`, { description: 'Echoes' });
  });

  afterAll(async () => {
    await hub.close({ graceMs: 0 });
    await broker.remove();
    rmSync(dir, { recursive: true });
  });

  test('tools and results belong to the caller, and no result stays in a reply mailbox', async () => {
    await using ann = await clientOf([broker], { headers: as(ANN) });
    expect(await ann.cardTools()).toEqual(['type_echo']);
    const [id, requester] = (await ann.call('type_echo', { task: 'hi' })).split(' ');
    expect(requester).toBe('ann');
    expect(await ann.call('get_result', { task_id: id })).toBe(`${id} ann`);
    for (const token of [BOB, TENANT]) {
      await using other = await clientOf([broker], { headers: as(token) });
      expect(await other.cardTools()).toEqual([]);
      expect(await other.call('get_result', { task_id: id })).toMatch(/^error: /);
    }
    await using posing = await clientOf([broker], { headers: as(ANN), query: '?agent=bob' });
    expect(await posing.call('type_echo', { task: 'hi' })).toMatch(/^error: .*not published/);
    expect(await Array.fromAsync(hub.listTasks())).toEqual([]);
  });

  test.each([
    ['malformed JSON', '{', 400, -32700],
    ['bytes that are not UTF-8', Buffer.from([0x22, 0xff, 0x22]), 400, -32700],
    ['JSON that is no message', '{"a":1}', 400, -32600],
    ['null', 'null', 400, -32600],
    ['a batch', `[${toolCall('list_agents', '{}')}]`, 400, -32600],
    ['deep nesting', toolCall('type_echo', `{"task":${'['.repeat(1e5)}${']'.repeat(1e5)}}`), 400, -32600],
    ['an oversized body', toolCall('type_echo', `{"task":"${'a'.repeat(500_000)}"}`), 413, -32000],
  ])('a request with %s gets a JSON-RPC error', async (_kind, body, status, code) => {
    const response = await post(urlOf(broker.embedded.httpPort), body, as(ANN));
    expect([response.status, await response.json()]).toMatchObject([
      status,
      { jsonrpc: '2.0', error: { code } },
    ]);
  });

  test('a missing token, a foreign page, another method and an invalid wait each get their status', async () => {
    const url = urlOf(broker.embedded.httpPort);
    const anonymous = await post(url, '{}');
    expect([anonymous.status, anonymous.headers.get('www-authenticate')]).toEqual([401, 'Bearer']);
    expect((await post(url, '{}', { ...as(ANN), origin: 'https://page.example' })).status).toBe(403);
    expect((await fetch(url, { headers: as(ANN) })).status).toBe(405);
    expect(await (await post(`${url}?wait=soon`, '{}', as(ANN))).text()).toContain('wait: ');
  });

  test.each(['list_agents', 'list_tasks'])('with a private port, %s works only there', async (name) => {
    const { httpPort, privateHttpPort } = broker.embedded;
    const answerAt = async (port: number | undefined) =>
      (await post(urlOf(port), toolCall(name, '{}'), as('the-token-of-the-admin'))).text();
    expect(await answerAt(httpPort)).toContain('only at http.privatePort, unless http.publicAdministration');
    expect(await answerAt(privateHttpPort)).toMatch(/type:echo \(|no such tasks/);
  });
});

describe('with an issuer and a public URL', () => {
  const PUBLIC_URL = 'https://hub.example.org/agents';
  const METADATA = '/.well-known/oauth-protected-resource';
  const PAGE = 'https://page.example';
  const dir = mkdtempSync(join(tmpdir(), 'agenthub-mcp-'));
  const jwt = trustingIssuer(join(dir, 'jwks.json'));
  const broker = new TestBroker({
    jwt,
    sso: { mcpScopes: 'tasks groups' },
    http: { publicUrl: PUBLIC_URL, corsOrigins: PAGE },
  });
  let signer: Signer;
  let http: HttpClient;

  beforeAll(async () => {
    signer = await Signer.make();
    writeFileSync(jwt.jwks, keySet(signer));
    await broker.start();
    http = new HttpClient(broker.embedded.httpPort, { headers: { host: 'forged.example' } });
  });
  afterAll(async () => {
    await broker.remove();
    rmSync(dir, { recursive: true });
  });

  test.each([METADATA, `${METADATA}/mcp`])('any page can read the metadata at %s', async (path) => {
    const headers = { origin: 'https://other.example', 'access-control-request-method': 'GET' };
    const cors = { 'access-control-allow-origin': '*', 'access-control-allow-headers': '*' };
    expect(await http.get(path, { method: 'OPTIONS', headers })).toMatchObject({
      status: 204,
      headers: cors,
    });
    expect(await http.get(path, { headers })).toMatchObject({
      headers: cors,
      json: {
        resource: `${PUBLIC_URL}/mcp`,
        authorization_servers: [ISSUER],
        scopes_supported: ['tasks', 'groups'],
      },
    });
    expect((await http.get(path, { method: 'DELETE' })).status).toBe(405);
  });

  test.each([
    [{}, ''],
    [{ authorization: 'Bearer unknown' }, 'error="invalid_token", '],
  ])('the 401 for the headers %j names the metadata, whatever the Host', async (headers, error) => {
    expect(await http.get('/mcp', { headers: { ...headers, origin: PAGE } })).toMatchObject({
      status: 401,
      headers: {
        'www-authenticate': `Bearer ${error}resource_metadata="${PUBLIC_URL}${METADATA}/mcp", scope="tasks groups"`,
        'access-control-expose-headers': expect.stringContaining('www-authenticate'),
      },
    });
  });

  test.each([
    ['agenthub', 200, 200],
    [`${PUBLIC_URL}/mcp`, 200, 401],
    ['http://forged.example/mcp', 401, 401],
  ])('a token for %s gets %d at /mcp, and then %d from the API', async (audience, atMcp, atApi) => {
    const headers = { ...HEADERS, authorization: `Bearer ${await signer.sign('ann', { audience })}` };
    const mcp = await http.post('/mcp', '{"jsonrpc":"2.0","id":1,"method":"tools/list"}', headers);
    expect([mcp.status, (await http.get('/v1/caller', { headers })).status]).toEqual([atMcp, atApi]);
  });

  test('without the public URL, there is no metadata', async () => {
    const { httpPort } = (await own.start({ jwt })).embedded;
    expect((await new HttpClient(httpPort).get(METADATA)).status).toBe(404);
  });
});

test('with http.api off, there is no MCP endpoint', async () => {
  const broker = await own.start({ http: { api: 'off' } });
  expect((await post(urlOf(broker.embedded.httpPort), '{}')).status).toBe(404);
});

test('a broker that stops answers a waiting call with the id, which leads to the result after the restart', async () => {
  const broker = await own.start({ data: { log: 'file' } });
  await using app = await clientOf([broker]);
  const pending = app.call('ask_agent', { agent: 'late', task: 'x' });
  await until(async () => (await app.call('list_tasks')).includes('for late'));
  await broker.restart();
  const id = /^Task (\w+) .*Call get_result/.exec(await pending)?.[1];
  await using hub = await hubAt(broker);
  await hub.work('late', () => 'at last');
  expect(await app.call('get_result', { task_id: id })).toBe('at last');
});

test('without a history, a waiting call still gets its whole result or output', async () => {
  const broker = await own.start({ history: { enabled: false } });
  await using hub = await hubAt(broker);
  await hub.work('quick', () => 'here');
  await hub.work('fluent', (_task, { emit }) => emit('streamed'));
  await using app = await clientOf([broker]);
  expect(await app.call('ask_agent', { agent: 'quick', task: 'x' })).toBe('here');
  expect(await app.call('ask_agent', { agent: 'fluent', task: 'x' })).toBe('streamed');
});
