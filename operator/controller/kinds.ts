import { API_VERSION, KIND, PLURAL } from '../api/brokercluster.ts';
import type { BrokerClusterStatus } from '../api/status.ts';
import type { KubeObject } from '../api/object.ts';
import type { KubeType } from '../kube/kube.ts';
import type { PodObject } from '../plan/pod-view.ts';
import type { Taint } from '../plan/nodes.ts';
import type { ClaimObject } from '../plan/nats/claims.ts';

/** A BrokerCluster whose spec has not been validated yet. */
export type BrokerClusterObject = KubeObject<unknown, BrokerClusterStatus>;

/** A Secret. */
export interface SecretObject extends KubeObject {
  /** Base64. */
  readonly data?: Readonly<Record<string, string>>;
}

/** A Node, with the fields that the operator reads. */
export type NodeObject = KubeObject<
  { readonly unschedulable?: boolean; readonly taints?: readonly Taint[] },
  {
    readonly conditions?: readonly {
      readonly type: string;
      readonly status: string;
      readonly lastTransitionTime?: string;
    }[];
  }
>;

/** A HorizontalPodAutoscaler, with the fields that the operator reads. */
export type AutoscalerObject = KubeObject<{
  readonly scaleTargetRef?: { readonly apiVersion?: string; readonly kind?: string; readonly name?: string };
}>;

function type<T extends KubeObject = KubeObject>(
  apiVersion: string,
  kind: string,
  plural: string,
): KubeType<T> {
  return { apiVersion, kind, plural, namespaced: true };
}

export const BROKER_CLUSTER = type<BrokerClusterObject>(API_VERSION, KIND, PLURAL);
export const POD = type<PodObject>('v1', 'Pod', 'pods');
export const SECRET = type<SecretObject>('v1', 'Secret', 'secrets');
export const CLAIM = type<ClaimObject>('v1', 'PersistentVolumeClaim', 'persistentvolumeclaims');
export const NODE: KubeType<NodeObject> = {
  apiVersion: 'v1',
  kind: 'Node',
  plural: 'nodes',
  namespaced: false,
};
export const AUTOSCALER = type<AutoscalerObject>(
  'autoscaling/v2',
  'HorizontalPodAutoscaler',
  'horizontalpodautoscalers',
);

/** Built-in kinds of child objects. */
export const CHILDREN: readonly KubeType[] = [
  type('apps/v1', 'StatefulSet', 'statefulsets'),
  type('v1', 'Service', 'services'),
  type('v1', 'ConfigMap', 'configmaps'),
  type('v1', 'ServiceAccount', 'serviceaccounts'),
  type('policy/v1', 'PodDisruptionBudget', 'poddisruptionbudgets'),
  type('networking.k8s.io/v1', 'NetworkPolicy', 'networkpolicies'),
];

/** A kind of cert-manager. */
export const CERTIFICATE = type('cert-manager.io/v1', 'Certificate', 'certificates');
/** Kinds of the Prometheus Operator. */
export const SERVICE_MONITOR = type('monitoring.coreos.com/v1', 'ServiceMonitor', 'servicemonitors');
export const PROMETHEUS_RULE = type('monitoring.coreos.com/v1', 'PrometheusRule', 'prometheusrules');
/** The kind of the indexer. */
export const DEPLOYMENT = type('apps/v1', 'Deployment', 'deployments');
/** Kinds for `spec.expose`. */
export const INGRESS = type('networking.k8s.io/v1', 'Ingress', 'ingresses');
const HTTP_ROUTE = type('gateway.networking.k8s.io/v1', 'HTTPRoute', 'httproutes');
const GRPC_ROUTE = type('gateway.networking.k8s.io/v1', 'GRPCRoute', 'grpcroutes');
/** Kinds for `spec.backup` and `spec.restore`. */
const CRON_JOB = type('batch/v1', 'CronJob', 'cronjobs');
export const JOB = type('batch/v1', 'Job', 'jobs');
/** Kinds that may be missing in roles that an administrator has made. */
export const POSSIBLY_FORBIDDEN: readonly KubeType[] = [
  DEPLOYMENT,
  INGRESS,
  HTTP_ROUTE,
  GRPC_ROUTE,
  CRON_JOB,
  JOB,
];
/** Kinds of child objects that may become available later than the operator, or never. */
export const OPTIONAL: readonly KubeType[] = [
  SERVICE_MONITOR,
  PROMETHEUS_RULE,
  CERTIFICATE,
  ...POSSIBLY_FORBIDDEN,
];
