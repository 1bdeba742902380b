/** Installs the packages with npm and pnpm, which take their dependencies from the registry. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from '@jest/globals';
import {
  commitWorkingTree,
  expectCommandsToWork,
  expectSdkToWork,
  pack,
} from '../release/installed-package.ts';
import { Sandbox } from '../release/sandbox.ts';
import { CURRENT } from '../release/versions.ts';

const INSTALL = ['install', '--no-audit', '--no-fund'];

describe.each([
  { source: 'a git URL', specifier: commitWorkingTree },
  { source: 'the packed tarball', specifier: (sandbox: Sandbox) => pack(sandbox, '.') },
])('agenthub from $source', ({ specifier }) => {
  test('a local installation serves, works, publishes and imports the SDK', async () => {
    await using sandbox = new Sandbox();
    await installLocally(sandbox, await specifier(sandbox));
    const address = await expectCommandsToWork(sandbox, join(sandbox.dir, 'node_modules/.bin/agenthub'));
    await expectSdkToWork(sandbox, 'agenthub/client', address);
  });

  test('a global installation serves, works, publishes and imports the SDK', async () => {
    await using sandbox = new Sandbox();
    const prefix = join(sandbox.dir, 'prefix');
    await sandbox.run('npm', ...INSTALL, '--global', '--prefix', prefix, await specifier(sandbox));
    const address = await expectCommandsToWork(sandbox, join(prefix, 'bin/agenthub'));
    // Only a program beside the global node_modules can import from it.
    await expectSdkToWork(sandbox, 'agenthub/client', address, join(prefix, 'lib'));
  });
});

test("agenthub-client from its tarball runs the README's program without the broker's package", async () => {
  await using sandbox = new Sandbox();
  await installLocally(sandbox, await pack(sandbox, 'packages/client'));
  expect(existsSync(join(sandbox.dir, 'node_modules/agenthub'))).toBe(false);
  await expectSdkToWork(sandbox, 'agenthub-client', (await sandbox.serve(CURRENT.cli)).grpc);
});

test('pnpm installs the tarball with the settings of the install page', async () => {
  await using sandbox = new Sandbox();
  const [settings] = /# pnpm-workspace.yaml[^`]+/.exec(readFileSync('docs/start/install.md', 'utf8'))!;
  writeFileSync(join(sandbox.dir, 'pnpm-workspace.yaml'), settings);
  writeFileSync(join(sandbox.dir, 'package.json'), '{}');
  await sandbox.run('npx', '--yes', 'pnpm@12.31.0', 'add', await pack(sandbox, '.'));
  const address = await expectCommandsToWork(sandbox, join(sandbox.dir, 'node_modules/.bin/agenthub'));
  await expectSdkToWork(sandbox, 'agenthub/client', address);
});

async function installLocally(sandbox: Sandbox, specifier: string): Promise<void> {
  writeFileSync(join(sandbox.dir, 'package.json'), '{}');
  await sandbox.run('npm', ...INSTALL, specifier);
}
