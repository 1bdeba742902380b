/** Tools that run while the model goes on. ai-sdk-versions.test.ts runs this suite with a version of `ai` that has them. */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { anthropic } from '@ai-sdk/anthropic';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { generateText, isLoopFinished, isStepCount, streamText, ToolLoopAgent } from 'ai';
import { z } from 'zod';
import { durable, toolStep } from '../../src/client/ai-sdk/index.ts';
import type { Hub } from '../../src/client/index.ts';
import { connect, PermanentError, RetryLater } from '../../src/client/index.ts';
import type { Harness } from '../../src/client/testing/index.ts';
import { startHarness } from '../../src/client/testing/index.ts';
import { RELEASES } from '../release/versions.ts';
import { prompt, toolOf } from '../support/frameworks/ai-sdk/helpers.ts';
import type { Reply, Script } from '../support/frameworks/ai-sdk/provider.ts';
import { MockProvider } from '../support/frameworks/ai-sdk/provider.ts';
import { until } from '../support/inbox.ts';

// The mock's client warns that it can't send the wait tool.
globalThis.AI_SDK_LOG_WARNINGS = false;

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

const ASYNC = { providerOptions: { anthropic: { async: true } } };
const PROTOCOL = Symbol.for('vercel.ai.tool.asyncToolExecution');

const use = (tool: string, id: string, input = {}): Reply => ({ calls: [[tool, input, id]] });
const WAIT = { timeout_seconds: 0.01 };

/** The model starts the tests, lists, waits in vain, and ends its turn. Then it reports what it has read. */
const SCRIPT: Script = ({ turn, results }) =>
  [use('tests', 'a'), use('list', 'b'), use('wait', 'c', WAIT), 'Waiting.'][turn] ?? results.join(' | ');
const REPORT = 'tests (a) is still running. | api | No news. The wait ended after 0 seconds. | passed';

const hasReached = (turn: number): boolean =>
  provider.requests.some((one) => one.split('"role":"assistant"').length > turn);

/** Ends only after the model has got so many responses, so it never ends if it runs inline. */
async function passAt(turn: number, signal?: AbortSignal): Promise<string> {
  await until(() => signal?.aborted === true || hasReached(turn));
  signal?.throwIfAborted();
  return 'passed';
}

/** Ends after the response "Waiting.". */
async function passWhileWaiting(_input: unknown, { abortSignal }): Promise<string> {
  await passAt(3, abortSignal);
  return sleep(300, 'passed', { signal: abortSignal });
}

const settingsOf = ({ tools = {}, ...settings }: Record<string, unknown> = {}) => ({
  model: provider.model(),
  prompt,
  stopWhen: isStepCount(9),
  maxRetries: 0,
  onError() {},
  tools: {
    tests: toolOf(passWhileWaiting, ASYNC),
    list: toolOf(() => 'api'),
    wait: anthropic.tools.wait_20261101(),
    ...(tools as object),
  },
  ...settings,
});

const RUNNERS = {
  generateText: (settings) => generateText(settings),
  streamText: (settings) => Promise.resolve(streamText(settings)),
  agent: (settings) => new ToolLoopAgent(settings).generate({ prompt }),
  'agent.stream': (settings) => new ToolLoopAgent(settings).stream({ prompt }),
};

/** The last text, and the ids of the results in each turn. */
async function summaryOf(running): Promise<string> {
  const result = await running;
  const results = (await result.steps).map((step) => step.toolResults.map((one) => one.toolCallId).join('+'));
  return `${await result.text} ${JSON.stringify(results)}`;
}

