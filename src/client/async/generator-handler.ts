import { addAbortSignal, Readable } from 'node:stream';
import { isThenable } from './guarded.ts';

/** Where the items of a stream go. */
export interface Emitter {
  readonly emit: (chunk: unknown) => Promise<void>;
  readonly signal: AbortSignal;
}

type Chunks = Iterator<unknown, unknown> | AsyncIterator<unknown, unknown>;

/**
 * Calls a handler. If it returns a generator or an async iterable, or a promise of one, emits the items, and resolves with
 * what the generator returns.
 */
export function runHandler<Task, Context extends Emitter>(
  handler: (task: Task, context: Context) => unknown,
  task: Task,
  context: Context,
): unknown {
  const value = handler(task, context);
  return isThenable(value)
    ? Promise.resolve(value).then((resolved) => emitIfStream(resolved, context))
    : emitIfStream(value, context);
}

function emitIfStream(value: unknown, context: Emitter): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (Symbol.toStringTag in value && value[Symbol.toStringTag] === 'Generator')
    return emitAll(value as Generator, context.emit);
  // An object with `toJSON` is data, even if it can be iterated.
  if (!(Symbol.asyncIterator in value) || 'toJSON' in value) return value;
  // A stream that has stalled would never reach the `emit` that notices the abort.
  if (value instanceof Readable) addAbortSignal(context.signal, value);
  return emitAll((value as AsyncIterable<unknown>)[Symbol.asyncIterator](), context.emit);
}

/** Emits the chunks, and resolves with what their iterator returns. If `emit` fails, the iterator is closed. */
async function emitAll(chunks: Chunks, emit: Emitter['emit']): Promise<unknown> {
  for (;;) {
    const { done, value } = await chunks.next();
    if (done) return value;
    // The streams of most models end with a delta that has no text.
    if (value === undefined) continue;
    try {
      await emit(value);
    } catch (error) {
      await chunks.return?.(undefined);
      throw error;
    }
  }
}
