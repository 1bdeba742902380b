import { Cron } from 'croner';
import { invalid } from '../std/errors.ts';

/** When a task repeats: a cron expression of five fields, or six with seconds first, and an IANA time zone. */
export interface Repeat {
  readonly cron: string;
  /** '' is UTC. */
  readonly timeZone: string;
}

const MAX_CRON_LENGTH = 256;
/** An expression with no occurrence within this many years is a mistake, such as 30 February. */
const SEARCH_YEARS = 10;
/** `Intl` reads `BST` as Bangladesh and not as British Summer Time, and `EST` as a zone without daylight saving time. */
const ZONE_ABBREVIATION = /^(?!utc$|uct$|gmt$)[a-z]{3}$/i;

/**
 * The occurrences of a {@link Repeat}, in Unix milliseconds. A time that is skipped when daylight saving time begins
 * occurs right after the change. A time that is repeated when it ends occurs once.
 */
export class CronSchedule {
  private readonly cron: Cron;

  /** @param repeat one that {@link checkRepeat} has accepted */
  constructor(repeat: Repeat) {
    this.cron = parse(repeat);
  }

  /** The first occurrence after `time`, or `Infinity`. */
  next(time: number): number {
    return this.cron.nextRun(new Date(time))?.getTime() ?? Infinity;
  }

  /** The last occurrence at or before `time`, or 0. */
  last(time: number): number {
    return this.cron.previousRuns(1, new Date(Math.floor(time) + 1))[0]?.getTime() ?? 0;
  }
}

/**
 * Validates a {@link Repeat} and returns its first occurrence after `now`.
 *
 * @throws HubError `invalid` if it is malformed or has no occurrence in the next ten years, naming the part of `field`.
 */
export function checkRepeat(repeat: Repeat, now: number, field: string): number {
  if (ZONE_ABBREVIATION.test(repeat.timeZone))
    throw invalid(
      `${field}.time_zone`,
      `must be UTC or an IANA name, such as Europe/London or America/New_York; the abbreviation ${repeat.timeZone} is ambiguous`,
    );
  return checkStoredRepeat(repeat, now, field);
}

/** Like {@link checkRepeat}, for a schedule that was accepted earlier, and may have an abbreviated time zone. */
export function checkStoredRepeat(repeat: Repeat, now: number, field: string): number {
  const { cron, timeZone } = repeat;
  try {
    new Intl.DateTimeFormat('en', { timeZone: timeZone || 'UTC' });
  } catch {
    throw invalid(`${field}.time_zone`, `must be an IANA time zone, such as Europe/Berlin`);
  }
  const at = `${field}.cron`;
  if (cron.length > MAX_CRON_LENGTH || !CRON_PATTERN.test(cron)) throw invalid(at, FORMAT_HINT);
  let next: Date | null;
  try {
    next = parse({ cron: withYearRange(cron, new Date(now).getUTCFullYear()), timeZone }).nextRun(
      new Date(now),
    );
  } catch (cause) {
    throw invalid(at, (cause as Error).message.replace(/^Cron\w*: /, ''));
  }
  if (!next) throw invalid(at, 'has no occurrence in the next ten years');
  return next.getTime();
}

/** The first occurrence between a schedule's last run and its next due time, or 0. All times are Unix milliseconds. */
export function firstSkipped(repeat: Repeat, last: number, due: number): number {
  try {
    const first = new CronSchedule(repeat).next(last);
    return first < due ? first : 0;
  } catch {
    return 0; // `Schedules` logs a time zone that this broker does not know.
  }
}

/** The id of the run that is due at this time, in Unix milliseconds. */
export function runId(schedule: string, due: number): string {
  return `${schedule}@${new Date(due).toISOString().slice(0, 19)}Z`;
}

/** The schedule id in a run id. Any other id is returned unchanged. */
export function scheduleOf(id: string): string {
  return id.replace(/@\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ$/, '');
}

/** Excludes what croner accepts beyond cron: one-off dates, and `?`, which it replaces with the time of parsing. */
const CRON_PATTERN = /^\s*(@\w+|[^\s?]+(\s+[^\s?]+){4,5})\s*$/;
const FORMAT_HINT = 'must have five fields (minute, hour, day, month, weekday), or six with seconds first';

/**
 * Restricts the expression to the years around `year`. Otherwise croner would search up to the year 10000 for an
 * expression that never matches, which takes 50 ms.
 */
function withYearRange(cron: string, year: number): string {
  const fields = cron.trim().split(/\s+/);
  if (fields.length === 1) return cron;
  if (fields.length === 5) fields.unshift('0');
  return [...fields, `${year - 1}-${year + SEARCH_YEARS}`].join(' ');
}

function parse({ cron, timeZone }: Repeat): Cron {
  return new Cron(cron, { timezone: timeZone || 'UTC' });
}
