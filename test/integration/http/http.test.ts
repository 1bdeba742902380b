import { Agent, request } from 'node:http';
import { request as tlsRequest } from 'node:https';
import type { Socket } from 'node:net';
import { connect } from 'node:net';
import { afterEach, describe, expect, test } from '@jest/globals';
import type { OpsTarget } from '../../../src/api/ops-target.ts';
import { OpsApi } from '../../../src/api/ops.ts';
import { opsRoutes } from '../../../src/frontend/ops/routes.ts';
import { HubError } from '../../../src/std/errors.ts';
import type { Logger, LogThreshold } from '../../../src/std/logger.ts';
import { silent } from '../../../src/std/logger.ts';
import { systemClock } from '../../../src/std/system.ts';
import type { HttpOptions, HttpParts } from '../../../src/transport/http/server.ts';
import { HttpServer } from '../../../src/transport/http/server.ts';
import type { TlsSource } from '../../../src/transport/tls/reloader.ts';
import type { Capacity } from '../../../src/wire/documents/capacity.ts';
import { readCapacity } from '../../../src/wire/documents/capacity.ts';
import type { DrainStatus, HealthCheck } from '../../../src/wire/documents/health.ts';
import type { PlacementDocument } from '../../../src/wire/documents/placement-document.ts';
import { readPlacementDocument } from '../../../src/wire/documents/placement-document.ts';
import type { AuthenticatorSettings } from '../../support/access/access-control.ts';
import { accessControlOf } from '../../support/access/access-control.ts';
import { CERTIFICATE, KEY } from '../../support/access/certificate.ts';
import { SeededRandom } from '../../support/random.ts';

const CAPACITY: Capacity = {
  broker: 'hub-0',
  version: '1.2.3',
  time: 1,
  activeAgents: 3,
  activeTasks: 2,
  tasksPerSecond: 1,
  resultsPerSecond: 1,
  progressPerSecond: 0,
  messagesPerSecond: 2,
  cpu: 0.1,
  memory: 1,
  memoryHighWater: 2,
  eventLoopUtilization: 0.1,
  openConnections: 1,
  backlog: 0,
  oldestTaskAgeSeconds: 0,
  draining: false,
  loadScore: 0.1,
  shards: [],
};

const OPTIONS: HttpOptions = {
  host: '127.0.0.1',
  port: 0,
  maxConnections: 100,
  maxBodyBytes: 1000,
  requestTimeoutMs: 5000,
  idleTimeoutMs: 5000,
};

/** A certificate that does not change. */
const FIXED: TlsSource = {
  current: { cert: Buffer.from(CERTIFICATE), key: Buffer.from(KEY), clientCa: null, expiresAt: Infinity },
  clientCertificates: 'require',
  watch() {},
};

const OPEN: AuthenticatorSettings = {};
const ADMIN = 'admin-token-0123456';

/** An ops target whose state the test controls. */
class FakeBroker {
  checks: readonly HealthCheck[] = [];
  drainState: DrainStatus['state'] = 'serving';
  threshold: LogThreshold = { level: 'info' };
  logger: Logger = silent;
  metricsText = () => Promise.resolve('metric 1\n');
  readCapacity = () => CAPACITY;
  placement: PlacementDocument = {
    version: 4,
    defaultPool: 'default',
    rules: [],
    pools: [
      { name: 'default', firstShard: 0, shards: 4, brokers: 1 },
      { name: 'ocr', firstShard: 4, shards: 2, brokers: 0 },
    ],
  };

  parts(auth: AuthenticatorSettings): HttpParts {
    const target: OpsTarget = {
      health: () => ({ checks: this.checks, version: '1.2.3', uptimeMs: 3_723_500 }),
      metrics: { contentType: 'text/plain; version=0.0.4; charset=utf-8', text: () => this.metricsText() },
      capacity: () => this.readCapacity(),
      drain: {
        status: () => ({ state: this.drainState, shards: 3, sessions: 1, activeTasks: 2 }),
        start: () => void (this.drainState = 'draining'),
        cancel: () => void (this.drainState = 'serving'),
      },
      placement: {
        read: () => this.placement,
        change: ({ version, ...rules }) => {
          if (version !== this.placement.version) throw new HubError('aborted', 'there are later rules');
          this.placement = { ...this.placement, ...rules, version: version + 1 };
          return Promise.resolve(this.placement);
        },
      },
    };
    const { logger, threshold } = this;
    const ops = new OpsApi({
      target,
      access: accessControlOf(auth),
      publicMetrics: false,
      threshold,
      logger,
    });
    return { routes: opsRoutes(ops), clock: systemClock, logger, newId: () => 'made here' };
  }
}

