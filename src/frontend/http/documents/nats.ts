import { z } from '@hono/zod-openapi';

const connectionSchema = z
  .object({
    broker: z.string(),
    connected: z.boolean().describe('All its connections to NATS are up.'),
    responding: z
      .boolean()
      .describe('If false, it could not be asked: `connected` is false, and `reconnects` the last known.'),
    server: z.string().optional().describe('The name of the NATS server, or its address if it has none.'),
    version: z.string().optional().describe('The version of that server.'),
    rttMs: z.number().optional().describe('The round-trip time to that server.'),
    reconnects: z.int().describe('How often it has reconnected since its start.'),
  })
  .openapi('NatsConnection');

const streamsSchema = z
  .object({
    total: z.int().describe('One for each shard.'),
    withoutLeader: z.int().describe('Streams that have no leader or do not respond.'),
    withLaggingReplicas: z.int().describe('Other streams with a replica that is offline or not up to date.'),
    replicas: z.int().describe('The configured number of replicas of each stream.'),
  })
  .openapi('NatsStreams');

/** The state of NATS, as the brokers see it. */
export const natsSchema = z
  .object({
    connections: z.array(connectionSchema).describe('One for each broker. Empty without NATS.'),
    streams: streamsSchema.optional(),
  })
  .describe('`streams` is absent without NATS, and while the broker that answers is not connected.')
  .openapi('Nats');
