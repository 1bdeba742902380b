import { z } from 'zod';
import {
  immutable,
  laterRule,
  stringMap,
  objectName,
  passThrough,
  withRules,
  seconds,
  secretKey,
  section,
} from './schema.ts';
import { ANONYMOUS_SERVICE, auth, tls } from './spec/access.ts';
import { autoscaling } from './spec/autoscaling.ts';
import { backup, restore, RESTORE_RULES } from './spec/backup.ts';
import { expose, UNPROTECTED_ADMINISTRATION } from './spec/expose.ts';
import { HELPER_RESOURCES, resources } from './spec/pods.ts';
import { DEFAULT_MIN_REPLICAS, isDefaultPool, MAX_REPLICAS, MAX_SHARDS, pool } from './spec/pool.ts';
import { durability, nats } from './spec/storage.ts';
import { inheritedMetadata } from './spec/inherited-metadata.ts';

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
        'What happens at the deadline. Force: the broker is removed; no task is lost, but unfinished ones are redelivered. Hold: the broker stays, and a condition reports it.',
      ),
    terminationGracePeriodSeconds: seconds(
      10,
      3600,
      90,
      'Time for a pod to drain and stop when Kubernetes terminates it, for example during `kubectl drain`.',
    ),
  },
  'How a broker is drained before it is removed or replaced.',
);

const service = section(
  {
    type: z
      .enum(['ClusterIP', 'NodePort', 'LoadBalancer'])
      .default('ClusterIP')
      .describe('Type of the Service.'),
    allowAnonymous: z
      .boolean()
      .optional()
      .describe(
        'Confirms that a cluster with `auth.anonymous` is open to everyone who reaches a Service of the type `NodePort` or `LoadBalancer`, or one with `externalIPs`, also through `patches`.',
      ),
    port: z.int().min(1).max(65_535).default(50_051).describe('Port of the gRPC services.'),
    httpPort: z
      .int()
      .min(0)
      .max(65_535)
      .optional()
      .describe(
        'Port of the HTTP API, without metrics; administration needs `expose.http.administration`. Default: 8080 for the type `ClusterIP`, otherwise 0. With 0, or the value of `port`, the Service has no HTTP port.',
      ),
    annotations: stringMap('Annotations of the Service, for cloud providers.'),
    labels: stringMap('Labels of the Service.'),
    loadBalancerClass: z.string().max(253).optional().describe('Class of the load balancer.'),
    externalTrafficPolicy: z
      .enum(['Cluster', 'Local'])
      .optional()
      .describe('Whether external traffic stays on the node where it arrives.'),
    advertise: z
      .boolean()
      .default(true)
      .describe(
        'Whether to redirect clients to the broker that owns their mailboxes. Disable it if clients can reach only the Service; brokers then relay.',
      ),
  },
  'The Service through which agents reach the cluster.',
);

const indexer = section(
  {
    enabled: z.boolean().default(true).describe('Whether to run the indexer. Without it, searches fail.'),
    resources: resources(HELPER_RESOURCES, 'Requests and limits of the indexer container.'),
  },
  'The pod that keeps the search index of ended tasks. It has the image and the scheduling constraints of the default pool.',
);

const monitored = (what: string) =>
  section(
    {
      enabled: z.boolean().default(false).describe(`Whether to create a ${what}, if its CRD is installed.`),
      labels: stringMap('Labels by which Prometheus selects it.'),
    },
    `${what} for this cluster.`,
  );

const monitoring = section(
  {
    public: z
      .boolean()
      .default(true)
      .describe('Whether `/metrics` and `/capacity` are served without a token.'),
    intervalSeconds: seconds(5, 600, 30, 'Scrape interval.'),
    serviceMonitor: monitored('ServiceMonitor'),
    prometheusRule: monitored('PrometheusRule'),
  },
  'Monitoring with Prometheus. The chart has Grafana dashboards, one set for all clusters (value `dashboards`).',
);

const networkPolicy = section(
  {
    enabled: z.boolean().default(true).describe('Whether to create NetworkPolicies.'),
    agents: z
      .array(passThrough('A peer, as in a NetworkPolicy.'))
      .max(64)
      .default([])
      .describe('Peers that may reach the gRPC port and the HTTP API. Empty: all.'),
    http: z
      .array(passThrough('A peer, as in a NetworkPolicy.'))
      .max(64)
      .default([])
      .describe(
        'Peers that may reach the HTTP port for metrics and administration; must include Prometheus and the operator. Empty: all.',
      ),
    egress: z
      .array(passThrough('A rule of `egress`, as in a NetworkPolicy.'))
      .max(64)
      .default([])
      .describe(
        'Egress allowed to brokers, the indexer and backups besides DNS, other brokers, NATS, and the issuers and the collector in the spec. `[{}]` allows all.',
      ),
  },
  'Network access to and from the cluster. Only brokers and the indexer can reach NATS.',
);

