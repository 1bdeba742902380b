import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

const run = promisify(execFile);

/** Runs a load with the Go clients in `go/`, in a separate process. Buffers in `load` become `[]byte`. */
export async function inGo<Result>(kind: 'calls' | 'open', load: object): Promise<Result> {
  const running = run('go', ['-C', `${import.meta.dirname}/go`, 'run', '.', kind]);
  running.child.stdin?.end(JSON.stringify(load, asBase64));
  const { stdout } = await running.catch((cause: NodeJS.ErrnoException) => {
    if (cause.code !== 'ENOENT') throw cause;
    throw new Error('the clients of this measurement are written in Go; install it: https://go.dev/dl', {
      cause,
    });
  });
  return JSON.parse(stdout) as Result;
}

function asBase64(this: Readonly<Record<string, unknown>>, key: string, value: unknown): unknown {
  const original = this[key];
  return Buffer.isBuffer(original) ? original.toString('base64') : value;
}
