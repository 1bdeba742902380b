// @own-process because it sets a V8 flag
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { constants } from 'node:http2';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { status } from '@grpc/grpc-js';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import type { ServerCall } from '../../../../src/transport/grpc/call.ts';
import { EchoService, outcomeOf } from '../../../support/network/echo-service.ts';
import { grpcMessage } from '../../../support/network/http2.ts';
import { until } from '../../../support/inbox.ts';

const MESSAGE = Buffer.from('a');

let echo: EchoService;
beforeEach(async () => {
  echo = await EchoService.start();
});
afterEach(() => echo[Symbol.asyncDispose]());

test('a paused request delivers nothing, and after resuming delivers thousands of messages and its end in order', async () => {
  const received: string[] = [];
  let paused: ServerCall<Buffer, Buffer> | undefined;
  echo.handlers.stream = (call) => {
    paused = call;
    call.on('data', (message) => {
      if (received.push(message.toString()) === 1) call.pause();
    });
    call.on('end', () => {
      received.push('end');
      call.end();
    });
  };
  const sent = Array.from({ length: 5000 }, (_, index) => String(index % 10));
  const stream = echo.open('stream').end(Buffer.concat(sent.map((text) => grpcMessage(Buffer.from(text)))));
  await until(() => received.length > 0);
  await echo.roundTrip();
  expect(received).toEqual(['0']);
  paused!.resume();
  expect((await outcomeOf(stream)).status).toBe(status.OK);
  expect(received).toEqual([...sent, 'end']);
});

test('a handler may reuse the bytes of a message that it has written', async () => {
  echo.handlers.stream = (call) => {
    const bytes = Buffer.from('a');
    call.write(bytes);
    call.write(bytes.fill('b'));
    call.end();
  };
  const { body } = await outcomeOf(echo.open('stream').end());
  expect(body).toEqual(Buffer.concat([grpcMessage(Buffer.from('a')), grpcMessage(Buffer.from('b'))]));
});

test('write signals backpressure until the client has read the message', async () => {
  const seen: unknown[] = [];
  echo.handlers.stream = (call) => {
    const accepted = call.write(Buffer.alloc(1_000_000), () => {
      seen.push(call.writableLength);
      call.end();
    });
    seen.push(accepted, call.writableLength);
  };
  await outcomeOf(echo.open('stream').end());
  expect(seen).toEqual([false, 1, 0]);
});

test.each([0, 2])('a unary call with %d messages is INVALID_ARGUMENT', async (count) => {
  const body = Buffer.concat(Array.from({ length: count }, () => grpcMessage(MESSAGE)));
  expect((await outcomeOf(echo.open('unary').end(body))).status).toBe(status.INVALID_ARGUMENT);
});

test('a response that cannot be serialized fails its call with INTERNAL', async () => {
  echo.handlers.unary = (_call, respond) => void Promise.resolve().then(() => respond(null, null));
  expect((await echo.call(MESSAGE)).status).toBe(status.INTERNAL);
});

test('a listener that throws at the end of a request fails its call with INTERNAL', async () => {
  echo.handlers.stream = (call) => {
    call.on('end', () => {
      throw new Error('a bug');
    });
  };
  expect((await outcomeOf(echo.open('stream').end())).status).toBe(status.INTERNAL);
});

test('a status with a very long text reaches the client', async () => {
  echo.handlers.unary = (_call, respond) =>
    respond({ code: status.NOT_FOUND, details: `a${'😀'.repeat(100_000)}` });
  expect((await echo.call(MESSAGE)).status).toBe(status.NOT_FOUND);
});

test('a handler is notified of a cancellation, and may still respond', async () => {
  const events: string[] = [];
  echo.handlers.unary = (call, respond) => {
    call.start();
    call.on('close', () => events.push('close'));
    call.on('cancelled', () => {
      respond(null, MESSAGE);
      events.push(`cancelled: ${call.cancelled}`);
    });
  };
  const stream = echo.open('unary').end(grpcMessage(MESSAGE));
  await once(stream, 'response');
  stream.close(constants.NGHTTP2_CANCEL);
  await until(() => events.length === 2);
  expect(events).toEqual(['close', 'cancelled: true']);
});

test('a call whose deadline passes is cancelled with DEADLINE_EXCEEDED', async () => {
  let cancelled = false;
  echo.handlers.stream = (call) => void call.on('cancelled', () => (cancelled = true));
  const { status: code } = await outcomeOf(echo.open('stream', { 'grpc-timeout': '1m' }));
  expect(code).toBe(status.DEADLINE_EXCEEDED);
  await until(() => cancelled);
});

test('a closed stream does not keep its call in memory', async () => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc');
  const streams = [];
  const keep = ({ stream }) => streams.push(stream);
  let ended: WeakRef<object> | undefined;
  echo.handlers.stream = (call) => {
    ended = new WeakRef(call);
    call.end();
  };
  subscribe('http2.server.stream.created', keep);
  await outcomeOf(echo.open('stream').end()).finally(() => unsubscribe('http2.server.stream.created', keep));
  await until(() => streams[0].destroyed);
  await echo.roundTrip();
  collect();
  expect([streams.length, ended!.deref() === undefined]).toEqual([1, true]);
});
