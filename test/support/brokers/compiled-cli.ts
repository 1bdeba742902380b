import { execFileSync } from 'node:child_process';
import { join } from 'node:path';

const ROOT = join(import.meta.dirname, '../../..');
const compiled = new Set<string>();

/**
 * The command of the CLI as the package and the image run it. Stripping types would add to its memory and start-up.
 *
 * @param root the source tree. Its types are not checked, because a release is installed without its type packages.
 */
export function compiledCli(root = ROOT): string[] {
  if (!compiled.has(root))
    execFileSync(join(ROOT, 'node_modules/.bin/tsc'), ['-p', 'tsconfig.build.json', '--noCheck'], {
      cwd: root,
    });
  compiled.add(root);
  return [process.execPath, join(root, 'dist/cli/main.js')];
}
