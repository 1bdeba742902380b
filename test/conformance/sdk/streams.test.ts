/** Streams, suspension, history and erasure, as all SDKs share them. Each scenario runs once for the driver of each SDK. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { TestBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import { freePort } from '../../support/network/ports.ts';
import { startProxy } from '../../support/network/proxy.ts';
import type { Agent } from './driver.ts';
import { Driver, DRIVERS } from './driver.ts';
import type { ContentSpec, EventSummary, Step, StreamSummary } from './protocol.ts';

/** The first run compiles the Go SDK, or installs the Python SDK. */
const PREPARE_MS = 600_000;
const CHUNK_BYTES = 1024;
const STREAM_BYTES = 32 * 1024;

const output = (...texts: string[]): Step => ({ do: 'output', chunks: texts.map((text) => ({ text })) });
const awaitGate = (text: string): Step => ({ do: 'awaitGate', text });
const result = (value: unknown): Step => ({ do: 'return', value });
const ask = (inputs: number, text: string): Step => ({ do: 'suspend', inputs, question: { text } });
const inAttempt = (attempt: number, ...steps: Step[]): Step => ({ do: 'when', attempt, steps });
const withInputs = (inputs: number, ...steps: Step[]): Step => ({ do: 'when', inputs, steps });
const fail: Step = { do: 'throw', error: { kind: 'quota', message: 'over quota' } };
const returnContinuation: Step = { do: 'returnContinuation' };

/** An event in one line, such as `2 output Once`. */
function lineOf(event: EventSummary): string {
  if (event.kind === 'attempt') return `${event.number} attempt ${event.attempt}`;
  if (event.kind === 'end') return `${event.number} end ${event.outcome}`;
  return `${event.number} ${event.kind} ${'text' in event.content ? event.content.text : '?'}`;
}

const linesOf = ({ events }: StreamSummary): string[] => events.map(lineOf);

