import { create } from '@bufbuild/protobuf';
import { createRoute, z } from '@hono/zod-openapi';
import {
  ListAgentsRequestSchema,
  ListMailboxesRequestSchema,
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
import { boolean, commonHeaders, paging, prefix } from '../parameters.ts';
import { json, jsonResponse, missingPools, nextPageOf, nextPageToken, PROBLEMS } from '../responses.ts';

/** Adds the routes that describe mailboxes, agents and the cluster. */
export function addAdminRoutes(app: App): void {
  app.openapi(mailboxesRoute, async (context) => {
    const request = create(ListMailboxesRequestSchema, context.req.valid('query'));
    const page = await context.var.client.admin.listMailboxes(request);
    return json(context, 200, {
      mailboxes: page.mailboxes.map(mailboxDocument),
      ...nextPageOf(page),
      missingPools: page.missingPools,
    });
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
