/** How the SDKs wait for an unavailable service. */
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { TaskSteps } from '../../../src/api/tasks/steps.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker, WaitCause } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { EventPage } from '../../../src/wire/native/streams/event-page.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { longTest } from '../../support/full-form.ts';
import { eventually } from '../../support/nats/fixtures.ts';
import { createMockServer } from '../../support/network/mock-server.ts';
import type { Agent, Command } from './driver.ts';
import { Driver, DRIVERS } from './driver.ts';
import type { Step, TaskEnd } from './protocol.ts';

/** The first run compiles the Go SDK, or installs the Python SDK. */
const PREPARE_MS = 600_000;
/** Above the attempts of the tasks, and above the default tries of a step. */
const DOWN: Fault[] = [503, 429, 'reset', 'cut', 529, 408];

/** A status, a lost connection before or within the body, or a 429 that asks for a delay of ten minutes. */
type Fault = number | 'reset' | 'cut' | 'later';

/** The number of requests of the current test, by name. */
let calls: Record<string, number> = {};
const service = createMockServer((request, response) => {
  const [, name = '', ...faults] = request.url!.split('/');
  const fault = faults[(calls[name] = (calls[name] ?? 0) + 1) - 1] ?? '200';
  response.setHeader('connection', 'close');
  if (fault === 'reset') response.destroy();
  else if (fault === 'cut')
    response.writeHead(200, { 'content-length': 9 }).write('a', () => response.destroy());
  else if (fault === 'later') response.writeHead(429, { 'retry-after': 600 }).end();
  else response.writeHead(Number(fault)).end();
});

const output = (text: string): Step => ({ do: 'output', chunks: [{ text }] });
const step = (name: string, ...steps: Step[]): Step & { do: 'step' } => ({ do: 'step', name, steps });
const caught = (...steps: Step[]): Step => ({ do: 'try', steps });
const parallel = (...branches: Step[][]): Step => ({ do: 'parallel', branches });

/** A step whose first requests fail. It emits its name after the response, or with `isStreamed` before the response. */
function call(name: string, faults: Fault[] = [], isStreamed = false): Step & { do: 'step' } {
  const text = [`http://127.0.0.1:${(service.address() as AddressInfo).port}`, name, ...faults].join('/');
  const steps: Step[] = [{ do: 'fetch', text }, output(name)];
  return step(name, ...(isStreamed ? steps.reverse() : steps));
}

const waiting = (...given: Parameters<typeof call>): Step => ({ ...call(...given), outageMs: 0 });
const model = (...given: Parameters<typeof call>): Step => ({ ...call(...given), role: 'model' });
const tool = (...steps: Step[]): Step => ({ ...step('tool', ...steps), role: 'framework' });

const broker = new TestBroker({ delivery: { backoffInitialMs: '1ms', backoffMaxMs: '2ms' } });
let scenarios = 0;

beforeAll(() => Promise.all([broker.start(), once(service.listen(0, '127.0.0.1'), 'listening')]));
afterAll(() => Promise.all([broker.remove(), service[Symbol.asyncDispose]()]));

