import { z } from '@hono/zod-openapi';
import type { StreamEvent } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Content } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import type { ContentDocument } from './content.ts';
import { contentDocument, contentSchema } from './content.ts';
import { endDocument, endSchema } from './task.ts';
import { timeOf, timeSchema } from './time.ts';

/** The `data` of each server-sent event other than `output`, by its name in the OpenAPI document. */
export const EVENT_SCHEMAS = {
  AttemptEvent: z
    .object({ attempt: z.int(), executor: z.string(), at: timeSchema.optional() })
    .describe(
      'An attempt begins. Discard the output since the last question or, if there was none, all output.',
    ),
  QuestionEvent: z.object({ ...contentSchema.shape, at: timeSchema.optional() }),
  InputEvent: z.object({ id: z.string(), ...contentSchema.shape, at: timeSchema.optional() }),
  EndEvent: endSchema.extend({
    incomplete: z
      .boolean()
      .optional()
      .describe('The broker does not store the result, or some of the events.'),
  }),
};

type EventDocument = ContentDocument | z.infer<(typeof EVENT_SCHEMAS)[keyof typeof EVENT_SCHEMAS]>;

/** The `data` of a server-sent event, or `undefined` for a kind of event that a later release has added. */
export function eventDocument({ event }: StreamEvent): EventDocument | undefined {
  switch (event.case) {
    case 'output':
      return contentDocument(event.value);
    case 'attempt':
      return { attempt: event.value.attempt, executor: event.value.executor, at: timeOf(event.value.atMs) };
    case 'question':
      return timedContent(event.value);
    case 'input':
      return { id: event.value.id, ...timedContent(event.value) };
    case 'end':
      return { ...endDocument(event.value.result!), incomplete: event.value.incomplete || undefined };
    default:
      return undefined;
  }
}

function timedContent({ content, atMs }: { readonly content?: Content | undefined; readonly atMs: bigint }) {
  return { ...(content && contentDocument(content)), at: timeOf(atMs) };
}
