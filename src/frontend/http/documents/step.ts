import { z } from '@hono/zod-openapi';
import { JsonText } from '../../../transport/http/api/json.ts';
import type { StepError } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import type { ListedStep } from '../../../wire/native/streams/step-list.ts';
import { answerersDocument, answerersSchema, senderShape } from './answerers.ts';
import { contentDocument, contentSchema } from './content.ts';
import { formatTime, timeSchema } from './time.ts';

/** One execution of a step, or one wait. */
export const stepSchema = z
  .object({
    number: z.int().describe('The number of its event.'),
    id: z.string().describe('A step inside another one has the outer id, `/`, and its own part.'),
    depth: z.int().describe('How many steps enclose it.'),
    kind: z.enum(['step', 'ask', 'receive', 'sleep']),
    name: z.string().optional().describe('The name of the step, or of the input that it receives.'),
    key: z.string().optional(),
    state: z
      .enum(['succeeded', 'failed', 'waiting', 'timedOut', 'abandoned'])
      .describe('A wait is `abandoned` if its handler has withdrawn it, or its task has ended first.'),
    discarded: z
      .literal(true)
      .optional()
      .describe('It has succeeded, but its result was discarded later, as by a replay from a step.'),
    startedAt: timeSchema,
    endedAt: timeSchema.optional(),
    until: timeSchema.optional().describe('For a step that is waiting: when it ends at the latest.'),
    cost: z.int().optional().describe('Includes the steps inside it.'),
    error: z
      .object({
        type: z.string(),
        message: z.string(),
        permanent: z.boolean(),
        final: z.literal(true).optional().describe('The retries of the step are spent.'),
        fields: z.unknown().optional().describe('The JSON fields of the error.'),
      })
      .optional(),
    retryAfterMs: z.int().optional().describe('For a failed try: the delay before the next one.'),
    question: contentSchema.optional(),
    answerers: answerersSchema,
    ...senderShape,
    answeredAt: timeSchema
      .optional()
      .describe('When the input has arrived, which may be before the wait began.'),
    resultBytes: z.int().optional().describe('The stored size of the result of a step, if it has one.'),
  })
  .openapi('Step');

/** The document for a step, without its result. */
export function stepDocument(step: ListedStep): z.infer<typeof stepSchema> {
  const { number, id, depth, kind, name, key, state, endedAtMs, cost, error, question } = step;
  const end = endedAtMs > 0 ? formatTime(endedAtMs) : undefined;
  return {
    number,
    id,
    depth,
    kind,
    name: name || undefined,
    key: key || undefined,
    state,
    discarded: step.discarded,
    startedAt: formatTime(step.startedAtMs),
    ...(state === 'waiting' ? { until: end } : { endedAt: end }),
    cost,
    error: error && stepErrorDocument(error),
    retryAfterMs: step.retryAfterMs,
    question: question && contentDocument(question),
    answerers: answerersDocument(step.answerers),
    answeredBy: step.answeredBy,
    onBehalfOf: step.onBehalfOf,
    answeredAt: step.answeredAtMs ? formatTime(step.answeredAtMs) : undefined,
    resultBytes: step.resultBytes || undefined,
  };
}

/** The document for the error of a step. */
export function stepErrorDocument({ type, message, permanent, final, fields }: StepError) {
  return {
    type,
    message,
    permanent,
    final: final || undefined,
    fields: fields === '' ? undefined : JsonText.of(fields),
  };
}
