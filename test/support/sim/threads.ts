import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { afterAll } from '@jest/globals';
import type * as jobs from './jobs.ts';

type Jobs = typeof jobs;

/**
 * Returns a function that runs a job in a thread. Inside jest, with its own globals, a simulation would take twice as
 * long. The tests of a file reuse the threads, because loading and optimizing the broker's code takes seconds.
 */
export function simulationThreads() {
  const threads = new Set<Worker>();
  const idle: Worker[] = [];
  afterAll(() => Promise.all([...threads].map((thread) => thread.terminate())));
  return async <J extends keyof Jobs>(job: J, ...args: Parameters<Jobs[J]>) => {
    const thread = idle.pop() ?? new Worker(new URL('thread.ts', import.meta.url));
    threads.add(thread);
    thread.postMessage({ job, args });
    const [result] = (await once(thread, 'message')) as [Awaited<ReturnType<Jobs[J]>>];
    idle.push(thread);
    return result;
  };
}
