import {
  IMAGE,
  labels,
  nameOf,
  NATS_PORTS,
  RESTART,
  REVISION,
  ROUTE_KEY,
  SPARE_NODES,
  selector,
  ORIGINAL_IMAGE,
} from '../context.ts';
import type { Context } from '../context.ts';
import { hasRoutes } from '../nats/routes.ts';
import { NATS_VOLUME } from '../nats/volumes.ts';
import { strategicMerge } from './strategic-merge.ts';
import { parseQuantity } from '../quantity.ts';
import { child } from './child.ts';
import type { Child } from './child.ts';
import {
  LAME_DUCK_SECONDS,
  natsConfig,
  requiredConfigText,
  routeVariables,
  NATS_DATA,
  NATS_PID,
  NATS_TLS,
} from './nats-config.ts';
import { CONTAINER_SECURITY, fieldVariable, podBasics } from './pod.ts';
import { revisionOf } from './revision.ts';
import type { Revision } from './revision.ts';
import { NATS_RESOURCES, withDefaultMemory } from '../../api/spec/pods.ts';

type Managed = NonNullable<Context['cluster']['spec']['nats']['managed']>;

/** GOMEMLIMIT as a fraction of the memory limit. Go collects garbage more often as it approaches that value. */
const GO_MEMORY_SHARE = 0.9;
/** The time for a server to stop after its lame duck mode, in seconds. */
const SPARE_SECONDS = 30;

/**
 * Enters lame duck mode, which moves leaders and clients to other servers within half a minute. `/proc/1/exe` is the
 * server binary, whatever its path in the image.
 */
const LAME_DUCK_HOOK = { exec: { command: ['/proc/1/exe', '--signal', `ldm=${NATS_PID}`] } };
/** How long a standalone server delays its shutdown, so that brokers deleted with it can stop cleanly, in seconds. */
const STANDALONE_DELAY_SECONDS = 10;

/** The managed NATS servers. They start in parallel, as each waits for the others, and are replaced by the operator. */
export function natsSet(context: Context, managed: Managed): Child {
  const { cluster } = context;
  const { size, storageClassName, onDelete } = managed.volume;
  const selected = selector(cluster, 'nats');
  const revision = natsRevision(context, managed);
  const routeKey = context.routeKeys?.[0];
  const template = {
    metadata: {
      labels: labels(cluster, 'nats'),
      annotations: {
        [REVISION]: revision.id,
        ...(context.spareNodes === undefined ? {} : { [SPARE_NODES]: context.spareNodes }),
        ...(routeKey === undefined ? {} : { [ROUTE_KEY]: routeKey }),
        'kubectl.kubernetes.io/default-container': 'nats',
      },
    },
    spec: {
      ...podBasics(context, managed.topology, selected),
      serviceAccountName: nameOf.account(cluster),
      terminationGracePeriodSeconds: LAME_DUCK_SECONDS + SPARE_SECONDS,
      containers: [container(context, managed)],
      volumes: [
        { name: 'config', configMap: { name: natsConfig(context).metadata.name } },
        { name: 'pid', emptyDir: { medium: 'Memory', sizeLimit: '1Mi' } },
        ...(managed.tls === undefined
          ? []
          : [{ name: 'tls', secret: { secretName: managed.tls.secretName, defaultMode: 0o440 } }]),
      ],
    },
  };
  const identity = {
    apiVersion: 'apps/v1',
    kind: 'StatefulSet',
    name: nameOf.nats(cluster),
    component: 'nats',
    annotations: {
      ...revision.annotations,
      [IMAGE]: context.images.nats,
      [ORIGINAL_IMAGE]: context.originalImages.nats,
    },
  } as const;
  return child(cluster, identity, {
    spec: {
      replicas: managed.servers,
      serviceName: nameOf.natsPeers(cluster),
      podManagementPolicy: 'Parallel',
      updateStrategy: { type: 'OnDelete' },
      revisionHistoryLimit: 3,
      persistentVolumeClaimRetentionPolicy: { whenDeleted: onDelete, whenScaled: 'Retain' },
      selector: { matchLabels: selected },
      template: strategicMerge(template, managed.podTemplate ?? {}),
      volumeClaimTemplates: [
        {
          apiVersion: 'v1',
          kind: 'PersistentVolumeClaim',
          metadata: { name: NATS_VOLUME, labels: selected },
          spec: {
            accessModes: ['ReadWriteOnce'],
            resources: { requests: { storage: context.natsClaimSize ?? size } },
            ...(storageClassName === '' ? {} : { storageClassName }),
          },
        },
      ],
    },
  });
}

