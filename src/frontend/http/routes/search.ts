import { create } from '@bufbuild/protobuf';
import { createRoute, z } from '@hono/zod-openapi';
import type { SearchTasksRequest } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { SearchTasksRequestSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { END_NAMES, STATES_BY_NAME, UNFINISHED_NAMES } from '../../../wire/native/tasks/task-state.ts';
import { authenticate } from '../authentication.ts';
import type { App } from '../context.ts';
import { recordDocument, taskSchema, unfinishedDocument } from '../documents/task.ts';
import { boundOf, formatTime, timeSchema } from '../documents/time.ts';
import { boolean, commonHeaders, headerPairs, paging, text, words } from '../parameters.ts';
import { json, missingPools, nextPageOf, nextPageToken, okOrProblem } from '../responses.ts';

/** Adds the routes that search ended and unfinished tasks. */
export function addSearchRoute(app: App): void {
  app.openapi(unfinishedRoute, async (context) => {
    const { client } = context.var;
    const query = context.req.valid('query');
    const page = await client.searchUnfinishedTasks({ ...requestOf(query), held: query.held ?? false });
    return json(context, 200, {
      tasks: page.tasks.map((task) => ({
        ...unfinishedDocument(task),
        ...(query.actions && { actions: client.taskActions({ task: task.view }) }),
      })),
      ...nextPageOf(page),
      missingPools: page.missingPools,
      partlySearched: page.partlySearched,
    });
  });

  app.openapi(route, async (context) => {
    const { client } = context.var;
    const query = context.req.valid('query');
    const response = await client.searchTasks(requestOf(query));
    return json(context, 200, {
      tasks: response.records.map((record) => ({
        ...recordDocument(record),
        ...(query.actions && { actions: client.taskActions({ record }) }),
      })),
      ...nextPageOf(response),
      gaps: response.gaps.map(({ sinceMs, untilMs }) => ({
        since: formatTime(sinceMs),
        until: formatTime(untilMs),
      })),
      partlySearched: response.partlySearched ?? 0,
    });
  });
}

const querySchema = z.strictObject({
  mailbox: text.optional(),
  type: text.optional(),
  state: words(END_NAMES)
    .optional()
    .describe('A task that was replayed no longer matches its earlier failure.'),
  since: timeSchema.optional().describe('The task ended at or after this time.'),
  until: timeSchema.optional().describe('The task ended before this time.'),
  requester: text.optional(),
  executor: text.optional(),
  context: text.optional().describe('The conversation.'),
  header: headerPairs.optional().describe('A header of the task, as `name=value`.'),
  idPrefix: text.optional(),
  text: text
    .optional()
    .describe(
      'Occurs in the error, or in the first 16 KiB of the payload or the result. JSON escapes are decoded.',
    ),
  ignoreCase: boolean.optional().describe('Match `text` in upper and lower case.'),
  rootsOnly: boolean.optional().describe('If true, only tasks without a parent.'),
  actions: boolean.optional().describe('Include `actions` in each task.'),
  ...paging,
});

const unfinishedQuerySchema = querySchema.extend({
  state: words(UNFINISHED_NAMES).optional(),
  held: boolean.optional().describe('If true, only held tasks.'),
  since: timeSchema.optional().describe('The task was accepted at or after this time.'),
  until: timeSchema.optional().describe('The task was accepted before this time.'),
  executor: text.optional().describe('The agent to which the task is leased.'),
  text: text.optional().describe('Occurs in the first 16 KiB of the payload. JSON escapes are decoded.'),
});

const partlySearched = z
  .int()
  .describe(
    'How many tasks this page leaves out although they may contain `text`, because their payload or result is longer ' +
      'than 16 KiB, uploaded, or not stored.',
  );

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
  responses: okOrProblem(
    'One page, which may be short or empty although there are more.',
    z.object({
      tasks: z.array(taskSchema),
      nextPageToken,
      gaps: z
        .array(z.object({ since: timeSchema, until: timeSchema }))
        .describe('Periods in which the index lacks tasks.'),
      partlySearched,
    }),
  ),
});

const unfinishedRoute = createRoute({
  method: 'get',
  path: '/v1/unfinished-tasks',
  operationId: 'searchUnfinishedTasks',
  tags: ['tasks'],
  summary: 'Search the tasks that have not ended, newest first',
  description:
    'A task must match all filters. Under a policy, name a mailbox that the caller may read, or a requester that it ' +
    'may be. With only the state `suspended`, the default is the mailboxes that it may manage. ' +
    'Payloads are truncated to 1 KiB, and `wait` has only the `cause`.',
  middleware: [authenticate] as const,
  request: { query: unfinishedQuerySchema, headers: commonHeaders },
  responses: okOrProblem(
    'One page, which may be short or empty although there are more.',
    z.object({ tasks: z.array(taskSchema), nextPageToken, missingPools, partlySearched }),
  ),
});

function requestOf(query: z.output<typeof querySchema | typeof unfinishedQuerySchema>): SearchTasksRequest {
  return create(SearchTasksRequestSchema, {
    mailbox: query.mailbox ?? '',
    type: query.type ?? '',
    states: query.state?.map((name) => STATES_BY_NAME[name]) ?? [],
    sinceMs: boundOf(query.since),
    untilMs: boundOf(query.until),
    requester: query.requester ?? '',
    executor: query.executor ?? '',
    contextId: query.context ?? '',
    headers: query.header ?? {},
    idPrefix: query.idPrefix ?? '',
    text: query.text ?? '',
    ignoreCase: query.ignoreCase ?? false,
    rootsOnly: query.rootsOnly ?? false,
    pageSize: query.pageSize,
    pageToken: query.pageToken,
  });
}