/** Runs a task whose first complete run fails at its end, so that the second one comes from the journal. */
async function replayed(script: Script, program: (adapt, context) => Promise<string>) {
  provider.reset(script);
  const to = `type:${randomUUID()}`;
  const results: string[] = [];
  await hub.work(to, async (_task, context) => {
    const adapt = (settings) => durable(context, settingsOf(settings), { output: 'text' });
    if (results.push(await program(adapt, context)) === 1) throw new Error('crash');
  });
  const stream = hub.stream({ to, maxAttempts: 2, backoffMs: 1 });
  let error: string | undefined;
  for await (const event of stream) {
    if (event.kind === 'question') await hub.answer(stream, true);
    if ('result' in event) error = event.result?.error;
  }
  const task = await hub.getTask({ mailbox: to, id: stream.id, includeHistory: true });
  return { results, error, warnings: task.replayWarnings.map(({ message }) => message) };
}

const twice = (result: string) => ({ results: [result, result], warnings: [], error: '' });

describe.each(Object.entries(RUNNERS))('%s', (name, runner) => {
  const summary = `${REPORT} ["","b","c","a",""]`;

  test('gives the model the same conversation without the adapter, with it, and after each crash', async () => {
    provider.reset(SCRIPT);
    expect(await summaryOf(runner(settingsOf()))).toBe(summary);
    const { requests } = provider;
    const stopWhen = { generateText: isStepCount(9), streamText: isLoopFinished() }[name];
    const workers = (one: Hub) =>
      one.work('type:agent', (_task, context) =>
        summaryOf(runner(durable(context, settingsOf({ stopWhen }), { output: 'text' }))),
      );
    for (let crashAfter = 0, steps = 1; crashAfter <= steps; crashAfter++) {
      provider.reset(SCRIPT);
      const run = await harness.run(workers, { to: 'type:agent' }, { crashAfter: crashAfter || undefined });
      steps = run.steps.length;
      expect([crashAfter, run.result.text(), run.output]).toEqual([crashAfter, summary, `Waiting.${REPORT}`]);
      expect([...new Set(provider.requests)]).toEqual(requests);
    }
  });

  test('a result keeps its turn although callbacks take time in only one run', async () => {
    const program = (slowIn: number) => (adapt, context) => {
      const delay = () => (context.attempt === slowIn ? sleep(100) : undefined);
      const tests = toolOf(() => passAt(1), ASYNC);
      const list = toolOf(() => sleep(400, 'api'));
      return summaryOf(
        runner(adapt({ tools: { tests, list }, onToolExecutionEnd: delay, onStepEnd: delay })),
      );
    };
    for (const slowIn of [1, 2]) {
      const script: Script = ({ turn }) =>
        [use('tests', 'a'), use('list', 'b'), use('list', 'c')][turn] ?? 'Done.';
      const seen = await replayed(script, program(slowIn));
      expect(seen).toMatchObject(twice(seen.results[0]!));
      expect(provider.requests).toHaveLength(4);
    }
  });

  test('an outage of the model repeats the tool that it has cut off, with the same key', async () => {
    const keys: string[] = [];
    const tests = toolOf((input, options) => {
      keys.push(toolStep().idempotencyKey);
      return passWhileWaiting(input, options);
    }, ASYNC);
    const script: Script = (request) =>
      request.turn === 2 && request.repeats < 2 ? { status: 503 } : SCRIPT(request);
    const seen = await replayed(script, (adapt) =>
      summaryOf(runner(adapt({ tools: { tests } }))).finally(() => sleep(50)),
    );
    expect(seen).toMatchObject(twice(summary));
    expect(keys).toEqual([keys[0], keys[0], keys[0]]);
  });

  test('a result that arrives during an approval keeps its turn', async () => {
    const script: Script = ({ turn }) => [use('tests', 'a'), use('list', 'b')][turn] ?? 'Done.';
    const tests = toolOf(() => passAt(1).then((text) => sleep(300, text)), ASYNC);
    const seen = await replayed(script, (adapt) =>
      summaryOf(runner(adapt({ tools: { tests }, toolApproval: { list: 'user-approval' } }))),
    );
    expect(seen).toMatchObject(twice(seen.results[0]!));
    expect(seen.results[0]).toMatch(/^Done\. \["","(a\+b|b\+a)",""\]$/);
  });
});

