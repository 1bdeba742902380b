import type { HubError } from '../std/errors.ts';
import { hasWildcard } from '../std/glob.ts';
import type { Caller } from './access-control.ts';
import type { Permissions } from './policy/permissions.ts';

/**
 * The `permission` error for an administrative operation, or `undefined` if it is allowed. The operations and the
 * reports of what a caller may do both ask here, so that they can't disagree.
 *
 * @param operation the verb of the `admin` grant
 * @param mailbox the qualified mailbox, if the operation affects only that one
 */
export function operationRefusal(
  permissions: Permissions,
  operation: string,
  mailbox?: string,
): HubError | undefined {
  if (operation === 'describeCluster' && !permissions.limited) return undefined;
  if (mailbox !== undefined && isAllowedInMailbox(permissions, operation, mailbox)) return undefined;
  return permissions.refusal({ verb: 'admin', resource: operation }, '');
}

/** Audits and throws the {@link operationRefusal}, if there is one. */
export function requireOperation(caller: Caller, operation: string, mailbox?: string): void {
  const refusal = operationRefusal(caller.currentPermissions(), operation, mailbox);
  if (refusal) caller.refuse(refusal);
}

/** Whether a permission on the mailbox replaces the `admin` grant. */
function isAllowedInMailbox(permissions: Permissions, operation: string, mailbox: string): boolean {
  switch (operation) {
    case 'replayDeadLetters':
    case 'purgeMailbox':
      return permissions.limited && permissions.may({ verb: 'manage', resource: mailbox });
    // Acting as the agent of the mailbox is not sufficient, or an agent could lift what an operator has imposed on it.
    case 'pauseMailbox':
    case 'resumeMailbox':
      return permissions.hasManageRule(mailbox);
    // A glob may affect more mailboxes than the rule matches.
    case 'setThrottle':
    case 'removeThrottle':
      return !hasWildcard(mailbox) && permissions.hasManageRule(mailbox);
    default:
      return false;
  }
}
