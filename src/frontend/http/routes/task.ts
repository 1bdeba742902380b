import type { MessageInitShape } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import { createRoute, z } from '@hono/zod-openapi';
import { asksForNumber, withNumberAdvice } from '../../../core/question-number.ts';
import { HubError } from '../../../std/errors.ts';
import {
  CancelTaskRequestSchema,
  GetTaskRequestSchema,
  ReadEventsRequestSchema,
  SendInputRequestSchema,
} from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { CancelOutcome } from '../../../wire/gen/agenthub/v1/session_pb.ts';
import type { ContentSchema } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { getTaskWithOutput } from '../streamed-result.ts';
import { authenticateForTask } from '../authentication.ts';
import { readBody } from '../../../transport/http/api/body.ts';
import { parseJsonBody } from '../../../transport/http/api/json-body.ts';
import { decodeUtf8 } from '../body.ts';
import type { App } from '../context.ts';
import { mediaKind } from '../../../wire/native/tasks/payload-text.ts';
import { peek, releaseInlineAfter, releasing } from '../delivered-result.ts';
import { taskDocument, taskSchema } from '../documents/task.ts';
import { sendEvents } from '../event-stream.ts';
import { boolean, commonHeaders, eventNumber, idempotencyKey, taskPath, text } from '../parameters.ts';
import { BODY_OF_ANY_TYPE, EVENT_STREAM_CONTENT, json, okOrProblem, PROBLEMS } from '../responses.ts';

/** Adds the routes of one task, which also accept a task token. */
export function addTaskRoutes(app: App): void {
  app.openapi(getRoute, async (context) => {
    const { mailbox, id: taskId } = context.req.valid('param');
    const { client } = context.var;
    const { payload = false, explain = false, actions = false } = context.req.valid('query');
    // Whether a dead letter can be rerun depends on the task itself.
    const includeTask = payload || actions;
    const request = {
      mailbox,
      taskId,
      includeTask,
      explain,
      includeResult: true,
      includeHistory: true,
      includeFailures: true,
    };
    const response = await getTaskWithOutput(
      client,
      create(GetTaskRequestSchema, request),
      context.env.signal,
    );
    const document = json(context, 200, {
      ...taskDocument(response, payload),
      ...(response.incomplete && { incomplete: response.incomplete }),
      ...(actions && { actions: client.taskActions(response) }),
    });
    if (!context.req.valid('query').peek) releaseInlineAfter(context.env, client, response.result);
    return document;
  });

  app.openapi(eventsRoute, (context) => {
    const { env, req } = context;
    const { mailbox, id: taskId } = req.valid('param');
    // `EventSource` resumes with the same URL, so the header is the later cursor.
    const after = req.valid('header')['last-event-id'] ?? req.valid('query').after ?? 0;
    const { progress: withProgress = false } = req.valid('query');
    const request = create(ReadEventsRequestSchema, { mailbox, taskId, after, withProgress });
    const { client } = context.var;
    const pages = client.events(request, env.signal);
    return sendEvents(env, req.valid('query').peek ? pages : releasing(env, client, pages));
  });

  app.openapi(inputRoute, async (context) => {
    const { env, req } = context;
    const { mailbox, id: taskId } = req.valid('param');
    const { question = 0, name = '', onBehalfOf = '' } = req.valid('query');
    const limit = { name: 'limits.chunkBytes', bytes: env.api.chunkBytes };
    const { number, duplicate } = await context.var.client
      .sendInput(
        create(SendInputRequestSchema, {
          mailbox,
          taskId,
          inputId: req.valid('header')['idempotency-key'] ?? '',
          questionNumber: question,
          name,
          onBehalfOf,
          content: contentOf(await readBody(env, limit), req.header('content-type') ?? ''),
        }),
      )
      .catch((error: unknown) => {
        throw question === 0 && asksForNumber(error)
          ? withNumberAdvice(error, 'in the query, as ?question=<number>')
          : error;
      });
    return json(context, 200, { number, duplicate });
  });

  app.openapi(cancelRoute, async (context) => {
    const { mailbox, id: taskId } = context.req.valid('param');
    const { reason = '' } = context.req.valid('query');
    const { outcome } = await context.var.client.cancelTask(
      create(CancelTaskRequestSchema, { mailbox, taskId, reason }),
    );
    if (outcome === CancelOutcome.NOT_FOUND)
      throw new HubError('not_found', `there is no task ${taskId} in ${mailbox}`);
    return json(context, 200, {
      outcome: outcome === CancelOutcome.CANCELLED ? 'cancelled' : 'too_late',
    } as const);
  });
}

