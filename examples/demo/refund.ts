import { z } from 'zod';
import type { Hub, TaskContext, TypedTask, Worker } from '../../src/client/index.ts';
import { orderNumber } from './orders.ts';
import { delay, pick } from './simulation.ts';

const APPROVAL_ABOVE = 100;
/** Who may approve a refund. */
const CLERKS = ['group:clerks'];

const input = z.object({
  customer: z.string().min(1).max(80).describe("The customer's name"),
  order: orderNumber,
  amount: z
    .number()
    .min(0.01)
    .max(10_000)
    .describe(`In euros. Above ${APPROVAL_ABOVE}, a person must approve`),
  reason: z.enum(['damaged', 'late', 'unwanted']).default('damaged'),
});

/** The result of a `refund` task. */
export interface RefundDecision {
  readonly approved: boolean;
  readonly amount: number;
  readonly decidedBy: 'policy' | 'person';
  readonly receipt?: string;
}

/** An agent with a human in the loop. While its question is open, the task holds no worker. */
export function startRefunds(hub: Hub): Promise<Worker> {
  return hub.work({ capability: 'refund' }, decide, {
    description: `Decides on a simulated refund. Above €${APPROVAL_ABOVE}, it asks a person for approval.`,
    tags: ['payments', 'human-in-the-loop'],
    examples: ['{"customer": "Maya Okafor", "order": 48210, "amount": 349, "reason": "damaged"}'],
    input,
    concurrency: 2,
  });
}

/** Runs again from its start after the answer, and passes the steps that have finished. */
async function decide(
  { value: { customer, order, amount, reason } }: TypedTask<z.output<typeof input>>,
  { step, ask, signal }: TaskContext,
): Promise<RefundDecision> {
  // Like a model, this may answer differently each time. The step keeps the first answer.
  const risk = await step('assess risk', async () => {
    await delay(100, 400, signal);
    return pick(['low', 'low', 'medium', 'high']);
  });

  const decidedBy = amount > APPROVAL_ABOVE ? 'person' : 'policy';
  const question = `Refund €${amount.toFixed(2)} to ${customer} for order ${order} (${reason}, ${risk} risk of fraud)?`;
  const approved =
    decidedBy === 'policy' || (await ask(question, { answer: z.boolean(), answerers: CLERKS }));
  if (!approved) return { approved, amount, decidedBy };

  // A payment provider would get the key, so that a step that was cut off never pays twice.
  const receipt = await step('pay', async ({ idempotencyKey }) => {
    await delay(100, 400, signal);
    return `R-${idempotencyKey.slice(0, 8)}`;
  });
  return { approved, amount, decidedBy, receipt };
}