const open: HttpServer[] = [];
afterEach(async () => {
  await Promise.all(open.splice(0).map((server) => server.close()));
});

async function start(options: Partial<HttpOptions> = {}, auth: AuthenticatorSettings = OPEN) {
  const broker = new FakeBroker();
  const logged: object[] = [];
  broker.logger = noting(logged);
  const server = new HttpServer(broker.parts(auth), { ...OPTIONS, ...options });
  const port = await server.listen();
  open.push(server);
  return { broker, edge: server, port, logged };
}

/** A logger that keeps every event as one object. */
function noting(events: object[], known: object = {}): Logger {
  const at = (level: string) => (fields: object, message: string) =>
    void events.push({ level, ...known, ...fields, message });
  return {
    debug: at('debug'),
    info: at('info'),
    warn: at('warn'),
    error: at('error'),
    child: (fields) => noting(events, { ...known, ...fields }),
  };
}

interface Reply {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly body: string;
}

interface Call {
  readonly method?: string;
  readonly headers?: Record<string, string>;
  readonly body?: string | Buffer;
  readonly agent?: Agent;
}

function call(
  port: number,
  path: string,
  { method = 'GET', headers = {}, body, agent }: Call = {},
): Promise<Reply> {
  return new Promise((resolve, reject) => {
    const settings = {
      host: '127.0.0.1',
      port,
      path,
      method,
      headers,
      ...(agent === undefined ? {} : { agent }),
    };
    const sent = request(settings, (response) => {
      const chunks: Buffer[] = [];
      response.on('data', (chunk: Buffer) => chunks.push(chunk));
      response.on('error', reject);
      response.on('end', () =>
        resolve({
          status: response.statusCode ?? 0,
          headers: response.headers,
          body: Buffer.concat(chunks).toString(),
        }),
      );
    });
    sent.on('error', reject);
    sent.end(body);
  });
}

/** Everything that the server sends until it closes the connection. */
function raw(port: number, use: (socket: Socket) => void): Promise<string> {
  return new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1', () => use(socket));
    let response = '';
    socket.on('data', (chunk) => (response += chunk.toString('latin1')));
    socket.on('error', () => undefined);
    socket.on('close', () => resolve(response));
  });
}

function check(change: Partial<HealthCheck>): HealthCheck {
  return { name: 'log', healthy: true, concerns: 'life', checkedAt: 0, durationMs: 0.25, ...change };
}

function errorOf(reply: Reply): { code: string; message: string } {
  return (JSON.parse(reply.body) as { error: { code: string; message: string } }).error;
}

