import { ACCEPTED_UNTIL_ENV, UNACCEPTED_LOSS_ENV } from '../../../src/wire/documents/store-record.ts';
import type { BackupAccess } from '../../api/spec/backup.ts';
import { HELPER_RESOURCES, withDefaultMemory } from '../../api/spec/pods.ts';
import type { Context } from '../context.ts';
import { defaultPool, host, INTERNAL_KEYS, labels, nameOf, PORTS, selector } from '../context.ts';
import {
  CONTAINER_SECURITY,
  EVICTABLE_VOLUMES,
  podBasics,
  secretVariable,
  secretVolume,
} from '../resources/pod.ts';
import { strategicMerge } from '../resources/strategic-merge.ts';
import { locationParts } from './location.ts';
import { isSuspendedByLoss } from './loss.ts';

/** The container that takes or restores a backup. */
export const BACKUP_CONTAINER = 'backup';

/** The spec of a Job whose template is a {@link backupPod}. */
export interface BackupJobSpec {
  readonly template: { readonly metadata?: { readonly annotations?: Readonly<Record<string, string>> } };
  readonly [field: string]: unknown;
}

const MOUNTS = { ca: '/etc/agenthub/ca', client: '/etc/agenthub/client' } as const;
const SAFE_TO_EVICT = 'cluster-autoscaler.kubernetes.io/safe-to-evict';
const DO_NOT_DISRUPT = 'karpenter.sh/do-not-disrupt';
/** A mesh proxy in an ordinary container never exits, so the Job would never complete. */
const NATIVE_SIDECARS = {
  'sidecar.istio.io/nativeSidecar': 'true',
  'config.alpha.linkerd.io/proxy-enable-native-sidecar': 'true',
} as const;

/**
 * The template of a pod that runs `agenthub backup` or `agenthub restore` with these arguments.
 *
 * @param service the Service through which the pod calls the brokers
 */
export function backupPod(
  context: Context,
  backup: BackupAccess,
  args: readonly string[],
  service: 'clients' | 'brokers' = 'clients',
): BackupJobSpec['template'] {
  const { cluster, images } = context;
  const pool = defaultPool(cluster);
  const certificates = certificateFiles(context, backup);
  const location = locationParts(backup, args[0] === 'restore');
  const container = {
    name: BACKUP_CONTAINER,
    image: images.brokers[pool.name],
    imagePullPolicy: cluster.spec.imagePullPolicy,
    args: [...args, ...(backup.s3?.virtualHosts ? ['--s3-virtual-hosts'] : [])],
    env: [
      ...addressVariables(context, service),
      secretVariable('AGENTHUB_CLIENT_TOKEN', nameOf.internalSecret(cluster), INTERNAL_KEYS.adminToken),
      ...certificates.flatMap(({ env }) => env),
      ...location.env,
      ...(args[0] === 'backup' ? lossVariables(context) : []),
    ],
    resources: withDefaultMemory(backup.resources ?? HELPER_RESOURCES, HELPER_RESOURCES),
    securityContext: CONTAINER_SECURITY,
    terminationMessagePolicy: 'FallbackToLogsOnError',
    volumeMounts: [
      ...location.mounts,
      { name: 'tmp', mountPath: '/tmp' },
      ...certificates.map(({ volume, mountPath }) => ({ name: volume.name, mountPath, readOnly: true })),
    ],
  };
  const template = {
    metadata: { labels: labels(cluster, 'backup'), annotations: NATIVE_SIDECARS },
    spec: {
      ...podBasics(context, { ...pool.topology, spread: [] }, selector(cluster, 'backup')),
      serviceAccountName: backup.serviceAccountName ?? nameOf.account(cluster),
      restartPolicy: 'Never',
      containers: [container],
      volumes: [
        ...location.volumes,
        { name: 'tmp', emptyDir: { sizeLimit: '64Mi' } },
        ...certificates.map(({ volume }) => volume),
      ],
    },
  };
  return strategicMerge(template, backup.podTemplate ?? {});
}

/**
 * Makes the Cluster Autoscaler and Karpenter keep the nodes of a Job's pods, unless the user has decided on their
 * eviction. The `emptyDir` does not keep them on GKE and AKS.
 */
export function withoutEviction({ cluster }: Context, job: BackupJobSpec): BackupJobSpec {
  const own = job.template.metadata?.annotations ?? {};
  const given = { ...cluster.spec.inheritedMetadata?.annotations, ...own };
  const isEvictable = SAFE_TO_EVICT in given ? given[SAFE_TO_EVICT] !== 'false' : EVICTABLE_VOLUMES in own;
  if (isEvictable) return job;
  const defaults = Object.entries({ [SAFE_TO_EVICT]: 'false', [DO_NOT_DISRUPT]: 'true' });
  const annotations = Object.fromEntries(defaults.filter(([key]) => !(key in given)));
  return strategicMerge(job, { template: { metadata: { annotations } } });
}

/** New brokers may not know of a loss, and others still report one that only the annotation has accepted. */
function lossVariables({ cluster }: Context): readonly object[] {
  const { loss, lastReportTime: value } = cluster.status.store ?? {};
  if (loss && isSuspendedByLoss(cluster)) return [{ name: UNACCEPTED_LOSS_ENV, value: loss.id }];
  return loss?.accepted && value !== undefined ? [{ name: ACCEPTED_UNTIL_ENV, value }] : [];
}

function addressVariables({ cluster }: Context, service: 'clients' | 'brokers'): readonly object[] {
  const isHeadless = service === 'brokers';
  return [
    { name: 'AGENTHUB_CLIENT_HOST', value: host(cluster, nameOf[service](cluster)) },
    { name: 'AGENTHUB_CLIENT_PORT', value: String(isHeadless ? PORTS.grpc : cluster.spec.service.port) },
    ...(isHeadless && cluster.spec.tls !== undefined
      ? [{ name: 'AGENTHUB_CLIENT_SERVER_NAME', value: host(cluster, nameOf.clients(cluster)) }]
      : []),
  ];
}

/** The files for TLS, without the brokers' private key, and the variables that name them. */
function certificateFiles({ cluster, hasCa }: Context, { clientCertificate }: BackupAccess) {
  if (cluster.spec.tls === undefined) return [];
  const ca = {
    // Without a CA in its Secret, the certificate itself is trusted.
    volume: secretVolume('ca', nameOf.certificate(cluster), [
      [hasCa === true ? 'ca.crt' : 'tls.crt', 'ca.crt'],
    ]),
    mountPath: MOUNTS.ca,
    env: [
      { name: 'AGENTHUB_CLIENT_TLS', value: 'true' },
      {
        name: hasCa === true ? 'NODE_EXTRA_CA_CERTS' : 'AGENTHUB_CLIENT_CA_FILE',
        value: `${MOUNTS.ca}/ca.crt`,
      },
    ],
  };
  if (clientCertificate === undefined) return [ca];
  const client = {
    volume: secretVolume('client', clientCertificate),
    mountPath: MOUNTS.client,
    env: [
      { name: 'AGENTHUB_CLIENT_CERT_FILE', value: `${MOUNTS.client}/tls.crt` },
      { name: 'AGENTHUB_CLIENT_KEY_FILE', value: `${MOUNTS.client}/tls.key` },
    ],
  };
  return [ca, client];
}
