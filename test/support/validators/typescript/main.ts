/** The agent of ../booking.ts on Vercel's AI SDK. */
import { createOpenAICompatible } from '@ai-sdk/openai-compatible';
import { Output, tool, ToolLoopAgent } from 'ai';
import { z } from 'zod';
import { durable, toolStep } from '../../../../src/client/ai-sdk/index.ts';
import type { Handler } from '../../../../src/client/index.ts';
import { connect } from '../../../../src/client/index.ts';
import type { Order } from '../booking.ts';

const { SHOP_URL, IS_DEPLOYED, OPENAI_BASE_URL: baseURL = '' } = process.env;
const HOUR_MS = 3_600_000;

async function shop(action: string, value: string, key = ''): Promise<unknown> {
  const body = JSON.stringify({ value, key });
  return (await fetch(`${SHOP_URL}/${action}`, { method: 'POST', body })).json();
}

const model = createOpenAICompatible({ name: 'openai', baseURL, supportsStructuredOutputs: true })('mock');
const checked = z.string().refine((value) => shop('check', value), 'is taken');
const added = IS_DEPLOYED === 'true' && { receipt: z.string() };
const outputs = {
  checked: z.object({ slot: checked }),
  changing: z.object({ slot: z.string(), ...added }),
  both: z.object({ slot: checked, ...added }),
};
const tools = {
  pay: tool({
    inputSchema: z.object({ seat: checked }),
    async execute({ seat }) {
      await shop('effect', seat, toolStep().idempotencyKey);
      return 'paid';
    },
  }),
  wait: tool({
    inputSchema: z.object({}),
    async execute() {
      await toolStep().context.sleep(HOUR_MS);
      return 'waited';
    },
  }),
};

const handle: Handler = async (task, context) => {
  const order = task.json() as Order;
  const output = Output.object({ schema: outputs[order.output] });
  const agent = new ToolLoopAgent(durable(context, { model, tools, output, maxRetries: 0 }));
  const { slot } = (await agent.generate({ prompt: task.id })).output;
  await context.step('deliver', ({ idempotencyKey }) => shop('effect', slot, idempotencyKey));
  if (order.sleeps) await context.sleep(HOUR_MS);
  if (!(await shop('finish', task.id))) throw new Error('the shop is closed');
  return slot;
};

const hub = await connect();
await hub.work('type:hold', handle, { concurrency: 100 });
await hub.work('type:continue', handle, { concurrency: 100, onChange: 'continue' });
