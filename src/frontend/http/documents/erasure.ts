import { z } from '@hono/zod-openapi';
import { SELECTOR_KINDS } from '../../../core/erasure/selector.ts';
import type { Erasure } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { ERASURE_STATES, erasureNames } from '../../../wire/native/erasure.ts';
import { formatTime, timeOf, timeSchema } from './time.ts';

/** The status of an erasure. */
export const erasureSchema = z
  .object({
    id: z.string(),
    requestedBy: z.string().describe('The principal that started it.'),
    selects: z.enum(SELECTOR_KINDS).describe('The kind of its selector, whose values are not stored.'),
    dryRun: z.boolean(),
    state: z
      .enum(ERASURE_STATES)
      .describe(
        '`deleting`: the tasks are being found, cancelled and deleted; a dry run only finds them, and then is `done`. ' +
          '`scrubbing`: no API returns the data, and its bytes are being removed from the files.',
      ),
    tasks: z.int().describe('The tasks that were found so far, including descendants.'),
    unfinished: z.int().describe('How many of them were unfinished.'),
    createdAt: timeSchema,
    dueAt: timeSchema.describe('When it should be done.'),
    deletedAt: timeSchema.optional().describe('Since when no API returns the data.'),
    doneAt: timeSchema.optional(),
    waitingFor: z
      .string()
      .optional()
      .describe('What it waits for, or why its last step has failed. A failed step is retried.'),
    warnings: z.array(z.string()).describe('Why data may remain, for example because no task matched.'),
    outOfReach: z.array(z.string()).describe('The kinds of copies that no erasure removes, such as backups.'),
  })
  .openapi('Erasure');

/** The document for an erasure. */
export function erasureDocument(erasure: Erasure): z.infer<typeof erasureSchema> {
  return erasureSchema.parse({
    ...erasure,
    ...erasureNames(erasure),
    tasks: Number(erasure.tasks),
    unfinished: Number(erasure.unfinished),
    createdAt: formatTime(erasure.createdAtMs),
    dueAt: formatTime(erasure.dueAtMs),
    deletedAt: timeOf(erasure.deletedAtMs),
    doneAt: timeOf(erasure.doneAtMs),
    waitingFor: erasure.waitingFor || undefined,
  });
}