const generate = (settings) => (adapt) => summaryOf(generateText(adapt(settings)));

test('the model reads the recorded time of a wait', async () => {
  const script: Script = ({ turn, results }) =>
    [use('tests', 'a'), use('wait', 'b', { timeout_seconds: 1.1 }), 'Waiting.'][turn] ?? results[1]!;
  const tests = toolOf(() => passAt(2).then((text) => sleep(300, text)), ASYNC);
  const seen = await replayed(script, async (adapt) => {
    const { responseMessages } = await generateText(adapt({ tools: { tests } }));
    return /ended after [1-9]/.test(JSON.stringify(responseMessages[3])) ? 'recorded' : 'lost';
  });
  expect(seen).toMatchObject(twice('recorded'));
});

test('calls that wait for `toolCallConcurrency` keep their keys and their order', async () => {
  const calls = ['a', 'b'].map((id): [string, object, string] => ['tests', { id }, id]);
  const script: Script = ({ turn }) => [{ calls }, use('list', 'c'), use('list', 'd')][turn] ?? 'Done.';
  const started: string[] = [];
  const tests = toolOf(({ id }) => (started.push(id), passAt(1).then((text) => sleep(100, text))), ASYNC);
  const seen = await replayed(script, generate({ tools: { tests }, toolCallConcurrency: 1 }));
  expect(seen).toMatchObject(twice(seen.results[0]!));
  expect(started).toEqual(['a', 'b']);
});

test('the limit of turns collects the results', async () => {
  const tests = toolOf(() => passAt(2).then((text) => sleep(300, text)), ASYNC);
  const seen = await replayed(SCRIPT, generate({ tools: { tests }, stopWhen: isStepCount(3) }));
  expect(seen).toMatchObject(twice(' ["","b","c+a"]'));
});

test('a tool may ask, and may postpone the task', async () => {
  let calls = 0;
  const tests = toolOf(async () => {
    await passAt(3);
    if (++calls === 1) throw new RetryLater(1);
    return (await toolStep().context.ask('Go on?', { answer: z.boolean() })) ? 'passed' : 'stopped';
  }, ASYNC);
  const seen = await replayed(SCRIPT, generate({ tools: { tests } }));
  expect(seen).toMatchObject(twice(`${REPORT} ["","b","c","a",""]`));
});

test('a permanent error of a tool ends the task', async () => {
  const tests = toolOf(() => passAt(2).then(() => Promise.reject(new PermanentError('no tests'))), ASYNC);
  const seen = await replayed(SCRIPT, generate({ tools: { tests } }));
  expect(seen).toMatchObject({ results: [], error: expect.stringContaining('no tests') });
});

test('a journal in which the tool has run inline continues', async () => {
  const script: Script = ({ turn, results }) => [use('tests', 'a')][turn] ?? results.join();
  const seen = await replayed(script, (adapt, { attempt }) => {
    const tests = toolOf(() => 'passed', attempt === 1 ? {} : ASYNC);
    return generate({ tools: { tests } })(adapt);
  });
  expect(seen).toMatchObject(twice('passed ["a",""]'));
  expect(provider.requests).toHaveLength(2);
});

test('concurrent runs may share their settings', async () => {
  const script: Script = ({ turn, prompt: name, results }) =>
    [use('tests', `a${name}`), use('wait', `b${name}`, WAIT), 'Waiting.'][turn] ?? results.at(-1)!;
  const tests = toolOf(() => passAt(2).then((text) => sleep(300, text)), ASYNC);
  const seen = await replayed(script, async (adapt) => {
    const settings = adapt({ tools: { tests } });
    const runs = ['1', '2'].map((name) => summaryOf(generateText({ ...settings, prompt: name })));
    return (await Promise.all(runs)).join();
  });
  expect(seen).toMatchObject(twice(seen.results[0]!));
});

