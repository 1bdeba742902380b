/** Edits an agent of Vercel's AI SDK while its task waits for an approval. */
import { randomUUID } from 'node:crypto';
import { afterAll, beforeAll, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { generateText, isStepCount, streamText } from 'ai';
import { z } from 'zod';
import { durable, toolStep, uiStreamHandler } from '../../../src/client/ai-sdk/index.ts';
import { chatHandler } from '../../../src/client/chat/index.ts';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { Page } from '../../conformance/chat/page.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { prompt, toolOf } from '../../support/frameworks/ai-sdk/helpers.ts';
import { call, scriptedModel } from '../../support/frameworks/scripted-model.ts';
import { IS_FULL_FORM, longTest } from '../../support/full-form.ts';
import { until } from '../../support/inbox.ts';

const CONTINUE = { onChange: 'continue' };
const broker = new TestBroker({ delivery: { backoffInitialMs: 1 } });
const connected = ({ embedded }) =>
  connect({ address: `127.0.0.1:${embedded.grpcPort}`, env: {}, logger: false });
let hub: Hub;
let effects: string[];

beforeAll(async () => {
  await broker.start();
  hub = await connected(broker);
});
beforeEach(() => void (effects = []));
afterAll(async () => {
  await hub.close({ graceMs: 0 });
  await broker.remove();
});

const does = (effect: string, shape = {}) =>
  toolOf(() => (effects.push(effect), effect), { inputSchema: z.object(shape) });
const [charge, refund] = [does('charge'), does('refund')];
const model = () =>
  scriptedModel(['One. ', call('charge', {}, 'a')], ['Two. ', call('refund', {}, 'b')], ['Done.']);
const settingsOf = (context, edit = {}, options = {}) =>
  durable(
    context,
    {
      model: model(),
      prompt,
      instructions: 'Help.',
      tools: { charge, refund },
      toolApproval: { refund: 'user-approval' },
      stopWhen: isStepCount(9),
      onError() {},
      ...edit,
    },
    { state: false, output: 'text', ...options },
  );

const generating = (edit?, options?) => async (_task, context) =>
  (await generateText(settingsOf(context, edit, options))).text;
const streaming = (edit?, options?) => (_task, context) =>
  streamText(settingsOf(context, edit, options)).text;
const chatting = (edit?, options?) =>
  uiStreamHandler((_task, context) => streamText(settingsOf(context, edit, options)).toUIMessageStream());
const inOrder =
  (...handlers) =>
  async (task, context) => {
    let result;
    for (const handler of handlers) result = await handler(task, context);
    return result;
  };
const together =
  (...handlers) =>
  (task, context) =>
    Promise.all(handlers.map((handler) => handler(task, context)));
const look = (_task, { step }) => step('look', () => 1);
const asks = (_task, { ask }) => ask('Go?', { answer: z.boolean() });

/** The chunks that a reader keeps, without the random ids of approvals. */
function outputOf(events): string[] {
  const chunks = [];
  let kept = 0;
  for (const { kind, content } of events) {
    if (kind === 'output') chunks.push(content.text().replace(/"approvalId":".*?"/, ''));
    if (kind === 'question') kept = chunks.length;
    if (kind === 'attempt') chunks.length = kept;
  }
  return chunks;
}

/** Runs a task up to its question, and stops the worker. */
async function waiting(handler) {
  const to = `type:${randomUUID()}`;
  const old = await hub.work(to, handler);
  const task = { mailbox: to, id: (await hub.publish({ to, retain: true })).id };
  const read = () => hub.getTask({ ...task, includeHistory: true });
  await until(async () => (await read()).state === 'suspended');
  await old.close();

  /** The number of the task's events at the start of each later run. */
  const eventCounts: number[] = [];
  const work = (code, options) =>
    hub.work(
      to,
      (given, context) => (eventCounts.push(context.currentRun.journal.eventCount), code(given, context)),
      options,
    );

  /** Lets the code run the task once, and returns the task's state. */
  async function runOnce(code, options = {}) {
    const ended = Promise.withResolvers<void>();
    const worker = await work((...args) => code(...args).finally(ended.resolve), options);
    await ended.promise;
    await worker.close();
    return read();
  }

  async function finish(code, options = {}) {
    const worker = await work(code, options);
    const stream = hub.events(task);
    const events = await Array.fromAsync(stream);
    await worker.close();
    const { result } = events.at(-1);
    return {
      result: result.outcome === 'succeeded' ? result.text() : result.error,
      text: stream.text,
      output: outputOf(events),
      warnings: (await read()).replayWarnings.map(({ kind }) => kind),
      effects: effects.splice(0),
    };
  }

  const answer = async (value) =>
    hub.answer(task, value, { question: (await hub.getTask(task)).question.number });
  return { task, eventCounts, runOnce, finish, answer };
}

async function deploy(before, after, answer, options = {}) {
  const task = await waiting(before);
  await task.answer(answer);
  return task.finish(after, options);
}

const DROPPED = { toolApproval: {} };
const note = z.string();
const REQUIRED = { tools: { charge, refund: does('refund', { note }) } };
const PAID = { text: 'One. Two. Done.', effects: ['charge', 'refund'] };
const REFUSED = { ...PAID, effects: ['charge'] };

describe.each([
  ['generateText', generating, test],
  ['streamText', streaming, longTest],
  ['uiStreamHandler', chatting, longTest],
])('%s', (_name, agent, define) => {
  define.each([
    ['no edit', {}],
    ['other instructions', { instructions: 'Be brief.' }],
    ['another model', { model: Object.assign(model(), { modelId: 'large' }), temperature: 0 }],
    [
      'an added tool',
      { tools: { mail: does('mail'), charge, refund }, toolsContext: { mail: { from: 'shop' } } },
    ],
    ['an optional argument', { tools: { charge: does('charge', { note: note.optional() }), refund } }],
    ['a required argument of the finished tool', { tools: { charge: does('charge', { note }), refund } }],
    ['a dropped approval', DROPPED],
  ])('continues without a warning after %s', async (_edit, edit) => {
    expect(await deploy(agent(), agent(edit), true)).toMatchObject({ ...PAID, warnings: [] });
  });

  const HELD = [
    ['a name for the agent', agent(), agent({ id: 'support' })],
    ['an added refinement', agent(), agent({ experimental_refineToolInput: { refund: (input) => input } })],
    [
      'an inserted agent',
      agent(),
      inOrder(
        generating({ prompt: 'Classify', tools: {}, stopWhen: isStepCount(1) }, { output: 'none' }),
        agent(),
      ),
    ],
    ['another name for the agent', agent({ id: 'support' }), agent({ id: 'sales' })],
    ['a renamed tool', agent(), agent({ tools: { pay: charge, refund } })],
    ['a removed tool', agent(), agent({ tools: { charge } })],
    [
      'a step around the agent',
      agent(),
      (task, context) => context.step('agent', () => agent()(task, context)),
    ],
    ['an inserted step', agent(), inOrder(look, agent())],
    ['a removed step', inOrder(look, agent()), agent()],
    [
      'a name and a fallback',
      agent(),
      (task, context) => agent({ id: 'support' })(task, context).catch(() => 'Sorry'),
    ],
  ];

  describe.each(IS_FULL_FORM ? [false, true] : [false])('with the answer %s', (answer) => {
    const ifApproved = answer ? [['a required argument of the waiting tool', agent(), agent(REQUIRED)]] : [];
    define.each([...HELD.slice(0, IS_FULL_FORM ? undefined : 4), ...ifApproved])(
      'is held after %s, and ends after a rollback',
      async (_edit, before, after) => {
        const expected = await deploy(before, before, answer);
        expect(expected).toMatchObject(answer ? PAID : REFUSED);
        const task = await waiting(before);
        await task.answer(answer);
        await task.runOnce(after);
        await task.runOnce(after);
        expect(effects).toEqual(['charge']);
        expect(await task.finish(before)).toEqual({
          ...expected,
          warnings: expect.arrayContaining(['held']),
        });
        // A run stores the parts that it emits before it is held.
        if (agent !== chatting) expect(task.eventCounts[2]).toBe(task.eventCounts[1]);
      },
    );
  });
});

describe('a refusal stands', () => {
  const deciding = (status) => ({ toolApproval: { refund: () => status } });
  const withDefault = { tools: { charge, refund: does('refund', { note: note.default('none') }) } };
  const nested = (edit?) => (task, context) =>
    generating({
      model: scriptedModel([call('expert')], ['Done.']),
      tools: { expert: toolOf(() => generating(edit)(task, context)) },
    })(task, context);

  describe.each([
    [CONTINUE, test],
    [{}, longTest],
  ])('with the options %j', (options, define) => {
    define.each([
      ['the approval is dropped', generating(), generating(DROPPED)],
      ['the call is always approved', streaming(), streaming({ toolApproval: { refund: 'approved' } })],
      ['the function that has asked is gone', generating(deciding('user-approval')), generating(DROPPED)],
      [
        'the function that has refused is gone',
        inOrder(generating(deciding('denied')), asks),
        inOrder(generating(DROPPED), asks),
      ],
      ['the call has other arguments', generating(), generating(withDefault)],
      ['the call lacks a required argument', generating(), generating(REQUIRED)],
      ['the question has other answerers', generating(), generating({}, { answerers: ['group:clerks'] })],
      ['an agent in a tool no longer asks', nested(), nested(DROPPED)],
    ])('if %s', async (_edit, before, after) => {
      expect(await deploy(before, after, false, options)).toMatchObject({
        effects: ['charge'],
        warnings: [],
      });
    });
  });

  test('if a new function would allow the call', async () => {
    expect(await deploy(generating(), generating(deciding('approved')), false, CONTINUE)).toMatchObject(
      REFUSED,
    );
  });

  test('if the new code has run while the question was open', async () => {
    const naps = (_task, { sleep }) => sleep(3_600_000);
    const task = await waiting(together(generating(), naps));
    const after = together(generating(DROPPED), naps);
    await hub.wake(task.task);
    expect((await task.runOnce(after, CONTINUE)).state).toBe('suspended');
    await task.answer(false);
    expect(await task.finish(after, CONTINUE)).toMatchObject({ ...REFUSED, warnings: [] });
  });

  test('on the page of a chat', async () => {
    const to = `type:${randomUUID()}`;
    const route = chatHandler(hub, { to, user: () => 'ann', parts: true });
    const page = new Page((url, init) => route(new Request(url, init)), 'chat-1', []);
    const old = await hub.work(to, chatting());
    await page.sendMessage({ text: prompt });
    await old.close();
    await hub.work(to, chatting(DROPPED));
    await page.decide(false, 'Too late.');
    await until(() => page.status === 'ready' && page.lastMessage.parts.at(-1).text === 'Done.');
    expect(page.lastMessage.parts.filter(({ type }) => type === 'tool-refund')).toMatchObject([
      { state: 'output-denied', approval: { reason: 'Too late.' } },
    ]);
    expect(effects).toEqual(['charge']);
  });

  test('but an approval does not apply to other arguments', async () => {
    const task = await waiting(generating());
    await task.answer(true);
    expect((await task.runOnce(generating(withDefault), CONTINUE)).state).toBe('suspended');
    await task.answer(false);
    expect((await task.finish(generating(withDefault))).effects).toEqual(['charge']);
  });
});

describe('runs with other instructions', () => {
  const says = (text, edit) => generating({ model: scriptedModel([text]), ...edit });
  const edited = (edit) => says('New', { instructions: 'Be brief.', ...edit });
  const thenAsks = (handler) => async (task, context) =>
    [await handler(task, context), await asks(task, context)][0];
  const change = (before, after) => deploy(thenAsks(before), thenAsks(after), true, CONTINUE);

  describe.each([
    ['prompt', (name) => ({ prompt: name })],
    ['runtimeContext', (name) => ({ runtimeContext: { name } })],
    ['toolsContext', (name) => ({ toolsContext: { refund: { name } } })],
  ])('and the input in %s', (_setting, given) => {
    test('keep their responses in another order', async () => {
      expect(
        await change(
          together(says('A', given('Ann')), says('B', given('Bob'))),
          together(edited(given('Bob')), edited(given('Ann'))),
        ),
      ).toMatchObject({ result: '["B","A"]', warnings: [] });
    });

    longTest('need an acceptance for another input', async () => {
      expect((await change(says('A', given('Ann')), edited(given('Bob')))).warnings).toEqual(['changed']);
    });
  });

  longTest.each([
    [inOrder, []],
    [together, ['changed']],
  ])('and equal inputs, started %p, have the warnings %j', async (start, warnings) => {
    const before = start(says('A', { instructions: 'Praise.' }), says('B', { instructions: 'Blame.' }));
    expect((await change(before, start(edited({}), edited({})))).warnings).toEqual(warnings);
  });
});

test('a tool that throws runs once', async () => {
  const execute = jest.fn(() => Promise.reject(new Error('declined')));
  const agent = generating({ tools: { charge, refund: toolOf(execute) } });
  expect(await deploy(agent, agent, true)).toMatchObject({ result: 'Done.', warnings: [] });
  expect(execute).toHaveBeenCalledTimes(1);
});

describe('a hook that fills a context', () => {
  const refining = (fill) => ({
    experimental_refineToolInput: { refund: async () => ({ id: await fill() }) },
  });
  const repairing = (fill) => ({
    model: scriptedModel([call('refnud')], ['Done.']),
    repairToolCall: async ({ toolCall }) => ({
      ...toolCall,
      toolName: 'refund',
      input: `{"id":${await fill()}}`,
    }),
  });
  const approving = (fill) => ({ toolApproval: { refund: async () => (await fill(), 'user-approval') } });

  /** `find` returns the customer. The hook gives another id in each call. */
  async function refunded(hook, find, options = {}) {
    let id = 0;
    const handler = async (task, context) => {
      const order = {};
      const fill = async () => ((order.customer = await find()), ++id);
      const tools = {
        charge: toolOf(() => 1),
        refund: toolOf((input) => effects.push(`${input.id ?? 1} to ${order.customer}`)),
      };
      return generating({ tools, runtimeContext: order, ...hook(fill) }, { state: undefined, ...options })(
        task,
        context,
      );
    };
    const seen = await deploy(handler, handler, true);
    return { refund: seen.effects.at(-1), warnings: seen.warnings };
  }
  const RIGHT = { refund: '1 to Ann', warnings: [] };

  test.each([refining, repairing])(
    'runs again with its key, and its recorded result stands: %p',
    async (hook) => {
      const keys = [];
      expect(await refunded(hook, () => (keys.push(toolStep().idempotencyKey), 'Ann'))).toEqual(RIGHT);
      expect(keys).toEqual([keys[0], keys[0]]);
    },
  );

  longTest('fails the attempt if it throws in a later run', async () => {
    const find = jest
      .fn(() => 'Ann')
      .mockReturnValueOnce('Ann')
      .mockRejectedValueOnce(new Error('down'));
    expect(await refunded(refining, find)).toEqual(RIGHT);
  });

  longTest.each([refining, repairing, approving])('runs once with declared state: %p', async (hook) => {
    const find = jest.fn(() => 'Ann');
    expect(await refunded(hook, find, { state: ['customer'] })).toEqual(RIGHT);
    expect(find).toHaveBeenCalledTimes(1);
  });

  longTest('fails the task instead of repeating an inner step', async () => {
    const to = `type:${randomUUID()}`;
    await hub.work(to, (task, context) => {
      const order = {};
      const fill = async () => (order.customer = await context.step('find', () => 'Ann'));
      return generating({ runtimeContext: order, ...refining(fill) }, { state: undefined })(task, context);
    });
    await expect(hub.request({ to })).rejects.toThrow('refine:refund has changed the field "customer"');
  });
});
