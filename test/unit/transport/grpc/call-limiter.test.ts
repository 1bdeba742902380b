import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import type { ClientHttp2Stream } from 'node:http2';
import { constants } from 'node:http2';
import { deflateSync, gzipSync } from 'node:zlib';
import { status } from '@grpc/grpc-js';
import { describe, expect, test } from '@jest/globals';
import { VirtualClock } from '../../../support/clock.ts';
import { EchoService, outcomeOf } from '../../../support/network/echo-service.ts';
import { grpcMessage } from '../../../support/network/http2.ts';
import { until } from '../../../support/inbox.ts';

const MIB = 2 ** 20;
const SMALL = Buffer.from('small');
const LARGE = grpcMessage(Buffer.alloc(900_000));
const GZIP = { 'grpc-encoding': 'gzip' };

/** Sends a message on a stream, and waits for its echo. */
async function expectEcho(stream: ClientHttp2Stream): Promise<void> {
  stream.write(grpcMessage(SMALL));
  expect(await once(stream, 'data')).toEqual([grpcMessage(SMALL)]);
}

/** Sends all but the last byte of a large request. */
async function sendIncomplete(stream: ClientHttp2Stream): Promise<ClientHttp2Stream> {
  await new Promise((resolve) => stream.write(LARGE.subarray(0, -1), resolve));
  return stream;
}

