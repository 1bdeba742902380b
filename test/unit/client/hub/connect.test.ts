// @own-process for its top-level await
import { once } from 'node:events';
import { createServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { createServer as createTcpServer } from 'node:net';
import { afterAll, describe, expect, test } from '@jest/globals';
import type { ConnectOptions } from '../../../../src/client/hub/connect.ts';
import { addressFromEnv, connect } from '../../../../src/client/hub/connect.ts';
import { withEnvironment } from '../../../../src/client/connection/environment.ts';
import { checkNodeVersion } from '../../../../src/client/connection/node-version.ts';
import { unreachable } from '../../../../src/client/connection/unreachable.ts';
import { HubError } from '../../../../src/std/errors.ts';

// For calls that must fail before they dial: if one dials after all, it reaches only this server.
const server = createTcpServer((socket) => socket.destroy());
await once(server.listen(0, '127.0.0.1'), 'listening');
const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
afterAll(() => void server.close());

describe('addressFromEnv', () => {
  test.each([
    [{}, 'localhost:50051'],
    [{ AGENTHUB_BROKER_ADDR: 'hub.example' }, 'hub.example:50051'],
    [{ AGENTHUB_BROKER_PORT: '6000' }, 'localhost:6000'],
    [{ AGENTHUB_BROKER_ADDR: 'hub.example', AGENTHUB_BROKER_PORT: '6000' }, 'hub.example:6000'],
    [{ AGENTHUB_BROKER_ADDR: 'hub.example:7000' }, 'hub.example:7000'],
    [{ AGENTHUB_BROKER_ADDR: '::1' }, '[::1]:50051'],
    [{ AGENTHUB_BROKER_ADDR: '::1', AGENTHUB_BROKER_PORT: '6000' }, '[::1]:6000'],
    [{ AGENTHUB_BROKER_ADDR: '[::1]:7000' }, '[::1]:7000'],
    [{ AGENTHUB_BROKER_ADDR: '', AGENTHUB_BROKER_PORT: '' }, 'localhost:50051'],
  ])('the environment %j gives the address %s', (env, expected) => {
    expect(addressFromEnv(env)).toBe(expected);
  });

  test('an invalid port variable is refused', () => {
    expect(() => addressFromEnv({ AGENTHUB_BROKER_PORT: ':50051x' })).toThrow(
      expect.objectContaining({ code: 'invalid', field: 'AGENTHUB_BROKER_PORT' }),
    );
  });
});

test.each(['', 'http://', 'HTTPS://'])(
  'connect refuses an empty address and a URL of another protocol: %j',
  async (scheme) => {
    await expect(connect({ address: scheme && scheme + address })).rejects.toMatchObject({
      code: 'invalid',
      field: 'address',
    });
  },
);

test('connect refuses an old Node before it dials', async () => {
  const { node } = process.versions;
  Object.defineProperty(process.versions, 'node', { value: '20.19.0' });
  const connected = connect({ address, connectTimeoutMs: 0 });
  Object.defineProperty(process.versions, 'node', { value: node });
  await expect(connected).rejects.toMatchObject({
    code: 'precondition',
    message: 'AgentHub needs Node 22.16 or a later 22, or Node 24 or newer, and this is 20.19.0',
  });
});

test.each(['22.16.0', '22.100.0', '24.0.0', '100.0.0'])('Node %s is accepted', (version) => {
  expect(() => checkNodeVersion(version)).not.toThrow();
});

test.each(['20.19.0', '22.2.0', '22.15.1', '23.11.0'])('Node %s is refused', (version) => {
  expect(() => checkNodeVersion(version)).toThrow(`this is ${version}`);
});

test('connect refuses a bare address instead of using the default one', async () => {
  await expect(connect(address as ConnectOptions)).rejects.toMatchObject({
    code: 'invalid',
    message: expect.stringContaining('connect({ address:'),
  });
});

test.each(['::1', '[::1]'])('an IPv6 address without a port gets the default port: %s', (host) => {
  expect(withEnvironment({ address: host }, {}).targets).toEqual(['[::1]:50051']);
});

test.each(['connectTimeoutMs', 'publishTimeoutMs'])(
  'connect refuses NaN as %s, which would never time out',
  async (field) => {
    await expect(connect({ address, [field]: NaN })).rejects.toMatchObject({
      code: 'invalid',
      field,
    });
  },
);

test('unreadable certificates make connect reject', async () => {
  const tls = () => {
    throw new Error('no such file');
  };
  await expect(connect({ address, tls })).rejects.toMatchObject({
    code: 'invalid',
    message: `can't dial ${address}: no such file`,
  });
});

test.each([
  ['a token', 'secret\ntext', `can't dial ${address}: the token contains invalid characters`],
  ['a function', () => 'secret\ntext', "can't get the token: the token contains invalid characters"],
])('an invalid token makes connect reject without showing the token: %s', async (_what, token, message) => {
  await expect(connect({ address, token, connectTimeoutMs: 0 })).rejects.toMatchObject({
    message,
  });
});

test.each<readonly string[]>([
  [
    'No connection established. Last error: Error: connect ECONNREFUSED 127.0.0.1:1. Resolution note: ',
    'connection refused; `agenthub serve` starts one',
  ],
  [
    'No connection established. Last error: Error: read ECONNRESET. Resolution note: ',
    'the connection was reset; the broker may have crashed, or refused the client certificate',
  ],
  ['Name resolution failed for target dns:nosuch.invalid:1', 'DNS lookup failed'],
  [
    'No connection established. Last error: Protocol error (2026-12-18T15:34:43.318Z). Resolution note: ',
    'the gRPC handshake failed; the server may require TLS, not trust the client certificate, or be the HTTP port',
  ],
  [
    'No connection established. Last error: Error: certificate has expired. Resolution note: ',
    'certificate has expired',
  ],
  ...[
    'self-signed certificate',
    'self-signed certificate in certificate chain',
    'unable to get local issuer certificate',
    // With NODE_TLS_REJECT_UNAUTHORIZED=0, which does not help.
    'SELF_SIGNED_CERT_IN_CHAIN',
    'unable to verify the first certificate; if the root CA is installed locally, try running Node.js with --use-system-ca',
  ].map((details) => [
    `No connection established. Last error: Error: ${details}. Resolution note: `,
    'its certificate is signed by an untrusted CA; pass that CA with --ca-file, or tls.ca in the SDK',
  ]),
  [
    'No connection established. Last error: 40C:error:0A00045C:SSL routines:ssl3_read_bytes:tlsv13 alert certificate required:../rec_layer_s3.c:918:SSL alert number 116\n',
    'it requires a client certificate; pass one with --cert-file and --key-file, or tls.cert and tls.key in the SDK',
  ],
  [
    'Deadline exceeded after 30.008s,name resolution: 0.023s,Waiting for LB pick',
    'the connection timed out; the broker may be stopped or overloaded',
  ],
  ['it went away', 'it went away; is a broker running at that address? `agenthub serve` starts one'],
])('a connection error is explained in plain words: %s', (details = '', expected) => {
  const error = unreachable('hub:1', new HubError('unavailable', details));
  expect(error).toMatchObject({ code: 'unavailable', message: `no broker at hub:1: ${expected}` });
});

test('connect explains an unusable certificate or key', async () => {
  const tls = { ca: 'no PEM', cert: 'nor this', key: 'nor that' };
  await expect(connect({ address, tls })).rejects.toMatchObject({
    code: 'invalid',
    message: expect.stringContaining('check that all are PEM, and that the key matches the certificate'),
  });
});

test('a broker that refuses sessions temporarily is not reported as missing, and its retry details are kept', () => {
  const draining = 'this broker is draining; connect to another one, or later';
  expect(unreachable('hub:1', new HubError('unavailable', draining, { retryAfterMs: 500 }))).toMatchObject({
    code: 'unavailable',
    message: 'the broker at hub:1 is draining; connect to another one, or later',
    retryAfterMs: 500,
  });
  const full = { limit: 'namespaces.sessions', retryAfterMs: 1000 };
  const message = 'the namespace acme has 3 sessions already (namespaces.sessions)';
  expect(unreachable('hub:1', new HubError('exhausted', message, full))).toMatchObject({
    code: 'exhausted',
    message,
    ...full,
  });
});

test.each([401, 403, 404])(
  'an HTTP error from a proxy is not a permanent refusal: HTTP %i',
  async (status) => {
    const proxy = createServer((_request, response) => void response.writeHead(status).end());
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    const proxyAddress = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
    await expect(connect({ address: proxyAddress, connectTimeoutMs: 0 })).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.stringContaining(`no broker at ${proxyAddress}: a proxy has answered`),
    });
    proxy.close();
  },
);