describe('logging', () => {
  const put = (level: unknown): Call => ({ method: 'PUT', body: JSON.stringify({ level }) });

  test('a body may have a byte order mark, and is refused in Latin-1 with the cause', async () => {
    const { broker, port } = await start();
    const send = (body: Buffer) => call(port, '/log-level', { method: 'PUT', body });
    await send(Buffer.from('\ufeff{"level": "WARNING"}'));
    expect(broker.threshold.level).toBe('warn');
    const refused = await send(Buffer.from('{"level": "débug"}', 'latin1'));
    expect([refused.status, errorOf(refused).message]).toEqual([400, expect.stringContaining('not UTF-8')]);
  });

  test('an administrator can change the log level at run time', async () => {
    const { broker, port } = await start();
    expect(await call(port, '/log-level')).toMatchObject({ status: 200, body: '{"level":"info"}' });
    expect(await call(port, '/log-level', put('debug'))).toMatchObject({
      status: 200,
      body: '{"level":"debug"}',
    });
    expect(broker.threshold.level).toBe('debug');
    for (const wrong of ['loud', 3, undefined]) {
      const reply = await call(port, '/log-level', put(wrong));
      expect(reply.status).toBe(400);
      expect(errorOf(reply).message).toContain('debug, info, warn, error');
    }
    expect(broker.threshold.level).toBe('debug');
    const locked = await start({}, { adminTokens: [ADMIN] });
    expect((await call(locked.port, '/log-level', put('debug'))).status).toBe(401);
    expect(locked.broker.threshold.level).toBe('info');
  });

  test('a request is logged with its own id, or with a generated id that the response carries', async () => {
    const { broker, port, logged } = await start();
    broker.metricsText = () => Promise.reject(new Error('no figures'));
    const id = 'trace-7:a.b';
    expect((await call(port, '/metrics', { headers: { 'x-request-id': id } })).headers['x-request-id']).toBe(
      id,
    );
    expect(logged).toMatchObject([
      { level: 'error', request: id, method: 'GET', path: '/metrics', error: { message: 'no figures' } },
      { level: 'debug', request: id, status: 500 },
    ]);
    for (const bad of ['', 'a b', 'x'.repeat(65)]) {
      const reply = await call(port, '/healthz', { headers: { 'x-request-id': bad } });
      expect(reply.headers['x-request-id']).toBe('made here');
    }
  });

  test('neither tokens nor bodies are logged', async () => {
    const { port, logged } = await start({}, { adminTokens: [ADMIN] });
    const headers = { authorization: `Bearer ${ADMIN}` };
    await call(port, '/log-level?token=hidden', { ...put('warn'), headers });
    await call(port, '/drain', { method: 'POST', headers, body: 'a secret' });
    const all = JSON.stringify(logged);
    expect(all).toContain('/log-level');
    for (const secret of [ADMIN, 'a secret', 'hidden']) expect(all).not.toContain(secret);
  });
});

describe('health', () => {
  test.each(['/healthz', '/readyz', '/health', '/ready', '/health?verbose'])(
    '%s answers as the first AgentHub did',
    async (path) => {
      const { broker, port } = await start();
      broker.checks = [check({ message: 'fine' })];
      const reply = await call(port, path);
      expect(reply.status).toBe(200);
      expect(reply.headers['content-type']).toBe('application/json; charset=utf-8');
      expect(JSON.parse(reply.body)).toEqual({
        status: 'healthy',
        checks: [
          {
            name: 'log',
            status: 'healthy',
            message: 'fine',
            last_checked: '1970-01-01T00:00:00.000Z',
            duration: '250µs',
          },
        ],
        version: '1.2.3',
        uptime: '1h2m3.5s',
      });
    },
  );

  test.each([
    ['life', '/healthz', 503],
    ['life', '/readyz', 503],
    ['readiness', '/healthz', 200],
    ['readiness', '/readyz', 503],
  ] as const)('a failed check of %s makes %s answer %d', async (concerns, path, status) => {
    const { broker, port } = await start();
    broker.checks = [check({}), check({ name: 'broken', healthy: false, concerns })];
    const reply = await call(port, path);
    expect(reply.status).toBe(status);
    expect((JSON.parse(reply.body) as { status: string }).status).toBe(
      status === 200 ? 'healthy' : 'unhealthy',
    );
  });

  test('health checks need no token', async () => {
    const { port } = await start({}, { ...OPEN, tokens: ['a'.repeat(16)], adminTokens: [ADMIN] });
    expect((await call(port, '/readyz')).status).toBe(200);
  });

  test('health checks answer HEAD requests', async () => {
    const { port } = await start();
    const reply = await call(port, '/healthz', { method: 'HEAD' });
    expect([reply.status, reply.body]).toEqual([200, '']);
  });
});

