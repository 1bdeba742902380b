import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { ROOT } from '../../suites.ts';

/** Builds a program of one file with the Go SDK of a checkout. Without debug information, linking is faster. */
export async function buildGoProgram(source: string, binary: string, root = ROOT): Promise<void> {
  const args = ['build', '-ldflags=-w', '-o', binary, source];
  await promisify(execFile)('go', args, { cwd: join(root, 'packages/go') });
}
