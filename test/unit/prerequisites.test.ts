/** The Makefile's check of prerequisites, on machines whose PATH has only the given programs. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempDisposableSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { ROOT } from '../suites.ts';

const REQUIRE = join(ROOT, 'tools/require.sh');
const go = (version, toolchain) =>
  `if [ $2 = GOVERSION ]; then echo go${version}; else echo ${toolchain}; fi`;

/** Runs a command with the basic tools and with `programs`, whose values are shell scripts. */
function runWith(programs: Record<string, string>, command: string, ...args: string[]) {
  using bin = mkdtempDisposableSync(join(tmpdir(), 'agenthub-path-'));
  for (const name of ['awk', 'bash', 'find', 'make']) {
    const path = execFileSync('sh', ['-c', `command -v ${name}`], { encoding: 'utf8' }).trim();
    symlinkSync(path, join(bin.path, name));
  }
  for (const [name, script] of Object.entries(programs))
    writeFileSync(join(bin.path, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  return spawnSync(command, args, { cwd: ROOT, env: { PATH: bin.path, CHECK_ONLY: '1' }, encoding: 'utf8' });
}

test.each([
  ['run', 'apt-get', 'apt-get install nodejs npm'],
  ['test TESTS=test/unit/core', 'apt-get', 'apt-get install nodejs npm'],
  ['test', 'apt-get', 'apt-get install nodejs npm git golang-go'],
  ['test', 'brew', 'brew install node git nats-server'],
  ['adapter-langchain-oldest', 'brew', 'brew install node python'],
  ['postgresql', 'brew', 'brew install node micromamba'],
  ['-j4 check', 'brew', 'brew install node go python'],
  ['ask operator-test', 'brew', 'brew install node micromamba python'],
])('make %s first names one command of %s for all that is missing', (args, manager, command) => {
  expect(runWith({ [manager]: '' }, 'make', ...args.split(' '))).toMatchObject({
    status: 2,
    stdout: '',
    stderr: expect.stringMatching(`^These prerequisites [^]* ${command}\n`),
  });
});

test.each([
  ['node', { node: 'echo v18.19.0', npm: '' }, 'instead of v18.19.0'],
  ['node', { node: 'echo v20.0.0' }, 'with npm'],
  ['node', { node: 'echo v20.0.0', npm: '', ldconfig: 'echo libc.so.6' }, 'libatomic'],
  ['python', { python3: 'echo Python 3.9.6' }, 'instead of Python 3.9.6'],
  ['python', { python3: '[ $1 = --version ] && echo Python 3.13.5' }, 'with venv'],
  ['go', { go: go('1.24.4', 'local') }, 'instead of go1.24.4'],
  ['nats', { 'nats-server': 'echo nats-server: v2.10.29' }, 'nats-server 2.11 or newer'],
  ['nats', { go: go('1.24.4', 'local') }, 'instead of go1.24.4'],
  ['history', { git: 'exit 1' }, 'the git history'],
])('%s is missing with %j', (name, programs, reason) => {
  expect(runWith(programs, REQUIRE, name)).toMatchObject({
    status: 1,
    stderr: expect.stringContaining(reason),
  });
});

test.each([
  ['node', { node: 'echo v20.0.0', npm: '' }],
  ['python', { python3: 'echo Python 3.11.0' }],
  ['go', { go: go('1.26.0', 'local') }],
  ['go', { go: go('1.24.4', 'auto') }],
  ['nats', { 'nats-server': 'echo nats-server: v2.11.0' }],
  ['nats', { 'nats-server': 'echo nats-server: v2.10.29', go: go('1.26.0', 'local') }],
  ['chrome', { chromium: '' }],
  ['chrome', { 'google-chrome': '' }],
])('%s is present with %j', (name, programs) => {
  expect(runWith(programs, REQUIRE, name)).toMatchObject({ status: 0, stderr: '' });
});
