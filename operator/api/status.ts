import { z } from 'zod';
import { storeStatusSchema } from './store-status.ts';

const time = (description: string) => z.iso.datetime({ offset: true }).describe(description);
const count = (description: string) => z.int().min(0).describe(description);

/** A condition, as in Kubernetes' own kinds. */
export const conditionSchema = z
  .object({
    type: z.string().max(316).describe('Type of the condition: Available, Progressing, Degraded …'),
    status: z.enum(['True', 'False', 'Unknown']).describe('Whether the condition is true.'),
    observedGeneration: z
      .int()
      .min(0)
      .optional()
      .describe('Generation of the spec that the condition refers to.'),
    lastTransitionTime: time('When the status of the condition last changed.'),
    reason: z.string().min(1).max(1024).describe('Machine-readable reason.'),
    message: z.string().max(32_768).describe('Human-readable reason, and what to do.'),
  })
  .describe('One condition.');

const metric = z
  .object({
    name: z.string().describe('tasksPerSecond, agents, connections, cpu or memory.'),
    current: z.string().describe('Current value.'),
    target: z.string().describe('Target per broker.'),
    replicas: count('Number of brokers that this metric needs.'),
  })
  .describe('One scaling metric.');

const scaling = z
  .object({
    recommended: count('Brokers needed for the load, before stabilization windows and policies apply.'),
    reason: z.string().describe('Reason for the current number of brokers.'),
    metrics: z.array(metric).optional().describe('The current load, within about 10 %.'),
    lastScaleTime: time('When the number of brokers was last changed.').optional(),
    recommendations: z
      .array(
        z
          .object({
            time: time('Time of the recommendation.'),
            replicas: count('Recommended number of brokers.'),
          })
          .describe('One recommendation.'),
      )
      .optional()
      .describe('Recent recommendations, for the stabilization windows.'),
    changes: z
      .array(
        z
          .object({
            time: time('Time of the change.'),
            from: count('Brokers before the change.'),
            to: count('Brokers after the change.'),
            reason: z.string().describe('Reason for the change.'),
          })
          .describe('One change.'),
      )
      .optional()
      .describe('Recent changes of the number of brokers, newest last.'),
  })
  .describe('The state of autoscaling.');

const draining = z
  .object({
    pod: z.string().describe('The pod that is being drained.'),
    uid: z.string().describe('UID of that pod.'),
    cause: z.enum(['ScaleDown', 'Update']).describe('Reason for the drain.'),
    since: time('Start of the drain.'),
    deadline: time('Deadline of the drain.'),
    initial: count('Shards and sessions that the broker had when the drain started.').optional(),
    shards: count('Shards that the broker still owns.').optional(),
    sessions: count('Sessions that are still connected.').optional(),
    leases: count("Tasks that are still leased to the broker's workers.").optional(),
    estimatedSeconds: count('Estimated time left.').optional(),
  })
  .describe('The drain in progress.');

const update = z
  .object({
    brokers: count('The most brokers that the pool has had during the update, up to `desired`.'),
    limited: z
      .boolean()
      .describe('Whether the pool keeps that size until the update ends, because it could not grow.'),
  })
  .describe('The update in progress.');

const poolStatus = z
  .object({
    name: z.string().describe('Name of the pool.'),
    replicas: count('Existing pods.'),
    ready: count('Brokers that are ready.'),
    updated: count('Brokers that run the current spec.'),
    desired: count('Desired brokers.'),
    revision: z.string().optional().describe('Hash of the current spec.'),
    scaling: scaling.optional(),
    update: update.optional(),
    drain: draining.optional(),
  })
  .describe('One pool.');

const failure = z
  .enum(['BrokerLoss', 'NatsRestart', 'NatsVolumeLoss', 'PowerFailure'])
  .describe('One kind of failure.');

const backup = z
  .object({
    lastSuccessTime: time('When the last successful backup ended.').optional(),
    lastFailureTime: time('When a backup last failed.').optional(),
    lastFailure: z.string().optional().describe('The Job and the cause of that failure.'),
  })
  .describe('The outcome of the backups of `spec.backup`.');

const podNames = (description: string) =>
  z.array(z.string().describe('Name of a pod.')).optional().describe(description);

