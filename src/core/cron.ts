import { Cron } from 'croner';
import { HubError } from '../std/errors.ts';

/** When a task repeats: a cron expression of five fields, or six with seconds first, and an IANA time zone. */
export interface Repeat {
  readonly cron: string;
  /** '' is UTC. */
  readonly timeZone: string;
}

const MAX_CRON = 256;
/** An expression that does not come within these years is a mistake, such as 30 February. */
const YEARS = 10;

/**
 * The times of a {@link Repeat}, in Unix milliseconds. When clocks are set forward, a time of day that is left out is
 * made up for right after; when they are set back, one that comes twice counts once.
 */
export class CronSchedule {
  private readonly cron: Cron;

  /** @param repeat one that {@link checkRepeat} has accepted */
  constructor(repeat: Repeat) {
    this.cron = parse(repeat);
  }

  /** The first time after `time`; `Infinity` if there is none. */
  next(time: number): number {
    return this.cron.nextRun(moment(time))?.getTime() ?? Infinity;
  }

  /** The last time up to `time`; 0 if there is none. */
  last(time: number): number {
    return this.cron.previousRuns(1, moment(Math.floor(time) + 1))[0]?.getTime() ?? 0;
  }
}

/**
 * Returns the first time after `now`.
 *
 * @throws HubError `invalid` if it can't be read or has no time in the next ten years, naming the part of `field`.
 */
export function checkRepeat(repeat: Repeat, now: number, field: string): number {
  const { cron, timeZone } = repeat;
  try {
    new Intl.DateTimeFormat('en', { timeZone: timeZone || 'UTC' });
  } catch {
    throw invalid(`${field}.time_zone`, `must be an IANA time zone, such as Europe/Berlin`);
  }
  const at = `${field}.cron`;
  if (cron.length > MAX_CRON || !FORM.test(cron)) throw invalid(at, HOW);
  let next: Date | null;
  try {
    next = parse({ cron: soon(cron, moment(now).getUTCFullYear()), timeZone }).nextRun(moment(now));
  } catch (cause) {
    throw invalid(at, (cause as Error).message.replace(/^Cron\w*: /, ''));
  }
  if (!next) throw invalid(at, 'does not come in the next ten years');
  return next.getTime();
}

/** The id of the run that is due at this time, in Unix milliseconds. */
export function runId(schedule: string, due: number): string {
  return `${schedule}@${moment(due).toISOString().slice(0, 19)}Z`;
}

/** The id of the schedule of a run, given the id of the run; otherwise the id itself. */
export function scheduleOf(id: string): string {
  return id.replace(/@\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ$/, '');
}

/** croner also reads dates, which come once, and takes `?` for the moment at which it reads it. */
const FORM = /^\s*(@\w+|[^\s?]+(\s+[^\s?]+){4,5})\s*$/;
const HOW = 'must have five fields (minute, hour, day, month, weekday), or six with seconds first';

/**
 * The expression for the years around this one. Without them, croner would look for what never comes up to the year
 * 10000, which takes 50 ms.
 */
function soon(cron: string, year: number): string {
  const fields = cron.trim().split(/\s+/);
  if (fields.length === 1) return cron;
  if (fields.length === 5) fields.unshift('0');
  return [...fields, `${year - 1}-${year + YEARS}`].join(' ');
}

function parse({ cron, timeZone }: Repeat): Cron {
  return new Cron(cron, { timezone: timeZone || 'UTC' });
}

function invalid(field: string, what: string): HubError {
  return new HubError('invalid', `${field}: ${what}`, { field });
}

function moment(ms: number): Date {
  // eslint-disable-next-line no-restricted-globals -- this does not ask what time it is
  return new Date(ms);
}
