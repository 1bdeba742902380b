import { z } from 'zod';
import type { AnyKind, Kind } from '../kinds.ts';
import { advice } from '../kinds.ts';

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
    check.addIssue(`is not accepted; ${advice(kind)}`);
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
