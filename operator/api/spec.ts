import { z } from 'zod';
import { fixed, names, objectName, passedOn, ruled, seconds, section } from './schema.ts';
import { auth, tls } from './spec/access.ts';
import { autoscaling } from './spec/autoscaling.ts';
import { MAX_REPLICAS, MAX_SHARDS, pool } from './spec/pool.ts';
import { durability, nats } from './spec/storage.ts';

const drain = section(
  {
    deadlineSeconds: seconds(
      0,
      86_400,
      300,
      'Time for a broker to hand over its shards and sessions before it is removed.',
    ),
    onTimeout: z
      .enum(['Force', 'Hold'])
      .default('Force')
      .describe(
        'What happens after that. Force: the broker is removed; no task is lost, but unfinished ones are delivered again. Hold: it stays, and a condition says so.',
      ),
    terminationGracePeriodSeconds: seconds(
      10,
      3600,
      90,
      'Time for a pod to drain and stop when Kubernetes ends it, for example by `kubectl drain`.',
    ),
  },
  'How a broker is emptied before it is removed or replaced.',
);

const service = section(
  {
    type: z
      .enum(['ClusterIP', 'NodePort', 'LoadBalancer'])
      .default('ClusterIP')
      .describe('Type of the Service.'),
    port: z.int().min(1).max(65_535).default(50_051).describe('Port of the gRPC services.'),
    annotations: names('Annotations of the Service, for cloud providers.'),
    labels: names('Labels of the Service.'),
    loadBalancerClass: z.string().max(253).optional().describe('Class of the load balancer.'),
    externalTrafficPolicy: z
      .enum(['Cluster', 'Local'])
      .optional()
      .describe('Whether traffic from outside stays on the node where it arrives.'),
    advertise: z
      .boolean()
      .default(true)
      .describe(
        'Whether to direct clients to the broker that owns their mailboxes. Turn it off if they can reach only the Service; brokers then relay.',
      ),
  },
  'The Service through which agents reach the cluster.',
);

const monitored = (what: string) =>
  section(
    {
      enabled: z
        .boolean()
        .default(false)
        .describe(`Whether to make a ${what}, if the cluster knows that kind.`),
      labels: names('Labels by which Prometheus selects it.'),
    },
    `${what} for this cluster.`,
  );

const monitoring = section(
  {
    public: z.boolean().default(true).describe('Whether `/metrics` and `/capacity` answer without a token.'),
    intervalSeconds: seconds(5, 600, 30, 'Interval of scrapes.'),
    serviceMonitor: monitored('ServiceMonitor'),
    prometheusRule: monitored('PrometheusRule'),
  },
  'Monitoring with Prometheus. Dashboards for Grafana are in the chart, one set for all clusters (its value `dashboards`).',
);

const networkPolicy = section(
  {
    enabled: z.boolean().default(true).describe('Whether to create NetworkPolicies.'),
    agents: z
      .array(passedOn('A peer, as in a NetworkPolicy.'))
      .max(64)
      .default([])
      .describe('Who may reach the gRPC port. Empty: everybody.'),
    http: z
      .array(passedOn('A peer, as in a NetworkPolicy.'))
      .max(64)
      .default([])
      .describe('Who may reach the HTTP port; Prometheus and the operator must. Empty: everybody.'),
    egress: z
      .array(passedOn('A rule of `egress`, as in a NetworkPolicy.'))
      .max(64)
      .default([])
      .describe(
        'What brokers may call besides DNS, each other, NATS, and the issuers and the collector in the spec. `[{}]`: everything.',
      ),
  },
  'Network access to and from the cluster. Only brokers can reach NATS.',
);

const config = section(
  Object.fromEntries(
    (
      ['service', 'grpc', 'log', 'limits', 'session', 'delivery', 'retention', 'metrics', 'tracing'] as const
    ).map((name) => [name, passedOn(`Keys of the section \`${name}\`.`).optional()] as const),
  ),
  "Further configuration of the brokers, as in docs/configuration.md. What the operator sets (addresses, log, NATS, tokens, certificates) can't be changed here. The operator validates it before it replaces any broker.",
);

/**
 * Kinds that anybody who may write BrokerClusters may usually write, too. The kinds of the Prometheus Operator are not
 * among them, because they could make Prometheus send its token to anybody.
 */
const PATCHED = [
  'StatefulSet',
  'ConfigMap',
  'Service',
  'ServiceAccount',
  'PodDisruptionBudget',
  'NetworkPolicy',
  'Certificate',
] as const;

const patch = z.object({
  kind: z.enum(PATCHED).describe('Kind of the object.'),
  name: z.string().max(253).optional().describe('Name of the object. Default: all of that kind.'),
  patch: passedOn(
    "The change, merged by the rules of `podTemplate`. Name, namespace, owner and the operator's labels can't be changed.",
  ),
});

