import type { TaskContext } from './job.ts';

type AnyGenerator = Generator<unknown, unknown> | AsyncGenerator<unknown, unknown>;

/** Calls a handler. If it returns a generator, emits what that yields, and resolves with what it returns. */
export function runHandler<Task>(
  handler: (task: Task, context: TaskContext) => unknown,
  task: Task,
  context: TaskContext,
): unknown {
  const value = handler(task, context);
  return isGenerator(value) ? emitAll(value, context.emit) : value;
}

/** Whether a handler has returned a generator, synchronous or not. */
function isGenerator(value: unknown): value is AnyGenerator {
  if (typeof value !== 'object' || value === null || !(Symbol.toStringTag in value)) return false;
  const tag = value[Symbol.toStringTag];
  return tag === 'AsyncGenerator' || tag === 'Generator';
}

/** Emits what a generator yields, and resolves with what it returns. If `emit` fails, the generator is closed. */
async function emitAll(generator: AnyGenerator, emit: TaskContext['emit']): Promise<unknown> {
  for (;;) {
    const { done, value } = await generator.next();
    if (done) return value;
    try {
      await emit(value);
    } catch (error) {
      await generator.return(undefined);
      throw error;
    }
  }
}
