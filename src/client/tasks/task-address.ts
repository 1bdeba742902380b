import { invalidField, name } from '../base/checks.ts';
import { mailboxOf } from './messages.ts';

/** Names a task as its handle does, or as it was published. Further fields are ignored, and `mailbox` takes precedence. */
export type TaskAddress =
  | TaskRef
  | { readonly to: string; readonly id: string }
  | { readonly capability: string; readonly id: string };

/** Like {@link TaskAddress}, but without a mailbox, all mailboxes are searched. Several matches are refused as `invalid`. */
export interface TaskSelector {
  readonly id: string;
  readonly mailbox?: string | undefined;
  readonly to?: string | undefined;
  readonly capability?: string | undefined;
}

/** The mailbox of a task; undefined if it is not named. @throws HubError `invalid`. */
export function selectedMailbox(task: TaskSelector): string | undefined {
  if (typeof task !== 'object' || task === null)
    throw invalidField('task', "must be an object, such as { mailbox: 'type:summarize', id }");
  const { mailbox, to, capability } = task;
  if (mailbox !== undefined && mailbox !== null) return name(mailbox, 'mailbox');
  // The copies of a broadcast are in the mailboxes of its recipients.
  if (to === '*' || (to ?? capability ?? undefined) === undefined) return undefined;
  return name(mailboxOf(task), 'to');
}

/** The mailbox and the id of a task. `prefix` precedes the field in an error. @throws HubError `invalid`. */
export function taskRefOf(task: TaskAddress, prefix = ''): TaskRef {
  return { mailbox: name(selectedMailbox(task), `${prefix}mailbox`), id: name(task.id, `${prefix}id`) };
}

/** Identifies a task. */
export interface TaskRef {
  readonly mailbox: string;
  readonly id: string;
}
