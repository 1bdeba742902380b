import { duration } from '../../../src/config/kinds.ts';

const WEEK_MS = 7 * 24 * 3_600_000;

/** How long faults last at least, in milliseconds, as in `make chaos DURATION=1h`. Default: 0. */
export const SOAK_MS = soakMs(process.env['DURATION'] ?? '0');

function soakMs(text: string): number {
  const ms = duration(0, WEEK_MS).parse(text);
  if (ms === undefined) throw new Error(`DURATION must be a duration such as 30m or 1h, not ${text}`);
  return ms;
}

/** Whether to inject another fault after `faults` faults: until there are `minFaults`, and `SOAK_MS` have passed. */
export function soak(minFaults: number): (faults: number) => boolean {
  const end = Date.now() + SOAK_MS;
  return (faults) => faults < minFaults || Date.now() < end;
}
