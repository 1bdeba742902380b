/** Who may answer, and who has answered, as all SDKs share it. The drivers are the principal `token:driver`. */
import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { brokers, TestBroker } from '../../support/brokers/broker.ts';
import { IS_FULL_FORM, longTest } from '../../support/full-form.ts';
import { until } from '../../support/inbox.ts';
import type { Agent } from './driver.ts';
import { Driver, DRIVERS } from './driver.ts';
import type { Step } from './protocol.ts';

const TOKEN = 'the-token-of-the-clerk-eva';
const AS_DRIVER = { AGENTHUB_CLIENT_TOKEN: 'the-token-of-the-driver' };
const CLERKS = ['group:clerks'];
const NOTES: Step = { do: 'returnNotes' };
const YES = { text: 'yes' };

const restricted = (wait: 'ask' | 'receive' | 'take', name: string, answerers?: string[]): Step => ({
  do: 'restricted',
  wait,
  name,
  answerers,
});
const suspendFor = (answerers: string[]): Step => ({
  do: 'suspend',
  inputs: 0,
  question: { text: 'Pay?' },
  answerers,
});
const addressOf = ({ embedded }: TestBroker): string => `127.0.0.1:${embedded.grpcPort}`;
const note = (value: string, by: string, user = '') => [value, by, user, expect.any(Number)];

const folder = mkdtempDisposableSync(join(tmpdir(), 'agenthub-answerers-'));
const { start } = brokers();
let broker: TestBroker;
let clerk: Hub;
let scenarios = 0;

beforeAll(async () => {
  const tokensFile = join(folder.path, 'tokens');
  writeFileSync(tokensFile, `${TOKEN} eva clerks\n${AS_DRIVER.AGENTHUB_CLIENT_TOKEN} driver\n`);
  const rules = [{ who: ['token:driver'], be: ['worker-*'], publish: ['type:*'], work: ['type:*'] }];
  writeFileSync(join(folder.path, 'policy.json'), JSON.stringify({ rules }));
  broker = new TestBroker({ auth: { tokensFile } });
  await broker.start();
  clerk = await connect({ address: addressOf(broker), token: TOKEN, env: {}, logger: false });
});

afterAll(async () => {
  await clerk.close({ graceMs: 0 });
  await broker.remove();
  folder.remove();
});

