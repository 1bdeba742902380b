/** How a broker serves the console's files. `make console` builds them. */
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { brotliDecompressSync, gunzipSync } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { consolePages } from '../../../src/frontend/console/pages.ts';
import { silent } from '../../../src/std/logger.ts';
import { systemClock } from '../../../src/std/system.ts';
import { ApiGate } from '../../../src/transport/http/api/gate.ts';
import { HttpServer } from '../../../src/transport/http/server.ts';
import { brokers, TestBroker } from '../../support/brokers/broker.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { CliProcess } from '../../support/brokers/serve.ts';

const ROOT = join(import.meta.dirname, '../../..');
const TOKEN = 'secret-of-an-administrator';
const PAGE = readFileSync(join(ROOT, 'console/dist/index.html'), 'utf8');
const assetOf = (extension: string) => new RegExp(`"\\.(/assets/[^"]+\\.${extension})"`).exec(PAGE)![1]!;
const SCRIPT = assetOf('js');

const own = brokers();

test('with single sign-on, the console gets its settings and may connect to the provider', async () => {
  const jwt = {
    issuer: 'https://id.example.org/acme',
    jwks: 'http://127.0.0.1:1/never-fetched',
    requiredClaims: 'org=acme',
  };
  const sso = { clientId: 'console', providerOrigins: 'https://tokens.example.org' };
  const http = new HttpClient((await own.start({ jwt, sso })).embedded.httpPort);
  const origins = ['https://id.example.org', 'https://tokens.example.org'];
  expect((await http.get('/sso.json')).json).toMatchObject({
    provider: { issuer: jwt.issuer, clientId: 'console', token: 'access', audience: ['agenthub'], origins },
  });
  const { headers } = await http.get('/');
  expect(headers['content-security-policy']).toContain(`; connect-src 'self' ${origins.join(' ')};`);
});

describe('a broker with tokens', () => {
  const broker = new TestBroker({ auth: { adminTokens: TOKEN } });
  let http: HttpClient;

  beforeAll(async () => {
    await broker.start();
    http = new HttpClient(broker.embedded.httpPort);
  });

  afterAll(() => broker.remove());

  test('serves the page without a token, with a strict security policy', async () => {
    expect(await http.get('/?from=mail')).toMatchObject({
      status: 200,
      text: PAGE,
      headers: {
        'content-security-policy':
          "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; font-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
        'cross-origin-opener-policy': 'same-origin',
        'cross-origin-resource-policy': 'same-origin',
        'referrer-policy': 'no-referrer',
        'x-content-type-options': 'nosniff',
      },
    });
  });

  test('serves the page to a link on another site', async () => {
    const headers = { 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'navigate' };
    expect((await http.get('/', { headers })).status).toBe(200);
  });

  test.each([
    ['the page', '/', 'text/html; charset=utf-8', 'no-cache'],
    ['the licenses', '/licenses.md', 'text/plain; charset=utf-8', 'no-cache'],
    ['a script', SCRIPT, 'text/javascript; charset=utf-8', 'public, max-age=31536000, immutable'],
    ['an image', assetOf('svg'), 'image/svg+xml', 'public, max-age=31536000, immutable'],
  ])('answers GET and HEAD for %s with its type, length and caching', async (_what, path, type, caching) => {
    const { text, headers } = await http.get(path);
    const length = String(Buffer.byteLength(text));
    const expected = { 'content-type': type, 'cache-control': caching, 'content-length': length };
    expect(headers).toMatchObject(expected);
    expect(await http.get(path, { method: 'HEAD' })).toMatchObject({ text: '', headers: expected });
  });

  test.each([
    ['gzip, deflate, br, zstd', 'br'],
    ['gzip, deflate', 'gzip'],
    ['BR; q=0, *;q=0.5', 'gzip'],
    ['gzip;q=0.0', undefined],
    ['identity', undefined],
  ])('answers Accept-Encoding: %s with the encoding %s', async (accepted, encoding) => {
    const response = await http.open(SCRIPT, { headers: { 'accept-encoding': accepted } });
    const body = await buffer(response);
    const decode = encoding === 'br' ? brotliDecompressSync : gunzipSync;
    expect(response.headers['content-encoding']).toBe(encoding);
    expect(response.headers.vary).toBe('accept-encoding');
    expect((encoding ? decode(body) : body).equals(readFileSync(join(ROOT, 'console/dist', SCRIPT)))).toBe(
      true,
    );
  });

  test('answers 304 only if the browser has the current page', async () => {
    const { etag } = (await http.get('/')).headers;
    const getWith = (tags: string) => http.get('/', { headers: { 'if-none-match': tags } });
    expect(await getWith(`"old", ${etag}`)).toMatchObject({ status: 304, text: '', headers: { etag } });
    expect((await getWith('"old"')).text).toBe(PAGE);
  });

  test.each([
    '/assets/',
    '/assets/old.js',
    '/assets/../index.html',
    '/assets/..%2F..%2Fpackage.json',
    '/assets/%',
  ])('answers %s with a 404 that is not cached', async (path) => {
    expect(await http.get(path)).toMatchObject({ status: 404, headers: { 'cache-control': 'no-store' } });
  });

  test('refuses other methods than GET and HEAD', async () => {
    expect(await http.post('/')).toMatchObject({ status: 405, headers: { allow: 'GET, HEAD' } });
  });

  test.each([
    ['the console', 202, { origin: 'https://hub.example.org', 'sec-fetch-site': 'same-origin' }],
    ['the console in an old browser', 202, { origin: 'https://hub.example.org' }],
    ['a sibling site', 403, { origin: 'https://wiki.example.org', 'sec-fetch-site': 'same-site' }],
    ['another site', 403, { origin: 'https://other.example', 'sec-fetch-site': 'cross-site' }],
    ['another site in an old browser', 403, { origin: 'https://other.example' }],
  ])('behind an Ingress that terminates TLS, answers a POST of %s with %i', async (_who, status, browser) => {
    const ingress = { host: 'hub.example.org', 'x-forwarded-proto': 'https', 'x-forwarded-port': '443' };
    const headers = { ...ingress, ...browser, authorization: `Bearer ${TOKEN}` };
    expect((await http.post('/v1/mailboxes/planner/tasks', '', headers)).status).toBe(status);
  });
});