/** The spec of a BrokerCluster. The API server fills in the defaults. */
export const specSchema = ruled(
  z
    .object({
      image: z
        .string()
        .min(1)
        .max(512)
        .optional()
        .describe(
          'Image of the brokers. Default: that of the operator when the cluster was created. It is kept then, so an upgrade of the operator restarts no broker.',
        ),
      imagePullPolicy: z
        .enum(['Always', 'IfNotPresent', 'Never'])
        .default('IfNotPresent')
        .describe('When to pull images.'),
      imagePullSecrets: z
        .array(objectName('Name of a Secret.'))
        .max(16)
        .default([])
        .describe('Secrets for pulling images.'),
      replicas: z
        .int()
        .min(0)
        .max(MAX_REPLICAS)
        .default(3)
        .describe(
          'Brokers of the pool without rules; `kubectl scale` sets it. With autoscaling.mode Auto it is only the initial number.',
        ),
      shards: fixed(
        z
          .int()
          .min(1)
          .max(MAX_SHARDS)
          .default(16)
          .describe("Shards of each pool, and so the most brokers that a pool can use. Can't be changed."),
        'the log is laid out by them; make a new BrokerCluster and move agents there',
      ),
      pools: z
        .array(pool)
        .min(1)
        .max(16)
        .default(() => [pool.parse({ name: 'default' })])
        .describe('Groups of brokers. Most clusters need only one.')
        .meta({ 'x-kubernetes-list-type': 'map', 'x-kubernetes-list-map-keys': ['name'] }),
      durability,
      nats,
      autoscaling,
      drain,
      update: section(
        {
          strategy: z
            .enum(['OneByOne', 'OnDelete'])
            .default('OneByOne')
            .describe(
              'OneByOne: brokers are drained and replaced one after the other. OnDelete: a broker is replaced when you delete its pod.',
            ),
          progressDeadlineSeconds: seconds(
            30,
            3600,
            300,
            'Time for a replaced broker to become ready. If it does not, the update stops.',
          ),
        },
        'How running brokers are updated when the spec changes. The annotation `agenthub.io/pause-update: "true"` pauses it.',
      ),
      disruption: section(
        {
          maxUnavailable: z
            .int()
            .min(0)
            .max(MAX_REPLICAS)
            .default(1)
            .describe('Brokers of a pool that may be evicted at a time. 0 blocks `kubectl drain`.'),
        },
        'The PodDisruptionBudget of each pool.',
      ),
      service,
      tls,
      auth,
      monitoring,
      networkPolicy,
      config,
      podTemplate: passedOn(
        'Merged into the pod template of all brokers: labels, annotations, environment, sidecars, volumes. Objects are merged, and lists of named items by name (mounts by path); other lists are replaced; null removes a field, if you use `kubectl apply --server-side`: without that, kubectl leaves null out.',
      ).optional(),
      patches: z
        .array(patch)
        .max(64)
        .default([])
        .describe('Changes to objects that the operator creates, for anything the spec has no field for.'),
    })
    .describe('The desired cluster.'),
  {
    rule: 'self.pools.all(p, self.pools.exists_one(q, q.name == p.name))',
    message: 'two pools have the same name; rename one',
    fieldPath: '.pools',
  },
  {
    rule: 'self.pools.exists_one(p, p.rules.size() == 0)',
    message: 'exactly one pool must have no rules: it takes the mailboxes that no rule matches',
    fieldPath: '.pools',
  },
  {
    rule: 'self.pools.all(p, p.maxReplicas * p.workers <= (has(p.shards) ? p.shards : self.shards))',
    message:
      'maxReplicas of a pool, times its workers, must not be greater than its shards: brokers without a shard would have nothing to do; lower maxReplicas or workers, or give a new cluster more shards',
    fieldPath: '.pools',
  },
  {
    rule: "self.autoscaling.mode == 'Auto' || self.pools.all(p, p.rules.size() > 0 || self.replicas * p.workers <= (has(p.shards) ? p.shards : self.shards))",
    message:
      'replicas, times the workers of the pool, must not be greater than the number of shards: brokers without a shard would have nothing to do',
    fieldPath: '.replicas',
  },
  {
    rule: '!has(self.nats.managed) || self.durability.replicas <= self.nats.managed.servers',
    message:
      'durability.replicas must not be greater than nats.managed.servers: each server keeps one copy; lower the one or raise the other',
    fieldPath: '.durability',
  },
  {
    rule: '!has(self.auth.clientCertificates) || (has(self.tls) && has(self.tls.clientCa))',
    message:
      'auth.clientCertificates needs tls.clientCa: say which authorities sign the certificates of agents',
    fieldPath: '.auth',
  },
  {
    rule: 'oldSelf.pools.all(o, o.rules.size() > 0 || self.pools.exists(p, p.name == o.name && p.rules.size() == 0))',
    message: 'the pool without rules must stay: move mailboxes by giving other pools rules',
    fieldPath: '.pools',
  },
);

/** The spec with all its defaults. */
export type BrokerClusterSpec = Readonly<z.output<typeof specSchema>>;
/** A pool in the spec. */
export type PoolSpec = BrokerClusterSpec['pools'][number];
/** The settings of autoscaling. */
export type AutoscalingSpec = BrokerClusterSpec['autoscaling'];
