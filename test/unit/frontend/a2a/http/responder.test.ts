import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer, get } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, expect, test } from '@jest/globals';
import { Responder } from '../../../../../src/frontend/a2a/http/responder.ts';
import { RestBinding } from '../../../../../src/frontend/a2a/http/rest.ts';
import { targetOf } from '../../../../../src/frontend/a2a/http/target.ts';
import { HubError } from '../../../../../src/std/errors.ts';
import { BufferBudget } from '../../../../../src/transport/http/api/buffer-budget.ts';
import { ExchangeSignals } from '../../../../../src/transport/http/api/exchange.ts';
import { peerOf } from '../../../../../src/transport/http/peer.ts';
import { VirtualClock } from '../../../../support/clock.ts';
import { replyOf } from '../../../../support/clients/http-api.ts';
import { until } from '../../../../support/inbox.ts';

const MIB = 2 ** 20;
const server = createServer();

afterEach(() => {
  server.closeAllConnections();
  server.close();
});

/** A responder for a real request, with a budget of 1 MiB. */
async function open() {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const sent = get({ host: '127.0.0.1', port: (server.address() as AddressInfo).port, agent: false });
  sent.on('error', () => {});
  const received = new Promise<IncomingMessage>((resolve) => sent.once('response', resolve));
  const [request, response] = (await once(server, 'request')) as [IncomingMessage, ServerResponse];
  const signal = new ExchangeSignals().open(response);
  const exchange = {
    request,
    response,
    signal,
    peer: peerOf(request.socket, true),
    servesAdministration: true,
  };
  const budget = new BufferBudget(MIB);
  const responder = new Responder(
    exchange,
    new RestBinding(exchange, targetOf(request)),
    budget.reserve(signal),
  );
  return { responder, response, received, other: budget.reserve(signal), clock: new VirtualClock() };
}

test('a silent stream begins with comments, and a later failure is its last event', async () => {
  const { responder, received, clock } = await open();
  const first = Promise.withResolvers<object>();
  const sending = responder.events(
    (async function* () {
      yield await first.promise;
    })(),
    clock,
  );
  clock.advance(4000);
  const reply = replyOf(await received);
  first.reject(new HubError('unavailable', 'gone'));
  await sending.catch((error: HubError) => responder.failure(error));
  clock.advance(60_000);
  expect(await reply).toMatchObject({
    status: 200,
    headers: { 'content-type': 'text/event-stream' },
    text: expect.stringMatching(/^: keep-alive\n\nevent: error\ndata: \{"error":\{"code":503,.*\n\n$/),
  });
});

test('the next event is read only when the client has taken the previous one, which counts towards the budget', async () => {
  const { responder, response, received, other, clock } = await open();
  let read = 0;
  async function* events() {
    // Each event is more than the socket buffers hold.
    while (read++ < 2) yield 'a'.repeat(16 * MIB);
  }
  const sending = responder.events(events(), clock);
  const paused = await received;
  await until(() => response.writableNeedDrain);
  expect(read).toBe(1);
  expect(() => other.resize(MIB)).toThrow('http.apiMaxBufferBytes');
  paused.resume();
  await sending;
  expect(() => other.resize(MIB)).not.toThrow();
});

test('a result that exceeds the budget is refused with the id of its task', async () => {
  const { responder, other } = await open();
  other.resize(MIB);
  const task = { id: 'task-7', status: {}, metadata: { text: 'a'.repeat(MIB) } };
  expect(() => responder.result({ task })).toThrow(/http\.apiMaxBufferBytes.*task-7/);
});
