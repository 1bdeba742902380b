/** The support agent of examples/support on each framework, with a mock of the OpenAI API as its model. */
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { readStep } from '../../../console/src/screens/task/adapters/read-step.ts';
import type { Hub, TaskInput, TaskStream } from '../../../src/client/index.ts';
import { Admin, connect } from '../../../src/client/index.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { CliProcess } from '../../support/brokers/serve.ts';
import type { Site } from '../../support/browser/browser.ts';
import { startSite } from '../../support/browser/browser.ts';
import { NO_TELEMETRY, pythonOf } from '../../support/frameworks/environments.ts';
import type { Call } from '../../support/frameworks/support-services.ts';
import { ORDER_READING, PLAN_READING, SupportServices } from '../../support/frameworks/support-services.ts';
import { IS_FULL_FORM, longTest } from '../../support/full-form.ts';
import { until } from '../../support/inbox.ts';

const EXAMPLES = join(import.meta.dirname, '../../../examples/support');
const QUESTION = 'The teapot of order A-17 is broken.';
const BEFORE_APPROVAL = 'Let me look at your order. I can refund your teapot. ';
const REFUNDED = 'The money is on its way.';
const REFUSED = 'I may not refund this order.';
const UNDISTURBED: Call[] = ['plan', 'orders', 'policy', 'decide', 'refunds', 'answer'];
/** A model call, a tool and the final answer. Each new worker needs seconds to import its framework. */
const KILLED_IN: Call[] = IS_FULL_FORM ? ['decide', 'refunds', 'answer'] : ['refunds'];

/** The file of each agent, and the Python environment that runs it. Node runs a file without one. */
const AGENTS: [file: string, environment: string][] = [
  ['with_pydantic_ai.py', 'pydantic-ai'],
  ['with_openai_agents.py', 'openai-agents'],
  ['with_langchain.py', 'langchain'],
  ['with_langgraph.py', 'langchain'],
  ['with-ai-sdk.ts', ''],
];

// An agent that fails never reaches the call for which a test waits.
jest.setTimeout(120_000);