describe('memory', () => {
  test('large requests beyond the budget of a connection are refused, newest first, and its other calls go on', async () => {
    await using echo = await EchoService.start({ maxConnectionBytes: 2 * MIB });
    const bystander = echo.open('stream');
    await expectEcho(bystander);
    echo.handlers.unary = (_call, respond) => respond(null, SMALL);
    const streams = [echo.open('unary'), echo.open('unary'), echo.open('unary')];
    const [oldest, , newest] = streams.map(outcomeOf);
    // The newest call sends first, so the oldest is the one that exceeds the budget.
    for (const stream of streams.toReversed()) await sendIncomplete(stream);
    streams[0]!.end(LARGE.subarray(-1));
    expect((await oldest!).status).toBe(status.OK);
    expect(await newest).toMatchObject({
      status: status.RESOURCE_EXHAUSTED,
      limit: 'grpc.maxConnectionBytes',
    });
    await expectEcho(bystander);
    expect((await outcomeOf(echo.open('unary').end(LARGE))).status).toBe(status.OK);
  });

  test('when the budget of the port is full, a call of the fullest connection is refused', async () => {
    await using echo = await EchoService.start({ maxBufferBytes: 2 * MIB });
    echo.handlers.unary = (_call, respond) => respond(null, SMALL);
    const greedy = echo.connect();
    await sendIncomplete(echo.open('unary', {}, greedy));
    const newest = outcomeOf(await sendIncomplete(echo.open('unary', {}, greedy)));
    expect((await outcomeOf(echo.open('unary').end(LARGE))).status).toBe(status.OK);
    expect(await newest).toMatchObject({ status: status.RESOURCE_EXHAUSTED, limit: 'grpc.maxBufferBytes' });
    greedy.destroy();
  });

  test('the calls of one token count together, on however many connections they are', async () => {
    await using echo = await EchoService.start({ maxBufferBytes: 2 * MIB });
    echo.handlers.unary = (_call, respond) => respond(null, SMALL);
    const connections = [echo.connect(), echo.connect(), echo.connect()];
    const streams = connections.map((connection) =>
      echo.open('unary', { authorization: 'Bearer greedy' }, connection),
    );
    const refused = Promise.any(streams.map(outcomeOf));
    for (const stream of streams)
      await new Promise((resolve) => stream.write(LARGE.subarray(0, 500_000), resolve));
    expect((await outcomeOf(echo.open('unary').end(LARGE))).status).toBe(status.OK);
    expect(await refused).toMatchObject({ limit: 'grpc.maxBufferBytes' });
    for (const connection of connections) connection.destroy();
  });

  test('a request that is being executed is not refused to make room', async () => {
    await using echo = await EchoService.start({ maxConnectionBytes: MIB });
    let finish: (() => void) | undefined;
    echo.handlers.unary = (_call, respond) => (finish = () => respond(null, SMALL));
    const older = echo.open('unary');
    const executing = outcomeOf(echo.open('unary').end(LARGE));
    await until(() => finish !== undefined);
    expect((await outcomeOf(older.end(LARGE))).status).toBe(status.RESOURCE_EXHAUSTED);
    finish!();
    expect((await executing).status).toBe(status.OK);
  });

  test('a request that has been executed is not reset while its response is sent', async () => {
    await using echo = await EchoService.start({ maxConnectionBytes: MIB });
    const responders: (() => void)[] = [];
    echo.handlers.unary = (_call, respond) => void responders.push(() => respond(null, SMALL));
    const executing = outcomeOf(echo.open('unary').end(LARGE));
    await until(() => responders.length === 1);
    // This response alone fits the budget, but not together with the executed request.
    echo.handlers.stream = (call) => {
      responders[0]!();
      call.write(Buffer.alloc(500_000));
      call.end();
    };
    await outcomeOf(echo.open('stream').end());
    expect((await executing).status).toBe(status.OK);
    expect(echo.limitsHit).toEqual([]);
  });

  test('new calls are refused before an established stream on the same connection', async () => {
    await using echo = await EchoService.start({ maxConnectionBytes: MIB });
    const session = echo.open('stream');
    await expectEcho(session);
    await sendIncomplete(session);
    await echo.roundTrip();
    const streams = Array.from({ length: 20 }, () => echo.open('stream'));
    const refused = outcomeOf(streams.at(-1)!);
    await until(() => echo.limitsHit.length > 0);
    await echo.roundTrip();
    expect(session.closed).toBe(false);
    expect((await refused).limit).toBe('grpc.maxConnectionBytes');
  });

  test('calls that send nothing count against the budget', async () => {
    await using echo = await EchoService.start({ maxConnectionBytes: MIB });
    const streams = Array.from({ length: 50 }, () => echo.open('stream'));
    expect((await outcomeOf(streams.at(-1)!)).limit).toBe('grpc.maxConnectionBytes');
    await expectEcho(streams[0]!);
  });

  test('a stream may carry more than the budget over time', async () => {
    await using echo = await EchoService.start({ maxConnectionBytes: 2 * MIB });
    echo.handlers.stream = (call) => void call.on('end', () => call.end());
    const stream = echo.open('stream').end(Buffer.concat([LARGE, LARGE, LARGE, LARGE]));
    expect((await outcomeOf(stream)).status).toBe(status.OK);
  });

  test('a stream whose unread responses exceed the budget is reset', async () => {
    await using echo = await EchoService.start({ maxConnectionBytes: 2 * MIB });
    const stream = echo.open('stream').end(Buffer.concat([LARGE, LARGE, LARGE, LARGE]));
    await until(() => stream.closed);
    expect(stream.rstCode).toBe(constants.NGHTTP2_ENHANCE_YOUR_CALM);
    expect(echo.limitsHit).toEqual(['grpc.maxConnectionBytes']);
  });
});

