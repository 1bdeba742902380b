/** A model for Vercel's AI SDK, whose replies come from a function. */
import { MockLanguageModelV4 } from 'ai/test';
import type { ModelCall, StreamPart } from '../../../src/client/ai-sdk/response.ts';

/** The tokens of each reply. */
export const TOKENS = 12;

/** Text, a tool call, or any other part of a stream. The stream waits for a function, and fails if that does. */
export type Item = string | StreamPart | (() => unknown);

export const call = (toolName: string, input: object = {}, toolCallId = 'call_0'): StreamPart => ({
  type: 'tool-call',
  toolName,
  toolCallId,
  input: JSON.stringify(input),
});

/** Each turn is the reply to a prompt with that many earlier replies. A turn that is a function may refuse the request. */
export function scriptedModel(...turns: (Item[] | (() => Item[]))[]) {
  const replyTo = ({ prompt }: ModelCall['params']): Item[] => {
    const turn = turns[prompt.filter(({ role }) => role === 'assistant').length]!;
    return Array.isArray(turn) ? turn : turn();
  };
  return new MockLanguageModelV4({
    doStream: async (params) => ({
      stream: ReadableStream.from(partsOf(replyTo(params), params.abortSignal)),
    }),
    async doGenerate(params) {
      const content = replyTo(params).map((item) =>
        typeof item === 'string' ? { type: 'text', text: item } : item,
      );
      return { content: content as never, warnings: [], ...FINISH };
    },
  });
}

/** What the model has read of the tools' outputs in its last call. */
export function toolOutputsOf(model: MockLanguageModelV4): unknown[] {
  const parts = model.doStreamCalls.at(-1)!.prompt.flatMap((one) => (one.role === 'tool' ? one.content : []));
  return parts.flatMap((part) => (part.type === 'tool-result' ? [part.output] : []));
}

const FINISH = {
  finishReason: { unified: 'stop', raw: undefined },
  usage: {
    inputTokens: { total: TOKENS - 2, noCache: undefined, cacheRead: undefined, cacheWrite: undefined },
    outputTokens: { total: 2, text: undefined, reasoning: undefined },
  },
} as const;

async function* partsOf(items: Item[], signal: AbortSignal | undefined): AsyncGenerator<StreamPart> {
  const aborted = new Promise((resolve) => signal?.addEventListener('abort', resolve));
  const hasText = items.some((item) => typeof item === 'string');
  yield { type: 'stream-start', warnings: [] };
  if (hasText) yield { type: 'text-start', id: 'text' };
  for (const item of items) {
    if (typeof item === 'function') await Promise.race([item(), aborted]);
    else yield typeof item === 'string' ? { type: 'text-delta', id: 'text', delta: item } : item;
    signal?.throwIfAborted();
  }
  if (hasText) yield { type: 'text-end', id: 'text' };
  yield { type: 'finish', ...FINISH };
}
