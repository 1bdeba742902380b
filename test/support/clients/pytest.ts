import { execFile } from 'node:child_process';
import { join } from 'node:path';
import type { Python } from './python.ts';

const ROOT = join(import.meta.dirname, '../../..');
/** A test that hangs ends the run with the stacks of all threads. */
const WATCHDOG = ['-o', 'faulthandler_timeout=180', '-o', 'faulthandler_exit_on_timeout=true'];

/** Runs parts of `packages/python/tests` against a broker. Resolves with the report of pytest if a test fails. */
export function pytestFailures(
  python: Pick<Python, 'path' | 'env'>,
  { embedded, dir }: { readonly embedded: { readonly grpcPort: number }; readonly dir: string },
  ...parts: string[]
): Promise<string> {
  const env = {
    PATH: process.env['PATH'],
    ...python.env,
    TEST_BROKER: `127.0.0.1:${embedded.grpcPort}`,
    TEST_BROKER_DIR: dir,
    AGENTHUB_COMMAND: join(ROOT, 'agenthub'),
  };
  const args = [
    '-m',
    'pytest',
    '--quiet',
    ...WATCHDOG,
    ...parts.map((part) => `packages/python/tests/${part}`),
  ];
  return new Promise((resolve) => {
    execFile(python.path, args, { env }, (error, stdout) =>
      resolve(error ? `${error.message}\n${stdout}` : ''),
    );
  });
}