describe('compression', () => {
  test.each([
    ['gzip', gzipSync],
    ['deflate', deflateSync],
  ])('%s is accepted up to the message limit after decompression', async (encoding, compress) => {
    await using echo = await EchoService.start({ maxMessageBytes: MIB });
    const headers = { 'grpc-encoding': encoding };
    const { body } = await echo.call(compress(Buffer.alloc(MIB)), headers);
    expect(body.equals(grpcMessage(Buffer.alloc(MIB)))).toBe(true);
    expect((await echo.call(compress(Buffer.alloc(MIB + 1)), headers)).status).toBe(
      status.RESOURCE_EXHAUSTED,
    );
  });

  test('a burst of compressed calls waits instead of being refused', async () => {
    await using echo = await EchoService.start({ maxMessageBytes: MIB, maxConnectionBytes: 8 * MIB });
    const message = gzipSync(randomBytes(2000));
    const outcomes = await Promise.all(Array.from({ length: 50 }, () => echo.call(message, GZIP)));
    expect(new Set(outcomes.map((outcome) => outcome.status))).toEqual(new Set([status.OK]));
  });

  test('established compressed streams can all send at once', async () => {
    await using echo = await EchoService.start({ maxMessageBytes: MIB, maxConnectionBytes: 4 * MIB });
    const streams = Array.from({ length: 12 }, () => echo.open('stream', GZIP));
    for (const stream of streams) await expectEcho(stream);
    const message = grpcMessage(gzipSync(randomBytes(10_000)), { compressed: true });
    const outcomes = await Promise.all(streams.map((stream) => outcomeOf(stream.end(message))));
    expect(outcomes.map((outcome) => outcome.status)).toEqual(streams.map(() => status.OK));
  });

  test('stalled compressed requests do not block the other compressed calls of their connection', async () => {
    const clock = new VirtualClock();
    await using echo = await EchoService.start(
      { maxMessageBytes: MIB, maxConnectionBytes: 2 * MIB },
      { clock },
    );
    echo.open('unary', GZIP).write(Buffer.of(1));
    const waiting = echo.call(gzipSync(SMALL), GZIP);
    await echo.roundTrip();
    clock.advance(3000);
    expect(await waiting).toMatchObject({ status: status.OK });
  });

  test('a compressed request is charged for the size to which it could inflate', async () => {
    await using echo = await EchoService.start({ maxMessageBytes: 2 * MIB, maxBufferBytes: MIB });
    expect((await echo.call(gzipSync(Buffer.alloc(2 * MIB)), GZIP)).limit).toBe('grpc.maxBufferBytes');
  });
});

test('a header with a character that gRPC does not allow still reaches the handler', async () => {
  await using echo = await EchoService.start();
  echo.handlers.unary = ({ metadata }, respond) =>
    respond(null, Buffer.from(metadata.get('x-forwarded-for').join()));
  const { body } = await echo.call(SMALL, { 'x-forwarded-for': 'a\tb\xe9, 192.0.2.1' });
  expect(body.subarray(5).toString()).toBe('a?b?, 192.0.2.1');
});

describe('time', () => {
  test('a request that does not arrive in time is refused, and an established stream is not', async () => {
    const clock = new VirtualClock();
    await using echo = await EchoService.start({ requestTimeoutMs: 1000 }, { clock });
    const established = echo.open('stream');
    const late = [echo.open('stream'), await sendIncomplete(echo.open('unary'))];
    await expectEcho(established);
    clock.advance(2000);
    for (const [headers] of await Promise.all(late.map((call) => once(call, 'response'))))
      expect(headers['agenthub-limit']).toBe('grpc.requestTimeoutMs');
    await expectEcho(established);
  });

  test('a unary response that is not read in time is reset', async () => {
    const clock = new VirtualClock();
    await using echo = await EchoService.start({ requestTimeoutMs: 1000 }, { clock });
    const stream = echo.open('unary').end(LARGE);
    await once(stream, 'response');
    clock.advance(2000);
    await until(() => stream.closed);
    expect(echo.limitsHit).toEqual(['grpc.requestTimeoutMs']);
  });

  test('a deadline that is a month away does not count as passed', async () => {
    await using echo = await EchoService.start();
    const stream = echo.open('stream', { 'grpc-timeout': `${30 * 24}H` });
    const expired = outcomeOf(echo.open('stream', { 'grpc-timeout': '5m' }));
    expect((await expired).status).toBe(status.DEADLINE_EXCEEDED);
    expect((await outcomeOf(stream.end())).status).toBe(status.OK);
  });
});
