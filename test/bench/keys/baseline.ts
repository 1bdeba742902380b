import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const ROOT = join(import.meta.dirname, '../../..');

/** The last change to the broker before it had keys. */
export const BASELINE = '492b78b2';

/**
 * Extracts the baseline until this process exits, and returns the script of its broker. It uses the dependencies of
 * this checkout.
 *
 * @throws Error if the repository lacks the commit.
 */
export function extractBaseline(): string {
  // Not in the folder of the rig, because Node runs no TypeScript below node_modules.
  const dir = mkdtempSync(join(tmpdir(), 'agenthub-baseline-'));
  process.once('exit', () => rmSync(dir, { recursive: true, force: true }));
  const archive = join(dir, 'source.tar');
  try {
    execFileSync('git', ['archive', '--output', archive, BASELINE], { cwd: ROOT });
  } catch (cause) {
    throw new Error(`can't extract commit ${BASELINE}; in a shallow clone, run: git fetch --unshallow`, {
      cause,
    });
  }
  execFileSync('tar', ['-xf', archive, '-C', dir]);
  symlinkSync(join(ROOT, 'node_modules'), join(dir, 'node_modules'));
  return join(dir, 'test/bench/broker/main.ts');
}
