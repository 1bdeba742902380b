import { truncateMessage } from '../../std/errors.ts';

/** The last failure of a dead letter. Unknown parts are empty. */
export interface Failure {
  readonly error: string;
  /** The agent that made the last attempt, without its namespace. */
  readonly executor: string;
  readonly stack: string;
  /** See `agenthub.v1.Result.public_error`. */
  readonly publicError?: string | undefined;
}

/** The ASCII record separator. */
const SEPARATOR = '\u001e';
const EXECUTOR = `\n${SEPARATOR}executor: `;
const PUBLIC_ERROR = `\n${SEPARATOR}public error: `;
const MAX_EXECUTOR_CHARS = 256;
const MAX_STACK_CHARS = 8192;

/**
 * The text that the log stores with a dead letter: the error, then `executor: <name>`, the stack and `public error: <text>`
 * on lines of their own.
 */
export function writeFailure({ error, executor, stack, publicError = '' }: Failure): string {
  const text = withoutMark(truncateMessage(error), EXECUTOR);
  if (executor === '' && stack === '' && publicError === '') return text;
  const name = executor.slice(0, MAX_EXECUTOR_CHARS).replaceAll('\n', ' ');
  const last = publicError === '' ? '' : PUBLIC_ERROR + truncateMessage(publicError);
  return `${text}${EXECUTOR}${name}\n${withoutMark(stack.slice(0, MAX_STACK_CHARS), PUBLIC_ERROR)}${last}`;
}

/** Reads what {@link writeFailure} has written, or a plain error message. */
export function readFailure(text: string): Failure {
  const start = text.indexOf(EXECUTOR);
  const end = start < 0 ? -1 : text.indexOf('\n', start + EXECUTOR.length);
  if (end < 0) return { error: text, executor: '', stack: '' };
  const failure = { error: text.slice(0, start), executor: text.slice(start + EXECUTOR.length, end) };
  const stackEnd = text.indexOf(PUBLIC_ERROR, end + 1);
  if (stackEnd < 0) return { ...failure, stack: text.slice(end + 1) };
  const publicError = text.slice(stackEnd + PUBLIC_ERROR.length);
  return { ...failure, stack: text.slice(end + 1, stackEnd), publicError };
}

/** Keeps an error message from forging the parts that follow it. */
function withoutMark(text: string, mark: string): string {
  return text.replaceAll(mark, mark.replace(SEPARATOR, ' '));
}
