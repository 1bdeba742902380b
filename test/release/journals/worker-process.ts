import { delimiter } from 'node:path';
import { afterAll } from '@jest/globals';
import { CliProcess } from '../../support/brokers/serve.ts';
import type { Version } from '../versions.ts';

/** A test that times out never disposes of its workers. */
const started: WorkerProcess[] = [];
afterAll(() => Promise.all(started.map((worker) => worker.end('SIGKILL'))));

/** A worker, which disposal kills with SIGKILL. */
export class WorkerProcess extends CliProcess implements AsyncDisposable {
  constructor(command: readonly string[], env: Readonly<Record<string, string>>) {
    super([], env, command);
    started.push(this);
  }

  /** Waits for work that needs this worker. Rejects with the worker's log if the worker exits first. */
  during<T>(work: Promise<T>): Promise<T> {
    const exited = this.ended.then(({ stderr }) =>
      Promise.reject(new Error(`the worker has exited: ${stderr}`)),
    );
    return Promise.race([work, exited]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.end('SIGKILL');
  }
}

/** The `PYTHONPATH` with which any environment imports the SDK of this version, and the modules in `folders`. */
export function pythonPath(sdk: Version, ...folders: string[]): string {
  return [sdk.path('packages/python'), ...folders].join(delimiter);
}
