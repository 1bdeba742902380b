import { z } from 'zod';

const natural = z.int().min(0);

/** A position in the scan of one shard. It consists of log positions, so it stays valid when the shard moves. */
export const SHARD_POSITION = z.discriminatedUnion('step', [
  // `after` and `until` are orders. `until` is the end of the log when the scan begins.
  z.object({ step: z.literal('tasks'), after: natural, until: natural.optional(), omitsRoots: z.boolean() }),
  // Waits until the messages up to the record `sequence` have been forwarded.
  z.object({ step: z.literal('outbox'), sequence: natural, until: natural }),
  z.object({ step: z.literal('scanned'), until: natural }),
  // The ids are divided into `parts` by their hashes.
  z.object({ step: z.literal('ids'), part: natural, parts: natural.min(1).optional() }),
  // `after` is the key of a pending record, and `until` a sequence number.
  z.object({ step: z.literal('records'), after: z.string(), until: natural.optional() }),
]);

/** See {@link SHARD_POSITION}. */
export type ShardPosition = z.infer<typeof SHARD_POSITION>;
