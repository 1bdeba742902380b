/** Journals contain these names, keys and hashes. If one changes, unfinished tasks lose their steps. */
import { expect, test } from '@jest/globals';
import { generateText, isStepCount, Output, streamText, ToolLoopAgent } from 'ai';
import { z } from 'zod';
import { durable } from '../../../src/client/ai-sdk/index.ts';
import type { TaskContext } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { RELEASES } from '../../release/versions.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { prompt, toolOf } from '../../support/frameworks/ai-sdk/helpers.ts';
import { call, scriptedModel } from '../../support/frameworks/scripted-model.ts';
import { longTest } from '../../support/full-form.ts';
import { until } from '../../support/inbox.ts';

const { start } = brokers();

/** A line for each step and wait, with the parts by which a later run finds it and checks it. */
async function stepsOf(program: (context: TaskContext) => Promise<unknown>): Promise<string[]> {
  const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
  await using hub = await connect({ address, env: {}, logger: false });
  await hub.work('agent', async (_task, context) => void (await program(context)));
  await hub.request({ to: 'agent', id: 'task', retain: true, maxAttempts: 1 }, { onQuestion: () => true });
  return (await hub.steps({ mailbox: 'agent', id: 'task' })).map(({ kind, id, name, key, result }) => {
    if (kind !== 'step') return `${kind} ${id}`;
    const { identity = [], inputHash, state } = (result?.kind === 'json' && result.json()?.notes) || {};
    return [name, key, ...identity, inputHash, JSON.stringify(state)].filter(Boolean).join(' ');
  });
}

test('runs keep the hashes of their prompts and contexts, and their keys', async () => {
  const steps = await stepsOf(async (context) => {
    const model = scriptedModel(['Done.']);
    const run = (settings, options = {}) => generateText(durable(context, { model, ...settings }, options));
    const file = { type: 'file', mediaType: 'image/png', data: Uint8Array.of(1) };
    await run({ prompt });
    await streamText(durable(context, { model, prompt })).consumeStream();
    await run({ prompt: 'It is 05:06:07.', instructions: 'Help.' });
    await run({ messages: [{ role: 'user', content: [file] }] });
    await run({ prompt, runtimeContext: { user: 'Ann' } });
    for (const key of ['a/b', 'a/b', 'k'.repeat(256)]) await run({ prompt }, { key });
  });
  expect(steps).toEqual([
    'model 6ab53f1e93081a4e#1 3719a9d9ccbc2ace#1 42977f7e079f29ee#1',
    'model #2/1 6ab53f1e93081a4e#2 3719a9d9ccbc2ace#2 42977f7e079f29ee#2',
    'model #3/1 2e6a10f508ed26b9#1 20ba7e917f1febb7#1 2691f87aa98ed5f6#1',
    'model #4/1 c2614289001a0cf9#1 d4fa2e73ca7a4228#1 bb9fe8554b0ef04f#1',
    'model #5/1 c9ada4a8a0624e84#1 5c7b899f5c7ab5f5#1 42977f7e079f29ee#3',
    'model @a%2Fb/1 6ab53f1e93081a4e#1 3719a9d9ccbc2ace#1 42977f7e079f29ee#1',
    'model @a%2Fb#2/1 6ab53f1e93081a4e#2 3719a9d9ccbc2ace#2 42977f7e079f29ee#2',
    'model 4816ddb9e71e8b1e96f18e9a0d0171a3 6ab53f1e93081a4e#1 3719a9d9ccbc2ace#1 42977f7e079f29ee#1',
  ]);
});

test('the tools of a named agent keep their keys, their state and their approval', async () => {
  const steps = await stepsOf((context) => {
    const settings = {
      id: 'support',
      model: scriptedModel(
        [call('add')],
        [call('pay', { euros: 4 })],
        [call('add', {}, 'c'.repeat(300))],
        ['Done.'],
      ),
      tools: {
        add: toolOf((_input, { context: { cart } }) => cart.unshift({ at: new Date(0) })),
        pay: toolOf(() => 'paid', {
          inputSchema: z.object({ euros: z.number(), tip: z.number().default(1) }),
        }),
      },
      toolsContext: { add: { cart: [] } },
      toolApproval: { pay: () => 'user-approval' },
    };
    return new ToolLoopAgent(durable(context, settings, { state: ['cart'] })).generate({ prompt });
  });
  expect(steps).toEqual([
    'model:support 2efe6677b0888f17#1 b1a995258f90b1a1#1 adbe811fa07a6d92#1',
    'tool:add support:call_0 {"fields":[{"owner":"toolsContext.add","name":"cart","value":[{"at":{"$type":"date","value":"1970-01-01T00:00:00.000Z"}}],"origins":{}}],"beside":[]}',
    'model:support',
    'needs-approval:pay support:call_0#2',
    'ask bbad63608c331684',
    'tool:pay support:call_0#2 545147d9153109bbfdb8a9913a20ff13173de6a4d9946b05b1736d400b895534',
    'model:support',
    'tool:add 913842f19e7581131928922f8d32b388 {"fields":[{"owner":"toolsContext.add","name":"cart","value":[{"at":{"$type":"date","value":"1970-01-01T00:00:00.000Z"}},{"at":{"$type":"date","value":"1970-01-01T00:00:00.000Z"}}],"origins":{"toolsContext.add/cart/0":null,"toolsContext.add/cart/1":"toolsContext.add/cart/0"}}],"beside":[]}',
    'model:support',
  ]);
});

