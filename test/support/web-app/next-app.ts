/** A copy of examples/nextjs, which runs on Node 22. */
import type { ChildProcess } from 'node:child_process';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { NODE_22 } from '../../release/installed-package.ts';
import { CURRENT } from '../../release/versions.ts';
import { until } from '../inbox.ts';

/** What running the example in the checkout leaves there. */
const GENERATED = ['node_modules', '.next', 'chats', 'hold'];

export class NextApp {
  readonly dir: string;
  /** What all commands have printed. */
  output = '';
  origin = '';
  private server: { child: ChildProcess; closed: Promise<unknown> } | undefined;

  constructor(dir: string) {
    this.dir = dir;
    const filter = (path: string): boolean => !GENERATED.includes(basename(path));
    cpSync(CURRENT.path('examples/nextjs'), dir, { recursive: true, filter });
  }

  path(file: string): string {
    return join(this.dir, file);
  }

  /** Resolves with the output of `next build`. */
  async build(env: NodeJS.ProcessEnv = {}): Promise<string> {
    const from = this.output.length;
    const [code] = await once(this.next(['build'], env), 'close');
    if (code !== 0) throw new Error(`next build has failed: ${this.output.slice(from)}`);
    return this.output.slice(from);
  }

  /** Kills the running server, and starts another one on the same port. */
  async serve(command: 'start' | 'dev', env: NodeJS.ProcessEnv = {}): Promise<void> {
    await this.kill();
    const from = this.output.length;
    const port = this.origin === '' ? '0' : new URL(this.origin).port;
    const child = this.next([command, '--hostname=127.0.0.1', `--port=${port}`], env);
    this.server = { child, closed: once(child, 'close') };
    await until(() => this.output.includes('Ready in', from) || child.exitCode !== null);
    if (child.exitCode !== null) throw new Error(`next ${command} has exited: ${this.output.slice(from)}`);
    [this.origin] = /http:\/\/127\.0\.0\.1:\d+/.exec(this.output.slice(from))!;
  }

  /** Kills the server's process group, because `next dev` has child processes. */
  async kill(): Promise<void> {
    const { server } = this;
    this.server = undefined;
    if (server?.child.exitCode === null) process.kill(-server.child.pid!, 'SIGKILL');
    await server?.closed;
  }

  private next(args: string[], env: NodeJS.ProcessEnv): ChildProcess {
    const PATH = `${dirname(NODE_22)}:${process.env['PATH']}`;
    const child = spawn(NODE_22, ['node_modules/next/dist/bin/next', ...args], {
      cwd: this.dir,
      env: { PATH, NEXT_TELEMETRY_DISABLED: '1', NO_COLOR: '1', ...env },
      detached: true,
    });
    for (const stream of [child.stdout, child.stderr])
      stream.setEncoding('utf8').on('data', (text: string) => (this.output += text));
    return child;
  }
}
