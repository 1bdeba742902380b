import type { z } from '@hono/zod-openapi';
import { Priority } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { keyOf } from '../parameters.ts';

/** The priorities, by name. */
export const PRIORITIES = {
  low: Priority.LOW,
  medium: Priority.MEDIUM,
  high: Priority.HIGH,
  critical: Priority.CRITICAL,
  urgent: Priority.URGENT,
};

/** The name of a priority. */
export const prioritySchema = keyOf(PRIORITIES);

/** The name of a task's priority. A task that has none is `medium`. */
export function priorityName(priority: Priority): z.infer<typeof prioritySchema> {
  return prioritySchema.options.find((name) => PRIORITIES[name] === priority) ?? 'medium';
}
