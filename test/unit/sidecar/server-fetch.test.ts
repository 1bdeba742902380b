import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { failureOfCall } from '../../../src/sidecar/failures.ts';
import { serverFetch } from '../../../src/sidecar/server-fetch.ts';
import { closedPort } from '../../support/network/closed-port.ts';

/** Responds with the status in the path and the headers in the query, and echoes the method and the key. */
const server = createServer(({ url, method, headers }, response) => {
  const { pathname, searchParams } = new URL(url!, origin);
  response.writeHead(Number(pathname.slice(1)), Object.fromEntries(searchParams));
  response.end(`${method} ${String(headers['x-key'])}`);
});
let origin: string;

beforeAll(async () => {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
});

afterAll(() => void server.close());

const clock = { now: () => Date.UTC(2026, 0, 1) };
const post = (url: string) =>
  serverFetch(() => ({ 'X-Key': 'secret' }), clock)(url, { method: 'POST', body: '{}' });

test('a redirect within the origin keeps the method and the headers', async () => {
  expect(await (await post(`${origin}/307?location=/200`)).text()).toBe('POST secret');
});

test('a redirect to another origin is not followed', async () => {
  using other = await closedPort();
  await expect(post(`${origin}/307?location=http://${other.address}/200`)).rejects.toThrow('another origin');
});

test.each([
  ['/429?retry-after=7', true, { name: 'RetryLater', ms: 7_000 }],
  ['/503?retry-after=Thu, 01 Jan 2026 00:01:00 GMT', false, { name: 'RetryLater', ms: 60_000 }],
  ['/429?retry-after=86400', true, { name: 'RetryLater', ms: 300_000 }],
  ['/401', true, { name: 'RetryLater', ms: 10_000 }],
  ['/503', false, { name: 'RetryLater', ms: 1_000 }],
  ['/503', true, { name: 'Error' }],
])(
  'the response %s, with earlier contact %s, ends the delivery with %j',
  async (path, hadContact, expected) => {
    const error = await post(origin + path).catch((thrown: unknown) => thrown);
    expect(failureOfCall(error, hadContact)).toMatchObject(expected);
  },
);

test.each([
  ['/429', true, true],
  ['/429', false, false],
  ['/401', true, false],
  ['/503', true, false],
])('the response %s, with --hold-mailbox %s, holds the mailbox: %s', async (path, isSet, holdMailbox) => {
  const error = await post(origin + path).catch((thrown: unknown) => thrown);
  expect(failureOfCall(error, false, isSet)).toMatchObject({ name: 'RetryLater', holdMailbox });
});
