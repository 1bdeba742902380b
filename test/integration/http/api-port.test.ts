import { once } from 'node:events';
import { Agent } from 'node:http';
import { connect as connectTcp } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { configSchema } from '../../../src/config/schema.ts';
import { startServer } from '../../../src/server/server.ts';
import { Authority, MountedSecret } from '../../support/access/authority.ts';
import type { Settings } from '../../support/brokers/broker.ts';
import { brokers, TestBroker } from '../../support/brokers/broker.ts';
import { eventsIn, follow, HttpClient, replyOf } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';

const TASKS = '/v1/mailboxes/planner/tasks';
const EVENTS = { accept: 'text/event-stream' };
const APP = 'https://app.example.org';
const MIB = 2 ** 20;

const own = brokers();

async function start(settings: Settings): Promise<HttpClient> {
  return new HttpClient((await own.start(settings)).embedded.httpPort);
}

/** Opens a connection to the broker, and sends the head of a publish. */
function beginPublish({ port }: HttpClient, length: number) {
  const socket = connectTcp(port, '127.0.0.1').on('error', () => {});
  socket.write(`POST ${TASKS} HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${length}\r\n\r\n`);
  return socket;
}

describe('web pages and a local broker without credentials', () => {
  const broker = new TestBroker({ http: { corsOrigins: APP } });
  let http: HttpClient;
  let task: string;

  beforeAll(async () => {
    await broker.start();
    http = new HttpClient(broker.embedded.httpPort);
    task = await http.publish('planner');
  });

  afterAll(() => broker.remove());

  test.each([
    ['a page of the same origin', { host: 'localhost:8080', origin: 'http://localhost:8080' }],
    ['a page of a listed origin', { origin: APP, 'sec-fetch-site': 'cross-site' }],
  ])('%s is local, and may publish and read', async (_who, headers) => {
    expect((await http.post(TASKS, '', headers)).status).toBe(202);
    expect((await http.get(task, { headers })).status).toBe(200);
  });

  test.each([
    ['a foreign page', { origin: 'https://other.example', 'content-type': 'text/plain' }, 403],
    ['a foreign page that sends no Origin', { 'sec-fetch-site': 'cross-site' }, 403],
    [
      'a page whose name resolves to loopback',
      { host: 'other.example', origin: 'http://other.example' },
      401,
    ],
    ['a client of a local proxy', { 'x-forwarded-for': '192.0.2.1' }, 401],
  ])('%s can neither publish nor read', async (_who, headers, status) => {
    const publish = await http.post(TASKS, '', { ...headers, 'idempotency-key': 'refused' });
    const read = await http.get(`${task}/events`, { headers: { ...headers, ...EVENTS } });
    expect([publish.status, read.status]).toEqual([status, status]);
    expect(read.headers).not.toHaveProperty('access-control-allow-origin');
    expect((await http.get(`${TASKS}/refused`)).status).toBe(404);
  });

  test('a preflight succeeds only for a listed origin', async () => {
    const preflight = (origin: string) =>
      http.get(TASKS, { method: 'OPTIONS', headers: { origin, 'access-control-request-method': 'POST' } });
    expect(await preflight(APP)).toMatchObject({
      status: 204,
      headers: { 'access-control-allow-origin': APP, 'access-control-allow-headers': 'authorization, *' },
    });
    expect((await preflight('https://other.example')).status).toBe(403);
  });

  test('errors and streams have the CORS headers, and the other routes have none', async () => {
    const headers = { origin: APP };
    const stream = await http.open(`${task}/events`, { headers });
    stream.destroy();
    for (const response of [stream, await http.get('/v1/nothing', { headers })])
      expect(response.headers).toMatchObject({ 'access-control-allow-origin': APP, vary: 'origin' });
    expect((await http.get('/healthz', { headers })).headers).not.toHaveProperty(
      'access-control-allow-origin',
    );
    expect((await http.get('/metrics', { headers })).status).toBe(401);
  });

  test('a task token in the query lets a remote caller read that task, and do nothing else', async () => {
    const { status, json } = await http.post(`${task}/tokens?ttl=1m`);
    expect([status, json.allow]).toEqual([201, ['read']]);
    const headers = { 'x-forwarded-for': '192.0.2.1' };
    const query = `?token=${json.token}`;
    expect((await http.get(task + query, { headers })).status).toBe(200);
    expect((await http.post(`${task}/cancel${query}`, '', headers)).status).toBe(403);
    expect((await http.post(TASKS + query, '', headers)).status).toBe(401);
  });

  test('pipelined requests are answered in order', async () => {
    const socket = connectTcp(http.port, '127.0.0.1');
    const head = 'HTTP/1.1\r\nHost: localhost\r\n';
    socket.write(`POST ${TASKS}?wait=10ms ${head}\r\nGET /v1/nothing ${head}Connection: close\r\n\r\n`);
    expect((await text(socket)).match(/HTTP\/1\.1 \d+/g)).toEqual(['HTTP/1.1 202', 'HTTP/1.1 404']);
  });

  test('pipelined health checks are answered, and too many close their connection', async () => {
    const request = 'GET /healthz HTTP/1.1\r\nHost: localhost\r\n';
    const few = connectTcp(http.port, '127.0.0.1');
    few.write(`${`${request}\r\n`.repeat(9)}${request}Connection: close\r\n\r\n`);
    expect((await text(few)).match(/HTTP\/1\.1 200/g)).toHaveLength(10);

    const many = connectTcp(http.port, '127.0.0.1').on('error', () => {});
    let received = '';
    many.on('data', (chunk) => (received += String(chunk))).write(`${request}\r\n`.repeat(200));
    await until(() => many.closed);
    expect(received.split('HTTP/1.1 200').length).toBeLessThan(33);
  });

  test('a connection that pipelines too many requests behind an open stream is closed', async () => {
    const socket = connectTcp(http.port, '127.0.0.1').on('error', () => {});
    const request = `GET ${task}/events HTTP/1.1\r\nHost: localhost\r\n\r\n`;
    socket.write(request);
    expect(String(await once(socket, 'data'))).toContain('HTTP/1.1 200');
    socket.resume().write(request.repeat(200));
    await until(() => socket.closed);
  });
});

