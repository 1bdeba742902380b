import { once } from 'node:events';
import { connect, constants } from 'node:http2';
import { connect as connectTcp } from 'node:net';
import { gzipSync } from 'node:zlib';
import { status } from '@grpc/grpc-js';
import { describe, expect, test } from '@jest/globals';
import { silent } from '../../../../src/std/logger.ts';
import { Admission } from '../../../../src/transport/grpc/admission.ts';
import { checkTls, readTlsFiles } from '../../../../src/transport/tls/certificates.ts';
import { Authority, MountedSecret } from '../../../support/access/authority.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { CREDENTIALS, EchoService, outcomeOf } from '../../../support/network/echo-service.ts';
import { grpcPort } from '../../../support/network/grpc-port.ts';
import {
  callHeaders,
  END_HEADERS,
  END_STREAM,
  frame,
  Frame,
  grpcMessage,
  headerBlock,
  PREFACE,
  RawConnection,
  settings,
  uint32,
} from '../../../support/network/http2.ts';
import { until } from '../../../support/inbox.ts';

const MESSAGE = grpcMessage(Buffer.from('a'));

/** Calls that are each reset at once. */
function resets(count: number, path: string, firstStream = 1): Buffer[] {
  const headers = headerBlock(callHeaders(path));
  return Array.from({ length: count }, (_, index) => [
    frame(Frame.headers, END_HEADERS, 2 * index + firstStream, headers),
    frame(Frame.reset, 0, 2 * index + firstStream, uint32(constants.NGHTTP2_CANCEL)),
  ]).flat();
}

test('a limit is logged at most every ten seconds, even if the clock was set back', async () => {
  const clock = new VirtualClock();
  const logged: object[] = [];
  const logger = { ...silent, warn: (fields: object) => void logged.push(fields) };
  let hits = 0;
  const counts = { limit: () => void hits++, broken() {} };
  await using served = await grpcPort([], { maxConnections: 0 }, { clock, logger, counts });
  const refused = async (): Promise<void> => {
    const before = hits;
    const socket = connectTcp(served.port, '127.0.0.1').on('error', () => {});
    await until(() => hits > before);
    socket.destroy();
  };
  for (let times = 0; times < 3; times++) await refused();
  clock.set(-3_600_000);
  clock.advance(10_000);
  await refused();
  const fields = { limit: 'grpc.maxConnections', address: '127.0.0.1' };
  expect(logged).toEqual([fields, { ...fields, unlogged: 2 }]);
});

test('the reason for refusing a client certificate is logged, because the client only sees a disconnect', async () => {
  const logged: unknown[] = [];
  const logger = { ...silent, warn: (...args: unknown[]) => void logged.push(args) };
  const authority = new Authority();
  const secret = new MountedSecret(authority.issue(), authority.cert);
  const current = checkTls(secret, readTlsFiles(secret), Date.now());
  await using served = await grpcPort(
    [],
    { tls: { current, clientCertificates: 'require', watch() {} } },
    { logger },
  );
  const expired = authority.issue('agent', { days: -1 });
  const client = connect(`https://127.0.0.1:${served.port}`, { ca: authority.cert, ...expired });
  client.on('error', () => {});
  await until(() => logged.length > 0);
  expect(logged).toEqual([
    [
      { limit: 'tls.clientCaFile', address: '127.0.0.1' },
      'refused a client certificate: CERT_HAS_EXPIRED (tls.clientCaFile)',
    ],
  ]);
  client.destroy();
  secret.remove();
});

test('when the port is almost full, the oldest connection without calls is closed', async () => {
  const clock = new VirtualClock();
  await using served = await grpcPort([], { maxConnections: 10 }, { clock });
  const clients: RawConnection[] = [];
  while (clients.length < 10) clients.push(await RawConnection.open(served.port));
  await until(() => clients.every(({ frames }) => frames.has(Frame.settings)));
  clock.advance(2000);
  await clients[0]!.closed;
  await until(() => served.server.connections === 9);
  for (const client of clients) client.destroy();
});

test('an HTTP/1.1 request counts as a protocol error, and a client that leaves without a call does not', async () => {
  const broken: string[] = [];
  const counts = { limit() {}, broken: (reason: string) => void broken.push(reason) };
  await using served = await grpcPort([], {}, { counts });
  for (const leave of ['close', 'destroy'] as const) {
    const client = connect(`http://127.0.0.1:${served.port}`);
    await once(client, 'remoteSettings');
    client[leave]();
    await until(() => served.server.connections === 0);
  }
  expect(broken).toEqual([]);
  const stray = await RawConnection.open(served.port, { greet: false });
  await stray.write(Buffer.from('GET /healthz HTTP/1.1\r\nHost: broker\r\n\r\n'));
  await until(() => broken.length > 0);
  expect(broken).toEqual(['protocol']);
});

