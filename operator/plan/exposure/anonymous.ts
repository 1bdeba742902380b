import { parse } from 'yaml';
import type { KubeObject } from '../../api/object.ts';
import { ANONYMOUS_SERVICE } from '../../api/spec/access.ts';
import { formatList } from '../format.ts';
import { CONFIG_FILE } from '../resources/broker-config.ts';
import type { Child } from '../resources/child.ts';
import { find } from '../snapshot.ts';
import type { Snapshot } from '../snapshot.ts';
import type { Blocker } from '../status/input.ts';

interface ServiceSpec {
  readonly type?: unknown;
  readonly externalIPs?: readonly unknown[];
  readonly ports?: unknown;
}

/** The fields that open a Service to the outside, or that the API server refuses for the type `ClusterIP`. */
const PUBLIC_FIELDS = /^(external|loadBalancer|allocateLoadBalancer|healthCheckNodePort|nodePort)/;

/**
 * Keeps the Services private while brokers admit everyone, unless the spec confirms that. It sees the objects after their
 * patches, which the rules of the CRD can't read.
 */
export function withPrivateServices(
  snapshot: Snapshot,
  objects: readonly Child[],
): { readonly objects: readonly Child[]; readonly blockers: readonly Blocker[] } {
  const { auth, service } = snapshot.cluster.spec;
  const opened = service.allowAnonymous === true ? [] : objects.filter(isPublic);
  // While authentication is turned on, a load balancer that exists must not lose its address.
  const refused = opened.filter(
    ({ metadata }) =>
      auth.anonymous ||
      (!isPublic(find(snapshot.children, 'Service', metadata.name)) && hasAnonymousBroker(snapshot)),
  );
  const names = formatList(refused.map(({ metadata }) => metadata.name));
  const message = `the operator keeps the Service ${names} inside Kubernetes: ${ANONYMOUS_SERVICE}`;
  return {
    objects: objects.map((object) => (refused.includes(object) ? asPrivate(object) : object)),
    blockers: auth.anonymous && refused.length > 0 ? [{ reason: 'AnonymousServiceRefused', message }] : [],
  };
}

/** Whether `spec.expose` must wait, because the update that turns authentication on is not finished. */
export function awaitsAuthentication(snapshot: Snapshot): boolean {
  const { auth, expose } = snapshot.cluster.spec;
  return expose?.allowAnonymous === false && !auth.anonymous && hasAnonymousBroker(snapshot);
}

function hasAnonymousBroker({ pods, children }: Snapshot): boolean {
  const mounted = new Set(
    Object.values(pods).flatMap((pool) => pool.flatMap(({ configMaps }) => configMaps)),
  );
  return [...mounted].some((name) => {
    const { data } = (find(children, 'ConfigMap', name) ?? {}) as { data?: Readonly<Record<string, string>> };
    const config = parse(data?.[CONFIG_FILE] ?? '', { logLevel: 'silent' }) as { insecure?: unknown } | null;
    return config?.insecure === true;
  });
}

function isPublic(object: KubeObject | undefined): boolean {
  if (object?.kind !== 'Service') return false;
  const { type, externalIPs } = (object.spec ?? {}) as ServiceSpec;
  return type === 'LoadBalancer' || type === 'NodePort' || (externalIPs?.length ?? 0) > 0;
}

function asPrivate(service: Child): Child {
  const { ports, ...rest } = service.spec as ServiceSpec;
  const privateFields = (fields: object): object =>
    Object.fromEntries(Object.entries(fields).filter(([field]) => !PUBLIC_FIELDS.test(field)));
  const privatePorts = Array.isArray(ports)
    ? ports.map((port: object | null) => privateFields(port ?? {}))
    : ports;
  return { ...service, spec: { ...privateFields(rest), type: 'ClusterIP', ports: privatePorts } };
}
