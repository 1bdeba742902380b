import { describe, expect, test } from '@jest/globals';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { createServer } from 'node:net';
import { getCACertificates, setDefaultCACertificates } from 'node:tls';
import { inspect } from 'node:util';
import type { NatsConnection } from 'nats';
import { Events } from 'nats';
import type { NatsAccess } from '../../../src/nats/connection.ts';
import { connectNats } from '../../../src/nats/connection.ts';
import { silent } from '../../../src/std/logger.ts';
import { Authority } from '../../support/access/authority.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';
import type { NatsServer } from '../../support/nats/server.ts';
import { freePort } from '../../support/network/ports.ts';

const fixtures = new NatsFixtures();
const authority = new Authority();

const PASSWORD = '42@/,% ä';
const USERS = `authorization { timeout: 30, users: [{ user: joe, password: "${PASSWORD}" }] }`;
const LOGIN = `joe:${encodeURIComponent(PASSWORD)}`;

async function connect(servers: string[], access: Partial<NatsAccess> = {}): Promise<NatsConnection> {
  const nats = await connectNats({ servers, prefix: 't', logger: silent, ...access }, 'test', 'bus');
  fixtures.defer(() => nats.close());
  return nats;
}

function serve(more: string): Promise<NatsServer> {
  return fixtures.server({ jetstream: false, more });
}

/** The `tls` block of a server whose certificate has only these alternative names. */
function tlsBlock(names: string, more = ''): string {
  const { cert, key } = authority.issue('nats', { names });
  return `tls { cert_file: "${fixtures.file(cert)}", key_file: "${fixtures.file(key)}", timeout: 30, ${more} }`;
}

function byName({ url }: NatsServer): string {
  return url.replace('127.0.0.1', 'localhost');
}

/** A cluster of one server. `join` adds another one, which the first one then advertises to its clients. */
async function growingCluster(
  config: string,
): Promise<{ first: NatsServer; join: (more?: string) => Promise<NatsServer> }> {
  const [route, second] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
  const joining = `cluster { name: test, listen: "${second}", routes: ["nats://${route}"] }`;
  return {
    first: await serve(`${config}\ncluster { name: test, listen: "${route}" }`),
    join: (more = '') => serve(`${config}\n${joining}\n${more}`),
  };
}

/** Resolves to the server's address when the connection is next restored. */
async function nextReconnect(nats: NatsConnection): Promise<unknown> {
  for await (const { type, data } of nats.status()) if (type === Events.Reconnect) return data;
  return undefined;
}

