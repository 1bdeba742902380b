import { join } from 'node:path';
import { describe, expect, test } from '@jest/globals';
import { Sandbox } from '../release/sandbox.ts';
import { documented, removed } from '../release/surface.ts';
import type { Version } from '../release/versions.ts';
import { CURRENT, LAST_RELEASE as release, MIXED_VERSIONS } from '../release/versions.ts';

/** What the programs in test/release/python and test/release/go print. */
const OUTPUT = `plain in attempt 1
busy in attempt 1
flaky in attempt 2
failed: invalid input
once in attempt 1
once in attempt 1
executions: 1
a in attempt 1
b in attempt 1
cancelled
aborted
`;

/** The changelog has an upgrade step for each of these. */
const PYTHON_BREAKS = / defaults\b|^Answer\b|^Job\.ask does not require answer$|^Hub is a ABC$/;
const GO_BREAKS = /(Options\.Defaults|SettleAcksMayWait): removed$/;

/** A new RPC adds a method to the generated client interface, which programs call but don't implement. */
const ADDED_RPC = /^- \.\/agenthubv1\.\w+Client\.\w+: added$/;

describe(`the Python SDK of ${release.name}`, () => {
  const python = (version: Version): string => version.path('.tools/python/bin/python');

  test('every documented export, member and parameter still exists', async () => {
    await using sandbox = new Sandbox();
    const exports = async (version: Version): Promise<string[]> =>
      (await sandbox.run(python(version), CURRENT.path('test/release/python/exports.py'))).split('\n');
    const released = await exports(release);
    expect(released).toContain('Hub.work takes concurrency by keyword');
    const lost = removed(documented(release, released, /^\w+/), await exports(CURRENT));
    expect(lost.filter((fact) => !PYTHON_BREAKS.test(fact))).toEqual([]);
  });

  test.each(MIXED_VERSIONS)(
    'a program works with the SDK of $sdk.name and the broker of $broker.name',
    async ({ sdk, broker }) => {
      await using sandbox = new Sandbox();
      const { grpc } = await sandbox.serve(broker.cli);
      expect(await sandbox.run(python(sdk), CURRENT.path('test/release/python/main_job.py'), grpc)).toBe(
        OUTPUT,
      );
    },
  );
});

describe(`the Go SDK of ${release.name}`, () => {
  test('apidiff finds no incompatible change', async () => {
    await using sandbox = new Sandbox();
    const apidiff = CURRENT.path('.tools/bin/apidiff');
    const exportData = async (version: Version): Promise<string> => {
      const file = join(sandbox.dir, version.name);
      await sandbox.runIn(version.path('packages/go'), apidiff, '-m', '-w', file, 'agenthub');
      return file;
    };
    const files = [await exportData(release), await exportData(CURRENT)];
    const changes = (await sandbox.run(apidiff, '-m', '-incompatible', ...files)).split('\n');
    expect(changes.filter((line) => line !== '' && !ADDED_RPC.test(line) && !GO_BREAKS.test(line))).toEqual(
      [],
    );
  });

  test.each(MIXED_VERSIONS)(
    'a program works with the SDK of $sdk.name and the broker of $broker.name',
    async ({ sdk, broker }) => {
      await using sandbox = new Sandbox();
      const program = join(sandbox.dir, 'program');
      await sandbox.runIn(
        sdk.path('packages/go'),
        'go',
        'build',
        '-o',
        program,
        CURRENT.path('test/release/go/main.go'),
      );
      const { grpc } = await sandbox.serve(broker.cli);
      expect(await sandbox.run(program, grpc)).toBe(OUTPUT);
    },
  );
});
