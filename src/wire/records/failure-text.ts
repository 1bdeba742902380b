import { truncateMessage } from '../../std/errors.ts';

/** The last failure of a dead letter. Unknown parts are empty. */
export interface Failure {
  readonly error: string;
  /** The agent that made the last attempt, without its namespace. */
  readonly executor: string;
  readonly stack: string;
}

/** The ASCII record separator. */
const SEPARATOR = '\u001e';
const EXECUTOR = `\n${SEPARATOR}executor: `;
const MAX_EXECUTOR_CHARS = 256;
const MAX_STACK_CHARS = 8192;

/**
 * The text that the log stores with a dead letter: the error, then `executor: <name>` and the stack on lines of their
 * own. Release 0.1.0 knows only the error, and shows and keeps the whole text as that.
 */
export function writeFailure({ error, executor, stack }: Failure): string {
  // Otherwise an error message could forge the other parts.
  const text = truncateMessage(error).replaceAll(EXECUTOR, EXECUTOR.replace(SEPARATOR, ' '));
  if (executor === '' && stack === '') return text;
  const name = executor.slice(0, MAX_EXECUTOR_CHARS).replaceAll('\n', ' ');
  return `${text}${EXECUTOR}${name}\n${stack.slice(0, MAX_STACK_CHARS)}`;
}

/** Reads what {@link writeFailure} has written, or a plain error message. */
export function readFailure(text: string): Failure {
  const start = text.indexOf(EXECUTOR);
  const end = start < 0 ? -1 : text.indexOf('\n', start + EXECUTOR.length);
  if (end < 0) return { error: text, executor: '', stack: '' };
  return {
    error: text.slice(0, start),
    executor: text.slice(start + EXECUTOR.length, end),
    stack: text.slice(end + 1),
  };
}
