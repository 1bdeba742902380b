/**
 * Each test file needs seconds to load its modules. So `make test` runs most files in groups that share the modules.
 * A file belongs to the nearest `all.group.ts`, in its own folder or above.
 */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { ROOT, targetOf } from '../../suites.ts';

/** Mocks other than spies, patched classes as in the simulations, snapshots, the state of the process, and top-level `await` or spies. */
const NEEDS_ISOLATION =
  /\bjest\.(?!fn|spyOn|restoreAllMocks)|\b(process(?!\.execPath)|globalThis)\.|prototype(?!,)|sim\/(worlds|checkers|bugs)|node:v8|MatchSnapshot|^(\S.*)?\b(await|jest\.spyOn)\b/m;

/** The group of a test file, or `undefined` if the file runs alone. Both are paths from the root of the repository. */
export function groupOf(file: string): string | undefined {
  if (targetOf(file) !== 'test' || NEEDS_ISOLATION.test(readFileSync(join(ROOT, file), 'utf8')))
    return undefined;
  for (let folder = dirname(file); folder !== '.'; folder = dirname(folder)) {
    const group = join(folder, 'all.group.ts');
    if (existsSync(join(ROOT, group))) return group;
  }
  return undefined;
}
