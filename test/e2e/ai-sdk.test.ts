/** The adapter for Vercel's AI SDK, on a real broker. support-agents.test.ts kills its worker. */
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { APICallError, generateText, isStepCount, Output, streamText, tool, ToolLoopAgent } from 'ai';
import { z } from 'zod';
import { durable, toolStep } from '../../src/client/ai-sdk/index.ts';
import { fromStored, toStored } from '../../src/client/ai-sdk/stored-values.ts';
import type { Hub, StepDefaults, TaskContext, TaskInput, TaskStream } from '../../src/client/index.ts';
import { Admin, connect, PermanentError, RetryLater } from '../../src/client/index.ts';
import { TestBroker } from '../support/brokers/broker.ts';
import fc from '../support/fast-check.ts';
import { call, scriptedModel, TOKENS, toolOutputsOf } from '../support/frameworks/scripted-model.ts';
import { until } from '../support/inbox.ts';

const TEXT = { output: 'text' } as const;

const broker = new TestBroker({ delivery: { backoffInitialMs: 1 } });
let hub: Hub;

beforeAll(async () => {
  await broker.start();
  hub = await connect({ address: `127.0.0.1:${broker.embedded.grpcPort}`, env: {}, logger: false });
});

afterAll(async () => {
  await hub.close({ graceMs: 0 });
  await broker.remove();
});

async function start(
  handler: (context: TaskContext) => unknown,
  fields: Partial<TaskInput> = {},
  steps?: StepDefaults,
) {
  const to = `type:${randomUUID()}`;
  await hub.work(to, (_task, context) => handler(context), { steps });
  return hub.stream({ to, maxAttempts: 2, ...fields });
}

/** Reads a task to its end, and gives each question the next answer. */
async function follow(stream: TaskStream, answers: unknown[] = []) {
  const questions = [];
  for await (const event of stream) {
    if (event.kind === 'question') {
      questions.push(event.content.json());
      await hub.answer(stream, answers.shift(), { question: event.number });
    }
    if (event.kind !== 'end') continue;
    const { outcome, error } = event.result;
    const steps = (await hub.steps(stream))
      .filter(({ kind }) => kind === 'step')
      .map(({ depth, name, key, state }) =>
        [...Array(depth).fill('>'), name, key, state === 'failed' && state].filter(Boolean).join(' '),
      );
    const { tasks } = await hub.taskTree(stream);
    const result = outcome === 'succeeded' ? event.result.text() : `${outcome}: ${error}`;
    return { result, text: stream.text, steps, questions, cost: tasks[0].totalCost };
  }
  throw new Error('the stream has no end');
}

const run = async (handler: (context: TaskContext) => unknown, ...answers: unknown[]) =>
  follow(await start(handler), answers);

const toolOf = (execute: (input, options) => unknown, settings = {}) =>
  tool({ inputSchema: z.looseObject({}), execute, ...settings });

const never = () => new Promise(() => {});

/** Throws the errors in its first calls, and then returns the value. */
function failing<T>(errors: unknown[], value: T): () => T {
  return () => {
    if (errors.length > 0) throw errors.shift();
    return value;
  };
}

const httpError = (statusCode: number) =>
  new APICallError({
    message: `status ${statusCode}`,
    url: '',
    requestBodyValues: {},
    statusCode,
    responseHeaders: { 'retry-after-ms': '1' },
  });

const prompt = 'Hello';
const stopWhen = isStepCount(9);
/** The default prints each error. */
const onError = () => {};

/** The ways to run an agent. Each returns its result, whose fields may be promises. */
const WAYS = [
  ['generateText', (settings) => generateText({ prompt, stopWhen, ...settings })],
  ['streamText', (settings) => streamText({ prompt, stopWhen, onError, ...settings })],
  ['ToolLoopAgent.generate', (settings) => new ToolLoopAgent(settings).generate({ prompt })],
  ['ToolLoopAgent.stream', (settings) => new ToolLoopAgent({ onError, ...settings }).stream({ prompt })],
];

