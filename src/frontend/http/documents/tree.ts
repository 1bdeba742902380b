import { z } from '@hono/zod-openapi';
import type { GetTaskTreeResponse } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { WaitCause } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { causeName } from '../../../wire/native/tasks/task-state.ts';
import { stateName, taskSchema } from './task.ts';
import { timeOf, timeSchema } from './time.ts';
import { causeSchema } from './wait.ts';

const treeTaskSchema = z.object({
  depth: z.int().describe('0 for the requested task, 1 for its children, and so on.'),
  id: z.string(),
  key: z
    .string()
    .optional()
    .describe('The beginning of the key that its parent has given it. End users do not get it.'),
  mailbox: z.string(),
  type: z.string().optional(),
  state: taskSchema.shape.state,
  waitsFor: causeSchema.optional(),
  detached: z
    .literal(true)
    .optional()
    .describe('The task is the root of its own sub-tasks, which only its own tree lists.'),
  acceptedAt: timeSchema.optional(),
  startedAt: timeSchema.optional(),
  finishedAt: timeSchema.optional(),
  cost: z.int(),
  costReported: z
    .boolean()
    .describe("Whether a worker has reported `cost`. Otherwise it is the publisher's estimate."),
  totalCost: z.int().describe('The cost of the task and its descendants.'),
});

/** A task and its descendants. */
export const treeSchema = z
  .object({
    tasks: z.array(treeTaskSchema).describe('Depth first, starting with the requested task.'),
    budget: z.int().optional().describe('The budget of the requested task.'),
  })
  .openapi('TaskTree');

/** The document for a tree. */
export function treeDocument({ tasks, budget }: GetTaskTreeResponse): z.infer<typeof treeSchema> {
  return {
    tasks: tasks.map((task) => ({
      depth: task.depth,
      id: task.id,
      key: task.key || undefined,
      mailbox: task.mailbox,
      type: task.type || undefined,
      state: stateName(task.state),
      waitsFor: task.waitsFor === WaitCause.UNSPECIFIED ? undefined : causeName(task.waitsFor),
      detached: task.detached || undefined,
      acceptedAt: timeOf(task.acceptedAtMs),
      startedAt: timeOf(task.startedAtMs),
      finishedAt: timeOf(task.finishedAtMs),
      cost: Number(task.cost),
      costReported: task.costReported,
      totalCost: Number(task.totalCost),
    })),
    budget: Number(budget) || undefined,
  };
}
