/** Programs with several agents, state and decisions. */
import { expect } from '@jest/globals';
import { generateText, hasToolCall, Output, streamText, ToolLoopAgent } from 'ai';
// The oldest supported version lacks `toolSearch`.
import * as ai from 'ai';
import { z } from 'zod';
import type { Program } from './differential.ts';
import { prompt, textOf, toolOf, withApprovals } from './helpers.ts';
import type { Script } from './provider.ts';
import { turns, use } from './provider.ts';

const lookUp: Script = ({ turn, prompt: name, results }) =>
  turn === 0 ? use('look', { name }) : `Dear ${results[0]}`;

export const AGENT_PROGRAMS: Record<string, Program> = {
  'one agent runs three times at once': {
    isShort: true,
    isConcurrent: true,
    script: lookUp,
    run({ adapt, effect }) {
      const agent = new ToolLoopAgent(adapt({ tools: { look: toolOf(({ name }) => effect(name)) } }));
      return Promise.all(
        ['Ann', 'Bob', 'Cy'].map(async (name) => (await agent.generate({ prompt: name })).text),
      );
    },
    result: ['Dear Ann', 'Dear Bob', 'Dear Cy'],
  },
  'streams with keys start in another order': {
    isConcurrent: true,
    script: lookUp,
    async run({ adapt, effect, isLaterRun }) {
      const tools = { look: toolOf(({ name }) => effect(name)) };
      const write = async (key) => [key, await streamText(adapt({ tools, prompt: key }, { key })).text];
      return Object.fromEntries(await Promise.all((isLaterRun ? ['Bob', 'Ann'] : ['Ann', 'Bob']).map(write)));
    },
    result: { Ann: 'Dear Ann', Bob: 'Dear Bob' },
  },
  'a router chooses the model of the next call': {
    script: ({ model }) => (model === 'main' ? '{"result":"large"}' : `from ${model}`),
    async run({ adapt, model }) {
      const { output } = await generateText(
        adapt({ prompt, output: Output.choice({ options: ['small', 'large'] }) }),
      );
      return textOf(adapt({ model: model(output) }));
    },
    result: 'from large',
  },
  'a conversation keeps its history': {
    script: turns('One', 'Two'),
    async run({ adapt }) {
      const messages = [];
      for (const content of ['first', 'second']) {
        messages.push({ role: 'user', content });
        messages.push(...(await generateText(adapt({ messages }))).responseMessages);
      }
      return messages.map(({ content }) => content[0].text ?? content);
    },
    result: ['first', 'One', 'second', 'Two'],
  },
  'an agent in a tool changes shared state, and asks for an approval': {
    isShort: true,
    script: (request) =>
      (request.model === 'main' ? turns(use('clerk')) : turns(use('add'), use('order')))(request),
    async run({ adapt, model, effect }) {
      const cart = [];
      const tools = {
        add: toolOf(() => cart.push(effect('tea'))),
        order: toolOf(() => effect(`ordered ${cart.join()}`), { needsApproval: true }),
      };
      const clerk = toolOf(() => withApprovals(adapt({ model: model('clerk'), tools })));
      return [await textOf(adapt({ tools: { clerk } }, { state: { cart } })), cart];
    },
    result: ['1, ordered tea', ['tea']],
  },
  'the context of tools survives an error and an approval': {
    script: turns(use('add', { item: 'tea' }), use('add', { item: 'gin' }), use('order')),
    run({ adapt, effect }) {
      const shared = { cart: new Set(), token: 'private' };
      const tools = {
        add: toolOf(({ item }, { context }) => {
          if (context.cart.add(item).size > 1) throw new RangeError('now full');
        }),
        order: toolOf((_input, { context }) => effect([...context.cart].join('+'))),
      };
      const settings = {
        tools,
        toolsContext: { add: shared, order: shared },
        toolApproval: { order: 'user-approval' },
      };
      return withApprovals(adapt(settings, { state: ['cart'] }));
    },
    result: 'null, RangeError: now full, tea+gin',
  },
  'a tool moves, replaces and deletes objects of the state': {
    script: turns(use('edit'), 'Done'),
    async run({ adapt }) {
      const [basic, first] = [{ plan: 'basic' }, { done: false }];
      const state = { plan: basic, open: [first, { done: false }], closed: new Map(), draft: 1 };
      const edit = toolOf(() => {
        state.plan = { plan: 'gold' };
        state.closed.set(7, Object.assign(state.open.shift(), { done: true }));
        delete state.draft;
      });
      await textOf(adapt({ tools: { edit }, runtimeContext: state }, { state: true }));
      return [basic, state, state.closed.get(7) === first];
    },
    result: [
      { plan: 'basic' },
      { plan: { plan: 'gold' }, open: [{ done: false }], closed: new Map([[7, { done: true }]]) },
      true,
    ],
  },
  'a refusal has a reason': {
    isShort: true,
    script: turns(use('pay')),
    answer: { approved: false, reason: 'too much' },
    run({ adapt, effect }) {
      return withApprovals(
        adapt({ tools: { pay: toolOf(() => effect('paid'), { needsApproval: true }) } }),
        this.answer,
      );
    },
    result: 'too much',
  },
  'a policy denies a call once': {
    script: turns(use('pay')),
    run: ({ adapt, effect }) =>
      textOf(
        adapt({
          tools: { pay: toolOf(() => effect('paid')) },
          toolApproval: () => ({ type: 'denied', reason: effect('frozen') }),
        }),
      ),
    result: 'frozen',
  },
  'prepareStep blocks a tool, and would allow it later': {
    isShort: true,
    script: turns(use('pay')),
    run({ adapt, effect, isLaterRun }) {
      const tools = { pay: toolOf(() => effect('paid')), look: toolOf(() => 'seen') };
      const prepareStep = ({ stepNumber }) => (isLaterRun || stepNumber > 0 ? {} : { activeTools: ['look'] });
      return textOf(adapt({ tools, prepareStep }));
    },
    result: expect.stringContaining("unavailable tool 'pay'"),
  },
  'prepareStep summarizes the history with another model': {
    script: ({ model, prompt: last }) => (last === prompt ? use('look') : `${model}(${last})`),
    run({ adapt, model }) {
      const summary = () => textOf(adapt({ model: model('short'), prompt: 'history' }));
      const prepareStep = async ({ stepNumber }) =>
        stepNumber > 0 ? { messages: [{ role: 'user', content: await summary() }] } : {};
      return textOf(adapt({ tools: { look: toolOf(() => 'seen') }, prepareStep }));
    },
    result: 'main(short(history))',
  },
  'a stop condition counts its calls': {
    script: () => use('look'),
    async run({ adapt, effect }) {
      let calls = 0;
      const stopWhen = [hasToolCall('end'), () => ++calls === 2];
      const { steps, stoppedBy } = await generateText(
        adapt({ prompt, stopWhen, tools: { look: toolOf(() => effect('seen')) } }),
      );
      return [steps.length, stoppedBy];
    },
    result: [2, 'stop-condition'],
  },
  'call options choose the instructions and the tools': {
    script: turns(use('whoami')),
    async run({ adapt, effect }) {
      const prepareCall = ({ options, ...call }) => ({
        ...call,
        instructions: `Serve ${options}`,
        tools: { whoami: toolOf(() => effect(options)) },
      });
      const agent = new ToolLoopAgent(adapt({ callOptionsSchema: z.string(), prepareCall }));
      return (await agent.stream({ prompt, options: 'Ann' })).text;
    },
    result: 'Ann',
  },
  'a tool call is repaired and refined': {
    script: (request) =>
      request.model === 'main' ? turns(use('pay', { euros: 'x' }))(request) : '{"euros":7}',
    run: ({ adapt, model, effect }) =>
      textOf(
        adapt({
          tools: {
            pay: toolOf(({ euros, to }) => effect(`${euros} to ${to}`), {
              inputSchema: z.object({ euros: z.number() }),
            }),
          },
          repairToolCall: async ({ toolCall }) => ({
            ...toolCall,
            input: await textOf({ model: model('fixer') }),
          }),
          experimental_refineToolInput: { pay: (input) => ({ ...input, to: effect('Ann') }) },
        }),
      ),
    result: '7 to Ann',
  },
  'a search loads a deferred tool': {
    script: turns(use('search', { query: 'weather' }), use('weather')),
    run: ({ adapt, effect }) =>
      textOf(
        adapt({
          tools: { search: ai.toolSearch(), weather: toolOf(() => effect('rain'), { deferLoading: true }) },
        }),
      ),
    result: '{"tools":[{"name":"weather"}]}, rain',
  },
};
