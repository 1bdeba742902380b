/** A page ends with the same messages with and without AgentHub, wherever its turn is interrupted. */
import { randomUUID } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import {
  convertToModelMessages,
  createUIMessageStream,
  generateText,
  isStepCount,
  isToolUIPart,
  jsonSchema,
  lastAssistantMessageIsCompleteWithApprovalResponses as hasDecisions,
  lastAssistantMessageIsCompleteWithToolCalls as hasResults,
  smoothStream,
  streamText,
  ToolLoopAgent,
  wrapLanguageModel,
} from 'ai';
import { z } from 'zod';
import { durable, toolStep, uiStreamHandler } from '../../../src/client/ai-sdk/index.ts';
import { chatHandler, readTurn, withOnFinish } from '../../../src/client/chat/index.ts';
import type { Hub } from '../../../src/client/index.ts';
import { connect, HubError, PermanentError, RetryLater } from '../../../src/client/index.ts';
import { Page } from '../../conformance/chat/page.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { APPS, redact, say, scripted, use } from '../../support/chat/apps.ts';
import { IS_FULL_FORM } from '../../support/full-form.ts';
import { until } from '../../support/inbox.ts';

const TOOL_FAILED = 'The tool call has failed.';
const YES_OR_NO = { answer: { type: 'boolean' } };
const broker = new TestBroker({ delivery: { backoffInitialMs: 1 } });
const connected = () => connect({ address: `127.0.0.1:${broker.embedded.grpcPort}`, env: {}, logger: false });
let hub: Hub;

beforeAll(async () => {
  await broker.start();
  hub = await connected();
});

afterAll(async () => {
  await hub.close({ graceMs: 0 });
  await broker.remove();
});

/** Calls `onChunk` before each server-sent event. It can insert an error, or keep the rest of the response from coming. */
function watched(response: Response, onChunk: () => 'error' | 'cut' | undefined): Response {
  if (response.body === null || !response.ok) return response;
  const transform = async (bytes, out) => {
    for (const event of Buffer.from(bytes)
      .toString()
      .split(/(?<=\n\n)/)) {
      const fault = event.startsWith('data: {') && onChunk();
      if (fault === 'cut') await new Promise(() => {});
      if (fault === 'error') out.enqueue(Buffer.from('data: {"type":"error","errorText":"lost"}\n\n'));
      out.enqueue(Buffer.from(event));
    }
  };
  return new Response(response.body.pipeThrough(new TransformStream({ transform })), response);
}

/** Chats like a user, up to the end of the answer. The page is reloaded before the chunk `reloadAt`. */
async function chat(route, reloadAt = -1) {
  const seen = { chunks: 0, browserCalls: [], finishReason: undefined };
  const reload = Promise.withResolvers<void>();
  const onChunk = () => (seen.chunks++ === reloadAt ? (reload.resolve(), 'cut') : undefined);
  const fetch = async (url, init) => watched(await route(new Request(url, init)), onChunk);
  const open = (messages) => {
    const page = new Page(fetch, 'chat-1', structuredClone(messages), {
      sendAutomaticallyWhen: (state) => hasDecisions(state) || hasResults(state),
      onFinish: ({ finishReason }) => (seen.finishReason = finishReason),
      onToolCall({ toolCall: { toolName, toolCallId } }) {
        if (toolName !== 'locate') return;
        seen.browserCalls.push(toolCallId);
        void page.addToolOutput({ tool: toolName, toolCallId, output: 'Rome' });
      },
    });
    return page;
  };
  let page = open([]);
  let isBusy = true;
  const run = (request: Promise<unknown>) => ((isBusy = true), void request.then(() => (isBusy = false)));
  run(page.sendMessage({ id: 'm1', role: 'user', parts: [{ type: 'text', text: 'Hi' }] }));
  void reload.promise.then(() => {
    page = open(page.messages);
    run(page.resumeStream());
  });
  await until(async () => {
    if (page.error) throw page.error;
    if (isBusy || page.status !== 'ready') return false;
    const asked = page.lastMessage!.parts.find(({ state }) => state === 'approval-requested');
    if (asked) await page.decide(asked.type === 'tool-refund', `I say so about ${asked.type}.`);
    return seen.finishReason === 'length';
  });
  return { ...seen, messages: comparable(page.messages) };
}

