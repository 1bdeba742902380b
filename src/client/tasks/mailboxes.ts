import { parseMailbox } from '../../core/mailbox-name.ts';
import { checkList, checkOptionNames, invalidField, mailboxFor, name } from '../base/checks.ts';

/** A mailbox by its name, such as `planner`, or that of a capability, such as `{ capability: 'summarize' }`. */
export type Mailbox = string | { readonly capability: string };

const CAPABILITY = new Set(['capability']);

/** The name of a mailbox. @throws HubError `invalid`. */
export function nameOf(mailbox: Mailbox): string {
  if (typeof mailbox !== 'object' || mailbox === null) return name(mailbox, 'mailbox');
  checkOptionNames(mailbox, CAPABILITY);
  return mailboxFor(mailbox.capability, 'capability');
}

/**
 * The name of a task mailbox. Refuses a reply mailbox, whose results would fail to parse as tasks and be lost.
 *
 * @throws HubError `invalid`.
 */
export function taskMailboxName(mailbox: Mailbox): string {
  const given = nameOf(mailbox);
  const of = parseMailbox(given);
  if (of.kind !== 'reply') return given;
  const how = `results('${of.agent}') reads them, or agenthub task result ${of.agent}`;
  throw invalidField('mailbox', `must be a task mailbox; ${given} has results: ${how}`);
}

/** The task types that a worker or a watcher accepts. @throws HubError `invalid`. */
export function typesOf({
  types = [],
}: {
  readonly types?: readonly string[] | undefined;
}): readonly string[] {
  checkList(types, 'types', 'strings');
  return types.map((type) => name(type, 'types'));
}
