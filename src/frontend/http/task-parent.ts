import { create } from '@bufbuild/protobuf';
import { z } from '@hono/zod-openapi';
import { invalid } from '../../std/errors.ts';
import type { Task } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { TaskParentSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { boolean, integer, text } from './parameters.ts';

/** The parent and the budget of a task, as query parameters. */
export const parentParameters = z.object({
  parent: text.optional().describe('The id of an unfinished task. The new task is its sub-task.'),
  parentMailbox: text.optional().describe("The mailbox of the `parent`. Default: the task's own."),
  detached: boolean.optional().describe('The sub-task is not cancelled when its `parent` ends.'),
  budget: integer(0, Number.MAX_SAFE_INTEGER)
    .optional()
    .describe(
      'The most that the task and its sub-tasks may cost. Not for a sub-task, unless it is `detached`. Default: 0, which is no limit.',
    ),
});

/** The parent and the budget of a task, as fields of its document. */
export const parentSchema = z.object({
  parent: z
    .object({
      mailbox: z.string(),
      id: z.string(),
      detached: z.boolean(),
      root: z.object({ mailbox: z.string(), id: z.string() }).describe("The root of the parent's tree."),
      depth: z.int().describe("The number of the task's ancestors."),
    })
    .optional(),
  budget: z.int().optional(),
});

type ParentFields = Pick<Task, 'parent' | 'budget'>;

/** The task fields for the parameters. @throws HubError `invalid` if a parameter lacks the parent that it applies to. */
export function parentFieldsOf(
  { parent: id, parentMailbox, detached = false, budget = 0 }: z.output<typeof parentParameters>,
  mailbox: string,
): ParentFields {
  if (id === undefined && parentMailbox !== undefined) throw invalid('parentMailbox', 'requires a parent');
  if (id === undefined && detached) throw invalid('detached', 'requires a parent');
  const parent = id && create(TaskParentSchema, { mailbox: parentMailbox ?? mailbox, id, detached });
  return { ...(parent && { parent }), budget: BigInt(budget) };
}

/** The parent and the budget of a task for its document. */
export function parentDocument({ parent, budget }: ParentFields): z.infer<typeof parentSchema> {
  return {
    parent: parent && {
      mailbox: parent.mailbox,
      id: parent.id,
      detached: parent.detached,
      root: { mailbox: parent.rootMailbox, id: parent.rootId },
      depth: parent.depth,
    },
    budget: Number(budget) || undefined,
  };
}
