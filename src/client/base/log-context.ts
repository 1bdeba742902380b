/** Tells a program's logger which task and step a line belongs to. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { shared } from './brand.ts';

/** Where the caller runs. Outside a handler, all fields are absent. */
export interface TaskLogFields {
  /** The id of the task. */
  task?: string;
  mailbox?: string;
  attempt?: number;
  /** The name of the innermost step. Absent outside steps. */
  step?: string;
}

/** The options of pino that {@link pinoOptions} sets. */
export interface PinoOptions {
  readonly mixin: () => TaskLogFields;
  readonly hooks: {
    logMethod<Args extends unknown[]>(args: Args, method: (...args: Args) => void, level: number): void;
  };
}

const PINO_WARN = 40;

/** The job whose handler has called the running code. */
export const logContext = shared(
  'logContext',
  () => new AsyncLocalStorage<{ readonly logFields: TaskLogFields; readonly isReplaying: boolean }>(),
);

/** The task, mailbox, attempt and step of the caller, as a new object. */
export function logFields(): TaskLogFields {
  return logContext.getStore()?.logFields ?? {};
}

/**
 * Whether the journal shows that an earlier run of the handler has passed this point. Always false inside a step. Use it
 * only for logs: code for which it is false may still run twice.
 */
export function isReplaying(): boolean {
  return logContext.getStore()?.isReplaying ?? false;
}

/**
 * For `pino(pinoOptions())`: adds {@link logFields} to each line. Leaves out the lines below `warn` that a replay repeats,
 * unless `keepReplayed` is set.
 */
export function pinoOptions({ keepReplayed = false }: { readonly keepReplayed?: boolean } = {}): PinoOptions {
  return {
    mixin: logFields,
    hooks: {
      logMethod(args, method, level) {
        if (keepReplayed || level >= PINO_WARN || !isReplaying()) method.apply(this, args);
      },
    },
  };
}
