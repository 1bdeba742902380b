import { z } from '@hono/zod-openapi';
import type { ShardView } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { timeOf, timeSchema } from './time.ts';

/** A shard with its owner and, if that responds, its load. */
export const shardSchema = z
  .object({
    shard: z.int(),
    owner: z.string().optional().describe('The broker that serves it. Absent if none does at the moment.'),
    assigned: z
      .string()
      .optional()
      .describe('The broker that should own it. It differs from `owner` while the shard moves.'),
    pinned: z.string().optional().describe('The broker that it is pinned to.'),
    pool: z.string(),
    epoch: z.int().describe('Increases with each change of its owner.'),
    tasks: z
      .int()
      .optional()
      .describe(
        'Tasks, schedules, results and dead letters. Like the other figures, absent unless an owner responds.',
      ),
    mailboxes: z.int().optional(),
    tasksPerSecond: z.number().optional().describe('Arriving tasks and results.'),
    bytes: z.int().optional().describe('The size of its log.'),
    lag: z.int().optional().describe('Records that the owner has not applied yet.'),
    stalled: z.boolean().describe('Its log does not respond, for example because NATS has no quorum.'),
    ownedSince: timeSchema
      .optional()
      .describe('When the owner took it over. Absent if the owner does not respond.'),
  })
  .openapi('Shard');

/** The document for a shard. */
export function shardDocument(view: ShardView): z.infer<typeof shardSchema> {
  return {
    shard: view.shard,
    owner: view.owner || undefined,
    assigned: view.assigned || undefined,
    pinned: view.pinned || undefined,
    pool: view.pool,
    epoch: Number(view.epoch),
    ...(view.ownedSinceMs > 0n && {
      tasks: Number(view.tasks),
      mailboxes: Number(view.mailboxes),
      tasksPerSecond: view.tasksPerSecond,
      bytes: Number(view.bytes),
      lag: Number(view.lag),
    }),
    stalled: view.stalled,
    ownedSince: timeOf(view.ownedSinceMs),
  };
}
