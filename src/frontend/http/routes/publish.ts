import { create } from '@bufbuild/protobuf';
import { RESPONSE_ALREADY_SENT } from '@hono/node-server/utils/response';
import { createRoute, z } from '@hono/zod-openapi';
import type { Client } from '../../../api/client.ts';
import { BROADCAST, capabilityOf } from '../../../core/mailbox-name.ts';
import type { TaskAddress } from '../../../core/task-name.ts';
import { invalid, retryable } from '../../../std/errors.ts';
import { acceptsEventStream, beginEventStream } from '../../../transport/http/api/event-stream.ts';
import { GetTaskRequestSchema, ReadEventsRequestSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { Durability } from '../../../wire/gen/agenthub/v1/session_pb.ts';
import type { Task } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { TaskSchema } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { traceContextOf, traceHeaders } from '../../../wire/native/tasks/trace-context.ts';
import { endWithOutput, getTaskWithOutput, outputBeforeQuestion } from '../streamed-result.ts';
import { authenticate } from '../authentication.ts';
import { CALLBACK_OPERATION } from '../callback.ts';
import type { App, Bindings } from '../context.ts';
import { releaseInlineAfter, releasing } from '../delivered-result.ts';
import { contentSchema } from '../documents/content.ts';
import { endedDocument, taskDocument, taskSchema } from '../documents/task.ts';
import { sendEvents } from '../event-stream.ts';
import { checkNewTaskId, locationHeader, locationOf } from '../location.ts';
import {
  boolean,
  commonHeaders,
  eventNumber,
  headerPairs,
  idempotencyKey,
  keyOf,
  mailboxPath,
  milliseconds,
  text,
} from '../parameters.ts';
import { BODY_OF_ANY_TYPE, EVENT_STREAM_CONTENT, json, jsonResponse, PROBLEMS } from '../responses.ts';
import { bodyOf } from '../task-body.ts';
import { optionParameters, optionsOf } from '../task-options.ts';
import { parentOf, parentParameters } from '../task-parent.ts';
import { waitForEnd } from '../wait.ts';

/** Adds the route that publishes a task. */
export function addPublishRoute(app: App): void {
  app.openapi(route, async (context) => {
    const { env, req } = context;
    const { client } = context.var;
    const { mailbox } = req.valid('param');
    const query = req.valid('query');
    const wantsEvents = acceptsEventStream(req.header('accept'));
    const headers = req.valid('header');
    const newTask = taskOf(client, mailbox, query, headers);
    const after = headers['last-event-id'] ?? 0;
    const withProgress = query.progress ?? false;
    if (wantsEvents && after > 0) return resumeEvents(client, env, newTask, { after, withProgress });
    // A client takes a refusal to mean that nothing was published.
    if (wantsEvents || query.wait !== undefined) client.requireOutputAccess(mailbox, newTask.requester);
    const name = await publish(client, env, newTask, query);
    const accepted = { id: name.taskId, mailbox };
    env.response.setHeader('location', locationOf(accepted));
    try {
      if (wantsEvents) {
        const request = create(ReadEventsRequestSchema, { ...name, withProgress });
        return await sendEvents(env, releasing(env, client, client.events(request, env.signal)));
      }
      if (query.wait === undefined) return json(context, 202, accepted);
      const end = await waitForEnd(client, name, { ms: query.wait, clock: env.clock, signal: env.signal });
      if (end) {
        const response = json(
          context,
          200,
          endedDocument(await endWithOutput(client, name, end, env.signal)),
        );
        releaseInlineAfter(env, client, end.result);
        return response;
      }
      if (env.signal.aborted) return json(context, 202, accepted);
      const request = create(GetTaskRequestSchema, { ...name, includeResult: true, includeHistory: true });
      const found = await getTaskWithOutput(client, request, env.signal);
      const task = taskDocument(found, false);
      if (task.finishedAt !== undefined) {
        const ended = task.result?.truncated
          ? { ...task, result: undefined, incomplete: true as const }
          : { ...task, incomplete: found.incomplete };
        const response = json(context, 200, ended);
        releaseInlineAfter(env, client, found.result);
        return response;
      }
      return json(context, 202, {
        ...task,
        output: task.question && (await outputBeforeQuestion(client, name)),
      });
    } catch (error) {
      // The task is published. An error that invites a retry would make the client publish it again.
      if (!retryable(error)) throw error;
      if (!wantsEvents) return json(context, 202, accepted);
      beginEventStream(env.response);
      env.response.end();
      return RESPONSE_ALREADY_SENT;
    }
  });
}

const DAY_MS = 86_400_000;
const NO_BYTES = new Uint8Array();

const DURABILITIES = {
  memory: Durability.MEMORY,
  stored: Durability.STORED,
  replicated: Durability.REPLICATED,
  synced: Durability.SYNCED,
};

const querySchema = z.strictObject({
  type: text.optional().describe('The kind of work. Default: the capability of a `type:` mailbox.'),
  requester: text
    .optional()
    .describe(
      "The agent whose permissions apply to the task's events and result. Default: the caller, under a policy.",
    ),
  header: headerPairs.optional().describe('A header of the task, as `name=value`.'),
  ...optionParameters,
  ...parentParameters.shape,
  durability: keyOf(DURABILITIES).optional().describe('Refuse the task if the log is less durable.'),
  wait: milliseconds(0, DAY_MS / 24, 'Time to wait for the result.'),
  keepResult: boolean
    .optional()
    .describe(
      'With `false`, only the history has the result. By default, an unread result stays for `retention.resultMs`.',
    ),
  progress: boolean.optional().describe('With `Accept: text/event-stream`: include the event `progress`.'),
  callback: text
    .optional()
    .describe(
      'A URL to which the broker posts the task when it has ended. `webhooks.allow` must have its origin.',
    ),
});

const headersSchema = commonHeaders.extend({
  'idempotency-key': idempotencyKey.describe(
    'The id of the task. Sending it again attaches to the existing task, or is a 409 if the body or the requester differs.',
  ),
  'last-event-id': eventNumber(0)
    .optional()
    .describe('Resumes the events of the task that `Idempotency-Key` names, and publishes nothing.'),
  traceparent: z.string().optional().describe('W3C trace context, which the worker continues.'),
  tracestate: z.string().optional(),
});

const acceptedSchema = z
  .object({ ...taskSchema.shape, output: contentSchema })
  .partial()
  .required({ id: true, mailbox: true });

const route = createRoute({
  method: 'post',
  path: '/v1/mailboxes/{mailbox}/tasks',
  operationId: 'publishTask',
  tags: ['tasks'],
  summary: 'Publish a task',
  description:
    'The body is the payload, of up to `limits.payloadBytes`. With `Accept: text/event-stream`, the response has the events of the task. With `ifBusy=reject`, a busy `serialKey` is a 409.',
  middleware: [authenticate] as const,
  request: { params: mailboxPath, query: querySchema, headers: headersSchema, body: BODY_OF_ANY_TYPE },
  responses: {
    200: {
      description: 'The task has ended within `wait`, in any state; or its events.',
      headers: locationHeader,
      content: {
        'application/json': { schema: taskSchema },
        ...EVENT_STREAM_CONTENT,
      },
    },
    202: {
      ...jsonResponse(
        'The task is durable. After `wait`, the response also has its state, and if it is suspended its question and the `output` since its last input. A question of a descendant ends the wait too.',
        acceptedSchema,
      ),
      headers: locationHeader,
    },
    204: { description: 'With `Last-Event-ID`: the client has all events, including `end`.' },
    ...PROBLEMS,
  },
  callbacks: { ended: { '{$request.query.callback}': { post: CALLBACK_OPERATION } } },
});

/** The task of a request, without its payload. */
function taskOf(
  client: Client,
  mailbox: string,
  query: z.output<typeof querySchema>,
  { 'idempotency-key': id = '', traceparent = '', tracestate }: z.output<typeof headersSchema>,
): Task {
  if (mailbox === BROADCAST)
    throw invalid('mailbox', 'a broadcast has no result to read; publish it over gRPC');
  checkNewTaskId(id);
  const trace = traceContextOf(traceparent, tracestate);
  return create(TaskSchema, {
    id,
    to: mailbox,
    type: query.type ?? capabilityOf(mailbox),
    requester: query.requester ?? client.defaultRequester,
    headers: { ...(trace && traceHeaders(trace)), ...query.header },
    ...optionsOf(query),
    ...parentOf(query, mailbox),
    retain: true,
    noReply: true,
    keepResult: query.keepResult ?? true,
  });
}

/**
 * Continues the stream of a repeated request. Nothing is published: if the broker has forgotten the id, a new task would
 * run, and the client would miss its first events.
 */
function resumeEvents(
  client: Client,
  bindings: Bindings,
  { id, to: mailbox }: Task,
  options: { readonly after: number; readonly withProgress: boolean },
): Promise<Response> {
  const { request, response, signal } = bindings;
  if (id === '')
    throw invalid(
      'last-event-id',
      'names no task without an Idempotency-Key; send the same key with each request, or resume with a GET of <Location>/events',
    );
  // Many clients read the response only after they have sent the whole body.
  request.resume();
  response.setHeader('location', locationOf({ id, mailbox }));
  const pages = client.events(create(ReadEventsRequestSchema, { mailbox, taskId: id, ...options }), signal);
  return sendEvents(bindings, releasing(bindings, client, pages));
}

/** Publishes the task with the body as its payload. Nothing refers to the body afterwards, so a wait does not hold it. */
async function publish(
  client: Client,
  bindings: Bindings,
  task: Task,
  { durability: level, callback }: z.output<typeof querySchema>,
): Promise<TaskAddress> {
  task.contentType = bindings.request.headers['content-type'] ?? '';
  Object.assign(task, await bodyOf(task, client, bindings));
  const durability = level === undefined ? Durability.UNSPECIFIED : DURABILITIES[level];
  const published =
    callback === undefined
      ? client.publishTask(task, { durability })
      : client.webhooks.publish(task, { url: callback, format: 'task' }, { durability });
  const { id } = await published.finally(() => bindings.buffer.resize(0));
  task.payload = NO_BYTES;
  return { mailbox: task.to, taskId: id };
}
