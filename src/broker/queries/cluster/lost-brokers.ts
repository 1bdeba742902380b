import { z } from 'zod';
import type { Departure } from '../../../cluster/cluster.ts';
import { json, nothing } from '../../rpc/method.ts';
import type { RpcMethod } from '../../rpc/method.ts';

/** The most lost brokers that are shown. */
const MAX_LOST = 20;

/** A {@link Departure} in a message between brokers. */
export const departureSchema = z.object({ id: z.string(), heardAt: z.number(), hasLeft: z.boolean() });

/** Asks a broker for the departures that it has observed. */
export const LIST_DEPARTURES: RpcMethod<undefined, readonly Departure[]> = {
  name: 'ListDepartures',
  request: nothing,
  response: json<readonly Departure[]>('list of departures', z.array(departureSchema)),
};

/**
 * The lost brokers, the latest first, from the observations of all brokers. One broker's are not enough: it may have
 * started after a loss, or have been cut off during a planned stop.
 */
export function lostBrokers(
  observed: readonly Departure[],
  isLive: (broker: string) => boolean,
): Departure[] {
  const latestFirst = observed.toSorted((a, b) => b.heardAt - a.heardAt);
  return [...Map.groupBy(latestFirst, ({ id }) => id)]
    .filter(([id, all]) => !isLive(id) && !all.some(({ hasLeft }) => hasLeft))
    .map(([, all]) => all[0]!)
    .slice(0, MAX_LOST);
}
