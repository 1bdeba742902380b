/** tools/prepare.js under the real npm, in a package without dependencies, so that no registry is needed. */
import { cpSync, existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { gitUrl } from '../../release/installed-package.ts';
import { Sandbox, TIMEOUT_MS } from '../../release/sandbox.ts';
import { CURRENT } from '../../release/versions.ts';

const INSTALL = ['install', '--no-audit', '--no-fund'];

test(
  'a global installation from a git URL builds dist/ with the console, and outlives the temporary clone',
  async () => {
    await using sandbox = new Sandbox();
    const prefix = join(sandbox.dir, 'prefix');
    await sandbox.run(
      'npm',
      ...INSTALL,
      '--global',
      '--prefix',
      prefix,
      await gitUrl(sandbox, checkout(sandbox)),
    );
    expect(await sandbox.run(join(prefix, 'bin/agenthub'))).toBe('built\n');
    expect(existsSync(join(prefix, 'lib/node_modules/agenthub/dist/console/index.html'))).toBe(true);
  },
  TIMEOUT_MS,
);

test('installing the dependencies of a checkout builds nothing', async () => {
  await using sandbox = new Sandbox();
  const folder = checkout(sandbox);
  await sandbox.runIn(folder, 'npm', ...INSTALL);
  expect(existsSync(join(folder, 'dist'))).toBe(false);
});

/** Writes a package with this checkout's manifest and `prepare` script, whose compiler and bundler are shell scripts. */
function checkout(sandbox: Sandbox): string {
  const folder = join(sandbox.dir, 'checkout');
  const { name, version, type, bin, files, scripts } = JSON.parse(CURRENT.read('package.json')) as Record<
    string,
    object
  >;
  const build = (scripts as { build: string }).build.replace(
    /^tsc [^&]+/,
    'mkdir -p dist/cli && cp main.sh dist/cli/main.js ',
  );
  cpSync(CURRENT.path('tools/prepare.js'), join(folder, 'tools/prepare.js'));
  writeFileSync(join(folder, 'main.sh'), '#!/bin/sh\necho built\n');
  writeFileSync(
    join(folder, 'package.json'),
    JSON.stringify({ name, version, type, bin, files, scripts: { ...scripts, build } }),
  );
  writeConsole(join(folder, 'console'));
  return folder;
}

/** Writes a console whose build works only after its development dependency is installed. */
function writeConsole(folder: string): void {
  mkdirSync(join(folder, 'vite'), { recursive: true });
  const { scripts } = JSON.parse(CURRENT.read('console/package.json'));
  writeFileSync(
    join(folder, 'package.json'),
    JSON.stringify({ scripts, devDependencies: { vite: 'file:vite' } }),
  );
  writeFileSync(
    join(folder, 'vite/package.json'),
    JSON.stringify({ name: 'vite', version: '1.0.0', bin: 'vite.sh' }),
  );
  // The arguments are: build --outDir <folder>
  writeFileSync(join(folder, 'vite/vite.sh'), '#!/bin/sh\nmkdir -p "$3" && touch "$3/index.html"\n', {
    mode: 0o755,
  });
}
