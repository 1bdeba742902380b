/** An answer counts only for the question that its sender has seen. */
import { status } from '@grpc/grpc-js';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { AnswerTimeout, connect, PermanentError } from '../../../src/client/index.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { HubAgent } from '../../support/clients/agenthub.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';

const BOOLEAN = { answer: { type: 'boolean' } };
const HOUR_MS = 3_600_000;
const broker = new TestBroker({ data: { log: 'file' } });
let hub: Hub;
let task: { mailbox: string; id: string };
let tasks = 0;

const address = () => `127.0.0.1:${broker.embedded.grpcPort}`;
const http = () => new HttpClient(broker.embedded.httpPort);
const cli = (...words: string[]) => new TestTerminal().run('--broker', address(), ...words);
const connected = () => connect({ address: address(), agent: 'clerk', env: {}, logger: false });

beforeAll(() => broker.start());
beforeEach(async () => {
  task = { mailbox: `type:m${++tasks}`, id: `t${tasks}` };
  hub = await connected();
});
afterEach(() => hub.close({ graceMs: 0 }));
afterAll(() => broker.remove());

async function run(handler): Promise<void> {
  await hub.work(task.mailbox, handler);
  await hub.publish({ to: task.mailbox, id: task.id, payload: 'root', retain: true });
}

/** Resolves with the number of a question as soon as the task or a descendant is suspended with it. */
async function asked(text: string): Promise<number> {
  let number: number | undefined;
  await until(async () => {
    const info = await hub.getTask(task);
    const open = [...(info?.state === 'suspended' ? [info.question] : []), ...(info?.subtaskQuestions ?? [])];
    number = open.find((question) => question?.content.text() === text)?.number;
    return number !== undefined;
  });
  return number!;
}

async function answerFirst(): Promise<void> {
  await asked('Refund?');
  await hub.answer(task, true, { id: 'first' });
}

const askTwice = async (_, { ask }) => [await ask('Refund?', BOOLEAN), await ask('Close?', BOOLEAN)];
const child = ({ request }, text: string) => request({ to: task.mailbox, payload: text });

async function expectOnlyNumberedAnswer(): Promise<void> {
  const question = await asked('Close?');
  await expect(hub.answer(task, true)).rejects.toMatchObject({
    code: 'precondition',
    field: 'question_number',
    message: expect.stringContaining(`${question}: "Close?"; pass the number in the option \`question\``),
  });
  expect(await asked('Close?')).toBe(question);
  await hub.answer(task, false, { question });
}

test.each([
  ['ask', askTwice],
  ['suspend', (_, { suspend, inputs }) => inputs.length > 1 || suspend(inputs[0] ? 'Close?' : 'Refund?')],
  [
    'two sub-tasks',
    async (own, job) =>
      own.text() === 'root'
        ? void [await child(job, 'Refund?'), await child(job, 'Close?')]
        : job.ask(own.text(), { answer: {} }),
  ],
  [
    'a sub-task, and then its root',
    async (own, job) =>
      own.text() === 'root'
        ? child(job, 'Refund?').then(() => job.ask('Close?', { answer: {} }))
        : job.ask(own.text(), { answer: {} }),
  ],
  [
    'a root, and then its sub-task',
    async (own, job) =>
      own.text() === 'root'
        ? void [await job.ask('Refund?', { answer: {} }), await child(job, 'Close?')]
        : job.ask(own.text(), { answer: {} }),
  ],
])('of two questions from %s, only the first takes an answer without a number', async (_name, handler) => {
  await run(handler);
  await answerFirst();
  await asked('Close?');
  expect(await hub.answer(task, true, { id: 'first' })).toMatchObject({ duplicate: true });
  await expectOnlyNumberedAnswer();
});

test('even the first of two concurrent questions needs its number, because the steps show both', async () => {
  await run((_, { ask }) => Promise.all([ask('Close?', { answer: {} }), ask('Refund?', { answer: {} })]));
  await expectOnlyNumberedAnswer();
});

test('a question that has timed out is an earlier one', async () => {
  await run(async (_, { ask }) => {
    await expect(ask('Refund?', { answer: {}, timeoutMs: 1 })).rejects.toBeInstanceOf(AnswerTimeout);
    return ask('Close?', { answer: {} });
  });
  await expectOnlyNumberedAnswer();
});

test('so is a withdrawn one that only the view of the running task has shown', async () => {
  await run(async (_, { ask, step }) => {
    const lost = new AbortController();
    const first = ask('Refund?', { answer: {}, signal: lost.signal }).catch(() => {});
    await step('watch', () => until(async () => (await hub.getTask(task))?.question !== undefined));
    lost.abort();
    await first;
    return ask('Close?', { answer: {} });
  });
  await expectOnlyNumberedAnswer();
});