describe('metrics and capacity', () => {
  test('/metrics returns the exposition', async () => {
    const { port } = await start();
    const reply = await call(port, '/metrics');
    expect([reply.status, reply.body]).toEqual([200, 'metric 1\n']);
    expect(reply.headers['content-type']).toBe('text/plain; version=0.0.4; charset=utf-8');
  });

  test.each([
    ['localhost:8080', 200],
    ['10.1.2.3:8080', 200],
    ['host.docker.internal', 200],
    ['rebound.example.org', 401],
  ])('under the Host %s, a local caller reads with status %i, and a probe succeeds', async (host, status) => {
    const { port } = await start();
    const paths = ['/metrics', '/capacity', '/placement', '/drain', '/log-level', '/healthz'];
    const replies = await Promise.all(paths.map((path) => call(port, path, { headers: { host } })));
    expect(replies.map((reply) => reply.status)).toEqual([...Array(5).fill(status), 200]);
  });

  test('/capacity returns the capacity document', async () => {
    const { port } = await start();
    const reply = await call(port, '/capacity');
    expect(reply.status).toBe(200);
    expect(readCapacity(reply.body)).toEqual(CAPACITY);
  });

  test('an error is returned as a response, and the next request succeeds', async () => {
    const { broker, port } = await start();
    broker.metricsText = () => Promise.reject(new Error('no figures'));
    broker.readCapacity = () => ({ ...CAPACITY, cpu: -1 });
    expect([(await call(port, '/metrics')).status, (await call(port, '/capacity')).status]).toEqual([
      500, 500,
    ]);
    broker.readCapacity = () => {
      throw new HubError('unavailable', 'not yet');
    };
    expect(errorOf(await call(port, '/capacity'))).toEqual({ code: 'unavailable', message: 'not yet' });
    expect((await call(port, '/healthz')).status).toBe(200);
  });
});

describe('placement', () => {
  const rules = [{ pool: 'ocr', taskTypes: 'ocr-*', spread: 2 }];
  const put = (port: number, body: object, headers = {}) =>
    call(port, '/placement', { method: 'PUT', body: JSON.stringify(body), headers });

  test('the placement can be read, and changed with its current version', async () => {
    const { broker, port } = await start();
    expect(readPlacementDocument((await call(port, '/placement')).body)).toEqual(broker.placement);
    const changed = await put(port, { version: 4, rules });
    expect(readPlacementDocument(changed.body)).toMatchObject({ version: 5, defaultPool: 'default', rules });
    const late = await put(port, { version: 4, rules: [] });
    expect([late.status, errorOf(late).code]).toEqual([409, 'aborted']);
    expect(broker.placement.rules).toEqual(rules);
  });

  test('an invalid placement is refused, naming the field', async () => {
    const { broker, port } = await start();
    const reply = await put(port, { version: 4, rules: [{ pool: 'ocr' }] });
    expect([reply.status, errorOf(reply)]).toEqual([
      400,
      { code: 'invalid', message: expect.stringContaining('rules[0]') },
    ]);
    expect((await call(port, '/placement', { method: 'PUT', body: '{' })).status).toBe(400);
    expect(broker.placement.version).toBe(4);
  });

  test('changing the placement needs the admin token', async () => {
    const { port } = await start({}, { ...OPEN, tokens: ['a'.repeat(16)], adminTokens: [ADMIN] });
    expect((await call(port, '/placement')).status).toBe(401);
    expect(
      (await put(port, { version: 4, rules }, { authorization: `Bearer ${'a'.repeat(16)}` })).status,
    ).toBe(403);
    expect((await put(port, { version: 4, rules }, { authorization: `Bearer ${ADMIN}` })).status).toBe(200);
  });
});

