import { cpSync, existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from '@jest/globals';
import type { Sandbox } from './sandbox.ts';
import { CURRENT } from './versions.ts';

/** A real Node 20, which `make test` installs. */
export const NODE_20 = CURRENT.path('.tools/node-20/node_modules/.bin/node');
/** The oldest Node that the TypeScript SDK supports. */
export const NODE_22 = CURRENT.path('.tools/web/node_modules/.bin/node');

/** Runs `npm pack` on a folder of this checkout, and resolves with the path of the tarball. */
export async function pack(sandbox: Sandbox, folder: string): Promise<string> {
  // npm rebuilds the folder's `dist`, and another test file may pack at the same time.
  const path = CURRENT.path(folder);
  const name = await sandbox.run('flock', path, 'npm', 'pack', '--silent', path);
  return join(sandbox.dir, name.trim());
}

/** Serves, loads the console, works and publishes with an installed `agenthub` command. Resolves with the address of the broker. */
export async function expectCommandsToWork(sandbox: Sandbox, agenthub: string): Promise<string> {
  const { grpc, http } = await sandbox.serve(agenthub);
  await expectConsoleAt(`http://${http}/`);
  sandbox.start(agenthub, '--broker', grpc, 'work', 'type:shout', '--exec', 'tr a-z A-Z');
  const result = await sandbox.run(
    agenthub,
    '--broker',
    grpc,
    'task',
    'publish',
    'type:shout',
    'hello',
    '--wait',
  );
  expect(result.trim()).toBe('HELLO');
  return grpc;
}

/** Loads the console's page, its compressed script and its licenses. */
export async function expectConsoleAt(url: string): Promise<void> {
  const page = await (await fetch(url)).text();
  expect(page).toContain('<title>AgentHub</title>');
  const [, script] = /<script [^>]*src="([^"]+)"/.exec(page)!;
  const { headers } = await fetch(new URL(script!, url), {
    method: 'HEAD',
    headers: { 'accept-encoding': 'br' },
  });
  expect(headers.get('content-encoding')).toBe('br');
  const licenses = await (await fetch(new URL('licenses.md', url))).text();
  expect(licenses).toContain('react-dom');
  expect(licenses).toContain('SIL Open Font License');
}

/** Runs the program of the SDK's README in `folder`, where `sdk` is the name to import. */
export async function expectSdkToWork(
  sandbox: Sandbox,
  sdk: string,
  address: string,
  folder = sandbox.dir,
): Promise<void> {
  const [example = ''] = /(?<=^```ts\n).*?(?=^```)/ms.exec(CURRENT.read('packages/client/README.md')) ?? [];
  const program = join(folder, 'agents.mts');
  writeFileSync(program, example.replace('agenthub-client', sdk).replaceAll('localhost:50051', address));
  expect(await sandbox.run('node', program)).toContain('HELLO');
}

/** Commits everything in a folder to a new repository, and resolves with its URL for npm or pip. */
export async function gitUrl(sandbox: Sandbox, folder: string): Promise<string> {
  const identity = ['-c', 'user.name=Test', '-c', 'user.email=test@example.com'];
  for (const args of [['init'], ['add', '--all'], ['commit', '--no-gpg-sign', '--message', 'Test']]) {
    await sandbox.runIn(folder, 'git', ...identity, ...args);
  }
  return `git+file://${folder}`;
}

/** Commits the working tree to a new repository, so that uncommitted changes are tested too. Resolves with its URL. */
export async function commitWorkingTree(sandbox: Sandbox): Promise<string> {
  const repository = join(sandbox.dir, 'repository');
  const listed = await sandbox.runIn(
    CURRENT.path(),
    'git',
    'ls-files',
    '-z',
    '--cached',
    '--others',
    '--exclude-standard',
  );
  for (const file of listed.split('\0')) {
    if (file !== '' && existsSync(CURRENT.path(file))) cpSync(CURRENT.path(file), join(repository, file));
  }
  return gitUrl(sandbox, repository);
}
