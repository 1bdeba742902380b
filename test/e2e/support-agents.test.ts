/** The support agent of examples/support on each framework, with a mock of the OpenAI API as its model. */
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import type { Hub, TaskStream } from '../../src/client/index.ts';
import { connect } from '../../src/client/index.ts';
import { TestBroker } from '../support/brokers/broker.ts';
import { CliProcess } from '../support/brokers/serve.ts';
import type { Site } from '../support/browser/browser.ts';
import { startSite } from '../support/browser/browser.ts';
import { NO_TELEMETRY, pythonOf } from '../support/frameworks/environments.ts';
import type { Call } from '../support/frameworks/support-services.ts';
import { SupportServices } from '../support/frameworks/support-services.ts';
import { until } from '../support/inbox.ts';

const EXAMPLES = join(import.meta.dirname, '../../examples/support');
const QUESTION = 'The teapot of order A-17 is broken.';
const BEFORE_APPROVAL = 'Let me look at your order. I can refund your teapot. ';
const REFUNDED = 'The money is on its way.';
const UNDISTURBED: Call[] = ['plan', 'orders', 'policy', 'decide', 'refunds', 'answer'];

/** The file of each agent, and the Python environment that runs it. Node runs a file without one. */
const AGENTS: [file: string, environment: string][] = [
  ['with_pydantic_ai.py', 'pydantic-ai'],
  ['with_openai_agents.py', 'openai-agents'],
  ['with_langchain.py', 'langchain'],
  ['with_langgraph.py', 'langchain'],
  ['with-ai-sdk.ts', ''],
];

describe.each(AGENTS)('%s', (file, environment) => {
  const broker = new TestBroker({ session: { graceMs: '100ms' }, delivery: { backoffInitialMs: 1 } });
  let services: SupportServices;
  let site: Site;
  let hub: Hub;
  let worker: CliProcess;

  const address = () => `127.0.0.1:${broker.embedded.grpcPort}`;

  function startWorker() {
    const command = environment
      ? [pythonOf(environment), '-m', 'agenthub', 'run', `${file.replace('.py', '')}:app`]
      : [process.execPath, join(EXAMPLES, file)];
    const env = {
      ...NO_TELEMETRY,
      AGENTHUB_BROKER_ADDR: address(),
      OPENAI_BASE_URL: `${site.origin}/v1`,
      OPENAI_API_KEY: 'unused',
      SHOP_URL: site.origin,
      CHECKPOINTS: join(broker.dir, 'checkpoints.sqlite'),
      PYTHONPATH: EXAMPLES,
    };
    worker = new CliProcess([], env, command);
  }

  /** Rejects with the worker's log if the worker exits by itself. */
  async function whileWorking<T>(work: Promise<T>): Promise<T> {
    for (;;) {
      const outcome = await Promise.race([work.then((value) => ({ value })), worker.ended]);
      if ('value' in outcome) return outcome.value;
      if (outcome.signal !== 'SIGKILL') throw new Error(`the worker has exited: ${outcome.stderr}`);
      startWorker();
    }
  }

  /** Sends the customer's question, and answers each approval. */
  async function converse(isApproved = true, onStart?: (stream: TaskStream) => void) {
    const conversation = randomUUID();
    const stream = hub.stream({
      to: 'type:support',
      payload: QUESTION,
      contextId: conversation,
      serialKey: conversation,
    });
    onStart?.(stream);
    const questions: unknown[] = [];
    for await (const event of stream) {
      if (event.kind === 'question') {
        questions.push(event.content.json());
        await hub.answer(stream, isApproved);
      }
      if (event.kind !== 'end') continue;
      if (event.result.outcome !== 'succeeded') throw new Error(`${event.result.error}\n${worker.stderr}`);
      const { tasks } = await hub.taskTree(stream);
      return { text: stream.text, result: event.result.text(), questions, cost: tasks[0].totalCost };
    }
    throw new Error('the stream has no end');
  }

  const approvalOf = (euros: number) => ({
    type: 'tool-approval',
    tool: 'refund',
    toolCallId: expect.any(String),
    arguments: { order_id: 'A-17', euros },
  });

  beforeAll(async () => {
    await broker.start();
    site = await startSite((request, response) => services.listener(request, response));
    hub = await connect({ address: address(), env: {}, logger: false });
    startWorker();
  });

  beforeEach(() => {
    services = new SupportServices();
  });

  afterAll(async () => {
    await worker.end('SIGKILL');
    await hub.close();
    site.close();
    await broker.remove();
  });

  test('has at most ten lines that mention AgentHub', () => {
    const mention =
      /agenthub|durabl|\b(app|hub|job|task|context|connect)\b|current_?job|step_key|idempotencyKey/i;
    const lines = readFileSync(join(EXAMPLES, file), 'utf8').split('\n');
    expect(lines.filter((line) => mention.test(line)).slice(10)).toEqual([]);
  });

  test('streams its text, asks for the approval, and reports its tokens', async () => {
    expect(await whileWorking(converse())).toEqual({
      text: BEFORE_APPROVAL + REFUNDED,
      result: REFUNDED,
      questions: [approvalOf(40)],
      cost: services.tokens,
    });
    expect(services.calls.toSorted()).toEqual(UNDISTURBED.toSorted());
  });

  test('tells the model about a refusal, and does not call the tool', async () => {
    const { result } = await whileWorking(converse(false));
    expect(result).toBe('I may not refund this order.');
    expect(services.refunds).toEqual([]);
  });

  test('continues at the model call that has failed', async () => {
    services.refuse('answer', 500);
    const { text, cost } = await whileWorking(converse());
    expect({ text, cost }).toEqual({ text: BEFORE_APPROVAL + REFUNDED, cost: services.tokens });
    expect(services.calls.toSorted()).toEqual([...UNDISTURBED, 'answer'].sort());
  });

  test('repeats no finished call after kill -9 in a model call, in a tool and in the final answer', async () => {
    // The text that readers have when the call hangs.
    const kills = new Map<Call, string>([
      ['decide', 'Let me look at your order. I can refund'],
      ['refunds', BEFORE_APPROVAL],
      ['answer', `${BEFORE_APPROVAL}The money is`],
    ]);
    const killInEachCall = (stream: TaskStream) => {
      for (const [call, text] of kills) {
        void services.hangIn(call).then(async () => {
          await until(() => stream.text === text);
          worker.signal('SIGKILL');
        });
      }
    };

    expect(await whileWorking(converse(true, killInEachCall))).toEqual({
      text: BEFORE_APPROVAL + REFUNDED,
      result: REFUNDED,
      questions: [approvalOf(41)],
      cost: services.tokens,
    });
    expect(services.calls.toSorted()).toEqual([...UNDISTURBED, ...kills.keys()].sort());
    const refund = { order_id: 'A-17', euros: 41, key: services.refunds[0].key };
    expect(services.refunds).toEqual([refund, refund]);
    expect(refund.key).not.toBe('');
    expect(services.userMessages).toEqual(Array(5).fill([QUESTION]));
  });
});
