import { randomUUID } from 'node:crypto';
import { describe, expect, test } from '@jest/globals';
import { generateText, isStepCount, Output, streamText } from 'ai';
import { z } from 'zod';
import { durable } from '../../../src/client/ai-sdk/index.ts';
import { Admin, PermanentError } from '../../../src/client/index.ts';
import { replayFromStep } from '../../support/clients/step-replay.ts';
import { toolOf } from '../../support/frameworks/ai-sdk/helpers.ts';
import { call, scriptedModel } from '../../support/frameworks/scripted-model.ts';
import { Scene, success } from '../client/replay/fixture.ts';

const scene = new Scene();

test('a replay from the second model call uses new instructions, and asks again after a refusal', async () => {
  const effects = [];
  const tool = toolOf(({ euros }) => effects.push(euros), { inputSchema: z.object({ euros: z.number() }) });
  let euros = 40;
  const handler = async (context) => {
    const settings = {
      model: scriptedModel(
        [call('look', { euros }, 'a')],
        [`Paying ${euros}. `, call('pay', { euros }, 'b')],
        [`Done ${euros}.`],
      ),
      instructions: `Pay ${euros}.`,
      prompt: 'An invoice',
      tools: { look: tool, pay: tool },
      toolApproval: { pay: 'user-approval' },
      stopWhen: isStepCount(9),
      onError() {},
    };
    const text = await streamText(durable(context, settings, { output: 'text' })).text;
    if (euros === 40) throw new PermanentError('the amount is wrong');
    return text;
  };
  await scene.start(handler);
  await scene.answer(false);
  await scene.untilState('dead');
  euros = 400;
  const [, second] = (await scene.hub.steps(scene.task)).filter(({ name }) => name === 'model');
  await replayFromStep(scene.hub, scene.task, second.id);
  await scene.answer(true);
  // Readers keep what has preceded a question.
  expect(await scene.ending()).toMatchObject({
    ...success('Done 400.'),
    text: 'Paying 40. Paying 400. Done 400.',
  });
  expect(effects).toEqual([40, 400]);
});

test('a replay from a rejected answer does not repeat the tool before it', async () => {
  const effects = [];
  let answer = 'Prose.';
  await scene.publish({ maxAttempts: 1 });
  await scene.work(async (context) => {
    const settings = {
      model: scriptedModel([call('pay', {}, randomUUID())], [answer]),
      prompt: 'Pay.',
      tools: { pay: toolOf(() => effects.push('pay')) },
      output: Output.object({ schema: z.object({ euros: z.number() }) }),
      stopWhen: isStepCount(9),
    };
    return (await generateText(durable(context, settings))).output.euros;
  });
  await scene.untilState('dead');
  answer = '{"euros":40}';
  await replayFromStep(scene.hub, scene.task, 'model#last');
  expect([await scene.ending(), effects]).toMatchObject([success(40), ['pay']]);
});

describe.each([
  ['generateText', generateText, undefined],
  ['streamText with an id', streamText, 'clerk'],
])('a group replay of %s', (_title, generate, id) => {
  const reject = () => Promise.reject(new PermanentError('the answer is wrong'));

  /** The budget stops the tool `pay` after its payment, so its step has no record. */
  async function groupAfter(turns, { step = 'model#last', next = reject, output } = {}) {
    await scene.publish({ budget: 10_000, maxAttempts: 1 });
    await scene.work(async (context) => {
      const pay = toolOf(() => context.step('write-receipt', () => 'Paid.', { cost: 1_000_000 }));
      const settings = {
        id,
        model: scriptedModel(...turns),
        prompt: 'Pay.',
        tools: { pay, look: toolOf(() => 1) },
        output,
      };
      await context.step('scan', () => 1);
      const result = await generate(
        durable(context, { ...settings, stopWhen: isStepCount(9), onError() {} }),
      );
      await result.output;
      await next(context);
    });
    await scene.untilState('dead');
    return scene.hub.call(Admin.method.replayFromStep, { mailbox: scene.task.mailbox, step });
  }

  test.each(['model#last', 'scan'])('from %s keeps a response that has called a tool', async (step) => {
    const { skipped } = await groupAfter([[call('pay', {}, 'a')]], { step });
    expect(skipped).toMatchObject([{ reason: expect.stringContaining('has called a tool') }]);
  });

  test('repeats a long answer and its schema', async () => {
    const output = Output.object({ schema: z.object({ euros: z.number().default(40) }) });
    const answer = JSON.stringify({ text: 'x'.repeat(1_100_000) });
    const { tasks } = await groupAfter([[call('look', {}, 'a')], [answer]], { output });
    expect(tasks).toMatchObject([{ calls: [{}, { name: 'output' }] }]);
  });

  test('repeats only an answer that its schema has rejected, and not the call before it', async () => {
    const output = Output.object({ schema: z.object({ euros: z.number() }) });
    const { tasks, skipped } = await groupAfter([[call('look', {}, 'a')], ['Prose.']], { output });
    expect({ tasks, skipped }).toMatchObject({ tasks: [{ callCount: 1 }], skipped: [] });
  });

  test("repeats an answer with a caution if a step of the handler's own has no record", async () => {
    const next = (context) => context.step('save', () => reject, { key: 'invoice' });
    const { tasks } = await groupAfter([['Prose.']], { next });
    expect(tasks).toMatchObject([{ cautions: [expect.stringContaining('may have been interrupted')] }]);
  });

  test("skips a task if a step of the handler's own has a key", async () => {
    const next = (context) => context.step('output', reject, { key: 'from-the-answer' });
    const { skipped } = await groupAfter([['Prose.']], { next });
    expect(skipped).toMatchObject([{ reason: expect.stringContaining('idempotency keys: "output"') }]);
  });
});
