import type { z } from 'zod';
import { HubError } from '../../std/errors.ts';

/** Parses the JSON of a document, which `what` names in the error. @throws HubError `invalid` if it is not JSON. */
export function parse(what: string, text: string): unknown {
  try {
    return JSON.parse(text) as unknown;
  } catch (cause) {
    throw new HubError('invalid', `invalid ${what}: not JSON`, { cause });
  }
}

/** Parses a document and checks it against its schema. @throws HubError `invalid`, naming the first wrong property. */
export function readDocument<T>(what: string, schema: z.ZodType<T>, text: string): T {
  const result = schema.safeParse(parse(what, text));
  if (result.success) return result.data;
  const [first] = result.error.issues;
  const field = first?.path.join('.') ?? '';
  throw new HubError('invalid', `invalid ${what}: ${field || 'document'}: ${first?.message}`, { field });
}
