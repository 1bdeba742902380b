import { once } from 'node:events';
import type { Handler } from '../../../src/client/index.ts';
import { PermanentError } from '../../../src/client/index.ts';

/** Returns the payload. */
export const echo: Handler = (task) => task.text();

/** Fails for good, with the payload as the error. */
export const fail: Handler = (task) => {
  throw new PermanentError(task.text());
};

/** Asks the payload as a question, and returns the answer. */
export const ask: Handler = (task, { inputs, suspend }) => inputs[0]?.text() ?? suspend(task.text());

/** Runs until the task is aborted. */
export const hold: Handler = (_task, { signal }) => once(signal, 'abort');

/** A handler that emits its first chunk at once. Each call of `advance` lets it emit the next one, or at last end. */
export function stepwise(chunks: readonly string[]): { handler: Handler; advance: () => void } {
  const gates = chunks.map(() => Promise.withResolvers<void>());
  let opened = 0;
  return {
    async handler(_task, { emit }) {
      for (const [index, chunk] of chunks.entries()) {
        await emit(chunk);
        await gates[index]!.promise;
      }
      return 'all done';
    },
    advance: () => gates[opened++]!.resolve(),
  };
}
