import { createRoute, z } from '@hono/zod-openapi';
import { authenticate } from '../authentication.ts';
import type { App } from '../context.ts';
import { formatTime, timeSchema } from '../documents/time.ts';
import { commonHeaders, milliseconds, taskPath, words } from '../parameters.ts';
import { json, jsonResponse, PROBLEMS } from '../responses.ts';

/** Adds the route that creates task tokens. */
export function addTokenRoute(app: App): void {
  app.openapi(route, async (context) => {
    const { mailbox, id: taskId } = context.req.valid('param');
    const { allow = [], ttl } = context.req.valid('query');
    const request = { mailbox, taskId, allow, ...(ttl === undefined ? {} : { ttlMs: ttl }) };
    const { token, expiresAtMs, allow: granted } = await context.var.client.createTaskToken(request);
    return json(context, 201, { token, expiresAt: formatTime(expiresAtMs), allow: [...granted] });
  });
}

const GRANTS = ['read', 'input', 'cancel'] as const;

const route = createRoute({
  method: 'post',
  path: '/v1/mailboxes/{mailbox}/tasks/{id}/tokens',
  operationId: 'createTaskToken',
  tags: ['tasks'],
  summary: 'Create a short-lived token for one task, to give to a browser',
  middleware: [authenticate] as const,
  request: {
    params: taskPath,
    query: z.strictObject({
      allow: words(GRANTS).optional().describe('What the token allows. It always allows `read`.'),
      ttl: milliseconds(1000, 86_400_000, 'The lifetime of the token. Default: 15 minutes.'),
    }),
    headers: commonHeaders,
  },
  responses: {
    201: jsonResponse(
      'The token, which every broker of the cluster accepts.',
      z.object({ token: z.string(), expiresAt: timeSchema, allow: z.array(z.enum(GRANTS)) }),
    ),
    ...PROBLEMS,
  },
});
