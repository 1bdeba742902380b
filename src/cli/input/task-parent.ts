import { InvalidArgumentError, Option } from 'commander';
import { isFinalTreeRefusal, TaskFailedError } from '../../client/tasks/failures.ts';
import type { ParentInput, ReceivedTask, TaskInput } from '../../client/index.ts';
import { ERRORS, HubError } from '../../std/errors.ts';
import { BadOutcome, exitCodeOf } from '../failure.ts';
import type { Fields } from '../output/output.ts';
import { invalidFlag } from '../options.ts';

/** The values of the {@link parentFlags}. */
export interface ParentFlags {
  readonly parent?: string;
  readonly parentMailbox?: string;
  readonly detached?: boolean;
}

/** Ends the message of an error that every later attempt of the parent would get, too. */
const NO_RETRY = "a retry of the parent task can't succeed";

/** The flags that name the parent of a task. */
export function parentFlags(): Option[] {
  return [
    new Option('--parent <id>', 'publish a sub-task of this unfinished task').argParser(parseName),
    new Option(
      '--parent-mailbox <mailbox>',
      "with --parent: the parent's mailbox (default: that of the new task)",
    ).argParser(parseName),
    new Option('--detached', 'with --parent: do not cancel the task when its parent fails or is cancelled'),
  ];
}

/** The parent that the flags name. @throws HubError `invalid` if a flag lacks `--parent`. */
export function parentOf(
  { parent: id, parentMailbox, detached }: ParentFlags,
  mailbox: string,
): ParentInput | undefined {
  if (id !== undefined) return { mailbox: parentMailbox ?? mailbox, id, detached };
  if (parentMailbox === undefined && !detached) return undefined;
  throw invalidFlag(detached ? '--detached' : '--parent-mailbox', 'requires --parent');
}

/**
 * Adds a note to the error of a sub-task if a retry of its parent would get the same error. The exit code stays.
 * {@link endedWithFinalError} finds the note.
 */
export function withRetryNote(
  error: unknown,
  { parent, id, keepResult }: ParentFlags & Pick<TaskInput, 'id' | 'keepResult'>,
): unknown {
  if (isFinalTreeRefusal(error)) {
    const { code, message, field, limit } = error;
    return new HubError(code, `${message}; ${NO_RETRY}`, { field, limit, cause: error });
  }
  if (!(error instanceof TaskFailedError) || parent === undefined || !id || !keepResult) return error;
  error.message += `; ${NO_RETRY}`;
  return error;
}

/** Whether a shell command has ended with the exit code and the error of a `task publish` that no retry can change. */
export function endedWithFinalError(exitCode: number | null, stderr: string): boolean {
  const lastError = stderr
    .trimEnd()
    .split('\n')
    .findLast((line) => !line.startsWith('hint:'));
  const isExitOfError = exitCode === exitCodeOf(new BadOutcome()) || exitCode === ERRORS.exhausted.exit;
  return isExitOfError && lastError?.includes(NO_RETRY) === true;
}

/** The parent of a task as human-readable fields. */
export function parentFields({ parent }: ReceivedTask): Fields {
  return {
    parent: parent && `${parent.id} in ${parent.mailbox}${parent.detached ? ' (detached)' : ''}`,
    root: parent && parent.depth > 1 ? `${parent.root.id} in ${parent.root.mailbox}` : undefined,
  };
}

/** An empty name is usually an unset variable. */
function parseName(input: string): string {
  if (input === '') throw new InvalidArgumentError('It must not be empty.');
  return input;
}
