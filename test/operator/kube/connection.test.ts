import { once } from 'node:events';
import type { Http2SecureServer, Http2ServerRequest, Http2ServerResponse } from 'node:http2';
import { createSecureServer } from 'node:http2';
import type { AddressInfo, Socket } from 'node:net';
import { json } from 'node:stream/consumers';
import { afterEach, expect, test } from '@jest/globals';
import { KubeConfig } from '@kubernetes/client-node';
import type { ApiRequest } from '../../../operator/kube/connection.ts';
import { ApiConnection } from '../../../operator/kube/connection.ts';
import { silent } from '../../../src/std/logger.ts';
import { CERTIFICATE, KEY } from '../../support/access/certificate.ts';
import { VirtualClock } from '../../support/clock.ts';
import { until } from '../../support/inbox.ts';

const GET: ApiRequest = {
  target: { verb: 'get', resource: 'pods', key: 'a' },
  method: 'GET',
  path: '/pods',
  timeoutMs: 1000,
};

let server: Http2SecureServer;
const sockets: Socket[] = [];

afterEach(() => {
  server.close();
  for (const socket of sockets.splice(0)) socket.destroy();
});

/** Starts a server that offers HTTP/2 and HTTP/1.1, as the API server does. */
async function connectTo(listener: (request: Http2ServerRequest, response: Http2ServerResponse) => void) {
  const clock = new VirtualClock();
  const seen = { codes: [] as string[], warnings: [] as unknown[] };
  server = createSecureServer({ key: KEY, cert: CERTIFICATE, allowHTTP1: true }, listener);
  server.on('connection', (socket: Socket) => sockets.push(socket));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const config = new KubeConfig();
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
  config.loadFromClusterAndUser(
    { name: 'test', server: url, caData: btoa(CERTIFICATE), skipTLSVerify: false },
    { name: 'test' },
  );
  const connection = new ApiConnection({
    config,
    clock,
    logger: { ...silent, warn: (fields: unknown) => void seen.warnings.push(fields) },
    onResponse: (_, code) => seen.codes.push(code),
  });
  /** Also lets the connection return to its pool. */
  const get = async (): Promise<void> => {
    await connection.json(GET);
    await new Promise((resolve) => setImmediate(resolve));
  };
  return { connection, clock, seen, get };
}

test('requests share a TLS connection for a minute, and a stream gets its own', async () => {
  const { connection, clock, get } = await connectTo((_, response) => response.end('{}'));
  for (let count = 0; count < 3; count++) await get();
  expect(sockets).toHaveLength(1);
  await (await connection.stream(GET)).cancel();
  expect(sockets).toHaveLength(2);
  clock.advance(60_000);
  await get();
  expect(sockets).toHaveLength(3);
});

test('requests use HTTP/1.1 even if the server offers HTTP/2', async () => {
  const { connection } = await connectTo((request, response) => response.end(`"${request.httpVersion}"`));
  expect(await connection.json(GET)).toBe('1.1');
  expect(await json(await connection.stream(GET))).toBe('1.1');
});

test('a request without a response is unavailable, and is counted with the code none', async () => {
  const { connection, seen } = await connectTo((request) => request.socket.destroy());
  await expect(connection.json(GET)).rejects.toMatchObject({
    code: 'unavailable',
    message: expect.stringContaining('other side closed'),
  });
  expect(seen.codes).toEqual(['none']);
});

test('the timeout covers a response body that stalls', async () => {
  const { connection, clock, seen } = await connectTo((_, response) => response.write('{'));
  const result = connection.json(GET);
  await until(() => seen.codes.length === 1);
  clock.advance(GET.timeoutMs);
  await expect(result).rejects.toMatchObject({ code: 'deadline' });
});

test('a refused stream reports the message and Retry-After of the response', async () => {
  const { connection } = await connectTo((_, response) =>
    response.writeHead(429, { 'retry-after': '7' }).end('slow down'),
  );
  await expect(connection.stream(GET)).rejects.toMatchObject({
    code: 'unavailable',
    message: expect.stringContaining('slow down'),
    retryAfterMs: 7000,
  });
});

test('closing the connection cancels pending requests', async () => {
  const { connection } = await connectTo(() => connection.close());
  await expect(connection.json(GET)).rejects.toMatchObject({ code: 'cancelled' });
});

test('each warning of the API server is logged once', async () => {
  const warnings = ['299 - "a, b"', '299 - "c"'];
  const { seen, get } = await connectTo((_, response) => {
    response.setHeader('warning', warnings);
    response.end();
  });
  await get();
  await get();
  expect(seen.warnings).toEqual(warnings.map((warning) => ({ warning })));
});
