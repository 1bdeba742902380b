import type { ChildProcess } from 'node:child_process';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { runLog } from './run-logs.ts';

const ROOT = `${import.meta.dirname}/../../..`;
const MAIN = `${ROOT}/src/cli/main.ts`;
/** Most of a process's start is compilation. Processes that end normally keep the compiled code here. */
export const COMPILED = `${ROOT}/node_modules/.cache/compiled`;

/** What a broker must be told about the NATS servers of tests, which flush each second by default. */
export const NATS_SYNC = { AGENTHUB_NATS_SYNC: 'interval' };

/** How a process has ended, and what it has written. */
export interface Ended {
  readonly code: number | null;
  readonly signal: string | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs the CLI in a child process, with an isolated environment. */
export class CliProcess {
  readonly ended: Promise<Ended>;
  stdout = '';
  stderr = '';
  private readonly child: ChildProcess;
  private waiters: (() => void)[] = [];

  constructor(
    args: readonly string[],
    env: Readonly<Record<string, string>> = {},
    [program, ...first]: readonly string[] = [process.execPath, MAIN],
  ) {
    const { PATH = '' } = process.env;
    const own = { PATH, NODE_COMPILE_CACHE: COMPILED, ...env };
    const child = spawn(program!, [...first, ...args], { env: own });
    this.child = child;
    child.stdout.on('data', (chunk: Buffer) => {
      this.stdout += chunk.toString();
      this.wake();
    });
    const log = runLog(`${args[0] === 'serve' ? 'broker' : 'process'}-${child.pid}`);
    child.stderr.on('data', (chunk: Buffer) => {
      log.write(chunk);
      this.stderr += chunk.toString();
    });
    this.ended = once(child, 'close')
      .finally(() => this.wake())
      .then(([code, signal]) => {
        const { stdout, stderr } = this;
        return { code: code as number | null, signal: signal as string | null, stdout, stderr };
      });
  }

  get pid(): number | undefined {
    return this.child.pid;
  }

  get running(): boolean {
    return this.child.exitCode === null && this.child.signalCode === null;
  }

  /** Sends a signal that does not end the process. */
  signal(signal: NodeJS.Signals): void {
    this.child.kill(signal);
  }

  /** Sends a signal, and waits for the process to end. */
  end(signal: NodeJS.Signals): Promise<Ended> {
    this.child.kill(signal);
    return this.ended;
  }

  /** Resolves with the standard output as soon as it contains `text`. Rejects if the process ends first. */
  async waitForOutput(text: string): Promise<string> {
    while (!this.stdout.includes(text)) {
      if (!this.running) throw new Error(`the process has ended without saying ${text}: ${this.stderr}`);
      await new Promise<void>((resolve) => this.waiters.push(resolve));
    }
    return this.stdout;
  }

  private wake(): void {
    for (const resolve of this.waiters.splice(0)) resolve();
  }
}

/** A broker that runs as `agenthub serve`, by default on free ports. */
export class ServeProcess extends CliProcess {
  /** The addresses of its ports, once it is ready. */
  grpc = '';
  http = '';

  constructor(
    dir: string,
    flags: readonly string[] = [],
    env: Readonly<Record<string, string>> = {},
    command?: readonly string[],
  ) {
    const ports = ['--grpc-port', '0', '--http-port', '0'];
    const args = ['serve', '-o', 'json', '--data-dir', dir, ...ports, ...flags];
    super(args, { ...NATS_SYNC, ...env }, command);
  }

  /** Starts a broker and waits until it is ready. */
  static start(...args: ConstructorParameters<typeof ServeProcess>): Promise<ServeProcess> {
    return new ServeProcess(...args).ready();
  }

  /** Resolves when the broker is ready. Rejects if it exits first. */
  async ready(): Promise<this> {
    const { grpc, http } = JSON.parse(await this.waitForOutput('\n')) as { grpc: string; http: string };
    this.grpc = grpc;
    this.http = http;
    return this;
  }
}
