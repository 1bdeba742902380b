/** The agent of ../site.ts on Vercel's AI SDK. */
import { createOpenAICompatible } from '@ai-sdk/openai-compatible';
import { tool, ToolLoopAgent } from 'ai';
import { z } from 'zod';
import { durable } from '../../../../src/client/ai-sdk/index.ts';
import type { Handler } from '../../../../src/client/index.ts';
import { connect } from '../../../../src/client/index.ts';
import type { Order } from '../agent-run.ts';

const { MAILBOX = '', GRACE_S, OPENAI_BASE_URL: baseURL = '' } = process.env;
const inputSchema = z.object({ run: z.string() });

function lookUp({ run }: { run: string }): string {
  process.stdout.write(`looked up ${run};\n`);
  return 'found';
}

const handle: Handler = (task, context) => {
  const { key, retries, stallS } = task.json() as Order;
  const model = createOpenAICompatible({ name: 'openai', baseURL, apiKey: key, includeUsage: true })('mock');
  const tools = { look_up: tool({ inputSchema, execute: lookUp }), ask: tool({ inputSchema, execute: ask }) };

  async function ask({ run }: { run: string }): Promise<string> {
    const settings = durable(
      context,
      { model, tools, maxRetries: retries },
      { stallTimeoutMs: stallS * 1000, output: 'text' },
    );
    const result = await new ToolLoopAgent(settings).stream({ prompt: run });
    return result.text;
  }

  process.stdout.write(`delivered ${task.id};\n`);
  return ask({ run: task.id });
};

const hub = await connect();
process.on('SIGTERM', () => void hub.close({ graceMs: Number(GRACE_S) * 1000 }));
await hub.work(MAILBOX, handle);
await hub.work(`${MAILBOX}-retry`, handle, { steps: { retry: 2 } });
