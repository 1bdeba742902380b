import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { keySet, Signer, trustingIssuer } from '../../support/access/signer.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { replacedFile } from '../../support/replaced-file.ts';

const POLICY = `
rules:
  - { who: ['group:admins', 'jwt:root'], be: ['*'], publish: ['*'], work: ['*'], read: ['*'], admin: ['*'] }
  - { who: ['group:monitors'], admin: [metrics, 'list*'] }
  - { who: ['group:platform'], read: ['*'], admin: ['*', namespaces] }
  - { who: ['jwt:ops', 'jwt:*@ops.example.org'], admin: [metrics, 'list*'] }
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
  const namespacesFile = replacedFile(
    dir,
    'namespaces',
    "namespaces: [{ name: default, who: ['jwt:member'] }]",
  );
  const { embedded } = await running.start({
    jwt: { ...trustingIssuer(replacedFile(dir, 'keys', keySet(signer))), ...jwt },
    auth: { namespacesFile, ...(policy && { policyFile: replacedFile(dir, 'policy', policy) }) },
  });
  const get = async (token: string, path: string, headers: object = {}) => {
    const response = await fetch(`http://127.0.0.1:${embedded.httpPort}${path}`, {
      headers: { authorization: `Bearer ${token}`, ...headers },
    });
    return { status: response.status, text: await response.text() };
  };
  return { get, address: `127.0.0.1:${embedded.grpcPort}` };
}

test.each([
  ['no policy', undefined],
  ['a group rule', POLICY],
])('with %s, a JWT without a tenant is refused until the namespaces file names it', async (_, policy) => {
  const { address, get } = await start(policy);
  const token = await tokenOf('ann', 'admins');
  await expect(connect({ address, token, env: {}, logger: false })).rejects.toMatchObject({
    code: 'permission',
  });
  expect(await get(token, '/v1/caller')).toEqual({
    status: 403,
    text: expect.stringMatching(/claim tenant is missing.*name: default, who:.*jwt:ann/),
  });
  await using hub = await connect({
    address,
    token: await tokenOf('member', 'admins'),
    env: {},
    logger: false,
  });
  await hub.work('type:echo', () => 'done');
  expect((await hub.request({ to: 'type:echo' })).text()).toBe('done');
});

test('only a rule for the platform applies to a JWT without a tenant', async () => {
  const { get } = await start(POLICY);
  const statuses = async (name: string, group: string): Promise<number[]> => {
    const token = await tokenOf(name, group);
    const replies = await Promise.all([
      ...['/v1/mailboxes', '/metrics', '/v1/shards'].map((path) => get(token, path)),
      get(token, '/v1/mailboxes', { 'agenthub-namespace': 'beta' }),
    ]);
    return replies.map(({ status }) => status);
  };
  expect(await statuses('ann', 'admins')).toEqual([403, 403, 403, 403]);
  expect(await statuses('ann', 'monitors')).toEqual([403, 403, 403, 403]);
  expect(await statuses('root', 'none')).toEqual([403, 403, 403, 403]);
  expect(await statuses('ops', 'admins')).toEqual([200, 200, 200, 403]);
  expect(await statuses('eva@ops.example.org', 'none')).toEqual([200, 200, 200, 403]);
  expect(await statuses('ann', 'platform')).toEqual([200, 200, 200, 200]);
});

test('a broker without tenants refuses nobody', async () => {
  const { get } = await start(POLICY, {});
  expect((await get(await tokenOf('ann', 'admins'), '/v1/shards')).status).toBe(200);
});
