import { BUSY } from './load.ts';
import { parsePartition } from './rules.ts';

/** The affinity that an attachment has, in published tasks and in received tasks between two runs of the balancer. */
const PUBLISHED_PER_ATTACHMENT = 100;
const RECEIVED_PER_ATTACHMENT = 10;
/** Published tasks give an affinity to a broker only if it gets this many of them, and this share. */
const MIN_PUBLISHED = 1000;
const MIN_PUBLISHED_SHARE = 2 / 3;
/** A publisher does not move to a busy owner whose utilization is this much higher than that of its gateway. */
const MAX_UTILIZATION_GAP = 0.15;

/** How sessions are distributed over brokers. */
export type AffinityMode = 'owner' | 'capacity' | 'round-robin' | 'stay';

/** The tasks of a session in some period, without results. The arrays are by shard, and may have holes. */
export interface SessionTraffic {
  readonly published: readonly number[];
  /** Tasks for split capabilities, which any broker with a partition takes equally well. */
  readonly publishedToSplit: number;
  readonly received: readonly number[];
}

/** The traffic of an idle session. */
export const NO_TRAFFIC: SessionTraffic = { published: [], publishedToSplit: 0, received: [] };

/** What decides the best broker for a session. */
export type SessionRole =
  /** It belongs at the owner of its mailboxes, which may be its present broker. */
  | { readonly kind: 'bound'; readonly broker: string }
  /** It is a worker of a split capability, which needs workers at every broker that owns a partition. */
  | { readonly kind: 'spread'; readonly capability: string }
  /** Any broker serves it equally well. Most requesters have this role. */
  | { readonly kind: 'free' };

/** An attachment on one shard. */
export interface ShardAttachment {
  readonly mailbox: string;
  readonly shard: number;
  readonly spec: { readonly listener: boolean };
}

/** The cluster, as the session's broker `self` sees it. */
export interface AffinityView {
  readonly self: string;
  readonly ownerOf: (shard: number) => string | undefined;
  readonly utilizationOf: (broker: string) => number;
}

/**
 * Finds the role of a session from its attachments and its recent traffic. Reply mailboxes don't count, because all
 * replicas of a requester share one.
 */
export function roleOf(
  attachments: Iterable<ShardAttachment>,
  traffic: SessionTraffic,
  view: AffinityView,
): SessionRole {
  const { self, ownerOf } = view;
  const affinities = new Map<string, number>();
  const splitShards = new Set<number>();
  let capability: string | undefined;
  for (const { mailbox, shard, spec } of attachments) {
    if (mailbox.startsWith('reply:')) continue;
    const split = parsePartition(mailbox)?.base;
    // A shard between two owners keeps its sessions where they are.
    if (split === undefined) add(affinities, ownerOf(shard) ?? self, 1);
    else if (!spec.listener) {
      splitShards.add(shard);
      // A worker of several capabilities counts for one, so that spreading one does not unbalance another.
      if (capability === undefined || split < capability) capability = split;
    }
  }
  let splitAffinity = splitShards.size;
  traffic.received.forEach((tasks, shard) => {
    if (splitShards.has(shard)) splitAffinity += tasks / RECEIVED_PER_ATTACHMENT;
    else add(affinities, ownerOf(shard) ?? self, tasks / RECEIVED_PER_ATTACHMENT);
  });
  if (capability !== undefined && splitAffinity >= sum(affinities.values()))
    return { kind: 'spread', capability };

  const { published, target } = publishedTo(traffic, view);
  if (target === undefined && published / PUBLISHED_PER_ATTACHMENT >= sum(affinities.values()))
    return { kind: 'free' };
  // Tasks without a main target hold the session here, so that a move by load is not undone.
  add(affinities, target ?? self, published / PUBLISHED_PER_ATTACHMENT);
  return { kind: 'bound', broker: preferredBroker(self, affinities) ?? self };
}

/**
 * The broker with the highest affinity to a session. Returns `undefined` unless that is more than twice the affinity to
 * this broker, because a reconnect has a cost.
 */
export function preferredBroker(self: string, affinities: ReadonlyMap<string, number>): string | undefined {
  let preferred: string | undefined;
  let threshold = 2 * (affinities.get(self) ?? 0);
  for (const [broker, affinity] of affinities) {
    if (broker === self || affinity <= threshold) continue;
    threshold = affinity;
    preferred = broker;
  }
  return preferred;
}

/** The number of published tasks, and the broker that gets most of them, if the publisher is better off there. */
function publishedTo(
  traffic: SessionTraffic,
  { self, ownerOf, utilizationOf }: AffinityView,
): { readonly published: number; readonly target: string | undefined } {
  const byOwner = new Map<string, number>();
  traffic.published.forEach((tasks, shard) => add(byOwner, ownerOf(shard) ?? self, tasks));
  const published = sum(byOwner.values()) + traffic.publishedToSplit;
  const maxUtilization = Math.max(BUSY, utilizationOf(self) + MAX_UTILIZATION_GAP);
  const isTarget = ([broker, tasks]: readonly [string, number]): boolean =>
    tasks >= Math.max(MIN_PUBLISHED, MIN_PUBLISHED_SHARE * published) &&
    utilizationOf(broker) <= maxUtilization;
  return { published, target: [...byOwner].find(isTarget)?.[0] };
}

function add(amounts: Map<string, number>, broker: string, amount: number): void {
  amounts.set(broker, (amounts.get(broker) ?? 0) + amount);
}

function sum(amounts: Iterable<number>): number {
  return [...amounts].reduce((total, amount) => total + amount, 0);
}
