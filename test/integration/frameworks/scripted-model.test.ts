import { once } from 'node:events';
import { createServer } from 'node:http';
import { createOpenAICompatible } from '@ai-sdk/openai-compatible';
import { expect, test } from '@jest/globals';
import { generateText, streamText } from 'ai';
import { POLICY_REPLY } from '../../../examples/chat/script.ts';
import { scriptedModel } from '../../../examples/chat/scripted-model.ts';

test.each(Object.entries({ generateText, streamText }))(
  'the model of `make chat` answers %s',
  async (_name, call) => {
    await using server = createServer(scriptedModel);
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const baseURL = `http://127.0.0.1:${server.address().port}`;
    const result = await call({
      model: createOpenAICompatible({ name: 'scripted', baseURL })('any'),
      prompt: 'Refunds?',
    });
    expect(await result.text).toBe(POLICY_REPLY.text);
    expect((await result.usage).outputTokens).toBeGreaterThan(0);
  },
);
