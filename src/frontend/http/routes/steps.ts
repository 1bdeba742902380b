import { create } from '@bufbuild/protobuf';
import { createRoute, z } from '@hono/zod-openapi';
import { HubError } from '../../../std/errors.ts';
import { WakeTaskRequestSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { readStep, readSteps } from '../../../wire/native/streams/step-reader.ts';
import { authenticate, authenticateForTask } from '../authentication.ts';
import type { App } from '../context.ts';
import { contentDocument, contentSchema } from '../documents/content.ts';
import { stepDocument, stepSchema } from '../documents/step.ts';
import { journalOf } from '../journal.ts';
import { commonHeaders, eventNumber, noParameters, paging, taskPath } from '../parameters.ts';
import { json, nextPageOf, nextPageToken, okOrProblem, PROBLEMS } from '../responses.ts';
import { tokenQuery } from './task.ts';

/** Adds the routes for the steps of a task. A task token can list them, but neither get results nor end a sleep. */
export function addStepRoutes(app: App): void {
  app.openapi(listRoute, async (context) => {
    const { mailbox, id: taskId } = context.req.valid('param');
    const { pageSize: limit, pageToken } = context.req.valid('query');
    const journal = journalOf(context.var.client, { mailbox, taskId });
    const range = { after: Number(pageToken), limit };
    const { steps, next } = await readSteps(journal, context.env.clock.now(), range);
    return json(context, 200, {
      steps: steps.map(stepDocument),
      ...nextPageOf({ nextPageToken: String(next ?? '') }),
    });
  });

  app.openapi(getRoute, async (context) => {
    const { mailbox, id: taskId, number } = context.req.valid('param');
    const journal = journalOf(context.var.client, { mailbox, taskId }, { withResults: true });
    const step = await readStep(journal, number, context.env.clock.now());
    if (!step) throw new HubError('not_found', `task ${taskId} has no step with the number ${number}`);
    const result = step.result && { result: contentDocument(step.result) };
    return json(context, 200, { ...stepDocument(step), ...result });
  });

  app.openapi(wakeRoute, async (context) => {
    const { mailbox, id: taskId } = context.req.valid('param');
    await context.var.client.wakeTask(create(WakeTaskRequestSchema, { mailbox, taskId }));
    return context.body(null, 204);
  });
}

const listRoute = createRoute({
  method: 'get',
  path: '/v1/mailboxes/{mailbox}/tasks/{id}/steps',
  operationId: 'listSteps',
  tags: ['tasks'],
  summary: 'List the steps, questions and sleeps of a task, with their times and cost',
  description: 'A step is listed when it has ended, so an inner step precedes the step around it.',
  middleware: [authenticateForTask] as const,
  request: {
    params: taskPath,
    query: tokenQuery.extend({
      pageSize: paging.pageSize,
      pageToken: z
        .string()
        .regex(/^\d{0,9}$/, 'must be the nextPageToken of the previous page')
        .default('')
        .describe('`nextPageToken` of the previous page.'),
    }),
    headers: commonHeaders,
  },
  responses: okOrProblem('One page.', z.object({ steps: z.array(stepSchema), nextPageToken })),
});

const getRoute = createRoute({
  method: 'get',
  path: '/v1/mailboxes/{mailbox}/tasks/{id}/steps/{number}',
  operationId: 'getStep',
  tags: ['tasks'],
  summary: 'Get a step with its result',
  description: 'The caller must be allowed to read both the events and the payload of the task.',
  middleware: [authenticate] as const,
  request: {
    params: taskPath.extend({
      number: eventNumber(1).openapi({ description: 'The `number` of the step.', param: { required: true } }),
    }),
    ...noParameters,
  },
  responses: okOrProblem(
    'The step.',
    z.object({
      ...stepSchema.shape,
      result: contentSchema
        .optional()
        .describe('The result or the answer. Absent if there is none, or if the history has dropped it.'),
    }),
  ),
});

const wakeRoute = createRoute({
  method: 'post',
  path: '/v1/mailboxes/{mailbox}/tasks/{id}/wake',
  operationId: 'wakeTask',
  tags: ['tasks'],
  summary: 'End the sleep of a task, or try a held task now',
  middleware: [authenticate] as const,
  request: { params: taskPath, ...noParameters },
  responses: { 204: { description: 'The task is queued again.' }, ...PROBLEMS },
});