describe('who is served', () => {
  const elsewhere = { localAddress: '127.0.0.2' };

  test('an insecure broker whose gRPC port is on loopback serves the API only to this machine', async () => {
    const http = await start({ insecure: true });
    expect((await http.get(TASKS, { method: 'POST' })).status).toBe(202);
    expect((await http.get(TASKS, { method: 'POST', ...elsewhere })).json.detail).toContain('http.api');
    expect((await http.get('/healthz', elsewhere)).status).toBe(200);
  });

  test('an insecure broker with http.api on serves everybody, under the names that it knows', async () => {
    const http = await start({ insecure: true, http: { api: 'on', allowedHosts: 'hub.example.org' } });
    const statusAs = async (host: string) =>
      (await http.get(TASKS, { method: 'POST', headers: { host }, ...elsewhere })).status;
    expect([await statusAs('hub.example.org'), await statusAs('other.example')]).toEqual([202, 403]);
    const read = async (path: string, host: string) =>
      (await http.get(path, { headers: { host }, ...elsewhere })).status;
    for (const host of ['hub.example.org', 'hub.agents.svc', '10.1.2.3:8080'])
      expect(await read('/metrics', host)).toBe(200);
    expect([await read('/metrics', 'other.example'), await read('/readyz', 'other.example')]).toEqual([
      403, 200,
    ]);
  });

  test('with http.api off, the port has no API', async () => {
    const { status, json } = await (await start({ http: { api: 'off' } })).post(TASKS);
    expect([status, json.error.code]).toEqual([404, 'not_found']);
  });

  test('with a private port, both ports serve tasks, and only the private one serves administration', async () => {
    const { httpPort, privateHttpPort } = (await own.start({ http: { privatePort: 0 } })).embedded;
    const statuses = (port: number, calls: string[]) =>
      Promise.all(
        calls.map(async (call) => {
          const [method, path] = call.split(' ');
          return (await new HttpClient(port).get(path!, { method })).status;
        }),
      );
    const dead = '/v1/mailboxes/planner/dead-letters';
    const admin = [
      'GET /v1/mailboxes',
      'GET /v1/agents',
      'GET /v1/overview',
      'GET /v1/flows',
      'GET /v1/cluster',
      `GET ${dead}`,
      `DELETE ${dead}`,
      `POST ${dead}/replay`,
      `GET ${dead}/replay-from-step?step=any`,
    ];
    expect(await statuses(httpPort, admin)).toEqual(admin.map(() => 404));
    expect(await statuses(privateHttpPort!, admin)).toEqual(admin.map(() => 200));
    for (const port of [httpPort, privateHttpPort!])
      expect(await statuses(port, [`POST ${TASKS}`, 'GET /v1/tasks', 'GET /v1/cards'])).toEqual([
        202, 200, 200,
      ]);
  });

  test('where gRPC requires a client certificate, the API does too, health checks do not, and a foreign page needs a token', async () => {
    const authority = new Authority();
    const secret = new MountedSecret(authority.issue(), authority.cert);
    try {
      const { certFile, keyFile, clientCaFile } = secret;
      const { port } = await start({
        tls: { certFile, keyFile, clientCaFile },
        auth: { certificates: 'cn' },
        http: { corsOrigins: APP },
      });
      const without = new HttpClient(port, { ca: authority.cert });
      const holder = new HttpClient(port, { ca: authority.cert, ...authority.issue('ann') });
      const task = await holder.publish('planner');
      const { token } = (await holder.post(`${task}/tokens`)).json;
      expect((await without.post(TASKS)).json).toMatchObject({
        status: 401,
        detail: expect.stringContaining('certificate'),
      });
      expect((await without.get(`${task}?token=${token}`)).status).toBe(401);
      expect((await without.get('/healthz')).status).toBe(200);
      expect((await holder.post(TASKS, 'from a page', { origin: APP })).status).toBe(401);
    } finally {
      secret.remove();
    }
  });

  test('no token reaches the log, whether it is accepted or refused', async () => {
    const lines: unknown[] = [];
    const note = (...line: unknown[]): void => void lines.push(line);
    const logger = {
      debug: note,
      info: note,
      warn: note,
      error: note,
      child: (fields: object) => (note(fields), logger),
    };
    const bearer = 'secret-of-an-agent';
    const settings = {
      grpc: { port: 0 },
      http: { port: 0 },
      data: { log: 'memory' },
      auth: { tokens: bearer },
    };
    const server = await startServer(configSchema(2 ** 33).parse(settings), logger);
    const http = new HttpClient(server.httpPort, { headers: { authorization: `Bearer ${bearer}` } });
    const task = await http.publish('planner');
    const { token } = (await http.post(`${task}/tokens`)).json;
    await http.get(`${task}?token=${token}`);
    await http.post(`${task}/cancel?token=${token}`);
    await http.get(`${task}/events?token=${bearer}`);
    await server.stop();
    const log = JSON.stringify(lines);
    expect(log).toContain(`${task}/cancel`);
    expect([log.includes(token), log.includes(bearer)]).toEqual([false, false]);
  });
});

