import { itemsOf } from './kinds.ts';
import type { Kind } from './kinds.ts';
import { formatDuration, parseDuration } from './units.ts';

/** A throttle for each mailbox that matches, written as `type:gpt-*=5` or `type:crawl=60/1m`. */
export interface ThrottleSetting {
  readonly mailboxes: string;
  readonly max: number;
  /** Length of the period in milliseconds. 0: `max` limits how many tasks run at a time. */
  readonly perMs: number;
}

/** Bounded because the time of each start within a period is stored. */
const MAX_STARTS = 100_000;
const MAX_RUNNING = 1_000_000;
const DAY = 86_400_000;

/** Parses a throttle; undefined if `text` is not one. */
export function parseThrottle(text: string): ThrottleSetting | undefined {
  const [, mailboxes, digits, period] = /^(\S+?)\s*=\s*(\d{1,9})(?:\s*\/\s*(.+))?$/.exec(text.trim()) ?? [];
  if (mailboxes === undefined) return undefined;
  const max = Number(digits);
  if (period === undefined) return max <= MAX_RUNNING ? { mailboxes, max, perMs: 0 } : undefined;
  const perMs = parseDuration(/^\d/.test(period) ? period : `1${period}`) ?? 0;
  const fits = max >= 1 && max <= MAX_STARTS && perMs >= 1 && perMs <= DAY;
  return fits ? { mailboxes, max, perMs } : undefined;
}

/** A throttle without its mailboxes. */
type Limit = Omit<ThrottleSetting, 'mailboxes'>;

/** Parses what follows the `=` of a throttle; undefined if `text` is not that. */
export function parseLimit(text: string): Limit | undefined {
  const throttle = parseThrottle(`*=${text}`);
  return throttle?.mailboxes === '*' ? { max: throttle.max, perMs: throttle.perMs } : undefined;
}

/** The shortest form of a limit; {@link parseLimit} accepts it. */
export function formatLimit({ max, perMs }: Limit): string {
  return perMs === 0 ? `${max}` : `${max}/${formatDuration(perMs)}`;
}

/** Several throttles: a list, or one comma-separated string. */
export const throttles: Kind<readonly ThrottleSetting[]> = {
  secret: false,
  accepts: 'throttles: a mailbox or a glob, `=`, and a concurrency limit or a rate limit',
  hint: 'such as type:gpt-*=5 or type:crawl=60/1m; 0 pauses',
  parse: (input) => {
    const written = itemsOf(input);
    const list = written?.flatMap((item) => parseThrottle(item) ?? []);
    return list?.length === written?.length ? list : undefined;
  },
  format: (list) => list.map((throttle) => `${throttle.mailboxes}=${formatLimit(throttle)}`).join(', '),
};
