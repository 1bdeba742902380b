import { expect, test } from '@jest/globals';
import { isStepCount, streamText } from 'ai';
import { z } from 'zod';
import { durable } from '../../../src/client/ai-sdk/index.ts';
import { PermanentError } from '../../../src/client/index.ts';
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
    const text = await streamText(durable(context, settings)).text;
    if (euros === 40) throw new PermanentError('the amount is wrong');
    return text;
  };
  await scene.start(handler, { defaults: '0.5' });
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
