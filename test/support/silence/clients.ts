import type { ChildProcess } from 'node:child_process';
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { buildGoProgram } from '../clients/go-build.ts';

export const ROOT = join(import.meta.dirname, '../../..');
export const SDKS = ['ts', 'python', 'go'] as const;

/**
 * Starts a process with the SDK of the checkout `root`, which has one client for each `name=address`. A client runs one
 * endless task, reads its output, and sends requests to itself. It prints its name with `start`, `reader` or `request`.
 */
export async function startClients(
  sdk: (typeof SDKS)[number],
  clients: readonly string[],
  { root = ROOT, dir, onLine }: { root?: string; dir: string; onLine: (line: string) => void },
): Promise<ChildProcess> {
  const source = join(import.meta.dirname, 'client');
  const binary = join(dir, 'client');
  if (sdk === 'go') await buildGoProgram(`${source}.go`, binary, root);
  const [program, ...first] = {
    ts: [process.execPath, `${source}.ts`],
    python: [join(ROOT, '.tools/python/bin/python'), `${source}.py`],
    go: [binary],
  }[sdk];
  const env = { ...process.env, PYTHONPATH: join(root, 'packages/python') };
  const child = spawn(program!, [...first, ...clients], {
    cwd: root,
    env,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  createInterface(child.stdout).on('line', onLine);
  return child;
}