/** A server without TLS that keeps all that it receives. */
async function plainServer(): Promise<{ url: string; received: string; ended: number }> {
  const state = { url: '', received: '', ended: 0 };
  const server = createServer((socket) => {
    socket.on('error', () => {});
    socket.on('data', (bytes) => {
      state.received += bytes.toString();
      socket.destroy();
    });
    socket.on('close', () => state.ended++);
    socket.write('INFO {"version":"2.15.0","proto":1,"auth_required":true}\r\n');
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  fixtures.defer(() => server.close());
  state.url = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  return state;
}

describe('tls:// in nats.servers', () => {
  test('tls:// refuses a NATS server without TLS, and the error says why', async () => {
    const { url } = await serve(USERS);
    await expect(connect([`tls://${url}`], { user: 'joe', password: PASSWORD })).rejects.toMatchObject({
      code: 'precondition',
      message: expect.stringContaining('the server does not offer TLS'),
    });
  });

  test('tls:// sends no clear text to any server of a mixed list', async () => {
    const [first, second] = [await plainServer(), await plainServer()];
    await expect(connect([`tls://${LOGIN}@${first.url}`, `nats://${second.url}`])).rejects.toMatchObject({
      code: 'precondition',
    });
    await until(() => first.ended > 0 && second.ended > 0);
    expect([first.received, second.received]).toEqual(['', '']);
  });

  test('tls:// sends no clear text to a server that is discovered later', async () => {
    const plain = await plainServer();
    const { first, join } = await growingCluster(`${USERS}\n${tlsBlock('IP:127.0.0.1')}`);
    // Not with nats.caFile, which would require TLS by itself.
    const roots = getCACertificates();
    setDefaultCACertificates([authority.cert]);
    fixtures.defer(() => setDefaultCACertificates(roots));
    const nats = await connect([`tls://${LOGIN}@${first.url}`]);
    await join(`client_advertise: "${plain.url}"`);
    await until(() => nats.info?.connect_urls?.includes(plain.url) === true);
    await first.kill();
    await until(() => plain.ended > 0);
    expect(plain.received).toBe('');
  });
});

describe.each([
  ['after INFO', false],
  ['with handshake_first', true],
])('the certificate of a NATS server, %s,', (_, tlsFirst) => {
  test.each([
    ['IP:127.0.0.1', 'IP', 'accepted'],
    ['DNS:localhost', 'IP', 'refused'],
    ['DNS:localhost', 'name', 'accepted'],
    ['IP:127.0.0.1', 'name', 'refused'],
  ])('for %s of a server addressed by %s is %s', async (names, addressedBy, expected) => {
    const server = await serve(tlsBlock(names, `handshake_first: ${tlsFirst}`));
    const address = addressedBy === 'IP' ? server.url : byName(server);
    const outcome = await connect([`tls://${address}`], {
      caFile: fixtures.file(authority.cert),
      tlsFirst,
    }).then(
      () => 'accepted',
      ({ message }: Error) =>
        message.includes("does not match certificate's altnames") ? 'refused' : message,
    );
    expect(outcome).toBe(expected);
  });
});

test('a NATS server that joins later, advertised by IP, is verified against the configured host name', async () => {
  const { first, join } = await growingCluster(tlsBlock('DNS:localhost'));
  const nats = await connect([`tls://${byName(first)}`], { caFile: fixtures.file(authority.cert) });
  const second = await join();
  await until(() => nats.info?.connect_urls?.includes(second.url) === true);
  const reconnected = nextReconnect(nats);
  await first.kill();
  expect(await reconnected).toBe(second.url);
});

test('a CA file for NATS that was replaced is used for the next handshake', async () => {
  const server = await serve(tlsBlock('IP:127.0.0.1'));
  const caFile = fixtures.file(authority.cert);
  const nats = await connect([server.url], { caFile });
  const next = new Authority('next authority');
  const { cert, key } = next.issue();
  await server.reload(`tls { cert_file: "${fixtures.file(cert)}", key_file: "${fixtures.file(key)}" }`);
  writeFileSync(caFile, next.cert);
  const reconnected = nextReconnect(nats);
  await nats.reconnect();
  expect(await reconnected).toBe(server.url);
});

describe('credentials in a URL of nats.servers', () => {
  test.each([
    ['user and password', USERS, LOGIN],
    ['token', 'authorization { timeout: 30, token: "a/token" }', 'a%2Ftoken'],
  ])('a URL logs in with %s, even on servers whose URLs have no credentials', async (_, more, login) => {
    const { url } = await serve(more);
    await expect(connect([url])).rejects.toMatchObject({ code: 'unauthenticated' });
    expect((await connect([`nats://${login}@${url}`])).getServer()).toBe(url);
    expect((await connect([`nats://${login}@127.0.0.1:${await freePort()}`, url])).getServer()).toBe(url);
  });

  test('credentials in other keys take precedence over those in a URL', async () => {
    const { url } = await serve(USERS);
    const nats = await connect([`nats://joe:outdated@${url}`], { user: 'joe', password: PASSWORD });
    expect(nats.getServer()).toBe(url);
  });

  test('credentials in a URL appear in no error, whether NATS refuses them or they differ', async () => {
    const { url } = await serve(USERS);
    const refused = await connect([`nats://joe:secret@${url}`]).catch((error: unknown) => error);
    const differing = await connect([`nats://secret1@${url}`, `nats://secret2@${url}`]).catch(
      (error: unknown) => error,
    );
    expect(refused).toMatchObject({ code: 'unauthenticated' });
    expect(differing).toMatchObject({ code: 'invalid', field: 'nats.servers' });
    expect(inspect([refused, differing], { depth: null })).not.toContain('secret');
  });
});
