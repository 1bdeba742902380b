import type { PoolSpec } from '../../api/spec.ts';
import { USER_ID } from '../context.ts';
import type { Context } from '../context.ts';
import { strategicMerge } from './strategic-merge.ts';
import { pullSecretsOf } from '../pull-secrets.ts';

/** The security context of a pod, as required by the restricted Pod Security Standard. */
const POD_SECURITY = {
  runAsNonRoot: true,
  fsGroupChangePolicy: 'OnRootMismatch',
  seccompProfile: { type: 'RuntimeDefault' },
} as const;

const FIXED_IDS = { runAsUser: USER_ID, runAsGroup: USER_ID, fsGroup: USER_ID } as const;

/** The security context of a container, as required by the same standard, with a read-only root file system. */
export const CONTAINER_SECURITY = {
  allowPrivilegeEscalation: false,
  readOnlyRootFilesystem: true,
  capabilities: { drop: ['ALL'] },
} as const;

/** The Cluster Autoscaler keeps the node of a pod with an `emptyDir` on disk, unless this annotation lists the volume. */
export const EVICTABLE_VOLUMES = 'cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes';

/** The annotations of a pod that can do without the content of these volumes. An inherited list takes precedence. */
export function evictableVolumes({ cluster }: Context, names: readonly string[]): Record<string, string> {
  const inherited = cluster.spec.inheritedMetadata?.annotations ?? {};
  return EVICTABLE_VOLUMES in inherited ? {} : { [EVICTABLE_VOLUMES]: names.join() };
}

/** The parts of a pod spec that brokers and NATS servers share. */
export function podBasics(
  context: Context,
  topology: PoolSpec['topology'],
  matchLabels: Readonly<Record<string, string>>,
): Readonly<Record<string, unknown>> {
  const pullSecrets = pullSecretsOf(context);
  return {
    automountServiceAccountToken: false,
    enableServiceLinks: false,
    securityContext: context.openshift === true ? POD_SECURITY : { ...POD_SECURITY, ...FIXED_IDS },
    ...(pullSecrets.length > 0 ? { imagePullSecrets: pullSecrets.map((name) => ({ name })) } : {}),
    ...(topology.spread.length > 0 && topology.strict
      ? {
          topologySpreadConstraints: topology.spread.map((topologyKey) => ({
            topologyKey,
            maxSkew: 1,
            whenUnsatisfiable: 'DoNotSchedule',
            labelSelector: { matchLabels },
          })),
        }
      : {}),
    ...(Object.keys(topology.nodeSelector).length > 0 ? { nodeSelector: topology.nodeSelector } : {}),
    ...(topology.tolerations.length > 0 ? { tolerations: topology.tolerations } : {}),
    ...affinity(topology, matchLabels),
    ...(topology.priorityClassName === undefined ? {} : { priorityClassName: topology.priorityClassName }),
  };
}

/**
 * The affinity in the spec, plus a preferred anti-affinity among pods of the same kind. Topology spread constraints
 * with `ScheduleAnyway` would have no effect on nodes that lack one of the labels, and many nodes have no zone.
 */
function affinity(
  { spread, strict, affinity = {} }: PoolSpec['topology'],
  matchLabels: Readonly<Record<string, string>>,
): object {
  const antiAffinity = spread.map((topologyKey) => ({
    weight: 100,
    podAffinityTerm: { topologyKey, labelSelector: { matchLabels } },
  }));
  const merged =
    strict || antiAffinity.length === 0
      ? affinity
      : strategicMerge(
          { podAntiAffinity: { preferredDuringSchedulingIgnoredDuringExecution: antiAffinity } },
          affinity,
        );
  return Object.keys(merged).length === 0 ? {} : { affinity: merged };
}

/** An environment variable with a field of the pod. */
export function fieldVariable(name: string, fieldPath: string): object {
  return { name, valueFrom: { fieldRef: { apiVersion: 'v1', fieldPath } } };
}

/** An environment variable with a value from a Secret. */
export function secretVariable(name: string, secretName: string, key: string): object {
  return { name, valueFrom: { secretKeyRef: { name: secretName, key } } };
}

/** A volume with all files of a Secret, or some of them. */
export function secretVolume(
  name: string,
  secretName: string,
  items?: readonly [key: string, path: string][],
) {
  return {
    name,
    secret: {
      secretName,
      defaultMode: 0o440,
      ...(items === undefined ? {} : { items: items.map(([key, path]) => ({ key, path })) }),
    },
  };
}
