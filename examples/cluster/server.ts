import type { ChildProcess } from 'node:child_process';
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';

/** The `AGENTHUB_*` variables describe another broker. */
const ENV = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('AGENTHUB_')));
/** How many of a server's last lines an error quotes. */
const QUOTED_LINES = 5;

/** A server in a child process, which can be started again after it has ended. */
export class Server {
  readonly name: string;
  /** Resolves when the current process has ended. */
  ended: Promise<void> = Promise.resolve();
  private readonly command: readonly [string, ...string[]];
  private readonly readyLog: string | undefined;
  private child: ChildProcess | undefined;

  /** @param readyLog what the server logs when it is ready. Without it, any standard output means that. */
  constructor(name: string, command: readonly [string, ...string[]], readyLog?: string) {
    this.name = name;
    this.command = command;
    this.readyLog = readyLog;
    // An uncaught error must not leave the server behind.
    process.on('exit', () => this.child?.kill('SIGKILL'));
  }

  /** Undefined unless the process runs. */
  get pid(): number | undefined {
    return this.child?.pid;
  }

  /** Resolves when the server is ready. Rejects with its last lines if it ends first. */
  start(): Promise<void> {
    const [file, ...args] = this.command;
    // In its own process group, so that Ctrl-C does not stop the server before the agents.
    const child = spawn(file, args, { env: ENV, stdio: ['ignore', 'pipe', 'pipe'], detached: true });
    this.child = child;
    this.ended = new Promise((resolve) => child.once('close', () => resolve((this.child = undefined))));
    return new Promise((resolve, reject) => {
      const lastLines: string[] = [];
      const onLine = (line: string): void => {
        if (lastLines.push(line) > QUOTED_LINES) lastLines.shift();
        if (this.readyLog !== undefined && line.includes(this.readyLog)) resolve();
      };
      child.stdout.on('data', () => resolve());
      createInterface(child.stderr).on('line', onLine);
      child.on('error', ({ message }) => onLine(message));
      child.once('close', () => reject(new Error([`${this.name} did not start:`, ...lastLines].join('\n'))));
    });
  }

  /** Kills the process, and waits for its end. */
  kill(): Promise<void> {
    this.child?.kill('SIGKILL');
    return this.ended;
  }
}
