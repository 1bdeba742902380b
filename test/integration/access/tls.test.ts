import { get } from 'node:https';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect as connectTls } from 'node:tls';
import type { TLSSocket } from 'node:tls';
import { afterEach, describe, expect, test } from '@jest/globals';
import type { ConnectOptions, Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { Authority, MountedSecret } from '../../support/access/authority.ts';
import type { Pair } from '../../support/access/authority.ts';
import { brokers } from '../../support/brokers/broker.ts';
import type { Settings, TestBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';

const authority = new Authority();
const untrusted = new Authority('stranger');
const [server, renewed, agent] = [authority.issue(), authority.issue(), authority.issue('agent')];

const { start } = brokers();
const secrets: MountedSecret[] = [];
const hubs: Hub[] = [];
afterEach(async () => {
  await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
  for (const secret of secrets.splice(0)) secret.remove();
});

/** Starts a broker with the `server` certificate. */
async function encrypted(
  tls: Settings & { mutual?: boolean } = {},
): Promise<{ broker: TestBroker; secret: MountedSecret }> {
  const secret = new MountedSecret(server, authority.cert);
  secrets.push(secret);
  const { mutual = false, ...more } = tls;
  const { certFile, keyFile, clientCaFile } = secret;
  const broker = await start({
    tls: { certFile, keyFile, reloadMs: '50ms', ...(mutual ? { clientCaFile } : {}), ...more },
    insecure: mutual,
  });
  return { broker, secret };
}

async function hubOf(
  { embedded }: TestBroker,
  tls: ConnectOptions['tls'] = {},
  connectTimeoutMs = 10_000,
): Promise<Hub> {
  const trusting = typeof tls === 'function' ? tls : { ca: authority.cert, ...tls };
  const address = `127.0.0.1:${embedded.grpcPort}`;
  const hub = await connect({ address, tls: trusting, connectTimeoutMs });
  hubs.push(hub);
  return hub;
}

/** A rejected client retries until its connect timeout. */
async function refused(broker: TestBroker, tls: ConnectOptions['tls'] = {}): Promise<void> {
  await expect(hubOf(broker, tls, 300)).rejects.toMatchObject({ code: 'unavailable' });
}

async function expectWorking(hub: Hub): Promise<void> {
  expect(await hub.publish({ to: 'x' })).toMatchObject({ mailbox: 'x' });
}

/** The certificate that the broker presents to a new connection. */
function presentedCertificate(port: number, ALPNProtocols: string[] = ['h2']): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket: TLSSocket = connectTls(
      { host: '127.0.0.1', port, ca: authority.cert, ALPNProtocols },
      () => {
        resolve(socket.getPeerX509Certificate()?.toString() ?? '');
        socket.destroy();
      },
    );
    socket.on('error', reject);
  });
}

/** A metric as `/metrics` shows it. */
function metric(broker: TestBroker, name: string): Promise<number | undefined> {
  return new Promise((resolve, reject) => {
    const { httpPort: port } = broker.embedded;
    get({ host: '127.0.0.1', port, path: '/metrics', ca: authority.cert, agent: false }, (response) => {
      let text = '';
      response.on('data', (chunk: Buffer) => (text += chunk.toString()));
      response.on('end', () => {
        const line = text.split('\n').find((each) => each.startsWith(`${name} `));
        resolve(line === undefined ? undefined : Number(line.split(' ')[1]));
      });
    }).on('error', reject);
  });
}

const reloads = (broker: TestBroker, result: string): Promise<number | undefined> =>
  metric(broker, `agenthub_tls_reloads_total{result="${result}"}`);

describe('client certificates', () => {
  test('a client certificate is required if a client CA is configured', async () => {
    const { broker } = await encrypted({ mutual: true });
    await expectWorking(await hubOf(broker, agent));
    await refused(broker);
    await refused(broker, untrusted.issue());
  });

  test('a client certificate is optional if it is only requested', async () => {
    const { broker } = await encrypted({ mutual: true, clientCertificates: 'request' });
    await expectWorking(await hubOf(broker, agent));
    await expectWorking(await hubOf(broker));
  });

  test('health checks never require a client certificate', async () => {
    const { broker } = await encrypted({ mutual: true });
    expect(await metric(broker, 'agenthub_sessions')).toBe(0);
  });
});