/** The ids of approvals are random. */
function comparable(messages) {
  const copy = JSON.parse(JSON.stringify(messages));
  for (const part of copy.flatMap(({ parts }) => parts)) if (isToolUIPart(part)) delete part.approval?.id;
  return copy;
}

const directly = (app) =>
  chat(async (request) =>
    app({ adapt: (settings) => settings, step: (_name, body) => body(), ...(await request.json()) }),
  );

async function withAgentHub(app, fault = '', at = -1) {
  const to = `type:${randomUUID()}`;
  const saved = [];
  const workers: Hub[] = [];
  let chunks = 0;
  function interrupt(context) {
    if (chunks++ !== at || fault === 'a reload') return undefined;
    if (fault === 'a failed attempt') return 'error';
    // Closing takes a moment, in which the steps would go on.
    context.abort(new HubError('cancelled', 'killed'));
    void workers[0].close({ graceMs: 0 });
    void startWorker();
    return 'cut';
  }
  const handler = uiStreamHandler(async (task, context) => {
    const { uiMessages: messages } = await readTurn(task);
    return watched(
      await app({ adapt: (settings) => durable(context, settings), step: context.step, messages }),
      () => interrupt(context),
    );
  });
  async function startWorker() {
    const worker = await connected();
    workers.push(worker);
    await worker.work(
      to,
      withOnFinish(hub, handler, (turn) => void saved.push(turn)),
    );
  }
  await startWorker();
  const seen = await chat(
    chatHandler(hub, { to, user: () => 'ann', parts: true }),
    fault === 'a reload' ? at : -1,
  );
  await Promise.all(workers.map((worker) => worker.close({ graceMs: 0 })));
  return { ...seen, workerChunks: chunks, saved };
}

describe.each(Object.entries(APPS))('%s', (_name, app) => {
  let direct;
  let undisturbed;

  beforeAll(async () => {
    [direct, undisturbed] = [await directly(app), await withAgentHub(app)];
    for (const part of direct.messages[1].parts) part.errorText &&= TOOL_FAILED;
  });

  function expectSame({ messages, browserCalls, saved }, where: string) {
    expect({ where, messages }).toEqual({ where, messages: direct.messages });
    expect(comparable([saved.at(-1).message])).toEqual(direct.messages.slice(1));
    expect({ where, saves: saved.length }).toEqual({ where, saves: undisturbed.saved.length });
    return browserCalls;
  }

  test('undisturbed', () => {
    expect(expectSame(undisturbed, 'undisturbed')).toEqual(direct.browserCalls);
  });

  test.each(['a reload', 'a killed worker', 'a failed attempt'])(
    'after %s',
    async (fault) => {
      const count = fault === 'a reload' ? undisturbed.chunks : undisturbed.workerChunks;
      for (let at = IS_FULL_FORM ? 0 : fault.length % 13; at < count; at += IS_FULL_FORM ? 1 : 13) {
        const browserCalls = expectSame(await withAgentHub(app, fault, at), `at chunk ${at}`);
        if (fault !== 'a reload') expect(browserCalls).toEqual(direct.browserCalls);
      }
    },
    600_000,
  );
});

/** Serves a mailbox, and returns its route. */
async function serve(handler, options = { parts: true }, workOptions = {}) {
  const to = `type:${randomUUID()}`;
  await hub.work(to, handler, workOptions);
  const route = chatHandler(hub, { to, user: () => 'ann', fields: { maxAttempts: 3 }, ...options });
  return Object.assign(route, { to, page: () => new Page((url, init) => route(new Request(url, init))) });
}

