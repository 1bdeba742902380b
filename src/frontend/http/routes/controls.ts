import { create } from '@bufbuild/protobuf';
import { createRoute, z } from '@hono/zod-openapi';
import type { Throttle } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import {
  ListThrottlesRequestSchema,
  PauseMailboxRequestSchema,
  RemoveThrottleRequestSchema,
  ResumeMailboxRequestSchema,
  SetThrottleRequestSchema,
} from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { ADMINISTRATION } from '../authentication.ts';
import type { App } from '../context.ts';
import { commonHeaders, mailboxPath, noParameters, repeated, text } from '../parameters.ts';
import { json, okOrProblem } from '../responses.ts';

/** Adds the routes that pause, resume and throttle mailboxes. */
export function addControlRoutes(app: App): void {
  app.openapi(pauseRoute, async (context) => {
    const request = create(PauseMailboxRequestSchema, context.req.valid('param'));
    const { changed } = await context.var.client.admin.pauseMailbox(request);
    return json(context, 200, { changed });
  });

  app.openapi(resumeRoute, async (context) => {
    const request = create(ResumeMailboxRequestSchema, context.req.valid('param'));
    const { changed } = await context.var.client.admin.resumeMailbox(request);
    return json(context, 200, { changed });
  });

  app.openapi(listRoute, async (context) => {
    const { throttles } = await context.var.client.admin.listThrottles(create(ListThrottlesRequestSchema));
    return json(context, 200, { throttles: throttles.map(throttleDocument) });
  });

  app.openapi(setRoute, async (context) => {
    const request = { ...context.req.valid('param'), limits: context.req.valid('query').limit };
    const { throttle } = await context.var.client.admin.setThrottle(
      create(SetThrottleRequestSchema, request),
    );
    return json(context, 200, throttleDocument(throttle!));
  });

  app.openapi(removeRoute, async (context) => {
    const request = create(RemoveThrottleRequestSchema, context.req.valid('param'));
    const { removed } = await context.var.client.admin.removeThrottle(request);
    return json(context, 200, { removed });
  });
}

function throttleDocument({ mailboxes, limits }: Throttle): z.infer<typeof throttleSchema> {
  return { mailboxes, limits };
}

const throttleSchema = z
  .object({
    mailboxes: z
      .string()
      .describe('A mailbox or a glob. Each mailbox that matches has the limits to itself.'),
    limits: z.array(z.string()).describe('Concurrency limits such as `5`, and rate limits such as `60/1m`.'),
  })
  .openapi('Throttle');

const globPath = z.object({
  mailboxes: text.openapi({ description: 'A mailbox, or a glob with `*` and `?`.', example: 'type:gpt-*' }),
});

const pauseRoute = createRoute({
  method: 'post',
  path: '/v1/mailboxes/{mailbox}/pause',
  operationId: 'pauseMailbox',
  ...ADMINISTRATION,
  summary: 'Stop delivering the tasks of a mailbox',
  request: { params: mailboxPath, ...noParameters },
  responses: okOrProblem(
    'The mailbox is paused on every broker.',
    z.object({ changed: z.boolean().describe('False if it was paused already.') }),
  ),
});

const resumeRoute = createRoute({
  method: 'post',
  path: '/v1/mailboxes/{mailbox}/resume',
  operationId: 'resumeMailbox',
  ...ADMINISTRATION,
  summary: 'End the pause of a mailbox',
  request: { params: mailboxPath, ...noParameters },
  responses: okOrProblem(
    'The mailbox is not paused.',
    z.object({ changed: z.boolean().describe('False if it was not paused.') }),
  ),
});

const listRoute = createRoute({
  method: 'get',
  path: '/v1/throttles',
  operationId: 'listThrottles',
  ...ADMINISTRATION,
  summary: 'List the throttles that were set at run time',
  request: noParameters,
  responses: okOrProblem('All of them, sorted.', z.object({ throttles: z.array(throttleSchema) })),
});

const setRoute = createRoute({
  method: 'put',
  path: '/v1/throttles/{mailboxes}',
  operationId: 'setThrottle',
  ...ADMINISTRATION,
  summary: 'Set or replace the throttle of a mailbox or a glob',
  request: {
    params: globPath,
    query: z.strictObject({
      limit: repeated(text).openapi({
        description: 'A concurrency limit such as `5`, or a rate limit such as `60/1m`. Up to four.',
        example: ['5', '60/1m'],
        param: { required: true },
      }),
    }),
    headers: commonHeaders,
  },
  responses: okOrProblem('The throttle is in force on every broker.', throttleSchema),
});

const removeRoute = createRoute({
  method: 'delete',
  path: '/v1/throttles/{mailboxes}',
  operationId: 'removeThrottle',
  ...ADMINISTRATION,
  summary: 'Remove a throttle that was set at run time',
  request: { params: globPath, ...noParameters },
  responses: okOrProblem('Whether there was such a throttle.', z.object({ removed: z.boolean() })),
});
