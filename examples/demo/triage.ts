import { z } from 'zod';
import type { Hub, TaskContext, TypedTask, Worker } from '../../src/client/index.ts';
import type { Article } from './articles.ts';
import { ignoreFailedTask } from './failures.ts';
import type { OrderStatus } from './order-lookup.ts';
import { orderNumber } from './orders.ts';
import type { RefundDecision } from './refund.ts';
import { delay, tokensOf } from './simulation.ts';

const PROMPT_TOKENS = 120;
const LOOKUP_TIMEOUT_MS = 45_000;
const REPLY_TIMEOUT_MS = 60_000;
const APPROVAL_TTL_MS = 5 * 60_000;

const input = z.object({
  message: z.string().min(1).max(2_000).describe('What the customer wrote'),
  customer: z.string().min(1).max(80).describe("The customer's name"),
  order: orderNumber,
  topic: z.enum(['delivery', 'refund', 'other']).default('delivery'),
  premium: z.boolean().default(false).describe('Premium customers get a voucher with a refund'),
});

/** The payload of a `triage` task: one message of a customer. */
export type Ticket = z.output<typeof input>;

/** The root of each tree. Its sub-tasks share its budget and conversation, and are cancelled with it. */
export function startTriage(hub: Hub): Promise<Worker> {
  return hub.work({ capability: 'triage' }, triage, {
    description:
      'Handles a support ticket: looks up the order and the help center in parallel, settles a refund, and has the reply written.',
    tags: ['support', 'orchestrator'],
    examples: [
      '{"message": "Where is my parcel?", "customer": "Maya Okafor", "order": 48212, "topic": "delivery"}',
      '{"message": "It arrived broken. I would like a refund.", "customer": "Jonas Weber", "order": 48210, "topic": "refund"}',
    ],
    input,
    concurrency: 8,
  });
}

async function triage({ value: ticket }: TypedTask<Ticket>, context: TaskContext): Promise<string> {
  const { message, customer, premium } = ticket;
  const topic = await context.step('classify', () => classify(ticket, context), { cost: PROMPT_TOKENS });

  context.progress(20, 'looking up the order and the help center');
  const [order, article] = await Promise.all([lookUpOrder(ticket, context), findArticle(ticket, context)]);
  const facts = [describeOrder(order), article?.text];
  if (topic === 'refund' && order !== undefined) {
    context.progress(50, 'waiting for the refund');
    facts.unshift(describeRefund(await requestRefund(ticket, order, context)));
  }

  context.progress(70, 'writing the reply');
  const reply = await context.request(
    {
      capability: 'write-reply',
      payload: {
        message,
        customer: customer.split(' ')[0],
        tone: topic === 'refund' ? 'apologetic' : 'friendly',
        facts: facts.filter(Boolean).join(' '),
        voucherPercent: topic === 'refund' && premium ? 10 : 0,
      },
      cost: 450,
      retain: true,
    },
    { key: 'reply', timeoutMs: REPLY_TIMEOUT_MS },
  );
  return reply.text();
}

/** Stands for a call to a model. As a step, it is paid once, even if the handler runs again. */
async function classify(
  { message, topic }: Ticket,
  { reportCost, signal }: TaskContext,
): Promise<Ticket['topic']> {
  await delay(150, 500, signal);
  reportCost(PROMPT_TOKENS + tokensOf(message));
  return topic;
}

async function lookUpOrder(
  { order, topic }: Ticket,
  { request }: TaskContext,
): Promise<OrderStatus | undefined> {
  const payload = { order, trackParcel: topic === 'delivery' };
  const result = await request(
    { capability: 'order-lookup', payload, cost: 60, retain: true },
    { timeoutMs: LOOKUP_TIMEOUT_MS },
  ).catch(ignoreFailedTask);
  return result?.json<OrderStatus>();
}

async function findArticle({ message }: Ticket, { request }: TaskContext): Promise<Article | undefined> {
  const payload = { query: message };
  const result = await request(
    { capability: 'knowledge-search', payload, cost: 80, retain: true },
    { timeoutMs: LOOKUP_TIMEOUT_MS },
  ).catch(ignoreFailedTask);
  return result?.json<Article[]>()?.[0];
}

async function requestRefund(
  { customer, message }: Ticket,
  order: OrderStatus,
  { request }: TaskContext,
): Promise<RefundDecision | undefined> {
  const reason = /broken|damaged/i.test(message) ? 'damaged' : 'unwanted';
  const result = await request(
    {
      capability: 'refund',
      payload: { customer, order: order.number, amount: order.price, reason },
      ttlMs: APPROVAL_TTL_MS,
      retain: true,
    },
    // With a key, a deployment that changes the payload starts no second refund.
    { key: 'refund', timeoutMs: APPROVAL_TTL_MS + LOOKUP_TIMEOUT_MS },
  ).catch(ignoreFailedTask);
  return result?.json<RefundDecision>();
}

function describeOrder(order: OrderStatus | undefined): string | undefined {
  if (order === undefined) return 'I could not look up your order just now, so a colleague will follow up.';
  if (order.parcel === undefined) return undefined;
  const { location, daysToDelivery } = order.parcel;
  return `Your ${order.item} is at the ${order.carrier} depot in ${location}, and should reach you in ${daysToDelivery} days.`;
}

function describeRefund(decision: RefundDecision | undefined): string {
  if (decision === undefined) return 'A colleague is still reviewing your refund.';
  return decision.approved
    ? `I have refunded €${decision.amount}.`
    : 'Unfortunately, we cannot refund this order.';
}
