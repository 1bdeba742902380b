import { podPatches } from '../context.ts';
import type { Context } from '../context.ts';
import { fingerprint } from './hash.ts';

/** The annotation that `kubectl rollout restart` sets in a pod template. */
const RESTARTED_AT = 'kubectl.kubernetes.io/restartedAt';
/**
 * On StatefulSets: `<fingerprint>=<revision>` if the pods with that fingerprint were created with another revision, and
 * otherwise `none`.
 */
const ALIAS = 'agenthub.io/revision-alias';

/** The revision of a StatefulSet's pods. */
export interface Revision {
  readonly id: string;
  /** Annotations that the StatefulSet must have, so that later plans compute the same id. */
  readonly annotations: Readonly<Record<string, string>>;
}

interface SetSpec {
  readonly template?: { readonly metadata?: { readonly annotations?: Readonly<Record<string, string>> } };
}

/** A fingerprint of `settings`, of the patches of the pods, and of the last `kubectl rollout restart` of the set. */
export function revisionOf({ cluster, existing = [] }: Context, set: string, settings: object): Revision {
  const live = existing.find(({ kind, metadata }) => kind === 'StatefulSet' && metadata.name === set);
  const ofPods = (live?.spec as SetSpec | undefined)?.template?.metadata?.annotations ?? {};
  const effective = podPatches(cluster, set).flatMap((each) => {
    if (each.kind !== 'StatefulSet') return [each];
    const template = (each.patch['spec'] as SetSpec | undefined)?.template;
    return template === undefined ? [] : [{ ...each, patch: { spec: { template } } }];
  });
  const current = fingerprint({ ...settings, patches: effective, restartedAt: ofPods[RESTARTED_AT] });
  const alias = live?.metadata.annotations?.[ALIAS] ?? 'none';
  const [from, to = current] = alias.split('=');
  // Removing an ignored setting gives the revision that the alias has taken.
  const unaliased = alias.endsWith(`=${current}`) ? fingerprint(current) : current;
  return { id: from === current ? to : unaliased, annotations: { [ALIAS]: alias } };
}
