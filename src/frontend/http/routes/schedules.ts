import { create } from '@bufbuild/protobuf';
import { createRoute, z } from '@hono/zod-openapi';
import { withoutPartition } from '../../../core/placement/rules.ts';
import { ListTasksRequestSchema, RunScheduleRequestSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { authenticate } from '../authentication.ts';
import type { App } from '../context.ts';
import { taskSchema, viewDocument } from '../documents/task.ts';
import { boundOf, timeSchema } from '../documents/time.ts';
import { locationHeader, locationOf } from '../location.ts';
import { boolean, commonHeaders, paging, taskPath, text } from '../parameters.ts';
import {
  json,
  jsonResponse,
  missingPools,
  nextPageOf,
  nextPageToken,
  okOrProblem,
  PROBLEMS,
} from '../responses.ts';

/** Adds the routes that list schedules, and run one now. */
export function addScheduleRoutes(app: App): void {
  app.openapi(listRoute, async (context) => {
    const { client } = context.var;
    const { mailbox = '', requester = '', actions, pageSize, pageToken } = context.req.valid('query');
    const request = { mailbox, requester, pageSize, pageToken, schedules: true };
    const page = await client.listTasks(create(ListTasksRequestSchema, request));
    return json(context, 200, {
      schedules: page.tasks.map((task) => ({
        ...viewDocument(task),
        mailbox: withoutPartition(task.mailbox),
        ...(actions && { actions: client.taskActions({ task }) }),
      })),
      ...nextPageOf(page),
      missingPools: page.missingPools,
    });
  });

  app.openapi(runRoute, async (context) => {
    const { mailbox, id: taskId } = context.req.valid('param');
    const { acceptedAt } = context.req.valid('query');
    const { id } = await context.var.client.runSchedule(
      create(RunScheduleRequestSchema, { mailbox, taskId }),
      acceptedAt === undefined ? undefined : boundOf(acceptedAt),
    );
    context.env.response.setHeader('location', locationOf({ mailbox, id }));
    return json(context, 202, { id, mailbox });
  });
}

const listRoute = createRoute({
  method: 'get',
  path: '/v1/schedules',
  operationId: 'listSchedules',
  tags: ['tasks'],
  summary: 'List the schedules',
  description:
    'Under a policy, name a mailbox that the caller may read, or a requester that it may be. ' +
    "To find the tasks that a schedule has created, search its mailbox with the schedule's id and `@` as `idPrefix`.",
  middleware: [authenticate] as const,
  request: {
    query: z.strictObject({
      mailbox: text.optional(),
      requester: text.optional(),
      actions: boolean.optional().describe('Include `actions` in each schedule.'),
      ...paging,
    }),
    headers: commonHeaders,
  },
  responses: okOrProblem(
    'One page, which may be short or empty although there are more.',
    z.object({ schedules: z.array(taskSchema), nextPageToken, missingPools }),
  ),
});

const runRoute = createRoute({
  method: 'post',
  path: '/v1/mailboxes/{mailbox}/tasks/{id}/run',
  operationId: 'runSchedule',
  tags: ['tasks'],
  summary: 'Run a schedule now, and leave its next occurrence unchanged',
  description:
    'The caller must be allowed to publish, and to be the requester or manage the mailbox. ' +
    'It is a 409 if the task is not a schedule, or the previous scheduled task has not ended.',
  middleware: [authenticate] as const,
  request: {
    params: taskPath,
    query: z.strictObject({
      acceptedAt: timeSchema
        .optional()
        .describe(
          "The schedule's `acceptedAt`, which each run changes. If it differs, the response is 409 with the field `acceptedAt`. So sending the request again creates no second task.",
        ),
    }),
    headers: commonHeaders,
  },
  responses: {
    202: {
      ...jsonResponse('The scheduled task is durable.', z.object({ id: z.string(), mailbox: z.string() })),
      headers: locationHeader,
    },
    ...PROBLEMS,
  },
});
