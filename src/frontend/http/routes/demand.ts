import { createRoute, z } from '@hono/zod-openapi';
import { authenticate } from '../authentication.ts';
import type { App } from '../context.ts';
import { mailboxPath, noParameters } from '../parameters.ts';
import { json, okOrProblem } from '../responses.ts';

/** Adds the route that autoscalers poll. It is no administration, so that the public port serves it. */
export function addDemandRoute(app: App): void {
  app.openapi(route, async (context) => {
    const demand = await context.var.client.getDemand(context.req.valid('param').mailbox);
    return json(context, 200, { demand });
  });
}

const demandSchema = z.object({
  demand: z
    .int()
    .nonnegative()
    .describe('Running tasks, plus those that throttles and serial keys would let start now.'),
});

const route = createRoute({
  method: 'get',
  path: '/v1/mailboxes/{mailbox}/demand',
  operationId: 'getDemand',
  tags: ['tasks'],
  summary: 'Get the number of tasks that the workers of a mailbox could run now',
  middleware: [authenticate] as const,
  request: { params: mailboxPath, ...noParameters },
  responses: okOrProblem('The demand. It is 0 if the mailbox is paused or unused.', demandSchema),
});
