/** The adapter for Vercel's AI SDK with a provider's real package: the differential suite, and faults. */
import { randomUUID } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { ResponseBuilder } from '../../../src/client/ai-sdk/response.ts';
import { generateText, isStepCount, Output, streamText, wrapLanguageModel } from 'ai';
import { z } from 'zod';
import { approvals, durable, toolStep } from '../../../src/client/ai-sdk/index.ts';
import type { Hub } from '../../../src/client/index.ts';
import { connect, RetryLater, StepError } from '../../../src/client/index.ts';
import type { Harness } from '../../../src/client/testing/index.ts';
import { OnBehalfOf, startHarness } from '../../../src/client/testing/index.ts';
import { AGENT_PROGRAMS } from '../../support/frameworks/ai-sdk/agent-programs.ts';
import { expectSameBehavior } from '../../support/frameworks/ai-sdk/differential.ts';
import { ERROR_PROGRAMS } from '../../support/frameworks/ai-sdk/error-programs.ts';
import { prompt, textOf, toolOf } from '../../support/frameworks/ai-sdk/helpers.ts';
import type { Script } from '../../support/frameworks/ai-sdk/provider.ts';
import { MockProvider, turns, use } from '../../support/frameworks/ai-sdk/provider.ts';
import { VALUE_PROGRAMS } from '../../support/frameworks/ai-sdk/value-programs.ts';
import { scriptedModel } from '../../support/frameworks/scripted-model.ts';
import { longTest } from '../../support/full-form.ts';

const provider = new MockProvider();
let harness: Harness;
let hub: Hub;

beforeAll(async () => {
  await provider.start();
  harness = await startHarness();
  hub = await connect({ address: harness.address, env: {}, logger: false });
});

afterAll(async () => {
  provider.stop();
  await hub.close({ graceMs: 0 });
  await harness.stop();
});

describe('the same behavior without the adapter, with it, and after each crash', () => {
  for (const [title, program] of Object.entries({ ...AGENT_PROGRAMS, ...VALUE_PROGRAMS, ...ERROR_PROGRAMS }))
    (program.isShort ? test : longTest)(title, () => expectSameBehavior(harness, provider, program));
});

/** Runs a task with two attempts and a default `retry`, on an ordinary worker. */
async function run(script: Script, handler: (adapt, context) => unknown, workOptions = {}) {
  provider.reset(script);
  const to = `type:${randomUUID()}`;
  const defaults = { model: provider.model(), prompt, stopWhen: isStepCount(9), maxRetries: 0, onError() {} };
  await hub.work(
    to,
    (_task, context) =>
      handler(
        (settings, options) => durable(context, { ...defaults, ...settings }, { output: 'text', ...options }),
        context,
      ),
    { steps: { retry: { maxAttempts: 2, backoffMs: 1 } }, ...workOptions },
  );
  const stream = hub.stream({ to, maxAttempts: 2 });
  const { result } = (await Array.fromAsync(stream)).at(-1);
  const { replayWarnings } = await hub.getTask({ mailbox: to, id: stream.id, includeHistory: true });
  return {
    result: result.outcome === 'succeeded' ? result.text() : `${result.outcome}: ${result.error}`,
    text: stream.text,
    requests: provider.requests.length,
    warnings: replayWarnings.map(({ message }) => message),
    steps: await hub.steps(stream),
  };
}

/** Fails the first attempt at its end, so that the result comes from the journal. */
const replayed = (script: Script, handler: (adapt, context) => unknown, workOptions = {}) =>
  run(
    script,
    async (adapt, context) => {
      const result = await handler(adapt, context);
      if (context.attempt === 1) throw new Error('crash');
      return result;
    },
    workOptions,
  );

const consume = (settings) => streamText(settings).consumeStream();

