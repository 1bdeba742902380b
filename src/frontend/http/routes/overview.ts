import { createRoute, z } from '@hono/zod-openapi';
import { authenticateForAdministration } from '../authentication.ts';
import type { App } from '../context.ts';
import { flowSchema, overviewDocument, overviewSchema } from '../documents/overview.ts';
import { commonHeaders } from '../parameters.ts';
import { json, jsonResponse, PROBLEMS } from '../responses.ts';

/** Adds the routes that summarize a namespace. */
export function addOverviewRoutes(app: App): void {
  app.openapi(overviewRoute, async (context) =>
    json(context, 200, overviewDocument(await context.var.client.overview.get())),
  );

  app.openapi(flowsRoute, async (context) => json(context, 200, await context.var.client.overview.flows()));
}

const overviewRoute = createRoute({
  method: 'get',
  path: '/v1/overview',
  operationId: 'getOverview',
  tags: ['administration'],
  summary: 'Get totals, recent rates and latencies, and the mailboxes that need attention',
  middleware: [authenticateForAdministration] as const,
  request: { query: z.strictObject({}), headers: commonHeaders },
  responses: { 200: jsonResponse('The overview, up to 2 seconds old.', overviewSchema), ...PROBLEMS },
});

const flowsRoute = createRoute({
  method: 'get',
  path: '/v1/flows',
  operationId: 'listFlows',
  tags: ['administration'],
  summary: 'List who has recently sent tasks to whom',
  middleware: [authenticateForAdministration] as const,
  request: { query: z.strictObject({}), headers: commonHeaders },
  responses: {
    200: jsonResponse(
      'The largest flows.',
      z.object({
        flows: z.array(flowSchema).describe('Up to 200, most tasks first.'),
        windowMs: z.int().describe('How far back the numbers reach.'),
        truncated: z.boolean().describe('There are more flows, or a broker did not respond.'),
      }),
    ),
    ...PROBLEMS,
  },
});
