import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import type { ClientHttp2Session, ClientHttp2Stream } from 'node:http2';
import { connect as connectHttp2 } from 'node:http2';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { create, toBinary } from '@bufbuild/protobuf';
import type { DescMethod } from '@bufbuild/protobuf';
import { status } from '@grpc/grpc-js';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from '@jest/globals';
import { Broker, PublishRequestSchema } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { ClientFrameSchema } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { pathOf } from '../../../src/wire/native/service.ts';
import { outcomeOf } from '../../support/network/echo-service.ts';
import { grpcMessage, RawConnection } from '../../support/network/http2.ts';
import { ServeProcess } from '../../support/brokers/serve.ts';

// Behind a proxy, all clients have one address, and often one connection.

const TOKEN = 'agent-0123456789abcdef0123456789abcdef';
const HELLO = grpcMessage(
  toBinary(ClientFrameSchema, create(ClientFrameSchema, { hello: { incarnation: 1 } })),
);

const dir = mkdtempSync(join(tmpdir(), 'agenthub-shared-'));
let broker: ServeProcess;
let shared: ClientHttp2Session;
let bystander: ClientHttp2Stream;

beforeAll(async () => {
  const flags = ['--data-log', 'memory', '--auth-tokens', TOKEN, '--grpc-max-connection-bytes', '16MiB'];
  broker = await ServeProcess.start(dir, [...flags, '--session-timeout-ms', '5m']);
});

afterAll(async () => {
  await broker.end('SIGTERM');
  rmSync(dir, { recursive: true, force: true });
});

beforeEach(async () => {
  shared = connectHttp2(`http://${broker.grpc}`, { maxSessionMemory: 1000 });
  bystander = open(Broker.method.connect);
  bystander.write(HELLO);
  await once(bystander, 'data');
});

/** The session of another client on the same connection has survived. */
afterEach(async () => {
  expect([shared.closed, bystander.closed]).toEqual([false, false]);
  expect((await outcomeOf(bystander.end())).status).toBe(status.OK);
  shared.destroy();
});

function open(method: DescMethod, headers: Record<string, string> = {}, client = shared): ClientHttp2Stream {
  const required = { ':method': 'POST', ':path': pathOf(method), 'content-type': 'application/grpc' };
  return client.request({ ...required, authorization: `Bearer ${TOKEN}`, ...headers }).on('error', () => {});
}

function publishRequest(payloadBytes: number): Uint8Array {
  const tasks = [{ to: 'clerk', payload: Buffer.alloc(payloadBytes) }];
  return toBinary(PublishRequestSchema, create(PublishRequestSchema, { tasks }));
}

async function statusesOf(streams: readonly ClientHttp2Stream[]): Promise<Set<number | undefined>> {
  const outcomes = await Promise.all(streams.map(outcomeOf));
  return new Set(outcomes.map((outcome) => outcome.status));
}

test('a stray HTTP/1.1 request does not keep clients with the same address from connecting', async () => {
  const stray = await RawConnection.open(Number(broker.grpc.split(':').at(-1)), { greet: false });
  await stray.write(Buffer.from('GET /healthz HTTP/1.1\r\nHost: broker\r\n\r\n'));
  await stray.closed;
  const clients = Array.from({ length: 30 }, () => connectHttp2(`http://${broker.grpc}`));
  const calls = clients.map((client) =>
    open(Broker.method.publish, {}, client).end(grpcMessage(publishRequest(1))),
  );
  expect(await statusesOf(calls)).toEqual(new Set([status.OK]));
  for (const client of clients) client.destroy();
});

test('thousands of sessions with a wrong token do not end the connection', async () => {
  for (let round = 0; round < 3; round++) {
    const calls = Array.from({ length: 800 }, () =>
      open(Broker.method.connect, { authorization: 'Bearer wrong' }),
    );
    for (const call of calls) call.write(HELLO);
    expect(await statusesOf(calls)).toEqual(new Set([status.UNAUTHENTICATED]));
  }
});

test('of many large publishes at once, those that fit are accepted and the others refused', async () => {
  const request = grpcMessage(publishRequest(3_900_000));
  const calls = Array.from({ length: 24 }, () => open(Broker.method.publish));
  const statuses = statusesOf(calls);
  // Node would send one request after the other. Holding back the last byte keeps them all in flight.
  await Promise.all(calls.map((call) => new Promise((sent) => call.write(request.subarray(0, -1), sent))));
  for (const call of calls) call.end(request.subarray(-1));
  expect(await statuses).toEqual(new Set([status.OK, status.RESOURCE_EXHAUSTED]));
});

test('a compressed publish is accepted, unless it inflates beyond the message limit', async () => {
  const publish = (payloadBytes: number): ClientHttp2Stream =>
    open(Broker.method.publish, { 'grpc-encoding': 'gzip' }).end(
      grpcMessage(gzipSync(publishRequest(payloadBytes)), { compressed: true }),
    );
  expect((await outcomeOf(publish(5000))).status).toBe(status.OK);
  expect((await outcomeOf(publish(9 * 2 ** 20))).status).toBe(status.RESOURCE_EXHAUSTED);
});
