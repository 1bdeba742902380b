import type { ModelMessage } from 'ai';
import { generateText, tool } from 'ai';
import { z } from 'zod';

export const prompt = 'Hello';

export const toolOf = (execute: (input, options) => unknown, settings = {}) =>
  tool({ inputSchema: z.looseObject({}), execute, ...settings });

export const textOf = async (settings) => (await generateText({ prompt, ...settings })).text;

/** The AI SDK's own loop for approvals. With the adapter, the first call asks, and runs to the end. */
export async function withApprovals(settings, answer: object = { approved: true }): Promise<string> {
  const messages: ModelMessage[] = [{ role: 'user', content: prompt }];
  for (;;) {
    const { content, responseMessages, text } = await generateText({ ...settings, messages });
    const open = content.filter((part) => part.type === 'tool-approval-request' && !part.isAutomatic);
    if (open.length === 0) return text;
    const answers = open.map(({ approvalId }) => ({ type: 'tool-approval-response', approvalId, ...answer }));
    messages.push(...responseMessages, { role: 'tool', content: answers });
  }
}