test('with http.api off, there is no console', async () => {
  const { httpPort } = (await own.start({ http: { api: 'off' } })).embedded;
  expect((await new HttpClient(httpPort).get('/')).status).toBe(404);
});

test('where the API serves only this machine, so does the console', async () => {
  const http = new HttpClient((await own.start({ http: { api: 'local' } })).embedded.httpPort);
  expect((await http.get('/')).status).toBe(200);
  expect((await http.get('/', { localAddress: '127.0.0.2' })).json.detail).toContain('http.api');
});

test('connections of the console count as those of the API, and leave room for health checks', async () => {
  const { httpPort } = (await own.start({ http: { apiMaxConnections: 1, maxConnections: 2 } })).embedded;
  const http = new HttpClient(httpPort);
  const waiting = await http.post('/v1/mailboxes/nobody/tasks', 'x');
  const busy = connect(httpPort, '127.0.0.1');
  busy.write(`GET ${waiting.headers.location}/events HTTP/1.1\r\nHost: localhost\r\n\r\n`);
  await once(busy, 'data');
  expect((await http.get('/')).json).toMatchObject({ status: 429, limit: 'http.apiMaxConnections' });
  expect((await http.get('/healthz')).status).toBe(200);
  busy.destroy();
});

test('agenthub serve prints the URLs of both ports, and both serve the console', async () => {
  const ports = ['--grpc-port', '0', '--http-port', '0', '--http-private-port', '0'];
  const serve = new CliProcess(['serve', '--data-log', 'memory', ...ports]);
  try {
    const banner = await serve.waitForOutput('Try it');
    const [, ...urls] = /Open the console at (\S+) or, with administration, at (\S+)/.exec(banner)!;
    expect(new Set(urls).size).toBe(2);
    for (const url of urls) expect(await (await fetch(url)).text()).toBe(PAGE);
  } finally {
    await serve.end('SIGTERM');
  }
}, 60_000);

test('a console that is not built says how to build it, and appears without a restart', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'agenthub-console-'));
  const server = serverOf(folder);
  try {
    const http = new HttpClient(await server.listen());
    expect((await http.get('/')).json).toMatchObject({
      status: 404,
      detail: expect.stringContaining('make console'),
    });
    writeFileSync(join(folder, 'index.html'), 'built');
    expect((await http.get('/', { headers: { 'accept-encoding': 'br' } })).text).toBe('built');
  } finally {
    await server.close();
    rmSync(folder, { recursive: true });
  }
});

/** A port that serves only the console in `folder`. */
function serverOf(folder: string): HttpServer {
  const mount = new ApiGate({
    handle: () => Promise.reject(new Error('there is no API')),
    pages: [consolePages(folder)],
    servesAdministration: true,
    isLocalOnly: false,
    browsers: { corsOrigins: [], allowedHosts: undefined },
    tls: undefined,
    maxConnections: 10,
    timeoutMs: 60_000,
    countResponse: () => {},
  });
  return new HttpServer(
    { routes: new Map(), mount, clock: systemClock, logger: silent, newId: () => 'id' },
    {
      host: '127.0.0.1',
      port: 0,
      maxConnections: 10,
      maxBodyBytes: 0,
      requestTimeoutMs: 60_000,
      idleTimeoutMs: 60_000,
    },
  );
}
