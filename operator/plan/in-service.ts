import type { KubeObject } from '../api/object.ts';
import { LABEL } from './context.ts';
import type { StatefulSetObject } from './pools/pool.ts';
import type { MetadataPatch } from './resources/inherited-metadata.ts';
import type { Snapshot } from './snapshot.ts';

/** Sets the label {@link LABEL.inService} of the brokers' pods, so that a cut-off broker leaves the Services. */
export function inServicePatches({ pods, dependents = [] }: Snapshot): readonly MetadataPatch[] {
  const views = new Map(Object.values(pods).flatMap((all) => all.map((pod) => [pod.uid, pod])));
  return dependents.flatMap((object) => {
    const pod = views.get(object.metadata.uid ?? '');
    const value = String(pod?.isCutOff !== true);
    if (pod === undefined || pod.deleting || object.metadata.labels?.[LABEL.inService] === value) return [];
    return [{ object, metadata: { labels: { [LABEL.inService]: value } } }];
  });
}

/** Whether all present and future brokers have the label. Those that lack it get it first. */
export function areBrokersLabelled({ children, dependents = [] }: Snapshot): boolean {
  const isBroker = ({ metadata }: KubeObject): boolean => metadata.labels?.[LABEL.component] === 'broker';
  const pods = dependents.filter((object) => object.kind === 'Pod' && isBroker(object));
  const sets = children.filter((object) => object.kind === 'StatefulSet' && isBroker(object));
  const templates = (sets as StatefulSetObject[]).map(({ spec }) => spec?.template);
  return [...pods, ...templates].every((each) => each?.metadata?.labels?.[LABEL.inService] !== undefined);
}
