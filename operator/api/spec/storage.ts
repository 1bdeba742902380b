import { z } from 'zod';
import { immutable, objectName, passThrough, quantity, withRules, secretKey, section } from '../schema.ts';
import { NATS_RESOURCES, resources, topology } from './pods.ts';

/** `spec.durability`. */
export const durability = section(
  {
    replicas: withRules(
      z
        .int()
        .min(1)
        .max(5)
        .default(3)
        .describe(
          'Copies of each record on different NATS servers. With 3, the loss of a server loses nothing; with 1, the loss of its volume loses everything. Can be raised later, up to the number of servers, but not lowered once it is in effect.',
        ),
      { rule: 'self in [1, 3, 5]', message: 'must be 1, 3 or 5: an even number survives no more failures' },
    ),
    storage: immutable(
      z
        .enum(['file', 'memory'])
        .default('file')
        .describe(
          'Where NATS stores the records. Managed servers use up to 85 % of their volume, or 40 % of their memory limit.',
        ),
      'the streams already exist; create a new cluster',
    ),
    sync: z
      .enum(['interval', 'always'])
      .optional()
      .describe(
        'When NATS calls fsync: before each acknowledgement, or every second. `interval` is faster, but a power failure loses acknowledged tasks; see `status.survives`. Default for managed servers: `always`. With `nats.external` it is required, and must match those servers.',
      ),
    maxBytesPerShard: quantity(
      'Maximum size of the log of a shard. 0: only the limits of NATS apply. Can be changed later.',
    ).default(0),
  },
  'Durability of acknowledged tasks.',
);

const managedTls = z.object({
  secretName: objectName(
    'Secret with the keys tls.crt, tls.key and ca.crt, as cert-manager creates it. The certificate must name `*.<cluster>-nats-peers.<namespace>.svc`, and be valid for servers and clients.',
  ),
});

const managed = z.object({
  image: z
    .string()
    .min(1)
    .max(512)
    .optional()
    .describe(
      "Image of NATS 2.12 or later. Default: the operator's default NATS image when the cluster was created.",
    ),
  servers: withRules(
    z.int().min(1).max(5).default(3).describe("NATS servers: 1, 3 or 5. Can't be changed."),
    { rule: 'self in [1, 3, 5]', message: 'must be 1, 3 or 5: an even number survives no more failures' },
    {
      rule: 'self == oldSelf',
      message:
        "can't be changed: a NATS cluster can't be resized in place; create a new BrokerCluster, and move the tasks there as described in docs/operating/migrating.md",
    },
  ),
  volume: section(
    {
      size: quantity(
        'Size of the volume of each server. Can be raised later if the storage class allows it, and lowered again until the volumes have grown.',
      ).default('10Gi'),
      storageClassName: immutable(
        z
          .string()
          .max(253)
          .default('')
          .describe('Storage class. Default: the default storage class of Kubernetes.'),
        'the volumes exist',
      ),
      onDelete: z
        .enum(['Retain', 'Delete'])
        .default('Retain')
        .describe('What happens to the volumes, and all tasks in them, when the BrokerCluster is deleted.'),
    },
    'Volume of each server.',
  ),
  tls: managedTls
    .optional()
    .describe(
      "Encrypts connections to and between the servers. When the certificate is renewed, the servers are replaced one at a time. Can't be added or removed later.",
    ),
  resources: resources(NATS_RESOURCES, 'Requests and limits of the NATS container.'),
  topology,
  podTemplate: passThrough(
    'Merged into the pod template of the NATS servers, by the rules of `spec.podTemplate`.',
  ).optional(),
});

const external = z.object({
  servers: z
    .array(z.string().min(1).max(512))
    .min(1)
    .max(32)
    .describe('NATS servers with JetStream, `host:port` each. One reachable server is enough.'),
  streamPrefix: immutable(
    z
      .string()
      .max(32)
      .regex(/^[\w-]*$/)
      .default('')
      .describe(
        'Prefix of all streams. Default: `<namespace>_<name>` of the cluster, shortened if necessary.',
      ),
    'another prefix would select another, empty log',
  ),
  credentials: secretKey('user.creds', 'User credentials, as `nsc` writes them.').optional(),
  nkey: secretKey('seed', 'Seed of an nkey.').optional(),
  token: secretKey('token', 'Token, if the servers need one.').optional(),
  userPassword: objectName(
    'Secret with the keys username and password (kubernetes.io/basic-auth).',
  ).optional(),
  tls: z
    .object({
      ca: secretKey('ca.crt', 'CAs that sign the certificates of the servers.').optional(),
      certificate: objectName(
        'Secret with the keys tls.crt and tls.key: the certificate of the brokers.',
      ).optional(),
      handshakeFirst: z
        .boolean()
        .optional()
        .describe(
          'Whether the servers expect the TLS handshake before they send INFO (`handshake_first` in their configuration).',
        ),
    })
    .optional()
    .describe('Encrypts the connection to NATS. Can be empty if the certificates are signed by a public CA.'),
});

const ONE_CREDENTIAL =
  '[has(self.credentials), has(self.nkey), has(self.token), has(self.userPassword)].filter(c, c).size() <= 1';

/** `spec.nats`: the servers that store the tasks, managed or external. */
export const nats = withRules(
  z
    .object({
      managed: withRules(
        z.object(managed.shape).optional().describe('NATS servers that the operator runs for this cluster.'),
        {
          rule: 'has(self.tls) == has(oldSelf.tls)',
          message:
            "can't be changed: servers with and without TLS can't form one cluster; create a new BrokerCluster",
          fieldPath: '.tls',
        },
      ),
      external: withRules(
        z
          .object(external.shape)
          .optional()
          .describe('Existing NATS servers. No other client may modify the streams of this cluster.'),
        {
          rule: ONE_CREDENTIAL,
          message: 'give at most one of credentials, nkey, token and userPassword',
        },
      ),
    })
    .default(() => ({ managed: managed.parse({}) }))
    .describe('Where tasks are stored: NATS with JetStream, managed by the operator or external.'),
  {
    rule: 'has(self.managed) != has(self.external)',
    message: 'choose one of nats.managed and nats.external',
  },
  {
    rule: 'has(self.managed) == has(oldSelf.managed)',
    message:
      "the log can't be moved to other servers by changing this; create a new BrokerCluster and move agents there",
  },
);
