import type { StreamTextTransform, ToolSet } from 'ai';
import { isStepCount, tool } from 'ai';
import { z } from 'zod';
import { model } from './model';

const tools: ToolSet = {
  lookUpOrder: tool({
    inputSchema: z.object({ order: z.string() }),
    execute: () => ({ item: 'teapot', euros: 40 }),
  }),
  // Without `execute`, the page runs the tool.
  getTimeZone: tool({ inputSchema: z.object({}), outputSchema: z.string() }),
  refund: tool({
    inputSchema: z.object({ euros: z.number() }),
    execute({ euros }) {
      console.log(`Paid ${euros} euros.`);
      return 'paid';
    },
  }),
};

/** The scripted model writes whole words. With another model, put `smoothStream()` before this transform. */
const hideCardNumbers: StreamTextTransform<ToolSet> = () =>
  new TransformStream({
    transform: (part, out) =>
      out.enqueue(part.type === 'text-delta' ? { ...part, text: part.text.replace(/\d{12}/, '****') } : part),
  });

/** The settings of `streamText`. */
export function assistant(language: unknown) {
  return {
    model,
    instructions: `Answer in the language ${z.string().max(35).parse(language)}`,
    tools,
    toolApproval: { refund: 'user-approval' as const },
    stopWhen: isStepCount(5),
    experimental_transform: hideCardNumbers,
  };
}
