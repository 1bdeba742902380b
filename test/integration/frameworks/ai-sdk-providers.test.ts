/** The real packages of the AI SDK's providers, on a local server, with and without the adapter. */
import { randomUUID } from 'node:crypto';
import { json } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { generateText, isStepCount, streamText, wrapLanguageModel } from 'ai';
import { durable } from '../../../src/client/ai-sdk/index.ts';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import type { Harness } from '../../../src/client/testing/index.ts';
import { startHarness } from '../../../src/client/testing/index.ts';
import { Sandbox } from '../../release/sandbox.ts';
import { prompt, toolOf } from '../../support/frameworks/ai-sdk/helpers.ts';
import type { Format } from '../../support/frameworks/ai-sdk/provider-formats.ts';
import { FORMATS } from '../../support/frameworks/ai-sdk/provider-formats.ts';
import { longTest } from '../../support/full-form.ts';

const sandbox = new Sandbox();
let harness: Harness;
let hub: Hub;

beforeAll(async () => {
  harness = await startHarness();
  hub = await connect({ address: harness.address, env: {}, logger: false });
});

afterAll(async () => {
  await hub.close({ graceMs: 0 });
  await harness.stop();
});

const WHOLE = { text: 'You owe 400.', calls: [], end: 'stop' };
const PAYMENTS = {
  text: 'Paying. ',
  calls: [1, 2].map((euros) => ({ id: `call${euros}`, name: 'pay', input: { euros } })),
  end: 'tools',
};

/** An agent whose server gives these replies in turn, and then {@link WHOLE}. */
async function agentOf(format: Format, begin, ...replies: object[]) {
  const [requests, paid] = [[], []];
  const baseURL = await sandbox.listen((request, response) => {
    void json(request).then((body) => {
      const { status, fault, ...answer } = { ...WHOLE, ...replies[requests.length] };
      const isStreamed = body.stream ?? /stream/i.test(request.url);
      requests.push({ isStreamed, body });
      if (status) return response.writeHead(status).end(JSON.stringify({ error: { message: answer.text } }));
      if (!isStreamed) return response.end(JSON.stringify(format.plain(answer)));
      const { content, end, overload } = format.stream(answer, body);
      for (const event of [...content, ...({ cut: [], overload: [overload] }[fault] ?? end)])
        response.write(format.encode(event));
      return response.end();
    });
  });
  const model = format.model({ baseURL, apiKey: 'dummy' });
  const tools = { pay: toolOf(({ euros }) => paid.push(euros)) };
  async function run(adapt = (settings) => settings) {
    const result = await begin(
      adapt({ model, prompt, tools, stopWhen: isStepCount(3), maxRetries: 0, onError() {} }),
    );
    const steps = await result.steps;
    return steps.map(({ text, finishReason, usage }) => ({ text, finishReason, tokens: usage.totalTokens }));
  }
  return { run, requests, paid };
}

/** The first attempt fails at its end. The second one replays the journal with the other value of `stream`. */
async function runTask(agent, options = {}, task = {}) {
  const to = `type:${randomUUID()}`;
  const handler = async (_task, context) => {
    const isFirst = context.attempt === 1;
    const later = isFirst ? {} : { stream: agent.requests[0]?.isStreamed ? 'auto' : 'always' };
    const result = await agent.run((settings) =>
      durable(context, settings, { output: 'text', ...options, ...later }),
    );
    if (isFirst) throw new Error('crash');
    return result;
  };
  await hub.work(to, handler);
  const stream = hub.stream({ to, maxAttempts: 2, ...task });
  const { result } = (await Array.fromAsync(stream)).at(-1);
  const { replayWarnings } = await hub.getTask({ mailbox: to, id: stream.id, includeHistory: true });
  return {
    result: result.outcome === 'succeeded' ? result.json() : result.error,
    text: stream.text,
    warnings: replayWarnings.map(({ message }) => message),
  };
}

