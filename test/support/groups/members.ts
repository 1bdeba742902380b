/**
 * Each test file needs seconds to load its modules. So a target runs most of its files in groups that share the modules.
 * A file belongs to the nearest `all.group.ts`, in its own folder or above.
 *
 * A file that mocks modules, leaves state in a module or in the process, or has a top-level `await` must declare that, in a line
 * `// @own-process <reason>`.
 */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { ROOT } from '../../suites.ts';

const DECLARATION = /^\/\/ @own-process /m;

/** The group of a test file, or `undefined` if the file runs alone. Both are paths from the root of the repository. */
export function groupOf(file: string): string | undefined {
  if (DECLARATION.test(readFileSync(join(ROOT, file), 'utf8'))) return undefined;
  for (let folder = dirname(file); folder !== '.'; folder = dirname(folder)) {
    const group = join(folder, 'all.group.ts');
    if (existsSync(join(ROOT, group))) return group;
  }
  return undefined;
}
