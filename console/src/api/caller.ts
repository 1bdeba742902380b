import { createContext, use } from 'react';
import { usePolled } from './polling.ts';
import type { Caller, MailboxAction } from './types.ts';

/** Provides the signed-in user to all screens. */
export const CallerContext = createContext<Caller | undefined>(undefined);

/** The signed-in user. */
export function useCaller(): Caller {
  return use(CallerContext)!;
}

/** Whether the user may call these administrative operations at this port. */
export function administers(caller: Caller, ...operations: Caller['admin']): boolean {
  return caller.administration && operations.every((operation) => caller.admin.includes(operation));
}

/** Returns a function that tells whether the user may do an action on one of up to 100 mailboxes. */
export function usePermissions(
  mailboxes: readonly string[],
): (mailbox: string, action: MailboxAction) => boolean {
  const { data } = usePolled(
    '/v1/permissions',
    { query: { mailbox: [...new Set(mailboxes)].sort() } },
    { enabled: mailboxes.length > 0, intervalMs: 15_000, keepPrevious: true },
  );
  return (mailbox, action) =>
    data?.mailboxes.some((each) => each.mailbox === mailbox && each.actions.includes(action)) ?? false;
}
