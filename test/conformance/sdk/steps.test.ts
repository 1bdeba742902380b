/** Steps and waits, as all SDKs share them. Each scenario runs once for the driver of each SDK. */
import { afterAll, beforeAll, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { Reservations } from '../../../src/broker/tasks/reservations.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker, WaitCause } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import type { Agent } from './driver.ts';
import { Driver, DRIVERS } from './driver.ts';
import type { ContentSpec, EventSummary, Step, StreamSummary } from './protocol.ts';

/** The first run compiles the Go SDK, or installs the Python SDK. */
const PREPARE_MS = 600_000;
const CHUNK_BYTES = 1024;
const TASK_BYTES = 32 * 1024;
const HOUR_MS = 3_600_000;
const SDKS = Object.keys(DRIVERS);

const output = (text: string): Step => ({ do: 'output', chunks: [{ text }] });
const result = (value: unknown): Step => ({ do: 'return', value });
const inAttempt = (attempt: number, ...steps: Step[]): Step => ({ do: 'when', attempt, steps });
const caught = (...steps: Step[]): Step => ({ do: 'try', steps });
const parallel = (...branches: Step[][]): Step => ({ do: 'parallel', branches });
const ask = (text: string): Step => ({ do: 'ask', text });
const fail: Step = { do: 'throw', error: { kind: 'quota', message: 'over quota' } };
const failPermanently: Step = { do: 'throw', error: { kind: 'permanent', message: 'gone' } };
const askBriefly: Step = { do: 'ask', text: 'Now?', timeoutMs: 1 };
const noteKey: Step = { do: 'noteKey' };
const returnNotes: Step = { do: 'returnNotes' };

let broker: TestBroker;
let address: string;
const drivers = new Map<string, Driver>();
let scenarios = 0;
let mailbox: string;
let task: { readonly mailbox: string; readonly id: string };

/** Makes a name of an agent, a mailbox or an event unique to the current scenario. */
const own = (name: string): string => `${name}-${scenarios}`;
const emit = (name: string): Step => ({ do: 'emit', text: own(name) });

/** A step whose body also writes an event with its name. */
const step = (name: string, ...steps: Step[]) =>
  ({ do: 'step', name, steps: [emit(name), ...steps] }) satisfies Step;

/** How often the body of each of these steps has run, in any driver. */
function runsOf(...names: string[]): number[] {
  const events = [...drivers.values()].flatMap((driver) => driver.events);
  return names.map((name) => events.filter((event) => event === own(name)).length);
}

/** An event in one line, such as `output Once`. */
function lineOf(event: EventSummary): string {
  if (event.kind === 'step') return `step ${event.state}`;
  const text = 'content' in event && 'text' in event.content ? ` ${event.content.text}` : '';
  return `${event.kind}${text}${event.kind === 'output' && event.repeated ? ' (repeated)' : ''}`;
}

const valueOf = ({ events }: StreamSummary): unknown => events.find((event) => event.kind === 'end')?.value;

async function startWorker(driver: Driver, name = 'worker'): Promise<Agent> {
  const agent = await driver.connect(own(name), { address });
  // The scenarios follow a step's first error through the attempts. test/conformance/replay has the steps with retry.
  await agent.work({ mailbox, concurrency: 2, retry: false });
  return agent;
}

async function untilAsked(agent: Agent, text: string): Promise<void> {
  await until(async () => {
    const question = await agent.getQuestion(task);
    return question !== null && 'text' in question.content && question.content.text === text;
  });
}

async function answerWhenAsked(agent: Agent, text: string, content: ContentSpec): Promise<void> {
  await untilAsked(agent, text);
  await agent.answer({ ...task, content, question: (await agent.getQuestion(task))!.number });
}

beforeAll(async () => {
  broker = new TestBroker({
    delivery: { backoffInitialMs: '1ms' },
    limits: { chunkBytes: CHUNK_BYTES, taskBytes: TASK_BYTES },
  });
  await broker.start();
  address = `127.0.0.1:${broker.embedded.grpcPort}`;
  await Promise.all(
    Object.entries(DRIVERS).map(async ([sdk, prepare]) =>
      drivers.set(sdk, new Driver(await prepare(broker.dir))),
    ),
  );
}, PREPARE_MS);

beforeEach(() => {
  scenarios++;
  mailbox = own('mailbox');
  task = { mailbox, id: 'task' };
});

afterAll(async () => {
  await Promise.all([...drivers.values()].map((driver) => driver.kill()));
  await broker.remove();
});

describe.each(SDKS)('the %s SDK', (sdk) => {
  let agent: Agent;

  beforeEach(async () => {
    agent = await startWorker(drivers.get(sdk)!);
  });

  test('a retry repeats the output of finished steps, and runs only the step that has failed', async () => {
    const long = 'x'.repeat(3 * CHUNK_BYTES);
    const steps = [
      output('a'),
      step('plan', output('b'), result({ euros: 40 })),
      step('long', result(long)),
      step(
        'outer',
        output('c'),
        step('inner', output('d')),
        inAttempt(1, output('wrong'), fail),
        result('done'),
      ),
      returnNotes,
    ];
    const stream = await agent.stream({ task: { ...task, steps } });
    expect(valueOf(stream)).toEqual([{ euros: 40 }, long, 'done']);
    expect(runsOf('plan', 'long', 'outer', 'inner')).toEqual([1, 1, 2, 1]);
    expect(stream.text).toBe('abcd');
    const lines = stream.events.map(lineOf);
    expect(lines.slice(lines.indexOf('step failed'))).toEqual([
      'step failed',
      'step discarded',
      'attempt',
      'output a',
      'output b (repeated)',
      'output c',
      'output d (repeated)',
      'step succeeded',
      'end',
    ]);
    const listed = await agent.steps(task);
    expect(listed.map(({ name, state, result }) => [name, state, result])).toEqual([
      ['plan', 'succeeded', { json: expect.objectContaining({ euros: 40 }) }],
      ['long', 'succeeded', { text: long }],
      ['inner', 'succeeded', null],
      ['outer', 'failed', null],
      ['outer', 'succeeded', { text: 'done' }],
    ]);
  });

  test('a caught error is raised again in later runs, even after its fallback has failed', async () => {
    const steps = [
      caught(step('primary', fail)),
      step('fallback', inAttempt(1, fail), result('ok')),
      returnNotes,
    ];
    expect(await agent.request({ task: { mailbox, steps } })).toMatchObject({
      attempts: 2,
      value: [{ step: 'primary', message: 'over quota' }, 'ok'],
    });
    expect(runsOf('primary', 'fallback')).toEqual([1, 2]);
  });

  test('a caught error stays if a later run fails before it reaches the fallback', async () => {
    const steps = [
      caught(step('primary', inAttempt(1, fail))),
      inAttempt(2, fail),
      step('fallback', result('ok')),
      inAttempt(1, fail),
      returnNotes,
    ];
    expect(await agent.request({ task: { mailbox, steps } })).toMatchObject({
      attempts: 3,
      value: [{ step: 'primary', message: 'over quota' }, 'ok'],
    });
    expect(runsOf('primary', 'fallback')).toEqual([1, 1]);
  });

  test('a caught timeout stays if a later run fails permanently before it reaches the fallback', async () => {
    const steps = [caught(askBriefly), inAttempt(2, failPermanently), step('fallback'), fail];
    expect(await agent.request({ task: { ...task, steps } })).toMatchObject({
      outcome: 'failed',
      attempts: 2,
    });
    expect((await agent.events(task)).events.map(lineOf)).not.toContain('step discarded');
  });

  test('a timeout that has failed the task is discarded, but not one before a retry', async () => {
    const steps = [inAttempt(1, caught(askBriefly), fail), askBriefly];
    const lines = (await agent.stream({ task: { ...task, steps } })).events.map(lineOf);
    expect(lines.filter((line) => line.startsWith('step'))).toEqual(['step discarded']);
    expect(await agent.steps(task)).toMatchObject([{ kind: 'ask', state: 'timedOut' }]);
  });

  test('the replay of a dead letter asks again if a timeout has failed the task', async () => {
    const untilDead = () => until(async () => (await agent.getTask(task))?.state === 'dead');
    await agent.publish({ task: { ...task, steps: [step('plan'), askBriefly] } });
    await untilDead();
    expect(await broker.call(Admin.method.replayDeadLetters, { mailbox })).toMatchObject({ replayed: 1n });
    const waits = async () => (await agent.steps(task)).filter(({ kind }) => kind === 'ask');
    await until(async () => (await waits()).length === 2);
    await untilDead();
    expect(runsOf('plan')).toEqual([1]);
  });

  test.each<[string, () => Step[], RegExp]>([
    ['a permanent error of a body', () => [step('a', failPermanently)], /gone/],
    ['a key that is used twice', () => [1, 2].map(() => ({ ...step('a'), key: 'call-1' })), /call-1/],
    [
      'a result that JSON would change',
      () => [caught(step('a', { do: 'returnBadValue', badValue: 'nan' }))],
      /nan/i,
    ],
    ['an uncaught timeout', () => [askBriefly], /time/i],
  ])('%s fails the task without a retry', async (_what, stepsOf, error) => {
    expect(await agent.request({ task: { mailbox, steps: stepsOf() } })).toMatchObject({
      outcome: 'failed',
      attempts: 1,
      error: expect.stringMatching(error),
    });
  });

  test.each<[string, () => Step[], string]>([
    [
      'a renamed step',
      () => [inAttempt(1, step('done'), fail), step('new')],
      'step("new") is new to this task',
    ],
    ['an early return', () => [inAttempt(1, step('done'), fail)], 'has returned without repeating'],
    [
      'a sub-task with another payload',
      () => {
        const child = (name: string): Step => ({ do: 'delegate', task: { mailbox, steps: [emit(name)] } });
        return [inAttempt(1, child('done'), fail), child('new')];
      },
      'has another payload',
    ],
  ])('%s after an error holds the task', async (_what, stepsOf, reason) => {
    await agent.publish({ task: { ...task, steps: stepsOf() } });
    const holdOf = async () =>
      (await broker.call(Broker.method.getTask, { mailbox, taskId: task.id })).task?.hold;
    await until(async () => (await holdOf()) !== undefined);
    // Go capitalizes the names of its functions.
    expect((await holdOf())!.reason.toLowerCase()).toContain(reason);
    expect(runsOf('done', 'new')).toEqual([1, 0]);
    await agent.cancel(task);
  });

  test('a compensated error is final', async () => {
    const steps: Step[] = [
      { do: 'compensate', steps: [step('charge', inAttempt(1, fail))], undo: [step('release')] },
    ];
    expect(await agent.request({ task: { mailbox, steps } })).toMatchObject({
      outcome: 'failed',
      attempts: 1,
    });
    expect(runsOf('charge', 'release')).toEqual([1, 1]);
  });

  test('a body that waits runs again, but its inner steps do not', async () => {
    const steps = [step('tool', step('draft', result(1)), ask('Send?'), returnNotes), returnNotes];
    const ended = agent.request({ task: { ...task, steps } });
    await until(async () => (await agent.getTask(task))?.state === 'suspended');
    await agent.answer({ ...task, content: { text: 'yes' } });
    expect((await ended).value).toEqual([[1, 'yes']]);
    expect(runsOf('tool', 'draft')).toEqual([2, 1]);
  });

  test('RetryLater in a body is not recorded', async () => {
    const later: Step = { do: 'throw', error: { kind: 'later', message: 'busy', ms: HOUR_MS } };
    await agent.publish({ task: { ...task, steps: [step('first'), caught(step('limited', later))] } });
    await until(async () => (await agent.getTask(task))?.state === 'delayed');
    expect((await agent.steps(task)).map(({ name }) => name)).toEqual(['first']);
  });

  test('waits return their values in later runs, and readers get each chunk once', async () => {
    const steps: Step[] = [
      output('a'),
      step('plan', output('b')),
      { do: 'ask', text: 'Refund?', boolean: true },
      output('c'),
      { do: 'sleep', ms: HOUR_MS },
      output('d'),
      { do: 'receive', name: 'paid' },
      caught({ do: 'ask', text: 'More?', timeoutMs: 1 }),
      step('thank', output('e')),
      inAttempt(1, output('wrong'), fail),
      returnNotes,
    ];
    const reading = agent.stream({ task: { ...task, steps } });
    await untilAsked(agent, 'Refund?');
    await agent.answer({ ...task, name: 'paid', content: { json: { euros: 40 } } });
    await expect(agent.answer({ ...task, content: { text: 'perhaps' } })).rejects.toThrow('schema');
    await agent.answer({ ...task, content: { text: 'true' } });
    await until(async () => (await agent.getTask(task))?.state === 'delayed');
    await agent.wake(task);

    const stream = await reading;
    expect(valueOf(stream)).toEqual([null, true, { euros: 40 }, 'timeout', null]);
    expect(stream.text).toBe('abcde');
    expect(runsOf('plan', 'thank')).toEqual([1, 1]);
    expect(stream.events.filter(({ kind }) => /question|input/i.test(kind))).toMatchObject([
      { kind: 'question', schema: { type: 'boolean' } },
      { kind: 'earlyInput', name: 'paid' },
      { kind: 'input', content: { json: true } },
      { kind: 'question', content: { text: 'More?' } },
      { kind: 'input', timedOut: true },
    ]);
    expect((await agent.steps(task)).map(({ kind, state }) => `${kind} ${state}`)).toEqual([
      'step succeeded',
      'ask succeeded',
      'sleep succeeded',
      'receive succeeded',
      'ask timedOut',
      'step succeeded',
    ]);
  });

  test('with onChange: continue, a question that a later run asks differently is asked again', async () => {
    await agent.stop({ mailbox });
    await agent.work({ mailbox, concurrency: 2, onChange: 'continue' });
    const steps = [inAttempt(1, ask('Refund 40?'), fail), ask('Refund 400?'), returnNotes];
    const answers = { 'Refund 40?': { text: 'yes' }, 'Refund 400?': { text: 'no' } };
    expect((await agent.request({ task: { mailbox, steps }, answers })).value).toEqual(['no']);
  });

  test('a wait lets a running step finish, and concurrent questions each get their answer', async () => {
    const gate = (name: string): Step => ({ do: 'awaitGate', text: own(name) });
    const slow = step('slow', gate('finish'), output('late'), result(1));
    const asking = (text: string): Step[] => [gate('ask'), emit('asking'), ask(text), returnNotes];
    const steps = [parallel([slow, returnNotes], asking('A?'), asking('B?')), returnNotes];
    const ended = agent.request({
      task: { ...task, steps },
      answers: { 'A?': { text: 'a' }, 'B?': { text: 'b' } },
    });
    const driver = drivers.get(sdk)!;
    await driver.event(own('slow'));
    await agent.openGate({ name: own('ask') });
    await driver.event(own('asking'));
    await agent.openGate({ name: own('finish') });
    expect((await ended).value).toEqual([[[1], ['a'], ['b']]]);
    expect(runsOf('slow')).toEqual([1]);
    expect((await agent.events(task)).text).toBe('late');
  });

  test('a step counts its reports or else its estimate, once, and a budget refuses it before its body', async () => {
    const steps: Step[] = [
      { ...step('reported', { do: 'reportCost', cost: 7 }), cost: 20 },
      step('outer', { ...step('estimated'), cost: 30 }, { do: 'reportCost', cost: 1 }),
      inAttempt(1, fail),
      { ...step('fitting'), cost: 62 },
      { ...step('expensive'), cost: 1 },
    ];
    expect(await agent.request({ task: { ...task, budget: 100, steps } })).toMatchObject({
      outcome: 'failed',
      attempts: 2,
      error: expect.stringContaining('budget'),
    });
    expect((await agent.steps(task)).map(({ cost }) => cost)).toEqual([7, 30, 31, 62]);
    expect(runsOf('expensive')).toEqual([0]);
  });

  test('the steps of a tree reserve their estimates only under a budget or a throttle', async () => {
    using reserve = jest.spyOn(Reservations.prototype, 'reserve');
    const estimated = { ...step('estimated'), cost: 1 };
    const steps: Step[] = [estimated, { do: 'delegate', task: { mailbox, steps: [estimated] } }];
    const reservationsOf = async (limits: { budget?: number } = {}): Promise<number> => {
      reserve.mockClear();
      expect(await agent.request({ task: { mailbox, steps, ...limits } })).toMatchObject({
        outcome: 'succeeded',
      });
      return reserve.mock.calls.length;
    };
    expect([await reservationsOf(), await reservationsOf({ budget: 10 })]).toEqual([0, 2]);
    await broker.call(Admin.method.setThrottle, { mailboxes: mailbox, limits: ['10 cost'] });
    expect(await reservationsOf()).toBe(2);
    await broker.call(Admin.method.removeThrottle, { mailboxes: mailbox });
    expect(await reservationsOf()).toBe(0);
  });

  test("steps that wait for their key's limit leave the worker's slots to other keys", async () => {
    await broker.call(Admin.method.setThrottle, { mailboxes: mailbox, limits: ['10 cost/1h per key'] });
    const taskOf = (fairnessKey: string) => ({
      task: { mailbox, fairnessKey, steps: [{ ...step(fairnessKey), cost: 6 }] },
    });
    await agent.request(taskOf('acme'));
    await broker.call(Admin.method.pauseMailbox, { mailbox });
    const ids = ['first', 'second'];
    const waiting = ids.map((id) => agent.request({ task: { ...taskOf('acme').task, id } }));
    const untilAllWait = async (cause: WaitCause) => {
      for (const taskId of ids) {
        const getTask = () => broker.call(Broker.method.getTask, { mailbox, taskId, explain: true });
        await until(async () => (await getTask().catch(() => {}))?.wait?.cause === cause);
      }
    };
    await untilAllWait(WaitCause.PAUSED);
    await broker.call(Admin.method.resumeMailbox, { mailbox });
    await untilAllWait(WaitCause.STEP_COST);
    expect(await agent.request(taskOf('globex'))).toMatchObject({ outcome: 'succeeded' });
    expect(runsOf('acme', 'globex')).toEqual([1, 1]);
    await broker.call(Admin.method.removeThrottle, { mailboxes: mailbox });
    expect(await Promise.all(waiting)).toMatchObject([{ outcome: 'succeeded' }, { outcome: 'succeeded' }]);
    expect(runsOf('acme')).toEqual([3]);
  });

  test('a descendant is answered at the root unless its parent answers, and inherits the fairness key by default', async () => {
    const child = (text: string) => ({ mailbox, steps: [ask(text), returnNotes] });
    const steps: Step[] = [
      {
        do: 'delegate',
        task: child('Parent?'),
        inheritFairnessKey: false,
        answers: { 'Parent?': { text: 'private' } },
      },
      { do: 'delegate', task: child('Root?'), forward: true },
    ];
    const answers = { 'Root?': { text: 'public' } };
    const root = { ...task, fairnessKey: 'acme', steps };
    expect((await agent.request({ task: root, answers })).value).toEqual(['public']);
    expect((await agent.events(task)).events.filter(({ kind }) => kind.startsWith('subtask'))).toMatchObject([
      { kind: 'subtaskQuestion', content: { text: 'Root?' }, mailbox },
      { kind: 'subtaskQuestionClosed' },
    ]);
    const fairnessKeys = async (): Promise<string[]> => {
      const { records } = await broker.call(Broker.method.searchTasks, { mailbox });
      return records.map((record) => record.task!.fairnessKey).toSorted();
    };
    await until(async () => (await fairnessKeys()).length === 3);
    expect(await fairnessKeys()).toEqual(['', 'acme', 'acme']);
  });

  test('a child that was created without the fairness key is the same child for a run that inherits it', async () => {
    const child = { do: 'delegate', task: { mailbox, steps: [emit('child')] } } satisfies Step;
    const steps: Step[] = [
      step('first'),
      inAttempt(1, { ...child, inheritFairnessKey: false }, fail),
      inAttempt(2, child),
    ];
    const ended = await agent.request({ task: { ...task, fairnessKey: 'acme', steps } });
    expect(ended).toMatchObject({ outcome: 'succeeded', attempts: 2 });
    expect(runsOf('first', 'child')).toEqual([1, 1]);
  });
});

test.each(SDKS.map((sdk, index) => [sdk, SDKS[(index + 1) % SDKS.length]!]))(
  'a task that the %s SDK begins is continued by the %s SDK',
  async (firstSdk, secondSdk) => {
    const [first, second] = [drivers.get(firstSdk)!, drivers.get(secondSdk)!];
    const children = own('children');
    const requester = await second.connect(own('requester'), { address });
    await requester.work({ mailbox: children, concurrency: 1 });
    const child: Step = {
      do: 'delegate',
      task: { mailbox: children, steps: [emit('child')] },
      key: 'lookup',
    };
    const pay = step(
      'pay',
      output('c'),
      step('key', noteKey, returnNotes),
      child,
      inAttempt(1, emit('paying'), { do: 'awaitGate', text: own('handover') }, fail),
      noteKey,
      returnNotes,
    );
    const steps: Step[] = [
      output('a'),
      caught(step('primary', fail)),
      { do: 'ask', text: 'Refund 40 €?', boolean: true },
      { do: 'sleep', ms: 1 },
      {
        ...step('tool', output('b'), result({ list: [1, 0.5, null], text: 'ü'.repeat(CHUNK_BYTES) })),
        key: 'call-1',
      },
      pay,
      returnNotes,
    ];
    const beginner = await startWorker(first, 'first');
    const reading = requester.stream({ task: { ...task, steps } });
    await answerWhenAsked(requester, 'Refund 40 €?', { json: true });
    await first.event(own('paying'));
    // The task moves to the next worker only after the first one has stopped taking tasks.
    const stopped = beginner.stop({ mailbox });
    await until(async () => (await requester.listAgents({ mailbox })).length === 0);
    await beginner.openGate({ name: own('handover') });
    await stopped;
    await startWorker(second, 'second');

    const stream = await reading;
    expect(stream.text).toBe('abc');
    const key = expect.stringMatching(/^[0-9a-f]{32}$/);
    expect(valueOf(stream)).toEqual([
      { step: 'primary', message: 'over quota' },
      true,
      { list: [1, 0.5, null], text: 'ü'.repeat(CHUNK_BYTES) },
      [[key], expect.any(String), key],
    ]);
    expect(runsOf('primary', 'tool', 'key', 'child', 'pay')).toEqual([1, 1, 1, 1, 2]);
  },
);
