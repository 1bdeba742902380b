/** A replay validates recorded values again. A gate stands for the outside data that a validator reads. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import type { Agent } from './driver.ts';
import { Driver, DRIVERS } from './driver.ts';
import type { Operations, Step, TaskEnd, ValueType } from './protocol.ts';

/** The first run compiles the Go SDK, or installs the Python SDK. */
const PREPARE_MS = 600_000;
const NAMES_CURE = /earlier run.*accepts the stored value \(see "Validators"\)/s;

const step = (name: string, value: unknown, type?: ValueType): Step => ({
  do: 'step',
  name,
  steps: [{ do: 'return', value }],
  ...(type && { type }),
});
const ask = (text: string): Step => ({ do: 'ask', text });
const parallel = (...branches: Step[][]): Step => ({ do: 'parallel', branches });
const askForSlot: Step = { do: 'ask', text: 'When?', type: 'slot' };
const returnNotes: Step = { do: 'returnNotes' };

const broker = new TestBroker({ delivery: { backoffInitialMs: '1ms' } });
let scenarios = 0;

beforeAll(() => broker.start());
afterAll(() => broker.remove());

describe.each(Object.entries(DRIVERS))('the %s SDK', (sdk, prepare) => {
  let driver: Driver;
  let agent: Agent;
  let task: { readonly mailbox: string; readonly id: string };
  let [early, late] = ['', ''];

  beforeAll(async () => {
    driver = new Driver(await prepare(broker.dir));
  }, PREPARE_MS);

  beforeEach(async () => {
    task = { mailbox: `mailbox-${++scenarios}`, id: 'task' };
    [early, late] = [`09:00 on day ${scenarios}`, `10:00 on day ${scenarios}`];
    agent = await driver.connect(`worker-${scenarios}`, { address: `127.0.0.1:${broker.embedded.grpcPort}` });
  });

  afterAll(() => driver.kill());

  async function run(steps: Step[], options?: Partial<Parameters<Operations['work']>[0]>): Promise<TaskEnd> {
    await agent.work({ mailbox: task.mailbox, concurrency: 2, ...options });
    return agent.request({ task: { ...task, steps, retain: true } });
  }

  async function untilAsked(text: string): Promise<number> {
    await until(
      async () => JSON.stringify((await agent.getQuestion(task))?.content) === JSON.stringify({ text }),
    );
    return (await agent.getQuestion(task))!.number;
  }

  async function answer(question: string, text: string): Promise<void> {
    await agent.answer({ ...task, content: { text }, question: await untilAsked(question) });
  }

  /** Takes the slot while the task waits for the question "Go on?". */
  async function takeDuringWait(slot: string): Promise<void> {
    const question = await untilAsked('Go on?');
    await agent.openGate({ name: slot });
    await agent.answer({ ...task, content: { text: 'yes' }, question });
  }

  async function warnings(): Promise<string[]> {
    const query = { mailbox: task.mailbox, taskId: task.id, includeHistory: true };
    const { task: live, record } = await broker.call(Broker.method.getTask, query);
    return (record ?? live)!.replayWarnings.map(({ kind, message }) => `${kind}: ${message}`);
  }

  test('a result that a later run refuses fails the task, and the error names the cure', async () => {
    const ended = run([step('plan', early, 'slot'), ask('Go on?')]);
    await takeDuringWait(early);
    expect(await ended).toMatchObject({ outcome: 'failed', error: expect.stringMatching(NAMES_CURE) });
    expect((await ended).error).toMatch(/plan.*is taken/);
  });

  test('an input that a later run refuses fails the task, and the error names the cure', async () => {
    const ended = run([ask('Go on?')], { checksInput: true });
    await takeDuringWait(task.mailbox);
    expect(await ended).toMatchObject({ outcome: 'failed', error: expect.stringMatching(NAMES_CURE) });
  });

  test.each(['result', 'input'])(
    'the error for the first validation of the %s blames no replay',
    async (what) => {
      await agent.openGate({ name: what === 'input' ? task.mailbox : early });
      const { error } = await run([step('plan', early, 'slot')], { checksInput: true });
      expect(error).toContain('is taken');
      expect(error).not.toContain('each run');
    },
  );

  test.each<[string, Step[]]>([
    ['a step', [askForSlot, step('book', 'booked')]],
    ['a concurrent step', [parallel([askForSlot], [step('look', 'seen')])]],
    ['only a wait', [askForSlot]],
  ])('an answer that a later run refuses after %s holds the task', async (_what, steps) => {
    run([...steps, ask('Go on?')]).catch(() => {});
    await answer('When?', early);
    await takeDuringWait(early);
    await until(
      async () => (await agent.getTask(task))!.state !== 'running' && (await warnings()).length > 1,
    );
    expect((await warnings())[1]).toMatch(/^held: .*answer.*see "Validators"/);
    expect(await agent.getQuestion(task)).toBeNull();
  });

  test('with onChange: continue, such an answer is asked for again, with a warning', async () => {
    const ended = run([askForSlot, ask('Go on?'), returnNotes], { onChange: 'continue' });
    await answer('When?', early);
    await takeDuringWait(early);
    await answer('When?', late);
    expect((await ended).value).toEqual([late, 'yes']);
    expect(await warnings()).toContainEqual(expect.stringMatching(/^changed: .*answer.*see "Validators"/));
  });

  test.each<[string, Step[]]>([
    ['alone', [step('look', 'seen'), askForSlot]],
    ['beside a sleep', [parallel([askForSlot], [{ do: 'sleep', ms: 1 }, step('look', 'seen')])]],
  ])(
    'an answer that no run has accepted, %s, is asked for again, and holds nothing',
    async (_what, steps) => {
      await agent.openGate({ name: early });
      const ended = run([...steps, ask('Go on?')]);
      await answer('When?', early);
      await answer('When?', late);
      await answer('Go on?', 'yes');
      expect((await ended).outcome).toBe('succeeded');
      expect(await warnings()).toEqual([expect.stringMatching(/^input: /)]);
    },
  );

  test('a result that its type converts again fails the task', async () => {
    const price = step('price', { amount: 4000 }, 'price');
    // In TypeScript, a body returns what the schema accepts, so the schema converts the result only once.
    expect(await run([price, price, step('plan', early, 'slot'), returnNotes])).toMatchObject(
      sdk === 'TypeScript'
        ? { value: [{ amount: 40 }, { amount: 40 }, early] }
        : { outcome: 'failed', attempts: 1, error: expect.stringContaining('price') },
    );
    expect(await warnings()).toEqual([]);
  });
});
