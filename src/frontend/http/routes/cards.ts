import { create } from '@bufbuild/protobuf';
import { createRoute, z } from '@hono/zod-openapi';
import {
  DeleteCardRequestSchema,
  GetCardRequestSchema,
  ListCardsRequestSchema,
  PutCardRequestSchema,
} from '../../../wire/gen/agenthub/v1/registry_pb.ts';
import { authenticate } from '../authentication.ts';
import { readBody } from '../../../transport/http/api/body.ts';
import { parseCard } from '../card-body.ts';
import type { App } from '../context.ts';
import { cardContentSchema, cardDocument, cardSchema } from '../documents/card.ts';
import { commonHeaders, mailboxPath, noParameters, paging, prefix } from '../parameters.ts';
import { json, nextPageOf, nextPageToken, okOrProblem, PROBLEMS } from '../responses.ts';

/** Adds the routes of the registry. */
export function addCardRoutes(app: App): void {
  app.openapi(listRoute, async (context) => {
    const request = create(ListCardsRequestSchema, context.req.valid('query'));
    const page = await context.var.client.registry.list(request);
    return json(context, 200, {
      cards: page.views.map(cardDocument),
      ...nextPageOf(page),
      missingPools: page.missingPools,
    });
  });

  app.openapi(getRoute, async (context) => {
    const request = create(GetCardRequestSchema, context.req.valid('param'));
    const { view } = await context.var.client.registry.get(request);
    return json(context, 200, cardDocument(view!));
  });

  app.openAPIRegistry.register('CardContent', cardContentSchema);
  app.openapi(putRoute, async (context) => {
    const request = { ...context.req.valid('param'), card: parseCard(await readBody(context.env)) };
    await context.var.client.registry.put(create(PutCardRequestSchema, request));
    return context.body(null, 204);
  });

  app.openapi(deleteRoute, async (context) => {
    const request = create(DeleteCardRequestSchema, context.req.valid('param'));
    const { deleted } = await context.var.client.registry.delete(request);
    return json(context, 200, { deleted });
  });
}

const selection = { params: mailboxPath, ...noParameters };

const listRoute = createRoute({
  method: 'get',
  path: '/v1/cards',
  operationId: 'listCards',
  tags: ['registry'],
  summary: 'List the cards that the caller may get, by mailbox',
  middleware: [authenticate] as const,
  request: { query: z.strictObject({ prefix, ...paging }), headers: commonHeaders },
  responses: okOrProblem(
    'One page.',
    z.object({
      cards: z.array(cardSchema),
      nextPageToken,
      missingPools: z
        .array(z.string())
        .describe('Pools without a live broker, whose workers and tasks are not counted.'),
    }),
  ),
});

const getRoute = createRoute({
  method: 'get',
  path: '/v1/mailboxes/{mailbox}/card',
  operationId: 'getCard',
  tags: ['registry'],
  summary: 'Get the card of a mailbox, with its workers and backlog',
  middleware: [authenticate] as const,
  request: selection,
  responses: okOrProblem('The card.', cardSchema),
});

const putRoute = createRoute({
  method: 'put',
  path: '/v1/mailboxes/{mailbox}/card',
  operationId: 'putCard',
  tags: ['registry'],
  summary: 'Create or replace the card of a mailbox',
  middleware: [authenticate] as const,
  request: {
    ...selection,
    // With a zod schema here, Hono would read the body itself, without the limits and with rounded numbers.
    body: {
      required: true,
      content: { 'application/json': { schema: { $ref: '#/components/schemas/CardContent' } } },
    },
  },
  responses: { 204: { description: 'The card is stored.' }, ...PROBLEMS },
});

const deleteRoute = createRoute({
  method: 'delete',
  path: '/v1/mailboxes/{mailbox}/card',
  operationId: 'deleteCard',
  tags: ['registry'],
  summary: 'Delete the card of a mailbox, but no task',
  middleware: [authenticate] as const,
  request: selection,
  responses: okOrProblem(
    'The mailbox has no card.',
    z.object({ deleted: z.boolean().describe('False if there was no card.') }),
  ),
});
