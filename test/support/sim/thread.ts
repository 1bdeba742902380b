/** The entry point of a simulation thread: runs one job at a time. An error ends the thread. */
import { parentPort } from 'node:worker_threads';
import * as jobs from './jobs.ts';

parentPort!.on('message', ({ job, args }: { job: keyof typeof jobs; args: unknown[] }) => {
  const running = Reflect.apply(jobs[job], undefined, args) as Promise<unknown>;
  void running.then((result) => parentPort!.postMessage(result));
});
