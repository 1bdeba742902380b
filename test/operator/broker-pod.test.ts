import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { CONFIG_FILE, FILES } from '../../operator/plan/resources/broker-config.ts';
import { plan } from '../../operator/plan/plan.ts';
import { HttpBrokerClient } from '../../operator/controller/broker-client.ts';
import type { PodAddress } from '../../operator/controller/broker-client.ts';
import { connect } from '../../src/client/index.ts';
import { loadConfig } from '../../src/config/load.ts';
import { accessWarnings } from '../../src/auth/warnings.ts';
import { startServer } from '../../src/server/server.ts';
import type { RunningServer } from '../../src/server/server.ts';
import { silent } from '../../src/std/logger.ts';
import { cluster, newClusterSnapshot } from './plan/support.ts';
import { Authority } from '../support/access/authority.ts';
import { TestBroker } from '../support/brokers/broker.ts';
import { TestTerminal } from '../support/brokers/terminal.ts';

interface Container {
  readonly env: readonly { name: string; value?: string; valueFrom?: { secretKeyRef?: { key: string } } }[];
  readonly livenessProbe: { httpGet: { path: string } };
  readonly readinessProbe: { httpGet: { path: string } };
}

const PRE_STOP = join(import.meta.dirname, '../../src/cli/pre-stop.ts');
const pods = new HttpBrokerClient({ timeoutMs: 60_000 });
const { signal } = new AbortController();

const dir = mkdtempSync(join(tmpdir(), 'agenthub-broker-pod-'));
const file = join(dir, CONFIG_FILE);
const { apply } = plan(newClusterSnapshot(cluster()));
const ofBrokers = (kind: string) =>
  apply.find((object) => object.kind === kind && object.metadata.name.startsWith('hub-default'))!;
const { template } = ofBrokers('StatefulSet').spec as { template: { spec: { containers: Container[] } } };
const container = template.spec.containers[0]!;

/** The content of a key of the generated Secrets. */
const secret = (key: string): string => `${key}-0123456789abcdef`;
/** The variables that the pod gets from Secrets. */
const env = Object.fromEntries(
  container.env.flatMap(({ name, valueFrom }) =>
    valueFrom?.secretKeyRef === undefined ? [] : [[name, secret(valueFrom.secretKeyRef.key)]],
  ),
);

let broker: RunningServer;
let address: PodAddress;

beforeAll(async () => {
  writeFileSync(file, (ofBrokers('ConfigMap')['data'] as Record<string, string>)[CONFIG_FILE]!);
  const flags = { grpcHost: '127.0.0.1', grpcPort: 0, httpHost: '127.0.0.1', httpPort: 0, dataLog: 'memory' };
  const privateFlags = { httpPrivateHost: '127.0.0.1', httpPrivatePort: 0 };
  broker = await startServer(loadConfig({ file, env, flags: { ...flags, ...privateFlags } }).config, silent);
  address = { ip: '127.0.0.1', port: broker.privateHttpPort!, token: secret('admin-token') };
});

afterAll(async () => {
  await broker?.stop();
  rmSync(dir, { recursive: true });
});

test("the configuration of the operator's broker pods causes no access warning", () => {
  expect(accessWarnings(loadConfig({ file, env, flags: {} }).config)).toEqual([]);
});

test("a broker pod's probes succeed without a token, also through a service mesh", async () => {
  for (const { httpGet } of [container.livenessProbe, container.readinessProbe]) {
    const headers = { 'x-forwarded-proto': 'http' };
    const response = await fetch(`http://127.0.0.1:${address.port}${httpGet.path}`, { headers });
    expect(response.status).toBe(200);
  }
});

test('the port behind the Service serves the task API, and neither metrics nor administration', async () => {
  const statusOf = async (path: string, token: string) => {
    const headers = { authorization: `Bearer ${secret(token)}` };
    return (await fetch(`http://127.0.0.1:${broker.httpPort}${path}`, { headers })).status;
  };
  expect(await statusOf('/v1/tasks', 'token')).toBe(200);
  expect(await statusOf('/v1/tasks', 'wrong')).toBe(401);
  for (const path of ['/metrics', '/capacity', '/drain', '/placement', '/v1/cluster'])
    expect([path, await statusOf(path, 'admin-token')]).toEqual([path, 404]);
});

