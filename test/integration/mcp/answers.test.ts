import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Handler, Hub } from '../../../src/client/index.ts';
import { connect, PermanentError, upload } from '../../../src/client/index.ts';
import { BytesResult } from '../../../src/client/values/payload.ts';
import { Registry } from '../../../src/wire/gen/agenthub/v1/registry_pb.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import { HttpMcpCaller, StdioMcpCaller, suggestedArguments } from '../../support/clients/mcp-caller.ts';

const ID = 1234567890123456789n;
const LONG_NAME = 'a-capability-with-a-name-of-more-than-forty-characters';
const PNG = Buffer.from('89504e470d0a1a0a', 'hex');
const BMP = Buffer.from('424dff00', 'hex');

const broker = new TestBroker({});
let hub: Hub;
let mailboxes = 0;

beforeAll(async () => {
  await broker.start();
  hub = await connect({ address: `127.0.0.1:${broker.embedded.grpcPort}`, env: {}, logger: false });
  const card = { inputSchema: `{"type":"object","properties":{"id":{"enum":[${ID}],"maximum":1e999}}}` };
  for (const mailbox of ['type:echo', `type:${LONG_NAME}`]) {
    await broker.call(Registry.method.putCard, { mailbox, card });
    await hub.work(mailbox, (task) => task.text());
  }
});

afterAll(async () => {
  await hub.close({ graceMs: 0 });
  await broker.remove();
});

/** Starts a worker, and returns the arguments of `ask_agent` for it. */
async function taskFor(handler: Handler) {
  const agent = `agent-${++mailboxes}`;
  await hub.work(agent, handler);
  return { agent, task: 'go' };
}

const typed = (content: string | Buffer, contentType: string) =>
  new BytesResult(Buffer.from(content), contentType);

