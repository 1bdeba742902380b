import { withHttpScheme, redactUrl } from '../std/redact-url.ts';
import { LOG_LEVELS } from '../std/logger.ts';
import type { LogLevel } from '../std/logger.ts';
import { formatDuration, formatSize, parseDuration, parseSize, separatorMistake } from './units.ts';

/** How one kind of value is read from files, variables and flags, and how it is printed. */
export interface Kind<T> {
  /** What is accepted, in a few words, such as `a size from 1KiB to 16MiB`. */
  readonly accepts: string;
  /** How to write or create such a value; may be empty. */
  readonly hint: string;
  /** Whether the value may hold a secret, so that only {@link format} may print it. */
  readonly secret: boolean;
  /** Parses a value; undefined if it is not accepted. `input` is never undefined or null. */
  parse(input: unknown): T | undefined;
  /** What is wrong with a refused value and how to correct it, if that is more exact than {@link accepts}. */
  mistake?(input: unknown): string | undefined;
  /** Formats a value for display. {@link parse} accepts the result, unless the value is secret. */
  format(value: T): string;
}

/** A {@link Kind} of any type. It can parse everything, but only format what it has parsed. */
export interface AnyKind extends Omit<Kind<unknown>, 'format'> {
  format(value: never): string;
}

/** The upper bound of a value without a limit. */
export const UNBOUNDED = Number.MAX_SAFE_INTEGER;

/** Advice for error messages about values that are not accepted. */
export function advice({ accepts, hint }: Pick<AnyKind, 'accepts' | 'hint'>): string {
  return hint === '' ? `use ${accepts}` : `use ${accepts} (${hint})`;
}

/** Like {@link advice}, for one refused value. */
export function adviceFor(kind: AnyKind, input: unknown): string {
  return kind.mistake?.(input) ?? advice(kind);
}

/** Whether a value is a string, a number or a boolean, as opposed to a list, a map or null. */
export function isScalar(value: unknown): value is string | number | boolean {
  return typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean';
}

/** The non-empty items of a list, or of a comma-separated string. Undefined if an item is not a scalar. */
export function itemsOf(input: unknown): readonly string[] | undefined {
  const given: readonly unknown[] = typeof input === 'string' ? input.split(',') : [input].flat();
  const items = given.filter((item) => item !== null);
  if (!items.every(isScalar)) return undefined;
  return items.map((item) => String(item).trim()).filter((item) => item !== '');
}

/** Parses each of the {@link itemsOf} a list. Undefined if an item is not accepted. */
export function parseEach<T>(
  input: unknown,
  parse: (item: string) => T | undefined,
): readonly T[] | undefined {
  const items = itemsOf(input)?.map((item) => parse(item));
  return items?.every((item) => item !== undefined) ? items : undefined;
}

/** A scalar as text, without surrounding white space. Empty for lists and maps. */
export function scalarText(input: unknown): string {
  return isScalar(input) ? String(input).trim() : '';
}

const plain = { hint: '', secret: false, format: String } as const;

/** A non-empty string. */
export const text: Kind<string> = {
  ...plain,
  accepts: 'a string',
  format: redactUrl,
  parse: (input) => {
    const value = typeof input === 'number' ? String(input) : input;
    return typeof value === 'string' && value.trim() !== '' ? value.trim() : undefined;
  },
};

/** The address of an HTTP server. */
export const httpAddress: Kind<string> = {
  ...text,
  accepts: '`host:port` or an HTTP URL',
  parse: (input) => {
    const value = text.parse(input);
    return value !== undefined && URL.canParse(withHttpScheme(value)) ? value : undefined;
  },
};

/** A password or similar, of any characters. */
export const secret: Kind<string> = { ...text, secret: true, format: () => '(hidden)' };

/** Several strings: a list, or one comma-separated string. */
export const texts: Kind<readonly string[]> = {
  ...plain,
  accepts: 'one or more strings',
  hint: 'comma-separated',
  parse: (input) => {
    const list = itemsOf(input);
    return list !== undefined && list.length > 0 ? list : undefined;
  },
  format: (list) => redactUrl(list.join(', ')),
};

