/** Loading its modules takes most of a unit test file's time. So `make test` runs these files in groups that share the modules. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

const ROOT = join(import.meta.dirname, '../..');
const CANDIDATES = [
  'test/unit/{api,auth,broker,client,cluster,config,console,core,frontend,std,wire}/**/*.test.ts',
  'test/operator/plan/*.test.ts',
];
/** Mocks, patched classes as in the simulations, snapshots, the state of the process, and `await` at the top level. */
const NEEDS_ISOLATION =
  /\b(jest|process|globalThis)\.|prototype|sim\/(worlds|checkers|bugs)|node:v8|MatchSnapshot|^(\S.*)?\bawait\b/m;

/** The test files that run in a group, as paths from the root of the repository. */
export const MEMBERS: readonly string[] = globSync(CANDIDATES, { cwd: ROOT })
  .filter((path) => !NEEDS_ISOLATION.test(readFileSync(join(ROOT, path), 'utf8')))
  .sort();