describe.each(Object.keys(DRIVERS))('the %s SDK', (sdk) => {
  let driver: Driver;
  let stricter: Driver;
  let agent: Agent;
  let task: { mailbox: string; id: string };

  async function startWorker(on: Driver, at = broker): Promise<Agent> {
    const worker = await on.connect(`worker-${++scenarios}`, { address: addressOf(at) });
    await worker.work({ mailbox: task.mailbox, concurrency: 2 });
    return worker;
  }

  const untilAsked = (name: string) =>
    until(async () => {
      const found = await clerk.getTask(task);
      return found?.state === 'suspended' && found.question?.content?.text().includes(name) === true;
    });

  const numberAt = async (reader: Agent) => (await reader.getQuestion(task))!.number;

  beforeAll(async () => {
    const command = await DRIVERS[sdk]!(broker.dir);
    driver = new Driver(command, AS_DRIVER);
    if (IS_FULL_FORM) stricter = new Driver(command, { ...AS_DRIVER, ANSWERERS: JSON.stringify(CLERKS) });
  }, 600_000);

  beforeEach(async () => {
    task = { mailbox: `mailbox-${++scenarios}`, id: 'task' };
    agent = await startWorker(driver);
  });

  afterEach(() => agent.close({}));
  afterAll(() => Promise.all([driver.kill(), IS_FULL_FORM ? stricter.kill() : undefined]));

  test('only the answerers reach a wait, and a later run gets the recorded sender and time', async () => {
    const steps = [
      restricted('ask', 'Pay?', CLERKS),
      restricted('receive', 'paid', ['*', '!token:driver']),
      restricted('take', 'hint', CLERKS),
      restricted('ask', 'Happy?'),
      NOTES,
    ];
    const ended = agent.request({ task: { ...task, steps } });
    await untilAsked('Pay?');
    await expect(agent.answer({ ...task, content: YES })).rejects.toThrow('group:clerks');
    for (const name of ['paid', 'hint']) {
      await agent.answer({ ...task, name, content: YES });
      await clerk.answer(task, name, { name });
    }
    await clerk.answer(task, 'no', { onBehalfOf: 'bob' });
    await untilAsked('Happy?');
    const [asked] = await clerk.steps(task);
    expect(asked).toMatchObject({ answerers: CLERKS, answeredBy: 'token:eva', onBehalfOf: 'bob' });
    await agent.answer({ ...task, content: YES, onBehalfOf: 'ann', question: await numberAt(agent) });
    expect((await ended).value).toEqual([
      ['no', 'token:eva', 'bob', asked!.endedAtMs],
      note('paid', 'token:eva'),
      note('hint', 'token:eva'),
      note('yes', 'token:driver', 'ann'),
    ]);
  });

  test('suspend has answerers', async () => {
    const ended = agent.request({
      task: { ...task, steps: [suspendFor(CLERKS), { do: 'returnContinuation' }] },
    });
    await untilAsked('Pay?');
    await expect(agent.answer({ ...task, content: YES })).rejects.toThrow('group:clerks');
    await clerk.answer(task, 'no');
    expect((await ended).value).toMatchObject({ inputs: [{ text: 'no' }] });
  });

  test("under a policy, a requester's callback gets the questions that name it, and another one fails the request", async () => {
    const limited = await start({
      auth: { policyFile: join(folder.path, 'policy.json'), tokensFile: join(folder.path, 'tokens') },
    });
    task.mailbox = 'type:shop';
    const customer = await startWorker(driver, limited);
    const steps = [restricted('ask', 'Size?', ['requester']), restricted('ask', 'Refund?'), NOTES];
    const ended = customer.request({ task: { ...task, steps }, answers: { 'Size?': YES, 'Refund?': YES } });
    await expect(ended).rejects.toThrow(/"manage".*"requester"/);
    expect(driver.events).toContain(`${customer.name}: Size?`);
    expect(driver.events).not.toContain(`${customer.name}: Refund?`);
    await customer.close({});
  });

  longTest("a requester's callback gets only the questions that it may answer", async () => {
    const steps = [restricted('ask', 'Pay?', CLERKS), restricted('ask', 'Happy?', ['token:driver']), NOTES];
    const ended = agent.request({ task: { ...task, steps }, answers: { 'Happy?': YES } });
    await untilAsked('Pay?');
    // The callback of this later request shows that the first request has had time to see its question.
    await agent.request({
      task: { ...task, id: 'later', steps: steps.slice(1) },
      answers: { 'Happy?': YES },
    });
    await clerk.answer(task, 'no');
    expect((await ended).value).toEqual([note('no', 'token:eva'), note('yes', 'token:driver')]);
    expect(driver.events).not.toContain(`${agent.name}: Pay?`);
  });

  longTest.each(['ask', 'receive'] as const)(
    'a handler that adds answerers repeats the open %s, and no earlier one',
    async (wait) => {
      const ended = agent.request({
        task: { ...task, steps: [restricted('ask', 'Begin?'), restricted(wait, 'pay'), NOTES] },
      });
      await untilAsked('Begin?');
      await agent.answer({ ...task, content: YES });
      await untilAsked('pay');
      await agent.stop({ mailbox: task.mailbox });
      const target = async () => (wait === 'receive' ? { name: 'pay' } : { question: await numberAt(agent) });
      await agent.answer({ ...task, ...(await target()), content: YES });
      await startWorker(stricter);
      await untilAsked('pay');
      await clerk.answer(task, 'no', await target());
      expect((await ended).value).toEqual([note('yes', 'token:driver'), note('no', 'token:eva')]);
    },
  );

  longTest.each([
    ['must name someone', []],
    ['must name someone', ['!token:eva']],
    ['must have patterns such as', ['clerks']],
    ['must have patterns such as', ['group:clerks\n']],
    ['must have patterns of at most 512 bytes', [`group:${'ü'.repeat(254)}`]],
    ['must have at most 32', Array(33).fill('*')],
  ])('answerers %s (%#)', async (error, answerers) => {
    const ended = await agent.request({ task: { ...task, steps: [restricted('ask', 'Pay?', answerers)] } });
    expect(ended).toMatchObject({ attempts: 1, error: expect.stringContaining(error) });
  });

  longTest('a handler that adds answerers replaces a question without an answer', async () => {
    const branches: Step[][] = [
      [restricted('ask', 'Pay?'), NOTES],
      [{ do: 'sleep', ms: 3_600_000 }, NOTES],
    ];
    const ended = agent.request({ task: { ...task, steps: [{ do: 'parallel', branches }, NOTES] } });
    await untilAsked('Pay?');
    await agent.stop({ mailbox: task.mailbox });
    await startWorker(stricter);
    await agent.wake(task);
    await until(async () => (await clerk.getTask(task))?.question?.answerers !== undefined);
    await clerk.answer(task, 'no', { question: await numberAt(agent) });
    expect((await ended).value).toEqual([[[note('no', 'token:eva')], []]]);
  });
});
