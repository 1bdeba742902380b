import { expect } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';

const MAILBOXES = 4;
const LOOPS = 8;

/** A constant load of tasks, each of which has a result. */
export interface SteadyLoad {
  /** Number of results so far. */
  readonly done: number;
  /** Stops the load, and returns the number of results. Rejects if a task failed, or got the result of another one. */
  stop(): Promise<number>;
}

/** Has `requester` publish tasks, and `worker` complete them, until the load is stopped. */
export async function steadyLoad(requester: Hub, worker: Hub): Promise<SteadyLoad> {
  for (let index = 0; index < MAILBOXES; index++) {
    await worker.work(`w${index}`, (task) => task.text(), { concurrency: MAILBOXES });
  }
  let stopped = false;
  let done = 0;
  const run = async (loop: number): Promise<void> => {
    for (let count = 0; !stopped; count++) {
      const payload = `${loop}-${count}`;
      const result = await requester.request({ to: `w${loop % MAILBOXES}`, payload });
      expect(result.text()).toBe(payload);
      done++;
    }
  };
  const loops = Promise.all(Array.from({ length: LOOPS }, (_, loop) => run(loop)));
  // `stop` reports the error.
  loops.catch(() => {});
  return {
    get done() {
      return done;
    },
    stop: async () => {
      stopped = true;
      await loops;
      return done;
    },
  };
}
