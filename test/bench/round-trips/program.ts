import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { COMPILED } from '../../support/brokers/serve.ts';
import { cpuOfGroup, killGroup, spawnGroup } from '../compare/process-group.ts';
import type { Language } from './contenders.ts';

/** The interpreter of the environment that tools/compare/install.sh makes. */
export const PYTHON = join(import.meta.dirname, '../../../.tools/compare/python/bin/python');

/** The folder of the load program for Go. */
export const GO_MODULE = join(import.meta.dirname, 'go');

/** The default time limit for each line of a load program, and for its exit. */
const TIMEOUT_MS = 30_000;

/** The command of the load program of a language. The Go program is built into `folder` first. */
export async function commandOf(language: Language, folder: string): Promise<readonly string[]> {
  const here = import.meta.dirname;
  if (language === 'TypeScript') return [process.execPath, join(here, 'typescript/main.ts')];
  if (language === 'Python') return [PYTHON, '-B', join(here, 'python/main.py')];
  const built = join(folder, 'round-trips-go');
  await promisify(execFile)('go', ['-C', GO_MODULE, 'build', '-o', built, '.']);
  return [built];
}

/** A running load program, such as a worker or a requester. */
export class Program {
  /** Rejects when the program has ended, with the end of its standard error. */
  readonly ended: Promise<never>;
  private readonly role: string;
  private readonly timeoutMs: number;
  private readonly child: ReturnType<typeof spawnGroup>;
  private readonly lines: AsyncIterator<string, undefined>;
  private errors = '';

  /** @param options the last argument of the program, as JSON. */
  constructor(
    [command, ...args]: readonly string[],
    options: { readonly role: string },
    cwd: string,
    timeoutMs = TIMEOUT_MS,
  ) {
    this.role = options.role;
    this.timeoutMs = timeoutMs;
    // Child explains the cache.
    const env = { NODE_COMPILE_CACHE: COMPILED };
    this.child = spawnGroup(command!, [...args, JSON.stringify(options)], { env, cwd });
    this.lines = createInterface(this.child.stdout)[Symbol.asyncIterator]();
    this.child.stderr.on('data', (chunk: Buffer) => {
      this.errors = (this.errors + chunk.toString()).slice(-2000);
    });
    this.ended = new Promise((_, reject) => {
      this.child.once('error', (error) => reject(this.failure(`did not start (${error.message})`)));
      this.child.once('close', (code, signal) =>
        reject(this.failure(`ended (${signal ?? `exit code ${code}`})`)),
      );
    });
    this.ended.catch(() => {});
  }

  /** Waits for the next line that starts with `prefix`, and returns it. */
  line(prefix: string): Promise<string> {
    const read = async (): Promise<string> => {
      const { value } = await this.lines.next();
      if (value === undefined) return this.ended;
      return value.startsWith(prefix) ? value : read();
    };
    return this.inTime(read(), `print "${prefix}"`);
  }

  /** Waits until the program has exited with 0. */
  async succeeded(): Promise<void> {
    const exited = this.ended.catch((error: unknown) => {
      if (this.child.exitCode !== 0) throw error;
    });
    await this.inTime(exited, 'exit');
  }

  /** The CPU time of its running processes, in microseconds. */
  cpuUs(): number {
    return cpuOfGroup(this.child.pid!);
  }

  kill(): Promise<void> {
    return killGroup(this.child);
  }

  private inTime<T>(waiting: Promise<T>, what: string): Promise<T> {
    return new Promise((resolve, reject) => {
      const late = (): void => reject(this.failure(`did not ${what} within ${this.timeoutMs / 1000} s`));
      const timer = setTimeout(late, this.timeoutMs);
      waiting.then(resolve, reject).finally(() => clearTimeout(timer));
    });
  }

  private failure(what: string): Error {
    return new Error(`the ${this.role} ${what}\n${this.errors}`.trim());
  }
}
