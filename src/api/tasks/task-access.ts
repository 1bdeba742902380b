import type { Caller } from '../../auth/access-control.ts';
import type { Permissions } from '../../auth/policy/permissions.ts';
import type { Standing } from '../../core/answerers.ts';
import { BROADCAST, replyMailbox } from '../../core/mailbox-name.ts';

/** The qualified names of a task, or of a filter for tasks. '' means none. */
interface TaskNames {
  readonly mailbox: string;
  readonly requester: string;
}

/** Whether the principal may act as the requester. */
export function isRequestedBy(
  permissions: Permissions,
  { requester }: Pick<TaskNames, 'requester'>,
): boolean {
  return requester !== '' && permissions.may({ verb: 'be', resource: requester });
}

/** Whether the principal may cancel a task. It may also answer the questions that admit its {@link standingOf}. */
export function mayChangeTask(permissions: Permissions, task: TaskNames): boolean {
  return isRequestedBy(permissions, task) || permissions.may({ verb: 'manage', resource: task.mailbox });
}

/** What the policy withholds from the principal, for the questions of a task. */
export function standingOf(permissions: Permissions, task: TaskNames): Standing {
  if (!permissions.limited) return {};
  const manages = permissions.may({ verb: 'manage', resource: task.mailbox });
  return {
    lacksManage: !manages,
    // A task without a requester, such as the turn of a chat, is represented by its managers.
    isNotRequester: task.requester === '' ? !manages : !isRequestedBy(permissions, task),
    managesAsAgent: manages && !permissions.hasManageRule(task.mailbox),
  };
}

/** Audits and throws `permission` unless the caller may act as the requester of a filter, or read its mailbox. */
export function requireListAccess(caller: Caller, filter: TaskNames): void {
  if (isRequestedBy(caller.currentPermissions(), filter)) return;
  caller.require({ verb: 'read', resource: filter.mailbox || BROADCAST }, 'mailbox');
}

/** Audits and throws `permission` unless the caller may search with this filter. */
export function requireSearchAccess(
  caller: Caller,
  { mailbox, requester, text }: TaskNames & { readonly text: string },
): void {
  const permissions = caller.currentPermissions();
  if (requester !== '' && permissions.may({ verb: 'read', resource: replyMailbox(requester) })) return;
  if (mailbox !== '' && permissions.may({ verb: 'manage', resource: mailbox })) return;
  // Even an empty page would show whether results that the caller may not read contain the text.
  caller.require({ verb: 'read', resource: mailbox === '' || text !== '' ? BROADCAST : mailbox }, 'mailbox');
}

/** Narrows a filter without a requester to the caller's own tasks, if the caller has no right to the others. */
export function narrowToOwnTasks(
  caller: Caller,
  filter: { readonly mailbox: string; requester: string },
): void {
  const permissions = caller.currentPermissions();
  if (filter.requester !== '' || permissions.ownRequester === '') return;
  const resource = filter.mailbox || BROADCAST;
  if (permissions.may({ verb: 'read', resource }) || permissions.may({ verb: 'manage', resource })) return;
  filter.requester = caller.names.qualify(permissions.ownRequester, 'requester');
}

/** See `Client.defaultRequester`. The name is unqualified. */
export function defaultRequesterOf({ principal, permissions, names }: Caller): string {
  if (permissions.ownRequester !== '') return permissions.ownRequester;
  const name = principal.name.slice(principal.name.indexOf(':') + 1);
  return permissions.limited && permissions.may({ verb: 'be', resource: names.qualify(name, 'requester') })
    ? name
    : '';
}
