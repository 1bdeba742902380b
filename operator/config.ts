import { z } from 'zod';
import { HubError } from '../src/std/errors.ts';
import type { ImageDefaults } from './plan/image-defaults.ts';

const flag = z.enum(['true', 'false']).transform((text) => text === 'true');

const schema = z.object({
  /** Watch only BrokerClusters in this namespace; unset: in all. */
  AGENTHUB_OPERATOR_NAMESPACE: z.string().min(1).optional(),
  /** The Lease that decides which of several operators is active. */
  AGENTHUB_OPERATOR_LEASE_NAMESPACE: z.string().min(1).default('default'),
  AGENTHUB_OPERATOR_LEASE_NAME: z.string().min(1).default('agenthub-operator'),
  /** The image of brokers, unless their cluster names one. */
  AGENTHUB_OPERATOR_BROKER_IMAGE: z.string().min(1).default('agenthub:0.9.0'),
  /** The image of NATS servers, unless their cluster names one. */
  AGENTHUB_OPERATOR_NATS_IMAGE: z.string().min(1).default('docker.io/library/nats:2.15-alpine'),
  /** Comma-separated names of the pull Secrets of clusters that name none. */
  AGENTHUB_OPERATOR_PULL_SECRETS: z.string().optional(),
  AGENTHUB_OPERATOR_LOG_LEVEL: z.enum(['debug', 'info', 'warn', 'error']).default('info'),
  /** Port of `/healthz`, `/readyz` and `/metrics`; 0: any free one. */
  AGENTHUB_OPERATOR_HTTP_PORT: z.coerce.number().int().min(0).max(65_535).default(8081),
  /** Default: every address. */
  AGENTHUB_OPERATOR_HTTP_HOST: z.string().min(1).default(''),
  /** Maximum number of concurrent reconciliations. */
  AGENTHUB_OPERATOR_WORKERS: z.coerce.number().int().min(1).max(64).default(32),
  /** Whether nodes may be read, to force-delete pods on lost nodes. */
  AGENTHUB_OPERATOR_WATCH_NODES: flag.default(true),
  /** Whether to update the CustomResourceDefinition of BrokerCluster at startup. */
  AGENTHUB_OPERATOR_MANAGE_DEFINITION: flag.default(false),
  /** Whether pods omit their user and group IDs, which OpenShift assigns. */
  AGENTHUB_OPERATOR_OPENSHIFT: flag.default(false),
  /** The address of the API server, which Kubernetes sets in every pod. */
  KUBERNETES_SERVICE_HOST: z.string().default(''),
  /** Name of the pod that the operator runs in. */
  POD_NAME: z.string().min(1).default('agenthub-operator'),
});

/** The configuration of the operator. */
export interface OperatorConfig {
  readonly namespace: string | undefined;
  readonly lease: { readonly namespace: string; readonly name: string };
  readonly images: ImageDefaults;
  readonly logLevel: string;
  readonly http: { readonly host: string; readonly port: number };
  readonly workers: number;
  readonly nodes: boolean;
  readonly manageDefinition: boolean;
  /** Whether pods have IPv6 addresses, possibly without IPv4. */
  readonly ipv6: boolean;
  readonly openshift: boolean;
  readonly podName: string;
}

/**
 * Reads the configuration from the environment. Empty variables count as unset.
 *
 * @throws HubError `invalid`, with the names of the variables.
 */
export function loadOperatorConfig(env: Readonly<Record<string, string | undefined>>): OperatorConfig {
  const given = Object.fromEntries(
    Object.entries(env).filter(([, value]) => value !== undefined && value !== ''),
  );
  const result = schema.safeParse(given);
  if (!result.success) {
    const problems = result.error.issues.map(({ path, message }) => `${path.join('.')}: ${message}`);
    throw new HubError('invalid', problems.join('\n'), {
      field: String(result.error.issues[0]?.path[0] ?? ''),
    });
  }
  const { data } = result;
  return {
    namespace: data.AGENTHUB_OPERATOR_NAMESPACE,
    lease: { namespace: data.AGENTHUB_OPERATOR_LEASE_NAMESPACE, name: data.AGENTHUB_OPERATOR_LEASE_NAME },
    images: {
      broker: data.AGENTHUB_OPERATOR_BROKER_IMAGE,
      nats: data.AGENTHUB_OPERATOR_NATS_IMAGE,
      pullSecrets: data.AGENTHUB_OPERATOR_PULL_SECRETS?.split(','),
    },
    logLevel: data.AGENTHUB_OPERATOR_LOG_LEVEL,
    http: { host: data.AGENTHUB_OPERATOR_HTTP_HOST, port: data.AGENTHUB_OPERATOR_HTTP_PORT },
    workers: data.AGENTHUB_OPERATOR_WORKERS,
    nodes: data.AGENTHUB_OPERATOR_WATCH_NODES,
    manageDefinition: data.AGENTHUB_OPERATOR_MANAGE_DEFINITION,
    ipv6: data.KUBERNETES_SERVICE_HOST.includes(':'),
    openshift: data.AGENTHUB_OPERATOR_OPENSHIFT,
    podName: data.POD_NAME,
  };
}
