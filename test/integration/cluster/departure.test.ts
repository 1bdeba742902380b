import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { Agent, request as httpRequest } from 'node:http';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { SendMessageRequest } from '@a2a-js/sdk';
import { A2AService } from '@a2a-js/sdk/server/grpc';
import { Metadata } from '@grpc/grpc-js';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { until } from '../../support/inbox.ts';
import { bodyOf } from '../../support/load/plain-calls.ts';
import { NatsServer } from '../../support/nats/server.ts';

const started = clusters();
let nats: NatsServer;
beforeAll(async () => {
  nats = await NatsServer.start();
});
afterAll(() => nats.remove());

test('a draining broker accepts tasks during its notice, until no other broker serves', async () => {
  const { brokers } = await started.start(nats, 2, { stop: { noticeMs: '10m' } });
  const [first, second] = brokers.map(({ embedded }) => `http://127.0.0.1:${embedded.httpPort}`);
  const publish = () => fetch(`${first}/v1/mailboxes/a/tasks`, { method: 'POST', body: 'x' });
  await bodyOf(202, `${first}/drain`, { method: 'POST' });
  await until(() => brokers[0]!.broker.owners.length === 0);
  const { status, headers } = await publish();
  expect([status, headers.get('connection')]).toEqual([202, 'close']);
  expect(await bodyOf(200, `${first}/drain`)).toContain('"draining"');

  await bodyOf(202, `${second}/drain`, { method: 'POST' });
  await until(async () => (await bodyOf(200, `${first}/drain`)).includes('"drained"'));
  expect((await publish()).status).toBe(503);
});

test('blocking calls that outlast the drain return their unfinished tasks', async () => {
  const { brokers } = await started.start(nats, 2, { stop: { deadlineMs: '1m' } });
  const leaving = brokers[0]!;
  const mailbox = `http://127.0.0.1:${leaving.embedded.httpPort}/v1/mailboxes/idle`;
  const channel = leaving.connect();
  using _channel = { [Symbol.dispose]: () => channel.close() };
  const { path, requestSerialize, responseDeserialize } = A2AService.sendMessage;
  const message = { messageId: randomUUID(), role: 'ROLE_USER', parts: [{ text: 'x' }] };
  const request = SendMessageRequest.fromJSON({ tenant: 'idle', message });
  const metadata = Metadata.fromHttp2Headers({ 'a2a-version': '1.0' });
  const a2a = new Promise((resolve) =>
    channel.makeUnaryRequest(path, requestSerialize, responseDeserialize, request, metadata, (error, value) =>
      resolve(error ?? value),
    ),
  );
  const http = fetch(`${mailbox}/tasks?wait=50s`, { method: 'POST', body: 'x' });
  await until(async () => (await bodyOf(200, `${mailbox}/demand`)).includes('2'));
  await leaving.stop();
  expect(await a2a).toMatchObject({ payload: { $case: 'task' } });
  expect((await http).status).toBe(202);
});

test('a stopping broker serves the next request on a connection that it has promised to keep alive', async () => {
  const { brokers } = await started.start(nats, 2, {
    stop: { deadlineMs: '1m', callsMs: '1m' },
    http: { idleTimeoutMs: '1m' },
  });
  const leaving = brokers[0]!;
  const mailbox = `http://127.0.0.1:${leaving.embedded.httpPort}/v1/mailboxes/idle`;
  const agent = new Agent({ keepAlive: true });
  const post = async (path) => {
    const [response] = await once(
      httpRequest(mailbox + path, { method: 'POST', agent }).end('x'),
      'response',
    );
    await text(response);
    return [response.statusCode, response.headers.connection];
  };
  const gate = Promise.withResolvers();
  let isRunning = false;
  await using worker = await connect({
    address: `127.0.0.1:${brokers[1]!.embedded.grpcPort}`,
    agent: 'worker',
    logger: false,
  });
  await worker.work('idle', () => {
    isRunning = true;
    return gate.promise;
  });
  const first = post('/tasks?wait=50s');
  await until(() => isRunning);
  const { broker } = leaving;
  const stopped = leaving.stop();
  await until(() => broker.phase === 'draining');
  gate.resolve('done');
  expect(await first).toEqual([200, 'keep-alive']);
  await sleep(2000);
  expect(await post('/tasks')).toEqual([202, 'close']);
  await stopped;
});