test('so is one before the replay of a dead letter', async () => {
  let isFixed = false;
  await run((_, { suspend, inputs }) => {
    if (inputs.length === 1 && !isFixed) throw new PermanentError('a bug');
    return inputs.length > 1 || suspend(isFixed ? 'Close?' : 'Refund?');
  });
  await answerFirst();
  await until(async () => (await hub.getTask(task))?.state === 'dead');
  isFixed = true;
  expect(await cli('dead', 'replay', task.mailbox, '--all')).toMatchObject({ code: 0 });
  await expectOnlyNumberedAnswer();
});

test('so is one among sealed events, after a restart', async () => {
  const fill = async (step) => {
    for (let count = 0; count < 20; count++) await step('fill', () => 'x'.repeat(200_000));
  };
  const handler = async (_, { ask, step }) => {
    await fill(step);
    await ask('Refund?', { answer: {} });
    await fill(step);
    return ask('Close?', { answer: {} });
  };
  await run(handler);
  await answerFirst();
  await asked('Close?');
  await hub.close();
  await broker.restart();
  hub = await connected();
  await expectOnlyNumberedAnswer();
});

test('neither a repetition of the question, nor a sleep, nor an early input is an earlier question', async () => {
  await hub.publish({ to: task.mailbox, id: task.id, payload: '', retain: true });
  await hub.answer(task, 'card', { name: 'paid' });
  await hub.work(task.mailbox, async (_, { ask, receive, sleep, step }) => {
    await receive('paid');
    await Promise.all([ask('Refund?', { answer: {} }), sleep(HOUR_MS).then(() => step('remind', () => 1))]);
  });
  const first = await asked('Refund?');
  await hub.wake(task);
  await until(async () => (await asked('Refund?')) > first);
  expect(await hub.answer(task, true)).toMatchObject({ duplicate: false });
});

test('HTTP and the CLI say how to pass the number', async () => {
  await run(askTwice);
  await answerFirst();
  const open = `${await asked('Close?')}: "Close?"; pass the number`;
  const { json } = await http().post(`/v1/mailboxes/${task.mailbox}/tasks/${task.id}/input`, 'true');
  expect(json).toMatchObject({
    status: 409,
    detail: expect.stringContaining(`${open} in the query, as ?question=`),
  });
  expect(await cli('task', 'answer', task.id, 'true', '--mailbox', task.mailbox)).toMatchObject({
    code: 5,
    stderr: expect.stringContaining(`${open} with --question\n`),
  });
});

const PROTOCOLS = {
  async A2A(text: string, metadata = {}) {
    const message = {
      messageId: crypto.randomUUID(),
      taskId: task.id,
      role: 'ROLE_USER',
      parts: [{ text }],
      metadata,
    };
    const params = { message, configuration: { returnImmediately: true } };
    const call = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'SendMessage', params });
    const headers = { 'content-type': 'application/json', 'a2a-version': '1.0' };
    return (await http().post(`/a2a/${task.mailbox}`, call, headers)).json.error?.message;
  },
  'the AgentHub service': (text: string, metadata = {}) =>
    new HubAgent(broker, 'clerk').request(task.mailbox, task.id, text, { metadata }).then(
      () => undefined,
      ({ code, details }) => code === status.FAILED_PRECONDITION && details,
    ),
};

test.each(Object.entries(PROTOCOLS))(
  'over %s, only a later question with a schema needs its number',
  async (_name, send) => {
    await run(async (own, job) => [...(await askTwice(own, job)), await job.ask('Why?', { answer: {} })]);
    const first = await asked('Refund?');
    expect(await send('true')).toBeUndefined();
    const second = await asked('Close?');
    expect(await send('true')).toMatch(new RegExp(`${second}: "Close\\?".*metadata.*agenthub.question`));
    expect(await send('true', { 'agenthub.question': first })).toContain('question');
    expect(await send('false', { 'agenthub.question': second })).toBeUndefined();
    await asked('Why?');
    expect(await send('moved')).toBeUndefined();
    const end = (await Array.fromAsync(hub.events(task))).at(-1);
    expect(end?.kind === 'end' && end.result.json()).toEqual([true, false, 'moved']);
  },
);

test('the AgentHub service shows the number of a question with a schema', async () => {
  const agent = new HubAgent(broker, 'clerk');
  await hub.work(task.mailbox, askTwice);
  await agent.request(task.mailbox, task.id);
  const number = await asked('Refund?');
  expect((await agent.get(task.id)).status.update.metadata).toMatchObject({ 'agenthub.question': number });
});
