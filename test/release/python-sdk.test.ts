/** The tests of the Python SDK that need the broker of a release. */
import { expect, jest, test } from '@jest/globals';
import { pytestFailures } from '../support/clients/pytest.ts';
import { preparePython } from '../support/clients/python.ts';
import { Sandbox, TIMEOUT_MS } from './sandbox.ts';
import { LAST_RELEASE, RELEASES } from './versions.ts';

jest.setTimeout(TIMEOUT_MS);

async function failuresWith(version: string, flags: string[], part: string, variables = {}): Promise<string> {
  const { path, env } = await preparePython();
  await using sandbox = new Sandbox();
  const release = RELEASES.find((each) => each.version === version)!;
  const { grpc } = await sandbox.serve(release.cli, '--data-log', 'memory', ...flags);
  const broker = { embedded: { grpcPort: Number(grpc.split(':')[1]) }, dir: sandbox.dir };
  return await pytestFailures({ path, env: { ...env, ...variables } }, broker, part);
}

test.each([
  ['0.1.0', [], 'the broker runs 0.1.0'],
  ['0.7.0', [], 'the broker runs 0.7.0'],
  ['0.8.0', ['--cluster-feature-level', '5'], 'the cluster runs at feature level 5'],
])('the Python SDK refuses release %s with the flags %j', async (version, flags, refusal) => {
  expect(await failuresWith(version, flags, 'configured/test_old_broker.py', { TEST_REFUSAL: refusal })).toBe(
    '',
  );
});

test.each(['broker/test_shared_readers.py', 'broker/replay/test_replay_waits.py'])(
  'the Python SDK passes %s with a broker of the last release',
  async (part) => {
    expect(await failuresWith(LAST_RELEASE.version, [], part)).toBe('');
  },
);