test('an old connection gets GOAWAY, and keepalive does not cut its running calls', async () => {
  const clock = new VirtualClock();
  await using echo = await EchoService.start({ maxConnectionAgeMs: 200, keepaliveMs: 1000 }, { clock });
  const stream = echo.open('stream');
  const outcome = outcomeOf(stream);
  expect((await once(echo.client, 'goaway'))[0]).toBe(constants.NGHTTP2_NO_ERROR);
  stream.write(MESSAGE);
  await once(stream, 'data');
  clock.advance(120_000);
  stream.end();
  expect(await outcome).toMatchObject({ status: status.OK, body: MESSAGE });
});

test('the calls of an old connection are cancelled after the grace period', async () => {
  await using echo = await EchoService.start({ maxConnectionAgeMs: 200, maxConnectionAgeGraceMs: 1 });
  expect((await outcomeOf(echo.open('stream'))).status).toBeUndefined();
});

test('a maximum connection age of a year does not overflow the timer', async () => {
  await using echo = await EchoService.start({ maxConnectionAgeMs: 365 * 24 * 3_600_000 });
  await outcomeOf(echo.open('stream', { 'grpc-timeout': '5m' }));
  expect((await outcomeOf(echo.open('stream').end())).status).toBe(status.OK);
});

test('a silent connection is pinged, and closed if it does not answer', async () => {
  const clock = new VirtualClock();
  await using echo = await EchoService.start({ keepaliveMs: 1000, keepaliveTimeoutMs: 5000 }, { clock });
  const outcome = outcomeOf(echo.open('stream'));
  await echo.roundTrip();
  clock.advance(4000);
  await once(echo.client, 'ping');
  await echo.roundTrip();
  clock.advance(6000);
  expect((await echo.call(MESSAGE)).status).toBe(status.OK);
  // The client can't answer while virtual time passes.
  clock.advance(10_000);
  expect((await outcome).status).toBeUndefined();
});

test('closing the port lets running calls finish, and cancels them at the deadline', async () => {
  const clock = new VirtualClock();
  const echo = await EchoService.start({}, { clock });
  const [finishing, endless] = [echo.open('stream'), echo.open('stream')];
  const cancelled = outcomeOf(endless);
  await echo.roundTrip();
  const closed = echo.close(1000);
  await once(echo.client, 'goaway');
  expect(await outcomeOf(finishing.end(MESSAGE))).toMatchObject({ status: status.OK, body: MESSAGE });
  clock.advance(1000);
  await closed;
  expect((await cancelled).status).toBeUndefined();
});

test('a status that waits for flow control is sent before the request is reset', async () => {
  const clock = new VirtualClock();
  await using echo = await EchoService.start({}, { clock });
  const written = Promise.withResolvers<void>();
  echo.handlers.stream = (call) => {
    call.write(Buffer.from('a'), written.resolve);
    call.end();
  };
  const client = await RawConnection.open(echo.port, { greet: false });
  const INITIAL_WINDOW_SIZE = 4;
  await client.write(PREFACE, frame(Frame.settings, 0, 0, settings([[INITIAL_WINDOW_SIZE, MESSAGE.length]])));
  await client.call(1, '/test.Echo/Stream');
  await written.promise;
  await echo.roundTrip();
  clock.advance(1000);
  await client.write(frame(Frame.window, 0, 1, uint32(1)));
  await until(() => client.frames.get(Frame.headers) === 2 || client.frames.has(Frame.reset));
  expect([client.frames.get(Frame.headers), client.frames.has(Frame.reset)]).toEqual([2, false]);
  await until(() => (clock.advance(1000), client.frames.has(Frame.reset)));
  client.destroy();
});

