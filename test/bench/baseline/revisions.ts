import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const ROOT = join(import.meta.dirname, '../../..');

/**
 * Extracts a git revision until this process exits, and returns its folder. It uses the dependencies of this checkout.
 *
 * @throws Error if the repository lacks the revision.
 */
export function extractRevision(revision: string): string {
  // Not in the folder of the rig, because Node runs no TypeScript below node_modules.
  const dir = mkdtempSync(join(tmpdir(), 'agenthub-baseline-'));
  process.once('exit', () => rmSync(dir, { recursive: true, force: true }));
  const archive = join(dir, 'source.tar');
  try {
    execFileSync('git', ['archive', '--output', archive, revision], { cwd: ROOT });
  } catch (cause) {
    throw new Error(
      `${revision} is no release, and git can't extract it; in a shallow clone, run: git fetch --unshallow`,
      {
        cause,
      },
    );
  }
  execFileSync('tar', ['-xf', archive, '-C', dir]);
  symlinkSync(join(ROOT, 'node_modules'), join(dir, 'node_modules'));
  return dir;
}