describe.each([
  ['agenthub mcp', new StdioMcpCaller(broker)],
  ['/mcp', new HttpMcpCaller(broker)],
])('%s', (_name, model) => {
  afterAll(() => model[Symbol.asyncDispose]());

  test('the answer of an agent that only streams is the output of its last attempt', async () => {
    const task = await taskFor(async (_task, { emit, attempt }) => {
      await emit(`attempt ${attempt}`);
      if (attempt === 1) throw new Error('try again');
      for (const chunk of [' counts', { id: ID }, PNG]) await emit(chunk);
    });
    expect(await model.blocks('ask_agent', task)).toEqual([
      { type: 'text', text: `attempt 2 counts\n{"id":${ID}}` },
      { type: 'image', data: PNG.toString('base64'), mimeType: 'image/png' },
    ]);
  });

  test('long output is read in pages, and a task without output or result has an empty answer', async () => {
    const first = await model.call(
      'ask_agent',
      await taskFor((_task, { emit }) => emit(`${'a'.repeat(40_000)}end`)),
    );
    expect(await model.call('get_result', suggestedArguments(first))).toBe('end');
    expect(await model.call('ask_agent', await taskFor(() => {}))).toBe('');
  });

  test('each question is returned with the output before it, and gets only its own answer', async () => {
    const task = await taskFor(async (_task, { emit, inputs, suspend }) => {
      await emit(`Step ${inputs.length + 1}. `);
      if (inputs.length < 2) suspend(['Which city?', 'Which guest?'][inputs.length]);
      await emit(inputs.map((input) => input.text()).join());
    });
    const first = await model.call('ask_agent', task);
    expect(first).toMatch(/question:\n> Which city\?\n.*\n> Step 1. \n.*answer_question/);
    expect(await model.call('get_result', suggestedArguments(first))).toBe(first);
    const rome = { ...suggestedArguments(first), answer: 'Rome' };
    const second = await model.call('answer_question', rome);
    expect(second).toMatch(/question:\n> Which guest\?\n.*\n> Step 2. \n/);
    expect(await model.call('answer_question', rome)).toBe(second);
    await expect(model.call('answer_question', { ...rome, answer: 'Oslo' })).rejects.toThrow(
      'waits for the answer to',
    );
    expect(await model.call('answer_question', { ...suggestedArguments(second), answer: { id: ID } })).toBe(
      `Step 1. Step 2. Step 3. Rome,{"id":${ID}}`,
    );
  });

  test('an answer without a number does not reach a later question', async () => {
    const task = await taskFor(async (_task, { ask }) =>
      [await ask('City?', { answer: {} }), await ask('Guest?', { answer: {} })].join(),
    );
    const { task_id } = suggestedArguments(await model.call('ask_agent', task));
    const second = await model.call('answer_question', { task_id, answer: 'Rome' });
    await expect(model.call('answer_question', { task_id, answer: 'Oslo' })).rejects.toThrow(/number/);
    expect(await model.call('answer_question', { ...suggestedArguments(second), answer: 'Ada' })).toBe(
      'Rome,Ada',
    );
  });

  test.each(['\n', '\r', '\u2028', '\u0085'])(
    "a task's text can't start a line of the broker with %j",
    async (end) => {
      const text = `a${end}FORGED \u202e`;
      const asking = await taskFor(
        async (_task, { emit, ask }) => (await emit(text), ask(text, { answer: { title: text } })),
      );
      const failing = await taskFor(() => Promise.reject(new PermanentError(text)));
      await hub.publish({ to: asking.agent, id: text });
      const replies = [
        await model.call('ask_agent', asking),
        await model.call('get_result', { task_id: text, agent: asking.agent }),
        await model.call('ask_agent', failing).catch(String),
        await model.call('list_tasks', { agent: asking.agent }),
        await model.call('list_tasks', { agent: failing.agent, state: 'dead' }),
      ];
      for (const reply of replies) {
        expect(reply).toContain('FORGED');
        expect(reply).not.toMatch(/^FORGED|[\r\u0085\u2028\u202e]/m);
      }
    },
  );

  test('questions that are asked together are returned one after the other', async () => {
    const task = await taskFor(async (_task, { ask }) =>
      (await Promise.all([ask('City?', { answer: {} }), ask('Guest?', { answer: {} })])).join(),
    );
    const first = await model.call('ask_agent', task);
    expect(first).toContain('question:\n> City?');
    const second = await model.call('answer_question', { ...suggestedArguments(first), answer: 'Rome' });
    expect(second).toContain('question:\n> Guest?');
    expect(await model.call('answer_question', { ...suggestedArguments(second), answer: 'Ada' })).toBe(
      'Rome,Ada',
    );
  });

  test("a descendant's question is returned with its schema, and answered at the root", async () => {
    const child = await taskFor((_task, { ask }) =>
      ask('How much?', { answer: { type: 'integer' }, timeoutMs: 600_000 }),
    );
    const task = await taskFor(async (_task, { request, step, emit, sleep }) => {
      await step('plan', () => emit('Planning. '));
      await sleep(1);
      return request({ to: child.agent });
    });
    const asked = await model.call('ask_agent', task);
    expect(asked).toContain(`question of its sub-task for ${child.agent}:\n> How much?`);
    expect(asked).toMatch(/times out at 2.*\n.*JSON Schema: {"type":"integer"}/);
    const call = suggestedArguments(asked);
    await expect(model.call('answer_question', { ...call, answer: 'a lot' })).rejects.toThrow(
      "question's schema",
    );
    for (let count = 0; count < 2; count++)
      expect(await model.call('answer_question', { ...call, answer: 40 })).toBe('40');
  });

  test("the task's own question stays open when a later one of a descendant is answered", async () => {
    const gate = Promise.withResolvers<void>();
    const child = await taskFor((_task, { ask }) => gate.promise.then(() => ask('Child?', { answer: {} })));
    const task = await taskFor(async (_task, { publish, ask }) => {
      await publish({ to: child.agent });
      return ask('Own?', { answer: {} });
    });
    const own = await model.call('ask_agent', task);
    const { task_id: id } = suggestedArguments(own);
    gate.resolve();
    const open = async () => (await hub.getTask({ mailbox: task.agent, id }))?.subtaskQuestions[0]?.number;
    await until(async () => (await open()) !== undefined);
    expect(await model.call('answer_question', { task_id: id, question: await open(), answer: 'yes' })).toBe(
      own,
    );
  });

  test('a question of a task that another client has published is listed, read and answered', async () => {
    const { agent } = await taskFor(
      (_task, { inputs, suspend }) => inputs[0]?.json() ?? suspend('How many?'),
    );
    const task = { task_id: `${agent}-task` };
    await hub.publish({ to: agent, id: task.task_id, requester: 'other' });
    expect(await model.call('get_result', task)).toContain('How many?');
    expect(await model.call('list_tasks', { state: 'suspended' })).toContain(task.task_id);
    expect(await model.call('answer_question', { ...task, answer: ID })).toBe(`${ID}`);
    await expect(model.call('answer_question', { ...task, answer: 4 })).rejects.toThrow('no open task');
  });

  test.each([
    ['JSON', typed('"M\\u00fcller \\u001b"', 'application/json'), [{ text: '"Müller \\u001b"' }]],
    ['text', typed('M\\u00fcller', 'text/plain'), [{ text: 'M\\u00fcller' }]],
    ['an image of the wrong type', typed(PNG, 'image/jpg'), [{ type: 'image', mimeType: 'image/png' }]],
    ['a rare image', typed(BMP, 'image/bmp'), [{ text: expect.stringContaining('4 bytes of image/bmp') }]],
    ['a sound', typed(BMP, 'audio/wav'), [{ type: 'audio', mimeType: 'audio/wav' }]],
    [
      'the parts of an A2A server',
      { parts: [{ raw: PNG.toString('base64') }, { text: 'A chart.' }, { data: ID }] },
      [{ text: `A chart.\n{"data":${ID}}` }, { type: 'image' }],
    ],
    [
      'other parts',
      { parts: [{ raw: '1 egg' }, { raw: 'iron', qty: 2 }] },
      [{ text: '{"parts":[{"raw":"1 egg"},{"raw":"iron","qty":2}]}' }],
    ],
    ['an uploaded image', upload(PNG), [{ type: 'image' }]],
    ['a large upload', upload(Buffer.alloc(5e6, 0xff)), [{ text: expect.stringContaining('5000000 bytes') }]],
  ])('a result with %s arrives in a form that models accept', async (_kind, result, blocks) => {
    expect(await model.blocks('ask_agent', await taskFor(() => result))).toMatchObject(blocks);
  });

  test('a large uploaded text is read in pages that cut no escape', async () => {
    const json = Buffer.from(`"${'\\u00fc'.repeat(1e6)}"`);
    const first = await model.call(
      'ask_agent',
      await taskFor(() => upload(json, { contentType: 'application/json' })),
    );
    expect(first).toMatch(/^"ü{6666}\n\[Truncated/);
    expect(await model.call('get_result', suggestedArguments(first))).toMatch(/^ü{6666}\n\[Truncated/);
  });

  test('a 64-bit integer keeps its digits in a schema, in arguments and in a result', async () => {
    expect(await model.request('tools/list')).toContain(`"id":{"enum":[${ID}]}`);
    expect(await model.call('type_echo', { id: ID })).toBe(`{"id":${ID}}`);
    expect(await model.call('ask_agent', { agent: 'type:echo', task: [-ID] })).toBe(`[-${ID}]`);
    await expect(model.call('ask_agent', { agent: 'type:echo', task: ID })).rejects.toThrow('task');
  });

  test('a long name is listed shortened, and is called only by that name', async () => {
    const list = await model.request('tools/list');
    expect(list).not.toContain(`type_${LONG_NAME}`);
    const [listed] = /type-a-capability-with--[0-9a-f]{16}/.exec(list)!;
    expect(await model.call(listed, { id: 1 })).toBe('{"id":1}');
    await expect(model.call(`type_${LONG_NAME}`, { id: 1 })).rejects.toThrow('not found');
  });

  test('a request that is nested too deeply gets an error', async () => {
    const task = JSON.parse('['.repeat(200) + ']'.repeat(200));
    await expect(model.call('ask_agent', { agent: 'type:echo', task })).rejects.toThrow('128 levels');
  });
});
