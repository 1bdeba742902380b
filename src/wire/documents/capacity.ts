import { z } from 'zod';
import { MAX_SPREAD } from '../../core/placement/rules.ts';
import { HubError } from '../../std/errors.ts';
import { parse } from './json.ts';
import { storeReportSchema } from './store-record.ts';

/** More than any broker can handle. Larger values must be wrong, and their sums would not be exact integers. */
const MAX_AMOUNT = 1e12;

const count = z.int().nonnegative();
const amount = z.number().nonnegative().max(MAX_AMOUNT);
const share = z.number().min(0).max(1);
const mailbox = z.object({ name: z.string(), namespace: z.string().optional() });
const partitions = z.array(z.object({ number: count, spread: count.min(1).max(MAX_SPREAD), share }));

const work = z.object({
  perSecond: amount.describe('Estimated microseconds of CPU time per second. Only for comparing shards.'),
  busiestMailbox: mailbox
    .optional()
    .describe(
      'The mailbox that causes the most of it, if that is over a quarter. Never a capability with a partition in every shard.',
    ),
  partitions: partitions.optional().describe('The partitions that cause it, each with its share.'),
});

const shard = {
  shard: count.describe('Number of the shard.'),
  worker: count.min(1).optional().describe('The process that owns it, if the broker runs several.'),
  workerCpu: amount.optional().describe('CPU cores that this process uses.'),
  queued: count.describe('Tasks in its mailboxes that have not ended.'),
  outbox: count.optional().describe('Results and migrating tasks in transit from it to other shards.'),
  bytes: count.describe('Bytes of these tasks, in memory or offloaded.'),
  indexBytes: count.optional().describe('Memory that any owner needs for it, however small the cache is.'),
  cachedBytes: count.optional().describe('Bytes of its payloads and events in memory that can be offloaded.'),
  offloadedBytes: count.optional().describe('Bytes of its payloads that are only on disk or in NATS.'),
  tasksPerSecond: amount.describe(
    'Tasks and results that arrive in it per second, averaged over about 10 s.',
  ),
  busiestMailbox: mailbox
    .optional()
    .describe(
      'The mailbox that gets the most of these tasks, if it gets over a quarter; a sampled estimate.',
    ),
  partitions: partitions
    .optional()
    .describe(
      'The partitions that get these tasks: the number of each, the spread of its capability, and its share of the tasks; a sampled estimate.',
    ),
  work: work.optional().describe('Its work for tasks, output, steps and readers.'),
  refusedBacklog: z
    .object({
      mailbox: mailbox.optional(),
      bytes: count.describe('Estimated memory of the backlog, in all shards of the process.'),
    })
    .optional()
    .describe('Its largest backlog for which tasks are refused, because the broker is low on memory.'),
};

