import { create } from '@bufbuild/protobuf';
import { createRoute, z } from '@hono/zod-openapi';
import {
  ListAgentsRequestSchema,
  ListMailboxesRequestSchema,
  PurgeMailboxRequestSchema,
} from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { DescribeClusterRequestSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { authenticateForAdministration } from '../authentication.ts';
import type { App } from '../context.ts';
import {
  agentDocument,
  agentSchema,
  clusterDocument,
  clusterSchema,
  mailboxDocument,
  mailboxSchema,
} from '../documents/cluster.ts';
import { boolean, commonHeaders, mailboxPath, paging, prefix, repeated, text } from '../parameters.ts';
import { json, jsonResponse, missingPools, nextPageOf, nextPageToken, PROBLEMS } from '../responses.ts';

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
  tags: ['administration'],
  summary: 'List the mailboxes that hold tasks, have workers, or are paused',
  middleware: [authenticateForAdministration] as const,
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
  responses: {
    200: jsonResponse(
      'One page.',
      z.object({ mailboxes: z.array(mailboxSchema), nextPageToken, missingPools }),
    ),
    ...PROBLEMS,
  },
});

const purgeRoute = createRoute({
  method: 'delete',
  path: '/v1/mailboxes/{mailbox}/tasks',
  operationId: 'purgeMailbox',
  tags: ['administration'],
  summary: 'Delete the queued, delayed and suspended tasks of a mailbox',
  middleware: [authenticateForAdministration] as const,
  request: {
    params: mailboxPath,
    query: z.strictObject({
      id: repeated(text).optional().describe('The ids of the tasks. Default: all except schedules.'),
    }),
    headers: commonHeaders,
  },
  responses: {
    200: jsonResponse('How many were deleted. Running tasks stay.', z.object({ purged: z.int() })),
    ...PROBLEMS,
  },
});

const agentsRoute = createRoute({
  method: 'get',
  path: '/v1/agents',
  operationId: 'listAgents',
  tags: ['administration'],
  summary: 'List the attached agents',
  middleware: [authenticateForAdministration] as const,
  request: { query: z.strictObject({ prefix, ...paging }), headers: commonHeaders },
  responses: {
    200: jsonResponse('One page.', z.object({ agents: z.array(agentSchema), nextPageToken })),
    ...PROBLEMS,
  },
});

const clusterRoute = createRoute({
  method: 'get',
  path: '/v1/cluster',
  operationId: 'describeCluster',
  tags: ['administration'],
  summary: 'Describe the log and the brokers',
  middleware: [authenticateForAdministration] as const,
  request: { query: z.strictObject({}), headers: commonHeaders },
  responses: { 200: jsonResponse('The cluster.', clusterSchema), ...PROBLEMS },
});
