/** The behaviour that all SDKs share. Each scenario runs against a real broker, once for the driver of each SDK. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import type { LocalSession } from '../../../src/broker/sessions/registry.ts';
import { Admin, connect as connectHub, PermanentError } from '../../../src/client/index.ts';
import { namedPartition } from '../../../src/core/placement/partition-id.ts';
import type { TaskView } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Broker, TaskState, WaitCause } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import type { Proxy } from '../../support/network/proxy.ts';
import { startProxy } from '../../support/network/proxy.ts';
import type { Agent, Command } from './driver.ts';
import { Driver, DRIVERS } from './driver.ts';
import type { BadValue, ErrorSpec, Step, TaskSpec } from './protocol.ts';

const TOKEN = 'token-of-the-scenarios';
const HOUR_MS = 3_600_000;
/** The first run compiles the Go SDK, or installs the Python SDK. */
const PREPARE_MS = 600_000;

const progress = (text: string): Step => ({ do: 'progress', text });
const emit = (text: string): Step => ({ do: 'emit', text });
const awaitGate = (text: string): Step => ({ do: 'awaitGate', text });
const awaitAbort: Step = { do: 'awaitAbort' };
const answer = (value: unknown): Step => ({ do: 'return', value });
const delegate = (task: TaskSpec, options?: { key?: string; forward?: boolean }): Step => ({
  do: 'delegate',
  task,
  ...options,
});
const fail = (error: ErrorSpec): Step => ({ do: 'throw', error });

const quota = (message: string, cause?: ErrorSpec): ErrorSpec => ({
  kind: 'quota',
  message,
  ...(cause && { cause }),
});
const group = (...members: ErrorSpec[]): ErrorSpec => ({ kind: 'group', message: 'several', members });
const later = (hours: number): ErrorSpec => ({ kind: 'later', message: 'busy', ms: hours * HOUR_MS });
const permanent: ErrorSpec = { kind: 'permanent', message: 'no such page' };

