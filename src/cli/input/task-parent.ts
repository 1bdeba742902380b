import type { Command } from 'commander';
import { InvalidArgumentError } from 'commander';
import { isFinalTreeRefusal, TaskFailedError } from '../../client/failures.ts';
import type { ReceivedTask, TaskInput } from '../../client/index.ts';
import { ERRORS, HubError } from '../../std/errors.ts';
import { BadOutcome, exitCodeOf } from '../failure.ts';
import { integerParser } from '../options.ts';
import type { Fields } from '../output/output.ts';

/** The flags that {@link addParentOptions} adds. */
export interface ParentFlags {
  readonly parent?: string;
  readonly parentMailbox?: string;
  readonly detached?: boolean;
  readonly budget?: number;
}

type TreeFields = Pick<ReceivedTask, 'parent' | 'budget'>;

/** Ends the message of an error that every later attempt of the parent would get, too. */
const NO_RETRY = "a retry of the parent task can't succeed";

/** Adds the flags for the parent and the budget of a task. */
export function addParentOptions(command: Command): void {
  command
    .option('--parent <id>', 'publish a sub-task of this unfinished task', parseName)
    .option(
      '--parent-mailbox <mailbox>',
      "with --parent: the parent's mailbox (default: that of the new task)",
      parseName,
    )
    .option('--detached', 'with --parent: do not cancel the task when its parent ends')
    .option(
      '--budget <number>',
      'the most that the task and its sub-tasks may cost; not for a sub-task, unless it is --detached',
      integerParser(0, Number.MAX_SAFE_INTEGER),
    );
}

/** The parent and the budget that the flags name. @throws HubError `invalid` if a flag lacks `--parent`. */
export function parentOptionsOf(
  { parent: id, parentMailbox, detached, budget }: ParentFlags,
  mailbox: string,
): Pick<TaskInput, 'parent' | 'budget'> {
  if (id !== undefined) return { parent: { mailbox: parentMailbox ?? mailbox, id, detached }, budget };
  if (parentMailbox === undefined && !detached) return { budget };
  const field = detached ? '--detached' : '--parent-mailbox';
  throw new HubError('invalid', `${field} requires --parent`, { field });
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

/** The parent and the budget of a task as JSON. */
export function parentView({ parent, budget }: TreeFields): object {
  return { ...(parent && { parent }), ...(budget === undefined ? {} : { budget }) };
}

/** The parent and the budget of a task as human-readable fields. */
export function parentFields({ parent, budget }: TreeFields): Fields {
  return {
    budget,
    parent: parent && `${parent.id} in ${parent.mailbox}${parent.detached ? ' (detached)' : ''}`,
    root: parent && parent.depth > 1 ? `${parent.root.id} in ${parent.root.mailbox}` : undefined,
  };
}

/** An empty name is usually an unset variable. */
function parseName(input: string): string {
  if (input === '') throw new InvalidArgumentError('It must not be empty.');
  return input;
}