/** The text that the task's readers end with, its warnings, and all that it has ever emitted. */
async function stored(mailbox: string, id: string) {
  const stream = hub.events({ mailbox, id });
  const all = (await Array.fromAsync(stream)).flatMap((event) =>
    event.kind === 'output' ? event.content.text() : [],
  );
  const { replayWarnings } = await hub.getTask({ mailbox, id, includeHistory: true });
  return { text: stream.text, all: all.join(''), warnings: replayWarnings.map(({ message }) => message) };
}

/** A model whose first stream is cut within its text. */
function failingOnce(model) {
  let calls = 0;
  const cut = (part, out) => (part.delta === 'is ' ? out.error(new Error('reset')) : out.enqueue(part));
  async function doStream(call) {
    const { stream } = await model.doStream(call);
    return { stream: calls++ > 0 ? stream : stream.pipeThrough(new TransformStream({ transform: cut })) };
  }
  return { ...model, doStream };
}

const [TEXT, PARTS] = [{ output: 'text' }, { output: 'parts' }] as const;
const inputSchema = jsonSchema({ type: 'object' });
const support = () => ({
  model: scripted(
    [...say('Hm', 'reasoning'), ...say('The code is 47. '), ...use('look'), ...use('refund')],
    say('Sent 1.'),
  ),
  tools: { look: { inputSchema, execute: () => 'seen' }, refund: { inputSchema, execute: () => 'R' } },
  toolApproval: { refund: 'user-approval' },
  stopWhen: isStepCount(9),
  onError() {},
});
const transforms = () => [redact, smoothStream({ delayInMs: 5 })];
const STREAMS = {
  streamText: (adapt, settings, prompt) =>
    streamText(adapt({ ...settings, prompt, experimental_transform: transforms() })),
  'agent.stream': (adapt, settings, prompt) =>
    new ToolLoopAgent(adapt(settings)).stream({ prompt, experimental_transform: transforms() }),
};