describe('resets on a shared connection', () => {
  const FREE_RESETS = 500;
  const DRAIN_MS = 1000;

  /** An authenticated connection with another client's running call, on a clock that stands still. */
  async function start(hasCredentials = true) {
    const clock = new VirtualClock();
    const logged: object[] = [];
    const logger = { ...silent, warn: (fields: object) => void logged.push(fields) };
    const counted: string[] = [];
    const counts = { limit: (key: string) => void counted.push(key), broken() {} };
    const echo = await EchoService.start({ hasCredentials }, { clock, logger, counts });
    await outcomeOf(echo.open('guarded', CREDENTIALS).end(MESSAGE));
    const running = echo.open('stream');
    const outcome = outcomeOf(running);
    const goaways: number[] = [];
    echo.client.on('goaway', (code: number) => goaways.push(code));
    return {
      clock,
      echo,
      logged,
      counted,
      goaways,
      /** Opens calls, and cancels them when the server has seen them all. */
      async cancel(count: number) {
        const streams = Array.from({ length: count }, () => echo.open('stream'));
        await echo.roundTrip();
        await Promise.all(
          streams.map((stream) => (stream.close(constants.NGHTTP2_CANCEL), outcomeOf(stream))),
        );
      },
      finishRunningCall: () => (running.end(MESSAGE), outcome),
      [Symbol.asyncDispose]: () => echo[Symbol.asyncDispose](),
    };
  }

  test.each([
    ['with', true],
    ['without', false],
  ])('a burst gets GOAWAY on a port %s credentials, and other calls continue', async (_, hasCredentials) => {
    await using port = await start(hasCredentials);
    await port.cancel(FREE_RESETS);
    await port.echo.roundTrip();
    expect(port.goaways).toEqual([]);
    // Together they exceed Node's own limit.
    await port.cancel(900);
    await until(() => port.goaways.length > 0);
    port.clock.advance(0);
    expect(await port.finishRunningCall()).toMatchObject({ status: status.OK, body: MESSAGE });
    expect(new Set(port.goaways)).toEqual(new Set([constants.NGHTTP2_NO_ERROR]));
    expect(port.logged).toEqual([{ limit: 'resets', address: '127.0.0.1' }]);
    expect(port.counted).toEqual(['resets']);
  });

  test('a flood in one write starts no call after the GOAWAY, and other calls continue', async () => {
    await using port = await start(false);
    let started = 0;
    port.echo.verify = () => void started++;
    const proxy = await RawConnection.open(port.echo.port);
    await proxy.call(1, '/test.Echo/Stream');
    await proxy.write(...resets(3000, '/test.Echo/Guarded', 3), frame(Frame.data, 0, 1, MESSAGE));
    await until(() => proxy.frames.has(Frame.data) || proxy.isClosed);
    expect([started, proxy.isClosed]).toEqual([FREE_RESETS + 1, false]);
    proxy.destroy();
  });

  test('a call that is refused before its request has ended does not count', async () => {
    await using port = await start();
    const calls = Array.from({ length: FREE_RESETS + 1 }, () => port.echo.open('guarded'));
    const outcomes = Promise.all(calls.map(outcomeOf));
    await Promise.all(calls.map((call) => once(call, 'response')));
    port.clock.advance(DRAIN_MS);
    await outcomes;
    await port.echo.roundTrip();
    expect(port.goaways).toEqual([]);
    expect((await port.finishRunningCall()).status).toBe(status.OK);
  });

  describe.each([
    ['a refused call', '/test.Echo/Guarded'],
    ['an unknown method', '/no/such'],
  ])('a proxy that ends the request of %s after the answer', (_, path) => {
    const reset = (code: number) => (stream: number) => frame(Frame.reset, 0, stream, uint32(code));

    test.each([
      ['CANCEL gets GOAWAY', reset(constants.NGHTTP2_CANCEL), ['resets']],
      ['NO_ERROR gets GOAWAY', reset(constants.NGHTTP2_NO_ERROR), ['resets']],
      ['END_STREAM gets no GOAWAY', (stream: number) => frame(Frame.data, END_STREAM, stream), []],
    ])('with %s, and other calls continue', async (_, end, counted) => {
      await using port = await start(false);
      const proxy = await RawConnection.open(port.echo.port);
      await proxy.call(1, '/test.Echo/Stream');
      const streams = Array.from({ length: FREE_RESETS + 1 }, (_, index) => 2 * index + 3);
      for (const stream of streams) await proxy.call(stream, path);
      await until(() => proxy.frames.get(Frame.headers) === streams.length);
      await proxy.write(...streams.map(end), frame(Frame.data, 0, 1, MESSAGE));
      await until(() => proxy.frames.has(Frame.data));
      expect(port.counted).toEqual(counted);
      proxy.destroy();
    });
  });

  test('25 resets a second, and any number of complete calls, get no GOAWAY', async () => {
    await using port = await start();
    await port.cancel(FREE_RESETS);
    await port.echo.roundTrip();
    port.clock.advance(1000);
    await port.cancel(25);
    await Promise.all(Array.from({ length: 100 }, () => port.echo.roundTrip()));
    expect(port.goaways).toEqual([]);
  });

  test('the calls of a lost connection do not count', async () => {
    await using port = await start(false);
    let open = 0;
    port.echo.handlers.stream = (call) => (open++, call.on('close', () => open--));
    const proxy = await RawConnection.open(port.echo.port);
    for (let call = 0; call < 600; call++) await proxy.call(2 * call + 1, '/test.Echo/Stream');
    await until(() => open >= 600);
    proxy.destroy();
    await until(() => open <= 1);
    expect(port.logged).toEqual([]);
  });
});

