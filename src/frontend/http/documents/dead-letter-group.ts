import { z } from '@hono/zod-openapi';
import type { DeadLetterGroup } from '../../../api/queries.ts';
import { formatTime, timeSchema } from './time.ts';

/** The dead letters of one mailbox that have the same reason and the same kind of error. */
export const deadLetterGroupSchema = z
  .object({
    group: z.string().describe('The key that selects the group in the routes for dead letters.'),
    mailbox: z.string(),
    reason: z.string(),
    error: z.string().describe('The error of the newest dead letter, truncated to 1000 characters.'),
    count: z.int(),
    firstAt: timeSchema,
    lastAt: timeSchema.describe('As `until`, it selects the dead letters that were counted.'),
  })
  .openapi('DeadLetterGroup');

/** The document for a group of dead letters. */
export function deadLetterGroupDocument(group: DeadLetterGroup): z.infer<typeof deadLetterGroupSchema> {
  const { key, mailbox, reason, error, count, firstAt, lastAt } = group;
  return {
    group: key,
    mailbox,
    reason,
    error,
    count,
    firstAt: formatTime(firstAt),
    lastAt: formatTime(lastAt),
  };
}
