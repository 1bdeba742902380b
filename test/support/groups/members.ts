/**
 * Each test file needs seconds to load its modules. So `make test` runs most files in groups that share the modules.
 * A file belongs to the nearest `all.group.ts`, in its own folder or above.
 */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { ROOT, targetOf } from '../../suites.ts';

/** A file that contains one of these runs alone. */
const NEEDS_ISOLATION = [
  // Mocks other than spies, and snapshots
  /\bjest\.(?!fn|spyOn|restoreAllMocks)|MatchSnapshot/,
  // The state of the process
  /\b(process(?!\.execPath|\.env\W+PATH\b)|globalThis)\.|node:v8/,
  // Patched classes, as in the simulations
  /prototype(?!,)|sim\/(worlds|checkers|bugs)/,
  // Top-level `await` or spies
  /^(?!\s)((?!\basync\b).)*\b(await|jest\.spyOn)\b/m,
];

/** The group of a test file, or `undefined` if the file runs alone. Both are paths from the root of the repository. */
export function groupOf(file: string): string | undefined {
  if (targetOf(file) !== 'test') return undefined;
  const source = readFileSync(join(ROOT, file), 'utf8');
  if (NEEDS_ISOLATION.some((pattern) => pattern.test(source))) return undefined;
  for (let folder = dirname(file); folder !== '.'; folder = dirname(folder)) {
    const group = join(folder, 'all.group.ts');
    if (existsSync(join(ROOT, group))) return group;
  }
  return undefined;
}
