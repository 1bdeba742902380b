import { z } from '@hono/zod-openapi';
import { invalid } from '../../std/errors.ts';

/** Describes the header that names a new task. */
export const locationHeader = z.object({ Location: z.string().describe('The path of the task.') });

/** The path of a task. */
export function locationOf({ mailbox, id }: { readonly mailbox: string; readonly id: string }): string {
  return `/v1/mailboxes/${encodeURIComponent(mailbox)}/tasks/${encodeURIComponent(id)}`;
}

/** @throws HubError `invalid` if a task with this `Idempotency-Key` would have no path. */
export function checkNewTaskId(id: string): void {
  if (id === '.' || id === '..') throw invalid('idempotency-key', `a URL can't name the task "${id}"`);
}