test.each(Object.entries(RUNNERS))('the parts of %s have the result once', async (_name, runner) => {
  provider.reset(SCRIPT);
  const to = `type:${randomUUID()}`;
  const toolApproval = { list: 'user-approval' };
  const tests = toolOf(() => passAt(1).then((text) => sleep(300, text)), ASYNC);
  await hub.work(to, async (_task, context) => {
    const settings = durable(context, settingsOf({ tools: { tests }, toolApproval }), { output: 'parts' });
    await summaryOf(runner(settings));
    await context.ask('OK?', { answer: z.boolean() });
  });
  const stream = hub.stream({ to });
  const outputs: unknown[] = [];
  for await (const event of stream) {
    if (event.kind === 'question') await hub.answer(stream, true, { question: event.number });
    const chunk = event.kind === 'output' && event.content.kind === 'json' ? event.content.json() : undefined;
    if (chunk?.type === 'tool-output-available' && chunk.toolCallId === 'a') outputs.push(chunk.output);
  }
  expect(outputs).toEqual(['passed']);
});

/** The first worker stops when it calls the model for this turn. Each further one has the task until it ends or fails. */
async function handedOver(order: readonly ('0.8.0' | 'new')[], turn: number): Promise<string[]> {
  const release = RELEASES.find(({ version }) => version === '0.8.0')!;
  const load = (file: string) => import(release.path(`src/client/${file}`));
  const sdks = {
    '0.8.0': { ...(await load('index.ts')), ...(await load('ai-sdk/index.ts')) },
    new: { connect, durable },
  };
  const to = `type:${randomUUID()}`;
  const ends: string[] = [];
  let isFirst = true;
  provider.reset((request) => (isFirst && request.turn === turn ? { fault: 'stall' } : SCRIPT(request)));
  await hub.publish({ to, backoffMs: 1, maxAttempts: 100 });
  for (const [at, name] of order.entries()) {
    const tests = toolOf(name === 'new' ? passWhileWaiting : () => 'passed', ASYNC);
    const own = await sdks[name].connect({ address: harness.address, env: {}, logger: false });
    await own.work(to, async (_task, context) => {
      const running = generateText(sdks[name].durable(context, settingsOf({ tools: { tests } })));
      if (at > 0)
        ends[at - 1] = await running.then(
          ({ text }) => text,
          (error: Error) => error.name,
        );
      await running;
    });
    await until(() => (isFirst ? hasReached(turn) : ends.length === at));
    await own.close({ graceMs: 0 });
    isFirst = false;
  }
  return ends;
}

test('a journal of release 0.8.0 continues with its inline call', async () => {
  expect(await handedOver(['0.8.0', 'new'], 3)).toEqual(['Waiting.']);
  expect(provider.requests.at(-1)).toBe(provider.requests.at(-2));
});

test('a worker of release 0.8.0 continues a background call inline', async () => {
  expect(await handedOver(['new', '0.8.0'], 2)).toEqual(['Waiting.']);
  expect(provider.requests.at(-1)).toContain('passed');
});

test('a worker of release 0.8.0 does not take an interim response for the answer', async () => {
  expect(await handedOver(['new', '0.8.0', 'new'], 4)).toEqual(['TypeError', REPORT]);
});

test('a background call that the adapter has not seen begin fails the task', async () => {
  const original = anthropic.tools.wait_20261101();
  // As if the AI SDK had renamed the symbol: it finds the protocol under a name that the adapter does not replace.
  const seen = await replayed(SCRIPT, (adapt) => {
    const settings = adapt({});
    settings.tools.wait[PROTOCOL] = original[PROTOCOL];
    return summaryOf(generateText(settings));
  });
  expect(seen).toMatchObject({
    results: [],
    error: expect.stringContaining('"tests" runs in the background'),
  });
  expect(provider.requests).toHaveLength(1);
});
