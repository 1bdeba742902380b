import { once } from 'node:events';
import type { ClientHttp2Session, ClientHttp2Stream } from 'node:http2';
import { connect } from 'node:http2';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import type { ServerCall } from '../../../../src/transport/grpc/call.ts';
import { ECHO, EchoPort } from '../../../support/echo-port.ts';
import { grpcMessage } from '../../../support/http2.ts';
import { until } from '../../../support/inbox.ts';

let port: EchoPort;
let client: ClientHttp2Session;
beforeEach(async () => {
  port = await EchoPort.open({}, { requestTimeoutMs: 60_000 });
  client = connect(`http://${port.address}`);
});
/** After every test: nothing is held. */
afterEach(async () => {
  client.destroy();
  await port.empty();
  expect(port.held).toBe(0);
  await port[Symbol.asyncDispose]();
});

function request(method: keyof typeof ECHO): ClientHttp2Stream {
  return client.request({
    ':method': 'POST',
    ':path': ECHO[method].path,
    'content-type': 'application/grpc',
  });
}

async function statusOf(stream: ClientHttp2Stream): Promise<unknown> {
  let status: unknown;
  stream.on('response', (headers) => (status ??= headers['grpc-status']));
  stream.on('trailers', (trailers) => (status ??= trailers['grpc-status']));
  stream.resume();
  await once(stream, 'close');
  return status;
}

test('a request that turns out to be invalid when it is read again leaves nothing behind', async () => {
  let call: { resume(): void } | undefined;
  port.handlers.each = (each) => {
    each.pause();
    call = each;
  };
  const stream = request('each');
  stream.write(grpcMessage(Buffer.from('a'), { compressed: true }));
  await until(() => port.held > 4096);
  const before = port.held;
  stream.write(grpcMessage(Buffer.from('b')));
  await until(() => port.held > before);
  call?.resume();
  expect(await statusOf(stream)).toBe('3');
});

test('a request that is held back for a moment ends after its last message', async () => {
  const read: string[] = [];
  port.handlers.each = (call) => {
    call.pause();
    call.on('data', (message) => {
      read.push(message.toString());
      call.pause();
      call.resume();
    });
    call.on('end', () => {
      read.push('end');
      call.end();
    });
    setTimeout(() => call.resume(), 50);
  };
  const stream = request('each');
  stream.end(Buffer.concat(['a', 'b', 'c'].map((each) => grpcMessage(Buffer.from(each)))));
  expect(await statusOf(stream)).toBe('0');
  expect(read).toEqual(['a', 'b', 'c', 'end']);
});

test('an answer that can not be written is the end of its call only', async () => {
  port.handlers.one = (_call, respond) => void Promise.resolve().then(() => respond(null, null));
  const stream = request('one');
  stream.end(grpcMessage(Buffer.from('a')));
  expect(await statusOf(stream)).toBe('13');
});

test('a handler may answer although its client has gone', async () => {
  let cancelled = false;
  port.handlers.one = (call, respond) =>
    void call.on('cancelled', () => {
      cancelled = true;
      respond(null, Buffer.from('too late'));
    });
  const stream = request('one');
  stream.end(grpcMessage(Buffer.from('a')));
  await until(() => port.held > 4096);
  stream.close(8);
  await until(() => cancelled);
});

test('an error with a long text reaches the client, and harms no other call', async () => {
  port.handlers.one = (_call, respond) => respond({ code: 5, details: 'é'.repeat(100_000) });
  const stream = request('one');
  stream.end(grpcMessage(Buffer.from('a')));
  expect(await statusOf(stream)).toBe('5');
});

test('when a handler throws at the end of a request, the call fails', async () => {
  port.handlers.each = (call) => {
    call.on('end', () => {
      throw new Error('a fault');
    });
  };
  const stream = request('each');
  stream.end();
  expect(await statusOf(stream)).toBe('13');
});

test('who begins to handle a call later can see that it was refused meanwhile', async () => {
  const calls: ServerCall<Buffer, Buffer>[] = [];
  port.handlers.each = (call) => void calls.push(call);
  const stream = request('each');
  await until(() => calls.length > 0);
  calls[0]!.check(Infinity);
  expect(await statusOf(stream)).toBe('8');
  expect(calls[0]!.cancelled).toBe(true);
});
