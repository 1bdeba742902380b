import type { Hub } from '../../src/client/index.ts';
import { ignoreHubError } from './failures.ts';
import { findOrder } from './orders.ts';
import type { ShippingQuery } from './shipping-lookup.ts';
import { between, inWaves } from './simulation.ts';

const LOOKUPS_PER_SECOND = 0.7;
const TYPO_RATE = 0.015;
const TIMEOUT_MS = 10 * 60_000;

/**
 * Looks up parcels for the visitors of the shop until the signal is aborted. With two attempts, a lookup does not
 * outlast a carrier's outage. It has no parent, so its dead letter can be replayed.
 */
export async function runTrackingPage(hub: Hub, signal: AbortSignal): Promise<void> {
  const lookUp = (payload: ShippingQuery): void => {
    const task = { capability: 'shipping-lookup', payload, maxAttempts: 2, backoffMs: 300, retain: true };
    hub.request(task, { timeoutMs: TIMEOUT_MS }).catch(ignoreHubError);
  };

  // The first lookups reach every carrier, and end with each kind of error.
  for (let order = 50_001; order <= 50_006; order++) lookUp(queryFor(order));
  for (const order of [47_003, 52_817]) lookUp(withTypo(queryFor(order)));
  await inWaves(
    LOOKUPS_PER_SECOND,
    () => {
      const query = queryFor(between(40_000, 59_999));
      lookUp(Math.random() < TYPO_RATE ? withTypo(query) : query);
    },
    signal,
  );
}

function queryFor(order: number): ShippingQuery {
  const { trackingNumber, carrier } = findOrder(order);
  return { trackingNumber, carrier };
}

function withTypo(query: ShippingQuery): ShippingQuery {
  return { ...query, trackingNumber: query.trackingNumber.slice(2) };
}
