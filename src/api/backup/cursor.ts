import { z } from 'zod';
import { SHARD_POSITION } from '../../broker/queries/backup/position.ts';

const natural = z.int().min(0);

/** The position of a backup, whose stages follow each other in this order. Only the client keeps it. */
export const CURSOR = z.discriminatedUnion('stage', [
  z.object({ stage: z.literal('cards'), after: z.string() }),
  z.object({
    stage: z.literal('tasks'),
    passesLeft: natural,
    rulesVersion: natural,
    // For each shard, the order up to which earlier passes have scanned it.
    scanned: z.array(natural),
    shard: natural,
    position: SHARD_POSITION.optional(),
  }),
  z.object({ stage: z.literal('ids'), shard: natural, position: SHARD_POSITION.optional() }),
  z.object({ stage: z.literal('pending'), shard: natural, position: SHARD_POSITION.optional() }),
  z.object({ stage: z.literal('history'), range: z.object({ after: natural, until: natural }).optional() }),
]);

/** See {@link CURSOR}. */
export type Cursor = z.infer<typeof CURSOR>;
