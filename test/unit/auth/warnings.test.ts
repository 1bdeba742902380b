import { expect, test } from '@jest/globals';
import { loadConfig } from '../../../src/config/load.ts';
import { accessWarnings } from '../../../src/auth/warnings.ts';
import { startServer } from '../../../src/server/server.ts';
import { silent } from '../../../src/std/logger.ts';

const ADMINS = { 'auth-admin-tokens-file': 'admins' };
const AGENTS = { 'auth-tokens-file': 'tokens' };
const CORS = { 'http-cors-origins': 'https://app.example.org' };

function configOf(flags: Readonly<Record<string, string>>) {
  return loadConfig({ env: {}, flags }).config;
}

test.each([
  {},
  { 'grpc-host': '0.0.0.0', ...ADMINS },
  { 'grpc-host': '0.0.0.0', ...AGENTS },
  { ...ADMINS, ...CORS },
  { ...ADMINS, ...AGENTS, ...CORS, insecure: 'true' },
])('the settings %j cause no warning', (flags) => {
  expect(accessWarnings(configOf(flags))).toEqual([]);
});

test.each([
  [{ insecure: 'true' }, /insecure is set.* all tasks/],
  [{ insecure: 'true', 'auth-policy-file': 'policy.yaml' }, /has the permissions of "anonymous"/],
  [CORS, /\(https:\/\/app\.example\.org\) are local callers/],
])('the settings %j cause the warning %s', (flags, warning) => {
  expect(accessWarnings(configOf(flags))).toEqual([expect.stringMatching(warning)]);
});

test('a broker logs its access warnings at start', async () => {
  const config = configOf({
    insecure: 'true',
    port: '0',
    'http-port': '0',
    'data-log': 'memory',
    shards: '1',
  });
  const warnings: string[] = [];
  const broker = await startServer(config, { ...silent, warn: (_, message) => warnings.push(message) });
  await broker.stop();
  expect(warnings).toContainEqual(expect.stringContaining('insecure is set'));
});
