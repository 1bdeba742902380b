import { z } from '@hono/zod-openapi';
import type { AttemptFailure } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { timeOf, timeSchema } from './time.ts';

const failureSchema = z
  .object({
    attempt: z.int().describe('From 1. Repeats after a lost worker that did not count as an attempt.'),
    executor: z.string().optional(),
    at: timeSchema.optional(),
    error: z.string().describe('At most 1 KiB.'),
    stack: z.string().optional().describe('At most 2 KiB.'),
  })
  .openapi('Failure');

/** The failed attempts of a task. */
export const failuresSchema = z
  .array(failureSchema)
  .describe(
    "The first failed attempt and the last seven, oldest first. Only in the lookup of one task, for callers that may read the task's events.",
  );

/** The document for failed attempts; `undefined` if there are none. */
export function failuresDocument(
  failures: readonly AttemptFailure[],
): z.infer<typeof failuresSchema> | undefined {
  if (failures.length === 0) return undefined;
  return failures.map(({ attempt, executor, atMs, error, stack }) => ({
    attempt,
    executor: executor || undefined,
    at: timeOf(atMs),
    error,
    stack: stack || undefined,
  }));
}
