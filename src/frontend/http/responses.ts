import { z } from '@hono/zod-openapi';
import type { Context, TypedResponse } from 'hono';
import type { ContentfulStatusCode } from 'hono/utils/http-status';
import type { JSONParsed } from 'hono/utils/types';
import { ERRORS } from '../../std/errors.ts';
import { EVENT_STREAM } from '../../transport/http/api/event-stream.ts';
import { serialize } from '../../transport/http/api/json.ts';
import { PROBLEM_JSON } from '../../transport/http/api/problem.ts';
import type { AppEnv } from './context.ts';
import { EVENT_SCHEMAS } from './documents/events.ts';

/** Responds with a document. @throws HubError `exhausted` if the buffer budget has no room for it. */
export function json<Env extends AppEnv, Document extends object, Status extends ContentfulStatusCode>(
  context: Context<Env>,
  status: Status,
  document: Document,
): Response & TypedResponse<JSONParsed<Document>, Status, 'json'> {
  const { buffer }: AppEnv['Bindings'] = context.env;
  const body = `${serialize(document)}\n`;
  buffer.resize(body.length);
  const response: Response = context.body(body, status, { 'content-type': 'application/json' });
  return response as Response & TypedResponse<JSONParsed<Document>, Status, 'json'>;
}

/** Describes a JSON response of a route. */
export function jsonResponse<Schema extends z.ZodType>(description: string, schema: Schema) {
  return { description, content: { 'application/json': { schema } } };
}

/** Describes a request body that the route reads itself. */
export const BODY_OF_ANY_TYPE = {
  content: {
    'text/plain': { schema: { type: 'string' } },
    'application/json': { schema: {} },
    '*/*': { schema: { type: 'string', format: 'binary' } },
  },
} as const;

/** Describes a response of server-sent events. */
export const EVENT_STREAM_CONTENT = {
  [EVENT_STREAM]: {
    schema: z.object({
      id: z.string().optional().describe('The number of the event, from 1.'),
      event: z.enum(Object.keys(EVENT_SCHEMAS)).optional().describe('Ignore names that you do not know.'),
      data: z
        .string()
        .optional()
        .describe('JSON, with the schema that is named after the event, such as AttemptEvent for `attempt`.'),
    }),
  },
};

/** The field of a page that leads to the next one. */
export const nextPageToken = z
  .string()
  .optional()
  .describe('`pageToken` for the next page. Absent on the last page.');

/** The {@link nextPageToken} of a page, if there are more pages. */
export function nextPageOf(page: { readonly nextPageToken: string }): { nextPageToken?: string } {
  return page.nextPageToken === '' ? {} : { nextPageToken: page.nextPageToken };
}

/** The field of a page that says what the page lacks. */
export const missingPools = z
  .array(z.string())
  .describe('Pools without a live broker, whose entries are missing.');

const problemSchema = z
  .object({
    title: z.string(),
    status: z.int(),
    detail: z.string().describe('What happened, and what to do about it.'),
    code: z.enum(Object.keys(ERRORS)),
    field: z.string().optional().describe('The invalid input.'),
    limit: z.string().optional().describe('The configuration key of the limit that was reached.'),
  })
  .openapi('Problem');

function problem(description: string) {
  return { description, content: { [PROBLEM_JSON]: { schema: problemSchema } } };
}

const retryAfter = z.object({ 'Retry-After': z.int().describe('Seconds to wait before a retry.') });

/** Describes the errors of all routes. */
export const PROBLEMS = {
  400: problem('The request is invalid.'),
  401: problem('The credentials are missing or invalid.'),
  403: problem('The caller, or the page that it runs in, may not do this.'),
  404: problem('There is no such task or resource.'),
  409: problem('The state of the task or the cluster does not allow this.'),
  413: problem('The body is too large.'),
  429: { ...problem('A limit was reached.'), headers: retryAfter },
  503: { ...problem('The broker is unavailable for the moment.'), headers: retryAfter },
};

/** The responses of a route that succeeds with a JSON document. */
export function okOrProblem<Schema extends z.ZodType>(description: string, schema: Schema) {
  return { 200: jsonResponse(description, schema), ...PROBLEMS };
}
