import { create } from '@bufbuild/protobuf';
import { createRoute, z } from '@hono/zod-openapi';
import type { CostSum } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { CostGrouping, GetCostRequestSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { authenticate } from '../authentication.ts';
import type { App } from '../context.ts';
import { boundOf, formatTime, timeSchema } from '../documents/time.ts';
import { commonHeaders, integer, paging, text } from '../parameters.ts';
import { json, nextPageOf, nextPageToken, okOrProblem } from '../responses.ts';

/** Adds the route that sums the cost of a period. */
export function addCostRoute(app: App): void {
  app.openapi(route, async (context) => {
    const query = context.req.valid('query');
    const isByMailbox = query.by === 'mailbox';
    const response = await context.var.client.getCost(
      create(GetCostRequestSchema, {
        groupBy: isByMailbox ? CostGrouping.MAILBOX : CostGrouping.FAIRNESS_KEY,
        sinceMs: boundOf(query.since),
        untilMs: boundOf(query.until),
        mailbox: query.mailbox ?? '',
        fairnessKey: query.fairnessKey ?? '',
        requester: query.requester ?? '',
        pageSize: query.pageSize,
        pageToken: query.pageToken,
      }),
    );
    return json(context, 200, {
      groups: response.groups.map(({ mailbox, fairnessKey, sum }) => ({
        name: isByMailbox ? mailbox : fairnessKey,
        ...sumDocument(sum!),
      })),
      ...nextPageOf(response),
      total: sumDocument(response.total!),
      since: formatTime(response.sinceMs),
      until: formatTime(response.untilMs),
      gaps: response.gaps.map(({ sinceMs, untilMs, cause }) => ({
        since: formatTime(sinceMs),
        until: formatTime(untilMs),
        cause,
      })),
    });
  });
}

const sumSchema = z.object({
  tasks: z
    .int()
    .describe('The tasks that have ended in the period. A replayed task counts once for each end.'),
  failures: z.int().describe('Those of them that have failed or expired.'),
  cost: z
    .int()
    .optional()
    .describe(
      'What handlers have reported in the period, also for unfinished tasks. Absent if none has reported anything.',
    ),
  estimatedCost: z
    .int()
    .describe('The estimates of the steps that have run without a report. Not part of `cost`.'),
});

const route = createRoute({
  method: 'get',
  path: '/v1/cost',
  operationId: 'getCost',
  tags: ['tasks'],
  summary: 'Sum the tasks, failures and reported cost of a period',
  description:
    'Under a policy, name a mailbox that the caller may manage, or a requester whose results it may read. ' +
    'Each page reads the whole period.',
  middleware: [authenticate] as const,
  request: {
    query: z.strictObject({
      by: z.enum(['fairness-key', 'mailbox']).default('fairness-key'),
      since: timeSchema.optional().describe('The start of the period. Default: the start of the history.'),
      until: timeSchema.optional().describe('The end of the period, which it excludes. Default: now.'),
      mailbox: text.optional(),
      fairnessKey: text.optional(),
      requester: text.optional(),
      ...paging,
      pageSize: integer(1, 10_000).default(10_000),
    }),
    headers: commonHeaders,
  },
  responses: okOrProblem(
    'One page of groups, in the order of their names.',
    z.object({
      groups: z.array(
        sumSchema.extend({
          name: z.string().describe('The fairness key or the mailbox. Empty for the tasks without a key.'),
        }),
      ),
      nextPageToken,
      total: sumSchema.describe('Of the groups on all pages.'),
      since: timeSchema,
      until: timeSchema,
      gaps: z
        .array(
          z.object({
            since: timeSchema,
            until: timeSchema,
            cause: z
              .string()
              .describe(
                '`not_started`, `deleted`, `erased`, `lost`, `worker_lost`, `old_version` or `lagging`.',
              ),
          }),
        )
        .describe('The parts of the period for which the sums may be too low.'),
    }),
  ),
});

function sumDocument({ tasks, failures, cost, estimatedCost }: CostSum): z.output<typeof sumSchema> {
  return {
    tasks: Number(tasks),
    failures: Number(failures),
    cost: cost === undefined ? undefined : Number(cost),
    estimatedCost: Number(estimatedCost),
  };
}
