import type { ClusterInfo, PeerInfo } from 'nats';
import { nanos } from 'nats';

/** A follower answers its leader each second. After this silence, in milliseconds, it counts as disconnected. */
export const CONTACT_MS = 3000;

/** Whether the leader of a stream has lost the contact with this follower. */
export function isDisconnected({ offline, active }: PeerInfo): boolean {
  return offline === true || active >= nanos(CONTACT_MS);
}

/** Whether a new leader has not heard from this follower yet. NATS then reports the whole log as its lag. */
export function isUnheard({ active, current }: PeerInfo): boolean {
  return active === 0 && !current;
}

/**
 * Whether the server that describes a stream can commit to it. A leader that is cut off goes on answering requests for up to
 * 20 s. A stream outside a cluster has no such description.
 */
export function hasQuorum(cluster: ClusterInfo | undefined): boolean {
  if (cluster === undefined) return true;
  const { leader = '', replicas = [] } = cluster;
  const inContact = replicas.filter((one) => !isDisconnected(one) && !isUnheard(one));
  return leader !== '' && 2 * (1 + inContact.length) > 1 + replicas.length;
}
