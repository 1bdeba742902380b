/** The files of a token and of a client certificate are rewritten while a client runs. */
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import * as http2 from 'node:http2';
import type { AddressInfo } from 'node:net';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Server, TLSSocket } from 'node:tls';
import { createServer } from 'node:tls';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { Authority } from '../../support/access/authority.ts';
import { keySet, Signer, trustingIssuer } from '../../support/access/signer.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { casesOf } from '../../support/full-form.ts';
import { until } from '../../support/inbox.ts';
import type { Agent, Command } from './driver.ts';
import { Driver, DRIVERS } from './driver.ts';

/** The first run compiles the Go SDK, or installs the Python SDK. */
const PREPARE_MS = 600_000;
const authority = new Authority();

describe.each(Object.entries(DRIVERS))('the %s SDK', (_sdk, prepare) => {
  let dir: string;
  let token: string;
  let broker: TestBroker;
  let command: Command;
  let proxy: Server;
  let driver: Driver;
  let agent: Agent;
  /** The name of the only certificate with which the proxy accepts a new connection. */
  let accepted: string;
  let sockets: TLSSocket[];

  const write = (name: string, text: string) => writeFileSync(join(dir, name), text);

  function renew(name: string): void {
    const { cert, key } = authority.issue(name);
    write('cert', cert);
    write('key', key);
    write('token', token);
    accepted = name;
  }

  /** A task that needs the session, a reader and a unary call. */
  async function useAllConnections(id: string): Promise<void> {
    const task = { mailbox: 'chat', id };
    const steps = [{ do: 'output', chunks: [{ text: 'hello' }] }] as const;
    expect((await agent.stream({ task: { ...task, steps } })).text).toBe('hello');
    expect(await agent.getTask({ ...task, id: 'unknown' })).toBeNull();
  }

  async function laterConnectionAged(): Promise<void> {
    const later = http2.connect(`http://127.0.0.1:${broker.embedded.grpcPort}`);
    await once(later, 'goaway');
    later.destroy();
  }

  beforeAll(async () => {
    dir = mkdtempSync(join(tmpdir(), 'agenthub-rotation-'));
    const signer = await Signer.make();
    token = await signer.sign('alice', { expires: 3600 });
    write('keys.json', keySet(signer));
    write('ca', authority.cert);
    // After this age, the session keeps its connection, and each other call needs a new one.
    const grpc = { maxConnectionAgeMs: 1000 };
    broker = new TestBroker({ jwt: trustingIssuer(join(dir, 'keys.json')), grpc });
    await broker.start();
    const tls = { ...authority.issue(), ca: authority.cert, requestCert: true, ALPNProtocols: ['h2'] };
    proxy = createServer(tls, (near) => {
      if (near.getPeerCertificate().subject.CN !== accepted) return void near.destroy();
      sockets.push(near);
      const far = connect(broker.embedded.grpcPort, '127.0.0.1');
      near.on('error', () => {}).on('close', () => far.destroy());
      far.on('error', () => near.destroy());
      near.pipe(far).pipe(near);
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    command = await prepare(dir);
  }, PREPARE_MS);

  beforeEach(async () => {
    sockets = [];
    renew('old');
    driver = new Driver(command, {
      AGENTHUB_CLIENT_TOKEN_FILE: join(dir, 'token'),
      AGENTHUB_CLIENT_CA_FILE: join(dir, 'ca'),
      AGENTHUB_CLIENT_CERT_FILE: join(dir, 'cert'),
      AGENTHUB_CLIENT_KEY_FILE: join(dir, 'key'),
    });
    agent = await driver.connect('alice', { address: `127.0.0.1:${(proxy.address() as AddressInfo).port}` });
    await agent.work({ mailbox: 'chat', concurrency: 1 });
  });

  afterEach(async () => {
    await agent.close({}).catch(() => {});
    await driver.kill();
    for (const socket of sockets) socket.destroy();
  });

  afterAll(async () => {
    await once(proxy.close(), 'close');
    await broker.remove();
    rmSync(dir, { recursive: true });
  });

  test('opens the further connections of a session with a renewed certificate', async () => {
    await useAllConnections('before');
    // Twice, because the age has a jitter.
    await laterConnectionAged();
    await laterConnectionAged();
    renew('new');
    await useAllConnections('after');
  });

  const REWRITES: [string, () => void][] = [
    ['an empty token file', () => write('token', '\n')],
    ['a missing token file', () => rmSync(join(dir, 'token'))],
    ['an empty certificate file', () => write('cert', '')],
    ['a missing key file', () => rmSync(join(dir, 'key'))],
    ['a new certificate with the old key', () => write('cert', authority.issue('new').cert)],
  ];

  test.each(casesOf(REWRITES, ([id]) => /empty token|old key/.test(id)))(
    'goes on after it has reconnected with %s',
    async (id, rewrite) => {
      rewrite();
      for (const socket of sockets.splice(0)) socket.destroy();
      // The SDK has read the files when it has connected again, or has complained.
      await until(() => sockets.length > 0 || /AGENTHUB_CLIENT_|TLS|ssl|secur/i.test(driver.stderr));
      const call = agent.getTask({ mailbox: 'chat', id });
      renew('old');
      expect(await call).toBeNull();
      await useAllConnections(id.replaceAll(' ', '-'));
    },
  );
});
