type Units = readonly (readonly [name: string, factor: number])[];
type Spellings = readonly (readonly [unit: RegExp, factor: number])[];

const DURATIONS: Units = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1000],
  ['ms', 1],
];

const SIZES: Units = [
  ['TiB', 2 ** 40],
  ['GiB', 2 ** 30],
  ['MiB', 2 ** 20],
  ['KiB', 2 ** 10],
  ['B', 1],
];

/** The spellings of duration units, in any case. A lone `M` is refused, because it may mean a month. */
const DURATION_SPELLINGS: Spellings = [
  [/^(w|wks?|weeks?)$/i, 604_800_000],
  [/^(d|days?)$/i, 86_400_000],
  [/^(h|hrs?|hours?)$/i, 3_600_000],
  [/^m$/, 60_000],
  [/^(mins?|minutes?)$/i, 60_000],
  [/^(s|secs?|seconds?)$/i, 1000],
  [/^(ms|msecs?|millis|milliseconds?)$/i, 1],
];

/** The spellings of size units, in any case. As in Kubernetes, units with `i` are binary and the others decimal. */
const SIZE_SPELLINGS: Spellings = [
  [/^tib?$/i, 2 ** 40],
  [/^gib?$/i, 2 ** 30],
  [/^mib?$/i, 2 ** 20],
  [/^kib?$/i, 2 ** 10],
  [/^tb?$/i, 1e12],
  [/^gb?$/i, 1e9],
  [/^mb?$/i, 1e6],
  [/^kb?$/i, 1e3],
  [/^(b|bytes?)$/i, 1],
];

/** Digits in groups of three, as in `100.000` or `1,500`. Three decimals of a second are its milliseconds. */
const GROUPED =
  /(?<![\d.,])[1-9]\d{0,2}(?:[,'’ \u00a0\u202f]\d{3}|\.\d{3}(?!\s*s(?:ec|\b)))(?:[.,'’ \u00a0\u202f]\d{3})*(?!\d)/i;

/** The cure for a number with a thousands separator, which may also be a decimal mark; or `undefined`. */
export function separatorMistake(input: unknown): string | undefined {
  const grouped = typeof input === 'string' ? GROUPED.exec(input)?.[0] : undefined;
  if (grouped === undefined) return undefined;
  const digits = grouped.replaceAll(/\D/g, '');
  return `the separator in ${grouped} is ambiguous; write a whole number without one, such as ${digits}`;
}

/**
 * Parses a duration such as `500`, `500ms`, `1.5s`, `2 min`, `1h30m` or `1w`. Returns milliseconds, or undefined if it
 * is not a duration or not a whole number of milliseconds.
 */
export function parseDuration(input: unknown): number | undefined {
  return parseSum(input, DURATION_SPELLINGS, (amount, factor) => amount * factor);
}

/**
 * Parses a size such as `4096`, `64MiB`, `64Mi`, `0.7 GiB`, `10MB` or `512M`. Returns bytes, or undefined if it is not
 * a size. A fraction of a unit is rounded up to whole bytes, so it never becomes 0, which can mean "no limit".
 */
export function parseSize(input: unknown): number | undefined {
  return parseSum(input, SIZE_SPELLINGS, (amount, factor) => {
    const bytes = amount * factor;
    return factor === 1 ? bytes : whole(bytes) || Math.ceil(bytes);
  });
}

/** The shortest exact form of a duration; {@link parseDuration} accepts it. */
export function formatDuration(ms: number): string {
  return formatIn(ms, DURATIONS);
}

/** The shortest exact form of a size; {@link parseSize} accepts it. */
export function formatSize(bytes: number): string {
  return formatIn(bytes, SIZES);
}

function parseSum(
  input: unknown,
  units: Spellings,
  scale: (amount: number, factor: number) => number,
): number | undefined {
  if (typeof input === 'number') return whole(input);
  if (typeof input !== 'string' || input.length > 64) return undefined;
  const text = input.trim();
  if (GROUPED.test(text)) return undefined;
  if (/^\d[\d_]*$/.test(text)) return whole(Number(text.replaceAll('_', '')));
  let sum = 0;
  let read = 0;
  for (const [part, amount, unit = ''] of text.matchAll(/(\d*\.?\d+)\s*([a-z]+)\s*/gi)) {
    const factor = units.find(([spelling]) => spelling.test(unit))?.[1];
    if (factor === undefined) return undefined;
    sum += scale(Number(amount), factor);
    read += part.length;
  }
  return read > 0 && read === text.length ? whole(sum) : undefined;
}

/** Rounds away floating-point error, as in `2.3s`. Undefined if the value is not a non-negative integer. */
function whole(value: number): number | undefined {
  const near = Math.round(value);
  return Number.isSafeInteger(near) && near >= 0 && Math.abs(value - near) < 1e-6 ? near : undefined;
}

function formatIn(value: number, units: Units): string {
  const [unit, factor] = units.find(([, size]) => value >= size && value % size === 0) ?? ['', 1];
  return `${value / factor}${unit}`;
}