/** The status of a BrokerCluster. */
export const statusSchema = z
  .object({
    observedGeneration: z
      .int()
      .min(-1)
      .optional()
      .describe(
        'The generation of the spec that this status describes; -1 until the operator has seen the cluster.',
      ),
    phase: z
      .enum([
        'Pending',
        'Creating',
        'Ready',
        'Scaling',
        'Rebalancing',
        'Updating',
        'Paused',
        'Degraded',
        'Deleting',
      ])
      .optional()
      .describe('Summary in one word; see the conditions.'),
    ready: z.string().optional().describe('Ready and desired brokers: `3/3`.'),
    brokers: count('Broker pods, of all pools.').optional(),
    desiredBrokers: count('Desired brokers, of all pools.').optional(),
    replicas: count('Broker pods of the default pool, for the scale subresource.').optional(),
    selector: z
      .string()
      .optional()
      .describe('Label selector of the pods of the default pool, for the scale subresource.'),
    agents: count('Connected agents, as of the last change of this status.').optional(),
    tasksPerSecond: count('Tasks accepted per second, as of the last change of this status.').optional(),
    load: z.string().optional().describe('Load of the busiest broker, as of the last change of this status.'),
    endpoint: z.string().optional().describe('Address at which agents inside Kubernetes connect.'),
    featureLevel: count(
      'Feature level of the cluster. An image of a lower level can not join it.',
    ).optional(),
    natsReady: z.string().optional().describe('Ready and desired NATS servers.'),
    survives: z
      .array(failure)
      .optional()
      .describe(
        'Failures that lose no acknowledged task, according to `spec.durability` and the managed NATS servers. BrokerLoss: any number of brokers. NatsRestart: a crash of all NATS processes. NatsVolumeLoss: one node with its NATS servers and their data; absent while that would cost the quorum. PowerFailure: any number of machines.',
      ),
    readyPods: podNames('Brokers and NATS servers that are ready, and are not being drained or replaced.'),
    lostPods: podNames('Pods that were ready, have failed or were evicted, and are not ready again yet.'),
    updateStartTime: time('Start of the update that is in progress.').optional(),
    placement: z
      .object({
        version: count('Version of the rules; incremented by every change.'),
        rules: count('Number of rules.'),
      })
      .optional()
      .describe('The placement rules in effect, in a cluster with several pools.'),
    inEffect: z
      .object({
        copies: count(
          '`durability.replicas` of the latest broker that became ready; 0 before the first.',
        ).optional(),
        volumeBytes: count('`nats.managed.volume.size`, as far as all volumes have reached it.').optional(),
      })
      .optional()
      .describe('The lowest values to which the settings that only grow can return.'),
    backup: backup.optional(),
    store: storeStatusSchema.optional(),
    restore: z
      .object({
        backup: z.string().describe('The value of `spec.restore.backup`.'),
        completionTime: time('When a Job restored that backup, or found it restored.'),
        warning: z.string().optional().describe('What you must repeat, because the backup predates it.'),
      })
      .optional()
      .describe('The completed restore of `spec.restore`.'),
    pools: z
      .array(poolStatus)
      .optional()
      .describe('Status of each pool.')
      .meta({ 'x-kubernetes-list-type': 'map', 'x-kubernetes-list-map-keys': ['name'] }),
    conditions: z
      .array(conditionSchema)
      .optional()
      .describe(
        'Ready, Available, Progressing, Degraded, ScalingActive, CapacityStale, ShardHot, Draining, DataLost, ShardsServed, StorageLow, MemoryLow, NatsColocated, PowerFailureUnsafe, IndexerUnavailable, BackupFailed.',
      )
      .meta({ 'x-kubernetes-list-type': 'map', 'x-kubernetes-list-map-keys': ['type'] }),
  })
  .describe('The observed state, and what the operator is doing.');

/** The whole status. A new object has none of it. */
export type BrokerClusterStatus = Readonly<z.output<typeof statusSchema>>;
/** The status of one pool. */
export type PoolStatus = Readonly<z.output<typeof poolStatus>>;
/** The persisted state of autoscaling. */
export type ScalingStatus = Readonly<z.output<typeof scaling>>;
/** A drain that is in progress. */
export type DrainingStatus = Readonly<z.output<typeof draining>>;
/** The outcome of backups. */
export type BackupStatus = Readonly<z.output<typeof backup>>;
/** A kind of failure that a cluster may survive. */
export type Failure = z.output<typeof failure>;
/** One condition. */
export type Condition = Readonly<z.output<typeof conditionSchema>>;