/** A name that can be part of other names. */
export const name: Kind<string> = {
  ...plain,
  accepts: 'a name of 1 to 32 letters, digits, - and _',
  parse: (input) => (/^[\w-]{1,32}$/.test(scalarText(input)) ? scalarText(input) : undefined),
};

const POOL_NAME = /^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/;

/** The name of a pool of brokers. */
export const poolName: Kind<string> = {
  ...plain,
  accepts: 'a name of 1 to 63 lower-case letters, digits and inner hyphens',
  parse: (input) => (POOL_NAME.test(scalarText(input)) ? scalarText(input) : undefined),
};

const SERVER_TAG = /^[\w.:/=-]{1,128}$/;

/** Tags of NATS servers. NATS ignores their case and order, so they are made lower-case, unique and sorted. */
export const serverTags: Kind<readonly string[]> = {
  ...texts,
  accepts: 'tags, each of 1 to 128 letters, digits and _.:/=-',
  parse: (input) => {
    const tags = parseEach(input, (tag) => (SERVER_TAG.test(tag) ? tag.toLowerCase() : undefined));
    return tags && [...new Set(tags)].sort();
  },
};

/** A boolean. A command-line flag without a value is true. */
export const flag: Kind<boolean> = {
  ...plain,
  accepts: 'true or false',
  parse: (input) => {
    const value = scalarText(input).toLowerCase();
    if (['true', '1', 'yes', 'on'].includes(value)) return true;
    return ['false', '0', 'no', 'off'].includes(value) ? false : undefined;
  },
};

/** A TCP port, also written as in Go: `:50051`. */
export const port: Kind<number> = {
  ...plain,
  accepts: 'a port from 0 (any free port) to 65535',
  parse: (input) => {
    const digits = /^:?(\d{1,5})$/.exec(scalarText(input))?.[1];
    const value = Number(digits);
    return digits !== undefined && value <= 65_535 ? value : undefined;
  },
};

/** One of several words; case is ignored. */
export function oneOf<const T extends string>(...words: readonly T[]): Kind<T> {
  return {
    ...plain,
    accepts: `one of ${words.join(', ')}`,
    parse: (input) => words.find((word) => word.toLowerCase() === scalarText(input).toLowerCase()),
  };
}

const levels = oneOf(...LOG_LEVELS);

/** Level names of other loggers; `LOG_LEVEL` is often shared with other programs. */
const LEVEL_ALIASES = new Map<string, LogLevel>([
  ['trace', 'debug'],
  ['warning', 'warn'],
  ['critical', 'error'],
  ['fatal', 'error'],
]);

/** A log level; case is ignored. */
export const logLevel: Kind<LogLevel> = {
  ...levels,
  parse: (input) => levels.parse(input) ?? LEVEL_ALIASES.get(scalarText(input).toLowerCase()),
};

/** A whole number. Digits may be grouped, as in `1_000_000`. */
export function count(min: number, max: number): Kind<number> {
  return {
    ...plain,
    accepts: `a whole number from ${min} to ${max}`,
    mistake: separatorMistake,
    parse: (input) => {
      const written = scalarText(input);
      return /^\d[\d_]*$/.test(written) ? within(Number(written.replaceAll('_', '')), min, max) : undefined;
    },
  };
}

/** A whole number from 1, or `auto` for the number of cores. */
export function countOrCores(max: number, cores: number): Kind<number> {
  const whole = count(1, max);
  return {
    ...whole,
    accepts: `${whole.accepts}, or auto`,
    hint: 'auto: one per core',
    parse: (input) =>
      scalarText(input).toLowerCase() === 'auto' ? Math.min(max, Math.max(1, cores)) : whole.parse(input),
  };
}

