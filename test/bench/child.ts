import type { ChildProcess } from 'node:child_process';
import { fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { COMPILED } from '../support/brokers/serve.ts';

/** The functions that a process of the benchmark offers. */
type Calls<Interface> = { [Name in keyof Interface]: (input: never) => unknown };
type Input<Call> = Call extends (input: infer I) => unknown ? I : never;
type Output<Call> = Call extends (input: never) => infer O ? Awaited<O> : never;

interface CallRequest {
  readonly id: number;
  readonly name: string;
  readonly input: unknown;
}

interface CallResponse {
  readonly id: number;
  readonly output?: unknown;
  readonly error?: string;
}

/** A process of the benchmark: a broker or a load generator. */
export class Child<Interface extends Calls<Interface>> {
  private readonly process: ChildProcess;
  private readonly waiting = new Map<
    number,
    { resolve: (output: never) => void; reject: (error: Error) => void }
  >();
  private lastId = 0;

  /** @param script its path, relative to this folder. @param options for Node, such as `--cpu-prof`. */
  constructor(script: string, options: readonly string[] = []) {
    const path = fileURLToPath(new URL(script, import.meta.url));
    // As for `./agenthub`. Otherwise Node strips the types with WebAssembly, whose growing memory detaches buffers; V8 then
    // checks for that at every access to a typed array, which an installed broker is spared.
    const env = { NODE_COMPILE_CACHE: COMPILED, ...process.env };
    this.process = fork(path, { env, execArgv: [...options], serialization: 'advanced' });
    this.process.on('message', ({ id, output, error }: CallResponse) => {
      const call = this.waiting.get(id);
      this.waiting.delete(id);
      if (error === undefined) call?.resolve(output as never);
      else call?.reject(new Error(`${script}: ${error}`));
    });
    this.process.on('exit', (code, signal) => {
      const why = new Error(`${script} ended (${signal ?? `exit code ${code}`})`);
      for (const { reject } of this.waiting.values()) reject(why);
      this.waiting.clear();
    });
  }

  get pid(): number {
    return this.process.pid!;
  }

  /** Calls one of the functions that the script has passed to {@link serveCalls}. */
  call<Name extends keyof Interface & string>(
    name: Name,
    input: Input<Interface[Name]>,
  ): Promise<Output<Interface[Name]>> {
    const request: CallRequest = { id: ++this.lastId, name, input };
    return new Promise((resolve, reject) => {
      this.waiting.set(request.id, { resolve, reject });
      this.process.send(request);
    });
  }

  /** Kills the process, as in a crash. */
  kill(): void {
    this.process.kill('SIGKILL');
  }

  /** Lets the process end by itself, so that it writes its profiles. */
  async end(): Promise<void> {
    if (this.process.exitCode !== null || this.process.signalCode !== null) return;
    const ended = new Promise<void>((resolve) => this.process.once('exit', () => resolve()));
    if (this.process.connected) this.process.disconnect();
    await ended;
  }
}

/** Offers these functions to the parent process, and exits when the parent disconnects. */
export function serveCalls<Interface extends Calls<Interface>>(
  calls: Interface,
  end: () => Promise<void> | void = () => {},
): void {
  process.on('message', ({ id, name, input }: CallRequest) => {
    const run = async (): Promise<void> => {
      let reply: CallResponse;
      try {
        const call: (input: never) => unknown = calls[name as keyof Interface];
        reply = { id, output: await call(input as never) };
      } catch (error) {
        reply = { id, error: Error.isError(error) ? (error.stack ?? error.message) : String(error) };
      }
      process.send?.(reply);
    };
    void run();
  });
  process.once('disconnect', () => {
    void Promise.resolve(end()).finally(() => process.exit(0));
  });
}
