import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from '@jest/globals';
import { Sandbox } from '../../release/sandbox.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { CERTIFICATE, KEY } from '../../support/access/certificate.ts';
import { pytestFailures } from '../../support/clients/pytest.ts';
import type { Python } from '../../support/clients/python.ts';
import { preparePython } from '../../support/clients/python.ts';

const SUITE_MS = 600_000;

const python = await preparePython();
const oldest = await preparePython('oldest');
const { start } = brokers();

async function failuresOf(environment: Python, ...parts: string[]): Promise<string> {
  return pytestFailures(environment, await start(), ...parts);
}

describe('the Python SDK', () => {
  test.each(['unit', 'broker', 'uploads'])(
    'passes the tests in packages/python/tests/%s',
    async (part) => {
      expect(await failuresOf(python, part)).toBe('');
    },
    SUITE_MS,
  );

  test('works with the oldest protobuf and gRPC that it allows', async () => {
    // test/e2e/runtimes.test.ts runs all tests.
    const parts = ['configured/test_oldest_versions.py', 'broker/test_browse.py', 'broker/test_handlers.py'];
    expect(await failuresOf(oldest, ...parts)).toBe('');
  });

  test('has the license of the project', () => {
    expect(readFileSync('packages/python/LICENSE', 'utf8')).toBe(readFileSync('LICENSE', 'utf8'));
  });

  test('works with TLS and a token', async () => {
    await using sandbox = new Sandbox();
    const { dir } = sandbox;
    const [certFile, keyFile] = [join(dir, 'cert.pem'), join(dir, 'key.pem')];
    writeFileSync(certFile, CERTIFICATE);
    writeFileSync(keyFile, KEY);
    const { embedded } = await start({
      tls: { certFile, keyFile },
      auth: { tokens: ['a-token-that-is-known'] },
    });
    expect(await pytestFailures(python, { embedded, dir }, 'configured/test_tls.py')).toBe('');
  });
});