/** A fraction from 0 to 1, or a percentage. */
export const share: Kind<number> = {
  ...plain,
  accepts: 'a number from 0 to 1',
  hint: 'such as 0.01, or 1%',
  parse: (input) => {
    const [, digits, percent] = /^(\d*\.?\d+)\s*(%?)$/.exec(scalarText(input)) ?? [];
    return digits === undefined ? undefined : within(Number(digits) / (percent === '%' ? 100 : 1), 0, 1);
  },
};

/** A duration, in milliseconds. */
export function duration(minMs: number, maxMs: number): Kind<number> {
  const parse = (input: unknown): number | undefined => within(parseDuration(input), minMs, maxMs);
  return {
    secret: false,
    accepts: `a duration from ${formatDuration(minMs)} to ${formatDuration(maxMs)}`,
    hint: `${examples(['500ms', '30s', '1h30m', '7d'], parse)}a bare number counts milliseconds`,
    parse,
    mistake: separatorMistake,
    format: formatDuration,
  };
}

/** A size, in bytes. */
export function size(min: number, max: number): Kind<number> {
  const parse = (input: unknown): number | undefined => within(parseSize(input), min, max);
  return {
    secret: false,
    accepts:
      max < UNBOUNDED
        ? `a size from ${formatSize(min)} to ${formatSize(max)}`
        : `a size from ${formatSize(min)}`,
    hint: `${examples(['64KiB', '4MiB', '1.5GiB'], parse)}a bare number counts bytes`,
    parse,
    mistake: separatorMistake,
    format: formatSize,
  };
}

/** A size in bytes, given directly or as a percentage of `total`. */
export function sizeOrShare(min: number, total: number): Kind<number> {
  const bytes = size(min, UNBOUNDED);
  return {
    ...bytes,
    accepts: 'a size, or a percentage',
    hint: 'such as 2GiB or 70%',
    parse: (input) => {
      const percent = percentIn(input);
      if (percent === undefined) return bytes.parse(input);
      return percent >= 1 && percent <= 100 ? shareOf(total, percent, min) : undefined;
    },
  };
}

/** The number in a percentage such as `70%`; undefined for any other input. */
export function percentIn(input: unknown): number | undefined {
  const digits = /^(\d{1,3}(?:\.\d+)?)\s*%$/.exec(scalarText(input))?.[1];
  return digits === undefined ? undefined : Number(digits);
}

/** A percentage of `total` bytes, rounded down to whole MiB, but at least `min` bytes. */
export function shareOf(total: number, percent: number, min: number): number {
  return Math.max(min, wholeMiB((total * percent) / 100));
}

const TOKEN = /^(?=.{16,1024}$)[\w\-.~+/]+=*$/;

/** A bearer token, with the characters of RFC 6750 §2.1. Fewer than 16 characters could be guessed. */
export const token: Kind<string> = {
  secret: true,
  accepts: 'a token of 16 to 1024 letters, digits and -._~+/=',
  hint: 'generate one with: openssl rand -hex 16',
  parse: (input) => {
    const value = scalarText(input);
    return TOKEN.test(value) ? value : undefined;
  },
  format: () => '(hidden)',
};

/** Several tokens: a list, or one comma-separated string. */
export const tokens: Kind<readonly string[]> = {
  ...token,
  accepts: 'tokens, each of 16 to 1024 letters, digits and -._~+/=',
  parse: (input) => parseEach(input, (item) => token.parse(item)),
  format: (list) => (list.length === 0 ? '' : `(${list.length} hidden)`),
};

/** The start of a hint, with the examples that are in range. */
function examples(values: readonly string[], parse: Kind<unknown>['parse']): string {
  const accepted = values.filter((value) => parse(value) !== undefined);
  return accepted.length === 0 ? '' : `such as ${accepted.join(', ').replace(/, ([^,]+)$/, ' or $1')}; `;
}

function within(value: number | undefined, min: number, max: number): number | undefined {
  return value !== undefined && value >= min && value <= max ? value : undefined;
}

function wholeMiB(bytes: number): number {
  return bytes - (bytes % 2 ** 20);
}
