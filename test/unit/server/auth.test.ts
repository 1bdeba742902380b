import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { rootCertificates } from 'node:tls';
import { afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import type { Caller } from '../../../src/auth/access-control.ts';
import { configSchema } from '../../../src/config/schema.ts';
import { Metrics } from '../../../src/obs/metrics.ts';
import { createAuth } from '../../../src/server/auth.ts';
import { watchCertificates } from '../../../src/server/http.ts';
import { promised } from '../../../src/std/done.ts';
import { silent as logger } from '../../../src/std/logger.ts';
import { systemClock as clock } from '../../../src/std/system.ts';
import { Authority } from '../../support/access/authority.ts';
import { ISSUER, keySet, Signer } from '../../support/access/signer.ts';
import { replacedFile } from '../../support/replaced-file.ts';

const SCHEMA = configSchema(2 ** 30);
const TOKEN = 'agent-token-0123456';
const metrics = new Metrics({ clock, taskTypes: 1 });
let dir: string;
let signer: Signer;

beforeAll(async () => {
  signer = await Signer.make();
});
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'agenthub-auth-'));
});
afterEach(() => rmSync(dir, { recursive: true }));

const put = (name: string, text: string): string => replacedFile(dir, name, text);
const issuer = () => ({ issuer: ISSUER, jwks: put('keys', keySet(signer)) });
const mutualTls = () => ({ certFile: 'tls.crt', keyFile: 'tls.key', clientCaFile: 'ca.crt' });

/** Authenticates a call from this machine. `dir` stands for the folder of the pod's service account. */
async function callerOf(settings: object, token?: string): Promise<Caller> {
  const auth = createAuth(SCHEMA.parse(settings), { clock, logger, metrics }, dir);
  auth.close();
  const authorization = token && `Bearer ${token}`;
  const call = { authorization, address: '127.0.0.1', certificate: () => undefined, peer: '', action: '' };
  return await promised<Caller>((done) => auth.access.authenticate(call, done));
}

describe('a local caller without credentials', () => {
  const credentials: [string, () => Record<string, object>][] = [
    ['agent tokens', () => ({ auth: { tokens: TOKEN } })],
    ['admin tokens', () => ({ auth: { adminTokens: TOKEN } })],
    ['an empty token file', () => ({ auth: { tokensFile: put('tokens', '') } })],
    ['an empty file of admin tokens', () => ({ auth: { adminTokensFile: put('tokens', '') } })],
    ['an issuer', () => ({ jwt: { ...issuer(), requiredClaims: 'org=acme' } })],
    ['service accounts', () => ({ serviceAccounts: { ...issuer(), namespaced: true } })],
    ['client certificates', () => ({ auth: { certificates: 'cn' }, tls: mutualTls() })],
  ];

  test.each(credentials)('is refused with %s, even if the policy names it', async (_, settingsOf) => {
    const settings = settingsOf();
    const policyFile = put('policy', "rules: [{ who: [loopback], admin: ['*'] }]");
    for (const each of [settings, { ...settings, auth: { ...settings['auth'], policyFile } }]) {
      await expect(callerOf(each)).rejects.toMatchObject({
        code: 'unauthenticated',
        message: expect.stringContaining('also on its own machine; send "authorization: Bearer <token>"'),
      });
    }
  });

  test.each([...credentials, ['insecure', () => ({ insecure: true })] as never])(
    'can have no groups with %s',
    async (_, settingsOf) => {
      const settings = settingsOf();
      const grouped = { ...settings, auth: { ...settings['auth'], localGroups: 'clerks' } };
      await expect(callerOf(grouped)).rejects.toMatchObject({ code: 'invalid', field: 'auth.localGroups' });
    },
  );

  test('is anonymous with insecure, and is told how to administer', async () => {
    const { principal, permissions } = await callerOf({ insecure: true });
    expect(principal).toMatchObject({ name: 'anonymous', role: 'agent' });
    expect(permissions.refusal({ verb: 'admin', resource: 'drain' }, '')?.message).toContain(
      'auth.adminTokens',
    );
  });

  test('is an administrator with its groups if nothing is configured', async () => {
    const { principal } = await callerOf({ auth: { localGroups: 'clerks, system:masters' } });
    expect(principal).toMatchObject({
      name: 'loopback',
      role: 'admin',
      groups: ['clerks', 'system:masters'],
    });
  });

  test('is not the way in for mutual TLS that names no principal', async () => {
    await expect(callerOf({ tls: mutualTls() })).rejects.toMatchObject({ field: 'auth.certificates' });
  });
});

