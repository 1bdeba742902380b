import { BUSY } from './load.ts';
import type { AffinityMode } from './session-affinity.ts';
import { MAX_SHIFT } from './shard-moves.ts';

/** Imbalances below these tolerances don't move sessions. */
const LOAD_SLACK = 0.2;
const SESSIONS_SLACK = 1.1;
const WORKERS_SLACK = 1.2;
/** The share of a difference in workers that moves at a time. It is below half, because reports lag by a run. */
const WORKERS_STEP = 0.25;
/** The maximum number of sessions that one decision moves, so that they don't all reconnect at once. */
const MAX_MOVES = 200;

/** A broker that sessions may be sent to. */
export interface BrokerLoad {
  readonly id: string;
  /** From 0 (idle) to 1 (full). */
  readonly loadScore: number;
  /** See `WorkReport.utilization`; undefined if the broker does not report it. */
  readonly utilization?: number | undefined;
  readonly sessions: number;
}

/**
 * Decides which broker should get some of this broker's sessions, and what fraction of them, to even out the number of
 * sessions (`owner`, `round-robin`) or the load (`capacity`). `undefined` if the difference is small enough.
 */
export function overflow(
  mode: AffinityMode,
  self: BrokerLoad,
  others: readonly BrokerLoad[],
): { readonly to: string; readonly share: number } | undefined {
  if (mode === 'stay' || others.length === 0 || self.sessions === 0) return undefined;
  const measure = ({ loadScore, sessions }: BrokerLoad): number =>
    mode === 'capacity' ? loadScore : sessions;
  const lightest = others.reduce((best, other) => (measure(other) < measure(best) ? other : best));
  const mean = (measure(self) + others.reduce((sum, other) => sum + measure(other), 0)) / (others.length + 1);
  const excess = measure(self) - mean;
  const isImbalanced =
    mode === 'capacity'
      ? measure(self) - measure(lightest) > LOAD_SLACK
      : self.sessions > mean * SESSIONS_SLACK + 1;
  if (!isImbalanced || excess <= 0) return undefined;
  return { to: lightest.id, share: excess / measure(self) };
}

/** Whether `broker` is busy, and so much busier than `other` that sessions should move there. */
export function isOverloaded({ utilization = 0 }: BrokerLoad, other: BrokerLoad): boolean {
  return utilization >= BUSY && utilization - (other.utilization ?? 1) > LOAD_SLACK;
}

/**
 * Chooses sessions that relieve an overloaded broker, and their new broker. Each session has a `share` of the broker's
 * load. One that would make its new broker the busier one stays. `random01` is a uniform random number in [0, 1).
 */
export function shedLoad<Peer extends BrokerLoad, Session extends { readonly share: number }>(
  self: BrokerLoad,
  others: readonly Peer[],
  sessions: readonly Session[],
  random01: number,
): { readonly to: Peer; readonly sessions: readonly Session[] } | undefined {
  const to = pickTarget(self, others, isOverloaded, random01);
  if (!to) return undefined;
  const gap = 1 - to.utilization! / self.utilization!;
  const chosen: Session[] = [];
  let shifted = 0;
  for (const session of sessions.toSorted((a, b) => b.share - a.share)) {
    if (session.share === 0 || chosen.length === MAX_MOVES) break;
    if (shifted + session.share > gap * (chosen.length === 0 ? MAX_SHIFT : 0.5)) continue;
    chosen.push(session);
    shifted += session.share;
  }
  return chosen.length === 0 ? undefined : { to, sessions: chosen };
}

/**
 * Decides how many of a broker's workers of one split capability should move, and to which of the `others`, which own
 * partitions of it. `random01` is a uniform random number in [0, 1).
 */
export function surplusWorkers<Peer extends { readonly workers: number }>(
  self: { readonly workers: number; readonly ownsPartition: boolean },
  others: readonly Peer[],
  random01: number,
): { readonly to: Peer; readonly count: number } | undefined {
  if (others.length === 0) return undefined;
  if (!self.ownsPartition) {
    const fewest = Math.min(...others.map(({ workers }) => workers));
    const targets = others.filter(({ workers }) => workers === fewest);
    const count = Math.min(MAX_MOVES, Math.ceil(self.workers / others.length));
    return { to: targets[Math.floor(random01 * targets.length)]!, count };
  }
  const to = pickTarget<{ readonly workers: number }, Peer>(self, others, hasSurplus, random01);
  return to && { to, count: Math.min(MAX_MOVES, Math.ceil((self.workers - to.workers) * WORKERS_STEP)) };
}

function hasSurplus({ workers }: { readonly workers: number }, other: { readonly workers: number }): boolean {
  return workers > Math.max(other.workers + 1, other.workers * WORKERS_SLACK);
}

/**
 * Picks one of the brokers that `self` exceeds. All brokers decide at once, so if there are more givers than takers,
 * each giver passes at random, and a taker is picked once on average.
 */
function pickTarget<Broker, Peer extends Broker>(
  self: Broker,
  others: readonly Peer[],
  exceeds: (giver: Broker, taker: Broker) => boolean,
  random01: number,
): Peer | undefined {
  const takers = others.filter((other) => exceeds(self, other));
  const givers = 1 + others.filter((other) => takers.some((taker) => exceeds(other, taker))).length;
  return takers[Math.floor(random01 * Math.max(takers.length, givers))];
}