const config = section(
  Object.fromEntries(
    (
      [
        'service',
        'grpc',
        'http',
        'log',
        'limits',
        'session',
        'delivery',
        'retention',
        'history',
        'webhooks',
        'metrics',
        'tracing',
        'console',
      ] as const
    ).map((name) => [name, passThrough(`Keys of the section \`${name}\`.`).optional()] as const),
  ),
  "Additional broker configuration, as in docs/reference/configuration.md. Keys that the operator sets (addresses, log, NATS, tokens, certificates) can't be overridden. The operator validates the configuration before it replaces any broker.",
);

/**
 * Kinds that users who may write BrokerClusters can usually write too. The Prometheus Operator's kinds are excluded,
 * because a patch could make Prometheus send its token to any address.
 */
const PATCHABLE_KINDS = [
  'StatefulSet',
  'Deployment',
  'CronJob',
  'ConfigMap',
  'Service',
  'ServiceAccount',
  'PodDisruptionBudget',
  'NetworkPolicy',
  'Certificate',
  'Ingress',
] as const;

const patch = z.object({
  kind: z.enum(PATCHABLE_KINDS).describe('Kind of the object.'),
  name: z.string().max(253).optional().describe('Name of the object. Default: all of that kind.'),
  patch: passThrough(
    "The change, merged by the rules of `podTemplate`. Name, namespace, owner and the operator's labels can't be changed.",
  ),
});

