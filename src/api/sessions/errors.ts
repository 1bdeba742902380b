import type { Broker } from '../../broker/broker.ts';
import { HubError, limitReached } from '../../std/errors.ts';

/** What a client does that wants a session: `connect`, or `subscribe` with a protocol that has no sessions. */
type Entry = 'connect' | 'subscribe';

/** The error for a client that wants a session while the broker gives none. */
export function notReady({ phase }: Broker, entry: Entry): HubError {
  const message = `this broker is ${phase}; ${entry} to another one, or later`;
  return new HubError('unavailable', message, { retryAfterMs: 500 });
}

/** Counts a client for which there is no room, and returns the error. */
export function noRoom({ metrics }: Broker, maxSessions: number, entry: Entry): HubError {
  metrics.limits.of('limits.sessions').add();
  const message = `this broker has ${maxSessions} sessions already; ${entry} to another one`;
  return limitReached('limits.sessions', message, 5000);
}
