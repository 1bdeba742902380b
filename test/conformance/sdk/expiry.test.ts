/** A broker checks the credentials of a session only once per heartbeat, so another call may be the first to see them expire. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { silent } from '../../../src/std/logger.ts';
import { brokerClock, systemClock } from '../../../src/std/system.ts';
import { Authority } from '../../support/access/authority.ts';
import { keySet, Signer, trustingIssuer } from '../../support/access/signer.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { replacedFile } from '../../support/replaced-file.ts';
import type { Agent } from './driver.ts';
import { Driver, DRIVERS } from './driver.ts';
import type { Step } from './protocol.ts';

/** The first run compiles the Go SDK, or installs the Python SDK. */
const PREPARE_MS = 600_000;
const LIFETIME_S = 120;

const output = (text: string): Step => ({ do: 'output', chunks: [{ text }] });

const CASES = ['JWT', 'certificate'].flatMap((kind) =>
  Object.entries(DRIVERS).map(([sdk, prepare]) => [kind, sdk, prepare] as const),
);

describe.each(CASES)('when its %s expires, the %s SDK', (kind, _sdk, prepare) => {
  const authority = new Authority();
  const warn = jest.fn();
  let dir: string;
  let signer: Signer;
  let broker: TestBroker;
  let driver: Driver;
  let agent: Agent;

  async function issue(expires: number): Promise<void> {
    replacedFile(dir, 'token', await signer.sign('alice', { expires }));
    const { cert, key } = authority.issue('alice', { days: expires / 86_400 });
    replacedFile(dir, 'client.crt', cert);
    replacedFile(dir, 'client.key', key);
  }

  async function expire(): Promise<void> {
    await issue(10 * LIFETIME_S);
    jest.spyOn(brokerClock, 'now').mockImplementation(() => systemClock.now() + 2 * LIFETIME_S * 1000);
  }

  beforeAll(async () => {
    dir = mkdtempSync(join(tmpdir(), 'agenthub-expiry-'));
    signer = await Signer.make();
    const jwt = trustingIssuer(replacedFile(dir, 'keys.json', keySet(signer)));
    const logger = { ...silent, warn, child: () => logger };
    const { cert, key } = authority.issue();
    const tls = {
      certFile: replacedFile(dir, 'broker.crt', cert),
      keyFile: replacedFile(dir, 'broker.key', key),
      clientCaFile: replacedFile(dir, 'ca.crt', authority.cert),
    };
    broker = new TestBroker(kind === 'JWT' ? { jwt } : { tls, auth: { certificates: 'cn' } }, logger);
    await broker.start();
    const tokenFile = { AGENTHUB_CLIENT_TOKEN_FILE: join(dir, 'token') };
    const certificateFiles = {
      AGENTHUB_CLIENT_CA_FILE: tls.clientCaFile,
      AGENTHUB_CLIENT_CERT_FILE: join(dir, 'client.crt'),
      AGENTHUB_CLIENT_KEY_FILE: join(dir, 'client.key'),
    };
    driver = new Driver(await prepare(dir), kind === 'JWT' ? tokenFile : certificateFiles);
  }, PREPARE_MS);

  beforeEach(async () => {
    await issue(LIFETIME_S);
    agent = await driver.connect('alice', { address: `127.0.0.1:${broker.embedded.grpcPort}` });
    warn.mockClear();
  });

  afterEach(async () => {
    jest.restoreAllMocks();
    await agent.close({});
  });

  afterAll(async () => {
    await driver.kill();
    await broker.remove();
    rmSync(dir, { recursive: true });
  });

  test('resumes its readers with new credentials, keeps its lease, and causes no audit warning', async () => {
    const task = { mailbox: 'chat', id: 'turn' };
    const steps: Step[] = [output('before '), { do: 'awaitGate', text: 'renewed' }, output('after')];
    await agent.work({ mailbox: 'chat', concurrency: 1 });
    const stream = agent.stream({ task: { ...task, steps } });
    await driver.event('alice: event 2');
    await expire();
    // A new reader makes the broker check the token of the shared call.
    expect((await agent.events({ ...task, limit: 2 })).text).toBe('before ');
    await agent.openGate({ name: 'renewed' });
    const { text, events } = await stream;
    expect([text, events.length]).toEqual(['before after', 4]);
    // A reader that stalls retries with the expired token, which is audited.
    expect(warn.mock.calls).toEqual([]);
  });

  test('repeats a refused call with new credentials', async () => {
    const task = { mailbox: 'idle', id: 'queued' };
    await agent.publish({ task });
    await expire();
    expect(await agent.getTask(task)).toMatchObject({ state: 'queued' });
  });
});