describe.each(WAYS)('%s', (_name, begin) => {
  const answer = async (context: TaskContext, settings, options: object = TEXT) =>
    (await begin(durable(context, settings, options))).text;

  test('records its calls, emits its text without reasoning, and reports its tokens', async () => {
    const model = scriptedModel(
      [
        { type: 'reasoning-start', id: 'r' },
        { type: 'reasoning-delta', id: 'r', delta: 'Hm.' },
        { type: 'reasoning-end', id: 'r' },
        'One ',
        call('add', { a: 1 }),
      ],
      ['and \ud83d', '\ude00', ' two.'],
    );
    const tools = { add: toolOf(({ a }) => ({ sum: a + 1 })) };
    expect(await run((context) => answer(context, { model, tools }))).toEqual({
      result: 'and 😀 two.',
      text: 'One and 😀 two.',
      steps: ['model', 'tool:add call_0', 'model'],
      questions: [],
      cost: 2 * TOKENS,
    });
    expect(toolOutputsOf(model)).toEqual([{ type: 'json', value: { sum: 2 } }]);
  });

  test('gives a later run the same responses and tool outputs', async () => {
    const providerMetadata = { vendor: { signature: 's' } };
    const model = scriptedModel(
      [
        { type: 'reasoning-start', id: 'r' },
        { type: 'reasoning-delta', id: 'r', delta: 'Hm.' },
        { type: 'reasoning-end', id: 'r', providerMetadata },
        { type: 'file', mediaType: 'image/png', data: { type: 'data', data: Uint8Array.of(1, 2) } },
        { type: 'source', sourceType: 'url', id: 's', url: 'https://example.test/' },
        call('now'),
      ],
      [{ type: 'response-metadata', id: 'given', timestamp: new Date(5) }, 'Do', 'ne.'],
    );
    const now = jest.fn(() => ({ at: new Date(7), link: new URL('https://example.test/a') }));
    const seen = [];
    const { text, cost } = await run(async (context) => {
      const steps = await (await begin(durable(context, { model, tools: { now: toolOf(now) } }, TEXT))).steps;
      seen.push(
        steps.map(({ response: { id, timestamp, messages }, usage, toolResults, sources }) => {
          return {
            id,
            timestamp,
            messages,
            usage,
            sources,
            outputs: toolResults.map((one) => one.output),
          };
        }),
      );
      if (context.attempt === 1) throw new Error('crash');
    });
    expect(seen[1]).toEqual(seen[0]);
    expect(seen[1]).toMatchObject([
      { outputs: [now.mock.results[0].value] },
      { id: 'given', timestamp: new Date(5) },
    ]);
    expect(seen[1][0].messages[0].content).toMatchObject([
      { type: 'reasoning', text: 'Hm.', providerOptions: providerMetadata },
      { type: 'file', data: 'AQI=' },
      { type: 'tool-call' },
    ]);
    expect([text, cost, model.doStreamCalls.length, now.mock.calls.length]).toEqual([
      'Done.',
      2 * TOKENS,
      2,
      1,
    ]);
  });

  test('asks for two approvals of one turn, and runs only the approved call', async () => {
    const model = scriptedModel([call('pay', { euros: 1 }, 'a'), call('pay', { euros: 2 }, 'b')], ['Done.']);
    const pay = jest.fn(({ euros }) => `paid ${euros}`);
    const settings = { model, tools: { pay: toolOf(pay) }, toolApproval: { pay: 'user-approval' } };
    expect(await run((context) => answer(context, settings), false, 'true')).toMatchObject({
      result: 'Done.',
      steps: ['model', 'tool:pay b', 'model'],
      questions: [
        { type: 'tool-approval', tool: 'pay', toolCallId: 'a', arguments: { euros: 1 } },
        { type: 'tool-approval', tool: 'pay', toolCallId: 'b', arguments: { euros: 2 } },
      ],
    });
    expect(pay).toHaveBeenCalledTimes(1);
    expect(toolOutputsOf(model)).toHaveLength(2);
    expect(toolOutputsOf(model)).toContainEqual({ type: 'execution-denied' });
    expect(toolOutputsOf(model)).toContainEqual({ type: 'text', value: 'paid 2' });
  });

  test('does not continue the handler when it is suspended', async () => {
    const model = scriptedModel(['First. ', call('pay')], ['Done.']);
    const tools = { pay: toolOf(() => 'paid', { needsApproval: true }) };
    const texts: string[] = [];
    const { text } = await run(async (context) => texts.push(await answer(context, { model, tools })), true);
    expect({ text, texts }).toEqual({ text: 'First. Done.', texts: ['Done.'] });
  });

  test('does not execute a refused call, although its policy has changed', async () => {
    const pay = jest.fn(() => 'paid');
    const tools = { pay: toolOf(pay, { needsApproval: jest.fn(() => false).mockReturnValueOnce(true) }) };
    const model = scriptedModel([call('pay')], ['Done.']);
    expect((await run((context) => answer(context, { model, tools }), false)).result).toBe('Done.');
    expect(pay).not.toHaveBeenCalled();
  });

  test('keeps apart the calls that repeat an id, within a turn and across turns', async () => {
    const model = scriptedModel(
      [call('pay', { n: 1 }), call('pay', { n: 2 })],
      [call('pay', { n: 3 })],
      ['Done.'],
    );
    const keys = new Set<string>();
    const pay = toolOf(({ n }) => keys.add(toolStep().idempotencyKey) && `paid ${n}`, {
      needsApproval: ({ n }) => n > 1,
    });
    const { steps, questions } = await run(
      (context) => answer(context, { model, tools: { pay } }),
      true,
      true,
    );
    expect(steps.filter((step) => step.startsWith('tool:')).sort()).toEqual(
      ['call_0', 'call_0#2', 'call_0#3'].map((key) => `tool:pay ${key}`),
    );
    expect(questions.map(({ toolCallId }) => toolCallId)).toEqual(['call_0#2', 'call_0#3']);
    expect(toolOutputsOf(model)).toMatchObject([1, 2, 3].map((n) => ({ value: `paid ${n}` })));
    expect(keys.size).toBe(3);
  });

  test.each([
    ['a refused request', () => failing([httpError(401)], ['Done.'])],
    ['a broken stream', () => ['Do', failing([new Error('reset')], 0), 'ne.']],
    [
      'an error part',
      () =>
        jest.fn(() => ['Done.']).mockReturnValueOnce(['Do', { type: 'error', error: { code: 1 } }] as never),
    ],
  ])('fails the attempt after %s, and continues at that call', async (_what, lastTurn) => {
    const model = scriptedModel(['First. ', call('look')], lastTurn());
    const look = jest.fn(() => 'seen');
    expect(await run((context) => answer(context, { model, tools: { look: toolOf(look) } }))).toMatchObject({
      result: 'Done.',
      text: 'First. Done.',
      steps: ['model', 'tool:look call_0', 'model failed', 'model'],
      cost: 2 * TOKENS,
    });
    expect(look).toHaveBeenCalledTimes(1);
  });

  test.each([
    [undefined, ['model']],
    [1, ['model failed', 'model']],
  ])('retries a request within its step, with maxRetries %s', async (maxRetries, steps) => {
    const model = scriptedModel(failing([httpError(500), httpError(429)], ['Done.']));
    expect(await run((context) => answer(context, { model, maxRetries }))).toMatchObject({
      text: 'Done.',
      steps,
    });
  });

  test.each(['RangeError', 'AbortError'])("tells the model about a tool's %s, in every run", async (name) => {
    const model = scriptedModel([call('look')], failing([httpError(401)], ['Sorry.']));
    const tools = { look: toolOf(failing([Object.assign(new Error('too far'), { name })], 'seen')) };
    expect(await run((context) => answer(context, { model, tools }))).toMatchObject({ result: 'Sorry.' });
    expect(toolOutputsOf(model)).toEqual([{ type: 'error-text', value: `${name}: too far` }]);
    expect(model.doStreamCalls[2].prompt).toEqual(model.doStreamCalls[1].prompt);
  });

  test.each([1, 9])(
    'passes RetryLater from a tool to the handler, with a limit of %i turns',
    async (turns) => {
      const model = scriptedModel([call('look')], ['Done.']);
      const tools = { look: toolOf(failing([new RetryLater(1)], 'seen')) };
      const ends: unknown[] = [];
      const { steps } = await run(async (context) => {
        await answer(context, { model, tools, stopWhen: isStepCount(turns) });
        ends.push(context.attempt);
      });
      expect(steps.slice(0, 2)).toEqual(['model', 'tool:look call_0']);
      expect(ends).toEqual([1]);
    },
  );

  test('fails the task after a PermanentError of a tool, and a replay continues at that tool', async () => {
    const model = scriptedModel([call('look')], ['Done.']);
    const tools = { look: toolOf(failing([new PermanentError('no such shop')], 'seen')) };
    const stream = await start((context) => answer(context, { model, tools }));
    expect((await follow(stream)).result).toMatch(/^failed: .*no such shop/);
    await hub.call(Admin.method.replayDeadLetters, { mailbox: stream.mailbox, taskIds: [stream.id] });
    await until(async () => (await hub.getTask(stream))?.state === 'succeeded');
    expect(model.doStreamCalls).toHaveLength(2);
  });

  test.each(['model', 'tool'])(
    'aborts the %s when the task is cancelled, and ends the handler',
    async (where) => {
      const hanging = Promise.withResolvers<void>();
      const hang = (signal?: AbortSignal) => (hanging.resolve(), signal ? once(signal, 'abort') : never());
      const model = scriptedModel([call('look')], ['Do', () => hang()]);
      const tools = { look: toolOf((_input, { abortSignal }) => where === 'tool' && hang(abortSignal)) };
      const ended = Promise.withResolvers();
      const stream = await start((context) =>
        answer(context, { model, tools }).then(ended.resolve, ended.reject),
      );
      const followed = follow(stream);
      await hanging.promise;
      const rejected = expect(ended.promise).rejects.toMatchObject({ code: 'cancelled' });
      await hub.cancel(stream);
      await rejected;
      expect((await followed).steps).toEqual(where === 'tool' ? ['model'] : ['model', 'tool:look call_0']);
    },
  );

  test('nests the steps of an agent in a tool, and emits none of its text', async () => {
    const model = scriptedModel([call('expert', {}, 'a'), call('expert', {}, 'b')], ['Done.']);
    const inner = { model: scriptedModel([call('look')], ['Inner.']), tools: { look: toolOf(() => 'seen') } };
    const tools = { expert: toolOf(() => answer(toolStep().context, inner, {})) };
    const { text, steps, cost } = await run((context) => answer(context, { model, tools }));
    expect({ text, cost }).toEqual({ text: 'Done.', cost: 6 * TOKENS });
    expect(steps.filter((step) => step.startsWith('>')).sort()).toEqual([
      ...Array(4).fill('> model'),
      ...Array(2).fill('> tool:look call_0'),
    ]);
    expect(toolOutputsOf(model)).toEqual(Array(2).fill({ type: 'text', value: 'Inner.' }));
  });

  test('asks for the approval of an agent in a tool', async () => {
    const pay = jest.fn();
    const inner = {
      model: scriptedModel([call('pay')], ['Paid.']),
      tools: { pay: toolOf(pay, { needsApproval: true }) },
    };
    const tools = { expert: toolOf(() => answer(toolStep().context, inner, {})) };
    const model = scriptedModel([call('expert')], ['Done.']);
    expect(await run((context) => answer(context, { model, tools }), true)).toMatchObject({
      result: 'Done.',
      questions: [{ tool: 'pay' }],
    });
    const { doStreamCalls, doGenerateCalls } = inner.model;
    expect([pay.mock.calls.length, doStreamCalls.length + doGenerateCalls.length]).toEqual([1, 2]);
  });

  test('lets the tools of a turn wait, and keeps their suspension from the model', async () => {
    const model = scriptedModel(
      ['Wait. ', call('nap', {}, 'a'), call('pick', {}, 'b'), call('pick', { n: 2 }, 'c')],
      ['Done.'],
    );
    const tools = {
      nap: toolOf(() => toolStep().context.sleep(0)),
      pick: toolOf((input) => toolStep().context.ask(input, { answer: { type: 'string' } })),
    };
    const stream = await start((context) => answer(context, { model, tools }));
    expect(await follow(stream, ['red', 'blue'])).toMatchObject({ text: 'Wait. Done.', cost: 2 * TOKENS });
    expect(toolOutputsOf(model)).toMatchObject([{ value: null }, { value: 'red' }, { value: 'blue' }]);
    expect(await hub.getTask({ mailbox: stream.mailbox, id: stream.id, includeHistory: true })).toMatchObject(
      { replayWarnings: [] },
    );
  });

  describe('with defaults for steps', () => {
    const retry = { maxAttempts: 2, backoffMs: 1 };
    const runWith = async (settings, steps: StepDefaults = { retry }) =>
      follow(await start((context) => answer(context, settings), { maxAttempts: 1 }, steps));

    test('repeats a broken response without its first half, and tells the model the last error of a tool', async () => {
      const model = scriptedModel([call('look')], ['Do', failing([new Error('reset')], 0), 'ne.']);
      const tools = { look: toolOf(() => Promise.reject(new Error(`try ${toolStep().attempt}`))) };
      expect(await runWith({ model, tools })).toMatchObject({ result: 'Done.', text: 'Done.' });
      expect(toolOutputsOf(model)).toEqual([{ type: 'error-text', value: 'Error: try 2' }]);
    });

    test('does not repeat a request that the provider has refused', async () => {
      const model = scriptedModel(failing([httpError(400)], ['Done.']));
      expect((await runWith({ model })).steps).toEqual(['model failed']);
    });

    test('aborts a request at its timeout', async () => {
      const model = scriptedModel([never]);
      expect((await runWith({ model }, { timeoutMs: 20 })).result).toMatch(/^failed: .*StepTimeout/);
      expect(model.doStreamCalls[0].abortSignal.aborted).toBe(true);
    });
  });

  test('records structured output, and does not emit it', async () => {
    const model = scriptedModel(['{"euros":40}']);
    const output = Output.object({ schema: z.object({ euros: z.number() }) });
    expect(
      await run(async (context) => (await begin(durable(context, { model, output }, TEXT))).output),
    ).toMatchObject({
      result: '{"euros":40}',
      text: '',
      steps: ['model'],
      cost: TOKENS,
    });
  });

  test('keeps concurrent agents apart by their ids, or else by their order', async () => {
    const tools = { look: toolOf(() => 'seen') };
    const both = (ids: (string | undefined)[]) => (context: TaskContext) =>
      Promise.all(
        ids.map((id) => answer(context, { id, tools, model: scriptedModel([call('look')], [`${id}`]) })),
      );
    const { result, steps } = await run(both(['a', 'b']));
    expect(result).toBe('["a","b"]');
    expect(new Set(steps)).toEqual(
      new Set(['model:a', 'model:b', 'tool:look a:call_0', 'tool:look b:call_0']),
    );
    expect(new Set((await run(both([undefined, undefined]))).steps)).toEqual(
      new Set(['model', 'model #2/1', 'model #2/2', 'tool:look call_0', 'tool:look #2/call_0']),
    );
  });
});