describe('server TLS', () => {
  test.each(['grpcPort', 'httpPort'] as const)(
    '%s requires TLS 1.2 or later, with strong cipher suites',
    async (port) => {
      const { broker } = await encrypted();
      const agreed = (version: 'TLSv1.1' | 'TLSv1.2' | 'TLSv1.3', ciphers?: string): Promise<string | null> =>
        new Promise((resolve, reject) => {
          const socket: TLSSocket = connectTls(
            {
              host: '127.0.0.1',
              port: broker.embedded[port],
              ca: authority.cert,
              ALPNProtocols: ['h2', 'http/1.1'],
              minVersion: version,
              maxVersion: version,
              // By default, OpenSSL does not offer versions this old.
              ciphers: ciphers ?? 'DEFAULT@SECLEVEL=0',
            },
            () => {
              resolve(socket.getProtocol());
              socket.destroy();
            },
          );
          socket.on('error', reject);
        });
      expect(await agreed('TLSv1.3')).toBe('TLSv1.3');
      expect(await agreed('TLSv1.2')).toBe('TLSv1.2');
      await expect(agreed('TLSv1.1')).rejects.toThrow('alert protocol version');
      // No forward secrecy; no authenticated encryption.
      await expect(agreed('TLSv1.2', 'AES128-GCM-SHA256')).rejects.toThrow('alert handshake failure');
      await expect(agreed('TLSv1.2', 'ECDHE-ECDSA-AES128-SHA256')).rejects.toThrow('alert handshake failure');
    },
  );

  test('a client rejects a broker whose certificate does not match the expected name', async () => {
    const { broker } = await encrypted();
    await expectWorking(await hubOf(broker, { serverName: 'localhost' }));
    await refused(broker, { serverName: 'elsewhere' });
  });

  test('a broker does not start with invalid TLS files, and names the file and the configuration key', async () => {
    const wrong = new MountedSecret({ cert: server.cert, key: renewed.key });
    secrets.push(wrong);
    const { certFile, keyFile } = wrong;
    await expect(start({ tls: { certFile, keyFile } })).rejects.toMatchObject({
      code: 'invalid',
      field: 'tls.keyFile',
      message: expect.stringContaining(`${keyFile} is not the key of the certificate in ${certFile}`),
    });
  });
});

describe('certificate rotation', () => {
  test('new connections on both ports get a renewed certificate, and sessions continue', async () => {
    const { broker, secret } = await encrypted();
    const states: string[] = [];
    const { grpcPort, httpPort } = broker.embedded;
    const hub = await connect({
      address: `127.0.0.1:${grpcPort}`,
      tls: { ca: authority.cert },
      onStateChange: (state) => states.push(state),
    });
    hubs.push(hub);
    expect(await presentedCertificate(grpcPort)).toBe(server.cert);
    secret.write(renewed, authority.cert);
    await until(async () => (await presentedCertificate(grpcPort)) === renewed.cert);
    expect(await presentedCertificate(httpPort, ['http/1.1'])).toBe(renewed.cert);
    await expectWorking(hub);
    await expectWorking(await hubOf(broker));
    expect(states.filter((state) => state !== 'connected')).toEqual([]);
    expect(await reloads(broker, 'reloaded')).toBe(1);
    expect(await metric(broker, 'agenthub_tls_certificate_remaining_seconds')).toBeGreaterThan(29 * 86_400);
  });

  test('invalid new certificates are counted, and the previous ones stay in use', async () => {
    const { broker, secret } = await encrypted();
    secret.write({ cert: renewed.cert, key: server.key }, authority.cert);
    await until(async () => (await reloads(broker, 'refused')) === 1);
    expect(await presentedCertificate(broker.embedded.grpcPort)).toBe(server.cert);
    await expectWorking(await hubOf(broker));
  });

  test('after the client CA is replaced, old clients are rejected, even with a TLS session ticket', async () => {
    const { broker, secret } = await encrypted({ mutual: true });
    const { grpcPort } = broker.embedded;
    const other = untrusted.issue('other');
    const ticket = await sessionOf(grpcPort, agent);
    secret.write(server, untrusted.cert);
    await until(async () => (await reloads(broker, 'reloaded')) === 1);
    await refused(broker, agent);
    await expect(sessionOf(grpcPort, agent, ticket)).rejects.toThrow(/closed|ECONNRESET|alert/);
    await expectWorking(await hubOf(broker, other));
  });

  test('replacing the client CA closes exactly the connections that are no longer trusted', async () => {
    const { broker, secret } = await encrypted({ mutual: true });
    const both = `${authority.cert}${untrusted.cert}`;
    secret.write(server, both);
    await until(async () => (await reloads(broker, 'reloaded')) === 1);
    const lost: string[] = [];
    const connected = async (name: string, pair: Pair): Promise<void> => {
      const tls = { ca: authority.cert, ...pair };
      const onStateChange = (state: string): void => void (state !== 'connected' && lost.push(name));
      const address = `127.0.0.1:${broker.embedded.grpcPort}`;
      hubs.push(await connect({ address, tls, logger: false, onStateChange }));
    };
    await connected('former', agent);
    await connected('other', untrusted.issue('other'));
    secret.write(server, untrusted.cert);
    await until(() => lost.length > 0);
    await until(async () => (await reloads(broker, 'reloaded')) === 2);
    await expectWorking(hubs.at(-1)!);
    expect(new Set(lost)).toEqual(new Set(['former']));
  });

  test('rotation under load loses no task and rejects no client', async () => {
    const { broker, secret } = await encrypted({ mutual: true });
    let mine = agent;
    const tls = () => ({ ca: authority.cert, ...mine });
    const done = new Set<string>();
    const worker = await hubOf(broker, tls);
    await worker.work('load', (task) => void done.add(task.id));
    const publisher = await hubOf(broker, tls);
    const published: string[] = [];
    let begun = 0;
    for (const [server, client] of rotations(4)) {
      secret.write(server, authority.cert);
      mine = client;
      // Clients connect continuously, and each must be accepted with either certificate.
      await until(async () => {
        const passing = await hubOf(broker, tls);
        const ids = Array.from({ length: 50 }, () => `t${begun++}`);
        const outcomes = await Promise.all(ids.map((id) => passing.publish({ to: 'load', id })));
        published.push(...outcomes.map(({ id }) => id));
        published.push((await publisher.publish({ to: 'load' })).id);
        await passing.close();
        return (await presentedTo(broker.embedded.grpcPort, agent)) === server.cert;
      });
    }
    await until(() => done.size >= published.length);
    expect([...done].sort()).toEqual(published.sort());
    expect(await reloads(broker, 'reloaded')).toBe(4);
    expect(await reloads(broker, 'refused')).toBe(0);
  });
});