describe('drain', () => {
  test('a drain can be started, watched and cancelled', async () => {
    const { port } = await start();
    const states: unknown[] = [];
    for (const method of ['GET', 'POST', 'GET', 'POST', 'DELETE', 'GET']) {
      const reply = await call(port, '/drain', { method });
      states.push([reply.status, (JSON.parse(reply.body) as DrainStatus).state]);
    }
    expect(states).toEqual([
      [200, 'serving'],
      [202, 'draining'],
      [200, 'draining'],
      [202, 'draining'],
      [200, 'serving'],
      [200, 'serving'],
    ]);
  });

  test('a drain needs the admin token, if one is configured', async () => {
    const { broker, port } = await start({}, { ...OPEN, tokens: ['a'.repeat(16)], adminTokens: [ADMIN] });
    const post = (headers: Record<string, string>) => call(port, '/drain', { method: 'POST', headers });
    const bare = await post({});
    expect([bare.status, bare.headers['www-authenticate']]).toEqual([401, 'Bearer']);
    expect((await post({ authorization: `Bearer ${'a'.repeat(16)}` })).status).toBe(403);
    expect(broker.drainState).toBe('serving');
    expect((await post({ authorization: `Bearer ${ADMIN}` })).status).toBe(202);
    expect(broker.drainState).toBe('draining');
  });

  test.each([
    ['a page in a browser', 403, { origin: 'http://evil.example' }],
    ['a link on a page', 403, { 'sec-fetch-site': 'cross-site' }],
    ['a proxy on this machine', 401, { 'x-forwarded-for': '192.0.2.7' }],
    ['another proxy on this machine', 401, { forwarded: 'for=192.0.2.7' }],
    ['a proxy that forwards only the Host', 401, { host: 'hub.internal' }],
  ])('a drain is refused to %s with %i, although it connects from loopback', async (_, status, headers) => {
    const { broker, port } = await start();
    const reply = await call(port, '/drain', { method: 'POST', headers });
    expect(reply.status).toBe(status);
    expect(broker.drainState).toBe('serving');
  });
});

describe('refused requests', () => {
  test.each(['/metric', '/healthz/', '//', '/../etc/passwd', '/constructor', '*'])(
    '%s: no such resource',
    async (path) => {
      const { port } = await start();
      const reply = await call(port, path);
      expect(reply.status).toBe(404);
      expect(errorOf(reply).code).toBe('not_found');
      expect(errorOf(reply).message).toContain('/healthz');
    },
  );

  test.each([
    ['POST', '/healthz', 'GET, HEAD'],
    ['DELETE', '/metrics', 'GET, HEAD'],
    ['PUT', '/drain', 'GET, HEAD, POST, DELETE'],
    ['OPTIONS', '/drain', 'GET, HEAD, POST, DELETE'],
  ])('%s %s is refused with the allowed methods', async (method, path, allow) => {
    const { port } = await start();
    const reply = await call(port, path, { method });
    expect([reply.status, reply.headers['allow']]).toEqual([405, allow]);
  });

  test('a body above the limit is refused', async () => {
    const { broker, port } = await start();
    const post = (bytes: number) => call(port, '/drain', { method: 'POST', body: Buffer.alloc(bytes) });
    expect((await post(1001)).status).toBe(413);
    expect(broker.drainState).toBe('serving');
    expect((await post(1000)).status).toBe(202);
  });

  test('headers above the limit are refused', async () => {
    const { port } = await start();
    expect((await call(port, '/healthz', { headers: { 'x-long': 'x'.repeat(50_000) } })).status).toBe(431);
  });

  test('connections above the limit are refused', async () => {
    const { port } = await start({ maxConnections: 1 });
    const agent = new Agent({ keepAlive: true });
    expect((await call(port, '/healthz', { agent })).status).toBe(200);
    expect(await raw(port, () => undefined)).toBe('');
    agent.destroy();
  });
});

