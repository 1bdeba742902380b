/** Programs that depend on the exact values and events. */
import { expect } from '@jest/globals';
import { generateText, Output, smoothStream, streamText, wrapLanguageModel } from 'ai';
import { z } from 'zod';
import type { Program } from './differential.ts';
import { prompt, textOf, toolOf } from './helpers.ts';
import { turns, use } from './provider.ts';

const values = () => ({
  at: new Date(7),
  ids: new Set([1n]),
  rates: new Map([['max', Infinity]]),
  raw: Uint8Array.of(1),
});

export const VALUE_PROGRAMS: Record<string, Program> = {
  'schemas convert euros to cents once': {
    script: turns(use('pay', { price: 7 }), '{"price":7}'),
    async run({ adapt, effect }) {
      const schema = z.object({ price: z.number().transform((euros) => euros * 100) });
      const pay = toolOf(({ price }) => effect(`paid ${price}`), { inputSchema: schema });
      const { output, usage } = await generateText(
        adapt({ prompt, tools: { pay }, output: Output.object({ schema }) }),
      );
      return [output, usage.totalTokens];
    },
    result: [{ price: 700 }, 24],
  },
  'a tool returns values that JSON lacks': {
    script: turns(use('read')),
    async run({ adapt }) {
      const read = toolOf(values, {
        toModelOutput: ({ output }) => ({ type: 'text', value: `${output.ids.size}` }),
      });
      return (await generateText(adapt({ prompt, tools: { read } }))).toolResults[0].output;
    },
    result: values(),
  },
  'toModelOutput calls a method of the output': {
    script: turns(use('read')),
    run({ adapt }) {
      const toModelOutput = ({ output }) => ({ type: 'text', value: output.get('item') });
      return textOf(
        adapt({ tools: { read: toolOf(() => new URLSearchParams('item=tea'), { toModelOutput }) } }),
      );
    },
    result: 'tea',
  },
  'a tool returns a photo of 3.5 MB': {
    script: turns(use('shoot')),
    run({ adapt, effect }) {
      const toModelOutput = ({ output }) => ({
        type: 'text',
        value: `${output.length} ${output.subarray(-5)}`,
      });
      return textOf(
        adapt({
          tools: { shoot: toolOf(() => Buffer.alloc(3_500_000, effect('photo')), { toModelOutput }) },
        }),
      );
    },
    result: '3500000 photo',
  },
  'a reader gets reasoning, inputs and preliminary results': {
    isShort: true,
    script: turns({ reasoning: 'Hm', text: 'One moment', calls: [['count', { to: 2 }]] }),
    async run({ adapt, effect }) {
      const count = toolOf(async function* () {
        yield* ['counting', effect('counted')];
      });
      const { stream } = streamText(adapt({ prompt, tools: { count } }));
      return Array.fromAsync(
        stream,
        (part) => `${part.type} ${part.text ?? part.delta ?? part.output ?? ''}`,
      );
    },
    result: expect.arrayContaining([
      'reasoning-delta Hm',
      'text-delta One',
      'tool-input-delta {"to":2}',
      'tool-result counting',
    ]),
  },
  'a reader gets partial objects': {
    script: turns('{"a":1,"b":2}'),
    run: ({ adapt }) =>
      Array.fromAsync(streamText(adapt({ prompt, output: Output.json() })).partialOutputStream),
    result: [{ a: 1 }, { a: 1, b: 2 }],
  },
  'a reader aborts a stream, and keeps its beginning': {
    script: turns({ text: 'One two', fault: 'stall' }),
    async run({ adapt }) {
      const [abort, seen] = [new AbortController(), []];
      const { textStream } = streamText(
        adapt({ prompt, abortSignal: abort.signal, onAbort: () => seen.push('aborted') }),
      );
      for await (const text of textStream) if (seen.push(text) === 2) abort.abort();
      return seen;
    },
    result: ['One', ' two', 'aborted'],
  },
  'callbacks follow a smoothed stream': {
    script: turns(use('look'), 'All is well'),
    async run({ adapt }) {
      const seen = [];
      const names = ['onStart', 'onToolExecutionEnd', 'onStepEnd', 'onEnd'];
      const callbacks = Object.fromEntries(
        names.map((name) => [name, ({ text }) => seen.push(text || name)]),
      );
      const tools = { look: toolOf(() => 'seen') };
      await streamText(
        adapt({ prompt, tools, experimental_transform: smoothStream(), ...callbacks }),
      ).consumeStream();
      return seen;
    },
    result: ['onStart', 'onToolExecutionEnd', 'onStepEnd', 'All is well', 'All is well'],
  },
  'a middleware redacts only generated text': {
    script: turns('The PIN is 1234'),
    run({ adapt, model }) {
      const wrapGenerate = async ({ doGenerate }) => ({
        ...(await doGenerate()),
        content: [{ type: 'text', text: 'Redacted' }],
      });
      return textOf(adapt({ model: wrapLanguageModel({ model: model(), middleware: { wrapGenerate } }) }));
    },
    result: 'Redacted',
  },
  'a program includes the bodies': {
    script: turns('Hi'),
    async run({ adapt }) {
      const { finalStep } = await generateText(
        adapt({ prompt, include: { requestBody: true, responseBody: true } }),
      );
      return [finalStep.request.body, finalStep.response.body.created];
    },
    result: [expect.stringContaining(prompt), 1],
  },
};
