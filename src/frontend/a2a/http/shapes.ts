/**
 * The building blocks for the schemas of parameters. The SDK's decoders validate nothing: they turn any value into a
 * string, and drop what they don't expect. Unknown fields are ignored, as the specification says.
 */
import { z } from 'zod';
import { invalid } from '../../../std/errors.ts';
import { fieldAt } from '../binding/values.ts';
import { isObject } from './json-body.ts';

/** Returns the parameters as `schema` outputs them. @throws HubError `invalid`, naming the first wrong field. */
export function parseParams(schema: z.ZodType, params: unknown): unknown {
  const { data, error } = schema.safeParse(params);
  const [issue] = error?.issues ?? [];
  if (issue) throw invalid(fieldAt(issue.path), issue.message);
  return data;
}

/** A string. */
export const text = z.string('must be a string');

/** A boolean. */
export const flag = z.boolean('must be true or false');

/** An object with any content. It is not copied, because a copy would lose the key `__proto__`. */
export const struct = z.custom<object>(isObject, 'must be an object');

/** Bytes in either alphabet of base64, with or without padding. */
export const base64 = text.refine((value) => {
  const digits = value.replace(/={1,2}$/, '');
  const hasValidLength = digits === value ? value.length % 4 !== 1 : value.length % 4 === 0;
  return hasValidLength && !/[^\w+/-]/.test(digits);
}, 'must be base64');

/** An object with these fields. */
export function object<Shape extends z.core.$ZodShape>(shape: Shape): z.ZodObject<Shape> {
  return z.object(shape, 'must be an object');
}

/** A list. Its length is checked first, because each wrong item costs an issue. */
export function list(item: z.ZodType): z.ZodType {
  return z
    .custom<unknown[]>(Array.isArray, 'must be a list')
    .refine((items) => items.length <= MAX_ITEMS, `must have at most ${MAX_ITEMS} items`)
    .pipe(z.array(item));
}

/** Whether a field has a value. Null stands for an absent field. */
export function isSet(value: unknown): boolean {
  return value !== undefined && value !== null;
}

const MAX_ITEMS = 10_000;
