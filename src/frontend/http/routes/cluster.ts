import { create } from '@bufbuild/protobuf';
import { createRoute, z } from '@hono/zod-openapi';
import { DrainRequestSchema, ListShardsRequestSchema } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { ADMINISTRATION } from '../authentication.ts';
import type { App } from '../context.ts';
import { drainDocument, drainSchema } from '../documents/drain.ts';
import { natsSchema } from '../documents/nats.ts';
import { shardDocument, shardSchema } from '../documents/shard.ts';
import { noParameters, text } from '../parameters.ts';
import { json, okOrProblem } from '../responses.ts';

/** Adds the routes that describe the shards and NATS, and those that drain brokers. */
export function addClusterRoutes(app: App): void {
  app.openapi(shardsRoute, async (context) => {
    const { shards } = await context.var.client.admin.listShards(create(ListShardsRequestSchema));
    return json(context, 200, { shards: shards.map(shardDocument) });
  });

  app.openapi(natsRoute, async (context) =>
    json(context, 200, await context.var.client.admin.describeNats()),
  );

  for (const { request, ...operation } of DRAIN_OPERATIONS) {
    app.openapi(createRoute({ ...drainRoute, ...operation }), async (context) => {
      const { broker } = context.req.valid('param');
      const drain = await context.var.client.admin.drainBroker(broker, create(DrainRequestSchema, request));
      return json(context, 200, drainDocument(drain));
    });
  }
}

const shardsRoute = createRoute({
  method: 'get',
  path: '/v1/shards',
  operationId: 'listShards',
  ...ADMINISTRATION,
  summary: 'List the shards with their owners and load',
  request: noParameters,
  responses: okOrProblem('All of them, in order.', z.object({ shards: z.array(shardSchema) })),
});

const natsRoute = createRoute({
  method: 'get',
  path: '/v1/nats',
  operationId: 'describeNats',
  ...ADMINISTRATION,
  summary: "Describe the brokers' connections to NATS, and the streams of the shards",
  request: noParameters,
  responses: okOrProblem('The state of NATS.', natsSchema),
});

const DRAIN_OPERATIONS = [
  {
    method: 'post',
    operationId: 'startDrain',
    summary: 'Drain a broker, and the other processes of its pod',
    request: {},
  },
  {
    method: 'get',
    operationId: 'getDrain',
    summary: 'Report the progress of a drain',
    request: { status: true },
  },
  {
    method: 'delete',
    operationId: 'cancelDrain',
    summary: 'Cancel a drain, so that the broker accepts tasks again',
    request: { cancel: true },
  },
] as const;

/** What the three operations on a drain have in common. */
const drainRoute = {
  path: '/v1/brokers/{broker}/drain' as const,
  ...ADMINISTRATION,
  request: {
    params: z.object({ broker: text.describe('The id of a broker, as in `GET /v1/cluster`.') }),
    ...noParameters,
  },
  responses: okOrProblem('The state of the drain.', drainSchema),
};
