import { z } from '@hono/zod-openapi';
import type { TaskWait } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { WaitCause } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { keyOf } from '../parameters.ts';
import { timeOf, timeSchema } from './time.ts';

const CAUSES = {
  unknown: WaitCause.UNSPECIFIED,
  turn: WaitCause.TURN,
  delay: WaitCause.DELAY,
  backoff: WaitCause.BACKOFF,
  'no-worker': WaitCause.NO_WORKER,
  type: WaitCause.TYPE,
  credit: WaitCause.CREDIT,
  work: WaitCause.WORK,
  log: WaitCause.LOG,
  owner: WaitCause.OWNER,
  ending: WaitCause.ENDING,
  throttle: WaitCause.THROTTLE,
  suspect: WaitCause.SUSPECT,
  input: WaitCause.INPUT,
  'serial-key': WaitCause.SERIAL_KEY,
  paused: WaitCause.PAUSED,
  subtasks: WaitCause.SUBTASKS,
};

/** Why a task has not ended. */
export const causeSchema = keyOf(CAUSES).openapi('WaitCause');

/** What an unfinished task waits for. */
export const waitSchema = z.object({
  cause: causeSchema,
  until: timeSchema.optional().describe('The task is not delivered before this time.'),
  blockedBy: z.string().optional().describe('The id of the task that has its serial key.'),
  chain: z
    .array(z.object({ mailbox: z.string(), id: z.string(), cause: causeSchema }))
    .optional()
    .describe(
      'If the task waits for sub-tasks, or for a task that does: the tasks that it waits for, each for the next one.',
    ),
  cycle: z
    .literal(true)
    .optional()
    .describe('The last task of `chain` is this task or an earlier one of `chain`, so none of them can end.'),
});

/** The document for the wait of a task. */
export function waitDocument({
  cause,
  untilMs,
  blockedBy,
  chain,
  cycle,
}: TaskWait): z.infer<typeof waitSchema> {
  const steps = chain.map((step) => ({ mailbox: step.mailbox, id: step.taskId, cause: causeOf(step.cause) }));
  return {
    cause: causeOf(cause),
    until: timeOf(untilMs),
    blockedBy: blockedBy || undefined,
    chain: steps.length > 0 ? steps : undefined,
    cycle: cycle || undefined,
  };
}

/** The name of a cause. */
export function causeOf(cause: WaitCause): z.infer<typeof causeSchema> {
  return causeSchema.options.find((name) => CAUSES[name] === cause) ?? 'unknown';
}
