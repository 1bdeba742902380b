import { createRoute, z } from '@hono/zod-openapi';
import type { MailboxAction } from '../../../api/caller-access.ts';
import { authenticate } from '../authentication.ts';
import type { App } from '../context.ts';
import { commonHeaders, noParameters, text } from '../parameters.ts';
import { json, okOrProblem } from '../responses.ts';

/** Adds the routes that tell a caller who it is, and what it may do on this port. */
export function addCallerRoutes(app: App): void {
  app.openapi(callerRoute, (context) => {
    const { client } = context.var;
    const requester = client.defaultRequester;
    const administration = context.env.servesAdministration;
    const { principal, namespace, readsAll, choosesNamespace, operations } = client.access.describe();
    return json(context, 200, {
      principal,
      namespace,
      administration,
      readsAll,
      ...(client.listsQuestions ? { listsQuestions: true } : {}),
      ...context.env.links,
      ...(requester === '' ? {} : { requester }),
      admin: [...(administration ? operations : []), ...(choosesNamespace ? ['namespaces'] : [])],
    });
  });

  app.openapi(permissionsRoute, (context) => {
    const { access } = context.var.client;
    const isServed = (action: MailboxAction): boolean =>
      context.env.servesAdministration || action === 'publish' || action === 'cancel';
    const mailboxes = context.req
      .valid('query')
      .mailbox.map((mailbox) => ({ mailbox, actions: access.mailboxActions(mailbox).filter(isServed) }));
    return json(context, 200, { mailboxes });
  });
}

const MAX_MAILBOXES = 100;

const callerSchema = z
  .object({
    principal: z.string(),
    namespace: z.string().describe('The namespace of this request, such as `default`.'),
    administration: z.boolean().describe('This port serves the administration routes.'),
    readsAll: z.boolean().describe('It may list and search tasks without naming a mailbox or a requester.'),
    listsQuestions: z
      .boolean()
      .optional()
      .describe('It may list the suspended tasks of the mailboxes that it manages, without naming one.'),
    requester: z.string().optional().describe('The requester of the tasks that it publishes without one.'),
    traceUrl: z.string().optional().describe('The URL template `console.traceUrl`.'),
    logsUrl: z.string().optional().describe('The URL template `console.logsUrl`.'),
    admin: z
      .array(z.string())
      .describe(
        'Those of `listMailboxes`, `listAgents`, `stats`, `describeCluster`, `listShards`, `listThrottles`, `setThrottle`, ' +
          '`removeThrottle`, `drain` and `eraseTasks` that it may call on this port, and `namespaces` if it may name any namespace.',
      ),
  })
  .openapi('Caller');

const actionSchema = z
  .enum(['publish', 'cancel', 'pause', 'throttle', 'purge', 'replay', 'delete-dead-letters'])
  .openapi('Action', {
    description:
      '`publish`: tasks of at least one type. `cancel`: cancelling and answering any task of the mailbox. ' +
      '`pause` and `throttle` include undoing them.',
  });

const callerRoute = createRoute({
  method: 'get',
  path: '/v1/caller',
  operationId: 'getCaller',
  tags: ['access'],
  summary: 'Describe the caller and what it may do',
  middleware: [authenticate] as const,
  request: noParameters,
  responses: okOrProblem('The caller.', callerSchema),
});

const permissionsRoute = createRoute({
  method: 'get',
  path: '/v1/permissions',
  operationId: 'getPermissions',
  tags: ['access'],
  summary: 'List what the caller may do with some mailboxes',
  description: 'Administrative actions are absent on a port that does not serve them.',
  middleware: [authenticate] as const,
  request: {
    query: z.strictObject({
      mailbox: z
        .preprocess((value) => [value ?? []].flat(), z.array(text).min(1).max(MAX_MAILBOXES))
        .openapi({ description: 'The mailboxes, which need not exist.', param: { required: true } }),
    }),
    headers: commonHeaders,
  },
  responses: okOrProblem(
    'The mailboxes, in the order of the request.',
    z.object({ mailboxes: z.array(z.object({ mailbox: z.string(), actions: z.array(actionSchema) })) }),
  ),
});