describe.each(Object.entries(DRIVERS))('the %s SDK', (_sdk, prepare) => {
  let broker: TestBroker;
  let address: string;
  let driver: Driver;
  let worker: Agent;
  let requester: Agent;
  let scenarios = 0;
  let mailbox: string;
  /** The task of scenarios that have only one. */
  let task: { readonly mailbox: string; readonly id: string };
  const agents: Agent[] = [];

  /** Makes a name of an agent, a mailbox or a gate unique to the current scenario. */
  const own = (name: string): string => `${name}-${scenarios}`;

  async function connect(name: string, through = address): Promise<Agent> {
    const agent = await driver.connect(own(name), { address: through });
    agents.push(agent);
    return agent;
  }

  const untilAsked = (number: number): Promise<void> =>
    until(async () => (await requester.getQuestion(task))?.number === number);

  const questionsPutTo = ({ name }: Agent): string[] =>
    driver.events.filter((event) => event.startsWith(`${name}: `) && event.endsWith('?'));

  beforeAll(async () => {
    broker = new TestBroker({
      grpc: { port: await freePort() },
      data: { log: 'file' },
      delivery: { backoffInitialMs: '1ms' },
      limits: { chunkBytes: CHUNK_BYTES, streamBytes: STREAM_BYTES },
    });
    await broker.start();
    address = `127.0.0.1:${broker.embedded.grpcPort}`;
    driver = new Driver(await prepare(broker.dir));
  }, PREPARE_MS);

  beforeEach(async () => {
    scenarios++;
    mailbox = own('mailbox');
    task = { mailbox, id: 'task' };
    [worker, requester] = await Promise.all([connect('worker'), connect('requester')]);
    await worker.work({ mailbox, concurrency: 1 });
  });

  afterEach(async () => {
    await Promise.all(agents.splice(0).map((agent) => agent.close({})));
  });

  afterAll(async () => {
    await driver.kill();
    await broker.remove();
  });

  describe('output', () => {
    test('text, JSON and bytes arrive unchanged, and the stream ends with the result', async () => {
      const chunks: ContentSpec[] = [
        { text: 'Grüße \u{1F600}\u2028' },
        { json: { tool: 'search', arguments: [1, 0.5, null] } },
        { hex: '00ff80' },
        { text: '' },
        { text: '\n' },
      ];
      const steps: Step[] = [{ do: 'output', chunks }, result({ words: 1 })];
      expect(await requester.stream({ task: { mailbox, steps } })).toEqual({
        events: [
          { number: 1, kind: 'attempt', attempt: 1 },
          ...chunks.map((content, index) => ({ number: index + 2, kind: 'output', content })),
          { number: 7, kind: 'end', outcome: 'succeeded', error: '', value: { words: 1 }, incomplete: false },
        ],
        text: 'Grüße \u{1F600}\u2028\n',
      });
    });

    test('a burst of 1,000 chunks arrives complete and in order', async () => {
      const tokens = Array.from({ length: 1_000 }, (_, index) => `${index} `);
      const { events, text } = await requester.stream({ task: { mailbox, steps: [output(...tokens)] } });
      expect(text).toBe(tokens.join(''));
      expect(events.map(({ number }) => number)).toEqual(
        Array.from({ length: 1_002 }, (_, index) => index + 1),
      );
    });

    test('the stream of a task without output has only the end', async () => {
      const { events } = await requester.stream({ task: { mailbox, steps: [result({ words: 0 })] } });
      expect(events).toMatchObject([{ number: 1, kind: 'end', value: { words: 0 }, incomplete: false }]);
    });

    test('a reader can leave a running task, and continue from its cursor after the end', async () => {
      const steps = [output('a', 'b'), awaitGate(own('gate')), output('c')];
      const ended = requester.request({ task: { ...task, steps } });
      await until(async () => (await requester.getTask(task)) !== null);
      expect(linesOf(await requester.events({ ...task, limit: 2 }))).toEqual(['1 attempt 1', '2 output a']);
      await worker.openGate({ name: own('gate') });
      await ended;
      const rest = await requester.events({ ...task, after: 2 });
      expect(linesOf(rest)).toEqual(['3 output b', '4 output c', '5 end succeeded']);
      expect(await requester.events({ ...task, after: 5 })).toEqual({ events: [], text: '' });
    });

    test('reading the events of an unknown task fails with its id', async () => {
      await expect(requester.events({ mailbox, id: 'no-such-task' })).rejects.toThrow('no-such-task');
    });

    test('a retry starts the text over', async () => {
      const steps = [inAttempt(1, output('wrong'), fail), output('right')];
      const stream = await requester.stream({ task: { mailbox, steps } });
      expect(linesOf(stream)).toEqual([
        '1 attempt 1',
        '2 output wrong',
        '3 attempt 2',
        '4 output right',
        '5 end succeeded',
      ]);
      expect(stream.text).toBe('right');
    });

    test('a chunk above the limit is an error at the call, and later chunks are still sent', async () => {
      const chunks = [{ text: 'x'.repeat(CHUNK_BYTES) }];
      const steps: Step[] = [{ do: 'output', chunks, ignoreError: true }, output('small')];
      expect(await requester.stream({ task: { mailbox, steps } })).toMatchObject({ text: 'small' });
      const end = await requester.request({
        task: { mailbox, maxAttempts: 1, steps: [{ do: 'output', chunks }] },
      });
      expect(end).toMatchObject({ outcome: 'failed', error: expect.stringContaining(`${CHUNK_BYTES}`) });
    });

    test('a refused write fails the task without a retry, even if the handler ignores the error', async () => {
      const chunks = Array.from({ length: STREAM_BYTES / 1_000 + 2 }, () => ({ text: 'x'.repeat(1_000) }));
      const steps: Step[] = [{ do: 'output', chunks, ignoreError: true }, result('done')];
      expect(await requester.request({ task: { mailbox, steps } })).toMatchObject({
        outcome: 'failed',
        attempts: 1,
        error: expect.stringContaining('limits.streamBytes'),
      });
    });
  });

  describe('resuming', () => {
    const EXPECTED = [
      '1 attempt 1',
      '2 output before',
      '3 output during',
      '4 output after',
      '5 end succeeded',
    ];
    const stepsOf = (): Step[] => [
      output('before'),
      awaitGate(own('outage')),
      output('during'),
      { do: 'emit', text: own('written') },
      awaitGate(own('recovery')),
      output('after'),
    ];

    async function writeDuringOutage(): Promise<void> {
      await worker.openGate({ name: own('outage') });
      await driver.event(own('written'));
    }

    test('writer and reader continue across a broker restart, without a gap or a duplicate', async () => {
      const stream = requester.stream({ task: { mailbox, steps: stepsOf() } });
      await driver.event(`${requester.name}: event 2`);
      await broker.stop();
      await writeDuringOutage();
      await broker.start();
      await worker.openGate({ name: own('recovery') });
      expect(linesOf(await stream)).toEqual(EXPECTED);
    });

    test('a write that is lost with its connection is sent again, and the reader resumes', async () => {
      const proxy = await startProxy(broker.embedded.grpcPort);
      try {
        const proxied = await connect('proxied', proxy.address);
        await proxied.work({ mailbox: own('proxied'), concurrency: 1 });
        const stream = proxied.stream({ task: { mailbox: own('proxied'), steps: stepsOf() } });
        await driver.event(`${proxied.name}: event 2`);
        proxy.stall(true);
        await writeDuringOutage();
        proxy.cut();
        await worker.openGate({ name: own('recovery') });
        expect(linesOf(await stream)).toEqual(EXPECTED);
        await agents.pop()!.close({});
      } finally {
        await proxy.close();
      }
    });
  });

  describe('suspension', () => {
    test('a suspended task holds no worker, and continues elsewhere with its state and inputs', async () => {
      const steps: Step[] = [
        { do: 'suspend', inputs: 0, question: { json: { amount: 30 } }, state: { json: { step: 1 } } },
        ask(1, 'Sure?'),
        returnContinuation,
      ];
      const ended = requester.request({ task: { ...task, maxAttempts: 1, steps } });
      await untilAsked(2);
      expect(await requester.getQuestion(task)).toEqual({ number: 2, content: { json: { amount: 30 } } });
      expect(await requester.listTasks({ mailbox, states: ['suspended'], pageSize: 10 })).toMatchObject([
        { id: task.id, state: 'suspended' },
      ]);
      await worker.stop({ mailbox });
      const other = await connect('other');
      await other.work({ mailbox, concurrency: 1 });

      await requester.answer({ ...task, content: { text: 'yes' } });
      await untilAsked(4);
      await requester.answer({ ...task, content: { hex: '01ff' }, question: 4 });
      expect(await ended).toMatchObject({
        outcome: 'succeeded',
        executor: other.name,
        value: { state: { json: { step: 1 } }, inputs: [{ text: 'yes' }, { hex: '01ff' }] },
      });
    });

    test('a retry after a question keeps the text before the question', async () => {
      const steps = [
        withInputs(0, output('Hello. ')),
        ask(0, 'Name?'),
        inAttempt(1, output('wrong'), fail),
        output('Hi, Ann.'),
      ];
      const reading = requester.stream({ task: { ...task, steps } });
      await driver.event(`${requester.name}: event 3`);
      await requester.answer({ ...task, content: { text: 'Ann' } });
      const stream = await reading;
      expect(linesOf(stream)).toEqual([
        '1 attempt 1',
        '2 output Hello. ',
        '3 question Name?',
        '4 input Ann',
        '5 output wrong',
        '6 attempt 2',
        '7 output Hi, Ann.',
        '8 end succeeded',
      ]);
      expect(stream.text).toBe('Hello. Hi, Ann.');
    });

    test('a repeated input id and a late answer do not answer the next question', async () => {
      const steps = [ask(0, 'First?'), ask(1, 'Second?'), returnContinuation];
      const ended = requester.request({ task: { ...task, steps } });
      await untilAsked(2);
      const first = { ...task, content: { text: 'one' }, inputId: 'first' };
      expect(await requester.answer(first)).toBe(false);
      await untilAsked(4);
      expect(await requester.answer(first)).toBe(true);
      await expect(requester.answer({ ...task, content: { text: 'late' }, question: 2 })).rejects.toThrow(
        /question/,
      );
      await expect(requester.answer({ ...task, content: { text: 'late' } })).rejects.toThrow(
        /number 4: "Second\?"; pass the number in .*question/i,
      );
      await requester.answer({ ...task, content: { text: 'two' }, question: 4 });
      expect((await ended).value).toEqual({ state: null, inputs: [{ text: 'one' }, { text: 'two' }] });
    });

    test('the next attempt gets the state that was saved last', async () => {
      const save = (page: number): Step => ({ do: 'save', state: { json: { page } } });
      const steps = [inAttempt(1, save(1), save(2), fail), returnContinuation];
      expect(await requester.request({ task: { mailbox, steps } })).toMatchObject({
        attempts: 2,
        value: { state: { json: { page: 2 } }, inputs: [] },
      });
    });
  });

  describe('the callback for questions', () => {
    const steps = [ask(0, 'Name?'), ask(1, 'Age?'), returnContinuation];
    const answers = { 'Name?': { text: 'Ann' }, 'Age?': { json: { years: 7 } } };

    test('the callback answers each question of a request', async () => {
      const { value } = await requester.request({ task: { mailbox, steps }, answers });
      expect(value).toEqual({ state: null, inputs: Object.values(answers) });
    });

    test('a request with a callback works for a task that asks nothing', async () => {
      expect(await requester.request({ task: { mailbox }, answers })).toMatchObject({ outcome: 'succeeded' });
    });

    test('an error of the callback rejects the request, and cancels the task', async () => {
      await expect(requester.request({ task: { ...task, steps }, answers: {} })).rejects.toThrow('no answer');
      await until(async () => (await requester.getTask(task))?.state === 'cancelled');
    });

    test('a repeated request of a kept id is asked only the open question', async () => {
      const kept = { ...task, keepResult: true, steps };
      await expect(requester.request({ task: kept, answers: { 'Name?': { text: 'Bea' } } })).rejects.toThrow(
        'no answer',
      );
      const second = await connect('second');
      const { value } = await second.request({ task: kept, answers });
      expect(value).toEqual({ state: null, inputs: [{ text: 'Bea' }, answers['Age?']] });
      expect(questionsPutTo(second)).toEqual([`${second.name}: Age?`]);
    });
  });

  describe('history', () => {
    test('getting a retained task returns its record, and its events have the result', async () => {
      await requester.request({ task: { ...task, retain: true, steps: [result({ words: 3 })] } });
      const record = {
        id: task.id,
        outcome: 'succeeded',
        executor: worker.name,
        attempts: 1,
        value: { words: 3 },
      };
      expect(await requester.getRecord(task)).toEqual(record);
      expect((await requester.events(task)).events).toMatchObject([
        { value: { words: 3 }, incomplete: false },
      ]);
    });

    test('a search reads all pages, and filters by state and text', async () => {
      for (const id of ['a', 'b', 'c', 'd'])
        await requester.request({ task: { mailbox, id, steps: [result({ found: `needle-${id}` })] } });
      await requester.request({ task: { mailbox, id: 'e', maxAttempts: 1, steps: [fail] } });
      const idsOf = async (filters: object): Promise<string[]> =>
        (await requester.search({ mailbox, pageSize: 2, ...filters })).map(({ id }) => id);
      await until(async () => (await idsOf({})).length === 5);
      expect((await idsOf({})).toSorted()).toEqual(['a', 'b', 'c', 'd', 'e']);
      expect(await idsOf({ states: ['failed'] })).toEqual(['e']);
      expect(await requester.search({ mailbox, text: 'needle-c', pageSize: 2 })).toEqual([
        { id: 'c', outcome: 'succeeded', executor: worker.name, attempts: 1, value: { found: 'needle-c' } },
      ]);
    });
  });

  describe('erasure', () => {
    test('a dry run counts, and an erasure deletes a task with its sub-task and ends', async () => {
      const child = { mailbox: own('children'), steps: [result('personal')] };
      await worker.work({ mailbox: child.mailbox, concurrency: 1 });
      await requester.request({ task: { ...task, retain: true, steps: [{ do: 'delegate', task: child }] } });
      const counted = await requester.erase({ selector: { task }, dryRun: true });
      expect(counted).toMatchObject({
        selects: 'task',
        dryRun: true,
        state: 'done',
        tasks: 2,
        unfinished: 0,
      });
      expect(await requester.getRecord(task)).not.toBeNull();

      const { id, ...deleted } = await requester.erase({ selector: { task } });
      expect(deleted).toMatchObject({ dryRun: false, isDeleted: true, tasks: 2 });
      expect(await requester.getRecord(task)).toBeNull();
      const done = await requester.waitForErasure({ id });
      expect(done).toEqual({ ...deleted, id, state: 'done' });
      expect(await requester.getErasure({ id })).toEqual(done);
      expect(await requester.listErasures({})).toEqual([done]);
    });

    test.each([
      ['conversation', { contextId: 'chat-9' }],
      ['header', { header: { name: 'user', value: 'u-17' } }],
    ])('a call that selects by %s need not wait', async (selects, selector) => {
      const started = await requester.erase({ selector, dryRun: true, until: 'started' });
      expect(started).toMatchObject({ selects, state: 'deleting', isDeleted: false });
    });

    test('an empty selector is refused, and an unknown erasure is not found', async () => {
      await expect(requester.erase({ selector: { contextId: '' } })).rejects.toThrow('must not be empty');
      expect(await requester.getErasure({ id: 'unknown' })).toBeNull();
      await expect(requester.waitForErasure({ id: 'unknown' })).rejects.toThrow('no erasure with that id');
    });
  });
});
