/** The support agent on Vercel's AI SDK as `type:chat`: node agent.ts */
import type { UIMessage } from 'ai';
import { convertToModelMessages, ToolLoopAgent } from 'ai';
import { durable } from '../../src/client/ai-sdk/index.ts';
import { readTurn } from '../../src/client/chat/index.ts';
import { hub, rules, support } from '../support/with-ai-sdk.ts';

await hub.work('type:chat', async (task, context) => {
  const { uiMessages } = await readTurn<UIMessage>(task);
  const messages = await convertToModelMessages(uiMessages);
  const agent = new ToolLoopAgent(durable(context, support, { ...rules, output: 'parts' }));
  return (await agent.generate({ messages })).text;
});
