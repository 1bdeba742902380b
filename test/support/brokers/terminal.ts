import { Readable, Writable } from 'node:stream';
import { Cli } from '../../../src/cli/cli.ts';
import { run } from '../../../src/cli/run.ts';
import type { Interruption, Terminal } from '../../../src/cli/terminal.ts';
import { systemClock } from '../../../src/std/system.ts';

/** What a command has written, and its exit code. */
export interface CommandResult {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** A terminal without a user, which runs commands in this process. */
export class TestTerminal implements Terminal {
  readonly stdin: Readable;
  readonly stdout = new TextSink();
  readonly stderr = new TextSink();
  readonly env: Readonly<Record<string, string>>;
  private readonly controller = new AbortController();

  constructor(env: Readonly<Record<string, string>> = {}, input: string | Readable = '') {
    this.env = env;
    this.stdin = typeof input === 'string' ? Readable.from([Buffer.from(input)]) : input;
  }

  untilInterrupted(): Interruption {
    return { signal: this.controller.signal, [Symbol.dispose]() {} };
  }

  /** Like Ctrl-C. */
  interrupt(): void {
    this.controller.abort('SIGINT');
  }

  /** Runs a command, and resolves when it has ended. */
  async run(...args: readonly string[]): Promise<CommandResult> {
    const code = await run(args, new Cli(this, systemClock, '0.0.0'));
    return { code, stdout: this.stdout.text, stderr: this.stderr.text };
  }
}

/** Collects everything that is written to it. */
class TextSink extends Writable {
  text = '';

  override _write(chunk: Buffer, _encoding: string, done: () => void): void {
    this.text += chunk.toString();
    done();
  }
}