/** A fingerprint of everything that affects the servers' pods. */
export function natsRevision(context: Context, managed: Managed): Revision {
  const { cluster, images } = context;
  const { resources, topology, podTemplate } = managed;
  return revisionOf(context, nameOf.nats(cluster), {
    image: images.nats,
    config: requiredConfigText(context),
    routes: hasRoutes(cluster) ? context.routeKeys : undefined,
    certificate: context.natsCertificate,
    servers: { resources, topology, podTemplate },
    pull: [cluster.spec.imagePullPolicy, cluster.spec.imagePullSecrets],
    restart: cluster.metadata.annotations[RESTART],
  });
}

function container(context: Context, managed: Managed): object {
  const { cluster, images } = context;
  const { servers, tls } = managed;
  const resources = withDefaultMemory(managed.resources, NATS_RESOURCES);
  const health = (query: string): object => ({ path: `/healthz${query}`, port: 'monitor' });
  const memory = parseQuantity(resources.limits?.['memory'] ?? '');
  return {
    name: 'nats',
    image: images.nats,
    imagePullPolicy: cluster.spec.imagePullPolicy,
    args: ['--config', '/etc/nats/nats.conf'],
    env: [
      fieldVariable('POD_NAME', 'metadata.name'),
      ...(memory === undefined
        ? []
        : [{ name: 'GOMEMLIMIT', value: `${Math.floor(memory * GO_MEMORY_SHARE)}` }]),
      ...routeVariables(context),
    ],
    ports: [
      { name: 'client', containerPort: NATS_PORTS.client, protocol: 'TCP' },
      { name: 'cluster', containerPort: NATS_PORTS.cluster, protocol: 'TCP' },
      { name: 'monitor', containerPort: NATS_PORTS.monitor, protocol: 'TCP' },
    ],
    // Succeeds when all streams have caught up, so that the next server is replaced only when this one is in sync.
    startupProbe: { httpGet: health(''), periodSeconds: 1, timeoutSeconds: 5, failureThreshold: 900 },
    livenessProbe: {
      httpGet: health('?js-enabled-only=true'),
      periodSeconds: 10,
      timeoutSeconds: 5,
      failureThreshold: 6,
    },
    readinessProbe: {
      // A server of a cluster is ready only while it follows a leader.
      httpGet: health(servers > 1 ? '?js-meta-only=true' : '?js-server-only=true'),
      periodSeconds: 5,
      timeoutSeconds: 5,
      failureThreshold: 3,
    },
    lifecycle: { preStop: servers === 1 ? { sleep: { seconds: STANDALONE_DELAY_SECONDS } } : LAME_DUCK_HOOK },
    resources,
    securityContext: CONTAINER_SECURITY,
    terminationMessagePolicy: 'FallbackToLogsOnError',
    volumeMounts: [
      { name: 'config', mountPath: '/etc/nats', readOnly: true },
      { name: NATS_VOLUME, mountPath: NATS_DATA },
      { name: 'pid', mountPath: '/var/run/nats' },
      ...(tls === undefined ? [] : [{ name: 'tls', mountPath: NATS_TLS, readOnly: true }]),
    ],
  };
}
