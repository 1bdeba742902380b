import { z } from '@hono/zod-openapi';
import type { Priority } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { PRIORITIES } from '../../../wire/native/tasks/task-options.ts';

/** The name of a priority. */
export const prioritySchema = z.enum(PRIORITIES);

/** The name of a task's priority. A task that has none is `medium`. */
export function priorityName(priority: Priority): z.infer<typeof prioritySchema> {
  return PRIORITIES[priority - 1] ?? 'medium';
}