describe.each([
  ['generateText', textOf, longTest],
  ['consumeStream', consume, test],
])('%s', (_name, answer, define) => {
  define.each([{ status: 503 }, { fault: 'error' }, { fault: 'end' }, { fault: 'reset' }])(
    'outlasts the outage %j',
    async (fault) => {
      const look = jest.fn(() => 'seen');
      const script = (request) =>
        turns(
          { text: 'First. ', ...use('look') },
          request.repeats < 3 ? { text: 'Half', ...fault } : 'Whole',
        )(request);
      expect(await run(script, (adapt) => answer(adapt({ tools: { look: toolOf(look) } })))).toMatchObject({
        text: 'First. Whole',
        requests: 5,
        warnings: [],
      });
      expect(look).toHaveBeenCalledTimes(1);
    },
  );

  longTest.each([
    ['stallTimeoutMs', {}, { stallTimeoutMs: 300 }],
    ['the timeout of the program', { timeout: 300 }, {}],
  ])('requests a stalled stream again after %s', async (_what, settings, options) => {
    const script = ({ repeats }) => (repeats < 2 ? { text: 'Half', fault: 'stall' } : 'Whole');
    expect(await run(script, (adapt) => answer(adapt(settings, options)))).toMatchObject({
      text: 'Whole',
      warnings: [],
    });
  });

  define('does not repeat a hopeless request', async () => {
    expect(await run(turns({ status: 400 }), (adapt) => answer(adapt({})))).toMatchObject({
      result: 'failed: the step "model" has failed: AI_APICallError: status 400',
      requests: 1,
    });
  });

  longTest('outlasts the outage of an agent in a tool', async () => {
    const mail = jest.fn(() => 'sent');
    const script = (request) =>
      (request.model === 'main'
        ? turns(use('expert'))
        : turns(use('mail'), request.repeats < 3 ? { status: 503 } : 'Mailed'))(request);
    const inner = { model: provider.model('expert'), tools: { mail: toolOf(mail) } };
    expect(
      await run(script, (adapt) =>
        answer(adapt({ tools: { expert: toolOf(() => textOf(adapt(inner, { output: 'none' }))) } })),
      ),
    ).toMatchObject({ text: 'Mailed', warnings: [] });
    expect(mail).toHaveBeenCalledTimes(1);
  });

  longTest('outlasts an outage inside a step', async () => {
    const script = ({ repeats }) => (repeats < 5 ? { status: 429 } : 'Whole');
    expect(await run(script, (adapt, { step }) => step('agent', () => answer(adapt({}))))).toMatchObject({
      text: 'Whole',
      warnings: [],
    });
  });

  longTest('continues after RetryLater from a tool', async () => {
    const look = toolOf(jest.fn(() => 'seen').mockRejectedValueOnce(new RetryLater(1)));
    expect(
      (await run(turns(use('look')), (adapt) => answer(adapt({ tools: { look } })).then(() => 'done'))).text,
    ).toBe('seen');
  });

  longTest('asks again after a response without the required tool', async () => {
    const look = jest.fn(() => 'seen');
    const settings = { tools: { look: toolOf(look) }, toolChoice: 'required', stopWhen: isStepCount(1) };
    expect(
      await run(
        ({ repeats }) => (repeats === 0 ? 'No' : use('look')),
        (adapt) => answer(adapt(settings)),
      ),
    ).toMatchObject({ text: '', requests: 2 });
    expect(look).toHaveBeenCalledTimes(1);
  });
});

test.each([generateText, streamText])(
  '%p asks again only for the response that was invalid',
  async (begin) => {
    const script = ({ prompt: name, repeats }) => (name === 'Bob' && repeats === 0 ? 'Sure!' : `"${name}"`);
    const handler = async (adapt) => {
      const ask = async (name) => (await begin(adapt({ prompt: name, output: Output.json() }))).output;
      return [await ask('Ann'), await ask('Bob')];
    };
    expect(await run(script, handler)).toMatchObject({ result: '["Ann","Bob"]', requests: 3, warnings: [] });
  },
);

test('each invalid response uses up an attempt', async () => {
  const handler = async (adapt) => (await generateText(adapt({ output: Output.json() }))).output;
  const script = ({ repeats }) => (repeats < 3 ? 'Sure!' : '1');
  expect(await run(script, handler)).toMatchObject({ requests: 2 });
});

test('runs that start in another order keep their responses', async () => {
  const seen = await replayed(
    ({ prompt: name }) => `Dear ${name}`,
    (adapt, { attempt }) =>
      Promise.all(
        (attempt === 1 ? ['Ann', 'Bob'] : ['Bob', 'Ann']).map((name) => textOf(adapt({ prompt: name }))),
      ),
  );
  expect(seen).toMatchObject({ result: '["Dear Bob","Dear Ann"]', requests: 2, warnings: [] });
});