/** The query of a route that accepts a task token. */
export const tokenQuery = z.strictObject({
  token: z
    .string()
    .optional()
    .describe('A task token, for clients that can send no header, such as `EventSource`.'),
});

const getRoute = createRoute({
  method: 'get',
  path: '/v1/mailboxes/{mailbox}/tasks/{id}',
  operationId: 'getTask',
  tags: ['tasks'],
  summary: 'Get the state, question and result of a task',
  middleware: [authenticateForTask] as const,
  request: {
    params: taskPath,
    query: tokenQuery.extend({
      payload: boolean.optional().describe('Include the payload of the task.'),
      explain: boolean
        .optional()
        .describe('Include `wait`: what an unfinished task waits for. Not with a task token.'),
      actions: boolean.optional().describe('Include `actions`.'),
      peek,
    }),
    headers: commonHeaders,
  },
  responses: okOrProblem('The task.', taskSchema),
});

const eventsRoute = createRoute({
  method: 'get',
  path: '/v1/mailboxes/{mailbox}/tasks/{id}/events',
  operationId: 'readEvents',
  tags: ['tasks'],
  summary: 'Read the events of a task, while it runs or afterwards',
  description:
    'If the stream ends without the event `end`, request it again with `Last-Event-ID`, from any broker.',
  middleware: [authenticateForTask] as const,
  request: {
    params: taskPath,
    query: tokenQuery.extend({
      after: eventNumber(0).optional().describe('Like `Last-Event-ID`, which overrides it.'),
      progress: boolean.optional().describe('Include the event `progress`.'),
      peek,
    }),
    headers: commonHeaders.extend({
      'last-event-id': eventNumber(0)
        .optional()
        .describe('The number of the last event that the client has.'),
    }),
  },
  responses: {
    200: { description: 'Server-sent events.', content: EVENT_STREAM_CONTENT },
    204: { description: 'The client has all events, including `end`.' },
    ...PROBLEMS,
  },
});

const inputRoute = createRoute({
  method: 'post',
  path: '/v1/mailboxes/{mailbox}/tasks/{id}/input',
  operationId: 'sendInput',
  tags: ['tasks'],
  summary: 'Answer the question of a task or of a descendant, or send an input with a name',
  description: 'The body is the input: text, JSON or bytes, as its `Content-Type` says.',
  middleware: [authenticateForTask] as const,
  request: {
    params: taskPath,
    query: tokenQuery.extend({
      question: eventNumber(1)
        .optional()
        .describe(
          'The number of the question that the input answers. Without it and a `name`, the input is refused if the task has had another question.',
        ),
      name: text
        .optional()
        .describe(
          'The name under which the handler receives the input. The task keeps the input until then.',
        ),
      onBehalfOf: text
        .optional()
        .describe('The user for whom the caller answers. The name is recorded, and grants nothing.'),
    }),
    headers: commonHeaders.extend({
      'idempotency-key': idempotencyKey.describe('The id of the input. Sending it again has no effect.'),
    }),
    body: BODY_OF_ANY_TYPE,
  },
  responses: okOrProblem(
    'The input is durable.',
    z.object({
      number: z.int().describe('The number of its event.'),
      duplicate: z.boolean().describe('The task already had an input with this id.'),
    }),
  ),
});

const cancelRoute = createRoute({
  method: 'post',
  path: '/v1/mailboxes/{mailbox}/tasks/{id}/cancel',
  operationId: 'cancelTask',
  tags: ['tasks'],
  summary: 'Cancel a task',
  middleware: [authenticateForTask] as const,
  request: {
    params: taskPath,
    query: tokenQuery.extend({ reason: z.string().optional().describe('Becomes the error of the task.') }),
    headers: commonHeaders,
  },
  responses: okOrProblem(
    'The task is cancelled, or had already ended.',
    z.object({ outcome: z.enum(['cancelled', 'too_late']) }),
  ),
});

/** Only bounds the time for parsing. What a worker can read is left to the worker. */
const MAX_INPUT_DEPTH = 10_000;

function contentOf(body: Buffer, contentType: string): MessageInitShape<typeof ContentSchema> {
  const kind = mediaKind(contentType);
  if (kind === 'data') return { value: { case: 'data', value: body }, contentType };
  if (kind === 'json') return { value: { case: 'json', value: parseJsonBody(body, MAX_INPUT_DEPTH).text } };
  return { value: { case: 'text', value: decodeUtf8(body, 'body') } };
}