describe.each(Object.entries(FORMATS))('%s', (_provider, format) => {
  describe.each([
    ['generateText with a stream', generateText, 'always', test],
    ['generateText', generateText, 'auto', longTest],
    ['streamText', streamText, 'auto', longTest],
  ])('%s', (way, begin, stream, define) => {
    define.each([
      ['parallel tool calls', PAYMENTS, 'tool-calls', [1, 2]],
      ['a safety block', { text: 'First mix', end: 'blocked' }, 'content-filter', []],
    ])('gets %s as without the adapter', async (_what, reply, finishReason, paid) => {
      const [plain, adapted] = [await agentOf(format, begin, reply), await agentOf(format, begin, reply)];
      const expected = await plain.run();
      expect(expected[0]).toMatchObject({ finishReason });
      const { result, warnings } = await runTask(adapted, { stream });
      expect({ result, warnings, paid: adapted.paid }).toEqual({ result: expected, warnings: [], paid });
      if (stream === 'auto') expect(adapted.requests).toEqual(plain.requests);
      else
        expect(adapted.requests).toMatchObject(
          plain.requests.map(({ body }) => ({ isStreamed: true, body })),
        );
    });

    define('outlasts an outage, and uses no part of an unfinished answer', async () => {
      const broken = [
        { ...PAYMENTS, fault: 'cut' },
        { text: 'You owe 4', fault: 'cut' },
        { fault: 'overload' },
      ];
      const agent = await agentOf(format, begin, { status: 429 }, ...(way === 'generateText' ? [] : broken));
      // The first attempt must succeed, or else the second one would hide an error that is no outage.
      let successes = 0;
      const run = (adapt) => agent.run(adapt).then((result) => (successes++, result));
      const { text } = WHOLE;
      expect(await runTask({ ...agent, run }, { stream })).toMatchObject({ result: [{ text }], text });
      expect({ successes, paid: agent.paid }).toEqual({ successes: 2, paid: [] });
    });
  });

  longTest('a budget stops generateText', async () => {
    const agent = await agentOf(format, generateText, PAYMENTS);
    expect((await runTask(agent, {}, { budget: 12 })).result).toContain('(task.budget)');
  });

  longTest('generateText works for an account that may not stream', async () => {
    const agent = await agentOf(format, generateText, {
      status: 400,
      text: 'You must be verified to stream',
    });
    expect(await runTask(agent)).toMatchObject({ text: WHOLE.text });
    expect(agent.requests).toMatchObject([{ isStreamed: true }, { isStreamed: false }]);
  });
});

const compatible = FORMATS['OpenAI-compatible'];
const TURN = { id: `chat-${'a'.repeat(32)}-${'b'.repeat(32)}` };

test.each([
  [{}, {}, true],
  [{ output: 'none' }, {}, false],
  [{ output: undefined, stream: 'always' }, {}, false],
  [{ output: undefined }, { ...TURN, headers: { 'agenthub-output': 'parts' } }, false],
  [{ stream: 'auto' }, {}, false],
  [{ stream: 'auto' }, TURN, true],
])('with %j and the task %j, generateText streams: %s', async (options, task, isStreamed) => {
  const agent = await agentOf(compatible, generateText);
  const { text } = await runTask(agent, options, task);
  expect(text).toBe('output' in options ? '' : WHOLE.text);
  expect(agent.requests).toMatchObject([{ isStreamed }]);
});

test.each([
  [{}, expect.stringContaining('has reported no usage')],
  [{ cost: () => 5 }, [{ text: WHOLE.text }]],
])('a call without usage is not silently free under a budget, with %p', async (options, result) => {
  const agent = await agentOf(compatible, streamText);
  expect(await runTask(agent, options, { budget: 100 })).toMatchObject({ result, warnings: [] });
});

test('a request above the limit of tokens per minute is not repeated', async () => {
  const text = 'Request too large for small on tokens per min (TPM): Limit 10, Requested 20.';
  expect((await runTask(await agentOf(compatible, generateText, { status: 429, text }))).result).toContain(
    text,
  );
});

test.each([
  ['every chunk', (chunk, usage) => [{ ...chunk, usage }]],
  ['a last chunk', (chunk, usage) => [chunk, { choices: [], usage }]],
])('a stream without a finish reason, and with the usage in %s, is repeated', async (_where, chunksOf) => {
  const format = FORMATS['OpenAI Chat Completions'];
  const stream = (answer, request) => {
    const events = format.stream(answer, request);
    return { ...events, content: chunksOf(events.content[0], { prompt_tokens: 10, completion_tokens: 2 }) };
  };
  const agent = await agentOf({ ...format, stream }, generateText, { text: 'You owe 4', fault: 'cut' });
  expect(await runTask(agent)).toMatchObject({ result: [{ text: WHOLE.text }], text: WHOLE.text });
});

test.each([
  [{}, WHOLE.text],
  [{ requiresFinishReason: true }, WHOLE.text],
  [{ requiresFinishReason: false }, 'You owe 4'],
])('behind a middleware, with %j, usage without a finish reason gives "%s"', async (options, text) => {
  const format = FORMATS['OpenAI Chat Completions'];
  const usage = { prompt_tokens: 10, completion_tokens: 2 };
  const model = (settings) =>
    wrapLanguageModel({ model: format.model(settings), middleware: {}, providerId: 'mine' });
  const encode = (event) => format.encode(event.choices ? { ...event, usage } : event);
  const agent = await agentOf({ ...format, model, encode }, streamText, {
    text: 'You owe 4',
    fault: 'cut',
  });
  expect(await runTask(agent, options)).toMatchObject({ result: [{ text }], text });
});

