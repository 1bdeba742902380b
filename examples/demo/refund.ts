import { z } from 'zod';
import type { Hub, Input, TaskContext, TypedTask, Worker } from '../../src/client/index.ts';
import { orderNumber } from './orders.ts';
import { delay } from './simulation.ts';

const APPROVAL_ABOVE = 100;
const MAX_QUESTIONS = 3;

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

/** Runs again from its start after each answer, with all answers so far in `inputs`. */
async function decide(
  { value: { customer, order, amount, reason } }: TypedTask<z.output<typeof input>>,
  { inputs, suspend, signal }: TaskContext,
): Promise<RefundDecision> {
  await delay(100, 400, signal);
  if (amount <= APPROVAL_ABOVE) return { approved: true, amount, decidedBy: 'policy' };

  const question = `Refund €${amount.toFixed(2)} to ${customer} for order ${order} (${reason})? Answer yes or no.`;
  const answer = inputs.at(-1);
  if (answer === undefined) return suspend(question);
  const approved = yesOrNo(answer);
  if (approved !== undefined) return { approved, amount, decidedBy: 'person' };
  if (inputs.length < MAX_QUESTIONS) return suspend(`That was neither yes nor no. ${question}`);
  return { approved: false, amount, decidedBy: 'policy' };
}

function yesOrNo(answer: Input): boolean | undefined {
  // Unlike `text()`, this accepts bytes that are not UTF-8.
  const text = new TextDecoder().decode(answer.payload);
  if (/^[\s"]*(y|yes|ok|approved?|true)\b/i.test(text)) return true;
  if (/^[\s"]*(n|no|deny|declined?|reject|false)\b/i.test(text)) return false;
  return undefined;
}
