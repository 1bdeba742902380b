import { once } from 'node:events';
import { connect } from 'node:http2';
import { afterEach, expect, test } from '@jest/globals';
import type { ServerCall } from '../../../src/transport/grpc/call.ts';
import type { Connection, ConnectionOptions } from '../../../src/grpc/connection.ts';
import type { Clock } from '../../../src/std/clock.ts';
import { CERTIFICATE } from '../../support/certificate.ts';
import { VirtualClock } from '../../support/clock.ts';
import { ECHO, EchoPort } from '../../support/echo-port.ts';
import {
  callHeaders,
  END_HEADERS,
  END_STREAM,
  frame,
  Frame,
  grpcMessage,
  headerBlock,
  RawConnection,
  settings,
  uint32,
} from '../../support/http2.ts';
import { until } from '../../support/inbox.ts';

let port: EchoPort;
/** After every test: nothing is held. */
afterEach(async () => {
  await port[Symbol.asyncDispose]();
  expect(port.held).toBe(0);
});

/** A client, and the server's side of its connection. */
async function connected(
  options: Partial<ConnectionOptions> = {},
  clock?: Clock,
): Promise<[client: RawConnection, server: Connection]> {
  port = await EchoPort.open({ maxConcurrentStreams: 2000, ...options }, clock && { clock });
  const client = await RawConnection.open(port.port);
  await until(() => [...port.connections].some(({ greeted }) => greeted));
  const [server] = port.connections;
  return [client, server!];
}

async function ask(client: RawConnection, stream: number, message = Buffer.alloc(1)): Promise<void> {
  await client.call(stream, ECHO.one.path);
  await client.write(frame(Frame.data, END_STREAM, stream, grpcMessage(message)));
}

test('a call that is opened while the connection closes is served', async () => {
  const [client, server] = await connected();
  server.close();
  // The client can't have read yet that it should not.
  void ask(client, 1);
  await until(() => client.frames.get(Frame.headers) === 2);
  // Some threads of a client may not know yet what others have read.
  await until(() => client.goaways.length > 0);
  void ask(client, 3);
  await until(() => client.frames.get(Frame.headers) === 4);
  expect(client.frames.has(Frame.reset)).toBe(false);
});

test('a connection that closes waits until its client has read everything', async () => {
  const clock = new VirtualClock();
  const options = { keepaliveMs: 30_000, keepaliveTimeoutMs: 10_000 };
  const [client, server] = await connected(options, clock);
  const size = 12 * 2 ** 20;
  port.handlers.one = (_call, respond) => respond(null, Buffer.alloc(size));
  await client.write(
    frame(Frame.settings, 0, 0, settings([[4, 2 ** 30]])),
    frame(Frame.window, 0, 0, uint32(2 ** 30)),
  );
  client.socket.pause();
  await ask(client, 1);
  await until(() => server.socket.writableLength > 0);
  server.close();
  for (let seconds = 0; seconds < 15; seconds++) {
    clock.advance(1000);
    server.check(clock.elapsed());
  }
  client.socket.resume();
  await until(() => client.socket.bytesRead > size);
});

test('programs that read slowly get everything, although the connection closes', async () => {
  port = await EchoPort.open({}, {}, true);
  const client = connect(`https://${port.address}`, {
    ca: CERTIFICATE,
    settings: { initialWindowSize: 10_000 },
  });
  const read = async (message: Buffer): Promise<number> => {
    const call = client.request({
      ':method': 'POST',
      ':path': ECHO.one.path,
      'content-type': 'application/grpc',
    });
    let bytes = 0;
    call.on('data', (part: Buffer) => {
      bytes += part.length;
      call.pause();
      setTimeout(() => call.resume(), 5);
    });
    call.end(grpcMessage(message));
    await once(call, 'close');
    return bytes;
  };
  const sizes = [9996, 9996, 9996];
  const all = Promise.all(sizes.map((size) => read(Buffer.alloc(size))));
  while (port.connections.size === 0) await new Promise(setImmediate);
  for (const connection of port.connections) connection.close();
  expect(await all).toEqual(sizes.map((size) => size + 5));
  await port.empty();
});

const LARGE = frame(Frame.settings, 0, 0, settings([[4, 2 ** 30]]));
const LARGEST = frame(Frame.window, 0, 0, uint32(2 ** 30));

test('what a client does not read is counted, however large its windows', async () => {
  const [client, server] = await connected();
  port.handlers.one = (_call, respond) => respond(null, Buffer.alloc(2 ** 20));
  await client.write(LARGE, LARGEST);
  client.socket.pause();
  for (let call = 0; call < 40; call++) void ask(client, 2 * call + 1);
  await until(() => server.socket.writableLength > 0);
  expect(server.socket.writableLength).toBeLessThan(4 * 2 ** 20);
  expect(port.held).toBeGreaterThan(30 * 2 ** 20);
  client.socket.resume();
  await until(() => client.frames.get(Frame.headers) === 80);
  client.destroy();
});