longTest('a run without a record that starts first leaves the record to its owner', async () => {
  const seen = await replayed(
    ({ prompt: name }) => `Dear ${name}`,
    (adapt, { attempt }) =>
      Promise.all((attempt === 1 ? ['Ann'] : ['Bob', 'Ann']).map((name) => textOf(adapt({ prompt: name })))),
  );
  expect(seen).toMatchObject({ result: '["Dear Bob","Dear Ann"]', requests: 2, warnings: [] });
});

longTest('a prompt may contain the time', async () => {
  const seen = await replayed(turns('Hi'), (adapt, { attempt }) =>
    textOf(adapt({ prompt: `It is ${attempt}:00` })),
  );
  expect(seen).toMatchObject({ result: 'Hi', requests: 1, warnings: [] });
});

longTest.each([1, 3])(
  'a loop stops at its recorded turn, although its limit has become %i',
  async (limit) => {
    const seen = await replayed(
      () => use('look'),
      async (adapt, { attempt }) => {
        const stopWhen = ({ steps }) => steps.length >= (attempt === 1 ? 2 : limit);
        return (await generateText(adapt({ stopWhen, tools: { look: toolOf(() => 'seen') } }))).steps.length;
      },
    );
    expect(seen).toMatchObject({ result: '2', requests: 2 });
  },
);

longTest('a caught error is also a StepError, and the journal has neither prompts nor cookies', async () => {
  const { result, steps } = await run(turns(use('look'), { status: 401 }), (adapt) =>
    streamText(adapt({ tools: { look: toolOf(() => 'seen') } })).text.catch((error) => [
      error instanceof StepError,
      error.step,
      error.fields,
    ]),
  );
  expect(JSON.parse(result)).toMatchObject([true, 'model', { statusCode: 401 }]);
  expect(result + steps[0].result.text()).not.toMatch(/Hello|private/);
});

longTest('the model gets the final error of a step inside a tool', async () => {
  const look = toolOf(() => toolStep().context.step('query', () => Promise.reject(new RangeError('far'))));
  expect((await replayed(turns(use('look')), (adapt) => textOf(adapt({ tools: { look } })))).result).toBe(
    'RangeError: far',
  );
});

longTest('onError gets a lost connection, but not the restart that discards half an answer', async () => {
  const names = [];
  const onError = ({ error }) => names.push(error.name);
  const seen = await run(turns({ text: 'Half', fault: 'reset' }), (adapt) =>
    consume(adapt({ onError })).then(() => 'Sorry'),
  );
  expect({ ...seen, names }).toMatchObject({ result: 'Sorry', text: '', names: ['AI_APICallError'] });
});

longTest('a sub-task that has spent the budget ends the agent, and is no message for the model', async () => {
  provider.reset(turns(use('ask')));
  await hub.work('type:costly', (_task, { step }) => step('think', () => 1, { cost: 1_000 }));
  const ask = toolOf(() => toolStep().context.request({ to: 'type:costly' }));
  await hub.work('type:thrifty', (_task, context) =>
    textOf(durable(context, { model: provider.model(), tools: { ask }, stopWhen: isStepCount(2) })),
  );
  await expect(hub.request({ to: 'type:thrifty', budget: 100 })).rejects.toThrow('(task.budget)');
  expect(provider.requests).toHaveLength(1);
});

test('a queued tool does not start after RetryLater in another tool', async () => {
  const order: string[] = [];
  const busy = toolOf(() => {
    if (order.push('busy') === 1) throw new RetryLater(1);
  });
  const tools = { busy, pay: toolOf(() => order.push('pay')) };
  const script = turns({ calls: [['busy'], ['pay']] });
  const { warnings } = await run(script, (adapt) => textOf(adapt({ tools, toolCallConcurrency: 1 })));
  expect(order).toEqual(['busy', 'busy', 'pay']);
  expect(warnings).toEqual([]);
});