describe.each(Object.entries(DRIVERS))('the %s SDK', (sdk, prepare) => {
  let broker: TestBroker;
  let secured: TestBroker;
  let command: Command;
  let driver: Driver;
  let worker: Agent;
  let requester: Agent;
  let scenarios = 0;
  let mailbox: string;
  const drivers: Driver[] = [];

  const addressOf = ({ embedded }: TestBroker): string => `127.0.0.1:${embedded.grpcPort}`;
  /** Makes a name of an agent, a mailbox, a gate or an event unique to the current scenario. */
  const own = (name: string): string => `${name}-${scenarios}`;
  const connect = (name: string): Promise<Agent> => driver.connect(own(name), { address: addressOf(broker) });

  function startDriver(env?: Record<string, string>): Driver {
    drivers.push(new Driver(command, env));
    return drivers.at(-1)!;
  }

  /** Waits until the broker's own view of a task matches, and returns that view. */
  async function viewWhen(
    task: { readonly mailbox: string; readonly id: string },
    matches: (view: TaskView) => boolean,
  ): Promise<TaskView> {
    let view: TaskView | undefined;
    await until(async () => {
      ({ task: view } = await broker.call(Broker.method.getTask, { mailbox: task.mailbox, taskId: task.id }));
      return matches(view!);
    });
    return view!;
  }

  beforeAll(async () => {
    broker = new TestBroker({ delivery: { backoffInitialMs: '1ms', throttles: ['throttled-*=1'] } });
    secured = new TestBroker({ auth: { tokens: [TOKEN], adminTokens: ['token-of-the-administrator'] } });
    await Promise.all([broker.start(), secured.start()]);
    command = await prepare(broker.dir);
    driver = new Driver(command);
  }, PREPARE_MS);

  beforeEach(async () => {
    scenarios++;
    mailbox = own('mailbox');
    [worker, requester] = await Promise.all([connect('worker'), connect('requester')]);
    await worker.work({ mailbox, concurrency: 10 });
  });

  afterEach(async () => {
    await Promise.all([worker.close({}), requester.close({}), ...drivers.splice(0).map((one) => one.kill())]);
  });

  afterAll(async () => {
    await driver.kill();
    await Promise.all([broker.remove(), secured.remove()]);
  });

  describe('requests', () => {
    test('a request returns the value of the handler and the name of its executor', async () => {
      const value = { text: 'Grüße \u{1F600}\u2028', list: [1, 0.5, true, null], nested: { empty: {} } };
      expect(await requester.request({ task: { mailbox, steps: [answer(value)] } })).toEqual({
        outcome: 'succeeded',
        executor: worker.name,
        attempts: 1,
        error: '',
        value,
        progress: [],
      });
    });

    test('a handler that returns the result of its sub-task passes the payload on', async () => {
      const steps = [delegate({ mailbox, steps: [answer({ pages: 3 })] }, { forward: true })];
      expect((await requester.request({ task: { mailbox, steps } })).value).toEqual({ pages: 3 });
    });

    test('progress reaches the requester while the handler runs', async () => {
      const steps = [progress('begun'), awaitGate(own('gate'))];
      const ended = requester.request({ task: { mailbox, steps } });
      await driver.event(`${requester.name}: begun`);
      await worker.openGate({ name: own('gate') });
      expect(await ended).toMatchObject({ outcome: 'succeeded', progress: ['begun'] });
    });

    test('the last progress report before a handler returns arrives before the result', async () => {
      for (let round = 0; round < 10; round++) {
        const end = await requester.request({
          task: { mailbox, steps: [progress('first'), progress('last')] },
        });
        expect(end.progress.at(-1)).toBe('last');
      }
    });

    test.each(['stays connected', 'has disconnected'])(
      'a second requester of a kept id gets progress and result if the first %s',
      async (first) => {
        const steps = [progress('one'), awaitGate(own('one')), progress('two'), awaitGate(own('two'))];
        const task = { mailbox, id: 'kept', keepResult: true, steps: [...steps, answer({ words: 3 })] };
        const firstEnd = requester.request({ task }).catch((error: unknown) => error);
        await driver.event(`${requester.name}: one`);
        if (first === 'has disconnected') await requester.close({});

        const second = await connect('second');
        const secondEnd = second.request({ task });
        for (const report of ['one', 'two']) {
          await driver.event(`${second.name}: ${report}`);
          await worker.openGate({ name: own(report) });
        }
        const expected = { outcome: 'succeeded', attempts: 1, value: { words: 3 }, progress: ['one', 'two'] };
        expect(await secondEnd).toMatchObject(expected);
        expect(await firstEnd).toEqual(
          first === 'has disconnected' ? expect.any(Error) : expect.objectContaining(expected),
        );
        await second.close({});
      },
    );
  });

  describe('duplicates', () => {
    test('a publish reports whether its id is in use, by a waiting or by a finished task', async () => {
      const waiting = { mailbox: own('idle'), id: 'order' };
      expect(await requester.publish({ task: waiting })).toBe(false);
      expect(await requester.publish({ task: waiting })).toBe(true);
      await requester.publish({ task: { mailbox, id: 'order' } });
      await until(async () => {
        const { task } = await broker.call(Broker.method.getTask, { mailbox, taskId: 'order' });
        return task?.state === TaskState.SUCCEEDED;
      });
      expect(await requester.publish({ task: { mailbox, id: 'order' } })).toBe(true);
    });

    test('each task of a batch has its own answer, and a generated id is never a duplicate', async () => {
      expect(await requester.publish({ task: { mailbox } })).toBe(false);
      await requester.publish({ task: { mailbox, id: 'used' } });
      const tasks = [{ mailbox }, { mailbox, id: 'used' }, { mailbox, id: 'new' }, { mailbox, id: 'new' }];
      expect(await requester.publishBatch({ tasks })).toEqual([false, true, false, true]);
    });

    test("a request with another payload is refused, and never gets the other task's result", async () => {
      const task = { mailbox, id: 'order', keepResult: true };
      const steps = [progress('paying'), awaitGate(own('pay')), answer({ by: 'Ann' })];
      const other = { task: { ...task, steps: [answer('Bob')] } };
      const refusal = /task order in \S+ has another payload/;
      const first = requester.request({ task: { ...task, steps } });
      await driver.event(`${requester.name}: paying`);
      await expect(requester.request(other)).rejects.toThrow(refusal);
      await worker.openGate({ name: own('pay') });
      expect(await first).toMatchObject({ value: { by: 'Ann' } });
      await expect(requester.request(other)).rejects.toThrow(refusal);
      await expect(requester.publish(other)).rejects.toThrow(refusal);
    });

    test('a refused request leaves the unread result of the other task', async () => {
      const task = { mailbox, id: 'unread', steps: [answer('Ann')] };
      const unread = async () =>
        (await broker.call(Broker.method.listTasks, { mailbox: `reply:${requester.name}` })).tasks.length;
      const payload = Buffer.from(JSON.stringify(task.steps));
      const tasks = [
        { to: mailbox, id: task.id, requester: requester.name, payload, contentType: 'application/json' },
      ];
      await broker.call(Broker.method.publish, { tasks });
      await until(async () => (await unread()) === 1);
      const other = { task: { ...task, steps: [answer('Bob')] } };
      await expect(requester.request(other)).rejects.toThrow(/has another payload/);
      await requester.request({ task: { mailbox } });
      await until(async () => (await unread()) === 1);
    });

    test('the answer for a broadcast with a chosen id is unknown', async () => {
      expect(await requester.publish({ task: { mailbox: '*', id: own('broadcast') } })).toBeNull();
    });
  });

  test('a second requester gets a kept result without asking to keep it', async () => {
    const task = { mailbox, id: 'kept', steps: [answer({ by: 'first' })] };
    await requester.request({ task: { ...task, keepResult: true } });
    const second = await connect('second');
    expect(await second.request({ task })).toMatchObject({ value: { by: 'first' } });
  });

  test.each(['is queued', 'has succeeded'])(
    'a repeated request ignores the unread failure of a replayed task that %s',
    async (state) => {
      const task = { mailbox: own('repaired'), id: 'kept', keepResult: true, steps: [] };
      await using hub = await connectHub({ address: addressOf(broker), env: {}, logger: false });
      const unread = async () =>
        (await hub.call(Broker.method.listTasks, { mailbox: `reply:${requester.name}` })).tasks.length;
      const repair = () => hub.work(task.mailbox, () => ({ paid: 40 }));
      const faulty = await hub.work(task.mailbox, () => Promise.reject(new PermanentError('bad prompt')));
      await broker.call(Broker.method.publish, {
        tasks: [{ ...task, to: task.mailbox, requester: requester.name, payload: Buffer.from('[]') }],
      });
      await until(async () => (await unread()) === 1);
      await faulty.close();
      await hub.call(Admin.method.replayDeadLetters, { mailbox: task.mailbox });
      if (state === 'has succeeded') {
        await repair();
        await until(async () => (await unread()) === 2);
      }
      const end = requester.request({ task });
      if (state === 'is queued') {
        await until(async () => (await unread()) === 0);
        await repair();
      }
      expect(await end).toMatchObject({ outcome: 'succeeded', value: { paid: 40 } });
    },
  );

  describe.each(['a cancel', 'its time limit'])('a handler that is aborted by %s', (cause) => {
    /** Publishes a task that can be aborted, and returns the function that aborts it once it runs. */
    async function publishAbortable(target: string, steps: readonly Step[]): Promise<() => Promise<unknown>> {
      const task = { mailbox: target, id: 'aborted' };
      const [started, expire] = [`${target} started`, `${target} expire`];
      const timed: Step[] = cause === 'a cancel' ? [] : [{ do: 'expireAtGate', text: expire }];
      await requester.publish({
        task: { ...task, maxRunMs: HOUR_MS, maxAttempts: 1, steps: [...timed, emit(started), ...steps] },
      });
      await driver.event(started);
      return () => (cause === 'a cancel' ? requester.cancel(task) : worker.openGate({ name: expire }));
    }

    /** Occupies a slot of `target` with a handler that goes on after its abort until the gate `target` opens. */
    async function occupy(target: string): Promise<void> {
      const steps = [awaitAbort, emit(`${target} aborted`), awaitGate(target), emit(`${target} returned`)];
      const abort = await publishAbortable(target, steps);
      await abort();
      await driver.event(`${target} aborted`);
      await requester.publish({ task: { mailbox: target, id: 'next', steps: [emit(`${target} next`)] } });
    }

    test('keeps its slot in the concurrency of its worker until it returns', async () => {
      const single = own('single');
      await worker.work({ mailbox: single, concurrency: 1 });
      await occupy(single);
      // A round trip through the same connection, so that the worker has had the chance to start the next task.
      await requester.request({ task: { mailbox } });
      await worker.openGate({ name: single });
      await driver.event(`${single} next`);
      expect(driver.events.filter((event) => event.startsWith(`${single} `)).slice(-2)).toEqual([
        `${single} returned`,
        `${single} next`,
      ]);
    });

    test('does not use up the time limit of the task that waits for its slot', async () => {
      const single = own('single');
      await worker.work({ mailbox: single, concurrency: 1 });
      const abort = await publishAbortable(single, [awaitAbort, emit(own('aborted')), awaitGate(single)]);
      await abort();
      await driver.event(own('aborted'));
      // The task in `mailbox` starts later with the same limit, so the limit of `next` has passed when it is dead.
      const limited = { id: 'next', maxRunMs: 1500, maxAttempts: 1, steps: [emit(own('next')), awaitAbort] };
      await requester.publish({ task: { ...limited, mailbox: single } });
      await requester.publish({ task: { ...limited, mailbox, steps: [awaitAbort] } });
      await viewWhen({ mailbox, id: 'next' }, ({ state }) => state === TaskState.DEAD);
      await worker.openGate({ name: single });
      await driver.event(own('next'));
      // Its own limit applies again once it has started.
      await viewWhen({ mailbox: single, id: 'next' }, ({ state }) => state === TaskState.DEAD);
    });

    test('keeps its slot in a throttle until it returns, and no longer', async () => {
      // The grace time of `control` ends first. So only a release can start the next task of `target` before that one.
      const [control, target] = [own('throttled-control'), own('throttled-target')];
      for (const each of [control, target]) {
        await worker.work({ mailbox: each, concurrency: 10 });
        await occupy(each);
      }
      await requester.request({ task: { mailbox } });
      const waitsFor = async (each: string): Promise<WaitCause> =>
        (await viewWhen({ mailbox: each, id: 'next' }, () => true)).waitsFor;
      expect(await waitsFor(target)).toBe(WaitCause.THROTTLE);
      await worker.openGate({ name: target });
      await driver.event(`${target} next`);
      expect(await waitsFor(control)).toBe(WaitCause.THROTTLE);
      await worker.openGate({ name: control });
    });

    test('has its sub-tasks cancelled', async () => {
      const children = ['a', 'b', 'c'].map((id) => ({ mailbox, id, steps: [emit(own(id)), awaitAbort] }));
      const parent = own('parent');
      await worker.work({ mailbox: parent, concurrency: 1 });
      const abort = await publishAbortable(parent, [{ do: 'request', tasks: children }]);
      for (const { id } of children) await driver.event(own(id));
      await abort();
      for (const child of children) {
        const { state } = await viewWhen(child, (view) => view.state >= TaskState.SUCCEEDED);
        expect(state).toBe(TaskState.CANCELLED);
      }
    });
  });

  describe('a split capability', () => {
    test('generated ids name the suggested partition, as many as the suggestion allows', async () => {
      // A suggestion is valid for a sixteenth of the depth.
      const split = new TestBroker({ limits: { mailboxDepth: 64 } });
      await split.start();
      try {
        const { shardMap } = split.broker;
        const rules = [{ pool: 'default', taskTypes: '*', spread: 4 }];
        shardMap.change({ ...shardMap.layout, rules: { version: 1, defaultPool: 'default', rules } });
        const agent = await driver.connect(own('split'), { address: addressOf(split) });
        const partitionsIn = async (to: string): Promise<string[]> => {
          const tasks = await agent.listTasks({ mailbox: to, states: ['queued'], pageSize: 100 });
          return tasks.map(({ id }) => `${namedPartition(id) ?? 'hashed'}`).sort();
        };

        await agent.publish({ task: { mailbox: 'type:batch', id: 'chosen' } });
        await agent.publishBatch({ tasks: Array.from({ length: 6 }, () => ({ mailbox: 'type:batch' })) });
        expect(await partitionsIn('type:batch')).toEqual(['0', '0', '0', '0', 'hashed', 'hashed', 'hashed']);

        const task = { mailbox: 'type:single', steps: [answer(1)] };
        await agent.publish({ task });
        const ended = Promise.all([agent.request({ task }), agent.stream({ task })]);
        await until(async () => (await partitionsIn(task.mailbox)).length === 3);
        expect(await partitionsIn(task.mailbox)).toEqual(['0', '0', 'hashed']);
        await agent.work({ mailbox: task.mailbox, concurrency: 4 });
        expect(await ended).toMatchObject([{ value: 1 }, { events: [{ kind: 'end', value: 1 }] }]);
        await agent.close({});
      } finally {
        await split.remove();
      }
    });
  });

  describe('errors', () => {
    test.each<[string, ErrorSpec, number]>([
      ['an ordinary error is retried', quota('a'), 2],
      ['a permanent error is not retried', permanent, 1],
      ['a wrapped permanent error is not retried', quota('a', quota('b', permanent)), 1],
      ['a permanent error that wraps RetryLater is not retried', { ...permanent, cause: later(1) }, 1],
      ['a group with a permanent member is not retried', group(quota('a'), group(later(1), permanent)), 1],
      ['a group of RetryLater and an ordinary error uses up attempts', group(later(1), quota('a')), 2],
    ])('%s', async (_title, error, attempts) => {
      const task = { mailbox, maxAttempts: 2, steps: [fail(error)] };
      expect(await requester.request({ task })).toMatchObject({ outcome: 'failed', attempts });
    });

    test.each<[string, ErrorSpec, number]>([
      ['a wrapped RetryLater', quota('a', later(1)), 1],
      ['a RetryLater that wraps a permanent error', { ...later(1), cause: permanent }, 1],
      ['a group of RetryLater', group(later(1), later(3), later(2)), 3],
      ['a group of RetryLater and a cancelled sibling', group({ kind: 'cancellation' }, later(2)), 2],
    ])('%s delays the task by its longest time, and uses no attempt', async (_title, error, hours) => {
      const task = { mailbox, id: 'busy', maxAttempts: 1, steps: [fail(error)] };
      await requester.publish({ task });
      const view = await viewWhen(
        task,
        ({ state }) => state === TaskState.DELAYED || state === TaskState.DEAD,
      );
      expect(view).toMatchObject({ state: TaskState.DELAYED, attempts: 0 });
      expect(Math.round(Number(view.notBeforeMs - view.acceptedAtMs) / HOUR_MS)).toBe(hours);
    });

    test('the failure of a sub-task fails its parent without another attempt', async () => {
      const child = { mailbox, maxAttempts: 1, steps: [fail(quota('over quota'))] };
      const end = await requester.request({ task: { mailbox, steps: [{ do: 'request', tasks: [child] }] } });
      expect(end).toMatchObject({ outcome: 'failed', attempts: 1 });
      expect(end.error).toContain('QuotaError: over quota');
    });

    test.each<[string, () => Step[], number, string]>([
      [
        'a refusal for a budget that is spent',
        () => [60, 60].map((cost) => delegate({ mailbox, cost })),
        1,
        'task.budget',
      ],
      ['a sub-task that is not valid', () => [delegate({ mailbox: 'reply:nobody' })], 1, 'task.to'],
      [
        "the stored expiry of an earlier attempt's sub-task",
        () => [delegate({ mailbox: own('idle'), ttlMs: 1 })],
        2,
        'deadline',
      ],
    ])('%s ends the retries', async (_title, steps, attempts, cause) => {
      const end = await requester.request({ task: { mailbox, budget: 100, steps: steps() } });
      expect(end).toMatchObject({ outcome: 'failed', attempts, error: expect.stringContaining(cause) });
    });

    test('a handler that starts a new sub-task in each attempt is retried after each expiry', async () => {
      const expiring = { mailbox: own('idle'), ttlMs: 1 };
      const steps = [1, 2].map((attempt): Step => ({
        do: 'when',
        attempt,
        steps: [delegate(expiring, { key: `try-${attempt}` })],
      }));
      expect(await requester.request({ task: { mailbox, steps } })).toMatchObject({
        outcome: 'succeeded',
        attempts: 3,
      });
    });

    // Go qualifies a type with its package, and only TypeScript and Python have a class and a message for a group.
    test.each<[string, ErrorSpec, RegExp]>([
      ['only the message of a permanent error', permanent, /^no such page$/],
      [
        'the class and the message of an error and of its cause',
        quota('outer', quota('inner')),
        /^(main\.)?QuotaError: outer: (main\.)?QuotaError: inner$/,
      ],
      [
        'all members of a group',
        group(quota('left'), quota('right')),
        /(^|: )(main\.)?QuotaError: left; (main\.)?QuotaError: right$/,
      ],
    ])('the requester gets %s', async (_title, error, text) => {
      const end = await requester.request({ task: { mailbox, maxAttempts: 1, steps: [fail(error)] } });
      expect(end.error).toMatch(text);
    });

    test('a dead letter has the error, the stack trace and the executor', async () => {
      const task: TaskSpec = { mailbox, id: 'crash', maxAttempts: 1, steps: [{ do: 'crash' }] };
      expect((await requester.request({ task })).error).not.toContain('explode');
      const letter = {
        id: 'crash',
        state: 'dead',
        executor: worker.name,
        deadError: expect.stringContaining('QuotaError: crashed'),
        deadStack: expect.stringContaining('explode'),
      };
      expect(await requester.getTask({ mailbox, id: 'crash' })).toEqual(letter);
      expect(await requester.listTasks({ mailbox, states: ['dead'], pageSize: 10 })).toMatchObject([
        { id: 'crash', executor: worker.name },
      ]);
    });

    test('the log line of a failure names the task', async () => {
      const id = own('order');
      await requester.request({ task: { mailbox, id, steps: [fail(permanent)] } });
      await until(() => driver.stderr.includes(id));
      expect(driver.stderr).toContain(id);
    });

    test('two different sub-tasks with one key fail the task, and two equal ones pass', async () => {
      const ask = (key: string, order: number): Step =>
        delegate({ mailbox, steps: [answer(order)] }, { key: own(key) });
      const steps = [ask('repeated', 17), ask('repeated', 17), ask('reused', 17), ask('reused', 99)];
      expect(await requester.request({ task: { mailbox, steps } })).toMatchObject({
        outcome: 'failed',
        attempts: 1,
        error: expect.stringContaining(own('reused')),
      });
    });

    test('the default logger prints no escape code of an error message raw', async () => {
      const steps = [fail(quota(`\u001b[2J\u009b31m\u0007${own('logged')}`))];
      await requester.request({ task: { mailbox, maxAttempts: 1, steps } });
      await until(() => driver.stderr.includes(own('logged')));
      expect(driver.stderr).not.toMatch(/[^\P{Cc}\n\t]/u);
    });
  });

  describe.each<BadValue>(['nan', 'cycle'])('the value %s', (badValue) => {
    test('is refused in a payload, with its path', async () => {
      const task = { mailbox, id: 'refused', badValue };
      await expect(requester.publish({ task })).rejects.toThrow('payload.items[1].score');
      await expect(requester.request({ task })).rejects.toThrow('payload.items[1].score');
      expect(await requester.getTask({ mailbox, id: 'refused' })).toBeNull();
    });

    test('is refused in a result, with its path, and the task is not retried', async () => {
      const end = await requester.request({ task: { mailbox, steps: [{ do: 'returnBadValue', badValue }] } });
      expect(end).toMatchObject({ outcome: 'failed', attempts: 1 });
      expect(end.error).toContain('result.items[1].score');
    });
  });

  describe('text that is not valid Unicode', () => {
    const badValue = 'invalid-text';

    test('arrives unchanged in a payload, or is refused with its path', async () => {
      const task = { mailbox: own('idle'), id: 'text', badValue } as const;
      const stored = async (): Promise<string> => {
        const query = { mailbox: task.mailbox, taskId: task.id, includeTask: true };
        const { task: view } = await broker.call(Broker.method.getTask, query);
        return Buffer.from(view!.task!.payload).toString();
      };
      const outcome = await requester.publish({ task }).then(stored, String);
      expect(outcome).toMatch(/"score": ?"\\ud800"|payload\.items\[1\]\.score/);
    });

    test('does not fail a result, and arrives unchanged unless it is invalid UTF-8 from Go', async () => {
      const end = await requester.request({ task: { mailbox, steps: [{ do: 'returnBadValue', badValue }] } });
      const outcome = end.error || JSON.stringify(end.value);
      expect(outcome).toContain(sdk === 'Go' ? '"score":"\ufffd"' : '"score":"\\ud800"');
    });
  });

  describe('inspection', () => {
    test('getting a task shows its state and its executor', async () => {
      await requester.publish({ task: { mailbox, id: 'a', steps: [emit(own('started')), awaitAbort] } });
      await driver.event(own('started'));
      expect(await requester.getTask({ mailbox, id: 'a' })).toMatchObject({
        state: 'running',
        executor: worker.name,
      });
      await requester.cancel({ mailbox, id: 'a' });
      expect(await requester.getTask({ mailbox, id: 'a' })).toMatchObject({ state: 'cancelled' });
    });

    test('listing tasks reads all pages, and filters by mailbox and state', async () => {
      const [idle, ids] = [own('idle'), ['a', 'b', 'c', 'd', 'e']];
      await requester.publishBatch({
        tasks: [{ mailbox: own('other') }, ...ids.map((id) => ({ mailbox: idle, id }))],
      });
      const queued = await requester.listTasks({ mailbox: idle, states: ['queued'], pageSize: 2 });
      expect(queued.map(({ id }) => id)).toEqual(ids);
      expect(await requester.listTasks({ mailbox: idle, states: ['dead'], pageSize: 2 })).toEqual([]);
    });

    test('listing agents shows the worker of a mailbox', async () => {
      await requester.request({ task: { mailbox } });
      expect(await requester.listAgents({ mailbox })).toEqual([worker.name]);
    });
  });

  describe('redirects', () => {
    /** Another address of the broker, and an address that refuses the session for its lack of a token. */
    let other: Proxy;
    let refusing: Proxy;

    const sessionOf = ({ name }: Agent): LocalSession =>
      [...broker.broker.sessions.values()].find((session) =>
        [...session.bindings()].some((binding) => [name, `reply:${name}`].includes(binding.mailbox)),
      )!;
    const redirect = (session: LocalSession, address: string): void =>
      session.goAway('balance', 0, false, address);

    /** Runs a request whose handler is in a step during `disturb`. Expects one attempt, and an empty log. */
    async function expectUndisturbed(disturb: (session: LocalSession) => Promise<void>): Promise<void> {
      const logged = driver.stderr.length;
      await worker.work({ mailbox: worker.name, concurrency: 1 });
      const output: Step = { do: 'output', chunks: [{ text: 'so far' }] };
      const body = [output, emit(own('started')), awaitGate(own('gate'))];
      const steps: Step[] = [{ do: 'step', name: 'slow', steps: body }, answer(42)];
      const task = { mailbox: worker.name, id: 'moving' };
      const ended = requester.request({ task: { ...task, steps } });
      await driver.event(own('started'));
      const read = requester.events(task);
      await driver.event(`${requester.name}: event 1`);
      await Promise.all([worker, requester].map((agent) => disturb(sessionOf(agent))));
      await worker.openGate({ name: own('gate') });
      expect(await ended).toMatchObject({ outcome: 'succeeded', attempts: 1, value: 42 });
      expect((await read).events.map(({ kind }) => kind)).toEqual(['attempt', 'output', 'step', 'end']);
      expect(driver.events.filter((event) => event === own('started'))).toHaveLength(1);
      expect(driver.stderr.slice(logged)).toBe('');
    }

    beforeAll(async () => {
      other = await startProxy(broker.embedded.grpcPort);
      refusing = await startProxy(secured.embedded.grpcPort);
    });

    afterAll(() => Promise.all([other.close(), refusing.close()]));

    test('a session moves to the address with its task, its request and its reader', async () => {
      await expectUndisturbed(async (session) => {
        redirect(session, other.address);
        await until(() => other.carries(session.peer));
      });
    });

    test('a session reconnects if there is no address', async () => {
      await expectUndisturbed(async (session) => {
        redirect(session, '');
        await until(() => session.incarnation === 2);
      });
    });

    test('a refusal at the address is not fatal, and the address is avoided', async () => {
      const sessions: LocalSession[] = [];
      await expectUndisturbed(async (session) => {
        sessions.push(session);
        redirect(session, refusing.address);
        await until(() => session.incarnation === 3);
      });
      const { accepted } = refusing;
      for (const session of sessions) {
        redirect(session, refusing.address);
        redirect(session, other.address);
        await until(() => other.carries(session.peer));
        expect(session.incarnation).toBe(4);
      }
      expect(refusing.accepted).toBe(accepted);
    });
  });

  describe('connections', () => {
    test('a stopped worker finishes its task and takes no more, while another worker of its connection continues', async () => {
      const stopping = own('stopping');
      await worker.work({ mailbox: stopping, concurrency: 10 });
      const steps = [emit(own('started')), awaitGate(own('gate')), answer({ whole: true })];
      const ended = requester.request({ task: { mailbox: stopping, steps } });
      await driver.event(own('started'));
      const stopped = worker.stop({ mailbox: stopping });
      await until(async () => (await requester.listAgents({ mailbox: stopping })).length === 0);
      await worker.openGate({ name: own('gate') });
      await stopped;
      expect(await ended).toMatchObject({ outcome: 'succeeded', attempts: 1, value: { whole: true } });

      await requester.publish({ task: { mailbox: stopping, id: 'late' } });
      expect(await requester.request({ task: { mailbox } })).toMatchObject({ executor: worker.name });
      expect(await requester.getTask({ mailbox: stopping, id: 'late' })).toMatchObject({ state: 'queued' });
    });

    test('a task is only visible in the namespace that it was published in', async () => {
      const namespaced = await driver.connect(own('tenant'), {
        address: addressOf(broker),
        namespace: 'acme',
      });
      const task = { mailbox, id: 'private' };
      await namespaced.publish({ task });
      expect(await namespaced.getTask(task)).toMatchObject({ state: 'queued' });
      expect(await requester.getTask(task)).toBeNull();
      await namespaced.close({});
    });

    test('address and token come from the environment, and Kubernetes service links are ignored', async () => {
      const agent = await startDriver({
        AGENTHUB_BROKER_ADDR: addressOf(secured),
        AGENTHUB_BROKER_PORT: `tcp://${addressOf(broker)}`,
        AGENTHUB_CLIENT_TOKEN: `${TOKEN}\r`,
      }).connect('agent', {});
      expect(await agent.publish({ task: { mailbox } })).toBe(false);
      await expect(driver.connect(own('anonymous'), { address: addressOf(secured) })).rejects.toThrow(
        /token/i,
      );
    });

    test('an address argument wins over the environment, and a token file over a token', async () => {
      const file = join(secured.dir, 'token');
      writeFileSync(file, `\uFEFF${TOKEN}\r\n`);
      const agent = await startDriver({
        AGENTHUB_BROKER_ADDR: addressOf(broker),
        AGENTHUB_CLIENT_TOKEN: 'a-token-that-is-wrong',
        AGENTHUB_CLIENT_TOKEN_FILE: file,
      }).connect('agent', { address: `grpc://${addressOf(secured)}` });
      const task = { mailbox, id: 'secured' };
      await agent.publish({ task });
      expect(await requester.getTask(task)).toBeNull();
    });

    test.each(['http://<broker>', '127.0.0.1:port', '127.0.0.1:70000'])(
      'the malformed address %s is refused with the form of a valid one',
      async (pattern) => {
        const address = pattern.replace('<broker>', addressOf(broker));
        const connecting = driver.connect(own('lost'), { address });
        await expect(connecting).rejects.toThrow(address);
        await expect(connecting).rejects.toThrow('localhost:50051');
      },
    );
  });
});
