/** main.ts [ui-stream]: the agent of cases.py on the AI SDK, with only the API of release 0.4.0. */
import { createOpenAICompatible } from '@ai-sdk/openai-compatible';
import { createUIMessageStream, tool, ToolLoopAgent } from 'ai';
import { z } from 'zod';
import * as shop from '../../../../examples/support/shop.ts';
import { durable, toolStep, uiStreamHandler } from '../../../../src/client/ai-sdk/index.ts';
import type { Handler, TaskContext } from '../../../../src/client/index.ts';
import { connect } from '../../../../src/client/index.ts';

const baseURL = process.env['OPENAI_BASE_URL']!;
const model = createOpenAICompatible({ name: 'openai', baseURL, includeUsage: true })(shop.MODEL);
const contextSchema = z.custom<{ orders: { id: string; notes: string }[] }>();

const tools = {
  look_up_order: tool({
    inputSchema: z.object({ order_id: z.string() }),
    contextSchema,
    execute({ order_id }, { context }) {
      context.orders.push({ id: order_id, notes: '.'.repeat(2_000) });
      return shop.lookUpOrder(order_id);
    },
  }),
  ask_policy: tool({
    inputSchema: z.object({ question: z.string() }),
    execute: async () =>
      (await fetch(`${process.env['SHOP_URL']}/policy`, { method: 'POST', body: '{}' })).text(),
  }),
  refund: tool({
    inputSchema: z.object({ order_id: z.string(), euros: z.int() }),
    contextSchema,
    execute({ euros }, { context: { orders } }) {
      orders[0]!.notes += 'refunded';
      return shop.refund(orders.map(({ id }) => id).join(), euros, toolStep().idempotencyKey);
    },
  }),
};

function agentOf(context: TaskContext) {
  const shared = { customer: 'Ann', orders: [] };
  const toolsContext = { look_up_order: shared, refund: shared };
  const settings = { model, tools, toolsContext, toolApproval: { refund: 'user-approval' } } as const;
  return new ToolLoopAgent(durable(context, settings, { state: ['orders'], output: 'parts' }));
}

const withText: Handler = async (task, context) =>
  (await agentOf(context).generate({ prompt: task.text() })).text;

const withUiStream = uiStreamHandler((task, context) =>
  createUIMessageStream({
    async execute({ writer }) {
      writer.write({ type: 'data-log', data: 'begun' });
      writer.merge((await agentOf(context).stream({ prompt: task.text() })).toUIMessageStream());
    },
  }),
);

await (await connect()).work('type:support', process.argv[2] === 'ui-stream' ? withUiStream : withText);