test.each([
  [{ grpcMaxConnections: 300 }, 300],
  [{ grpcMaxConnections: 300, limitsSessions: 200 }, 200],
  [{ grpcMaxBufferBytes: '24MiB' }, 1024],
])('a broker with %j reports that it admits %i connections', async (limits, connectionLimit) => {
  const flags = { grpcPort: 0, httpPort: 0, dataLog: 'memory', metricsPublic: true, ...limits };
  const limited = await startServer(loadConfig({ env: {}, flags }).config, silent);
  try {
    const response = await fetch(`http://127.0.0.1:${limited.httpPort}/capacity`);
    expect(await response.json()).toMatchObject({ connectionLimit });
  } finally {
    await limited.stop();
  }
});

test('a broker reports the busiest mailbox of a shard to the operator, and not to the public', async () => {
  await using client = await connect({ address: `127.0.0.1:${broker.grpcPort}`, token: secret('token') });
  await Promise.all(Array.from({ length: 20 }, () => client.publish({ capability: 'ocr', payload: 'page' })));
  const { shards } = await pods.capacity(address, signal);
  expect(shards.filter(({ busiestMailbox }) => busiestMailbox !== undefined)).toMatchObject([
    { queued: 20, busiestMailbox: { name: 'type:ocr' } },
  ]);
  for (const token of [undefined, secret('token'), secret('wrong')]) {
    const report = await pods.capacity({ ...address, token }, signal);
    expect(report.shards).toHaveLength(shards.length);
    expect(JSON.stringify(report)).not.toContain('type:ocr');
  }
});

test("the operator's drain calls rely on its token, not on being local", async () => {
  await expect(pods.drain({ ...address, token: undefined }, signal)).rejects.toMatchObject({
    code: 'unauthenticated',
  });
  expect((await pods.drain(address, signal)).state).not.toBe('serving');
  expect((await pods.undrain(address, signal)).state).toBe('serving');
});

test("the preStop hook drains the broker with the pod's environment", async () => {
  await promisify(execFile)(process.execPath, [PRE_STOP, '60', `http://127.0.0.1:${address.port}`], {
    env,
  });
  expect((await pods.drainStatus(address, signal)).state).toBe('drained');
  await pods.undrain(address, signal);
});

test.each([[['tls.crt', 'tls.key', 'ca.crt']], [['tls.crt', 'tls.key']]])(
  'the command line in a pod verifies a certificate of a private CA, from a Secret with %j',
  async (keys) => {
    const authority = new Authority();
    const names = 'DNS:hub.agents.svc,DNS:*.hub-brokers.agents.svc';
    const [own, other] = [authority.issue('hub', { names }), authority.issue('hub', { names })];
    const mount = mkdtempSync(join(dir, 'tls-'));
    const files: Record<string, string> = {
      'tls.crt': own.cert,
      'tls.key': own.key,
      'ca.crt': authority.cert,
    };
    for (const key of keys) writeFileSync(join(mount, key), files[key]!);
    const encrypted = new TestBroker({
      tls: { certFile: join(mount, 'tls.crt'), keyFile: join(mount, 'tls.key') },
    });
    await using _removal = { [Symbol.asyncDispose]: () => encrypted.remove() };
    await encrypted.start();

    const snapshot = newClusterSnapshot(cluster({ tls: { secretName: 'tls' } }));
    const set = plan({
      ...snapshot,
      secrets: { ...snapshot.secrets, tls: { keys, fingerprint: '' } },
    }).apply.find(({ kind, metadata }) => kind === 'StatefulSet' && metadata.name === 'hub-default')!;
    const variables = (set.spec as { template: typeof template }).template.spec.containers[0]!.env.filter(
      ({ name, value }) => name.startsWith('AGENTHUB_CLIENT_') && value !== undefined,
    ).map(({ name, value }) => [
      name,
      value!.replace('$(POD_NAME)', 'hub-default-0').replace(FILES.tls, mount),
    ]);
    const inPod = {
      ...Object.fromEntries(variables),
      AGENTHUB_CLIENT_PORT: `${encrypted.embedded.grpcPort}`,
    };
    for (const command of [['shards'], ['task', 'publish', 'echo', 'hello']])
      expect(await new TestTerminal(inPod).run(...command)).toMatchObject({ code: 0 });

    writeFileSync(join(mount, 'other.crt'), other.cert);
    const refused = await new TestTerminal(inPod).run('shards', '--ca-file', join(mount, 'other.crt'));
    expect(refused.stderr).toContain('untrusted CA');
  },
);
