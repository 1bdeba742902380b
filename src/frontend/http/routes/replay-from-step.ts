import { create } from '@bufbuild/protobuf';
import { createRoute, z } from '@hono/zod-openapi';
import { HubError } from '../../../std/errors.ts';
import { readBody } from '../../../transport/http/api/body.ts';
import { parseJsonBody } from '../../../transport/http/api/json-body.ts';
import { ReplayFromStepRequestSchema } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { ADMINISTRATION } from '../authentication.ts';
import { fieldError } from '../body.ts';
import type { App } from '../context.ts';
import {
  MAX_PLANNED_TASKS,
  stepReplayPlanDocument,
  stepReplayPlanSchema,
  stepReplayRequestSchema,
} from '../documents/step-replay.ts';
import { integer, mailboxPath, noParameters, text } from '../parameters.ts';
import { json, okOrProblem } from '../responses.ts';
import { selection, selectionOf } from './dead-letters.ts';

const PATH = '/v1/mailboxes/{mailbox}/dead-letters/replay-from-step';
const MAX_BODY_DEPTH = 8;

/** The length is checked first, because an error for each element of a huge list would block the process. */
const bodySchema = z
  .looseObject({ tasks: z.array(z.any()).max(MAX_PLANNED_TASKS) })
  .transform((body): unknown => body)
  .pipe(stepReplayRequestSchema);

/** Adds the routes that plan and confirm a replay from a step. */
export function addReplayFromStepRoutes(app: App): void {
  app.openapi(planRoute, async (context) => {
    const { step, budget = 0, ...query } = context.req.valid('query');
    const request = create(ReplayFromStepRequestSchema, {
      ...context.req.valid('param'),
      ...selectionOf(query),
      step,
      budget: BigInt(budget),
    });
    const plan = await context.var.client.admin.replayFromStep(request);
    return json(context, 200, stepReplayPlanDocument(request, plan));
  });

  app.openAPIRegistry.register('StepReplayRequest', stepReplayRequestSchema);
  app.openapi(replayRoute, async (context) => {
    const body = parseJsonBody(await readBody(context.env), MAX_BODY_DEPTH).value;
    const parsed = bodySchema.safeParse(body);
    if (!parsed.success) throw fieldError(parsed.error, stepReplayRequestSchema);
    const { step, budget = 0, tasks } = parsed.data;
    const outcome = await context.var.client.admin.replayFromStep(
      create(ReplayFromStepRequestSchema, {
        ...context.req.valid('param'),
        step,
        budget: BigInt(budget),
        taskIds: tasks.map(({ id }) => id),
        confirmations: tasks.map(({ confirmation }) => confirmation),
      }),
    );
    const replayed = outcome.tasks.length;
    if (replayed === tasks.length) return json(context, 200, { replayed });
    const [first] = outcome.skipped;
    const cause = first ? `skipped ${first.taskId}: ${first.reason}` : 'get a new plan for the others';
    throw new HubError('precondition', `replayed ${replayed} of ${tasks.length}; ${cause}`, {
      field: 'tasks',
    });
  });
}

const planRoute = createRoute({
  method: 'get',
  path: PATH,
  operationId: 'planReplayFromStep',
  ...ADMINISTRATION,
  summary: 'List what a replay of dead letters from a step would run again',
  description:
    'Without `id`, a task is skipped if a later or inner step has succeeded, or if it has a caution other than its age.',
  request: {
    ...selection,
    query: selection.query.extend({
      step: text.describe(
        'The name of a step, `name:key`, `name#last`, or its id. It must match exactly one step of a task.',
      ),
      budget: integer(1, Number.MAX_SAFE_INTEGER)
        .optional()
        .describe('Raise the budget of each task to this total, which includes what the task has spent.'),
    }),
  },
  responses: okOrProblem('The plan. To confirm it, post it to this path.', stepReplayPlanSchema),
});

const replayRoute = createRoute({
  method: 'post',
  path: PATH,
  operationId: 'replayFromStep',
  ...ADMINISTRATION,
  summary: 'Replay the dead letters of a plan from its step',
  description:
    'If some tasks have changed since the plan, only the others are replayed, and the response is 409.',
  request: {
    params: mailboxPath,
    ...noParameters,
    // With a zod schema here, Hono would read the body itself, without the limits.
    body: {
      required: true,
      content: { 'application/json': { schema: { $ref: '#/components/schemas/StepReplayRequest' } } },
    },
  },
  responses: okOrProblem('All tasks were replayed.', z.object({ replayed: z.int() })),
});