describe.each([generateText, streamText])('a timeout of %p during a tool', (begin) => {
  /** The tool `pay` lets the run time out, and then succeeds or fails. */
  function timingOut(adapt, pay: () => unknown) {
    const abort = new AbortController();
    const tool = toolOf(() => (abort.abort(new DOMException('Too late', 'TimeoutError')), pay()));
    return Promise.resolve(begin(adapt({ abortSignal: abort.signal, tools: { pay: tool } }))).then(
      ({ text }) => text,
    );
  }

  test.each([
    ['succeeds', () => 'paid'],
    ['fails', () => Promise.reject(new Error('aborted'))],
  ])('that %s is repeated for a handler that has caught it', async (_what, pay) => {
    const seen = await replayed(turns(use('pay')), (adapt, { step }) =>
      timingOut(adapt, pay).catch(({ name }) => step('fallback', () => name)),
    );
    expect(seen).toMatchObject({ result: 'TimeoutError', requests: 1, warnings: [] });
  });

  test.each([
    ['it ends the handler', (error: Error) => Promise.reject(error)],
    ['the handler throws another error', () => Promise.reject(new Error('no answer'))],
  ])('lets the next attempt continue if %s', async (_what, onError) => {
    const pay = jest.fn(() => 'paid');
    const seen = await run(turns(use('pay')), (adapt) => timingOut(adapt, pay).catch(onError));
    expect(seen).toMatchObject({ result: 'paid', requests: 2, warnings: [] });
    expect(pay).toHaveBeenCalledTimes(1);
  });
});

longTest.each([generateText, streamText])(
  '%p does not go on after a tool that has aborted it',
  async (begin) => {
    const seen = await replayed(turns(use('end')), async (adapt) => {
      const abort = new AbortController();
      const settings = adapt({ abortSignal: abort.signal, tools: { end: toolOf(() => abort.abort()) } });
      return Promise.resolve(begin(settings))
        .then(({ text }) => text)
        .catch(({ name }) => name);
    });
    expect(seen).toMatchObject({
      result: 'AbortError',
      requests: 1,
      warnings: [],
    });
  },
);

longTest('a random default in the output is the same in a later run', async () => {
  const ids = [];
  const output = Output.object({ schema: z.object({ id: z.string().default(randomUUID) }) });
  await replayed(turns('{}'), async (adapt) => ids.push((await generateText(adapt({ output }))).output.id));
  expect(ids).toEqual([expect.any(String), ids[0]]);
});

longTest.each([generateText, streamText])(
  '%p keeps the id and the time from an input schema',
  async (begin) => {
    const inputSchema = z
      .object({ id: z.string().default(randomUUID) })
      .transform((input) => ({ ...input, at: new Date() }));
    const execute = jest.fn(() => 'paid');
    const tools = { pay: toolOf(execute, { inputSchema, needsApproval: true }) };
    const settings = { model: provider.model(), prompt, tools, stopWhen: isStepCount(3) };
    const handler = async (_task, context) =>
      (await (await begin(durable(context, settings))).toolCalls).map(({ input }) => input);
    for (const crashAfter of [2, 3, 4, 5]) {
      provider.reset(turns({ calls: [['pay'], ['pay']] }));
      execute.mockClear();
      const { result, questions } = await harness.run(
        (own) => own.work('type:payer', handler),
        { to: 'type:payer' },
        { crashAfter, answers: () => true },
      );
      const executed = new Set(execute.mock.calls.map(([input]) => JSON.stringify(input)));
      expect(result.text()).toBe(`[${[...executed].join()}]`);
      expect(questions).toHaveLength(2);
    }
  },
);

longTest('a constant default and a coercion need no step, and the schema keeps its methods', async () => {
  const inputSchema = z.object({ limit: z.number().default(10), day: z.coerce.string() });
  const seen = await replayed(turns(use('look', { day: 20010101 })), async (adapt) => {
    const settings = adapt({ tools: { look: toolOf(({ limit }) => limit, { inputSchema }) } });
    return [await textOf(settings), settings.tools.look.inputSchema.parse({ day: 1 }).day];
  });
  expect(seen).toMatchObject({ result: '["10","1"]', warnings: [] });
  expect(seen.steps.map(({ name }) => name)).toEqual(['model', 'tool:look', 'model']);
});

longTest.each([
  [1, 2],
  [['tea'], ['gin']],
])('a run does not get the response of another run with the context %j', async (first, second) => {
  const { result } = await replayed(
    ({ repeats }) => `Reply ${repeats}`,
    async (adapt, { attempt }) => {
      if (attempt === 1) await textOf(adapt({ runtimeContext: { order: first } }));
      const text = await textOf(adapt({ runtimeContext: { order: second } }));
      if (attempt > 1) await textOf(adapt({ runtimeContext: { order: first } }));
      return text;
    },
  );
  expect(result).toBe('Reply 1');
});

