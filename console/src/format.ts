const WHOLE = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const FRACTION = new Intl.NumberFormat('en', { maximumFractionDigits: 1 });
const COMPACT = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });

/** A number with separators, and with one decimal if it is below 100. */
export function number(value: number): string {
  return (Math.abs(value) < 100 ? FRACTION : WHOLE).format(value);
}

/** A number for the axis of a chart, such as `1.2K`. */
export function compact(value: number): string {
  return COMPACT.format(value);
}

/** A count with its noun, such as `1 task` or `2 mailboxes`. */
export function plural(count: number, noun: string): string {
  return `${number(count)} ${noun}${count === 1 ? '' : noun.endsWith('x') ? 'es' : 's'}`;
}

/** A duration in its largest unit or two, such as `340 ms` or `2 min 5 s`. A negative duration counts as 0. */
export function duration(ms: number): string {
  if (ms < 10) return `${number(Math.max(0, ms))} ms`;
  if (ms < 999.5) return `${Math.round(ms)} ms`;
  if (ms < 9950) return `${number(ms / 1000)} s`;
  const seconds = Math.round(ms / 1000);
  if (seconds < 60) return `${seconds} s`;
  if (seconds < 3600) return twoUnits(seconds, 60, 'min', 's');
  if (seconds < 86_400) return twoUnits(Math.floor(seconds / 60), 60, 'h', 'min');
  return twoUnits(Math.floor(seconds / 3600), 24, 'd', 'h');
}

/** How long ago something happened, in one unit. */
export function ago(ms: number): string {
  if (ms < 1000) return 'just now';
  const [size, unit] = AGE_UNITS.find(([size]) => ms >= size)!;
  return `${Math.floor(ms / size)} ${unit} ago`;
}

/** A size in binary units. */
export function bytes(count: number): string {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, count)) / 10));
  return `${number(count / 1024 ** power)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
}

/** A date and time in the user's locale and time zone. */
export function dateTime(time: string | number): string {
  return new Date(time).toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'medium' });
}

const AGE_UNITS = [
  [86_400_000, 'd'],
  [3_600_000, 'h'],
  [60_000, 'min'],
  [1000, 's'],
] as const;

function twoUnits(count: number, factor: number, large: string, small: string): string {
  const rest = count % factor;
  return `${Math.floor(count / factor)} ${large}${rest === 0 ? '' : ` ${rest} ${small}`}`;
}
