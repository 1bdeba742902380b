/** Decides whether a starting broker may join the other brokers of its cluster. Pure. */
import { HubError } from '../std/errors.ts';
import { MIN_FEATURE_LEVEL } from '../wire/feature-level.ts';
import type { LoadReport, Member } from './cluster.ts';

/** A live broker, with its latest heartbeat, if one has arrived. */
export interface Neighbor {
  readonly member: Member;
  readonly report: LoadReport | undefined;
}

/**
 * The error if a broker has proven with a heartbeat that it runs, and is older than the previous release. Several releases
 * share that level, and `service.version` may be any text, so only a field of the heartbeat tells them apart.
 */
export function outdatedError({ member, report }: Neighbor): HubError | undefined {
  const { id, version, level } = member;
  if (!report || level > MIN_FEATURE_LEVEL || report.reachesLog !== undefined) return undefined;
  return new HubError(
    'precondition',
    `broker ${id} runs ${version}, and this version runs only beside 0.8.0 or later; ` +
      'upgrade all brokers to 0.8.0 first, or stop them all before you upgrade',
  );
}

/** The error if this broker must not run beside a neighbor, in a cluster of this feature level. */
export function admissionError(neighbor: Neighbor, clusterLevel: number): HubError | undefined {
  return outdatedError(neighbor) ?? pinError(neighbor, clusterLevel);
}

/**
 * Whether the broker must not register yet, because it would get shards that it may not serve. A neighbor of an earlier
 * level must first show what it is, or count as dead. If it runs, it also raises the level without this broker.
 */
export function delaysAdmission({ member, report }: Neighbor, clusterLevel: number): boolean {
  return member.level <= MIN_FEATURE_LEVEL && (!report || clusterLevel < MIN_FEATURE_LEVEL);
}

function pinError({ member, report }: Neighbor, clusterLevel: number): HubError | undefined {
  const { id, heldLevel = Infinity } = member;
  if (!report || Math.max(heldLevel, clusterLevel) >= MIN_FEATURE_LEVEL) return undefined;
  return new HubError(
    'precondition',
    `broker ${id} has cluster.featureLevel ${heldLevel}, and this version needs level ${MIN_FEATURE_LEVEL}; ` +
      `set it to ${MIN_FEATURE_LEVEL} on all brokers before you upgrade`,
  );
}