test('decisions keep their names and keys', async () => {
  const steps = await stepsOf(async (context) => {
    const schema = z.object({ euros: z.number(), id: z.string().default('order-1234567') });
    await generateText(
      durable(context, {
        prompt,
        model: scriptedModel([call('pya', { euros: 4 })]),
        tools: { pay: toolOf(() => 'paid', { inputSchema: schema }) },
        repairToolCall: ({ toolCall }) => Promise.resolve({ ...toolCall, toolName: 'pay' }),
        experimental_refineToolInput: { pay: (input) => input },
        stopWhen: [isStepCount(9), () => true],
      }),
    );
    const model = scriptedModel([{ type: 'response-metadata', id: 'response' }, '{"euros":4}']);
    await streamText(durable(context, { prompt, model, output: Output.object({ schema }) })).output;
  });
  expect(steps).toEqual([
    'model ab1cbce7d21044ba#1 7f45674eb2537281#1 4039edc820cc50b3#1',
    'repair call_0',
    'input:pay bc8295a304a28b2879919885f80d428d70220f194a73043b4a1933c8b427b830',
    'refine:pay 652969298dc1cd3719358bfd629692c8344bbc734f16f4d13a56a637ba6c9979',
    'tool:pay call_0',
    'stop 1',
    'model #2/1 6ab53f1e93081a4e#1 3719a9d9ccbc2ace#1 42977f7e079f29ee#1',
    'output response',
  ]);
});

test('a large context and a large state keep their samples and patches', async () => {
  const steps = await stepsOf((context) => {
    const notes = ['a'.repeat(2_000)];
    const settings = {
      model: scriptedModel([call('add')], [call('add')], ['Done.']),
      tools: { add: toolOf(() => notes.push('b')) },
      runtimeContext: { index: Array.from({ length: 9 }, () => Array(1_000).fill(1)), user: 'Ann' },
    };
    return new ToolLoopAgent(durable(context, settings, { state: { notes } })).generate({ prompt });
  });
  expect([steps[0], steps[3]]).toEqual([
    'model 2219688ca854d6de#1 00431a4c1054edb3#1 01447bd677118d34#1 26e6f92fe7aa098e#1 9215bd332d0325c4#1',
    'tool:add call_0#2 {"fields":[{"owner":"state in the format of release 0.5.0","name":"notes","origins":{},"delta":{"base":{"step":"ff4b698503ac4708","index":0},"patch":{"members":[["2",{"value":"b"}]]},"hash":"0d9ea8714ee3f9bf"}}],"beside":[]}',
  ]);
});

/** Greets users with large contexts on a worker of release 0.8.0, and then in the opposite order on a new worker. */
async function upgraded(users: string[], defaults?: string) {
  const release = RELEASES.find(({ version }) => version === '0.8.0')!;
  const load = (file: string) => import(release.path(`src/client/${file}`));
  const old = { ...(await load('index.ts')), ...(await load('ai-sdk/index.ts')) };
  const address = `127.0.0.1:${(await start()).embedded.grpcPort}`;
  await using hub = await connect({ address, env: {}, logger: false });
  await using oldHub = await old.connect({ address, env: {}, logger: false, defaults });
  const handlerFor = (adapt: typeof durable, names: string[], when: string) => async (_task, context) => {
    const greet = async (user: string) => {
      const runtimeContext = { rows: Array(2_000).fill('').with(1, user) };
      const model = scriptedModel([`${user} ${when}`]);
      return (await generateText(adapt(context, { model, prompt, runtimeContext }))).text;
    };
    const texts = await Promise.all(names.map(greet));
    await context.ask('OK?', { answer: z.boolean() });
    return texts;
  };
  const first = await oldHub.work('agent', handlerFor(old.durable, users, 'before'));
  async function onQuestion() {
    await first.close();
    await hub.work('agent', handlerFor(durable, users.toReversed(), 'after'));
    return true;
  }
  let texts: unknown;
  hub.request({ to: 'agent', id: 'task' }, { onQuestion }).then(
    (result) => (texts = result.json()),
    () => {},
  );
  const read = () => hub.getTask({ mailbox: 'agent', id: 'task', includeHistory: true });
  await until(async () => texts ?? (await read().catch(() => undefined))?.hold);
  return { texts, warnings: (await read()).replayWarnings.map(({ kind }) => kind) };
}

// With its argument `defaults`, the release stores only the hashes of samples.
longTest.each([
  ['hashes of whole contexts tell runs apart', ['Ann', 'Bob'], undefined, ['Bob before', 'Ann before'], []],
  ['sample finds its run', ['Ann'], '0.5', ['Ann before'], []],
  ['samples hold runs that they do not tell apart', ['Ann', 'Bob'], '0.5', undefined, ['held']],
])('the recorded %s', async (_title, users, defaults, texts, warnings) => {
  expect(await upgraded(users, defaults)).toEqual({ texts, warnings });
});