describe('callers without credentials', () => {
  const FREE_TURNS = 20;
  const GZIP = { 'grpc-encoding': 'gzip' };
  const COMPRESSED = grpcMessage(gzipSync('a'), { compressed: true });

  /** A port on a clock that stands still, so that a call which waits for its turn is never answered. */
  async function start(options = {}) {
    const clock = new VirtualClock();
    const echo = await EchoService.start({ hasCredentials: true, ...options }, { clock });
    // Otherwise the next connection would wait for its handshake.
    await once(echo.client, 'remoteSettings');
    const statuses: (number | undefined)[] = [];
    return {
      clock,
      echo,
      /** Of all calls that have ended. */
      statuses,
      burst: (count: number, method: 'unary' | 'guarded', headers = {}, message = MESSAGE) =>
        Promise.all(
          Array.from({ length: count }, async () => {
            statuses.push((await outcomeOf(echo.open(method, headers).end(message))).status);
          }),
        ),
      /** Resolves when the answers that the server has sent have arrived. */
      async settle() {
        for (let times = 0; times < 2; times++) await new Promise((resolve) => echo.client.ping(resolve));
      },
      [Symbol.asyncDispose]: () => echo[Symbol.asyncDispose](),
    };
  }

  test.each([
    ['refusals', 'guarded', status.UNAUTHENTICATED],
    ['calls that need no credentials', 'unary', status.OK],
  ] as const)('a burst of %s is paced, and each call gets its answer', async (_, method, expected) => {
    await using port = await start();
    const { clock, echo, statuses } = port;
    void port.burst(200, method);
    await until(() => statuses.length >= FREE_TURNS);
    await port.settle();
    expect(statuses).toHaveLength(FREE_TURNS);
    expect(echo.client.remoteSettings.maxConcurrentStreams).toBe(100);
    clock.advance(100);
    await until(() => statuses.length >= FREE_TURNS + 10);
    await port.settle();
    expect(statuses).toHaveLength(FREE_TURNS + 10);
    await until(() => (clock.advance(500), statuses.length === 200));
    expect(new Set(statuses)).toEqual(new Set([expected]));
    expect(echo.client.closed).toBe(false);
    expect(new Set(echo.limitsHit)).toEqual(new Set(['unauthenticated']));
  });

  test('each message of a stream takes a turn, and a compressed message takes ten', async () => {
    await using port = await start();
    let received = 0;
    port.echo.handlers.stream = (call) => call.on('data', () => received++);
    port.echo.open('stream').write(Buffer.concat(Array(50).fill(MESSAGE)));
    await until(() => port.echo.limitsHit.length === 1);
    expect(received).toBe(FREE_TURNS);

    await using other = await start();
    void other.burst(5, 'unary', GZIP, COMPRESSED);
    await until(() => other.statuses.length === 2);
    expect(other.echo.limitsHit).toHaveLength(3);
  });

  test('a call is refused before its request has arrived', async () => {
    await using port = await start();
    const [headers] = await once(port.echo.open('guarded'), 'response');
    expect(Number(headers['grpc-status'])).toBe(status.UNAUTHENTICATED);
  });

  test('on a shared connection, an authenticated call overtakes the waiting calls and lifts the budget', async () => {
    await using port = await start();
    const { echo, statuses } = port;
    void port.burst(90, 'guarded');
    await until(() => statuses.length === FREE_TURNS);
    await port.burst(1, 'guarded', CREDENTIALS);
    expect(statuses.at(-1)).toBe(status.OK);
    expect(echo.client.remoteSettings.maxConcurrentStreams).toBe(1000);

    await port.burst(150, 'guarded');
    const cancelled = Array.from({ length: 150 }, () => echo.open('stream'));
    await port.settle();
    for (const stream of cancelled) stream.close(constants.NGHTTP2_CANCEL);
    await port.burst(1, 'guarded', CREDENTIALS);
    expect(statuses.at(-1)).toBe(status.OK);
    expect(echo.client.closed).toBe(false);
    // The address is not slowed.
    await once(echo.connect(), 'remoteSettings');
  });

  test.each([
    ['plain', {}, MESSAGE],
    ['compressed', GZIP, COMPRESSED],
  ])(
    'a burst of %s calls on a new connection succeeds, however long the token takes to verify',
    async (_, headers, message) => {
      await using port = await start();
      const checks: (() => void)[] = [];
      port.echo.verify = (check) => void checks.push(check);
      const burst = port.burst(200, 'guarded', { ...CREDENTIALS, ...headers }, message);
      await until(() => checks.length === 100);
      port.clock.advance(5000);
      port.echo.verify = (check) => check();
      for (const check of checks) check();
      await burst;
      expect(new Set(port.statuses)).toEqual(new Set([status.OK]));
      expect(port.echo.limitsHit).toEqual([]);
    },
  );

  test('the budget never raises grpc.maxConcurrentStreams', async () => {
    await using port = await start({ maxConcurrentStreams: 5 });
    await port.burst(1, 'guarded', CREDENTIALS);
    await port.settle();
    expect(port.echo.client.remoteSettings.maxConcurrentStreams).toBe(5);
  });

  test('a port without any credentials has no budget', async () => {
    await using port = await start({ hasCredentials: false });
    await port.burst(150, 'unary');
    expect(port.echo.client.remoteSettings.maxConcurrentStreams).toBe(1000);
    expect(port.echo.limitsHit).toEqual([]);
  });

  test('a burst of resets ends its connection, and delays only the next connections of its address', async () => {
    await using port = await start();
    const { clock, echo } = port;
    await port.settle();
    let checked = 0;
    echo.verify = (check) => (checked++, check());
    const attacker = await RawConnection.open(echo.port);
    await attacker.write(...resets(400, '/test.Echo/Guarded'));
    await until(() => attacker.frames.has(Frame.goaway));
    expect(checked).toBe(131);
    await until(() => (clock.advance(0), attacker.isClosed));

    const next = await RawConnection.open(echo.port);
    await port.burst(1, 'guarded', CREDENTIALS);
    await port.settle();
    expect(next.frames.size).toBe(0);
    clock.advance(50);
    await until(() => next.frames.has(Frame.settings));
    next.destroy();
  });

  test.each([
    ['delays the next connections of its address', [], false],
    ['delays nothing once a call is authenticated', Object.entries(CREDENTIALS), true],
  ])('a call that breaks its connection %s', async (_, headers, isServedAtOnce) => {
    await using port = await start();
    await port.settle();
    const attacker = await RawConnection.open(port.echo.port);
    await attacker.write(
      frame(Frame.headers, END_HEADERS, 1, headerBlock(callHeaders('/test.Echo/Guarded', headers))),
      frame(Frame.window, 0, 1, uint32(0)),
    );
    await attacker.closed;

    const next = await RawConnection.open(port.echo.port);
    await port.settle();
    expect(next.frames.has(Frame.settings)).toBe(isServedAtOnce);
    port.clock.advance(50);
    await until(() => next.frames.has(Frame.settings));
    next.destroy();
  });

  test('a burst of calls to an unknown method ends its connection', async () => {
    await using port = await start();
    const goaway = once(port.echo.client, 'goaway');
    for (let call = 0; call < 200; call++) port.echo.open('unary', { ':path': '/no/such' }).end().resume();
    expect((await goaway).slice(0, 2)).toEqual([constants.NGHTTP2_NO_ERROR, 2 * 130 + 1]);
  });

  test('a slowed address gets a connection every 50 ms, and none is refused or waits long', () => {
    const clock = new VirtualClock();
    const admission = new Admission(clock);
    const served: unknown[] = [];
    admission.slow('a');
    for (let index = 0; index < 41; index++) admission.admit('a', () => served.push(index));
    admission.admit('b', () => served.push('b'));
    expect(served).toEqual([0, 'b']);
    clock.advance(100);
    expect(served).toEqual([0, 'b', 1, 2]);
    clock.advance(900);
    expect(served).toHaveLength(42);
    expect(clock.pending).toBe(0);

    admission.slow('a');
    admission.admit('a', () => served.push('last'));
    admission.flush();
    clock.advance(0);
    expect([served.at(-1), clock.pending]).toEqual(['last', 0]);
  });
});
