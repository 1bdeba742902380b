import { z } from '@hono/zod-openapi';
import type { TaskWait } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { WaitCause } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { causeName, CAUSES_BY_NAME } from '../../../wire/native/tasks/task-state.ts';
import { keyOf } from '../parameters.ts';
import { timeOf, timeSchema } from './time.ts';

/** The causes for which the broker does not count workers. */
const OUTSIDE_QUEUE: ReadonlySet<WaitCause> = new Set([
  WaitCause.WORK,
  WaitCause.SUBTASKS,
  WaitCause.STEP_COST,
  WaitCause.INPUT,
  WaitCause.ENDING,
]);

/** Why a task has not ended. */
export const causeSchema = keyOf(CAUSES_BY_NAME).openapi('WaitCause');

/** What an unfinished task waits for. */
export const waitSchema = z.object({
  cause: causeSchema,
  until: timeSchema
    .optional()
    .describe('The task is not delivered before this time. For the cause `input`: the timeout.'),
  blockedBy: z.string().optional().describe('The id of the task that has its serial key.'),
  throttledKey: z
    .string()
    .optional()
    .describe('Its fairness key, if that has reached a limit per key. Empty for the tasks without a key.'),
  ahead: z
    .int()
    .optional()
    .describe('How many tasks come before it, if any. 100,000 stands for that many or more.'),
  workers: z.int().optional().describe('For a queued or delayed task: how many workers its mailbox has.'),
  willing: z.int().optional().describe('How many of those accept its type.'),
  setAside: z
    .array(z.string())
    .optional()
    .describe(
      'The agents of up to ten workers that get only trial tasks, because other workers have completed several tasks that they failed in a row.',
    ),
  avoided: z
    .int()
    .optional()
    .describe(
      "How many free workers don't get the task now, because they have failed, or have not completed a task yet.",
    ),
  avoidedUntil: timeSchema
    .optional()
    .describe(
      'When one of those free workers may get the task. If another task starts first, the wait can restart.',
    ),
  awaitsTrial: z
    .literal(true)
    .optional()
    .describe(
      'The wait has no time limit, because the task has one attempt left, it has failed on the free workers, and they are set aside. The wait ends when one of them completes any new task, or restarts.',
    ),
  holderGone: z
    .literal(true)
    .optional()
    .describe('The worker to which it is leased has lost its connection, or detached.'),
  error: z.string().optional().describe('The error of its latest attempt.'),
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
export function waitDocument(wait: TaskWait): z.infer<typeof waitSchema> {
  const { cause, untilMs, blockedBy, ahead, workers, willing, holderGone, error, chain, cycle } = wait;
  const steps = chain.map((step) => ({
    mailbox: step.mailbox,
    id: step.taskId,
    cause: causeName(step.cause),
  }));
  return {
    cause: causeName(cause),
    until: timeOf(untilMs),
    blockedBy: blockedBy || undefined,
    throttledKey: wait.throttledKey,
    ahead: ahead || undefined,
    ...(OUTSIDE_QUEUE.has(cause) ? {} : { workers, willing }),
    setAside: wait.setAside.length > 0 ? wait.setAside : undefined,
    avoided: wait.avoided || undefined,
    avoidedUntil: timeOf(wait.avoidedUntilMs),
    awaitsTrial: wait.awaitsTrial || undefined,
    holderGone: holderGone || undefined,
    error: error || undefined,
    chain: steps.length > 0 ? steps : undefined,
    cycle: cycle || undefined,
  };
}
