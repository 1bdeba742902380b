/** Programs that meet errors. */
import { once } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import {
  APICallError,
  generateText,
  NoObjectGeneratedError,
  Output,
  RetryError,
  streamText,
  ToolLoopAgent,
} from 'ai';
import type { Program } from './differential.ts';
import { prompt, textOf, toolOf } from './helpers.ts';
import { turns, use } from './provider.ts';

export const ERROR_PROGRAMS: Record<string, Program> = {
  'a program falls back by the class of the error': {
    isShort: true,
    script: ({ model }) => (model === 'main' ? { status: 503 } : 'Spare'),
    run: ({ adapt, model }) =>
      textOf(adapt({})).catch(async (error) => {
        if (!(error instanceof RetryError && APICallError.isInstance(error.lastError))) throw error;
        return [
          error.message,
          error.errors.length,
          error.lastError.statusCode,
          await textOf(adapt({ model: model('spare') })),
        ];
      }),
    result: ['Failed after 3 attempts. Last error: AI_APICallError: status 503', 3, 503, 'Spare'],
  },
  'a request is refused': {
    script: turns({ status: 400 }),
    run: ({ adapt }) => textOf(adapt({})),
    result: { thrown: 'APICallError: status 400' },
  },
  'maxRetries outlasts six failures': {
    script: ({ repeats }) => (repeats < 6 ? { status: 429 } : 'At last'),
    run: ({ adapt }) => textOf({ ...adapt({}), maxRetries: 10 }),
    result: 'At last',
  },
  'onError gets a failed request': {
    script: turns({ status: 401 }),
    async run({ adapt }) {
      const seen = [];
      const agent = new ToolLoopAgent(adapt({ onError: ({ error }) => seen.push(error.statusCode) }));
      await (await agent.stream({ prompt })).consumeStream();
      await agent.generate({ prompt }).catch(() => seen.push('thrown'));
      return seen;
    },
    result: [401, 401, 'thrown'],
  },
  'a reader gets an error part': {
    script: turns({ text: 'Half', fault: 'error' }),
    async run({ adapt }) {
      for await (const { type, error } of streamText(adapt({ prompt, onError() {} })).stream)
        if (type === 'error') return [error.name, error.message, error.type];
    },
    result: ['AI_StreamProviderError', 'Overloaded', 'server_error'],
  },
  'onError asks for another stream': {
    script: ({ repeats }) => (repeats === 0 ? { text: 'Half', fault: 'error' } : 'Whole'),
    async run({ adapt }) {
      const seen = [];
      const onError = async ({ error }) => (seen.push(await setImmediate(error.message)), { retry: true });
      return [await streamText(adapt({ prompt, streamRetries: 0, onError })).text, seen];
    },
    result: ['Whole', ['Overloaded']],
  },
  'a program asks again after invalid output': {
    script: ({ repeats }) => (repeats === 0 ? 'Sure!' : '[1]'),
    run({ adapt }) {
      const ask = async () => (await generateText(adapt({ prompt, output: Output.json() }))).output;
      return ask().catch(async (error) => [
        NoObjectGeneratedError.isInstance(error) && error.text,
        await ask(),
      ]);
    },
    result: ['Sure!', [1]],
  },
  'tools throw an error of their own, a text and an object': {
    script: turns(...[0, 1, 2].map((index) => use('fail', { index }))),
    async run({ adapt }) {
      class SoldOut extends Error {
        item = 'tea';
      }
      const fail = toolOf(({ index }) => {
        throw [new SoldOut('none left'), 'closed', { code: 7 }][index] as Error;
      });
      const { content, text } = await generateText(adapt({ prompt, tools: { fail } }, { errors: [SoldOut] }));
      return [text, content.find(({ error }) => error instanceof SoldOut).error.item];
    },
    result: ['Error: none left, closed, {"code":7}', 'tea'],
  },
  'the request of an agent in a tool is refused': {
    script: (request) => (request.model === 'main' ? turns(use('expert'))(request) : { status: 400 }),
    run: ({ adapt, model }) =>
      textOf(adapt({ tools: { expert: toolOf(() => textOf(adapt({ model: model('expert') }))) } })),
    result: 'AI_APICallError: status 400',
  },
  'a tool times out': {
    script: turns(use('hang')),
    run({ adapt }) {
      const hang = toolOf(async (_input, { abortSignal }) => {
        if (!abortSignal.aborted) await once(abortSignal, 'abort');
        throw new Error(abortSignal.reason.name);
      });
      return textOf(adapt({ tools: { hang }, timeout: { toolMs: 5 } }));
    },
    result: 'Error: TimeoutError',
  },
};
