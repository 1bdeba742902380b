import { AsyncResource } from 'node:async_hooks';
import type { Timer } from '../../../../src/std/clock.ts';
import { VirtualClock } from '../../clock.ts';
import { InvariantViolation } from '../checkers/ledger.ts';

/** Only ends simulations that spin. */
const MAX_CALLS = 2_000_000;
const CALLS_PER_ITERATION = 64;

/**
 * Virtual time for code with promises. The step logic depends on two properties of Node's timers: a callback keeps the
 * `AsyncLocalStorage` of its caller, and all promise callbacks and ticks run before the next callback.
 */
export class EventLoop extends VirtualClock {
  override after(ms: number, run: () => void): Timer {
    return super.after(ms, inCurrentContext(run));
  }

  override soon(run: () => void): void {
    super.soon(inCurrentContext(run));
  }

  /** Lets time pass until `work` has ended. Rejects with any error that would have ended a process. */
  async complete(work: () => Promise<void>): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    let calls = 0;
    let isRunning = true;
    const step = (): void => {
      if (!isRunning) return;
      setImmediate(step);
      if (++calls > MAX_CALLS || !this.step()) reject(new InvariantViolation('the simulation does not end'));
    };
    process.on('uncaughtException', reject);
    // Node runs promise callbacks between immediates, but makes system calls only between iterations.
    for (let count = 0; count < CALLS_PER_ITERATION; count++) setImmediate(step);
    this.soon(() => void work().then(resolve, reject));
    try {
      await promise;
    } finally {
      isRunning = false;
      await new Promise(setImmediate);
      process.off('uncaughtException', reject);
    }
  }
}

function inCurrentContext(run: () => void): () => void {
  const resource = new AsyncResource('VirtualTimer');
  return () => resource.runInAsyncScope(run);
}
