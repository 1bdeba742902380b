import { z } from 'zod';
import type { Hub, TaskContext, Throttle, TypedTask, Worker } from '../../src/client/index.ts';
import { findArticles } from './articles.ts';
import { delay, tokensOf } from './simulation.ts';

const PROMPT_TOKENS = 250;

const input = z.object({
  message: z.string().min(1).max(2_000).describe('What the customer wrote, such as "Where is my parcel?"'),
  customer: z.string().max(80).default('').describe("The customer's name"),
  tone: z.enum(['friendly', 'formal', 'apologetic']).default('friendly'),
  facts: z
    .string()
    .max(2_000)
    .default('')
    .describe('What the reply should say. Default: a help center article'),
  voucherPercent: z.int().min(0).max(50).default(0).describe('A discount on the next order'),
  signature: z.boolean().default(true).describe("End with the team's signature"),
});

type Brief = z.output<typeof input>;

const TONES: Record<Brief['tone'], Record<'greeting' | 'opening' | 'closing', string>> = {
  friendly: {
    greeting: 'Hi',
    opening: 'Thanks for getting in touch! I had a look right away.',
    closing: 'If there is anything else I can do, just reply to this message.',
  },
  formal: {
    greeting: 'Dear',
    opening: 'Thank you for your message. We have reviewed your request.',
    closing: 'Please do not hesitate to contact us with any further questions.',
  },
  apologetic: {
    greeting: 'Hello',
    opening: 'I am sorry about the trouble. That is not how it should go.',
    closing: 'Thank you for your patience, and please write again if anything is unclear.',
  },
};

/** An agent that streams: the broker stores what its generator yields, and passes it on to all readers. */
export function startWriter(hub: Hub): Promise<Worker> {
  return hub.work({ capability: 'write-reply' }, write, {
    description: 'Writes a reply to a customer, and streams it word by word. It uses templates, not a model.',
    tags: ['writing', 'streaming'],
    examples: [
      '{"message": "My lamp arrived broken. What now?", "customer": "Maya", "tone": "apologetic", "voucherPercent": 10}',
      '{"message": "Could you send me an invoice?", "customer": "Dr. Weber", "tone": "formal"}',
    ],
    input,
    concurrency: 6,
  });
}

/** Limits the tokens of all writers together, as a model's provider would. Replies queue at the peaks of the traffic. */
export function throttleWriters(hub: Hub): Promise<Throttle> {
  return hub.setThrottle({ capability: 'write-reply' }, '6000 cost/10s');
}

async function* write(
  { value }: TypedTask<Brief>,
  { reportCost, signal }: TaskContext,
): AsyncGenerator<string, string> {
  const reply = compose(value);
  await delay(200, 600, signal);
  for (const word of reply.split(/(?<=\s)(?=\S)/)) {
    yield word;
    await delay(40, 110, signal);
  }
  reportCost(PROMPT_TOKENS + tokensOf(value.message + value.facts + reply));
  return reply;
}

function compose({ message, customer, tone, facts, voucherPercent, signature }: Brief): string {
  const { greeting, opening, closing } = TONES[tone];
  const answer =
    facts.trim() ||
    (findArticles(message)[0]?.text ??
      'I have passed your message on to a colleague, who will reply within a day.');
  return [
    `${greeting} ${customer.trim() || 'customer'},`,
    `${opening} ${answer}`,
    ...(voucherPercent > 0
      ? [`The code THANKS${voucherPercent} takes ${voucherPercent}% off your next order.`]
      : []),
    closing,
    ...(signature ? ['Best regards,\nThe support team'] : []),
  ].join('\n\n');
}
