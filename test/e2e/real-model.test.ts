/** The support agent on each framework, and `make chat`, with a small language model that Ollama serves. */
import { join, resolve } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { connect } from '../../src/client/index.ts';
import { Sandbox } from '../release/sandbox.ts';
import { signIn } from '../console/support/page.ts';
import { brokers } from '../support/brokers/broker.ts';
import { CliProcess } from '../support/brokers/serve.ts';
import { sharedBrowser, startSite } from '../support/browser/browser.ts';
import { NO_TELEMETRY, pythonOf } from '../support/frameworks/environments.ts';
import { SupportServices } from '../support/frameworks/support-services.ts';
import { until } from '../support/inbox.ts';
import { freePort } from '../support/network/ports.ts';

const OLLAMA = [resolve('.tools/ollama/bin/ollama')];
const MODEL = 'small';
const REQUEST = 'Refund 40 euros for order A1.';
const ANSWER = 'The money is on its way.';

const { start } = brokers();
const browser = sharedBrowser();
const sandbox = new Sandbox();
const origin = `http://127.0.0.1:${await freePort()}`;
let server: CliProcess;

beforeAll(async () => {
  const env = { HOME: sandbox.dir, OLLAMA_HOST: origin, OLLAMA_NO_CLOUD: '1' };
  server = new CliProcess(['serve'], env, OLLAMA);
  await until(() => server.stderr.includes('Listening on') || !server.running);
  const creation = new CliProcess(['create', MODEL, '--file=test/support/frameworks/Modelfile'], env, OLLAMA);
  const { code, stderr } = await creation.ended;
  if (code !== 0) throw new Error(`Ollama can't import the model: ${stderr}\n${server.stderr}`);
});

afterAll(async () => {
  await server.end('SIGTERM');
  await sandbox[Symbol.asyncDispose]();
});

const modelCalls = () => server.stdout.split('/v1/chat/completions').length - 1;
const pythonApp = (environment: string) => [pythonOf(environment), '-m', 'agenthub', 'run'];

test.each([
  ['with_pydantic_ai.py', pythonApp('pydantic-ai')],
  ['with_openai_agents.py', pythonApp('openai-agents')],
  ['with_langchain.py', pythonApp('langchain')],
  ['with_langgraph.py', pythonApp('langchain')],
  ['with-ai-sdk.ts', [process.execPath]],
])('%s refunds once after an approval, and repeats no model call', async (file, command) => {
  await using open = new AsyncDisposableStack();
  const broker = await start({ auth: { localGroups: 'clerks' } });
  const address = `127.0.0.1:${broker.embedded.grpcPort}`;
  const shop = new SupportServices();
  const site = open.adopt(await startSite(shop.listener), (each) => each.close());
  const hub = open.adopt(await connect({ address, env: {}, logger: false }), (each) => each.close());
  const env = {
    ...NO_TELEMETRY,
    AGENTHUB_BROKER_ADDR: address,
    OPENAI_BASE_URL: `${origin}/v1`,
    OPENAI_API_KEY: 'unused',
    LLM_MODEL: MODEL,
    SHOP_URL: site.origin,
    CHECKPOINTS: join(broker.dir, 'checkpoints.sqlite'),
  };
  const worker = new CliProcess([join('examples/support', file)], env, command);
  open.defer(async () => void (await worker.end('SIGKILL')));

  const callsBefore = modelCalls();
  const stream = hub.stream({ to: 'type:support', payload: REQUEST, serialKey: 'ann', maxAttempts: 1 });
  const questions: unknown[] = [];
  async function converse() {
    for await (const event of stream) {
      if (event.kind === 'end') return event.result.error || event.result.text();
      if (event.kind !== 'question') continue;
      questions.push(event.content.json());
      await hub.answer(stream, true, { question: event.number });
    }
    throw new Error('the stream has no end');
  }

  expect(await Promise.race([converse(), worker.ended])).toBe(ANSWER);
  expect(stream.text).toBe(ANSWER);
  const refund = { order_id: 'A1', euros: 40 };
  expect(questions).toMatchObject([{ tool: 'refund', arguments: refund }]);
  expect(shop.refunds).toMatchObject([refund]);
  expect((await hub.taskTree(stream)).tasks[0].totalCost).toBeGreaterThan(100);
  await until(() => modelCalls() >= callsBefore + 2);
  expect(modelCalls()).toBe(callsBefore + 2);
});

test('make chat shows the refund that a clerk has approved, and the answer', async () => {
  const env = { ...NO_TELEMETRY, LLM_URL: `${origin}/v1`, LLM_MODEL: MODEL };
  const demo = new CliProcess(['examples/chat.ts', pythonOf('chat')], env, [process.execPath]);
  try {
    const output = await demo.waitForOutput('Ctrl-C');
    const [consoleUrl, pageUrl] = output.match(/http\S+/g)!;
    const page = await browser.open(pageUrl);
    await page.getByLabel('Message').fill(REQUEST);
    await page.getByRole('button', { name: 'Send' }).click();
    await until(() => page.getByText('Waiting for a colleague').isVisible());
    const clerk = await browser.open(consoleUrl);
    await signIn(clerk, /with the token (\S+)/.exec(output)![1]!);
    await clerk.getByRole('link', { name: 'Questions' }).first().click();
    await clerk.getByRole('button', { name: 'Yes' }).click();
    await until(() => page.getByText(ANSWER).isVisible());
    expect(await page.locator('.result').allTextContents()).toEqual([
      'Result: Refunded 40 euros for order A1.',
    ]);
  } finally {
    await demo.end('SIGTERM');
  }
});