longTest.each([undefined, { retry: { maxAttempts: 2, backoffMs: 1 } }])(
  'the transient error of a hook is retried, with the defaults %j',
  async (steps) => {
    provider.reset(turns(use('look')));
    const to = `type:${randomUUID()}`;
    const error = new TypeError('fetch failed', { cause: { code: 'ECONNRESET' } });
    const needsApproval = jest.fn(() => false).mockRejectedValueOnce(error);
    const tools = { look: toolOf(() => 'seen', { needsApproval }) };
    await hub.work(
      to,
      (_task, context) =>
        textOf(durable(context, { model: provider.model(), tools, stopWhen: isStepCount(2) })),
      { steps },
    );
    expect((await hub.request({ to, maxAttempts: 2 })).text()).toBe('seen');
    expect(provider.requests).toHaveLength(2);
  },
);

longTest.each([generateText, streamText])(
  '%p names the option for a server without finish reasons',
  async (begin) => {
    const answer = (options) =>
      run(turns({ text: 'Whole', fault: 'end' }), (adapt) =>
        Promise.resolve(begin(adapt({}, options)))
          .then(({ text }) => text)
          .catch(({ message }) => message),
      );
    expect((await answer({})).result).toContain('requiresFinishReason: false');
    expect(await answer({ requiresFinishReason: false })).toMatchObject({
      result: 'Whole',
      requests: 1,
      warnings: [],
    });
  },
);

longTest.each([
  [generateText, 'generate'],
  [streamText, 'stream'],
])('%p calls a middleware with the type %s', async (begin, expected) => {
  const types = [];
  const middleware = { transformParams: ({ type, params }) => (types.push(type), params) };
  const model = wrapLanguageModel({ model: provider.model(), middleware });
  const { text } = await run(turns('One two'), async (adapt) => (await begin(adapt({ model }))).text);
  expect({ text, types }).toEqual({ text: 'One two', types: [expected] });
});

longTest("an inner agent counts with the outer agent's cost function", async () => {
  const { steps } = await run(
    ({ prompt: last, turn }) => (last === prompt && turn === 0 ? use('ask') : 'Hi'),
    (adapt) =>
      textOf(adapt({ tools: { ask: toolOf(() => textOf(adapt({ prompt: 'Inner' }))) } }, { cost: () => 5 })),
  );
  expect(steps.map(({ cost }) => cost)).toEqual([5, 5, 5, 5]);
});

longTest('further output does not hide RetryLater from the tool of a consumed stream', async () => {
  const look = toolOf(jest.fn(() => 'seen').mockRejectedValueOnce(new RetryLater(1)));
  const { text } = await run(turns(use('look')), (adapt, { emit }) =>
    consume(adapt({ tools: { look } })).then(() => emit('.')),
  );
  expect(text).toMatch(/seen\.$/);
});

longTest('a recorded error keeps a date, but no credentials in its URL', async () => {
  const error = Object.assign(new Error('late'), { at: new Date(7), url: 'https://a:b@shop.test/c?key=d' });
  const { result } = await replayed(turns(use('fail')), async (adapt) => {
    const { content } = await generateText(adapt({ tools: { fail: toolOf(() => Promise.reject(error)) } }));
    const { at, url } = content.find(({ type }) => type === 'tool-error').error;
    return `${at.getTime()} ${url}`;
  });
  expect(result).toBe('7 https://shop.test/c');
});

describe('tools that change state at the same time', () => {
  const shop = (pause: (item: string) => unknown) =>
    replayed(turns({ calls: ['tea', 'gin'].map((item) => ['add', { item }]) }), async (adapt) => {
      const cart = [];
      await textOf(
        adapt({ tools: { add: toolOf(({ item }) => cart.push(item) && pause(item)) } }, { state: { cart } }),
      );
      return cart;
    });

  longTest('leave each change once', async () => {
    expect((await shop((item) => toolStep().context.step('save', () => item))).result).toBe('["tea","gin"]');
  });

  longTest('fail the task if one was cut off', async () => {
    const { result } = await shop((item) => item === 'gin' && Promise.reject(new RetryLater(1)));
    expect(result).toMatch(/^failed: .*toolCallConcurrency/);
  });
});

describe('state that a later run could not restore', () => {
  class Line {
    euros = 1;
  }
  class Cart {
    #lines = [];
    push(line) {
      this.#lines.push(line);
    }
  }

  longTest.each([
    ['an instance of a class', []],
    ['private fields', new Cart()],
  ])('is refused in the first run: %s', async (reason, cart) => {
    const tools = { add: toolOf(() => cart.push(new Line())) };
    const seen = await run(turns(use('add')), (adapt) => textOf(adapt({ tools }, { state: { cart } })));
    expect(seen).toMatchObject({ result: expect.stringMatching(`^failed: .*${reason}`), requests: 1 });
  });
});

