import { HubError } from '../std/errors.ts';

/** How many mailboxes an error names. */
const MAX_CANDIDATES = 10;

/** A task, by the mailbox that its publisher named. */
export interface TaskName {
  readonly mailbox: string;
  readonly id: string;
}

/** A task, by the fields that name it in requests. */
export interface TaskAddress {
  readonly mailbox: string;
  readonly taskId: string;
}

/** Identifies a task in a map. A mailbox has no line breaks. */
export function taskKey({ mailbox, id }: TaskName): string {
  return `${mailbox}\n${id}`;
}

/** The advice of {@link checkUnambiguous} for protocols that can't name a mailbox. */
export const USE_UNIQUE_IDS = 'give each task its own id';

/** @throws HubError `invalid` if the tasks that match an id are in more than one mailbox. */
export function checkUnambiguous(
  id: string,
  mailboxes: readonly string[],
  advice = 'name the mailbox',
): void {
  const candidates = [...new Set(mailboxes)].sort();
  if (candidates.length <= 1) return;
  const named = candidates.slice(0, MAX_CANDIDATES).join(', ');
  const rest = candidates.length > MAX_CANDIDATES ? ' and others' : '';
  const message = `the id ${id} matches tasks in several mailboxes: ${named}${rest}; ${advice}`;
  throw new HubError('invalid', message, { field: 'mailbox' });
}
