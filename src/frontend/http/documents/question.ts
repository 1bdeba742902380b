import { z } from '@hono/zod-openapi';
import { JsonText } from '../../../transport/http/api/json.ts';
import type { Question, SubtaskQuestion } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { answerersDocument, answerersSchema } from './answerers.ts';
import { contentDocument, contentSchema } from './content.ts';
import { timeOf, timeSchema } from './time.ts';

/** A question, with what its answer must be like. */
export const questionSchema = z.object({
  ...contentSchema.shape,
  at: timeSchema.optional(),
  step: z.string().optional().describe('The id of the step, if the question is one.'),
  schema: z.unknown().optional().describe('A JSON Schema for the answer. The broker refuses other answers.'),
  timeoutAt: timeSchema.optional().describe('When the task continues without an answer.'),
  inputName: z.string().optional().describe('The task waits for an input with this name.'),
  answerers: answerersSchema,
  openedNumber: z
    .int()
    .optional()
    .describe('The number of its `waitOpened` event. An input may name that number, too.'),
  repeated: z
    .literal(true)
    .optional()
    .describe('An earlier event has shown this question, which is still open.'),
});

/** The question of a descendant, as its root has it. */
export const subtaskQuestionSchema = questionSchema.omit({ openedNumber: true, repeated: true }).extend({
  subtask: z.object({ mailbox: z.string(), id: z.string() }).describe('The descendant that asks.'),
});

/** The document for a question. */
export function questionDocument(question: Question): z.infer<typeof questionSchema> {
  const { content, atMs, step, schema, timeoutAtMs, inputName } = question;
  return {
    ...(content && contentDocument(content)),
    at: timeOf(atMs),
    step: step || undefined,
    schema: schema === '' ? undefined : JsonText.of(schema),
    timeoutAt: timeOf(timeoutAtMs),
    inputName: inputName || undefined,
    answerers: answerersDocument(question.answerers),
    openedNumber: question.openedNumber || undefined,
    repeated: question.repeated || undefined,
  };
}

/** The document for the question of a descendant. */
export function subtaskQuestionDocument({
  mailbox,
  taskId: id,
  question,
}: SubtaskQuestion): z.infer<typeof subtaskQuestionSchema> {
  // The descendant's event numbers mean nothing in the root.
  return {
    subtask: { mailbox, id },
    ...(question && questionDocument({ ...question, openedNumber: 0, repeated: false })),
  };
}