describe('settings', () => {
  const answer = async (context: TaskContext, settings) =>
    (await generateText(durable(context, { prompt, stopWhen, ...settings }, TEXT))).text;

  test.each([
    ['a function for all tools', { toolApproval: ({ toolCall }) => statusOf(toolCall.input) }],
    ['a function for one tool', { toolApproval: { pay: (input) => statusOf(input) } }],
  ])('an approval may be decided by %s', async (_what, settings) => {
    const model = scriptedModel(
      [1, 50, 900].map((euros) => call('pay', { euros }, `c${euros}`)),
      ['Done.'],
    );
    const tools = { pay: toolOf(() => 'paid', { needsApproval: true }) };
    const { steps, questions } = await run((context) => answer(context, { model, tools, ...settings }), true);
    expect(questions).toMatchObject([{ arguments: { euros: 50 } }]);
    expect(steps.filter((step) => step.startsWith('tool:')).sort()).toEqual(['tool:pay c1', 'tool:pay c50']);
    expect(toolOutputsOf(model)).toContainEqual({ type: 'execution-denied', reason: 'too much' });
  });

  function statusOf({ euros }) {
    if (euros > 100) return { type: 'denied', reason: 'too much' };
    return euros > 10 ? { type: 'user-approval' } : undefined;
  }

  test('the model of prepareStep and the tools of prepareCall are recorded', async () => {
    const model = scriptedModel([call('look')], ['Done.']);
    const { steps, text } = await run(async (context) => {
      const agent = new ToolLoopAgent(
        durable(
          context,
          {
            model: scriptedModel(),
            prepareCall: (given) => ({
              ...given,
              tools: { look: toolOf(() => 1) },
              prepareStep: () => ({ model }),
            }),
          },
          TEXT,
        ),
      );
      await agent.generate({ prompt });
    });
    expect({ steps, text }).toEqual({ steps: ['model', 'tool:look call_0', 'model'], text: 'Done.' });
  });

  test('a generator tool gives its last value, toModelOutput gets bytes, and a long call id works', async () => {
    const model = scriptedModel([call('count'), call('draw', {}, 'x'.repeat(300))], ['Done.']);
    const tools = {
      count: toolOf(async function* () {
        yield* ['counting', 'counted'];
      }),
      draw: toolOf(() => Uint8Array.of(1, 2), {
        toModelOutput: ({ output }) => ({ type: 'text', value: output.join() }),
      }),
    };
    expect(await run((context) => answer(context, { model, tools }))).toMatchObject({ text: 'Done.' });
    expect(toolOutputsOf(model)).toMatchObject([{ value: 'counted' }, { value: '1,2' }]);
  });

  test('a tool without execute ends the loop, as without the adapter', async () => {
    const settings = {
      model: scriptedModel([call('pick')]),
      tools: { pick: tool({ inputSchema: z.object({}) }) },
    };
    const { result } = await run(async (context) => {
      return (await generateText(durable(context, { ...settings, prompt, stopWhen }))).toolCalls[0].toolName;
    });
    expect(result).toBe('pick');
  });

  test.each(['schema', 'experimental_steering', 'experimental_toolCallers'])(
    '%s is refused',
    async (name) => {
      const { result } = await run((context) => answer(context, { model: scriptedModel(), [name]: {} }));
      expect(result).toMatch(new RegExp(`^failed: .*${name} is not supported`));
    },
  );

  test('durable() and toolStep() say what they need', () => {
    expect(() => durable({} as never, { model: scriptedModel() })).toThrow('second argument of a handler');
    expect(toolStep).toThrow('only in a tool');
  });

  test('a sub-task of a tool streams its own agent, and counts against the budget', async () => {
    await hub.work('type:expert', (_task, context) => answer(context, { model: scriptedModel(['Inner.']) }));
    const ask = async () => (await toolStep().context.request({ to: 'type:expert' })).text();
    const model = scriptedModel([call('ask')], [call('ask')], ['Done.']);
    const stream = await start((context) => answer(context, { model, tools: { ask: toolOf(ask) } }), {
      budget: 3 * TOKENS,
    });
    expect(await follow(stream)).toMatchObject({
      result: expect.stringMatching(/^failed: .*budget/),
      text: '',
      cost: 3 * TOKENS,
    });
    expect(toolOutputsOf(model)).toMatchObject([{ value: 'Inner.' }]);
  });

  test('an agent after a finished step with another agent finds its own steps', async () => {
    const look = jest.fn(() => 'seen');
    const settings = { model: scriptedModel([call('look')], ['Done.']), tools: { look: toolOf(look) } };
    await run(async (context) => {
      await context.step('first', () => answer(context, settings));
      await answer(context, settings);
      await context.sleep(1);
    });
    expect(look).toHaveBeenCalledTimes(2);
  });
});