describe('the replay check finds an undeclared change to', () => {
  class Till {
    #sales = 0;
    sell() {
      this.#sales++;
    }
    toJSON() {
      return this.#sales;
    }
  }

  longTest.each([
    ['a variable', (total = 0) => [() => ++total, () => total]],
    ['a list', (cart = []) => [() => cart.push('tea'), () => cart]],
    ['a set', (seen = new Set()) => [() => seen.add('tea'), () => seen.size]],
    ['an object', (order = {}) => [() => Object.assign(order, { isPaid: true }), () => order]],
    ['a private field', (till = new Till()) => [() => till.sell(), () => till]],
  ])('%s', async (_what, create) => {
    provider.reset(turns(use('change')));
    const handler = async (_task, context) => {
      const [change, read] = create();
      await textOf(durable(context, { model: provider.model(), tools: { change: toolOf(change) } }));
      return [read()];
    };
    await expect(
      harness.run((own) => own.work('type:a', handler), { to: 'type:a' }, { checkReplay: true }),
    ).rejects.toThrow('the task differs from the undisturbed one');
  });
});

describe('a large context', () => {
  async function search(rows: number, options = {}) {
    let reads = 0;
    const embedding = () => new Proxy(Array(500).fill(1), { get: (list, name) => (reads++, list[name]) });
    const context = { index: Array.from({ length: rows }, embedding), cache: [] };
    const settings = {
      tools: { find: toolOf(() => context.cache.push(1)) },
      toolsContext: { find: context },
    };
    const { result, warnings } = await replayed(turns(use('find')), (adapt) =>
      textOf(adapt(settings, options)),
    );
    return { reads, result, warnings };
  }

  test('is read only up to a limit, and with state: false only at the start of a run', async () => {
    const [small, large, ignored] = [
      await search(400),
      await search(1_000),
      await search(1_000, { state: false }),
    ];
    expect(large.reads).toBeLessThan(2 * small.reads);
    expect(large.result).toMatch(/^failed: .*has changed the field "cache"/);
    // Its task has two runs.
    expect(ignored.reads / 2).toBeLessThan(large.reads);
    expect(ignored).toMatchObject({ result: '1', warnings: [] });
  });

  longTest.each([
    ['its small fields', (user) => user],
    ['an embedding', (user) => Array(1_536).fill(user.charCodeAt(0))],
  ])('tells runs apart by %s', async (_what, valueOf) => {
    const index = Array(9_000).fill(1);
    const seen = await replayed(
      ({ repeats }) => `Reply ${repeats}`,
      async (adapt, { attempt }) => {
        const ask = (user) =>
          textOf(adapt({ runtimeContext: { index, user: valueOf(user) } }, { state: false }));
        if (attempt === 1) await ask('Ann');
        const text = await ask('Bob');
        if (attempt > 1) await ask('Ann');
        return text;
      },
    );
    expect(seen).toMatchObject({ result: 'Reply 1', warnings: [] });
  });

  const greetings = (rows: number) =>
    replayed(turns(), (adapt, { attempt }) => {
      const greet = (user) =>
        textOf(
          adapt({
            model: scriptedModel([user]),
            runtimeContext: { rows: Array(rows).fill('').with(1, user) },
          }),
        );
      return Promise.all((attempt === 1 ? ['Ann', 'Bob'] : ['Bob', 'Ann']).map(greet));
    });

  test('tells runs apart by an item outside its sample', async () => {
    expect(await greetings(2_000)).toMatchObject({ result: '["Bob","Ann"]', warnings: [] });
  });

  test('that is too large for a hash needs keys for runs with equal samples', async () => {
    expect((await greetings(200_000)).result).toMatch(/^failed: .*large values.*its own key/);
  });
});

