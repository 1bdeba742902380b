import type { Readable, Writable } from 'node:stream';
import { finished } from 'node:stream';
import type { Screen } from '../std/terminal.ts';

/** The environment of a command: streams, variables and signals. */
export interface Terminal {
  readonly stdin: Readable & { readonly isTTY?: boolean };
  readonly stdout: Writable & Screen;
  readonly stderr: Writable & Screen;
  readonly env: Readonly<Record<string, string | undefined>>;
  /**
   * Lets the caller end gracefully. Until disposed, SIGINT, SIGTERM and SIGHUP abort the returned signal instead of
   * ending the process. A second SIGINT or SIGTERM ends it at once.
   */
  untilInterrupted(): Interruption;
}

/** A registered signal handler. Disposing of it restores the default behaviour. */
export interface Interruption extends Disposable {
  readonly signal: AbortSignal;
}

/** Resolves when the signal is aborted. */
export function aborted(signal: AbortSignal): Promise<undefined> {
  return new Promise((resolve) => signal.addEventListener('abort', () => resolve(undefined)));
}

/** Discards the input, and resolves when it has ended or failed. */
export function closed(input: Readable): Promise<undefined> {
  return new Promise((resolve) => finished(input.resume(), { writable: false }, () => resolve(undefined)));
}

const SIGNALS = { SIGHUP: 1, SIGINT: 2, SIGTERM: 15 } as const;

/** The terminal of this process. */
export function terminalOf(self: NodeJS.Process): Terminal {
  const { stdin, stdout, stderr, env } = self;
  return {
    stdin,
    stdout,
    stderr,
    env,
    untilInterrupted() {
      const controller = new AbortController();
      const interrupt = (name: keyof typeof SIGNALS): void => {
        // When a terminal closes, both the shell and the kernel send SIGHUP, so a second SIGHUP does not force an exit.
        if (controller.signal.aborted && name !== 'SIGHUP') self.exit(128 + SIGNALS[name]);
        controller.abort(name);
      };
      for (const name of Object.keys(SIGNALS)) self.on(name, interrupt);
      return {
        signal: controller.signal,
        [Symbol.dispose]() {
          for (const name of Object.keys(SIGNALS)) self.off(name, interrupt);
        },
      };
    },
  };
}
