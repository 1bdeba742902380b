import type { Broker } from '../../broker/broker.ts';
import { HubError } from '../../std/errors.ts';

/** @throws HubError `unavailable` unless the broker accepts new sessions and subscriptions. */
export function requireReady({ phase }: Pick<Broker, 'phase'>): void {
  if (phase === 'ready') return;
  const message = `this broker is ${phase}; connect to another one, or retry later`;
  throw new HubError('unavailable', message, { retryAfterMs: 500 });
}