/** The spec of a BrokerCluster. The API server fills in the defaults. */
export const specSchema = withRules(
  z
    .object({
      image: z
        .string()
        .min(1)
        .max(512)
        .optional()
        .describe(
          "Image of the brokers. Default: the operator's image when the cluster was created. The cluster keeps that image, so upgrading the operator restarts no broker.",
        ),
      imagePullPolicy: z
        .enum(['Always', 'IfNotPresent', 'Never'])
        .default('IfNotPresent')
        .describe('Image pull policy.'),
      imagePullSecrets: z
        .array(objectName('Name of a Secret.'))
        .max(16)
        .default([])
        .describe(
          "Secrets for pulling images. Empty: Secrets with the names of the operator's pull Secrets.",
        ),
      replicas: z
        .int()
        .min(0)
        .max(MAX_REPLICAS)
        // The scale subresource can't be read without a value. With a higher default, an idle cluster would remove a broker.
        .default(DEFAULT_MIN_REPLICAS)
        .describe(
          'Number of brokers in the default pool; `kubectl scale` sets it. With autoscaling.mode Auto it is only the initial number, within minReplicas and maxReplicas.',
        ),
      shards: immutable(
        z
          .int()
          .min(1)
          .max(MAX_SHARDS)
          .default(16)
          .describe(
            'Number of shards in each pool, which is also the maximum number of brokers that a pool can use. Immutable: to grow, add a pool with more shards.',
          ),
        "the layout of the log depends on the shards; to grow without downtime, add a pool with more shards and the rules [{agents: '*'}, {taskTypes: '*'}] to spec.pools, and the tasks move there",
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
      featureLevel: z
        .int()
        // A stored pin that brokers refuse must parse, to get its condition.
        .min(4)
        .max(1000)
        .optional()
        .describe(
          'Pins the feature level at this value, so that a new image can be rolled back. Brokers need 6 or more. Set it to `status.featureLevel` before or with the new image. A change replaces the brokers. Default: the level rises when the last old broker has left.',
        ),
      update: section(
        {
          strategy: z
            .enum(['OneByOne', 'OnDelete'])
            .default('OneByOne')
            .describe(
              'OneByOne: brokers are drained and replaced one at a time. OnDelete: a broker is replaced when you delete its pod.',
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
            .describe(
              'Maximum number of brokers per pool that may be evicted at a time. 0 blocks `kubectl drain`.',
            ),
        },
        'The PodDisruptionBudget of each pool.',
      ),
      service,
      expose,
      indexer,
      backup,
      restore,
      tls,
      auth,
      webhookSecrets: secretKey(
        'secrets',
        'Secrets that sign webhooks, one per line, as in docs/guides/webhooks.md. Changes in the Secret need no restart.',
      ).optional(),
      monitoring,
      networkPolicy,
      config,
      inheritedMetadata,
      podTemplate: passThrough(
        'Merged into the pod template of all brokers: labels, annotations, environment, sidecars, volumes. Objects are merged, lists of named items are merged by name (mounts by path), and other lists are replaced. null removes a field, but needs `kubectl apply --server-side`: client-side apply drops null values.',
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
    rule: `self.pools.exists_one(p, ${isDefaultPool('p')})`,
    message:
      'exactly one pool must have no rules or be called default: it takes the mailboxes that no rule matches',
    fieldPath: '.pools',
  },
  {
    rule: 'self.pools.all(p, p.maxReplicas * p.workers <= (has(p.shards) ? p.shards : self.shards))',
    message:
      'maxReplicas of a pool, times its workers, must not be greater than its shards: brokers without a shard would be idle; lower maxReplicas or workers, or add a pool with more shards',
    fieldPath: '.pools',
  },
  {
    rule: `self.autoscaling.mode == 'Auto' || self.pools.all(p, !${isDefaultPool('p')} || self.replicas * p.workers <= (has(p.shards) ? p.shards : self.shards))`,
    message:
      'replicas, times the workers of the pool, must not be greater than the number of shards: brokers without a shard would be idle; to grow, add a pool with more shards',
    fieldPath: '.replicas',
  },
  {
    rule: '!has(self.nats.managed) || self.durability.replicas <= self.nats.managed.servers',
    message:
      'durability.replicas must not be greater than nats.managed.servers: each server keeps one copy; lower replicas or raise servers',
    fieldPath: '.durability',
  },
  {
    rule: '!has(self.nats.external) || has(self.durability.sync)',
    message:
      "nats.external needs durability.sync, because the servers don't report it: give them sync_interval: always, and set it to always; or set it to interval, with which a power failure loses acknowledged tasks",
    fieldPath: '.durability',
  },
  {
    rule: 'has(self.nats.external) || self.pools.all(p, p.natsTags.size() == 0)',
    message: 'natsTags of a pool need nats.external: the servers of nats.managed have no tags',
    fieldPath: '.pools',
  },
  {
    rule: '!has(self.auth.clientCertificates) || (has(self.tls) && has(self.tls.clientCa))',
    message:
      'auth.clientCertificates needs tls.clientCa: set it to the CAs that sign the certificates of agents',
    fieldPath: '.auth',
  },
  {
    rule: '!has(self.expose) || !self.auth.anonymous || self.expose.allowAnonymous',
    message:
      'with auth.anonymous, everyone who reaches the proxy can publish and read tasks: remove auth.anonymous, or set expose.allowAnonymous',
    fieldPath: '.expose',
  },
  laterRule(
    (self) =>
      `!${self}.auth.anonymous || ${self}.service.type == 'ClusterIP' || (has(${self}.service.allowAnonymous) && ${self}.service.allowAnonymous)`,
    { message: ANONYMOUS_SERVICE, fieldPath: '.service.type' },
  ),
  {
    rule: '!has(self.expose) || !has(self.expose.http) || !self.expose.http.administration || (!self.auth.anonymous && has(self.auth.policy))',
    message: `expose.http.administration ${UNPROTECTED_ADMINISTRATION}`,
    fieldPath: '.expose.http.administration',
  },
  {
    rule: '!has(self.expose) || !has(self.auth.clientCertificates) || !self.auth.clientCertificates.required',
    message:
      'a proxy terminates TLS, so brokers never see the certificates of its clients: set auth.clientCertificates.required to false and give those clients tokens, or use service.type LoadBalancer',
    fieldPath: '.expose',
  },
  {
    rule: '!has(self.backup) || has(self.backup.clientCertificate) || !has(self.tls) || !has(self.tls.clientCa) || (has(self.auth.clientCertificates) && !self.auth.clientCertificates.required)',
    message:
      'the brokers require client certificates: set backup.clientCertificate to a Secret with a certificate that tls.clientCa has signed',
    fieldPath: '.backup',
  },
  ...RESTORE_RULES,
  {
    rule: `oldSelf.pools.all(o, !${isDefaultPool('o')} || self.pools.exists(p, p.name == o.name && ${isDefaultPool('p')}))`,
    message:
      'the default pool must stay, and can have rules only if it is called default: move mailboxes by giving other pools rules',
    fieldPath: '.pools',
  },
);

/** The spec with all its defaults. */
export type BrokerClusterSpec = Readonly<z.output<typeof specSchema>>;
/** A pool in the spec. */
export type PoolSpec = BrokerClusterSpec['pools'][number];
/** The settings of autoscaling. */
export type AutoscalingSpec = BrokerClusterSpec['autoscaling'];
