import { execFileSync } from 'node:child_process';
import { join } from 'node:path';

const ROOT = join(import.meta.dirname, '../../..');
let isCompiled = false;

/** The command of the CLI as the package and the image run it. Stripping types would add to its memory and start-up. */
export function compiledCli(): string[] {
  if (!isCompiled)
    execFileSync(join(ROOT, 'node_modules/.bin/tsc'), ['-p', 'tsconfig.build.json'], { cwd: ROOT });
  isCompiled = true;
  return [process.execPath, join(ROOT, 'dist/cli/main.js')];
}