describe('a reader of streamText', () => {
  test('gets text at once, but a tool call only after the step of the model', async () => {
    const gate = Promise.withResolvers<void>();
    const model = scriptedModel(['One', call('look'), ' two', () => gate.promise], ['.']);
    const seen: string[] = [];
    const stream = await start(async (context) => {
      const settings = { model, prompt, stopWhen, tools: { look: toolOf(() => 'seen') } };
      for await (const part of streamText(durable(context, settings, TEXT)).stream) {
        if (part.type === 'text-delta') seen.push(part.text);
        if (part.type === 'tool-call') seen.push(`after ${(await hub.steps(stream))[0].name}`);
      }
    });
    const followed = follow(stream);
    await until(() => stream.text === 'One two');
    expect(seen).toEqual(['One']);
    gate.resolve();
    await followed;
    expect(seen).toEqual(['One', 'after model', ' two', '.']);
  });

  test('gets the text of a finished step, and the error of a failed one', async () => {
    const model = scriptedModel(['One', ' two', call('look')], failing([httpError(401)], [' three']));
    const texts: string[] = [];
    await run(async (context) => {
      const { textStream } = streamText(
        durable(context, { model, prompt, stopWhen, onError, tools: { look: toolOf(() => 1) } }),
      );
      texts.push(await Array.fromAsync(textStream).then((parts) => parts.join('')));
    });
    expect(texts).toEqual(['One two three']);
  });

  test('can fall back to another model after an abort of its own', async () => {
    const abort = new AbortController();
    const slow = scriptedModel([() => abort.abort()]);
    const { result } = await run(async (context) => {
      try {
        return await streamText(durable(context, { model: slow, prompt, abortSignal: abort.signal })).text;
      } catch {
        return streamText(durable(context, { model: scriptedModel(['Fallback.']), prompt })).text;
      }
    });
    expect(result).toBe('Fallback.');
  });
});

test('a stored value is restored, also if it looks like a stored one', () => {
  const { value } = fc.letrec((tie) => ({
    value: fc.oneof(
      fc.constantFrom(null, true, 1.5, 'date', 'url', 'object', new URL('https://example.test/')),
      fc.date({ noInvalidDate: true }),
      fc.uint8Array().map((bytes) => Buffer.from(bytes)),
      fc.array(tie('value'), { maxLength: 2 }),
      fc.dictionary(fc.constantFrom('$type', 'value', 'other'), tie('value'), { noNullPrototype: true }),
    ),
  }));
  fc.assert(
    fc.property(value, (given) => void expect(fromStored(toStored(given))).toEqual(given)),
    { numRuns: 500 },
  );
});
