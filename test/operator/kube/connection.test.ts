import { once } from 'node:events';
import type { RequestListener, Server } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { afterEach, expect, test } from '@jest/globals';
import { KubeConfig } from '@kubernetes/client-node';
import type { ApiRequest } from '../../../operator/kube/connection.ts';
import { ApiConnection } from '../../../operator/kube/connection.ts';
import { silent } from '../../../src/std/logger.ts';
import { CERTIFICATE, KEY } from '../../support/certificate.ts';
import { VirtualClock } from '../../support/clock.ts';
import { until } from '../../support/inbox.ts';

const GET: ApiRequest = {
  target: { verb: 'get', resource: 'pods', key: 'a' },
  method: 'GET',
  path: '/pods',
  timeoutMs: 1000,
};

let server: Server;

afterEach(() => {
  server.close();
  server.closeAllConnections();
});

async function connectTo(listener: RequestListener) {
  const clock = new VirtualClock();
  const seen = { connections: 0, codes: [] as string[], warnings: [] as unknown[] };
  server = createServer({ key: KEY, cert: CERTIFICATE }, listener);
  server.on('connection', () => seen.connections++);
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
  const { connection, clock, seen, get } = await connectTo((_, response) => response.end('{}'));
  for (let count = 0; count < 3; count++) await get();
  expect(seen.connections).toBe(1);
  await (await connection.stream(GET)).cancel();
  expect(seen.connections).toBe(2);
  clock.advance(60_000);
  await get();
  expect(seen.connections).toBe(3);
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
  const { seen, get } = await connectTo((_, response) => response.setHeader('warning', warnings).end());
  await get();
  await get();
  expect(seen.warnings).toEqual(warnings.map((warning) => ({ warning })));
});
