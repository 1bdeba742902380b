import { create } from '@bufbuild/protobuf';
import { z } from '@hono/zod-openapi';
import { invalid } from '../../std/errors.ts';
import type { Task, TaskParent } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { TaskParentSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { boolean, text } from './parameters.ts';

/** The parent of a task, as query parameters. */
export const parentParameters = z.object({
  parent: text.optional().describe('The id of an unfinished task. The new task is its sub-task.'),
  parentMailbox: text.optional().describe("The mailbox of the `parent`. Default: the task's own."),
  detached: boolean
    .optional()
    .describe('The sub-task is not cancelled when its `parent` fails or is cancelled.'),
});

/** The parent of a task, as a field of its document. */
export const parentSchema = z.object({
  mailbox: z.string(),
  id: z.string(),
  detached: z.boolean(),
  root: z.object({ mailbox: z.string(), id: z.string() }).describe("The root of the parent's tree."),
  depth: z.int().describe("The number of the task's ancestors."),
});

/** The task field for the parameters. @throws HubError `invalid` if a parameter lacks the parent that it applies to. */
export function parentOf(
  { parent: id, parentMailbox, detached = false }: z.output<typeof parentParameters>,
  mailbox: string,
): Pick<Task, 'parent'> {
  if (id !== undefined)
    return { parent: create(TaskParentSchema, { mailbox: parentMailbox ?? mailbox, id, detached }) };
  if (parentMailbox !== undefined) throw invalid('parentMailbox', 'requires a parent');
  if (detached) throw invalid('detached', 'requires a parent');
  return {};
}

/** The parent of a task for its document. */
export function parentDocument(parent: TaskParent): z.infer<typeof parentSchema> {
  const { mailbox, id, detached, rootMailbox, rootId, depth } = parent;
  return { mailbox, id, detached, root: { mailbox: rootMailbox, id: rootId }, depth };
}