describe('a handler that returns its text', () => {
  const CALLS = {
    ...STREAMS,
    generateText: (adapt, settings, prompt) => generateText(adapt({ ...settings, prompt })),
  };
  const essentials = ({ parts }) =>
    parts.map(({ type, text, state, input, output }) => ({ type, text, state, input, output }));

  test.each(Object.keys(CALLS))(
    'with %s gives the page all parts, after a cut stream and an approval',
    async (name) => {
      const call = CALLS[name];
      const direct = await directly(async ({ adapt, messages }) => {
        const prompt = await convertToModelMessages(messages);
        const result = await (STREAMS[name]?.(adapt, support(), prompt) ??
          streamText({ ...support(), prompt }));
        return result.toUIMessageStreamResponse({
          originalMessages: messages,
          generateMessageId: () => 'a1',
        });
      });
      const settings = { ...support(), model: failingOnce(support().model) };
      const route = await serve(async (_task, context) => {
        await generateText(durable(context, { model: scripted(say('RISK')), prompt: 'Screen.' }));
        return (await call((given) => durable(context, given, PARTS), settings, 'Hi')).text;
      });
      const { messages } = await chat(route);
      expect(essentials(messages[1])).toEqual(essentials(direct.messages[1]));
      const { text, all, warnings } = await stored(route.to, messages[1].id);
      const expected = name in STREAMS ? 'The code is **. Sent *.' : 'The code is 47. Sent 1.';
      expect([text, all.includes('RISK'), all.includes('47. '), warnings]).toEqual([
        expected,
        false,
        !(name in STREAMS),
        [],
      ]);
    },
  );

  test.each(Object.keys(STREAMS))(
    'with %s stores only the transformed text, in one part for each call',
    async (name) => {
      const settings = { ...support(), model: failingOnce(support().model) };
      const route = await serve(
        async (_task, context) =>
          (await STREAMS[name]((given) => durable(context, given, TEXT), settings, 'Hi')).text,
        {},
      );
      const page = route.page();
      await page.sendMessage({ text: 'Hi' });
      await page.decide(true);
      await until(() => page.turnState === 'succeeded');
      expect(page.answer).toEqual(['The code is **. ', 'tool-refund {"n":1} output-available', 'Sent *.']);
      expect(await stored(route.to, page.lastMessage!.id)).toMatchObject({
        all: expect.not.stringMatching(/[\d{]/),
        warnings: [],
      });
    },
  );

  test.each([
    [
      'copies each part',
      () => () => new TransformStream({ transform: (part, out) => out.enqueue(structuredClone(part)) }),
      'Hi ',
    ],
    [
      'gives another text in each run',
      (attempt) => () =>
        new TransformStream({
          transform: (part, out) =>
            out.enqueue(
              part.type === 'text-delta' ? { ...part, text: 'x'.repeat(attempt).padEnd(3 * attempt) } : part,
            ),
        }),
      'x  ',
    ],
  ])('keeps its text before a question with a transform that %s', async (_, transformFor, expected) => {
    const to = `type:${randomUUID()}`;
    let runs = 0;
    await hub.work(to, async (_task, context) => {
      await streamText(
        durable(
          context,
          {
            model: scripted(say('Hi ')),
            prompt: 'Hi',
            experimental_transform: transformFor(++runs),
          },
          TEXT,
        ),
      ).text;
      await context.ask('Go on?', YES_OR_NO);
    });
    const stream = hub.stream({ to });
    for await (const { kind, number } of stream)
      if (kind === 'question') await hub.answer(stream, true, { question: number });
    expect([stream.text, runs]).toEqual([expected, 2]);
  });

  test.each([{}, TEXT])('fails with advice if its only answer is a call that %j hides', async (options) => {
    const settings = { model: scripted(use('locate')), prompt: 'Hi', tools: { locate: { inputSchema } } };
    const route = await serve((_task, context) => streamText(durable(context, settings, options)).text, {
      errorText: ({ error }) => error,
    });
    const page = route.page();
    await page.sendMessage({ text: 'Hi' });
    expect(page.error?.message).toContain("output: 'parts'");
  });

  test('loses and repeats no text if a question suspends the task before a transform has ended', async () => {
    const text = 'word '.repeat(30);
    const to = `type:${randomUUID()}`;
    await hub.work(to, async (_task, context) => {
      const settings = {
        model: scripted(say(text)),
        prompt: 'Hi',
        experimental_transform: smoothStream({ delayInMs: 25 }),
      };
      return (
        await Promise.all([
          streamText(durable(context, settings, TEXT)).text,
          context.ask('Go on?', YES_OR_NO),
        ])
      )[0];
    });
    const stream = hub.stream({ to });
    let atQuestion = '';
    for await (const event of stream) {
      if (event.kind !== 'question') continue;
      atQuestion ||= stream.text;
      await hub.answer(stream, true, { question: event.number });
    }
    expect([atQuestion.length < text.length, stream.text]).toEqual([true, text]);
  });
});

describe.each([false, true])('an agent without output, on a route with parts: %s', (parts) => {
  test('leaves the page to the result', async () => {
    const saved = [];
    async function handler(_task, context) {
      await generateText(durable(context, { model: scripted(say('RISK')), prompt: 'Screen.' }));
      const text = await streamText(durable(context, { ...support(), prompt: 'Hi' })).text;
      return text.replace(/\d/g, '*');
    }
    const save = ({ message }) => void saved.push(message.parts.at(-1).text);
    const route = await serve(parts ? withOnFinish(hub, handler, save) : handler, { parts });
    const page = route.page();
    await page.sendMessage({ text: 'Hi' });
    expect(page.answer).toEqual(['tool-refund {"n":1} approval-requested']);
    await page.decide(true);
    await until(() => page.answer.length > 1 && page.status === 'ready');
    const answer = ['tool-refund {"n":1} output-available', 'Sent *.'];
    expect([page.answer, saved]).toEqual([answer, parts ? ['Sent *.'] : []]);
    expect(await stored(route.to, page.lastMessage!.id)).toMatchObject({ all: '', warnings: [] });
    const reloaded = route.page();
    await reloaded.resumeStream();
    expect(reloaded.answer).toEqual(answer);
  });

  test.each(['a failed attempt', 'a sleep'])('takes back the text that it had before %s', async (cause) => {
    const model = scripted([...say('Let me look. '), ...use('look')], say('Done'));
    const doGenerate = jest.spyOn(model, 'doGenerate');
    let runs = 0;
    async function execute() {
      if (cause === 'a sleep') await toolStep().context.sleep(1200);
      else if (runs === 1) throw new RetryLater(1);
    }
    const settings = {
      model,
      prompt: 'Hi',
      tools: { look: { inputSchema, execute } },
      stopWhen: isStepCount(9),
    };
    const route = await serve(
      async (_task, context) =>
        (await generateText(durable(context, settings, ++runs === 1 ? TEXT : {}))).text,
      { parts },
    );
    const page = route.page();
    await page.sendMessage({ text: 'Hi' });
    expect([page.answer, doGenerate.mock.calls.length, runs]).toEqual([
      ['Done'],
      1,
      cause === 'a sleep' ? 3 : 2,
    ]);
    expect(await stored(route.to, page.lastMessage!.id)).toEqual({
      text: '',
      all: 'Let me look. ',
      warnings: [],
    });
  });

  test('keeps what its middleware has emitted', async () => {
    const route = await serve(
      async (task, context) => {
        const wrapGenerate = async ({ doGenerate }) => (await context.emit('Mine.'), doGenerate());
        const model = wrapLanguageModel({ model: scripted(say('RISK')), middleware: { wrapGenerate } });
        await generateText(durable(context, { model, prompt: 'Hi' }));
        if (context.attempt === 1) throw new Error('once');
      },
      { parts },
    );
    const page = route.page();
    await page.sendMessage({ text: 'Hi' });
    expect(page.answer).toEqual(['Mine.']);
  });
});

describe("a tool's exception", () => {
  const settings = () => ({
    model: scripted([...use('broken'), ...use('unknown')], say('Sorry')),
    prompt: 'Hi',
    tools: { broken: { inputSchema, execute: () => Promise.reject(new Error('https://shop/?key=secret')) } },
    stopWhen: isStepCount(9),
  });
  const uiStream = (options) =>
    uiStreamHandler((_task, context) => streamText(durable(context, settings())).toUIMessageStream(options));

  test.each([
    [
      'generateText',
      async (_task, context) => (await generateText(durable(context, settings(), PARTS))).text,
      TOOL_FAILED,
    ],
    ['streamText', (_task, context) => streamText(durable(context, settings(), PARTS)).text, TOOL_FAILED],
    ['uiStreamHandler', uiStream({}), TOOL_FAILED],
    ["the stream's own onError", uiStream({ onError: () => 'No luck.' }), 'No luck.'],
  ])('is replaced with %s', async (_, handler, errorText) => {
    const route = await serve(handler);
    const page = route.page();
    await page.sendMessage({ text: 'Hi' });
    const { id, parts } = page.lastMessage!;
    expect(parts.filter(isToolUIPart).map((part) => part.errorText)).toEqual([errorText, errorText]);
    expect((await stored(route.to, id)).all).not.toMatch(/secret|Available tools/);
  });
});

describe('uiStreamHandler', () => {
  const writing = (execute) =>
    uiStreamHandler((_task, context) =>
      createUIMessageStream({ execute: ({ writer }) => execute(writer, context) }),
    );

  test('keeps what a tool writes before and after a wait once, and repeats a model call that has failed', async () => {
    const model = failingOnce(scripted([...say('It is so. '), ...use('wait')], say('Done')));
    const route = await serve(
      writing((writer, context) => {
        async function execute() {
          writer.write({ type: 'data-log', data: 'before' });
          await toolStep().context.sleep(1200);
          writer.write({ type: 'data-log', data: 'after' });
        }
        const settings = {
          model,
          prompt: 'Hi',
          tools: { wait: { inputSchema, execute } },
          stopWhen: isStepCount(9),
          onError() {},
        };
        writer.merge(streamText(durable(context, settings)).toUIMessageStream());
      }),
    );
    const { messages } = await chat(route);
    expect(messages[1].parts.map((part) => part.text ?? part.data ?? part.state ?? '|').join()).toBe(
      '|,It is so. ,output-available,before,after,|,Done',
    );
  });

  test.each([
    ['a response with an error status', () => new Response('Over quota.', { status: 429 }), 'Over quota.', 1],
    ['a text response', () => new Response('Hello'), 'The assistant could not answer.', 1],
    [
      'the final error of a step, which the stream has masked',
      (context) =>
        createUIMessageStream({
          execute: () => context.step('load', () => Promise.reject(new PermanentError('secret'))),
          onError: () => 'Sorry.',
        }),
      'Sorry.',
      1,
    ],
    [
      'any other error',
      () => createUIMessageStream({ execute: () => Promise.reject(new Error('secret')) }),
      'An error occurred.',
      3,
    ],
  ])('fails the turn after %s', async (_, respond, errorText, attempts) => {
    let runs = 0;
    const page = (await serve(uiStreamHandler((_task, context) => (runs++, respond(context))))).page();
    await page.sendMessage({ text: 'Hi' });
    expect([page.error?.message, runs]).toEqual([errorText, attempts]);
  });

  test('shows once what the handler writes while an unrelated step runs', async () => {
    const route = await serve(
      writing(async (writer, { step, attempt }) => {
        const titled = step('title', () => pause(100));
        await pause(30);
        writer.write({ type: 'data-note', data: 'Welcome' });
        await titled;
        if (attempt === 1) throw new Error('lost');
      }),
    );
    const page = route.page();
    await page.sendMessage({ text: 'Hi' });
    expect(page.lastMessage!.parts).toEqual([{ type: 'data-note', data: 'Welcome' }]);
  });

  test('tells a hidden stream from the shown one, also behind a slow transform', async () => {
    const slow = () =>
      new TransformStream({ transform: (chunk, out) => pause(3).then(() => out.enqueue(chunk)) });
    const experimental_transform = smoothStream({ delayInMs: 2 });
    const route = await serve(
      uiStreamHandler((_task, context) => {
        const hidden = {
          model: scripted(say('title '.repeat(20))),
          prompt: 'Title?',
          experimental_transform,
        };
        void streamText(durable(context, hidden, { key: 'title' })).consumeStream();
        return streamText(durable(context, { ...support(), prompt: 'Hi' }))
          .toUIMessageStream()
          .pipeThrough(slow());
      }),
    );
    const { messages } = await chat(route);
    expect(messages[1].parts.map((part) => part.text ?? part.state ?? '|').join()).toBe(
      '|,Hm,The code is 47. ,output-available,output-available,|,Sent 1.',
    );
  });

  test('succeeds if the app hides an error, and a fallback answers', async () => {
    const down = {
      ...scripted(),
      doStream: () => Promise.reject(Object.assign(new Error('down'), { statusCode: 503 })),
    };
    let runs = 0;
    const route = await serve(
      writing(async (writer, context) => {
        runs++;
        const ask = (model) =>
          streamText(
            durable(context, { model, prompt: 'Hi', maxRetries: 0, onError() {} }),
          ).toUIMessageStream();
        const reader = ask(down).getReader();
        while ((await reader.read()).value?.type !== 'error');
        writer.merge(ask(scripted(say('Backup'))));
      }),
    );
    expect([(await chat(route)).messages[1].parts.at(-1).text, runs]).toEqual(['Backup', 1]);
  });

  test("ends with the partial answer at the app's timeout", async () => {
    const saved = [];
    let calls = 0;
    const doStream = () =>
      Promise.resolve({
        stream: new ReadableStream({
          start: (out) => (
            calls++,
            say('Half done')
              .slice(0, 2)
              .forEach((part) => out.enqueue(part))
          ),
        }),
      });
    const handler = uiStreamHandler((_task, context) =>
      streamText(
        durable(context, { model: { ...scripted(), doStream }, prompt: 'Hi', timeout: 500 }),
      ).toUIMessageStream(),
    );
    const page = (await serve(withOnFinish(hub, handler, (turn) => void saved.push(turn)))).page();
    await page.sendMessage({ text: 'Hi' });
    expect([page.error, calls]).toEqual([undefined, 1]);
    expect(saved).toMatchObject([{ state: 'stopped', message: { parts: [{}, { text: 'Half ' }] } }]);
  });
});

describe('withOnFinish', () => {
  test.each([
    ['succeeded', () => 'The result'],
    ['failed', () => Promise.reject(new PermanentError('no'))],
    [
      'stopped',
      (route) => route(new Request('http://app.test/chat-1/stream', { method: 'DELETE' })).then(() => {}),
    ],
  ])('gets a turn that has %s once, without a browser', async (state, end) => {
    const saved = [];
    const handler = async (_task, context) => {
      await context.step('model', () => context.emit('Half'));
      return end(route);
    };
    const route = await serve(
      withOnFinish(hub, handler, (turn) => void saved.push(turn)),
      undefined,
      { input: z.object({ user: z.string() }) },
    );
    const body = JSON.stringify({
      id: 'chat-1',
      message: { id: 'm', role: 'user', parts: [{ type: 'text', text: 'Hi' }] },
    });
    const response = await route(
      new Request('http://app.test/', {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body,
      }),
    );
    await response.body.cancel();
    const states = ['queued', 'running'];
    await until(
      async () =>
        saved.length > 0 &&
        (await Array.fromAsync(hub.listTasks({ mailbox: route.to, states }))).length === 0,
    );
    expect(saved).toMatchObject([
      { user: 'ann', chatId: 'chat-1', state, message: { parts: [{ text: 'Half', state: 'done' }] } },
    ]);
  });

  test("is tried again after an error, without the handler's steps, and gets the result as text", async () => {
    const texts = [];
    let effects = 0;
    const onFinish = ({ message }) =>
      texts.push(message.parts[0].text) > 1 || Promise.reject(new Error('busy'));
    const page = (
      await serve(withOnFinish(hub, (_task, { step }) => step('pay', () => `Paid ${++effects}`), onFinish))
    ).page();
    await page.sendMessage({ text: 'Hi' });
    expect([page.answer, texts]).toEqual([['Paid 1'], ['Paid 1', 'Paid 1']]);
  });

  test('gets an interrupted answer before the next turn starts, also on a worker with one slot and a fast clock', async () => {
    const order = [];
    async function handler(task, { emit, ask }) {
      const { text } = await readTurn(task);
      order.push(text);
      await emit(`Re ${text}`);
      if (text === 'A') await ask({ type: 'tool-approval', tool: 'refund', toolCallId: 'c' }, YES_OR_NO);
    }
    const onFinish = ({ message }) => pause(100).then(() => order.push(message.parts[0].text));
    function withFastClock(task, context) {
      using _clock = jest.spyOn(Date, 'now').mockReturnValue(Date.now() + 120_000);
      return withOnFinish(hub, handler, onFinish)(task, context);
    }
    const page = (await serve(withFastClock, undefined, { concurrency: 1 })).page();
    for (const text of ['A', 'B']) await page.sendMessage({ text });
    expect(order).toEqual(['A', 'Re A', 'B', 'Re B']);
  });

  test('may wait, although each run reads the answer in a new step', async () => {
    let job;
    const texts = [];
    const onFinish = ({ message }) => job.sleep(1).then(() => texts.push(message.parts[0].text));
    const handler = withOnFinish(hub, (_task, context) => (job = context).emit('Hello'), onFinish);
    await (await serve(handler)).page().sendMessage({ text: 'Hi' });
    expect(texts).toEqual(['Hello']);
  });

  test('gets the answer of the last attempt', async () => {
    const texts = [];
    const onFinish = ({ message }) =>
      texts.push(message.parts[0].text) > 1 || Promise.reject(new Error('busy'));
    const page = (
      await serve(
        withOnFinish(hub, (_task, { emit, attempt }) => emit(`Try ${attempt}`), onFinish),
        undefined,
        { steps: { retry: false } },
      )
    ).page();
    await page.sendMessage({ text: 'Hi' });
    expect([page.answer, texts]).toEqual([['Try 2'], ['Try 1', 'Try 2']]);
  });
});

test.each([
  ['withOnFinish', () => randomUUID()],
  ['onFinish', (task) => task.id],
])("after a postponement, %s gets the id of the page's message", async (callback, idOf) => {
  const model = scripted([...say('Well. '), ...use('look')], say('Done'));
  const { doStream } = model;
  let calls = 0;
  model.doStream = (options) =>
    ++calls === 2
      ? Promise.reject(Object.assign(new Error('overloaded'), { status: 529 }))
      : doStream(options);
  const tools = { look: { inputSchema, execute: () => 'seen' } };
  const settings = { model, tools, prompt: 'Hi', stopWhen: isStepCount(2), onError() {} };
  const ids = {};
  const handler = uiStreamHandler((task, context) =>
    streamText(durable(context, settings)).toUIMessageStream({
      generateMessageId: () => idOf(task),
      onFinish: ({ responseMessage }) => void (ids.onFinish = responseMessage.id),
    }),
  );
  const page = (
    await serve(withOnFinish(hub, handler, ({ message }) => (ids.withOnFinish = message.id)))
  ).page();
  await page.sendMessage({ text: 'Hi' });
  expect([calls, ids[callback]]).toEqual([3, page.messages[1].id]);
});

describe.each(['streamText', 'an agent', 'uiStreamHandler'])('the long output of %s', (form) => {
  test('is stored again neither at each postponement, nor after a question', async () => {
    const to = `type:${randomUUID()}`;
    const text = 'word '.repeat(150);
    const model = scripted(
      [...say(text), ...use('look')],
      [...say('Well. '), ...use('look', 'again')],
      use('confirm'),
      say('Done'),
    );
    const { doStream } = model;
    let calls = 0;
    model.doStream = (options) =>
      [3, 4].includes(++calls)
        ? Promise.reject(Object.assign(new Error('overloaded'), { status: 529 }))
        : doStream(options);
    const tools = {
      look: { inputSchema, execute: () => 'seen' },
      confirm: { inputSchema, execute: async () => void (await toolStep().context.ask('Go on?', YES_OR_NO)) },
    };
    const settings = (context) =>
      durable(context, { model, tools, stopWhen: isStepCount(9), onError() {} }, PARTS);
    const streamed = (context) => streamText({ ...settings(context), prompt: 'Hi' });
    const handlers = {
      streamText: (_task, context) => streamed(context).text,
      'an agent': async (_task, context) =>
        (await new ToolLoopAgent(settings(context)).stream({ prompt: 'Hi' })).text,
      uiStreamHandler: uiStreamHandler((_task, context) =>
        createUIMessageStream({
          execute: ({ writer }) => writer.merge(streamed(context).toUIMessageStream()),
        }),
      ),
    };
    await hub.work(to, handlers[form]);
    const stream = hub.stream({ to });
    let attempts = 0;
    for await (const { kind } of stream) {
      if (kind === 'attempt') attempts++;
      if (kind === 'question') await hub.answer(stream, true);
    }
    // The output of `uiStreamHandler` has the error, which readers must discard when the outage is over.
    expect([stream.text, calls, attempts]).toEqual([
      `${text}Well. Done`,
      6,
      form === 'uiStreamHandler' ? 2 : 1,
    ]);
  });
});
