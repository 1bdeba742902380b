import { create } from '@bufbuild/protobuf';
import { createRoute, z } from '@hono/zod-openapi';
import type { SearchTasksRequest } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { SearchTasksRequestSchema, TaskState } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { authenticate } from '../authentication.ts';
import type { App } from '../context.ts';
import { END_STATES, recordDocument, taskSchema } from '../documents/task.ts';
import { formatTime, timeSchema } from '../documents/time.ts';
import { commonHeaders, headerPairs, paging, text, words } from '../parameters.ts';
import { json, jsonResponse, nextPageOf, nextPageToken, PROBLEMS } from '../responses.ts';

/** Adds the route that searches the history. */
export function addSearchRoute(app: App): void {
  app.openapi(route, async (context) => {
    const response = await context.var.client.searchTasks(requestOf(context.req.valid('query')));
    return json(context, 200, {
      tasks: response.records.map(recordDocument),
      ...nextPageOf(response),
      gaps: response.gaps.map(({ sinceMs, untilMs }) => ({
        since: formatTime(sinceMs),
        until: formatTime(untilMs),
      })),
    });
  });
}

const STATES = {
  succeeded: TaskState.SUCCEEDED,
  failed: TaskState.FAILED,
  cancelled: TaskState.CANCELLED,
  expired: TaskState.EXPIRED,
  delivered: TaskState.DELIVERED,
};

const querySchema = z.strictObject({
  mailbox: text.optional(),
  type: text.optional(),
  state: words(END_STATES).optional(),
  since: timeSchema.optional().describe('The task ended at or after this time.'),
  until: timeSchema.optional().describe('The task ended before this time.'),
  requester: text.optional(),
  executor: text.optional(),
  context: text.optional().describe('The conversation.'),
  header: headerPairs.optional().describe('A header of the task, as `name=value`.'),
  idPrefix: text.optional(),
  text: text.optional().describe('Occurs in the error, or in the first 16 KiB of the payload or the result.'),
  ...paging,
});

const route = createRoute({
  method: 'get',
  path: '/v1/tasks',
  operationId: 'searchTasks',
  tags: ['tasks'],
  summary: 'Search the ended tasks that the caller may read, newest first',
  description:
    'A task must match all filters. Under a policy, name a mailbox or a requester that the caller may read. ' +
    'Payloads and results are truncated to 16 KiB.',
  middleware: [authenticate] as const,
  request: {
    query: querySchema,
    headers: commonHeaders,
  },
  responses: {
    200: jsonResponse(
      'One page, which may be short or empty although there are more.',
      z.object({
        tasks: z.array(taskSchema),
        nextPageToken,
        gaps: z
          .array(z.object({ since: timeSchema, until: timeSchema }))
          .describe('Periods in which the index lacks tasks.'),
      }),
    ),
    ...PROBLEMS,
  },
});

function requestOf(query: z.output<typeof querySchema>): SearchTasksRequest {
  return create(SearchTasksRequestSchema, {
    mailbox: query.mailbox ?? '',
    type: query.type ?? '',
    states: query.state?.map((name) => STATES[name]) ?? [],
    sinceMs: boundOf(query.since),
    untilMs: boundOf(query.until),
    requester: query.requester ?? '',
    executor: query.executor ?? '',
    contextId: query.context ?? '',
    headers: query.header ?? {},
    idPrefix: query.idPrefix ?? '',
    text: query.text ?? '',
    pageSize: query.pageSize,
    pageToken: query.pageToken,
  });
}

/** Unix milliseconds. In the request 0 means "no bound", so earlier times become 1. */
function boundOf(time: string | undefined): bigint {
  return time === undefined ? 0n : BigInt(Math.max(1, Date.parse(time)));
}
