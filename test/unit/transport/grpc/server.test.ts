import { once } from 'node:events';
import { connect } from 'node:http2';
import { connect as connectTcp } from 'node:net';
import { expect, test } from '@jest/globals';
import type { Method } from '../../../../src/transport/grpc/call.ts';
import { silent } from '../../../../src/std/logger.ts';
import { identityMethod } from '../../../../src/wire/native/service.ts';
import { Authority, MountedSecret } from '../../../support/authority.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { grpcPort } from '../../../support/grpc-port.ts';
import { Frame, RawConnection } from '../../../support/http2.ts';
import { until } from '../../../support/inbox.ts';
import { checkTls, readTlsFiles } from '../../../../src/transport/tls/certificates.ts';

const PROTOCOL_WINDOW = 65_535;

test('clients may have more on the way than the protocol lets them by itself', async () => {
  await using served = await grpcPort([], { maxConcurrentStreams: 7 });
  const client = connect(`http://127.0.0.1:${served.port}`);
  const [settings] = (await once(client, 'remoteSettings')) as [object];
  expect(settings).toMatchObject({ initialWindowSize: 4 * (PROTOCOL_WINDOW + 1), maxConcurrentStreams: 7 });
  // The answer to a ping comes after the update of the window, which was sent before.
  await new Promise((resolve) => client.ping(resolve));
  expect(client.state.remoteWindowSize).toBeGreaterThan(PROTOCOL_WINDOW);
  client.destroy();
});

test('what an attack runs into is logged every ten seconds, also if the clock was set back', async () => {
  const clock = new VirtualClock();
  const logged: object[] = [];
  const logger = { ...silent, warn: (fields: object) => void logged.push(fields) };
  let met = 0;
  const counts = { limit: () => void met++, broken() {} };
  await using served = await grpcPort([], { maxConnections: 0 }, { clock, logger, counts });
  const refused = async (): Promise<void> => {
    const before = met;
    const socket = connectTcp(served.port, '127.0.0.1').on('error', () => {});
    await until(() => met > before);
    socket.destroy();
  };
  for (let times = 0; times < 3; times++) await refused();
  clock.set(-3_600_000);
  clock.advance(10_000);
  await refused();
  const one = { limit: 'grpc.maxConnections', address: '127.0.0.1' };
  expect(logged).toEqual([one, { ...one, unlogged: 2 }]);
});

test('when there is no room, connections without calls are closed, also if their clients do not close them', async () => {
  const clock = new VirtualClock();
  await using served = await grpcPort([], { maxConnections: 10 }, { clock });
  const polite = connect(`http://127.0.0.1:${served.port}`);
  await once(polite, 'remoteSettings');
  const open = (): Promise<RawConnection> => RawConnection.open(served.port);
  const others = await Promise.all(Array.from({ length: 9 }, open));
  await until(() => others.every(({ frames }) => frames.has(Frame.settings)));
  clock.advance(2000);
  const [reason] = (await once(polite, 'goaway')) as [number];
  expect(reason).toBe(0);
  await until(() => served.edge.connections === 9);
  others.push(await open());
  await until(() => served.edge.connections === 10);
  clock.advance(3000);
  await others[0]!.closed;
  for (const client of others) client.destroy();
});

test('why a client certificate is refused is logged, as its owner only sees the connection end', async () => {
  const logged: unknown[] = [];
  const logger = { ...silent, warn: (...said: unknown[]) => void logged.push(said) };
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
      'a client certificate is refused: CERT_HAS_EXPIRED (tls.clientCaFile)',
    ],
  ]);
  client.destroy();
  secret.remove();
  authority.remove();
});

test('clients may ping after every message they get, as those in Go do', async () => {
  const met: string[] = [];
  const counts = { limit: (key: string) => void met.push(key), broken() {} };
  const get = identityMethod('/test/Get', { requestStream: false, responseStream: false });
  const handler: Method['handler'] = (_call, respond) => respond(null, Buffer.from('a message'));
  const service = { definition: { get }, implementation: { get: handler } };
  await using served = await grpcPort([service], { maxPingsPerSecond: 1 }, { counts });
  const client = connect(`http://127.0.0.1:${served.port}`).on('error', () => {});
  const ping = (): Promise<unknown> => new Promise((answered) => client.ping(answered));
  for (let times = 0; times < 50; times++) {
    const call = client.request({
      ':method': 'POST',
      ':path': '/test/Get',
      'content-type': 'application/grpc',
    });
    call.end(Buffer.alloc(5));
    await once(call.resume(), 'end');
    await ping();
  }
  expect(met).toEqual([]);
  while (!client.destroyed) await ping();
  expect(met).toEqual(['grpc.maxPingsPerSecond']);
});
