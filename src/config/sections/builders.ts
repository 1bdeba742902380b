import { z } from 'zod';
import type { AnyKind, Kind } from '../kinds.ts';
import { adviceFor } from '../kinds.ts';
import { formatDuration } from '../units.ts';

declare module 'zod' {
  interface GlobalMeta {
    /** How the values of a configuration key are read and printed. */
    kind?: AnyKind;
  }
}

export const KIB = 2 ** 10;
export const MIB = 2 ** 20;
export const GIB = 2 ** 30;
export const SECOND = 1000;
export const HOUR = 3600 * SECOND;
export const DAY = 24 * HOUR;
export const YEAR = 365 * DAY;

/** A key with a default, given in its written form, such as `30s`. */
export function key<T>(kind: Kind<T>, fallback: string, description: string) {
  return parsed(kind).prefault(fallback).describe(description).meta({ kind });
}

/** An optional key. */
export function optional<T>(kind: Kind<T>, description: string) {
  return parsed(kind).optional().describe(description).meta({ kind });
}

function parsed<T>(kind: Kind<T>) {
  return z.unknown().transform((input, check): T => {
    const value = kind.parse(input);
    if (value !== undefined) return value;
    check.addIssue(`is not accepted; ${adviceFor(kind, input)}`);
    return z.NEVER;
  });
}

/** A group of keys. */
export function section<S extends z.core.$ZodShape>(description: string, shape: S) {
  return z
    .strictObject(shape)
    .prefault({} as z.input<z.ZodObject<S>>)
    .describe(description);
}

/** Requires both keys of a section, or neither. */
export function together<K extends string>(
  check: z.RefinementCtx,
  values: Readonly<Partial<Record<K, unknown>>>,
  one: K,
  other: K,
): void {
  if ((values[one] === undefined) === (values[other] === undefined)) return;
  const [missing, given] = values[one] === undefined ? [one, other] : [other, one];
  check.addIssue({ code: 'custom', path: [missing], message: `is missing; ${given} needs it` });
}

/** Requires that the duration `more` of the section `name` is at least the duration `less`. */
export function ordered<K extends string>(
  check: z.RefinementCtx,
  name: string,
  values: Readonly<Record<K, number>>,
  less: K,
  more: K,
): void {
  if (values[less] <= values[more]) return;
  check.addIssue({
    code: 'custom',
    path: [more],
    message: `must be at least ${name}.${less}, which is ${formatDuration(values[less])}`,
  });
}
