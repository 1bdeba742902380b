import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import type { Logger } from '../../../src/std/logger.ts';
import { silent } from '../../../src/std/logger.ts';
import { ISSUER, keySet, Signer } from '../../support/access/signer.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { replacedFile } from '../../support/replaced-file.ts';
import { until } from '../../support/inbox.ts';

const POLICY = `
rules:
  - { who: ['group:admins', 'jwt:root'], be: ['*'], publish: ['*'], work: ['*'], read: ['*'], admin: ['*'] }
  - { who: ['group:monitors'], admin: [metrics, 'list*'] }
  - { who: ['group:platform'], read: ['*'], admin: ['*', namespaces] }
  - { who: ['token:*', loopback], admin: ['*'] }
`;

const running = brokers();
let dir: string;
let signer: Signer;

beforeAll(async () => {
  dir = mkdtempSync(join(tmpdir(), 'agenthub-no-tenant-'));
  signer = await Signer.make();
});

afterAll(() => rmSync(dir, { recursive: true, force: true }));

function tokenOf(name: string, group: string): Promise<string> {
  return signer.sign(name, { expires: 3600, groups: [group] });
}

async function start(policy?: string, jwt: object = { namespaceClaim: 'tenant' }) {
  const warnings: string[] = [];
  const logger: Logger = {
    ...silent,
    child: () => logger,
    warn: (_fields, message) => void (message.includes('a JWT') && warnings.push(message)),
  };
  const { embedded } = await running.start(
    {
      jwt: { issuer: ISSUER, jwks: replacedFile(dir, 'keys', keySet(signer)), ...jwt },
      auth: policy === undefined ? {} : { policyFile: replacedFile(dir, 'policy', policy) },
    },
    logger,
  );
  const get = async (token: string, path: string, headers: object = {}) => {
    const response = await fetch(`http://127.0.0.1:${embedded.httpPort}${path}`, {
      headers: { authorization: `Bearer ${token}`, ...headers },
    });
    return { status: response.status, text: await response.text() };
  };
  return { warnings, get, address: `127.0.0.1:${embedded.grpcPort}` };
}

test.each([
  ['no policy', undefined],
  ['a group rule', POLICY],
])('with %s, a JWT without a tenant works in the default namespace', async (_, policy) => {
  const { address, get } = await start(policy);
  const token = await tokenOf('ann', 'admins');
  await using hub = await connect({ address, token, env: {}, logger: false });
  await hub.work('type:echo', () => 'done');
  expect((await hub.request({ to: 'type:echo' })).text()).toBe('done');
  expect(await get(token, '/metrics')).toEqual({
    status: 403,
    text: expect.stringMatching(/claim tenant is missing.*name: default, who:.*jwt:ann/),
  });
});

test('only a rule for the platform, or a verb that is spelled out, reaches beyond the default namespace', async () => {
  const { get } = await start(POLICY);
  const statuses = async (name: string, group: string): Promise<number[]> => {
    const token = await tokenOf(name, group);
    const replies = await Promise.all([
      ...['/v1/mailboxes', '/metrics', '/v1/shards'].map((path) => get(token, path)),
      get(token, '/v1/mailboxes', { 'agenthub-namespace': 'beta' }),
    ]);
    return replies.map(({ status }) => status);
  };
  expect(await statuses('ann', 'admins')).toEqual([200, 403, 403, 403]);
  expect(await statuses('ann', 'monitors')).toEqual([200, 200, 403, 403]);
  expect(await statuses('ann', 'platform')).toEqual([200, 200, 200, 200]);
  expect(await statuses('root', 'none')).toEqual([200, 200, 200, 200]);
});

test('the broker warns about the fall back and each affected rule, also after a reload', async () => {
  const { warnings } = await start(POLICY);
  expect(warnings.splice(0)).toEqual(
    [
      /falls back .* jwt.requireNamespace/,
      /^rule 1 .* ambiguous.* jwt:root /,
      /^rule 1 .* group:admins /,
      /^rule 2 /,
    ].map((text) => expect.stringMatching(text)),
  );
  replacedFile(dir, 'policy', "rules: [{ name: new, who: ['*'], admin: ['*'] }]");
  await until(() => warnings.length === 2);
  expect(warnings[1]).toContain('rule 1 (new)');
});

test('a broker without tenants confines nobody, and does not warn', async () => {
  const { warnings, get } = await start(POLICY, {});
  expect([warnings, (await get(await tokenOf('ann', 'admins'), '/v1/shards')).status]).toEqual([[], 200]);
});

test('jwt.requireNamespace refuses the token without a policy too', async () => {
  const { warnings, get } = await start(undefined, { namespaceClaim: 'tenant', requireNamespace: true });
  expect([warnings, (await get(await tokenOf('ann', 'admins'), '/v1/caller')).status]).toEqual([[], 403]);
});
