import { z } from '@hono/zod-openapi';
import { invalid } from '../../std/errors.ts';
import type { Task } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { BusyPolicy } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { integer, keyOf, text } from './parameters.ts';

const BUSY_POLICIES = {
  queue: BusyPolicy.QUEUE,
  replace: BusyPolicy.REPLACE,
  interrupt: BusyPolicy.INTERRUPT,
  reject: BusyPolicy.REJECT,
};

const policySchema = keyOf(BUSY_POLICIES);

/** The keys of a task, as query parameters. */
export const keyParameters = z.object({
  serialKey: text.optional().describe('Tasks of the mailbox with this key run one at a time, in order.'),
  ifBusy: policySchema
    .optional()
    .describe(
      'If an earlier task with the `serialKey` has not ended: wait, cancel those that have not started, cancel all, or respond with 409. Default: `queue`.',
    ),
  fairnessKey: text.optional().describe('Within a priority, fairness keys take turns.'),
  fairnessWeight: integer(1, 1000)
    .optional()
    .describe('Deliveries per turn of the `fairnessKey`. Default: 1.'),
  affinityKey: text
    .optional()
    .describe('Prefers the worker that had this key last, without ordering the tasks.'),
});

/** The keys of a task, as fields of its document. */
export const keysSchema = z.object({
  serialKey: z.string().optional(),
  ifBusy: policySchema.optional(),
  fairnessKey: z.string().optional(),
  fairnessWeight: z.int().optional(),
  affinityKey: z.string().optional(),
});

type Keys = z.infer<typeof keysSchema>;
type KeyFields = Pick<Task, keyof Keys>;

/** The task fields for the parameters. @throws HubError `invalid` if a parameter lacks the key that it applies to. */
export function keyFieldsOf(keys: Keys): KeyFields {
  const { serialKey = '', ifBusy, fairnessKey = '', fairnessWeight = 0, affinityKey = '' } = keys;
  if (ifBusy !== undefined && serialKey === '') throw invalid('ifBusy', 'requires a serialKey');
  if (fairnessWeight !== 0 && fairnessKey === '') throw invalid('fairnessWeight', 'requires a fairnessKey');
  const policy = ifBusy === undefined ? BusyPolicy.UNSPECIFIED : BUSY_POLICIES[ifBusy];
  return { serialKey, ifBusy: policy, fairnessKey, fairnessWeight, affinityKey };
}

/** The keys of a task for its document. */
export function keysDocument(task: KeyFields): Keys {
  return {
    serialKey: task.serialKey || undefined,
    ifBusy: policySchema.options.find((name) => BUSY_POLICIES[name] === task.ifBusy),
    fairnessKey: task.fairnessKey || undefined,
    fairnessWeight: task.fairnessWeight || undefined,
    affinityKey: task.affinityKey || undefined,
  };
}
