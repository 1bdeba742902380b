/** A scripted model, which refunds a teapot whatever the user writes. Replace it with the model of a provider. */
import { existsSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import { generateId } from 'ai';
import { MockLanguageModelV4 } from 'ai/test';

type Call = Parameters<MockLanguageModelV4['doStream']>[0];
type Stream = Awaited<ReturnType<MockLanguageModelV4['doStream']>>['stream'];
type Part = Stream extends ReadableStream<infer Item> ? Item : never;

const WORD_MS = 20;

export const model = new MockLanguageModelV4({
  async doStream({ prompt, abortSignal: signal }) {
    async function transform(part: Part, out: TransformStreamDefaultController<Part>) {
      if ('delta' in part) await setTimeout(WORD_MS, undefined, { signal });
      // To interrupt an answer at leisure, run `touch hold`.
      while ('delta' in part && part.delta === 'Goodbye.' && existsSync('hold'))
        await setTimeout(WORD_MS, undefined, { signal });
      out.enqueue(part);
    }
    const parts = new ReadableStream<Part>({
      start(out) {
        for (const part of replyTo(prompt)) out.enqueue(part);
        out.close();
      },
    });
    return { stream: parts.pipeThrough(new TransformStream({ transform })) };
  },
});

function replyTo(prompt: Call['prompt']): Part[] {
  const turn = prompt.slice(prompt.findLastIndex(({ role }) => role === 'user'));
  const parts = turn.flatMap((message) => (message.role === 'system' ? [] : [...message.content]));
  const files = parts.flatMap((part) =>
    part.type === 'file' ? [`${part.filename} (${part.mediaType})`] : [],
  );
  const outputOf = (name: string) =>
    parts.flatMap((part) => (part.type === 'tool-result' && part.toolName === name ? [part.output] : []))[0];
  const [zone, refund] = [outputOf('getTimeZone'), outputOf('refund')];

  if (zone?.type !== 'text') {
    return [
      ...words('reasoning', `My instructions: ${prompt[0].content}. I need the order and the time zone.`),
      ...words('text', files.length > 0 ? `Thank you for ${files.join(', ')}.` : 'Let me look.'),
      call('lookUpOrder', { order: 'A-17' }),
      call('getTimeZone', {}),
      finish('tool-calls'),
    ];
  }
  if (refund === undefined) {
    return [
      { type: 'source', sourceType: 'url', id: 'policy', url: 'https://example.com/', title: 'Our policy' },
      ...words('text', `I can refund the teapot by noon, ${zone.value} time.`),
      call('refund', { euros: 40 }),
      finish('tool-calls'),
    ];
  }
  const outcome =
    refund.type === 'text' ? 'The money goes to card 4242424242424242.' : 'I have paid nothing.';
  return [...words('text', `${outcome} Goodbye.`), finish('stop')];
}

function words(kind: 'text' | 'reasoning', text: string): Part[] {
  return [
    { type: `${kind}-start`, id: kind },
    ...text.split(/(?<= )/).map((delta): Part => ({ type: `${kind}-delta`, id: kind, delta })),
    { type: `${kind}-end`, id: kind },
  ];
}

function call(toolName: string, input: object): Part {
  return { type: 'tool-call', toolCallId: generateId(), toolName, input: JSON.stringify(input) };
}

function finish(unified: 'stop' | 'tool-calls'): Part {
  const inputTokens = { total: 1, noCache: 1, cacheRead: 0, cacheWrite: 0 };
  const usage = { inputTokens, outputTokens: { total: 1, text: 1, reasoning: 0 } };
  return { type: 'finish', finishReason: { unified, raw: unified }, usage };
}