describe('service accounts', () => {
  const tokenOf = (namespace: string, claims = {}) =>
    signer.sign(`system:serviceaccount:${namespace}:a`, claims);
  const nameOf = async (namespace: string, auth = {}, more = {}) =>
    (await callerOf({ serviceAccounts: { ...issuer(), ...more }, auth }, await tokenOf(namespace))).principal
      .name;

  test("without a policy, only the broker's own Kubernetes namespace is admitted", async () => {
    put('token', await tokenOf('agents', { audience: 'api' }));
    expect(await nameOf('agents')).toBe('serviceaccount:agents/a');
    for (const other of ['ci', 'agents-2', 'default']) {
      await expect(nameOf(other)).rejects.toMatchObject({
        code: 'permission',
        message: expect.stringMatching(/Kubernetes namespace agents.*auth\.policyFile/),
      });
    }
  });

  test('a policy, or a namespace for each, admits the others', async () => {
    expect(await nameOf('ci', { policyFile: put('policy', 'rules: []') })).toBe('serviceaccount:ci/a');
    expect(await nameOf('ci', {}, { namespaced: true })).toBe('serviceaccount:ci/a');
  });

  test('a namespaces file admits only those that it names', async () => {
    const namespacesFile = put(
      'namespaces',
      "namespaces: [{ name: acme, who: ['group:serviceaccounts:acme'] }]",
    );
    expect(await nameOf('acme', { namespacesFile })).toBe('serviceaccount:acme/a');
    await expect(nameOf('ci', { namespacesFile })).rejects.toMatchObject({ code: 'permission' });
  });

  test('outside a pod of the issuer, a broker without a restriction does not start', async () => {
    const refusal = { code: 'invalid', field: 'auth.policyFile' };
    await expect(nameOf('agents')).rejects.toMatchObject(refusal);
    put('token', await tokenOf('agents', { issuer: 'https://another-cluster.example.org' }));
    await expect(nameOf('agents')).rejects.toMatchObject(refusal);
  });
});

describe('an issuer', () => {
  test.each([{}, { namespaceClaim: 'org' }, { audience: 'our-own' }])('is refused with only %j', (more) => {
    expect(() => SCHEMA.parse({ jwt: { ...issuer(), ...more } })).toThrow(/or set auth\.policyFile/);
  });

  test('jwt.requireNamespace can only be true', () => {
    expect(SCHEMA.safeParse({ jwt: { requireNamespace: true } }).success).toBe(true);
    expect(() => SCHEMA.parse({ jwt: { requireNamespace: false } })).toThrow(/auth\.namespacesFile/);
  });

  test('of client certificates may be a public CA only under a policy', () => {
    const authority = new Authority();
    const { cert, key } = authority.issue();
    const clientCaFile = put('ca', [authority.cert, ...rootCertificates].join('\n'));
    const tls = { certFile: put('cert', cert), keyFile: put('key', key), clientCaFile };
    const watch = (auth: object) => () => watchCertificates(SCHEMA.parse({ tls, auth }), logger, metrics);
    expect(watch({ certificates: 'dns' })).toThrow(/public CA.*auth\.policyFile/);
    expect(watch({ certificates: 'dns', policyFile: 'policy.yaml' })).not.toThrow();
  });
});
