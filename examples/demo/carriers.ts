/** The simulated APIs of three parcel carriers. All fail now and then, and two have regular outages. */
import { between, delay, pick } from './simulation.ts';

/** The names of the carriers. */
export const CARRIERS = ['Northpost', 'Swiftship', 'Parcelway'] as const;

/** The name of a carrier. */
export type Carrier = (typeof CARRIERS)[number];

/** Where a parcel is. */
export interface Parcel {
  readonly location: string;
  readonly daysToDelivery: number;
}

const DEPOTS = ['Rotterdam', 'Leipzig', 'Lyon', 'Milan', 'Copenhagen', 'Vienna'];
const FAILURE_RATE = 0.08;
const OUTAGE_MS = 6_000;
const OUTAGE_PERIOD_MS: Partial<Record<Carrier, number>> = { Northpost: 70_000, Swiftship: 110_000 };

/** The first outages begin with the first call, so that there are dead letters from the start. */
let firstCallMs: number | undefined;

class GatewayError extends Error {
  override readonly name = 'GatewayError';
}

class TimeoutError extends Error {
  override readonly name = 'TimeoutError';
}

/** Asks a carrier for a parcel. Undefined unless the tracking number has two letters and eight digits. */
export async function fetchParcel(
  carrier: Carrier,
  trackingNumber: string,
  signal: AbortSignal,
): Promise<Parcel | undefined> {
  await callApi(carrier, signal);
  if (!/^[A-Z]{2}\d{8}$/i.test(trackingNumber)) return undefined;
  return { location: pick(DEPOTS), daysToDelivery: between(2, 5) };
}

async function callApi(carrier: Carrier, signal: AbortSignal): Promise<void> {
  const began = performance.now();
  const fails = hasOutage(carrier) || Math.random() < FAILURE_RATE;
  if (fails && carrier === 'Swiftship') {
    await delay(600, 800, signal);
    throw new TimeoutError(`${carrier} did not respond within ${Math.round(performance.now() - began)} ms`);
  }
  await delay(80, 450, signal);
  if (fails)
    throw new GatewayError(`${carrier} returned 502 Bad Gateway for request ${between(100_000, 999_999)}`);
}

function hasOutage(carrier: Carrier): boolean {
  firstCallMs ??= performance.now();
  const periodMs = OUTAGE_PERIOD_MS[carrier];
  return periodMs !== undefined && (performance.now() - firstCallMs) % periodMs < OUTAGE_MS;
}