describe.each(AGENTS)('%s', (file, environment) => {
  const grpc = { port: 0 };
  const broker = new TestBroker({
    grpc,
    auth: { localGroups: 'clerks' },
    data: { log: 'file' },
    session: { graceMs: '100ms' },
    delivery: { backoffInitialMs: 1 },
  });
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

  /** Rejects with the worker's log if the worker fails. Replaces a worker that was killed or stopped. */
  async function whileWorking<T>(work: Promise<T>): Promise<T> {
    for (;;) {
      const outcome = await Promise.race([work.then((value) => ({ value })), worker.ended]);
      if ('value' in outcome) return outcome.value;
      if (outcome.signal !== 'SIGKILL' && outcome.code !== 0)
        throw new Error(`the worker has exited: ${outcome.stderr}`);
      startWorker();
    }
  }

  /** Sends the customer's question, in a new conversation. */
  function send(fields: Partial<TaskInput> = {}): TaskStream {
    const conversation = randomUUID();
    const task = { to: 'type:support', payload: QUESTION, contextId: conversation, serialKey: conversation };
    return hub.stream({ ...task, ...fields });
  }

  /** Reads a task to its end, and answers each approval. `result` has the error of a task that has not succeeded. */
  function converse(stream = send(), isApproved = true) {
    async function read() {
      const questions: unknown[] = [];
      for await (const event of stream) {
        if (event.kind === 'question' || event.kind === 'subtaskQuestion') {
          questions.push(event.content.json());
          await hub.answer(stream, isApproved, { question: event.number });
        }
        if (event.kind !== 'end') continue;
        const { outcome, error } = event.result;
        const result = outcome === 'succeeded' ? event.result.text() : `${outcome}: ${error}`;
        const { tasks } = await hub.taskTree(stream);
        return { text: stream.text, result, questions, cost: tasks[0].totalCost };
      }
      throw new Error('the stream has no end');
    }
    return whileWorking(read());
  }

  const approvalOf = (euros: number, orderId = 'A-17') => ({
    type: 'tool-approval',
    tool: 'refund',
    toolCallId: expect.any(String),
    arguments: { order_id: orderId, euros },
  });

  beforeAll(async () => {
    await broker.start();
    // The worker must find the broker after a restart.
    grpc.port = broker.embedded.grpcPort;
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
    expect(await converse()).toEqual({
      text: BEFORE_APPROVAL + REFUNDED,
      result: REFUNDED,
      questions: [approvalOf(40)],
      cost: services.tokens,
    });
    expect(services.calls.toSorted()).toEqual(UNDISTURBED.toSorted());
  });

  test('stores steps that the console can read', async () => {
    const stream = send();
    await converse(stream);
    const readings = (await hub.steps(stream)).flatMap(
      ({ name, result }) =>
        (result &&
          readStep(name, result.kind === 'json' ? { json: result.json() } : { text: result.text() })) ??
        [],
    );
    // The messages of a graph are in its checkpoints.
    const isGraph = file === 'with_langgraph.py';
    expect(readings).toHaveLength(isGraph ? 0 : 6);
    expect(readings).toEqual(
      expect.arrayContaining(isGraph ? [] : [expect.objectContaining(PLAN_READING), ORDER_READING]),
    );
  });

  test('tells the model about a refusal, and does not call the tool', async () => {
    const { result } = await converse(send(), false);
    expect(result).toBe(REFUSED);
    expect(services.refunds).toEqual([]);
  });

  longTest('continues at the model call that has failed', async () => {
    services.refuse('answer', 500);
    const { text, cost } = await converse();
    expect({ text, cost }).toEqual({ text: BEFORE_APPROVAL + REFUNDED, cost: services.tokens });
    expect(services.calls.toSorted()).toEqual([...UNDISTURBED, 'answer'].sort());
  });

  test('continues a replayed dead letter at the model call that has failed', async () => {
    services.refuse('decide', 400);
    const stream = send({ maxAttempts: 1 });
    expect((await converse(stream)).result).toMatch(/^failed: .*refused/);
    await hub.call(Admin.method.replayDeadLetters, { mailbox: stream.mailbox, taskIds: [stream.id] });
    expect(await converse(hub.events(stream))).toMatchObject({
      text: BEFORE_APPROVAL + REFUNDED,
      cost: services.tokens,
    });
    expect(services.calls.toSorted()).toEqual([...UNDISTURBED, 'decide'].sort());
  });

  longTest.each<Call>(['decide', 'policy', 'refunds'])(
    'stops at a cancellation in the call %s',
    async (call) => {
      const hung = services.hangIn(call);
      const stream = send();
      const conversation = converse(stream);
      const resume = await hung;
      await hub.cancel(stream);
      expect((await conversation).result).toMatch(/^cancelled/);
      await until(() => services.openRequests === 0);
      resume();
      expect(services.calls).not.toContain('answer');
    },
  );

  longTest('fails when the budget has no room for its sub-task', async () => {
    expect((await converse(send({ budget: 1 }))).result).toMatch(/^failed: .*task\.budget/);
    expect(services.calls).not.toContain('decide');
  });

  longTest('calls the model no more once the budget is spent', async () => {
    await converse();
    const budget = services.tokens - services.lastTokens;
    services = new SupportServices();
    expect((await converse(send({ budget }))).result).toMatch(/^failed: .*task\.budget/);
    expect(services.calls).toContain('decide');
    expect(services.calls).not.toContain('answer');
  });

  longTest.each(['sub-task', 'last model call'])(
    'continues at its refused %s with a raised budget',
    async (what) => {
      await converse();
      const budget = what === 'sub-task' ? 1 : services.tokens - services.lastTokens;
      services = new SupportServices();
      const stream = send({ budget });
      const { result, questions } = await converse(stream);
      expect(result).toMatch(/^failed: .*higher budget/);
      await hub.call(Admin.method.replayDeadLetters, {
        mailbox: stream.mailbox,
        taskIds: [stream.id],
        budget: 1_000_000n,
      });
      const replayed = hub.events(stream);
      await (questions.length === 0 ? converse(replayed) : whileWorking(Array.fromAsync(replayed)));
      expect(replayed.text).toBe(BEFORE_APPROVAL + REFUNDED);
      expect(services.calls.toSorted()).toEqual(UNDISTURBED.toSorted());
    },
  );

  test('as a sub-task, gets its approval from the root', async () => {
    await hub.work('type:front-desk', async (_task, { request }) =>
      (await request({ to: 'type:support', payload: QUESTION })).text(),
    );
    expect(await converse(send({ to: 'type:front-desk' }))).toMatchObject({
      result: REFUNDED,
      questions: [approvalOf(40)],
      cost: services.tokens,
    });
  });

  test('keeps concurrent tasks apart', async () => {
    const [approved, refused] = await Promise.all([converse(), converse(send(), false)]);
    expect([approved.text, refused.text]).toEqual([BEFORE_APPROVAL + REFUNDED, BEFORE_APPROVAL + REFUSED]);
    expect(approved.questions).toEqual(services.refunds.map(({ euros }) => approvalOf(euros)));
    expect(approved.cost + refused.cost).toBe(services.tokens);
  });

  longTest('keeps a result of 1 MB, and any characters in text and arguments', async () => {
    services.order = 'ü'.repeat(500_000);
    const suffix = (services.suffix = 'ü😀\0\u2028');
    expect(await converse()).toMatchObject({
      text: BEFORE_APPROVAL + suffix + REFUNDED,
      questions: [approvalOf(40, `A-17${suffix}`)],
    });
    expect(services.refunds).toMatchObject([{ order_id: `A-17${suffix}` }]);
    expect(services.toolResults.includes(services.order)).toBe(true);
  });

  longTest('outlasts a restart of the broker in a model call', async () => {
    const hung = services.hangIn('decide');
    const conversation = converse();
    const resume = await hung;
    await broker.restart();
    resume();
    expect((await conversation).text).toBe(BEFORE_APPROVAL + REFUNDED);
    // The call is repeated if the worker reconnects after the grace period.
    expect(services.calls.filter((call) => call !== 'decide')).toHaveLength(UNDISTURBED.length - 1);
  });

  test(`repeats no finished call after kill -9 in the calls ${KILLED_IN.join(', ')}`, async () => {
    // The text that readers have when the call hangs. These model calls don't stream.
    const texts = new Map<Call, string>([
      ['decide', 'Let me look at your order. '],
      ['refunds', BEFORE_APPROVAL],
      ['answer', BEFORE_APPROVAL],
    ]);
    const stream = send();
    for (const call of KILLED_IN) {
      void services.hangIn(call).then(async () => {
        await until(() => stream.text === texts.get(call));
        worker.signal('SIGKILL');
      });
    }

    // The model raises its offer when it is asked again.
    const euros = KILLED_IN.includes('decide') ? 41 : 40;
    expect(await converse(stream)).toEqual({
      text: BEFORE_APPROVAL + REFUNDED,
      result: REFUNDED,
      questions: [approvalOf(euros)],
      cost: services.tokens,
    });
    expect(services.calls.toSorted()).toEqual([...UNDISTURBED, ...KILLED_IN].sort());
    const refund = { order_id: 'A-17', euros, key: services.refunds[0].key };
    expect(services.refunds).toEqual([refund, refund]);
    expect(refund.key).toMatch(/^[\w-]{16,40}$/);
    expect(services.userMessages).toEqual(Array(IS_FULL_FORM ? 5 : 3).fill([QUESTION]));
  });

  longTest('finishes its tool after SIGTERM, and needs no second attempt', async () => {
    const hung = services.hangIn('refunds');
    const conversation = converse(send({ maxAttempts: 1 }));
    const resume = await hung;
    const ended = worker.end('SIGTERM');
    resume();
    expect((await conversation).result).toBe(REFUNDED);
    expect(await ended).toMatchObject({ code: 0 });
    expect(services.calls.toSorted()).toEqual(UNDISTURBED.toSorted());
  });
});
