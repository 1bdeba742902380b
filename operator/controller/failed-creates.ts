import type { KubeObject } from '../api/object.ts';
import type { Kube, KubeType } from '../kube/kube.ts';
import type { PodObject } from '../plan/pod-view.ts';
import type { StatefulSetObject } from '../plan/pools/pool.ts';
import type { Blocker } from '../plan/status/conditions.ts';

/** An Event written by Kubernetes itself, with the fields that the operator reads. */
interface Event extends KubeObject {
  readonly reason?: string;
  readonly message?: string;
  readonly lastTimestamp?: string | null;
}

const EVENT: KubeType<Event> = { apiVersion: 'v1', kind: 'Event', plural: 'events', namespaced: true };

/**
 * Finds out why Kubernetes does not create the missing pods of StatefulSets. Rejections, such as by a quota, Pod
 * Security or a webhook, are reported only in Events.
 */
export async function findFailedCreates(
  kube: Kube,
  sets: readonly StatefulSetObject[],
  pods: readonly PodObject[],
  signal: AbortSignal,
): Promise<readonly Blocker[]> {
  const existing = new Set(pods.map(({ metadata }) => metadata.name));
  const found: Blocker[] = [];
  for (const { metadata, spec } of sets) {
    const { name, namespace } = metadata;
    const missing = Array.from({ length: spec?.replicas ?? 0 }, (_, ordinal) => `${name}-${ordinal}`).filter(
      (pod) => !existing.has(pod),
    );
    if (missing.length === 0) continue;
    const fieldSelector = `involvedObject.kind=StatefulSet,involvedObject.name=${name}`;
    // Without permission to list Events, the reason stays unknown.
    const { items } = await kube
      .list(EVENT, { ...(namespace === undefined ? {} : { namespace }), fieldSelector, signal })
      .catch(() => ({ items: [] }));
    const refusal = missing.map((pod) => refusalOf(pod, items)).find((cause) => cause !== undefined);
    if (refusal === undefined) continue;
    const message = `Kubernetes can't create pods of ${name}: ${refusal}; fix that, or change the spec`;
    found.push({ reason: 'PodsRefused', message });
  }
  return found;
}

/** The cause in the latest Event about a pod, if that is a `FailedCreate`. */
function refusalOf(pod: string, events: readonly Event[]): string | undefined {
  const time = ({ lastTimestamp }: Event): number => Date.parse(lastTimestamp ?? '') || 0;
  const last = events
    .filter(({ message }) => message?.includes(`Pod ${pod} in `))
    .toSorted((a, b) => time(a) - time(b))
    .at(-1);
  return last?.reason === 'FailedCreate' ? last.message?.replace(/^.*? failed error: /, '') : undefined;
}
