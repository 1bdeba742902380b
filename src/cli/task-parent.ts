import type { Command } from 'commander';
import { InvalidArgumentError } from 'commander';
import type { ReceivedTask, TaskInput } from '../client/index.ts';
import { HubError } from '../std/errors.ts';
import { integerParser } from './options.ts';
import type { Fields } from './output.ts';

/** The flags that {@link addParentOptions} adds. */
export interface ParentFlags {
  readonly parent?: string;
  readonly parentMailbox?: string;
  readonly detached?: boolean;
  readonly budget?: number;
}

type TreeFields = Pick<ReceivedTask, 'parent' | 'budget'>;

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
