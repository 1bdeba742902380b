/** The support agent on Vercel's AI SDK: node with-ai-sdk.ts */
import { createOpenAICompatible } from '@ai-sdk/openai-compatible';
import { generateText, tool, ToolLoopAgent } from 'ai';
import { z } from 'zod';
import { durable, toolStep } from '../../src/client/ai-sdk/index.ts';
import { connect } from '../../src/client/index.ts';
import * as shop from './shop.ts';

const model = createOpenAICompatible({
  name: 'openai',
  baseURL: process.env['OPENAI_BASE_URL'] ?? 'https://api.openai.com/v1',
  apiKey: process.env['OPENAI_API_KEY'] ?? '',
  includeUsage: true,
})(shop.MODEL);

const tools = {
  look_up_order: tool({
    description: 'Returns the items and the state of an order.',
    inputSchema: z.object({ order_id: z.string() }),
    execute: ({ order_id }) => shop.lookUpOrder(order_id),
  }),
  ask_policy: tool({
    description: "Asks a colleague about the shop's policy.",
    inputSchema: z.object({ question: z.string() }),
    async execute({ question }) {
      const answer = await toolStep().context.request({ to: 'type:policy', payload: question });
      return answer.text();
    },
  }),
  refund: tool({
    description: 'Refunds an order.',
    inputSchema: z.object({ order_id: z.string(), euros: z.int() }),
    execute: ({ order_id, euros }) => shop.refund(order_id, euros, toolStep().idempotencyKey),
  }),
};

export const support = {
  model,
  instructions: shop.SUPPORT_PROMPT,
  tools,
  toolApproval: { refund: 'user-approval' },
} as const;
const policy = { model, instructions: shop.POLICY_PROMPT };

export const rules = { answerers: shop.CLERKS, output: 'text' } as const;

export const hub = await connect({ steps: { retry: 3 } });
process.on('SIGTERM', () => void hub.close());

await hub.work('type:support', async (task, context) => {
  const result = await new ToolLoopAgent(durable(context, support, rules)).generate({ prompt: task.text() });
  return result.text;
});

await hub.work('type:policy', async (task, context) => {
  return (await generateText(durable(context, { ...policy, prompt: task.text() }))).text;
});
