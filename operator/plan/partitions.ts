import { formatList } from './format.ts';
import type { PodView } from './pod-view.ts';
import { isFailing } from './pools/drain.ts';
import type { Snapshot } from './snapshot.ts';

/** The reason if a ready broker can't use NATS, or is lost by the others, while they serve its shards. */
export const CUT_OFF = 'BrokerCutOff';
/** The reports about a pod that has become ready may be older than that, in milliseconds. */
const SETTLED_MS = 15_000;

/**
 * Marks the pods that the brokers report as cut off, which a kubelet can't see. Such a broker counts as not ready. Such a NATS
 * server keeps its readiness, because both ends of a lost route are reported.
 */
export function withPartitions(snapshot: Snapshot): Snapshot {
  const brokers = Object.values(snapshot.pods).flat();
  const witnesses = brokers.filter(isWitness);
  const disconnected = witnesses.flatMap(({ reports }) => reports.capacity?.disconnectedServers ?? []);
  const natsPods = snapshot.natsPods.map((pod) =>
    pod.running && !pod.deleting && disconnected.includes(pod.name) ? { ...pod, isCutOff: true } : pod,
  );
  // Each witness stays in service, so a wrong report can't take all brokers out.
  const lost = brokers.filter(
    (pod) =>
      hasSettled(pod, snapshot.now) &&
      isFailing(pod) &&
      witnesses.length > 0 &&
      !witnesses.some((witness) => hears(witness, pod)),
  );
  const cutOff = [...lost, ...natsPods.filter(({ isCutOff }) => isCutOff)];
  const view = (pod: PodView): PodView =>
    lost.includes(pod)
      ? { ...pod, isCutOff: true, ready: false, problem: { reason: CUT_OFF, message: describe(pod, cutOff) } }
      : pod;
  const pods = Object.entries(snapshot.pods).map(([pool, all]) => [pool, all.map(view)] as const);
  return { ...snapshot, natsPods, pods: Object.fromEntries(pods) };
}

/** Whether the pod has been ready for longer than a report can be old. */
export function hasSettled({ ready, since }: PodView, now: number): boolean {
  return ready && now - since > SETTLED_MS;
}

/** A broker that does not list itself was given another name than that of its pod. */
function isWitness(pod: PodView): boolean {
  return pod.ready && !isFailing(pod) && hears(pod, pod);
}

/** A broker's id is its pod's name and a suffix, which begins with a dot if the pod has several processes. */
function hears({ reports }: PodView, { name }: PodView): boolean {
  const ids = reports.capacity?.liveBrokers ?? [];
  return ids.some((id) => id.startsWith(`${name}-`) || id.startsWith(`${name}.`));
}

function describe({ node = '' }: PodView, cutOff: readonly PodView[]): string {
  const onNode = cutOff.filter((pod) => pod.node === node).map((pod) => pod.name);
  return onNode.length > 1
    ? `${formatList(onNode.sort())} have lost their peers, and all run on node ${node}`
    : `it runs on node ${node}, but the other brokers have lost it`;
}
