import { z } from '@hono/zod-openapi';
import type { AgentView, MailboxView } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import type { BrokerView, DescribeClusterResponse } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { DurabilitySchema } from '../../../wire/gen/agenthub/v1/session_pb.ts';
import { timeOf, timeSchema } from './time.ts';

const limitUsageSchema = z
  .object({
    limit: z.string().describe('As in `limits`.'),
    used: z
      .int()
      .describe(
        'The tasks or the cost that are running, or have started within the period. May exceed `max`.',
      ),
    max: z.int(),
  })
  .openapi('LimitUsage');

/** A mailbox with its numbers of tasks and workers. */
export const mailboxSchema = z
  .object({
    mailbox: z.string(),
    shard: z.int(),
    queued: z.int().describe('Tasks that wait to be delivered, including delayed ones, but no schedules.'),
    delayed: z.int(),
    running: z.int(),
    suspended: z.int(),
    schedules: z.int(),
    bytes: z.int(),
    workers: z.int(),
    setAsideWorkers: z
      .int()
      .optional()
      .describe('How many of the workers are set aside, if any. Only for callers who may read the mailbox.'),
    listeners: z.int(),
    credit: z.int().describe('How many more tasks its workers can accept.'),
    oldestMs: z.int().describe('The age of the task at the head of the queue.'),
    paused: z.boolean(),
    limits: z
      .array(z.string())
      .describe('The limits of the throttles that match it, such as `5` and `60/1m`.'),
    usage: z.array(limitUsageSchema).describe('One for each of `limits`.'),
    heldUntil: timeSchema
      .optional()
      .describe('No task starts before this time, because a worker has asked to retry later.'),
  })
  .openapi('Mailbox');

/** The attachment of an agent to a mailbox. */
export const agentSchema = z
  .object({
    agent: z.string(),
    mailbox: z.string(),
    listener: z.boolean().describe('The agent gets copies, without leases.'),
    types: z.array(z.string()).describe('The task types that it accepts. Empty means all.'),
    window: z.int(),
    inFlight: z.int(),
    sessionId: z.string(),
    client: z.string(),
    peer: z.string(),
    connected: z.boolean(),
    setAside: z
      .literal(true)
      .optional()
      .describe(
        'The worker gets only trial tasks, because it fails tasks that other workers complete. Only for callers who may read the mailbox.',
      ),
    attachedAt: timeSchema.optional(),
  })
  .openapi('Agent');

const brokerSchema = z
  .object({
    id: z.string(),
    address: z.string(),
    version: z.string(),
    level: z.int().describe('Its feature level.'),
    pool: z.string(),
    shards: z.int(),
    stalledShards: z.int().describe('Shards whose log does not respond.'),
    sessions: z.int(),
    agents: z.int(),
    tasksPerSecond: z.number(),
    load: z.number().describe('From 0 (idle) to 1 (full).'),
    draining: z.boolean(),
    cutOff: z.boolean().describe('The broker does not respond. The other fields are the last known values.'),
    natsProblems: z
      .array(
        z
          .object({
            server: z.string(),
            problem: z.string().describe('`unresponsive`, `disconnected` or `lagging`.'),
          })
          .openapi('NatsProblem'),
      )
      .optional()
      .describe('The problems of NATS servers that it has seen in the last 30 seconds, if any.'),
    startedAt: timeSchema.optional(),
  })
  .openapi('Broker');

/** The log and the brokers of a cluster. */
export const clusterSchema = z
  .object({
    log: z.string().describe('`memory`, `file` or `jetstream`.'),
    durability: z.string().describe('`memory`, `stored`, `replicated` or `synced`.'),
    shards: z.int(),
    broker: z.string().describe('The broker that answered.'),
    brokers: z.array(brokerSchema),
    lostBrokers: z
      .array(z.object({ id: z.string(), lastHeartbeatAt: timeSchema.optional() }).openapi('LostBroker'))
      .optional()
      .describe('The brokers that were lost in the last hour, if any: at most 20, the latest first.'),
  })
  .openapi('Cluster');

/** The document for a mailbox. */
export function mailboxDocument(view: MailboxView): z.infer<typeof mailboxSchema> {
  const { mailbox, shard, workers, listeners, credit, paused, limits } = view;
  return {
    mailbox,
    shard,
    queued: Number(view.queued),
    delayed: Number(view.delayed),
    running: Number(view.running),
    suspended: Number(view.suspended),
    schedules: Number(view.schedules),
    bytes: Number(view.bytes),
    workers,
    setAsideWorkers: view.setAsideWorkers || undefined,
    listeners,
    credit,
    oldestMs: Number(view.oldestMs),
    paused,
    limits,
    usage: view.usage.map(({ limit, used, max }) => ({ limit, used: Number(used), max: Number(max) })),
    heldUntil: timeOf(view.heldUntilMs),
  };
}

/** The document for an agent. */
export function agentDocument(view: AgentView): z.infer<typeof agentSchema> {
  return agentSchema.parse({
    ...view,
    setAside: view.setAside || undefined,
    attachedAt: timeOf(view.attachedAtMs),
  });
}

/** The document for a cluster. */
export function clusterDocument(cluster: DescribeClusterResponse): z.infer<typeof clusterSchema> {
  const { log, durability, shards, broker, brokers } = cluster;
  const lostBrokers = cluster.lostBrokers.map(({ id, lastHeartbeatAtMs }) => ({
    id,
    lastHeartbeatAt: timeOf(lastHeartbeatAtMs),
  }));
  return {
    log,
    durability: DurabilitySchema.value[durability]?.localName.toLowerCase() ?? '',
    shards,
    broker,
    brokers: brokers.map(brokerDocument),
    ...(lostBrokers.length > 0 && { lostBrokers }),
  };
}

function brokerDocument(view: BrokerView): z.infer<typeof brokerSchema> {
  const natsProblems = view.natsProblems.length > 0 ? view.natsProblems : undefined;
  return brokerSchema.parse({ ...view, natsProblems, startedAt: timeOf(view.startedAtMs) });
}
