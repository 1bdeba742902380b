import { z } from '@hono/zod-openapi';
import type {
  ReplayFromStepRequest,
  ReplayFromStepResponse,
} from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { text } from '../parameters.ts';

/** The most tasks that one plan has. */
export const MAX_PLANNED_TASKS = 1000;

const callSchema = z.object({
  id: z.string(),
  kind: z.enum(['step', 'ask']),
  name: z.string().optional(),
  key: z.string().optional().describe('Absent unless the caller may manage the mailbox.'),
  succeeded: z.boolean().describe('The step had succeeded, or the question had an answer.'),
});

const confirmedTask = z.object({
  id: text,
  confirmation: text.describe('Valid only for this step, and for the dead letter as it was listed.'),
});

/** The fields of a {@link stepReplayPlanSchema} that confirm it. Others are ignored, so a caller can send the whole plan. */
export const stepReplayRequestSchema = z.object({
  step: text,
  budget: z.int().min(1).optional(),
  tasks: z.array(confirmedTask).min(1).max(MAX_PLANNED_TASKS),
});

/** What a replay from a step would do. */
export const stepReplayPlanSchema = stepReplayRequestSchema
  .extend({
    tasks: z.array(
      confirmedTask.extend({
        calls: z.array(callSchema).describe('Up to 100 of the steps and questions that run again.'),
        callCount: z.int(),
        cautions: z.array(z.string()).describe('Further risks that the confirmation accepts.'),
      }),
    ),
    skipped: z
      .array(z.object({ id: z.string(), reason: z.string() }))
      .describe('The first of the tasks that stay.'),
    skippedCount: z.int(),
    remaining: z
      .int()
      .describe('Dead letters that did not fit into this plan. Replay it, and get another one.'),
  })
  .openapi('StepReplayPlan');

/** The document for the response to a request without confirmations. */
export function stepReplayPlanDocument(
  { step, budget }: ReplayFromStepRequest,
  { tasks, skipped, skippedCount, remaining }: ReplayFromStepResponse,
): z.infer<typeof stepReplayPlanSchema> {
  return {
    step,
    budget: Number(budget) || undefined,
    tasks: tasks.map(({ taskId, calls, callCount, cautions, confirmation }) => ({
      id: taskId,
      calls: calls.map(({ id, isQuestion, name, key, succeeded }) => ({
        id,
        kind: isQuestion ? 'ask' : 'step',
        name: name || undefined,
        key: key || undefined,
        succeeded,
      })),
      callCount,
      cautions,
      confirmation,
    })),
    skipped: skipped.map(({ taskId, reason }) => ({ id: taskId, reason })),
    skippedCount: Number(skippedCount),
    remaining: Number(remaining),
  };
}
