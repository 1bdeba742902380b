import type { PromiseWithChild } from 'node:child_process';
import { execFile } from 'node:child_process';
import { hash } from 'node:crypto';
import { existsSync, mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { promisify } from 'node:util';

const run = promisify(execFile);

const ROOT = join(import.meta.dirname, '../../..');
const PYTHON = join(ROOT, '.tools/python/bin/python');

/** A Python with the packages that the examples need, and with generated stubs. */
export interface Python {
  readonly path: string;
  /** The environment of its programs. */
  readonly env: NodeJS.ProcessEnv;
  /** Runs a program, given by its path in the repository. It can import from `examples/python`. Rejects if it fails. */
  run(program: string, ...args: string[]): Promise<string>;
  /** Like {@link run}, with access to the process and to its standard error. */
  start(program: string, ...args: string[]): PromiseWithChild<Output>;
  /** Runs a program that is given as text. */
  evaluate(program: string): Promise<Output>;
}

interface Output {
  readonly stdout: string;
  readonly stderr: string;
}

/** Which releases of protobuf and gRPC to use: see `packages/python/requirements-*.txt`. */
export type Versions = 'newest' | 'oldest';

/**
 * Prepares the Python environment. Rejects if this machine has no Python with venv, or can't
 * install packages.
 */
export async function preparePython(versions: Versions = 'newest'): Promise<Python> {
  await run('make', ['.tools/python/installed'], { cwd: ROOT });
  // The programs write no bytecode, so each of them would compile the SDK again.
  await run(PYTHON, ['-m', 'compileall', '-q', join(ROOT, 'packages/python/agenthub')]);
  const folders = [
    join(ROOT, 'examples/python'),
    ...(versions === 'oldest' ? [await installOldest(PYTHON)] : []),
  ];
  const env = { ...process.env, PYTHONPATH: folders.join(delimiter), PYTHONDONTWRITEBYTECODE: '1' };
  const start: Python['start'] = (program, ...args) => run(PYTHON, [join(ROOT, program), ...args], { env });
  return {
    path: PYTHON,
    env,
    run: async (program, ...args) => (await start(program, ...args)).stdout,
    start,
    evaluate: (program) => run(PYTHON, ['-c', program], { env }),
  };
}

/** Installs the oldest releases into a folder that overrides the packages of a Python's environment, and returns the folder. */
export async function installOldest(python: string): Promise<string> {
  const requirements = join(ROOT, 'packages/python/requirements-oldest.txt');
  const eventBus = join(ROOT, 'proto/eventbus/eventbus.proto');
  const digest = hash('sha256', Buffer.concat([readFileSync(requirements), readFileSync(eventBus)]));
  const folder = join(python, '../..', `oldest-${digest.slice(0, 12)}`);
  if (existsSync(folder)) return folder;
  // Renamed when it is complete, because another test worker may be doing the same.
  const staging = mkdtempSync(`${folder}-`);
  try {
    await run(python, ['-m', 'pip', 'install', '--no-deps', '--target', staging, '-r', requirements]);
    const outputs = [`--python_out=${staging}`, `--grpc_python_out=${staging}`];
    await run(python, ['-m', 'grpc_tools.protoc', '-I', join(ROOT, 'proto'), ...outputs, eventBus], {
      env: { ...process.env, PYTHONPATH: staging },
    });
    if (!existsSync(folder)) renameSync(staging, folder);
  } finally {
    rmSync(staging, { recursive: true, force: true });
  }
  return folder;
}
