import { globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { parse } from 'yaml';
import { UNCHECKED_CONFIG } from '../../../../operator/plan/context.ts';
import { plan } from '../../../../operator/plan/plan.ts';
import type { Plan } from '../../../../operator/plan/plan.ts';
import type { Snapshot } from '../../../../operator/plan/snapshot.ts';
import { CONFIG_FILE } from '../../../../operator/plan/resources/broker-config.ts';
import { loadConfig } from '../../../../src/config/load.ts';
import type { Config } from '../../../../src/config/schema.ts';
import { cluster, pod, newClusterSnapshot } from '../support.ts';

const CHART = join(import.meta.dirname, '../../../../charts/agenthub');
const dir = mkdtempSync(join(tmpdir(), 'agenthub-operator-config-'));

afterAll(() => rmSync(dir, { recursive: true }));

function planned(spec: object, annotations: object = {}, pods: Snapshot['pods'] = {}): Plan {
  return plan({ ...newClusterSnapshot(cluster(spec, { annotations })), pods });
}

/** The message about an invalid configuration, if there is one. */
function refusal({ status }: Plan): string | undefined {
  return status.conditions?.find(({ type, reason }) => type === 'Degraded' && reason === 'InvalidConfig')
    ?.message;
}

const configMapOf = ({ apply }: Plan) =>
  apply.find(({ kind, metadata }) => kind === 'ConfigMap' && metadata.name.startsWith('hub-default'))!;

/** Loads the planned configuration as a broker does. */
function loadedByBroker(made: Plan): Config {
  const file = join(dir, CONFIG_FILE);
  writeFileSync(file, (configMapOf(made)['data'] as Record<string, string>)[CONFIG_FILE]!);
  return loadConfig({ file, env: {}, flags: {} }).config;
}

test.each([
  [
    { limits: { batchTask: 1 } },
    'spec.config.limits.batchTask is an unknown key (did you mean limits.batchTasks?)',
  ],
  [{ log: { levels: { a: 1 } } }, 'spec.config.log.levels.a is an unknown key'],
  [{ tracing: { endpoint: 'http://otel:4318:x' } }, 'spec.config.tracing.endpoint is not accepted'],
  [{ console: { logsUrl: 'https://logs.test/{id}' } }, 'spec.config.console.logsUrl is not accepted'],
  [{ log: { level: 'loud' } }, 'spec.config.log.level is not accepted; use '],
  [{ limits: { taskBytes: '1GiB' } }, 'spec.config.limits.taskBytes is not accepted'],
  [{ delivery: { throttles: ['type:a=fast'] } }, 'spec.config.delivery.throttles is not accepted'],
  [{ session: { heartbeatMs: '1m' } }, 'spec.config.session.timeoutMs must be at least session.heartbeatMs'],
])('the operator refuses the configuration %j, as a broker would', (config, message) => {
  const made = planned({ config });
  expect(() => loadedByBroker(made)).toThrow(message.split(' ')[0].replace('spec.config.', ''));
  expect(refusal(made)).toContain(message);
  expect(made.apply.filter(({ kind }) => kind === 'StatefulSet')).toEqual([]);
});

test.each([
  { limits: { batchTasks: 5000, memoryHighWaterBytes: '50%' } },
  { service: { version: 1.5, environment: true } },
  { log: { level: null }, limits: { unknown: null, empty: {} } },
  { delivery: { throttles: ['type:a=5', 'type:b=60/1m'] } },
  { grpc: { port: 'overridden by the operator' } },
])('the operator accepts the configuration %j, as a broker would', (config) => {
  const made = planned({ config });
  expect(() => loadedByBroker(made)).not.toThrow();
  expect(refusal(made)).toBeUndefined();
});

test.each(globSync('values/*.yaml', { cwd: CHART }))('the configuration in %s is valid', (file) => {
  const values = parse(readFileSync(join(CHART, file), 'utf8')) as { cluster: { spec: object } };
  expect(refusal(planned(values.cluster.spec))).toBeUndefined();
});

test('the operator also validates the keys that it derives from other fields of the spec', () => {
  const made = planned({ durability: { maxBytesPerShard: '-1Gi' } });
  expect(refusal(made)).toContain('the broker configuration key nats.maxBytesPerShard is not accepted');
});

test('the annotation exempts the keys of a newer broker from validation, and no others', () => {
  const annotations = { [UNCHECKED_CONFIG]: 'limits.future, log.level' };
  const config = { limits: { future: 1 }, log: { level: 'trace-all' } };
  expect(refusal(planned({ config }))).toContain(UNCHECKED_CONFIG);
  expect(refusal(planned({ config }, annotations))).toBeUndefined();
  const withTypo = { ...config, session: { timeout: '1m' } };
  expect(refusal(planned({ config: withTypo }, annotations))).toMatch(/^spec.config.session.timeout is/);
});

test.each([
  [true, undefined],
  [false, expect.stringContaining('limits.future')],
])(
  'a configuration that a broker runs with is valid only if that broker is ready (%s)',
  (ready, expected) => {
    const spec = { config: { limits: { future: 1 } } };
    const configMaps = [configMapOf(planned(spec)).metadata.name];
    expect(
      refusal(planned(spec, {}, { default: [pod(0, { ready, configMaps, image: 'agenthub:1' })] })),
    ).toEqual(expected);
  },
);

test('auth.jwt.requiredClaims reaches the brokers, and is left out while it is unset', () => {
  const jwt = { issuer: 'https://id.example.org', jwksUrl: 'https://id.example.org/keys' };
  const requiredClaims = { 'realm_access.roles': ['agent', 'a,b'], account: ['0123'] };
  const made = planned({ auth: { jwt: { ...jwt, requiredClaims } } });
  expect(refusal(made)).toBeUndefined();
  expect(loadedByBroker(made).jwt.requiredClaims).toEqual(requiredClaims);
  expect(JSON.stringify(planned({ auth: { jwt } }).apply)).not.toContain('requiredClaims');
});

const JWT = {
  issuer: 'https://id.example.org',
  jwksUrl: 'https://id.example.org/keys',
  requiredClaims: { hd: ['example.org'] },
};

test('each field of auth.jwt.sso reaches the brokers, and the section is left out while it is unset', () => {
  const sso = {
    clientId: 'agenthub',
    scopes: ['groups'],
    parameters: 'audience=hub',
    token: 'id',
    providerOrigins: ['https://tokens.example.org'],
    mcpScopes: ['tasks'],
    mcpAuthorizationServer: 'https://id.example.org/mcp',
  };
  const config = loadedByBroker(planned({ auth: { jwt: { ...JWT, sso } } }));
  expect(config.sso).toEqual(sso);
  expect(loadedByBroker(planned({ auth: { jwt: { ...JWT, sso: {} } } })).sso.clientId).toBeUndefined();
  expect(JSON.stringify(configMapOf(planned({ auth: { jwt: JWT } })))).not.toContain('sso:');
});

test('an auth.jwt.sso that brokers would refuse is reported', () => {
  const sso = { clientId: 'console', token: 'id' };
  expect(refusal(planned({ auth: { jwt: { ...JWT, sso } } }))).toContain('jwt.audience must include console');
});

test('the residency of the default pool reaches its brokers, and is left out while it is unset', () => {
  const pools = [{ name: 'default', natsTags: ['region:eu'], payloads: 'confined' }];
  const made = planned({ pools, nats: { external: { servers: ['nats:4222'] } } });
  expect(loadedByBroker(made).cluster).toMatchObject({ poolTags: ['region:eu'], poolPayloads: 'confined' });
  expect(JSON.stringify(configMapOf(planned({}))['data'])).not.toContain('cluster:');
});
