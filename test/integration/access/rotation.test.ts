import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import { replacedFile } from '../../support/replaced-file.ts';
import { keySet, Signer, trustingIssuer } from '../../support/access/signer.ts';
import type { SteadyLoad } from '../../support/load/steady-load.ts';
import { steadyLoad } from '../../support/load/steady-load.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';

const { start } = brokers();
const hubs: Hub[] = [];
let dir: string;

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'agenthub-rotation-'));
});

afterEach(async () => {
  await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
  rmSync(dir, { recursive: true, force: true });
});

const put = (name: string, text: string): string => replacedFile(dir, name, text);

async function hubOf({ embedded }: TestBroker, agent: string, token: () => Promise<string>): Promise<Hub> {
  const hub = await connect({ address: `127.0.0.1:${embedded.grpcPort}`, agent, token });
  hubs.push(hub);
  return hub;
}

async function accepts(broker: TestBroker, token: string): Promise<boolean> {
  const call = broker.call(Broker.method.locate, { mailbox: 'x' }, { authorization: `Bearer ${token}` });
  return call.then(
    () => true,
    () => false,
  );
}

/** The number of denied calls so far. */
async function refused({ embedded }: TestBroker): Promise<number> {
  const text = await (await fetch(`http://127.0.0.1:${embedded.httpPort}/metrics`)).text();
  const values = [...text.matchAll(/^agenthub_denied_total\S* (\d+)/gm)].map(([, value]) => Number(value));
  return values.reduce((sum, value) => sum + value, 0);
}

/** Waits until the load has completed 50 more tasks. */
async function awaitProgress(load: SteadyLoad): Promise<void> {
  const before = load.done;
  await until(() => load.done > before + 50);
}

describe('credential rotation under load', () => {
  test('rotating a static token with an overlap loses no task and denies no call', async () => {
    const [old, fresh] = ['the-former-token-of-planners', 'the-new-token-of-planners'];
    const tokensFile = put('tokens', `${old} planner\n`);
    const broker = await start({ auth: { tokensFile }, metrics: { public: true } });
    let token = old;
    const [requester, worker] = [
      await hubOf(broker, 'asker', () => Promise.resolve(token)),
      await hubOf(broker, 'worker', () => Promise.resolve(token)),
    ];
    const load = await steadyLoad(requester, worker);
    await awaitProgress(load);
    put('tokens', `${old} planner\n${fresh} planner\n`);
    await until(() => broker.embedded.broker.sessions.size === 2 && accepts(broker, fresh));
    const before = await refused(broker);
    token = fresh;
    await awaitProgress(load);
    put('tokens', `${fresh} planner\n`);
    await until(async () => !(await accepts(broker, old)));
    const asked = await refused(broker);
    expect(asked - before).toBe(1);
    await awaitProgress(load);
    const later = await hubOf(broker, 'later', () => Promise.resolve(token));
    expect((await later.request({ to: 'w0', payload: 'x' })).text()).toBe('x');
    expect(await load.stop()).toBeGreaterThan(100);
    expect(await refused(broker)).toBe(asked);
  }, 60_000);

  test('rotating the keys of an issuer while tokens keep expiring loses no task and denies no call', async () => {
    const [one, two] = [await Signer.make('one'), await Signer.make('two')];
    const jwks = put('keys.json', keySet(one));
    const broker = await start({
      jwt: { ...trustingIssuer(jwks), clockSkewMs: '0' },
      metrics: { public: true },
      session: { heartbeatMs: '100ms', graceMs: '10s' },
    });
    let signer = one;
    let asked = 0;
    const token = (): Promise<string> => {
      asked++;
      return signer.sign('planner', { expires: 3 });
    };
    const load = await steadyLoad(await hubOf(broker, 'asker', token), await hubOf(broker, 'worker', token));
    await awaitProgress(load);
    put('keys.json', keySet(one, two));
    const fromTwo = await two.sign('probe', { expires: 600 });
    await until(() => accepts(broker, fromTwo));
    const before = await refused(broker);
    signer = two;
    // Clients with a token of the first key reconnect with a token of the second.
    const connections = asked;
    await until(() => asked >= connections + 2);
    expect(await refused(broker)).toBe(before);
    put('keys.json', keySet(two));
    const fromOne = await one.sign('probe', { expires: 600 });
    await until(async () => !(await accepts(broker, fromOne)));
    await awaitProgress(load);
    expect(await load.stop()).toBeGreaterThan(100);
  }, 60_000);
});

test('a CLI worker reconnects with the current token of its token file', async () => {
  const [old, fresh] = ['the-former-token-of-workers', 'the-new-token-of-workers'];
  const broker = await start({
    auth: { tokensFile: put('tokens', old), adminTokens: 'an-administrator-0123' },
  });
  const terminal = new TestTerminal({ PATH: process.env['PATH'] ?? '' });
  const at = ['--broker', `127.0.0.1:${broker.embedded.grpcPort}`, '--token-file', put('token', `${old}\n`)];
  const worked = terminal.run('work', 'echo', '--exec', 'cat', ...at);
  await until(() => terminal.stderr.text.includes('Working on echo'));
  put('token', `${fresh}\n`);
  put('tokens', fresh);
  await until(async () => !(await accepts(broker, old)));
  const hub = await hubOf(broker, 'asker', async () => fresh);
  expect((await hub.request({ to: 'echo', payload: 'hello' })).text()).toBe('hello');
  terminal.interrupt();
  expect((await worked).code).toBe(0);
});
