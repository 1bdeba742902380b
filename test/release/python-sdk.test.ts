/** The tests of the Python SDK that need the broker of a release. */
import { expect, jest, test } from '@jest/globals';
import { pytestFailures } from '../support/clients/pytest.ts';
import { preparePython } from '../support/clients/python.ts';
import { Sandbox, TIMEOUT_MS } from './sandbox.ts';
import { RELEASES } from './versions.ts';

jest.setTimeout(TIMEOUT_MS);

async function failuresWith(version: string, part: string, variables = {}): Promise<string> {
  const { path, env } = await preparePython();
  await using sandbox = new Sandbox();
  const release = RELEASES.find((each) => each.version === version)!;
  const { grpc } = await sandbox.serve(release.cli, '--data-log', 'memory');
  const broker = { embedded: { grpcPort: Number(grpc.split(':')[1]) }, dir: sandbox.dir };
  return await pytestFailures({ path, env: { ...env, ...variables } }, broker, part);
}

test('the Python SDK works with a broker of release 0.1.0, and each new feature says to upgrade the broker', async () => {
  expect(await failuresWith('0.1.0', 'configured/test_first_release.py')).toBe('');
});

test('the Python SDK reads each stream with its own call from a broker of release 0.3.0', async () => {
  expect(await failuresWith('0.3.0', 'broker/test_shared_readers.py', { TEST_SEPARATE_READERS: '1' })).toBe(
    '',
  );
});
