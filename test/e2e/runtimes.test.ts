/** The SDKs read internals of their runtimes, so their suites run on the oldest and the newest supported version. */
import { execFile } from 'node:child_process';
import { cpSync, readFileSync } from 'node:fs';
import { delimiter, join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { Sandbox } from '../release/sandbox.ts';
import { brokers } from '../support/brokers/broker.ts';
import { pytestFailures } from '../support/clients/pytest.ts';
import { installOldest } from '../support/clients/python.ts';

jest.setTimeout(1_800_000);

/** As in .tools/python. The tests use some of these packages. */
const REQUIREMENTS = ['packages/python/requirements-databases.txt'];

const run = promisify(execFile);
const { start } = brokers();
const versionIn = (file: string, pattern: RegExp): string => pattern.exec(readFileSync(file, 'utf8'))![1]!;

describe.each([
  [versionIn('packages/python/pyproject.toml', /^requires-python = ">=(.+)"/m), 'oldest'],
  [versionIn('docs/reference/python.md', /tested up to Python (\d+\.\d+)/), 'newest'],
])('the SDK on Python %s', (version, runtime) => {
  const sandbox = new Sandbox();
  const environment = join(sandbox.dir, 'environment');
  const python = {
    path: join(environment, 'bin/python'),
    env: { ...process.env, PYTHONDONTWRITEBYTECODE: '1' },
  };

  beforeAll(async () => {
    const bin = resolve('.tools/runtimes', runtime, 'python/bin');
    // `make runtimes` installs the versions in tools/runtimes.mk.
    expect(await sandbox.run(join(bin, 'python3'), '--version')).toContain(`Python ${version}.`);
    // From a copy, because the stubs that a new Python generates would break the other environments.
    for (const path of ['packages/python', 'proto', 'examples/python/install.sh'])
      cpSync(path, join(sandbox.dir, path), { recursive: true });
    const env = { ...process.env, PATH: [bin, process.env['PATH']].join(delimiter) };
    await run(join(sandbox.dir, 'examples/python/install.sh'), [environment, ...REQUIREMENTS], { env });
    if (runtime === 'oldest') python.env.PYTHONPATH = await installOldest(python.path);
    await sandbox.run(python.path, '-m', 'compileall', '-q', 'packages/python/agenthub');
  });

  afterAll(() => sandbox[Symbol.asyncDispose]());

  test.each(['unit', 'broker', 'uploads', 'frameworks/shared', 'testing/test_harness.py', 'commands'])(
    'passes packages/python/tests/%s',
    async (part) => {
      expect(await pytestFailures(python, await start(), part)).toBe('');
    },
  );

  if (runtime !== 'oldest') return;
  test('runs with the oldest protobuf and gRPC that it allows', async () => {
    expect(await pytestFailures(python, await start(), 'configured/test_oldest_versions.py')).toBe('');
  });
});

test.each([
  [versionIn('packages/go/go.mod', /^go (.+)/m), '-race=false'],
  [`${versionIn('docs/reference/go.md', /tested up to Go (\d+\.\d+)/)}.0`, '-race'],
])('the SDK on Go %s passes its tests with %s', async (version, race) => {
  await using sandbox = new Sandbox();
  const go = (...args: string[]) =>
    sandbox.runIn('packages/go', 'env', `GOTOOLCHAIN=go${version}`, 'go', ...args);
  expect(await go('env', 'GOVERSION')).toBe(`go${version}\n`);
  expect(await go('test', race, '-count=1', './...')).toMatch(/^ok\s+agenthub\s/m);
});
