import type { Action, Permissions } from '../../auth/policy/permissions.ts';
import { BROADCAST } from '../../core/mailbox-name.ts';
import type { NamespaceMapper } from '../../wire/native/namespace-mapper.ts';
import { maySeeCard } from '../registry/card-checks.ts';
import { mayReadOutput } from '../tasks/output-access.ts';

/** A best-effort event for the listeners on all brokers. Its names are unqualified. */
export interface Notice {
  /** Only the listeners of this agent get the notice. Empty means all of the namespace. */
  readonly to: string;
  readonly subject: Subject;
  /** What listeners filter by. */
  readonly labels: Readonly<Record<string, string>>;
  readonly body: Buffer;
}

/** What a notice is about. Sending and hearing it take the same permissions as the native form of that subject. */
export type Subject =
  | { readonly kind: 'message'; readonly from: string; readonly type: string }
  | { readonly kind: 'task'; readonly mailbox: string; readonly requester: string }
  | { readonly kind: 'card'; readonly mailbox: string };

/** The action that sending the notice amounts to; `undefined` if the permissions are known to suffice. */
export function sendingAction(
  { to, subject }: Notice,
  permissions: Permissions,
  names: NamespaceMapper,
): Action | undefined {
  if (!permissions.limited) return undefined;
  if (subject.kind === 'message') {
    const resource = to === '' ? BROADCAST : names.qualify(to, 'to');
    return { verb: 'publish', resource, type: subject.type, requester: names.qualify(subject.from, 'from') };
  }
  const resource = names.qualify(subject.mailbox, 'mailbox');
  // Whoever may cancel a task may tell so.
  const mayCancel =
    subject.kind === 'task' &&
    (permissions.may({ verb: 'manage', resource }) ||
      (subject.requester !== '' &&
        permissions.may({ verb: 'be', resource: names.qualify(subject.requester, 'requester') })));
  return mayCancel ? undefined : { verb: 'work', resource };
}

/** Whether a listener in the notice's namespace may hear the notice. */
export function mayHear({ to, subject }: Notice, permissions: Permissions, names: NamespaceMapper): boolean {
  if (!permissions.limited) return true;
  if (subject.kind === 'message')
    return to === '' || permissions.may({ verb: 'read', resource: names.qualify(to, 'to') });
  const resource = names.qualify(subject.mailbox, 'mailbox');
  if (subject.kind === 'task')
    return mayReadOutput(permissions, resource, names.qualify(subject.requester, 'requester'));
  return maySeeCard(permissions, resource);
}