describe.each([
  ['one tool', [['add']], test],
  ['concurrent tools', [['add'], ['slowAdd'], ['slowAdd']], longTest],
  ['tools that fail', [['add'], ['failingAdd']], longTest],
  ['an inner agent', [['delegate']], longTest],
  ['concurrent tools of an inner agent, in a tool that is retried', [['flaky']], longTest],
])('a list that grows through %s', (_what, calls, define) => {
  define('is stored by its additions, and restored whatever it began with', async () => {
    const states = [];
    const script = ({ prompt: last }) =>
      last === prompt ? { calls } : { calls: [['slowAdd'], ['slowAdd']] };
    const { steps, warnings } = await replayed(script, async (adapt, { attempt, step }) => {
      const state = { book: { count: 0, notes: [{ attempt }] } };
      const add = () => state.book.notes.push({ text: `${++state.book.count}`.padEnd(1_000) });
      const delegate = () => textOf(adapt({ prompt: 'Inner', tools, stopWhen: isStepCount(1) }));
      const tools = {
        add: toolOf(add),
        slowAdd: toolOf(() => step('fetch', () => 1).then(add)),
        failingAdd: toolOf(() => Promise.reject(new Error(`${(state.book.count *= 2)}`))),
        delegate: toolOf(delegate),
        flaky: toolOf(() =>
          delegate().then(() => toolStep().attempt > 1 || Promise.reject(new Error('again'))),
        ),
      };
      await textOf(adapt({ tools }, { state }));
      states.push(state);
    });
    expect(states[0].book.notes.length).toBeGreaterThan(9);
    expect({ state: states[1], warnings }).toEqual({ state: states[0], warnings: [] });
    const sizes = steps.map(({ result }) => result?.text().length ?? 0);
    expect(Math.max(...sizes)).toBeLessThan(5_000);
  });
});

describe.each([
  ['generateText', textOf, test],
  ['streamText', (settings) => streamText(settings).text, longTest],
])('a hook of %s that throws once', (name, answer, define) => {
  const HOOKS = {
    toolApproval: (check) => ({ toolApproval: check }),
    prepareStep: (check) => ({ prepareStep: check }),
    stopWhen: (check) => ({ stopWhen: check }),
    middleware(check) {
      const middleware = { transformParams: ({ params }) => check().then(() => params) };
      return { model: wrapLanguageModel({ model: provider.model(), middleware }) };
    },
  };

  async function runWith(hook: string, error: Error) {
    provider.reset(turns(use('pay')));
    const to = `type:${randomUUID()}`;
    const check = jest.fn(() => Promise.resolve()).mockRejectedValueOnce(error);
    const agent = { model: provider.model(), prompt, tools: { pay: toolOf(() => 'paid') }, onError() {} };
    const settings = { ...agent, stopWhen: isStepCount(2), ...HOOKS[hook](check) };
    await hub.work(to, (_task, context) => answer(durable(context, settings)));
    const result = await hub.request({ to, id: 'a' }).then(
      (one) => one.text(),
      (failed) => failed.result.error,
    );
    return { ...(await hub.getTask({ mailbox: to, id: 'a', includeHistory: true })), text: result };
  }

  define.each(Object.keys(HOOKS))('fails the task: %s', async (hook) => {
    // Before its first turn, streamText replaces the error.
    const isHidden = name === 'streamText' && hook === 'prepareStep';
    expect((await runWith(hook, new RangeError('blocked type: api_error'))).text).toMatch(
      isHidden ? /NoOutputGenerated/ : /^the step "[^"]+" has failed: RangeError: blocked type: api_error$/,
    );
  });

  longTest.each(['toolApproval', 'prepareStep', 'middleware'])(
    'is retried after a lost connection: %s',
    async (hook) => {
      const error = new TypeError('fetch failed', { cause: { code: 'ECONNRESET' } });
      expect(await runWith(hook, error)).toMatchObject({ text: 'paid', replayWarnings: [] });
    },
  );
});

test('a model may be silent for longer before its text, and after each failure', async () => {
  const silence = () => new Promise(() => {});
  const replies = [['Half', silence], [silence], ['Half', silence], ['Whole']];
  const model = scriptedModel(() => replies.shift());
  const { result, steps } = await run(turns(), (adapt) => textOf(adapt({ model }, { stallTimeoutMs: 5 })));
  expect(result).toBe('Whole');
  expect(JSON.stringify(steps.map(({ error }) => error?.message)).match(/\d+ ms/g)).toEqual([
    '5 ms',
    '50 ms',
    '20 ms',
  ]);
});

longTest.each([generateText, streamText])('every run of %p gets the same headers', async (begin) => {
  const seen = [];
  const { warnings } = await replayed(turns('Hi'), async (adapt) =>
    seen.push((await (await begin(adapt({}))).finalStep).response.headers),
  );
  const headers = { 'retry-after-ms': '1' };
  expect({ seen, warnings }).toEqual({ seen: [headers, headers], warnings: [] });
});

