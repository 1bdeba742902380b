import { execFile } from 'node:child_process';
import { copyFileSync, existsSync, mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Version } from '../../release/versions.ts';
import { CURRENT } from '../../release/versions.ts';
import { UnsupportedError } from '../unsupported.ts';

/** The folder of the load program. */
export const GO_MODULE = join(import.meta.dirname, 'go');

const built = new Map<Version, Promise<string>>();

/**
 * Builds the load program with the Go SDK of a version, once, and returns its path below `folder`.
 *
 * @throws UnsupportedError if the version has no Go SDK.
 */
export function programOf(folder: string, version: Version = CURRENT): Promise<string> {
  if (!built.has(version)) built.set(version, build(folder, version));
  return built.get(version)!;
}

async function build(folder: string, version: Version): Promise<string> {
  const sdk = version.path('packages/go');
  if (!existsSync(sdk)) throw new UnsupportedError(`${version.name} has no Go SDK`);
  const dir = mkdtempSync(join(folder, 'many-agents-'));
  for (const file of ['go.mod', 'go.sum']) copyFileSync(join(GO_MODULE, file), join(dir, file));
  const [modfile, program] = [join(dir, 'go.mod'), join(dir, 'many-agents')];
  const go = (...args: string[]): Promise<unknown> => promisify(execFile)('go', ['-C', GO_MODULE, ...args]);
  await go('mod', 'edit', `-replace=agenthub=${sdk}`, modfile);
  await go('build', `-modfile=${modfile}`, '-mod=mod', '-o', program, '.');
  return program;
}
