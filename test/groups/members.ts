/** Each test file needs seconds to load its modules. So `make test` runs most files in groups that share the modules. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

const ROOT = join(import.meta.dirname, '../..');
const CANDIDATES = [
  'test/unit/**/*.test.ts',
  'test/operator/{api,controller,obs,plan}/**/*.test.ts',
  'test/integration/{a2a,access,admin,client,cluster,front-ends,grpc,http,mcp,nats,server,tasks}/**/*.test.ts',
];
/** Mocks other than spies, patched classes as in the simulations, snapshots, the state of the process, and top-level `await` or spies. */
const NEEDS_ISOLATION =
  /\bjest\.(?!fn|spyOn|restoreAllMocks)|\b(process(?!\.execPath)|globalThis)\.|prototype(?!,)|sim\/(worlds|checkers|bugs)|node:v8|MatchSnapshot|^(\S.*)?\b(await|jest\.spyOn)\b/m;

/** The test files that run in a group, as paths from the root of the repository. */
export const MEMBERS: readonly string[] = globSync(CANDIDATES, { cwd: ROOT })
  .filter((path) => !NEEDS_ISOLATION.test(readFileSync(join(ROOT, path), 'utf8')))
  .sort();
