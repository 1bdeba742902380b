import { z } from '@hono/zod-openapi';

/** A time in RFC 3339. */
export const timeSchema = z.iso.datetime({ offset: true });

/** The last time that RFC 3339 can express. A deadline may be later. */
const LATEST_MS = Date.UTC(9999, 11, 31, 23, 59, 59, 999);

/** Formats Unix milliseconds. */
export function formatTime(ms: bigint | number): string {
  return new Date(Math.min(Number(ms), LATEST_MS)).toISOString();
}

/** Like {@link formatTime}, for a field in which 0 means "none". */
export function timeOf(ms: bigint): string | undefined {
  return ms > 0 ? formatTime(ms) : undefined;
}

/** A time in a filter, in Unix milliseconds. 0 means no bound, so an earlier time becomes 1. */
export function boundOf(time: string | undefined): bigint {
  return time === undefined ? 0n : BigInt(Math.max(1, Date.parse(time)));
}
