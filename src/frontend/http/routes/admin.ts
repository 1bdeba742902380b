import { create } from '@bufbuild/protobuf';
import { createRoute, z } from '@hono/zod-openapi';
import {
  ListAgentsRequestSchema,
  ListMailboxesRequestSchema,
  PurgeMailboxRequestSchema,
  CancelTasksRequestSchema,
} from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { DescribeClusterRequestSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { ADMINISTRATION } from '../authentication.ts';
import type { App } from '../context.ts';
import {
  agentDocument,
  agentSchema,
  clusterDocument,
  clusterSchema,
  mailboxDocument,
  mailboxSchema,
} from '../documents/cluster.ts';
import {
  boolean,
  commonHeaders,
  mailboxPath,
  noParameters,
  paging,
  prefix,
  repeated,
  text,
} from '../parameters.ts';
import { json, missingPools, nextPageOf, nextPageToken, okOrProblem } from '../responses.ts';

/** Adds the routes that describe mailboxes, agents and the cluster, and the one that purges a mailbox. */
export function addAdminRoutes(app: App): void {
  app.openapi(mailboxesRoute, async (context) => {
    const { kind, ...query } = context.req.valid('query');
    const request = create(ListMailboxesRequestSchema, { ...query, tasksOnly: kind === 'tasks' });
    const page = await context.var.client.admin.listMailboxes(request);
    return json(context, 200, {
      mailboxes: page.mailboxes.map(mailboxDocument),
      ...nextPageOf(page),
      missingPools: page.missingPools,
    });
  });

  app.openapi(purgeRoute, async (context) => {
    const request = { ...context.req.valid('param'), taskIds: context.req.valid('query').id ?? [] };
    const { purged } = await context.var.client.admin.purgeMailbox(
      create(PurgeMailboxRequestSchema, request),
    );
    return json(context, 200, { purged: Number(purged) });
  });

  app.openapi(cancelRoute, async (context) => {
    const request = { ...context.req.valid('param'), ...context.req.valid('query') };
    const { cancelled } = await context.var.client.admin.cancelTasks(
      create(CancelTasksRequestSchema, request),
    );
    return json(context, 200, { cancelled: Number(cancelled) });
  });

  app.openapi(agentsRoute, async (context) => {
    const page = await context.var.client.admin.listAgents(
      create(ListAgentsRequestSchema, context.req.valid('query')),
    );
    return json(context, 200, {
      agents: page.agents.map(agentDocument),
      ...nextPageOf(page),
    });
  });

  app.openapi(clusterRoute, async (context) => {
    const cluster = await context.var.client.describeCluster(create(DescribeClusterRequestSchema));
    return json(context, 200, clusterDocument(cluster));
  });
}

const mailboxesRoute = createRoute({
  method: 'get',
  path: '/v1/mailboxes',
  operationId: 'listMailboxes',
  ...ADMINISTRATION,
  summary: 'List the mailboxes that hold tasks, have workers, or are paused',
  request: {
    query: z.strictObject({
      prefix,
      contains: z.string().default('').describe('Only names that contain this.'),
      kind: z
        .enum(['tasks'])
        .optional()
        .describe('`tasks` omits the mailboxes for dead letters, results and broadcasts.'),
      fullestFirst: boolean.default(false).describe('Sort by number of tasks instead of by name.'),
      ...paging,
    }),
    headers: commonHeaders,
  },
  responses: okOrProblem(
    'One page.',
    z.object({ mailboxes: z.array(mailboxSchema), nextPageToken, missingPools }),
  ),
});

const purgeRoute = createRoute({
  method: 'delete',
  path: '/v1/mailboxes/{mailbox}/tasks',
  operationId: 'purgeMailbox',
  ...ADMINISTRATION,
  summary: 'Delete the queued, delayed and suspended tasks of a mailbox',
  request: {
    params: mailboxPath,
    query: z.strictObject({
      id: repeated(text).optional().describe('The ids of the tasks. Default: all except schedules.'),
    }),
    headers: commonHeaders,
  },
  responses: okOrProblem('How many were deleted. Running tasks stay.', z.object({ purged: z.int() })),
});

const cancelRoute = createRoute({
  method: 'post',
  path: '/v1/mailboxes/{mailbox}/cancel',
  operationId: 'cancelTasks',
  ...ADMINISTRATION,
  summary: 'Cancel the unfinished tasks with a fairness key, including the running ones',
  request: {
    params: mailboxPath,
    query: z.strictObject({
      fairnessKey: text.describe('The fairness key of the tasks. Schedules stay.'),
      reason: z.string().default('').describe('For the requesters and the workers of the tasks.'),
    }),
    headers: commonHeaders,
  },
  responses: okOrProblem('How many were cancelled.', z.object({ cancelled: z.int() })),
});

const agentsRoute = createRoute({
  method: 'get',
  path: '/v1/agents',
  operationId: 'listAgents',
  ...ADMINISTRATION,
  summary: 'List the attached agents',
  request: { query: z.strictObject({ prefix, ...paging }), headers: commonHeaders },
  responses: okOrProblem('One page.', z.object({ agents: z.array(agentSchema), nextPageToken })),
});

const clusterRoute = createRoute({
  method: 'get',
  path: '/v1/cluster',
  operationId: 'describeCluster',
  ...ADMINISTRATION,
  summary: 'Describe the log and the brokers',
  request: noParameters,
  responses: okOrProblem('The cluster.', clusterSchema),
});
