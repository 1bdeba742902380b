import { promises as dns } from 'node:dns';
import { isIP } from 'node:net';
import type { Clock } from '../../std/clock.ts';
import { shared } from '../base/brand.ts';

/** A lookup that fails later than this has hung. After an earlier failure, gRPC's proxy may still know the name. */
const HUNG_MS = 1000;

const lookups = shared<{ running?: { host: string; hasHung: Promise<boolean> } | undefined }>(
  'redirectLookups',
  () => ({}),
);

/**
 * Whether gRPC can look up a redirect address without hanging. False if `isWanted` turns false first. Never rejects.
 *
 * Node runs only two lookups at a time, and can't cancel them. Two that hang would block the lookup of the configured
 * address. So a process tries the names of redirects here first, one at a time.
 */
export async function canLookUp(address: string, clock: Clock, isWanted: () => boolean): Promise<boolean> {
  const host = /^([\w.-]+)(:\d+)?$/.exec(address)?.[1];
  if (host === undefined || isIP(host) !== 0) return true;
  while (lookups.running && lookups.running.host !== host) await lookups.running.hasHung;
  if (!isWanted()) return false;
  lookups.running ??= { host, hasHung: hangs(host, clock).finally(() => (lookups.running = undefined)) };
  return !(await lookups.running.hasHung) && isWanted();
}

async function hangs(host: string, clock: Clock): Promise<boolean> {
  const began = clock.elapsed();
  try {
    await dns.lookup(host, { all: true });
    return false;
  } catch {
    return clock.elapsed() - began > HUNG_MS;
  }
}
