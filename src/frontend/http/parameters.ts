import { z } from '@hono/zod-openapi';
import { advice, duration } from '../../config/kinds.ts';
import type { HubError } from '../../std/errors.ts';
import { invalid } from '../../std/errors.ts';
import { decodeUtf8 } from './body.ts';

/** Text that is not empty. An empty filter or id is usually an unset variable, and must not stand for "all". */
export const text = z.string().min(1);

/** The path parameters of a mailbox. */
export const mailboxPath = z.object({
  mailbox: text.openapi({ description: 'An agent id, or `type:` and a task type.', example: 'type:chat' }),
});

/** The path parameters of a task. */
export const taskPath = mailboxPath.extend({ id: text.describe('The id of the task.') });

/** The headers that all routes accept. */
export const commonHeaders = z.object({
  'agenthub-namespace': z
    .string()
    .regex(/^[a-z0-9._-]{0,63}$/)
    .optional()
    .describe("The namespace to work in. Default: the caller's own."),
});

/** The request of a route that takes no query parameters. */
export const noParameters = { query: z.strictObject({}), headers: commonHeaders };

/** The header `Idempotency-Key`, whose bytes are UTF-8. */
export const idempotencyKey = text
  .transform((value) => decodeUtf8(Buffer.from(value, 'latin1'), 'idempotency-key'))
  .optional();

/** The query parameters of a paged list. */
export const paging = {
  pageSize: integer(1, 1000).default(100),
  pageToken: z.string().default('').describe('`nextPageToken` of the previous page, with the same filters.'),
};

/** The query parameter that filters a list by name. */
export const prefix = z.string().default('').describe('Only names that start with this.');

/** `true` or `false`. */
export const boolean = z.preprocess(
  (value) => (value === 'true' || value === 'false' ? value === 'true' : value),
  z.boolean(),
);

/** Task headers as `name=value`, in a repeated parameter. */
export const headerPairs = repeated(z.string().regex(/^[^=]+=/, 'must be name=value')).transform(
  (pairs): Record<string, string> =>
    Object.fromEntries(
      pairs.map((pair) => [pair.slice(0, pair.indexOf('=')), pair.slice(pair.indexOf('=') + 1)]),
    ),
);

/** A whole number in decimal digits. */
export function integer(min: number, max: number) {
  const parse = (value: unknown): unknown =>
    typeof value === 'string' && /^\d+$/.test(value) ? Number(value) : value;
  return z.preprocess(parse, z.int().min(min).max(max));
}

/** The number of an event. */
export function eventNumber(min: number) {
  return integer(min, 2 ** 32 - 1);
}

/** An optional duration such as `30s`, as milliseconds. */
export function milliseconds(minMs: number, maxMs: number, description: string) {
  const kind = duration(minMs, maxMs);
  return z
    .string()
    .regex(/^(\d+|(\d+(\.\d+)?(ms|s|m|h|d))+)$/, advice(kind))
    .transform((value, check) => {
      const ms = kind.parse(value);
      if (ms === undefined) check.addIssue(advice(kind));
      return ms ?? z.NEVER;
    })
    .optional()
    .openapi({ description: `${description} Accepts ${kind.accepts}.`, example: '30s' });
}

/** A parameter that may be given several times. */
export function repeated<Item extends z.ZodType>(item: Item) {
  return z.preprocess((value) => [value].flat(), z.array(item));
}

/** One of the keys of a table. */
export function keyOf<Key extends string>(table: Readonly<Record<Key, unknown>>) {
  return z.enum(Object.keys(table) as Key[]);
}

/** Some of these words, in a parameter that is repeated or comma-separated. */
export function words<const Word extends string>(accepted: readonly Word[]) {
  return z.preprocess((value) => String(value).split(','), z.array(z.enum(accepted)));
}

/** The error for the first invalid parameter of a request. */
export function parameterError({ issues: [issue] }: z.ZodError): HubError {
  if (issue?.code === 'unrecognized_keys')
    return invalid(issue.keys[0]!, 'unknown parameter; see /v1/openapi.json');
  return invalid(String(issue?.path[0]), issue?.message ?? 'is invalid');
}