const broker = {
  broker: z.string().min(1).describe('Id of the broker, which changes with each restart.'),
  version: z.string().describe('Version of the broker.'),
  featureLevel: count.optional().describe('The highest feature level that the broker supports.'),
  clusterLevel: count.optional().describe('The feature level of the cluster; 0 while the broker starts.'),
  workers: count
    .min(1)
    .optional()
    .describe(
      'Number of processes, each a broker of the cluster; the other values cover all of them. Absent: 1.',
    ),
  time: z
    .int()
    .positive()
    .describe('Time of the measurement, by the wall clock of the broker: ms since the Unix epoch.'),
  activeAgents: count.max(MAX_AMOUNT).describe('Agents that are connected.'),
  activeTasks: count.describe('Tasks that workers hold now.'),
  tasksPerSecond: amount.describe('Tasks accepted per second, averaged over about 10 s, like all rates.'),
  resultsPerSecond: amount.describe('Results accepted per second.'),
  progressPerSecond: amount.describe('Progress reports accepted per second.'),
  messagesPerSecond: amount.describe('Tasks, results and progress reports per second.'),
  cpu: amount.describe('CPU cores in use.'),
  memory: count.describe(
    'Bytes of memory in use, plus headroom for the shards of another broker that fails.',
  ),
  memoryHighWater: count.describe('Value of `memory` above which publishes are refused.'),
  cacheBytes: count
    .optional()
    .describe('`data.cacheBytes`. Absent: the broker keeps all payloads in memory.'),
  eventLoopUtilization: share.describe('Share of time that the event loop is busy.'),
  openConnections: count.describe('Open gRPC connections.'),
  connectionLimit: count
    .optional()
    .describe(
      'The most connections with a session that its limits admit: `grpc.maxConnections`, `grpc.maxBufferBytes` and `limits.sessions`.',
    ),
  backlog: count.describe('Tasks that wait although a worker of their mailbox has free credit.'),
  oldestTaskAgeSeconds: amount.describe('Age of the oldest waiting task; 0 if there is none.'),
  draining: z.boolean().describe('Whether the broker is draining.'),
  loadScore: share.describe('Overall load of the broker: 0 is idle, 1 is saturated.'),
  store: storeReportSchema.optional().describe('The log in NATS, and its latest loss of data.'),
  logFill: z
    .object({ share, limit: z.string() })
    .optional()
    .describe(
      'The used share of the room for tasks in its fullest shard, and the name of the limit. At 1, tasks are refused. Absent if no limit is known.',
    ),
  liveBrokers: z
    .array(z.string())
    .optional()
    .describe('Ids of the brokers whose heartbeats it gets, with its own.'),
  disconnectedServers: z
    .array(z.string())
    .optional()
    .describe(
      'Names of the NATS servers that have no contact with the leader of a stream now. Absent if there are none.',
    ),
  natsUser: z
    .string()
    .optional()
    .describe('The NATS user of all its connections: the public key of an NKey, or the user name.'),
};

const Strict = z.strictObject({ ...broker, shards: z.array(z.strictObject(shard)) });
/** Ignores unknown properties, because the writer may be newer. */
const Tolerant = z.object({ ...broker, shards: z.array(z.object(shard)) });

/** The load of a broker, as served at `GET /capacity` for autoscalers, and for brokers that balance sessions. */
export type Capacity = Readonly<z.output<typeof Strict>>;

/** The mailboxes that cause the tasks or the work of a shard. */
export type LoadSources = Pick<Capacity['shards'][number], 'busiestMailbox' | 'partitions'>;

/**
 * Writes the document as JSON.
 *
 * @throws HubError `internal` if the document is invalid: a property is missing, unknown, or out of range.
 */
export function writeCapacity(capacity: Capacity): string {
  const result = Strict.safeParse(capacity);
  if (result.success) return JSON.stringify(result.data);
  throw new HubError(
    'internal',
    `cannot write an invalid capacity document: ${describeIssues(result.error)}`,
  );
}

/** The document for callers who may not list mailboxes. */
export function withoutMailboxNames(capacity: Capacity): Capacity {
  return {
    ...capacity,
    shards: capacity.shards.map((entry) => ({
      ...entry,
      busiestMailbox: undefined,
      work: entry.work && { ...entry.work, busiestMailbox: undefined },
      refusedBacklog: entry.refusedBacklog && { bytes: entry.refusedBacklog.bytes },
    })),
  };
}

/**
 * Reads what {@link writeCapacity} wrote, in this version or another. Unknown properties are ignored.
 *
 * @throws HubError `invalid` if the text is not JSON, or a property is missing or out of range.
 */
export function readCapacity(text: string): Capacity {
  const result = Tolerant.safeParse(parse('capacity document', text));
  if (result.success) return result.data;
  throw new HubError('invalid', `invalid capacity document: ${describeIssues(result.error)}`, {
    field: result.error.issues[0]?.path.join('.') ?? '',
  });
}

function describeIssues({ issues }: z.ZodError): string {
  return issues.map(({ path, message }) => `${path.join('.') || 'document'}: ${message}`).join('; ');
}
