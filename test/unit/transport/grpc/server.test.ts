import { once } from 'node:events';
import { connect, constants } from 'node:http2';
import { connect as connectTcp } from 'node:net';
import { status } from '@grpc/grpc-js';
import { expect, test } from '@jest/globals';
import { silent } from '../../../../src/std/logger.ts';
import { checkTls, readTlsFiles } from '../../../../src/transport/tls/certificates.ts';
import { Authority, MountedSecret } from '../../../support/access/authority.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { EchoService, outcomeOf } from '../../../support/network/echo-service.ts';
import { grpcPort } from '../../../support/network/grpc-port.ts';
import { Frame, grpcMessage, RawConnection } from '../../../support/network/http2.ts';
import { until } from '../../../support/inbox.ts';

const MESSAGE = grpcMessage(Buffer.from('a'));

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
  authority.remove();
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
