/** How sessions are distributed over brokers. */
export type AffinityMode = 'owner' | 'capacity' | 'round-robin' | 'stay';

/** A broker that sessions may be sent to. */
export interface BrokerLoad {
  readonly id: string;
  /** From 0 (idle) to 1 (full). */
  readonly loadScore: number;
  readonly sessions: number;
}

/** Imbalances below these tolerances don't move sessions. */
const LOAD_SLACK = 0.2;
const SESSIONS_SLACK = 1.1;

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
