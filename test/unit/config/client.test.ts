import { readFileSync } from 'node:fs';
import { expect, test } from '@jest/globals';
import { brokerTargets } from '../../../src/config/broker-targets.ts';
import { loadConfig } from '../../../src/config/load.ts';
import type { ConfigInputs } from '../../../src/config/load.ts';

interface Vector {
  readonly title: string;
  readonly env: ConfigInputs['env'];
  readonly addresses?: readonly string[];
  readonly token?: string;
  readonly namespace?: string;
  readonly error?: string;
}

const VECTORS = JSON.parse(
  readFileSync(`${import.meta.dirname}/../../conformance/sdk/environment.json`, 'utf8'),
) as readonly Vector[];

function load(env: ConfigInputs['env'], flags: ConfigInputs['flags'] = {}) {
  return loadConfig({ env, flags, only: ['client'] });
}

test.each(VECTORS.filter(({ error }) => error === undefined))(
  'a client command reads the environment like the SDKs: $title',
  ({ env, addresses, token, namespace }) => {
    const loaded = load(env);
    const { client } = loaded.config;
    expect([brokerTargets(loaded), client.token, client.namespace]).toEqual([addresses, token, namespace]);
  },
);

test.each(VECTORS.filter(({ error }) => error !== undefined))(
  'a client command names the variable with $title',
  ({ env, error }) => {
    expect(() => brokerTargets(load(env))).toThrow(error);
  },
);

test.each([
  ['a', ['a:7000']],
  ['a:1', ['a:1']],
  [':1', ['hub:1']],
  ['', ['hub:6000']],
  ['[::1]:1', ['[::1]:1']],
  ['[::1]', ['[::1]:7000']],
  ['grpc://a:1', ['a:1']],
  ['a:1, grpc://b', ['a:1', 'b:7000']],
  ['unix:/run/hub.sock', ['unix:/run/hub.sock']],
])('--broker %j overrides the environment, and gives the targets %j', (broker, targets) => {
  const env = { AGENTHUB_BROKER_ADDR: 'hub:6000', AGENTHUB_BROKER_PORT: '7000' };
  expect(brokerTargets(load(env, { broker }))).toEqual(targets);
});

test.each(['a:99999', 'a:1,', 'http://a'])('--broker %j is refused by the name of the flag', (broker) => {
  expect(() => brokerTargets(load({}, { broker }))).toThrow(/^--broker must be a host and a port/);
});

test('the port of an address is shown as client.port, with the source of the address', () => {
  const { config, sources } = load({ AGENTHUB_BROKER_ADDR: 'grpc://hub:6000' });
  expect(config.client).toMatchObject({ host: 'hub', port: 6000 });
  expect(sources['client.port']).toBe('env AGENTHUB_BROKER_ADDR');
});

test("unknown variables and a broker's wrong settings don't stop a client command", () => {
  const env = { AGENTHUB_MY_FEATURE: '1', LOG_LEVEL: 'loud', AGENTHUB_WORKERS: '2' };
  expect(load(env).warnings).toEqual([]);
});

test('a misspelled client variable causes a warning', () => {
  expect(load({ AGENTHUB_CLIENT_TOKN: 'x' }).warnings).toEqual([
    'unknown variable AGENTHUB_CLIENT_TOKN; did you mean AGENTHUB_CLIENT_TOKEN?',
  ]);
});

test('a wrong client address does not stop a broker', () => {
  const env = { AGENTHUB_BROKER_ADDR: 'http://hub:8080' };
  expect(loadConfig({ env, flags: {} }).config.grpc.port).toBe(50_051);
});

test.each(['AGENTHUB_COMMAND', 'AGENTHUB_NODE'])(
  '%s, which finds a program, does not stop a broker',
  (name) => {
    expect(loadConfig({ env: { [name]: '/opt/program' }, flags: {} }).warnings).toEqual([]);
  },
);