const chat = FORMATS['OpenAI Chat Completions'];

describe.each([
  ['a stream of generateText', generateText, { output: 'text' }],
  ['a plain response', generateText, {}],
  ['streamText', streamText, {}],
])('a failure in the finish reason of %s', (_way, begin, options) => {
  test.each([
    ['OpenAI-compatible', 'abort', 1],
    ['OpenAI Chat Completions', 'insufficient_system_resource', 1],
    ['OpenAI Responses', 'failed', expect.any(Number)],
    ['Anthropic', 'schema_enforcement_failed', 2],
    ['Google', 'MALFORMED_RESPONSE', 2],
    ['Bedrock', 'malformed_tool_use', 2],
  ])('is requested again: %s, %s', async (provider, end, attempts) => {
    const agent = await agentOf(FORMATS[provider], begin, { ...PAYMENTS, end });
    const to = `type:${randomUUID()}`;
    await hub.work(to, (_task, context) => agent.run((settings) => durable(context, settings, options)));
    const result = await hub.request({ to, backoffMs: 1 });
    expect([result.json(), result.attempts, agent.paid]).toMatchObject([
      [{ text: WHOLE.text }],
      attempts,
      [],
    ]);
  });
});

test.each([
  [
    'message_stop',
    FORMATS.Anthropic,
    ({ content, end }) => [...content, { ...end[0], delta: { stop_reason: null } }, end[1]],
  ],
  ["Bedrock's usage", FORMATS.Bedrock, ({ content, end }) => [...content, end[1]]],
  [
    "Gemini's only usage",
    FORMATS.Google,
    ({ content: [{ candidates, usageMetadata }] }) => [{ candidates }, { usageMetadata }],
  ],
  [
    '[DONE]',
    { ...chat, encode: (event) => (event ? chat.encode(event) : 'data: [DONE]\n\n') },
    ({ content }) => [...content, null],
  ],
  [
    '[DONE] of an OpenAI-compatible server',
    { ...compatible, encode: (event) => (event ? chat.encode(event) : 'data: [DONE]\n\n') },
    ({ content }) => [...content, null],
  ],
])('%s replaces the finish reason only with requiresFinishReason: false', async (_end, format, eventsOf) => {
  const stream = (answer, request) => {
    const events = format.stream(answer, request);
    return answer.text === 'First' ? { content: eventsOf(events), end: [] } : events;
  };
  for (const [begin, requiresFinishReason, text] of [
    [generateText, false, 'First'],
    [streamText, false, 'First'],
    [generateText, undefined, WHOLE.text],
    [streamText, undefined, WHOLE.text],
  ]) {
    const agent = await agentOf({ ...format, stream }, begin, { text: 'First' });
    expect(await runTask(agent, { requiresFinishReason })).toMatchObject({ result: [{ text }], text });
  }
});

test('a cut stream of an OpenAI-compatible server is repeated, although its last chunk has a usage', async () => {
  const stream = (answer, request) => {
    const events = compatible.stream(answer, request);
    const usage = { prompt_tokens: 10, completion_tokens: 1 };
    const content = [
      { choices: [{ index: 0, delta: { role: 'assistant' } }] },
      { ...events.content[0], usage },
    ];
    return answer.text === 'Half' ? { content, end: [] } : events;
  };
  const agent = await agentOf({ ...compatible, stream }, streamText, { text: 'Half' });
  expect(await runTask(agent)).toMatchObject({ text: WHOLE.text });
});

test.each([
  [{ message: 'Connection terminated unexpectedly' }, 'succeeded'],
  [{ code: '57P01', severity: 'FATAL' }, 'succeeded'],
  [{ code: 'PROTOCOL_CONNECTION_LOST' }, 'succeeded'],
  [{ name: 'MongoServerSelectionError' }, 'succeeded'],
  [{ name: 'SequelizeDatabaseError', original: { code: 'ECONNRESET' } }, 'succeeded'],
  [{ code: '23505', severity: 'ERROR' }, 'failed'],
  [{ code: '40301' }, 'failed'],
  [{ message: 'blocked: Connection terminated unexpectedly' }, 'failed'],
])('after the database error %j in a hook, the task has %s', async (fields, outcome) => {
  const errors = [new Error('Failed query', { cause: Object.assign(new Error('failed'), fields) })];
  const prepareStep = () => {
    const error = errors.pop();
    if (error) throw error;
  };
  const agent = await agentOf(chat, generateText);
  const to = `type:${randomUUID()}`;
  await hub.work(to, (_task, context) =>
    agent.run((settings) => durable(context, { ...settings, prepareStep })),
  );
  expect(await hub.request({ to, backoffMs: 1 }).catch(({ result }) => result)).toMatchObject({ outcome });
});
