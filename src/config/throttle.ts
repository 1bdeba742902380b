import { itemsOf } from './kinds.ts';
import type { Kind } from './kinds.ts';
import { formatDuration, parseDuration } from './units.ts';

/** A throttle for each mailbox that matches, written as `type:gpt-*=5` or `type:crawl=60/1m`. */
export interface ThrottleSetting {
  readonly mailboxes: string;
  readonly most: number;
  /** Length of the period in milliseconds. 0: `most` limits how many tasks run at a time. */
  readonly perMs: number;
}

/** Bounded because the time of each start within a period is stored. */
const MOST_STARTS = 100_000;
const MOST_RUNNING = 1_000_000;
const DAY = 86_400_000;

/** Parses a throttle; undefined if `text` is not one. */
export function parseThrottle(text: string): ThrottleSetting | undefined {
  const [, mailboxes, digits, period] = /^(\S+?)\s*=\s*(\d{1,9})(?:\s*\/\s*(.+))?$/.exec(text.trim()) ?? [];
  if (mailboxes === undefined) return undefined;
  const most = Number(digits);
  if (period === undefined) return most <= MOST_RUNNING ? { mailboxes, most, perMs: 0 } : undefined;
  const perMs = parseDuration(/^\d/.test(period) ? period : `1${period}`) ?? 0;
  const fits = most >= 1 && most <= MOST_STARTS && perMs >= 1 && perMs <= DAY;
  return fits ? { mailboxes, most, perMs } : undefined;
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
  format: (list) =>
    list
      .map(
        ({ mailboxes, most, perMs }) =>
          `${mailboxes}=${most}${perMs === 0 ? '' : `/${formatDuration(perMs)}`}`,
      )
      .join(', '),
};