describe('limits', () => {
  test('a body may exceed http.maxBodyBytes, and without uploads gets 413 above limits.taskBytes', async () => {
    const http = await start({ limits: { taskBytes: '128KiB', payloadBytes: 0 } });
    const tooLarge = { status: 413, limit: 'limits.taskBytes' };
    expect((await http.post(TASKS, Buffer.alloc(100_000))).status).toBe(202);
    expect((await http.post(TASKS, Buffer.alloc(2 ** 17))).json).toMatchObject(tooLarge);
    expect(
      (await http.post(TASKS, Buffer.alloc(2 ** 17 + 1), { 'transfer-encoding': 'chunked' })).json,
    ).toMatchObject(tooLarge);
    const unsent = beginPublish(http, 2 ** 30);
    expect(String(await once(unsent, 'data'))).toContain('413');
    unsent.destroy();
  });

  test('an API at its connection limit answers 429, and health checks still succeed', async () => {
    const http = await start({ http: { apiMaxConnections: 3, maxConnections: 2 } });
    const first = await http.open(TASKS, { method: 'POST', headers: EVENTS });
    const events = `${first.headers.location}/events`;
    const others = [await http.open(events), await http.open(events)];
    expect(others.map(({ statusCode }) => statusCode)).toEqual([200, 200]);
    expect(await http.get(events, { headers: EVENTS })).toMatchObject({
      status: 429,
      headers: { 'retry-after': '1' },
      json: { limit: 'http.apiMaxConnections' },
    });
    expect((await http.get('/healthz')).status).toBe(200);
    first.destroy();
    await until(async () => (await http.get('/v1/cluster')).status === 200);
  });

  test('streams on connections that first called another route leave room for health checks', async () => {
    const http = await start({ http: { maxConnections: 1 } });
    const events = `${await http.publish('planner')}/events`;
    const agent = new Agent({ keepAlive: true, maxSockets: 1 });
    expect((await http.get('/favicon.ico', { agent })).status).toBe(404);
    expect((await http.open(events, { agent })).statusCode).toBe(200);
    expect((await http.get('/healthz')).status).toBe(200);
    agent.destroy();
  });

  test('above limits.readers, a new reader gets 429, a resuming one is told to retry, and a publish succeeds', async () => {
    const http = await start({ limits: { readers: 1 } });
    const events = `${await http.publish('planner')}/events`;
    const reader = await http.open(events);
    expect((await http.get(events, { headers: EVENTS })).json).toMatchObject({
      status: 429,
      limit: 'limits.readers',
    });
    const resumed = await http.get(events, { headers: { ...EVENTS, 'last-event-id': '0' } });
    expect([resumed.status, resumed.text]).toEqual([
      200,
      expect.stringMatching(/^: .*limits\.readers.*\nretry: 1000\n\n$/),
    ]);
    expect((await http.post(`${TASKS}?wait=10ms`)).status).toBe(202);
    expect(await http.post(TASKS, '', EVENTS)).toMatchObject({
      status: 200,
      headers: { location: expect.any(String) },
    });
    reader.destroy();
    await until(async () => (await http.get(events, { method: 'HEAD' })).status === 200);
  });

  test('bodies that together exceed the buffers get 429, and their memory is freed', async () => {
    const http = await start({ http: { apiMaxBufferBytes: '1MiB' } });
    const unfinished = [beginPublish(http, 2 * MIB), beginPublish(http, 2 * MIB)];
    for (const socket of unfinished) socket.write(Buffer.alloc(MIB));
    const refusal = await Promise.any(unfinished.map((socket) => once(socket, 'data')));
    expect(String(refusal)).toMatch(/^HTTP\/1\.1 429 .*http\.apiMaxBufferBytes/s);
    for (const socket of unfinished) socket.destroy();
    await until(
      async () => (await http.post(TASKS, Buffer.alloc(MIB), { connection: 'keep-alive' })).status === 202,
    );
  });

  test.each([
    ['/v1/mailboxes/planner/tasks', 'http.apiMaxBufferBytes', 300_000, { apiMaxBufferBytes: '1MiB' }],
    ['/mcp', 'http.apiMaxBufferBytes', 300_000, { apiMaxBufferBytes: '1MiB' }],
    ['/a2a/planner/', 'http.apiMaxBufferBytes', 300_000, { apiMaxBufferBytes: '1MiB' }],
    ['/v1/mailboxes/planner/tasks', 'http.apiMaxConnections', 1, { apiMaxConnections: 3 }],
  ])(
    'stalled requests of one tenant to %s leave room within %s for another',
    async (path, limit, bytes, settings) => {
      const http = await start({ http: settings });
      const head = `POST ${path} HTTP/1.1\r\nHost: localhost\r\nagenthub-namespace: acme\r\nContent-Length: ${MIB}\r\n\r\n`;
      const stalled = [1, 2, 3].map(() => connectTcp(http.port, '127.0.0.1').on('error', () => {}));
      for (const socket of stalled) socket.write(head + 'x'.repeat(bytes));
      const refusal = String(await Promise.any(stalled.map((socket) => once(socket, 'data'))));
      expect(refusal).toMatch(/^HTTP\/1\.1 429 .*the namespace has its share/s);
      expect(refusal).toContain(limit);
      const publish = () => http.post(TASKS, Buffer.alloc(bytes), { 'agenthub-namespace': 'beta' });
      await until(async () => (await publish()).status === 202);
      for (const socket of stalled) socket.destroy();
    },
  );

  test('at the connection limit, an idle connection makes room for a new one', async () => {
    const http = await start({ http: { apiMaxConnections: 1, idleTimeoutMs: '1h' } });
    const agent = new Agent({ keepAlive: true });
    expect((await http.get('/v1/caller', { agent })).status).toBe(200);
    expect((await http.get('/v1/caller')).status).toBe(200);
    agent.destroy();
  });

  test('a wait may outlast all timeouts, but a body that stalls is cut off', async () => {
    const http = await start({ http: { requestTimeoutMs: '1s', apiTimeoutMs: '1s' } });
    const stalled = once(beginPublish(http, 10).resume(), 'close');
    expect((await http.post(`${TASKS}?wait=1.3s`)).json.state).toBe('queued');
    await stalled;
  });

  test('a reader that stops reading is disconnected, and resumes without a gap', async () => {
    const { httpPort, grpcPort } = (
      await own.start({ http: { apiTimeoutMs: '500ms' }, limits: { readers: 1 } })
    ).embedded;
    const http = new HttpClient(httpPort);
    await using hub = await connect({ address: `127.0.0.1:${grpcPort}` });
    // JSON needs six bytes for each of these characters, which is more in all than the socket buffers hold.
    const chunk = '\0'.repeat(50_000);
    await hub.work('planner', async function* () {
      for (let count = 0; count < 55; count++) yield chunk;
    });
    const events = `${(await http.post(`${TASKS}?wait=1m`)).headers.location}/events`;
    const paused = await http.open(events);
    await until(async () => (await http.get(events, { method: 'HEAD' })).status === 200);
    const received = follow(paused);
    await received.closed;
    const ids = eventsIn(received.text).map(({ id }) => id);
    expect(ids).not.toContain(57);
    const rest = await replyOf(await http.open(`${events}?after=${ids.at(-1) ?? 0}`));
    ids.push(...eventsIn(rest.text).map(({ id }) => id));
    expect(ids).toEqual(Array.from({ length: 57 }, (_, index) => index + 1));
  });
});
