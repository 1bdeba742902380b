import type { ParentFields } from '../../wire/native/tasks/task-parent.ts';
import { EMPTY_PARENT } from '../../wire/native/tasks/task-parent.ts';
import { checkOptionNames, invalidField, name, optionNames } from '../base/checks.ts';

/** The unfinished task of which a new task is a sub-task. */
export interface ParentInput {
  /** The parent's mailbox, as its publisher named it. */
  readonly mailbox: string;
  readonly id: string;
  /** The sub-task outlives its parent, does not get its deadline, and is the root of its own sub-tasks. */
  readonly detached?: boolean | undefined;
}

/** The place of a sub-task in its tree. */
export interface TaskParent {
  /** The parent's mailbox and id. */
  readonly mailbox: string;
  readonly id: string;
  readonly detached: boolean;
  /** The root of the parent's tree. */
  readonly root: { readonly mailbox: string; readonly id: string };
  /** The number of the sub-task's ancestors. */
  readonly depth: number;
}

const PARENT = optionNames<ParentInput>({ mailbox: true, id: true, detached: true });

/** Validates the parent of a task, and converts it for the protocol. @throws HubError `invalid`, naming the field. */
export function parentFieldsOf(parent: ParentInput): ParentFields {
  checkOptionNames(parent, PARENT, 'task.parent');
  return {
    ...EMPTY_PARENT,
    mailbox: required(parent.mailbox, 'task.parent.mailbox'),
    id: required(parent.id, 'task.parent.id'),
    detached: parent.detached === true,
  };
}

/** Converts the parent of a received task. */
export function parentOf({ mailbox, id, detached, rootMailbox, rootId, depth }: ParentFields): TaskParent {
  return { mailbox, id, detached, root: { mailbox: rootMailbox, id: rootId }, depth };
}

function required(value: string, field: string): string {
  if (name(value, field) === '') throw invalidField(field, 'must not be empty');
  return value;
}
