import { once } from 'node:events';
import { get } from 'node:http';
import type { IncomingMessage, OutgoingHttpHeaders } from 'node:http';
import { connect as connectHttp2 } from 'node:http2';
import type { IncomingHttpHeaders } from 'node:http2';
import { connect } from 'node:net';
import { expect, test } from '@jest/globals';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { pathOf } from '../../../src/wire/native/service.ts';
import { sharedBroker } from '../../support/brokers/broker.ts';

const LOCAL = '127.0.0.1';
const ISTIO = '127.0.0.6';
const PROXIED = [
  { 'x-forwarded-proto': 'http' },
  { 'x-forwarded-client-cert': 'URI=spiffe://cluster.local/ns/a/sa/b' },
  { 'x-envoy-attempt-count': '1' },
  { 'l5d-client-id': 'b.a.serviceaccount.identity.linkerd.cluster.local' },
  { 'l5d-dst-canonical': 'hub.a.svc.cluster.local:50051' },
  { 'x-real-ip': '192.0.2.7' },
  { via: '1.1 Caddy' },
];

const hub = sharedBroker();

/** The HTTP status of a request that only administrators may make. */
async function httpStatus(localAddress: string, headers: OutgoingHttpHeaders = {}): Promise<unknown> {
  const port = hub.broker.embedded.httpPort;
  const request = get({ host: LOCAL, port, path: '/drain', localAddress, headers, agent: false });
  const [response] = (await once(request, 'response')) as [IncomingMessage];
  return response.resume().statusCode;
}

/** The gRPC status of a call that only administrators may make. */
async function grpcStatus(localAddress: string, headers: OutgoingHttpHeaders = {}): Promise<number> {
  const port = hub.broker.embedded.grpcPort;
  const session = connectHttp2(`http://${LOCAL}:${port}`, {
    createConnection: () => connect({ host: LOCAL, port, localAddress }),
  });
  const call = session.request({
    ':method': 'POST',
    ':path': pathOf(Admin.method.stats),
    'content-type': 'application/grpc',
    ...headers,
  });
  let status: unknown;
  for (const event of ['response', 'trailers'])
    call.on(event, (fields: IncomingHttpHeaders) => (status ??= fields['grpc-status']));
  await once(call.end(Buffer.alloc(5)).resume(), 'close');
  session.close();
  return Number(status);
}

test('a caller from 127.0.0.1 is an administrator, also with a request id', async () => {
  const headers = { 'x-request-id': 'a1' };
  expect([await httpStatus(LOCAL, headers), await grpcStatus(LOCAL, headers)]).toEqual([200, 0]);
});

test("a caller from the address of Istio's sidecar is unauthenticated on both ports", async () => {
  expect([await httpStatus(ISTIO), await grpcStatus(ISTIO)]).toEqual([401, 16]);
});

test.each(PROXIED)('a caller from 127.0.0.1 with the proxy header %j is unauthenticated', async (headers) => {
  expect([await httpStatus(LOCAL, headers), await grpcStatus(LOCAL, headers)]).toEqual([401, 16]);
});
