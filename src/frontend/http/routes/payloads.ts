import { hash } from 'node:crypto';
import { once } from 'node:events';
import { create } from '@bufbuild/protobuf';
import { RESPONSE_ALREADY_SENT } from '@hono/node-server/utils/response';
import { createRoute, z } from '@hono/zod-openapi';
import type { TaskClient } from '../../../api/client.ts';
import { sourceMailbox } from '../../../core/mailbox-name.ts';
import { HubError } from '../../../std/errors.ts';
import { beginDownload, requestedRange } from '../../../transport/http/api/byte-range.ts';
import { asBuffer } from '../../../wire/codec/bytes.ts';
import type { GetTaskResponse } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { GetTaskRequestSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { PayloadRef, Result, Task } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { isUnfinished } from '../../../wire/native/tasks/task-state.ts';
import type { TaskWithOutput } from '../streamed-result.ts';
import { getTaskWithOutput } from '../streamed-result.ts';
import { authenticateForTask } from '../authentication.ts';
import type { App, Bindings } from '../context.ts';
import { releaseAfter } from '../delivered-result.ts';
import { isErased, stateName, taskDocument } from '../documents/task.ts';
import { boolean, commonHeaders, taskPath } from '../parameters.ts';
import { PROBLEMS } from '../responses.ts';
import { tokenQuery } from './task.ts';

/** Adds the routes that download the payload and the result of a task, of any size. */
export function addPayloadRoutes(app: App): void {
  for (const part of ['payload', 'result'] as const) {
    app.openapi(routeOf(part), async ({ env, req, var: { client } }) => {
      const { mailbox, id: taskId } = req.valid('param');
      const request = {
        mailbox,
        taskId,
        includeTask: part === 'payload',
        includeResult: part === 'result',
        includeHistory: true,
      };
      const query = create(GetTaskRequestSchema, request);
      const found: TaskWithOutput = await (part === 'result'
        ? getTaskWithOutput(client, query, env.signal)
        : client.getTask(query));
      const options = req.valid('query');
      const acceptsFailure = 'ifSucceeded' in options && options.ifSucceeded === false;
      // A caller that may not read the result gets none of these.
      if (part === 'result' && !acceptsFailure && (found.result ?? found.record)) requireSuccess(found);
      const whole = wholeOf(found, part);
      if (!whole || found.incomplete || isErased(found))
        throw new HubError('not_found', part === 'payload' ? NO_PAYLOAD : whyNoResult(found, client));
      if (whole.payloadRef) await sendLarge(env, client, whole.payloadRef);
      else sendInline(env, whole.payload);
      if ('outcome' in whole && env.response.statusCode === 200) releaseAfter(env, client, whole);
      return RESPONSE_ALREADY_SENT;
    });
  }
}

type Part = 'payload' | 'result';

const NO_PAYLOAD =
  'the broker no longer stores the whole payload of this task; unless the task was erased, see history.omitPayloads and cluster.poolPayloads';

function whyNoResult(found: TaskWithOutput, client: TaskClient): string {
  const { id, mailbox, requester, state } = found.task!;
  const { record } = found;
  if (isUnfinished(found.task))
    return `the task ${id} is ${stateName(state)}, and has no result yet; read its events to wait for its end`;
  if (isErased(found)) return `the result of the task ${id} was erased`;
  if (!record && !client.mayReadOutput(sourceMailbox(mailbox), requester))
    return `the task ${id} has no result that this caller may read; use the credentials of its requester`;
  const what = !record
    ? 'does not store its result'
    : found.incomplete
      ? 'no longer stores its output'
      : `stores only ${record.result?.payload.length ?? 0} of the ${record.resultBytes} bytes of its result`;
  return `the task ${id} has ended, and the broker ${what}; to run it again, publish it under a new id`;
}

/** The publisher's content type is not repeated, because a browser would run a script that comes with its own type. */
const DOWNLOAD_HEADERS = new Map([
  ['content-type', 'application/octet-stream'],
  ['content-disposition', 'attachment'],
]);

function wholeOf({ task: view, result, record }: GetTaskResponse, part: Part): Task | Result | undefined {
  const [live, stored, bytes = 0] =
    part === 'payload'
      ? [view?.task, record?.task, record?.payloadBytes]
      : [result, record?.result, record?.resultBytes];
  return [live, stored].find((one) => one && (one.payloadRef !== undefined || one.payload.length >= bytes));
}

/** An empty file must not pass for the result of a task that has none. */
function requireSuccess(found: GetTaskResponse): void {
  const { state, error } = taskDocument(found, false);
  if (state !== 'failed' && state !== 'cancelled' && state !== 'expired') return;
  const end = state === 'cancelled' ? 'was cancelled' : `has ${state}`;
  throw new HubError('precondition', `the task ${end}${error === undefined ? '' : `: ${error}`}`);
}

/** The tag derives from the content, so it is the same on every broker, and differs if an id is used again. */
function etagOf(sha256: Buffer): string {
  return `"${sha256.toString('hex')}"`;
}

function sendInline({ request, response, buffer }: Bindings, payload: Uint8Array): void {
  const whole = { size: payload.length, etag: etagOf(hash('sha256', payload, 'buffer')) };
  const range = requestedRange(request, response, whole);
  buffer.resize(payload.length);
  beginDownload(response.setHeaders(DOWNLOAD_HEADERS), whole, range);
  response.end(payload.subarray(range?.start, range?.end));
}

/** The headers wait for the first chunk, so that an early error gets its status. A later one cuts the response off. */
async function sendLarge(
  { request, response, signal }: Bindings,
  client: TaskClient,
  ref: PayloadRef,
): Promise<void> {
  const sha256 = asBuffer(ref.sha256);
  const whole = { size: Number(ref.size), etag: etagOf(sha256) };
  const range = requestedRange(request, response, whole);
  const begin = (): void => {
    if (response.headersSent) return;
    response.setHeaders(DOWNLOAD_HEADERS).setHeader('repr-digest', `sha-256=:${sha256.toString('base64')}:`);
    beginDownload(response, whole, range);
  };
  const write = async (chunk: Buffer): Promise<void> => {
    begin();
    if (!response.write(chunk)) await once(response, 'drain', { signal });
  };
  try {
    const offset = request.method === 'HEAD' ? whole.size : (range?.start ?? 0);
    await client.downloadPayload({ ref, offset, end: range?.end, write });
  } catch (error) {
    throw signal.aborted ? new HubError('cancelled', 'the response has closed') : error;
  }
  begin();
  response.end();
}

const rangeHeaders = commonHeaders.extend({
  range: z
    .string()
    .optional()
    .describe('One range of bytes, such as `bytes=1000-`. Anything else is ignored.'),
  'if-range': z
    .string()
    .optional()
    .describe('An earlier `ETag`. If the bytes have changed, `Range` is ignored.'),
});

const bytesHeaders = z.object({
  ETag: z.string(),
  'Repr-Digest': z.string().optional().describe('The SHA-256 of a whole large payload or result (RFC 9530).'),
});

const BYTES = { 'application/octet-stream': { schema: { type: 'string', format: 'binary' } } } as const;

const resultQuery = tokenQuery.extend({
  ifSucceeded: boolean
    .optional()
    .describe(
      'With `false`, a task that has not succeeded returns the payload of its failure. Default: 409.',
    ),
});

function routeOf(part: Part) {
  return createRoute({
    method: 'get',
    path: `/v1/mailboxes/{mailbox}/tasks/{id}/${part}`,
    operationId: part === 'payload' ? 'downloadPayload' : 'downloadResult',
    tags: ['tasks'],
    summary: `Download the ${part} of a task`,
    description: 'A response that is shorter than its `Content-Length` has failed.',
    middleware: [authenticateForTask] as const,
    request: { params: taskPath, query: part === 'result' ? resultQuery : tokenQuery, headers: rangeHeaders },
    responses: {
      200: {
        description: 'The bytes. The task has their content type.',
        headers: bytesHeaders,
        content: BYTES,
      },
      206: {
        description: 'The bytes that `Range` asks for.',
        headers: bytesHeaders.extend({ 'Content-Range': z.string() }),
        content: BYTES,
      },
      ...PROBLEMS,
      ...(part === 'result' && {
        409: { ...PROBLEMS[409], description: 'The task has failed, was cancelled or has expired.' },
      }),
      416: { ...PROBLEMS[400], description: '`Range` begins after the last byte.' },
    },
  });
}
