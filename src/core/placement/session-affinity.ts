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
export function preferredBroker(self: string, ties: ReadonlyMap<string, number>): string | undefined {
  let home: string | undefined;
  let most = 2 * (ties.get(self) ?? 0);
  for (const [broker, tie] of ties) {
    if (broker === self || tie <= most) continue;
    most = tie;
    home = broker;
  }
  return home;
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
  const least = others.reduce((best, other) => (measure(other) < measure(best) ? other : best));
  const mean = (measure(self) + others.reduce((sum, other) => sum + measure(other), 0)) / (others.length + 1);
  const excess = measure(self) - mean;
  const enough =
    mode === 'capacity'
      ? measure(self) - measure(least) > LOAD_SLACK
      : self.sessions > mean * SESSIONS_SLACK + 1;
  if (!enough || excess <= 0) return undefined;
  return { to: least.id, share: excess / measure(self) };
}