test('an emptied file of client CAs ends the sessions and admits nobody, until it is back', async () => {
  const { broker, secret } = await encrypted({ mutual: true });
  const { sessions } = broker.embedded.broker;
  const hub = await hubOf(broker, agent);
  secret.write(server, '');
  await until(() => [...sessions.values()].every(({ connected }) => !connected));
  await expect(hubOf(broker, agent, 500)).rejects.toMatchObject({ code: 'unavailable' });
  secret.write(server, authority.cert);
  await hub.work('echo', () => 'back');
  expect((await hub.request({ to: 'echo' })).text()).toBe('back');
});

test('the CLI uses TLS with a client certificate and an expected server name', async () => {
  const { broker } = await encrypted({ mutual: true });
  const at = ['--broker', `127.0.0.1:${broker.embedded.grpcPort}`];
  const list = ['agents', ...at, ...flagsFor(broker, agent)];
  expect(await new TestTerminal().run(...list)).toMatchObject({ code: 0 });
  const publish = ['task', 'publish', 'x', 'hello', ...at, ...flagsFor(broker, agent)];
  expect(await new TestTerminal().run(...publish, '--server-name', 'localhost')).toMatchObject({ code: 0 });
  expect(await new TestTerminal().run(...list, '--server-name', 'elsewhere')).toMatchObject({ code: 7 });
  const half = await new TestTerminal().run('mailboxes', 'list', ...at, '--cert-file', 'a');
  expect(half).toMatchObject({ code: 2, stderr: expect.stringMatching(/client\.keyFile is missing/) });
});

test('a CLI worker reconnects with its renewed certificate', async () => {
  const { broker, secret } = await encrypted({ mutual: true });
  const terminal = new TestTerminal({ PATH: process.env['PATH'] ?? '' });
  const at = ['--broker', `127.0.0.1:${broker.embedded.grpcPort}`, ...flagsFor(broker, agent)];
  const worked = terminal.run('work', 'echo', '--exec', 'cat', ...at);
  await until(() => terminal.stderr.text.includes('Working on echo'));
  const other = untrusted.issue('other');
  flagsFor(broker, other);
  secret.write(server, untrusted.cert);
  await until(async () => (await reloads(broker, 'reloaded')) === 1);
  const hub = await hubOf(broker, other);
  expect((await hub.request({ to: 'echo', payload: 'hello' })).text()).toBe('hello');
  terminal.interrupt();
  expect((await worked).code).toBe(0);
});

/** Writes the files of a client, and returns the flags that name them. */
function flagsFor({ dir }: TestBroker, { cert, key }: Pair): string[] {
  const texts = { ca: authority.cert, cert, key };
  return Object.entries(texts).flatMap(([name, text]) => {
    const path = join(dir, `${name}.pem`);
    writeFileSync(path, text);
    return [`--${name}-file`, path];
  });
}

function* rotations(count: number): Iterable<readonly [server: Pair, client: Pair]> {
  for (let round = 0; round < count; round++) yield [authority.issue(), authority.issue('agent')];
}

/** The certificate that the broker presents to a client with a certificate. */
function presentedTo(port: number, client: Pair): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket: TLSSocket = connectTls(
      { host: '127.0.0.1', port, ca: authority.cert, ALPNProtocols: ['h2'], ...client },
      () => {
        resolve(socket.getPeerX509Certificate()?.toString() ?? '');
        socket.destroy();
      },
    );
    socket.on('error', reject);
  });
}

/** Connects, waits for data from the server, and returns the TLS session for resumption. */
function sessionOf(port: number, client: Pair, session?: Buffer): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    let ticket: Buffer | undefined;
    const socket = connectTls({
      host: '127.0.0.1',
      port,
      ca: authority.cert,
      ALPNProtocols: ['h2'],
      ...client,
      ...(session === undefined ? {} : { session }),
    });
    const check = (): void => {
      if (ticket === undefined || socket.bytesRead === 0) return;
      socket.destroy();
      resolve(ticket);
    };
    socket.on('session', (given: Buffer) => {
      ticket = given;
      check();
    });
    // The server sends data only when it has accepted the client.
    socket.on('data', check);
    socket.on('error', reject);
    socket.on('close', () => reject(new Error('the server has closed the connection')));
  });
}
