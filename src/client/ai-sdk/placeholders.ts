/** What the adapter puts into an agent's stream for its own purposes. Readers of the task must not get it. */
import { brand } from '../base/brand.ts';
import type { Chunk } from '../chat/parts/message.ts';
import { isObject } from './stored-values.ts';

/** The id of an empty text that stands for the output of a failed model call. */
export const DISCARDED_ID = 'discarded';

const INTERRUPTED = 'agenthub:interrupted';

/**
 * The output of a tool whose error must end the agent, such as `RetryLater`. The AI SDK sends every error of `execute` to
 * the model, but an error of `toModelOutput` reaches the handler.
 */
export class Interruption {
  readonly error: unknown;

  constructor(error: unknown) {
    this.error = error;
  }

  /** Whether a chunk has such an output, also after a conversion to JSON. */
  static isOutputOf({ output }: Chunk): boolean {
    return output instanceof Interruption || (isObject(output) && INTERRUPTED in output);
  }

  toJSON(): object {
    return { [INTERRUPTED]: true };
  }
}

brand(Interruption, 'Interruption');
