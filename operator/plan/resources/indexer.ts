import { stringify } from 'yaml';
import { historySection } from '../../../src/config/sections/history.ts';
import type { BrokerCluster } from '../../api/brokercluster.ts';
import type { Context } from '../context.ts';
import { defaultPool, labels, nameOf, PORTS, selector } from '../context.ts';
import { configDocument, FILES, listenHost } from './broker-config.ts';
import { natsFiles } from './broker-set.ts';
import { child, configName } from './child.ts';
import type { Child } from './child.ts';
import { indexerNetworkPolicy } from './network-policy.ts';
import { CONTAINER_SECURITY, EVICTABLE_VOLUMES, evictableVolumes, fieldVariable, podBasics } from './pod.ts';
import { HELPER_RESOURCES, withDefaultMemory } from '../../api/spec/pods.ts';
import { indexerMonitoring } from './indexer-monitoring.ts';

/** The key in the ConfigMap. It differs from that of the brokers, which a patch for all ConfigMaps may replace. */
const CONFIG_FILE = 'indexer.yaml';
const DATA_DIR = '/var/lib/agenthub';
/** Room for the write-ahead log of a small index. */
const SPARE_BYTES = 256 * 2 ** 20;

/** The objects of a cluster's indexer, in the order in which they must be created. */
export function indexerObjects(context: Context): readonly Child[] {
  const config = indexerConfig(context);
  return [
    ...(context.cluster.spec.networkPolicy.enabled ? [indexerNetworkPolicy(context)] : []),
    config,
    indexerDeployment(context, config.metadata.name),
    ...indexerMonitoring(context),
  ];
}

/** The keys of `spec.config.history` that concern the operator; their defaults if the brokers must judge them. */
export function historyOf({ spec }: BrokerCluster): { readonly enabled: boolean; readonly maxBytes: number } {
  const { enabled, maxBytes } = spec.config['history'] ?? {};
  const schema = historySection();
  return schema.safeParse({ enabled, maxBytes }).data ?? schema.parse({});
}

/** Only the sections that the indexer uses, so that other changes of the spec don't restart it. */
function indexerConfig(context: Context): Child {
  const { cluster } = context;
  const { service, log, nats, history } = configDocument(context, defaultPool(cluster));
  const http = { host: listenHost(context), port: PORTS.http };
  const document = { service, log, nats, history, http };
  const name = configName(cluster, nameOf.indexer(cluster), document);
  return child(
    cluster,
    { apiVersion: 'v1', kind: 'ConfigMap', name, component: 'indexer' },
    { immutable: true, data: { [CONFIG_FILE]: stringify(document, { aliasDuplicateObjects: false }) } },
  );
}

/** The index is on an ephemeral volume: a new pod rebuilds it from NATS, on any node. */
function indexerDeployment(context: Context, configMap: string): Child {
  const { cluster } = context;
  const { spec } = cluster;
  const selected = selector(cluster, 'indexer');
  const nats = natsFiles(cluster);
  const identity = {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    name: nameOf.indexer(cluster),
    component: 'indexer',
  } as const;
  const container = {
    name: 'indexer',
    image: context.images.brokers[defaultPool(cluster).name],
    imagePullPolicy: spec.imagePullPolicy,
    args: ['indexer'],
    env: [
      { name: 'AGENTHUB_CONFIG', value: `${FILES.config}/${CONFIG_FILE}` },
      { name: 'AGENTHUB_DATA_DIR', value: DATA_DIR },
      fieldVariable('AGENTHUB_SERVICE_NAME', 'metadata.name'),
    ],
    ports: [{ name: 'http', containerPort: PORTS.http, protocol: 'TCP' }],
    startupProbe: { ...probe('/healthz', 2), failureThreshold: 60 },
    livenessProbe: { ...probe('/healthz', 10), failureThreshold: 6 },
    readinessProbe: probe('/readyz', 5),
    resources: withDefaultMemory(spec.indexer.resources, HELPER_RESOURCES),
    securityContext: CONTAINER_SECURITY,
    terminationMessagePolicy: 'FallbackToLogsOnError',
    volumeMounts: [
      { name: 'config', mountPath: FILES.config, readOnly: true },
      { name: 'index', mountPath: DATA_DIR },
      { name: 'tmp', mountPath: '/tmp' },
      ...(nats === undefined ? [] : [{ name: 'nats', mountPath: nats.mountPath, readOnly: true }]),
    ],
  };
  // Kubernetes evicts a pod that exceeds the limit, and the files of SQLite are larger than their content.
  const indexMiB = Math.ceil((2 * historyOf(cluster).maxBytes + SPARE_BYTES) / 2 ** 20);
  return child(cluster, identity, {
    spec: {
      replicas: 1,
      // Two indexers would share the queries, while the new one has not rebuilt its index yet.
      strategy: { type: 'Recreate' },
      revisionHistoryLimit: 3,
      selector: { matchLabels: selected },
      template: {
        metadata: { labels: labels(cluster, 'indexer'), ...evictionMetadata(context, container.image) },
        spec: {
          ...podBasics(context, { ...defaultPool(cluster).topology, spread: [] }, selected),
          serviceAccountName: nameOf.account(cluster),
          containers: [container],
          volumes: [
            { name: 'config', configMap: { name: configMap } },
            { name: 'index', emptyDir: { sizeLimit: `${indexMiB}Mi` } },
            { name: 'tmp', emptyDir: { sizeLimit: '64Mi' } },
            ...(nats === undefined ? [] : [nats.volume]),
          ],
        },
      },
    },
  });
}

interface DeploymentSpec {
  readonly template?: {
    readonly metadata?: { readonly annotations?: Readonly<Record<string, string>> };
    readonly spec?: { readonly containers?: readonly { readonly image?: string }[] };
  };
}

/** An indexer without the annotation gets it with its next image, because an operator upgrade must replace no pods. */
function evictionMetadata(context: Context, image: string | undefined): object {
  const name = nameOf.indexer(context.cluster);
  const live = context.existing?.find(
    ({ kind, metadata }) => kind === 'Deployment' && metadata.name === name,
  );
  const { metadata, spec } = (live?.spec as DeploymentSpec | undefined)?.template ?? {};
  const keepsImage = spec?.containers?.some((container) => container.image === image) === true;
  if (keepsImage && metadata?.annotations?.[EVICTABLE_VOLUMES] === undefined) return {};
  return { annotations: evictableVolumes(context, ['index', 'tmp']) };
}

function probe(path: string, periodSeconds: number): object {
  return { httpGet: { path, port: 'http' }, periodSeconds, timeoutSeconds: 5 };
}