test('answers that nobody takes cost nothing, however often the client widens the window of the connection', async () => {
  const [client] = await connected();
  // Nothing fits into the streams.
  await client.write(frame(Frame.settings, 0, 0, settings([[4, 0]])));
  const calls = 1000;
  for (let call = 0; call < calls; call++) void ask(client, 2 * call + 1);
  await until(() => client.frames.get(Frame.headers) === calls);
  // A call that has nothing to do with them would have to wait for minutes.
  for (let round = 0; round < 100; round++)
    await client.write(
      Buffer.concat(Array.from({ length: 1000 }, () => frame(Frame.window, 0, 0, uint32(1)))),
    );
  void client.write(frame(Frame.ping, 0, 0, Buffer.alloc(8)));
  await until(() => client.frames.has(Frame.ping));
  client.destroy();
});

test('everything that a client makes the server keep is counted', async () => {
  const [client] = await connected();
  const held = async (atLeast: number, ...frames: readonly Buffer[]): Promise<void> => {
    const before = port.held;
    await client.write(...frames);
    await until(() => port.held >= before + atLeast);
  };
  port.handlers.each = (call) => call.pause();
  const block = headerBlock(callHeaders(ECHO.each.path, [['x-large', 'y'.repeat(15_000)]]));
  await held(15_000, frame(Frame.headers, END_HEADERS, 1, block));
  await held(10_000, frame(Frame.data, 0, 1, Buffer.alloc(10_000)));
  await held(15_000, frame(Frame.headers, 0, 3, block));
  await held(15_000, frame(Frame.continuation, 0, 3, block).subarray(0, -1));
  client.destroy();
});

test('headers that are too large are the end of their call only', async () => {
  const [client] = await connected();
  const block = headerBlock(callHeaders(ECHO.one.path, [['x-large', 'y'.repeat(100_000)]]));
  await client.write(frame(Frame.headers, END_STREAM, 1, block.subarray(0, 16_384)));
  for (let at = 16_384; at < block.length; at += 16_384) {
    const flags = at + 16_384 < block.length ? 0 : END_HEADERS;
    await client.write(frame(Frame.continuation, flags, 1, block.subarray(at, at + 16_384)));
  }
  await ask(client, 3);
  await until(() => client.frames.get(Frame.headers) === 2);
  expect(client.frames.get(Frame.reset)).toBe(1);
  client.destroy();
});

test('a window that is set again and again is set once', async () => {
  const [client] = await connected();
  const calls = 1000;
  for (let call = 0; call < calls; call++) void client.call(2 * call + 1, ECHO.each.path);
  const windows = Array.from({ length: 2700 }, (_, index) => [4, index] as const);
  // Setting each of them in each stream would take minutes.
  for (let round = 0; round < 3000; round++)
    await client.write(frame(Frame.settings, 0, 0, settings(windows)));
  await ask(client, 2 * calls + 1);
  await until(() => client.frames.get(Frame.data) === 1);
  client.destroy();
});

test('a request that comes byte by byte, and has to wait, is kept in one piece', async () => {
  const [client] = await connected();
  let call: ServerCall<Buffer, Buffer> | undefined;
  let read = 0;
  port.handlers.each = (each) => {
    each.pause();
    each.on('data', () => read++);
    call = each;
  };
  await client.call(1, ECHO.each.path);
  const messages = 50_000;
  const body = Buffer.concat(Array.from({ length: messages }, () => grpcMessage(Buffer.alloc(0))));
  await client.write(Buffer.concat(Array.from(body, (byte) => frame(Frame.data, 0, 1, Buffer.of(byte)))));
  await until(() => port.held > body.length + 4096);
  // To take 250,000 pieces from their list, one by one, would keep everybody waiting for ten seconds.
  expect(port.held).toBeLessThan(body.length + 10_000);
  call?.resume();
  expect(read).toBe(messages);
  client.destroy();
});

test('large answers come side by side, so that none has to wait for all others', async () => {
  port = await EchoPort.open();
  const size = 2 ** 20;
  port.handlers.one = (_call, respond) => respond(null, Buffer.alloc(size));
  const client = connect(`http://${port.address}`, { settings: { initialWindowSize: 2 ** 30 } });
  await once(client, 'connect');
  client.setLocalWindowSize(2 ** 30);
  await new Promise((answered) => client.ping(answered));
  const read = Array.from({ length: 10 }, () => 0);
  let all = 0;
  /** How much of each answer had come, at least, when half of them all had. */
  let least: number | undefined;
  const calls = read.map((_, index) => {
    const path = ECHO.one.path;
    const call = client.request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc' });
    call.on('data', (part: Buffer) => {
      read[index]! += part.length;
      all += part.length;
      if (all > (read.length * size) / 2) least ??= Math.min(...read);
    });
    call.end(grpcMessage(Buffer.alloc(1)));
    return once(call, 'end');
  });
  await Promise.all(calls);
  expect(least).toBeGreaterThan(size / 4);
  client.destroy();
});
