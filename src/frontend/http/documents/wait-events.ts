import { z } from '@hono/zod-openapi';
import { JsonText } from '../../../transport/http/api/json.ts';
import type { WaitEnded, WaitOpened } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { answerersDocument, answerersSchema } from './answerers.ts';
import { contentDocument, contentSchema } from './content.ts';
import { formatTime, timeSchema } from './time.ts';

/** In the order of `WaitKind` and `WaitEnd`. */
const KINDS = ['unknown', 'ask', 'receive', 'sleep', 'take', 'retry'] as const;
const ENDS = ['unknown', 'input', 'elapsed', 'woken', 'withdrawn'] as const;

/** The `data` of the event `waitOpened`. */
export const waitOpenedSchema = z
  .object({
    id: z.string(),
    kind: z
      .enum(KINDS)
      .describe('`take` reads the inputs that have arrived. `retry` precedes the next try of a step.'),
    question: contentSchema.optional(),
    schema: z.unknown().optional().describe('A JSON Schema for the answer.'),
    inputName: z.string().optional(),
    answerers: answerersSchema,
    droppedInputNumbers: z
      .array(z.int())
      .optional()
      .describe('The `earlyInput` events that the wait has dropped, as invalid or as copies.'),
    at: timeSchema,
    until: timeSchema.optional(),
  })
  .describe('The handler has begun a wait, and may still be running. A task may have several waits.');

/** The `data` of the event `waitEnded`. */
export const waitEndedSchema = z
  .object({
    id: z.string(),
    end: z
      .enum(ENDS)
      .describe('`withdrawn` may follow another end, and returns the named inputs of the wait.'),
    inputNumbers: z.array(z.int()).describe('The `input` or `earlyInput` events that the wait has taken.'),
    at: timeSchema,
  })
  .describe('The wait with this id has ended.');

/** The document for the beginning of a wait. */
export function waitOpenedDocument(wait: WaitOpened): z.infer<typeof waitOpenedSchema> {
  const { id, kind, question, schema, inputName, atMs, durationMs } = wait;
  return {
    id,
    kind: KINDS[kind] ?? 'unknown',
    question: question && contentDocument(question),
    schema: schema === '' ? undefined : JsonText.of(schema),
    inputName: inputName || undefined,
    answerers: answerersDocument(wait.answerers),
    droppedInputNumbers: wait.droppedInputNumbers.length > 0 ? wait.droppedInputNumbers : undefined,
    at: formatTime(atMs),
    until: durationMs === undefined ? undefined : formatTime(atMs + durationMs),
  };
}

/** The document for the end of a wait. */
export function waitEndedDocument({
  id,
  end,
  inputNumbers,
  atMs,
}: WaitEnded): z.infer<typeof waitEndedSchema> {
  return { id, end: ENDS[end] ?? 'unknown', inputNumbers, at: formatTime(atMs) };
}