describe.each(Object.entries(DRIVERS))('the %s SDK', (sdk, prepare) => {
  let command: Command;
  let driver: Driver;
  let agent: Agent;
  let mailbox: string;
  const id = 'task';

  async function start(retry = true, address = `127.0.0.1:${broker.embedded.grpcPort}`): Promise<void> {
    agent = await driver.connect(`worker-${++scenarios}`, { address });
    await agent.work({ mailbox, concurrency: 2, retry });
  }

  async function run(...steps: Step[]): Promise<TaskEnd & { text: string; warnings: string[] }> {
    const task = { mailbox, id, steps, maxAttempts: 2, retain: true };
    const end = await agent.request({ task, answers: { 'Sure?': { json: true } } });
    const { text } = await agent.events({ mailbox, id });
    const { task: view, record } = await broker.call(Broker.method.getTask, {
      mailbox,
      taskId: id,
      includeHistory: true,
    });
    return { ...end, text, warnings: (record ?? view)!.replayWarnings.map(({ kind }) => kind) };
  }

  async function expectText(text: unknown, ...steps: Step[]): Promise<void> {
    expect(await run(...steps)).toMatchObject({
      error: '',
      outcome: 'succeeded',
      attempts: 1,
      text,
      warnings: [],
    });
  }

  async function replay(confirm = false): Promise<void> {
    await broker.call(Admin.method.replayDeadLetters, { mailbox, confirm });
    expect((await agent.events({ mailbox, id })).events.at(-1)).toMatchObject({ outcome: 'succeeded' });
  }

  beforeAll(async () => {
    driver = new Driver((command = await prepare(broker.dir)));
  }, PREPARE_MS);

  beforeEach(() => {
    [mailbox, calls] = [`mailbox-${++scenarios}`, {}];
    return start();
  });

  afterAll(() => driver.kill());

  test('a refused try costs nothing, and one that may have been served costs its estimate', async () => {
    const faults: Fault[] = [429, 503, 529, 429, 'cut', 408, 504];
    const steps: Step[] = [{ ...call('a', faults), outageMs: 0, cost: 10 }];
    steps.push({ ...call('streamed', [503], true), outageMs: 0, cost: 1 });
    const { outcome, error } = await agent.request({ task: { mailbox, id, steps, budget: 42 } });
    expect({ outcome, error }).toEqual({ outcome: 'succeeded', error: '' });
    const { tasks } = await broker.call(Broker.method.getTaskTree, { mailbox, taskId: id });
    expect(Number(tasks[0]!.totalCost)).toBe(42);
    const { total } = await broker.call(Broker.method.getCost, { mailbox });
    expect([total!.cost ?? 0n, total!.estimatedCost]).toEqual([0n, 42n]);
  });

  test.each([
    [429, false, 0],
    [500, false, 10],
    [429, true, 10],
  ])(
    'a handler without steps that fails with %i (after output: %s) costs %i',
    async (status, isStreamed, cost) => {
      const { steps } = call('a', [status], isStreamed);
      await agent.request({ task: { mailbox, id, steps, cost: 10, maxAttempts: 1 } });
      const { tasks } = await broker.call(Broker.method.getTaskTree, { mailbox, taskId: id });
      expect(Number(tasks[0]!.cost)).toBe(cost);
    },
  );

  describe.each(Object.entries(sdk === 'Go' ? { waiting } : { waiting, model }))(
    'a %s step',
    (kind, failing) => {
      test('uses no attempt, repeats nothing else, and leaves the undisturbed text', async () => {
        const before: Step[] = [
          call('a'),
          { do: 'ask', text: 'Sure?' },
          output('-'),
          { do: 'sleep', ms: 1 },
          call('b'),
        ];
        await expectText('a-bcd', ...before, failing('c', DOWN, true), failing('d', DOWN));
        expect(calls).toEqual({ a: 1, b: 1, c: 7, d: 7 });
      });

      test('stores no output again', async () => {
        const long = step('long', ...Array<Step>(150).fill(output('.')));
        const child: Step = { do: 'delegate', task: { mailbox, steps: [] } };
        const branches = parallel([call('a'), call('b')], [call('c')]);
        const inner = step('outer', output('-'), call('d'), failing('e', DOWN));
        await expectText(
          expect.stringMatching(/^-\.{150}[abc]{3}-def$/),
          output('-'),
          long,
          child,
          branches,
          inner,
          failing('f', [503]),
        );
        const { events, text } = await agent.events({ mailbox, id });
        expect(events.filter((event) => event.kind === 'output')).toHaveLength(text.length);
      });

      test('postpones from inside other steps', async () => {
        await expectText('abc', step('outer', tool(call('a'), failing('b', DOWN, true)), call('c')));
        expect(calls).toEqual({ a: 1, b: 7, c: 1 });
      });

      test('postpones concurrent branches, beside a sub-task that meets the outage too', async () => {
        const child: Step = { do: 'delegate', task: { mailbox, steps: [failing('c', DOWN)] } };
        await expectText(
          expect.stringMatching(/^(ab|ba)$/),
          parallel([child], [failing('a', DOWN)], [failing('b', DOWN, true)]),
        );
        expect(calls).toEqual({ a: 7, b: 7, c: 7 });
      });

      test('does not repeat a hopeless request before a replay', async () => {
        expect(await run(call('a'), failing('b', [503, 400, ...DOWN]))).toMatchObject({ outcome: 'failed' });
        expect(calls).toEqual({ a: 1, b: 2 });
        await replay();
        expect(calls).toEqual({ a: 1, b: 9 });
      });

      test('names the cause, and honours Retry-After', async () => {
        const before = Date.now();
        await agent.publish({ task: { mailbox, id, steps: [failing('a', ['later'])] } });
        await eventually(async () => {
          const { wait } = await broker.call(Broker.method.getTask, { mailbox, taskId: id, explain: true });
          expect(wait).toMatchObject({ cause: WaitCause.OUTAGE, error: expect.stringContaining('429') });
          expect(Number(wait!.untilMs)).toBeGreaterThan(before + 590_000);
        });
      });

      test('keeps its serial key', async () => {
        const task = { mailbox, serialKey: 'chat' };
        await agent.publish({ task: { ...task, steps: [failing('a', DOWN), call('b')] } });
        await agent.request({ task: { ...task, steps: [call('c')] } });
        expect(Object.keys(calls)).toEqual(['a', 'b', 'c']);
      });

      longTest('continues after a crash of its worker', async () => {
        const hang: Step[] = [{ do: 'emit', text: mailbox }, { do: 'awaitAbort' }];
        const crash: Step = { do: 'when', attempt: 1, steps: hang };
        const steps = [call('a'), caught(failing('b', [503], true)), crash, failing('c', DOWN)];
        await agent.publish({ task: { mailbox, id, steps, retain: true } });
        await driver.event(mailbox);
        await driver.kill();
        driver = new Driver(command);
        await start();
        expect((await agent.events({ mailbox, id })).text).toBe('abc');
        expect(calls).toEqual({ a: 1, b: 2, c: 7 });
      });
    },
  );

  test('a run reads no chunks of earlier answers, after a wait or a postponement', async () => {
    using read = jest.spyOn(TaskSteps.prototype, 'readJournal');
    const bytesAfter = async (tokens: number): Promise<number> => {
      [mailbox, calls] = [`${mailbox}-${tokens}`, {}];
      await start();
      read.mockClear();
      const answer = step('answer', { do: 'output', chunks: Array(tokens).fill({ text: '.' }) });
      const later = [output('-'), call('a'), waiting('b', [503], true)];
      await expectText(
        `${'.'.repeat(2 * tokens)}-ab`,
        answer,
        answer,
        { do: 'ask', text: 'Sure?' },
        ...later,
      );
      const pages = await Promise.all(read.mock.results.map(({ value }) => value as Promise<EventPage>));
      return pages.reduce((sum, { bytes }) => sum + bytes.length, 0);
    };
    const few = await bytesAfter(110);
    expect(await bytesAfter(1100)).toBeLessThan(2 * few);
  });

  test('only other errors count as tries, and the handler sees no outage', async () => {
    await expectText('a', caught(waiting('a', [401, ...DOWN])), caught(waiting('b', [401, 503, 401])));
    expect(calls).toEqual({ a: 8, b: 3 });
  });

  test('an outage that lasts too long ends with a final error', async () => {
    const brief = { ...call('a', Array<Fault>(99).fill(503)), outageMs: 1 };
    expect(await run(brief)).toMatchObject({
      outcome: 'failed',
      attempts: 1,
      error: expect.stringContaining('503'),
    });
  });

  test.each([
    { clock: 'ahead', aheadMs: 120_000, outageMs: 60_000, outcome: 'succeeded' },
    { clock: 'behind', aheadMs: -120_000, outageMs: 1, outcome: 'failed' },
  ])(
    'an outage has its duration on a worker whose clock is $clock',
    async ({ aheadMs, outageMs, outcome }) => {
      // The broker runs in this process, and the worker in another one.
      const { now } = Date;
      using _clock = jest.spyOn(Date, 'now').mockImplementation(() => now() - aheadMs);
      const skewed = new TestBroker({});
      try {
        await skewed.start();
        await start(true, `127.0.0.1:${skewed.embedded.grpcPort}`);
        const steps = [{ ...call('a', DOWN), outageMs }];
        expect(await agent.request({ task: { mailbox, steps } })).toMatchObject({ outcome });
        await agent.close({});
      } finally {
        await skewed.remove();
      }
    },
  );

  test('the duration begins again with each finished inner step', async () => {
    const agentStep = step('agent', tool(...[...'abcd'].map((name) => call(name, [503]))));
    mailbox += '-plain';
    await start(false);
    await expectText('abcd', { ...agentStep, outageMs: 1 });
  });

  if (sdk === 'Go') return;

  test('a fallback comes first, and later runs take it again', async () => {
    await expectText('bc', caught(model('a', DOWN, true)), model('b'), model('c', DOWN));
    expect(calls).toEqual({ a: 1, b: 1, c: 7 });
  });

  test('the first model is called again if its fallback has failed too', async () => {
    await expectText('a', {
      do: 'compensate',
      steps: [model('a', [503, 503])],
      undo: [caught(model('b', DOWN)), model('c', DOWN)],
    });
    expect(calls).toEqual({ a: 3, b: 2, c: 2 });
  });

  const booking = (): Step => ({ do: 'compensate', steps: [model('a', [503])], undo: [call('undo')] });
  const COMPENSATED = { outcome: 'failed', attempts: 1, error: expect.stringContaining('OUTAGE_RETRY') };

  test('with `retry`, a compensation makes the error final', async () => {
    expect(await run(booking())).toMatchObject(COMPENSATED);
    await expect(replay()).rejects.toThrow('undone');
    await replay(true);
    expect(calls).toEqual({ a: 2, undo: 1 });
  });

  test.each([
    ['a step', () => step('outer', booking())],
    ['a branch', () => parallel([booking()], [model('b')])],
  ])('that also holds inside %s', async (_where, program) => {
    expect(await run(program())).toMatchObject(COMPENSATED);
    expect(calls).toMatchObject({ a: 1, undo: 1 });
    await expect(replay()).rejects.toThrow('undone');
    await replay(true);
  });

  test('without `retry`, a compensation makes the error final too', async () => {
    mailbox += '-plain';
    await start(false);
    expect(await run(booking())).toMatchObject({ outcome: 'failed', warnings: [] });
    expect(calls).toMatchObject({ a: 1, undo: 1 });
  });

  test('a waiting step around an agent keeps the outage from the compensation', async () => {
    const agentStep = { ...step('agent', model('a'), model('b', DOWN, true)), outageMs: 0 };
    await expectText('ab', { do: 'compensate', steps: [agentStep], undo: [call('undo')] });
    expect(calls).toEqual({ a: 1, b: 7 });
  });

  test.each([
    ['a bad key', () => model('a', [401, 401])],
    ['the error of a tool', () => tool(...call('a', DOWN).steps)],
  ])('%s is no outage', async (_what, program) => {
    mailbox += '-plain';
    await start(false);
    expect(await run(program())).toMatchObject({ outcome: 'failed', attempts: 2 });
  });

  longTest(
    'the postponements of an hour fit the journal of a long answer',
    async () => {
      // With the default delays, an hour has fewer postponements. Each response is cut off, so the output is repeated.
      const text = 'x'.repeat(50_000);
      await expectText(`${text}a`, step('long', output(text)), model('a', Array<Fault>(130).fill(503), true));
    },
    PREPARE_MS,
  );
});
