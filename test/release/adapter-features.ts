/** What the adapter for the AI SDK stores from level 6 on. A release's adapter uses the package `ai` of this checkout. */
import { expect } from '@jest/globals';
import { generateText, isStepCount } from 'ai';
import { z } from 'zod';
import type * as Adapter from '../../src/client/ai-sdk/index.ts';
import type { Hub, TaskRef } from '../../src/client/index.ts';
import { prompt, toolOf } from '../support/frameworks/ai-sdk/helpers.ts';
import { call, scriptedModel } from '../support/frameworks/scripted-model.ts';
import type { Feature, Features } from './features.ts';
import type { Handler } from './handlers.ts';
import { finish, journal, runUntilSuspended } from './handlers.ts';
import type { Version } from './versions.ts';

const stateFeature = (
  /** A part of the steps' results that shows the stored form. */
  marker: string,
  handlerOf: (adapter: typeof Adapter) => Handler,
  result: unknown,
  /** For the worker of the release that stores the steps. */
  options?: object,
): Feature => {
  return ({ to, version }) => {
    const task = { mailbox: to, id: 'agent' };
    return {
      async store({ hub }) {
        await hub.publish({ to, id: task.id, maxAttempts: 1, retain: true });
        await runUntilSuspended(hub, task, handlerOf(await adapterOf(version)), options);
        expect(await resultsOf(hub, task)).toContain(marker);
      },
      read: ({ hub }) => journal(hub, task),
      async resume({ hub }) {
        await hub.answer(task, true);
        expect(await finish(hub, task, handlerOf(await adapterOf(version)))).toEqual(result);
      },
    };
  };
};

/** Above the size up to which a field is stored whole. */
const LONG_TEXT = '.'.repeat(2000);

/** Each call of the tool extends a text, adds an item, and replaces a member. The second and the third store patches. */
const statePatches = stateFeature(
  '"delta"',
  ({ durable }) =>
    async (context, when) => {
      const state = { file: { text: LONG_TEXT, items: [] as string[], last: {} } };
      const add = toolOf(({ item }) => {
        state.file.text += item;
        state.file.items.push(`${item} ${when}`);
        state.file.last = { [item]: true };
      });
      const model = scriptedModel(...['a', 'b', 'c'].map((item) => [call('add', { item }, item)]), ['Done.']);
      await generateText(
        durable(context, { model, prompt, tools: { add }, stopWhen: isStepCount(4) }, { state }),
      );
      await context.ask('go on?', { answer: z.boolean() });
      return state.file;
    },
  { text: `${LONG_TEXT}abc`, items: ['a before', 'b before', 'c before'], last: { c: true } },
  { defaults: '0.5' },
);

/** A hook that has filled an undeclared context runs again, and its recorded result stands. */
const hookNotes = stateFeature(
  '"runsAgain":true',
  ({ durable }) =>
    async (context, when) => {
      const runtimeContext = { filled: 'never' };
      const refine = () => ((runtimeContext.filled = when), { refined: when });
      const { steps } = await generateText(
        durable(context, {
          model: scriptedModel([call('look')]),
          prompt,
          tools: { look: toolOf(() => 'found') },
          runtimeContext,
          experimental_refineToolInput: { look: refine },
        }),
      );
      await context.ask('go on?', { answer: z.boolean() });
      return [runtimeContext.filled, steps[0]!.toolCalls[0]!.input];
    },
  ['after', { refined: 'before' }],
);

/** From 0.6.0 on, runs with equal prompts and equal samples of their contexts differ in the hashes of the whole contexts. */
export const largeContexts = stateFeature(
  '"identity"',
  ({ durable }) =>
    async (context, when) => {
      const answers: Record<string, string> = {};
      for (const name of when === 'before' ? ['a', 'b'] : ['b', 'a']) {
        const runtimeContext = { rows: Array.from({ length: 2000 }, (_, row) => (row === 1 ? name : '')) };
        const model = scriptedModel([`${name} ${when}`]);
        answers[name] = (await generateText(durable(context, { model, prompt, runtimeContext }))).text;
      }
      await context.ask('go on?', { answer: z.boolean() });
      return answers;
    },
  { a: 'a before', b: 'b before' },
);

/** An agent whose model calls the tool `book` with each of the hours. Only the `free` ones are valid. */
function booking(
  hours: readonly number[],
  free: Record<'before' | 'after', readonly number[]>,
  room?: string,
) {
  return ({ durable }: typeof Adapter): Handler =>
    async (context, when) => {
      const inputSchema = z.object({
        hour: z.number().refine((hour) => free[when].includes(hour)),
        room: z.string().default(room ?? when),
      });
      const tools = { book: toolOf(({ hour }) => `${hour} ${when}`, { inputSchema }) };
      const model = scriptedModel(...hours.map((hour) => [call('book', { hour }, `at ${hour}`)]), ['Done.']);
      const { steps } = await generateText(
        durable(context, { model, prompt, tools, stopWhen: isStepCount(hours.length + 1) }),
      );
      await context.ask('go on?', { answer: z.boolean() });
      return steps.flatMap(({ toolResults }) => toolResults.map(({ input, output }) => [input, output]));
    };
}

/** From 0.7.0 on, a call that the schema has rejected stays rejected, so its tool does not run after the upgrade. */
export const rejectedCalls = stateFeature(
  '"rejections"',
  booking([9, 10], { before: [10], after: [9, 10] }, 'before'),
  [[{ hour: 10, room: 'before' }, '10 before']],
);

/** From 0.7.0 on, a finished call keeps the input that the schema has made, even if the schema now rejects the call. */
export const acceptedCalls = stateFeature('"inputPatch"', booking([9], { before: [9], after: [] }), [
  [{ hour: 9, room: 'before' }, '9 before'],
]);

/** From 0.8.0 on, the step `timeout` ends an agent where its time ran out, although a later run has time left. */
export const agentTimeouts = stateFeature(
  'Too late',
  ({ durable }) =>
    async (context, when) => {
      const abort = new AbortController();
      const pay = toolOf(() => (abort.abort(new DOMException('Too late', 'TimeoutError')), 'paid'));
      const model = scriptedModel([call('pay')], ['Done.']);
      const options = { model, prompt, tools: { pay }, stopWhen: isStepCount(2), abortSignal: abort.signal };
      const outcome = await generateText(durable(context, options)).then(
        ({ text }) => text,
        ({ name }) => context.step('fallback', () => `${name} ${when}`),
      );
      await context.ask('go on?', { answer: z.boolean() });
      return [outcome];
    },
  ['TimeoutError before'],
);

/** A backup has these features. */
export const ADAPTER_FEATURES: Features = { statePatches, hookNotes };

function adapterOf(version: Version): Promise<typeof Adapter> {
  return import(version.path('src/client/ai-sdk/index.ts')) as Promise<typeof Adapter>;
}

async function resultsOf(hub: Hub, task: TaskRef): Promise<string> {
  return (await hub.steps(task)).map(({ result }) => result?.text()).join();
}