describe('misbehaving clients', () => {
  test('random bytes get a 400 or a closed connection, and the server keeps running', async () => {
    const { port } = await start({ requestTimeoutMs: 300 });
    const random = new SeededRandom(1);
    const noises = Array.from({ length: 40 }, (_, index) => Buffer.from(random.token(1 + index * 97), 'hex'));
    const replies = await Promise.all(noises.map((noise) => raw(port, (socket) => socket.end(noise))));
    for (const reply of replies) expect(reply.slice(0, 10)).toMatch(/^$|^HTTP\/1\.1 4$/);
    expect((await call(port, '/healthz')).status).toBe(200);
  });

  test.each([
    ['a TLS hello', Buffer.from('160301020001000100', 'hex')],
    ['an HTTP/2 preface', Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n')],
    [
      'two lengths',
      Buffer.from('POST /drain HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab'),
    ],
    [
      'a length and chunks',
      Buffer.from(
        'POST /drain HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n',
      ),
    ],
    ['no host', Buffer.from('GET /healthz HTTP/1.1\r\n\r\n')],
  ])('a request with %s gets a 400 and a closed connection', async (_, bytes) => {
    const { broker, port } = await start();
    expect(await raw(port, (socket) => socket.write(bytes))).toMatch(/^HTTP\/1\.1 400 /);
    expect(broker.drainState).toBe('serving');
  });

  test.each([
    ['sends nothing', ''],
    ['stops within the headers', 'GET /healthz HTTP/1.1\r\nHost: a\r\n'],
    ['stops within the body', 'POST /drain HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10\r\n\r\nab'],
  ])('a client that %s is disconnected', async (_, text) => {
    const { broker, port } = await start({ requestTimeoutMs: 200 });
    expect(await raw(port, (socket) => socket.write(text))).toMatch(/^$|^HTTP\/1\.1 408 /);
    expect(broker.drainState).toBe('serving');
  });

  test('a client that sends its headers very slowly is disconnected', async () => {
    const { port } = await start({ requestTimeoutMs: 200 });
    const response = await raw(port, (socket) => {
      socket.write('GET /healthz HTTP/1.1\r\nHost: a\r\n');
      const drip = setInterval(() => socket.write('x-a: b\r\n'), 20);
      socket.on('close', () => clearInterval(drip));
    });
    expect(response).toMatch(/^$|^HTTP\/1\.1 408 /);
  });

  test('a client that disconnects before its response does not affect the server', async () => {
    const { broker, port } = await start();
    let answer: (text: string) => void = () => undefined;
    const requested = new Promise<void>((resolve) => {
      broker.metricsText = () => {
        resolve();
        return new Promise((ready) => (answer = ready));
      };
    });
    const gone = raw(port, (socket) => {
      socket.write('GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n');
      void requested.then(() => socket.destroy());
    });
    await gone;
    answer('x'.repeat(1_000_000));
    expect((await call(port, '/healthz')).status).toBe(200);
  });
});

describe('server lifecycle', () => {
  test('closing ends idle connections and those in the middle of a request', async () => {
    const { edge: server, port } = await start();
    const agent = new Agent({ keepAlive: true });
    await call(port, '/healthz', { agent });
    const half = raw(port, (socket) => socket.write('GET /healthz HTTP/1.1\r\n'));
    const idle = raw(port, () => undefined);
    await call(port, '/healthz');
    await server.close();
    await Promise.all([half, idle]);
    agent.destroy();
    await expect(call(port, '/healthz')).rejects.toMatchObject({ code: 'ECONNREFUSED' });
  });

  test('a pending response is still sent during close, and ends its connection', async () => {
    const { broker, edge: server, port } = await start();
    let answer: (text: string) => void = () => undefined;
    const requested = new Promise<void>((resolve) => {
      broker.metricsText = () => {
        resolve();
        return new Promise((ready) => (answer = ready));
      };
    });
    const agent = new Agent({ keepAlive: true });
    const reply = call(port, '/metrics', { agent });
    await requested;
    const closed = server.close();
    answer('late 1\n');
    expect((await reply).body).toBe('late 1\n');
    expect((await reply).headers['connection']).toBe('close');
    await closed;
    agent.destroy();
  });

  test('an address in use is reported with its configuration key', async () => {
    const { port } = await start();
    const second = new HttpServer(new FakeBroker().parts(OPEN), { ...OPTIONS, port });
    await expect(second.listen()).rejects.toMatchObject({
      code: 'conflict',
      message: expect.stringContaining('http.port') as unknown,
    });
  });

  test('with a certificate, the server accepts only TLS', async () => {
    const { port } = await start({ tls: FIXED });
    const status = await new Promise((resolve, reject) => {
      const sent = tlsRequest(
        { host: '127.0.0.1', port, path: '/readyz', ca: CERTIFICATE, agent: false },
        (response) => {
          response.resume();
          response.on('end', () => resolve(response.statusCode));
        },
      );
      sent.on('error', reject);
      sent.end();
    });
    expect(status).toBe(200);
    await expect(call(port, '/readyz')).rejects.toThrow(/socket hang up|ECONNRESET/);
  });
});