longTest.each([
  [
    'concurrent runs differ only in their tools',
    (adapt) =>
      Promise.all(['Ann', 'Bob'].map((name) => textOf(adapt({ tools: { act: toolOf(() => name) } })))),
    '["Ann","Bob"]',
  ],
  [
    'a tool runs an agent without the adapter',
    (adapt) => {
      const inner = {
        model: provider.model(),
        stopWhen: isStepCount(2),
        tools: { act: toolOf(() => 'Ann') },
      };
      return textOf(adapt({ tools: { act: toolOf(() => textOf(inner)) } }));
    },
    'Ann',
  ],
])('a replay succeeds if %s', async (_what, handler, result) => {
  expect(await replayed(turns(use('act')), handler)).toMatchObject({ result, warnings: [] });
});

describe('options', () => {
  test('cost gets the model and the usage, and a fraction is rounded up', async () => {
    const cost = jest.fn(() => 0.2);
    expect((await replayed(turns('Hi'), (adapt) => textOf(adapt({}, { cost })))).steps).toMatchObject([
      { cost: 1 },
    ]);
    expect(cost.mock.calls).toMatchObject([
      ['main', { inputTokens: 10, outputTokens: 2, cachedInputTokens: 4 }],
    ]);
  });

  longTest.each([
    { cost: () => NaN },
    { cost: () => -1 },
    { cost: 1 },
    { state: [] },
    { stallTimeoutMs: 0 },
    { errors: ['a'] },
    { keys: 'a' },
    { stream: true },
  ])('%p fails the task, although the handler catches the error', async (options) => {
    const { result } = await run(turns('Hi'), (adapt) =>
      Promise.allSettled([(async () => textOf(adapt({}, options)))()]),
    );
    expect(result).toMatch(new RegExp(`^failed: .*${Object.keys(options)[0]}`));
  });

  test('hookErrors is refused, and the error names the cure', async () => {
    const { result } = await run(turns('Hi'), (adapt) => textOf(adapt({}, { hookErrors: 'final' })));
    expect(result).toMatch(/^failed: .*`hookErrors` was removed, .*; remove the argument$/);
  });
});

test('a stream without a finish reason is complete only with requiresFinishReason: false', () => {
  const builder = new ResponseBuilder();
  builder.add({ type: 'text-delta', id: '0', delta: 'Whole' });
  builder.add({
    type: 'finish',
    finishReason: { unified: 'other' },
    usage: { inputTokens: {}, outputTokens: {} },
  });
  expect(() => builder.build({ requiresFinishReason: true })).toThrow('has ended before its response');
  expect(builder.build({ requiresFinishReason: false }).content).toMatchObject([{ text: 'Whole' }]);
});

describe('answerers', () => {
  const inputSchema = z.object({});
  const toolApproval = { pay: 'user-approval' };

  test('restrict the approvals of an agent and of one in its tool, and the program learns who has answered', async () => {
    provider.reset(turns(use('pay')));
    const users = (context) => approvals(context).map((each) => `${each.answeredBy} for ${each.onBehalfOf}`);
    const handler = async (_task, context) => {
      const pay = async (execute, options = {}) => {
        const settings = {
          model: provider.model(),
          prompt,
          toolApproval,
          tools: { pay: { inputSchema, execute } },
        };
        return (await generateText(durable(context, settings, options))).toolResults[0].output;
      };
      const inTool = await pay(() => pay(() => users(toolStep().context)), {
        answerers: ({ tool }) => [`group:${tool}`],
      });
      return [inTool, users(context)];
    };
    const answers = [new OnBehalfOf('ann', true), new OnBehalfOf('eva', true)];
    const ended = await harness.run((own) => own.work('type:a', handler), { to: 'type:a' }, { answers });
    expect(ended.answerers).toEqual([['group:pay'], ['group:pay']]);
    expect(ended.result.json()).toEqual([['loopback for ann', 'loopback for eva'], ['loopback for ann']]);
  });

  test.each([[[]], [() => undefined]])('that name nobody fail the task (%#)', async (answerers) => {
    const tools = { pay: { inputSchema, execute: () => 'paid' } };
    const { result } = await run(turns(use('pay')), (adapt) =>
      generateText(adapt({ tools, toolApproval }, { answerers })),
    );
    expect(result).toMatch(/answerers:? must/);
  });
});
