import { describe, expect, test } from '@jest/globals';
import type { Hub, TaskStream } from '../../../../src/client/index.ts';
import { HubError, limitReached } from '../../../../src/std/errors.ts';
import { silent } from '../../../../src/std/logger.ts';
import { TaskState, WaitCause } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Outcome } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { FakeBroker } from '../../../support/brokers/fake-broker.ts';

const TASK = { mailbox: 'w', id: 't' };
const content = (value: string) => ({ value: { case: 'text', value } }) as const;
const output = (text: string) => ({ event: { case: 'output', value: content(text) } }) as const;
const question = (text: string) =>
  ({ event: { case: 'question', value: { content: content(text) } } }) as const;
const input = (text: string) => ({ event: { case: 'input', value: { content: content(text) } } }) as const;
const END = { event: { case: 'end', value: { result: { outcome: Outcome.SUCCEEDED } } } } as const;

async function connected(): Promise<{ broker: FakeBroker; hub: Hub }> {
  const broker = new FakeBroker();
  return { broker, hub: await broker.connected() };
}

/** Starts a loop over a stream. `ended` resolves with the numbers of the events, or with the error. */
async function reading(streamOf = (hub: Hub): TaskStream => hub.events(TASK)) {
  const { broker, hub } = await connected();
  const stream = streamOf(hub);
  const ended = Array.fromAsync(stream, ({ number }) => number).catch((error: unknown) => error);
  await broker.settle();
  return { broker, hub, stream, ended };
}

const callOf = ({ link }: FakeBroker) => link.eventCalls.at(-1)!;

describe('reading events', () => {
  test.each<[string, (broker: FakeBroker) => unknown]>([
    ['an unavailable broker', (broker) => callOf(broker).end(new HubError('unavailable', 'draining'))],
    ['a reset by a proxy', (broker) => callOf(broker).end(new HubError('internal', 'RST_STREAM'))],
    ['an expired token', (broker) => callOf(broker).end(new HubError('unauthenticated', 'expired'))],
    [
      'a token that expires while the broker is unavailable',
      async (broker) => {
        callOf(broker).end(new HubError('unavailable', 'no owner'));
        await broker.pass(1_000);
        callOf(broker).end(new HubError('unauthenticated', 'expired'));
      },
    ],
    ['a broker without room', (broker) => callOf(broker).end(limitReached('limits.readers', 'full', 100))],
    ['a lost connection', ({ link }) => link.break(new HubError('unavailable', 'cut'))],
    ['15 s of silence', (broker) => broker.pass(15_000)],
  ])('a reader resumes at its cursor after %s', async (_cause, fault) => {
    const { broker, stream, ended } = await reading();
    const first = callOf(broker);
    first.send(1, output('a'), output('b'));
    await broker.settle();
    await fault(broker);
    await broker.pass(1_000);
    expect(callOf(broker)).not.toBe(first);
    expect(callOf(broker).request).toMatchObject({ mailbox: 'w', taskId: 't', after: 2 });
    callOf(broker).send(3, output('c'), END);
    expect(await ended).toEqual([1, 2, 3, 4]);
    expect(stream.text).toBe('abc');
  });

  test('a loop whose task has no worker logs one warning', async () => {
    const broker = new FakeBroker();
    const sent: unknown[] = [];
    const hub = await broker.connected({
      logger: { ...silent, warn: (...line: unknown[]) => sent.push(line) },
    });
    broker.link.answer = { task: { taskId: 't', state: TaskState.QUEUED, waitsFor: WaitCause.NO_WORKER } };
    void Array.fromAsync(hub.events(TASK));
    await broker.settle();
    for (let count = 0; count < 10; count++) {
      callOf(broker).send(1);
      await broker.pass(5_000);
    }
    expect(sent).toEqual([[{ task: 't', mailbox: 'w' }, 'a stream is waiting: there is no worker for w']]);
  });

  test('events that a loop skips do not count as a wait, so they cause no lookup', async () => {
    const { broker } = await reading();
    for (const number of [1, 2, 3])
      callOf(broker).send(number, { event: { case: 'handOver', value: { id: 'a' } } });
    await broker.settle();
    expect(broker.link.calls).toEqual([]);
  });

  test('empty responses keep a call open', async () => {
    const { broker } = await reading();
    for (let count = 0; count < 10; count++) {
      callOf(broker).send(1);
      await broker.pass(5_000);
    }
    expect(broker.link.eventCalls.map(({ state }) => state)).toEqual(['open']);
  });

  test.each([new HubError('permission', 'denied'), limitReached('limits.readers', 'full', 100)])(
    'the loop of a new reader throws the refusal %s',
    async (error) => {
      const { broker, ended } = await reading();
      callOf(broker).end(error);
      expect(await ended).toBe(error);
    },
  );

  test('events of an unknown kind are skipped, and keep their numbers', async () => {
    const { broker, ended } = await reading();
    callOf(broker).send(1, output('a'), {}, END);
    expect(await ended).toEqual([1, 3]);
  });

  test('the call of an ended task is not cancelled', async () => {
    const { broker, ended } = await reading();
    callOf(broker).send(1, END);
    await ended;
    expect(callOf(broker).state).toBe('finished');
  });

  test('leaving the loop cancels the call, and the next loop continues after the last event that was read', async () => {
    const { broker, hub } = await connected();
    const stream = hub.events(TASK, { after: 4 });
    const loop = stream[Symbol.asyncIterator]();
    void loop.next();
    await broker.settle();
    callOf(broker).send(5, output('a'), output('b'));
    await loop.return(undefined);
    expect(callOf(broker).state).toBe('cancelled');
    void stream[Symbol.asyncIterator]().next();
    await broker.settle();
    expect([callOf(broker).request.after, stream.cursor, stream.text]).toEqual([5, 5, 'a']);
  });

  test.each<[string, (broker: FakeBroker) => unknown]>([
    ['a response', () => {}],
    ['a retry', (broker) => callOf(broker).end(new HubError('unavailable', 'draining'))],
    [
      'a connection',
      (broker) => {
        broker.autoReplies.welcome = false;
        broker.link.break(new HubError('unavailable', 'cut'));
        return broker.pass(1_000);
      },
    ],
  ])('a signal ends a loop that waits for %s', async (_wait, prepare) => {
    const controller = new AbortController();
    const { broker, ended } = await reading((hub) => hub.events(TASK, { signal: controller.signal }));
    await prepare(broker);
    await broker.settle();
    controller.abort();
    expect(await ended).toMatchObject({ code: 'cancelled' });
  });

  test('closing the connection makes the loop throw', async () => {
    const { broker, hub, ended } = await reading();
    await broker.close(hub);
    expect(await ended).toMatchObject({ code: 'cancelled' });
  });

  test('a second loop at the same time is refused', async () => {
    const { stream } = await reading();
    await expect(Array.fromAsync(stream)).rejects.toThrow('already being read');
  });

  test('stream publishes a retained task without a reply, and then reads it', async () => {
    const { broker, stream } = await reading((hub) => hub.stream({ to: 'w' }));
    expect(broker.link.publishes[0]!.tasks).toMatchObject([{ id: stream.id, retain: true, noReply: true }]);
    expect(callOf(broker).request.taskId).toBe(stream.id);
    expect(broker.link.attaches).toEqual([]);
  });
});

describe('answers', () => {
  test('an answer is retried with the same input id', async () => {
    const { broker, hub } = await connected();
    broker.link.answer = new HubError('unavailable', 'the shard is moving');
    const answered = hub.answer(TASK, 'yes');
    await broker.settle();
    broker.link.answer = { number: 3, duplicate: true };
    await broker.pass(100);
    expect(await answered).toEqual({ number: 3, duplicate: false });
    const [first, second] = broker.link.calls;
    expect(first).toMatchObject({ inputId: expect.stringMatching(/./) });
    expect(second).toEqual(first);
  });

  test('onQuestion skips a question whose input is in the next response', async () => {
    const { broker, hub } = await connected();
    const asked: string[] = [];
    broker.link.answer = { isAnswerer: true };
    void hub.request({ to: 'w' }, { onQuestion: ({ content }) => asked.push(content.text()) });
    for (const events of [[1, question('First?')], [2, input('one'), question('Second?')], [4]] as const) {
      await broker.settle();
      const [firstNumber, ...rest] = events;
      callOf(broker).send(firstNumber, ...rest);
    }
    await broker.settle();
    expect(asked).toEqual(['Second?']);
    expect(broker.link.calls).toMatchObject([
      { answerers: ['*'] },
      { inputId: 'question-3', questionNumber: 3 },
    ]);
  });

  test('a request without onQuestion reads no events', async () => {
    const { broker, hub } = await connected();
    void hub.request({ to: 'w' });
    await broker.settle();
    expect(broker.link.eventCalls).toEqual([]);
  });
});

test('a search sends its filters, and reports the gaps of the index', async () => {
  const { broker, hub } = await connected();
  broker.link.answer = { records: [{ task: { id: 'a' } }], gaps: [{ sinceMs: 5n, untilMs: 9n }] };
  const search = hub.search({ since: new Date(3), until: 10, headers: { tenant: 'acme' }, idPrefix: 'a' });
  expect(await Array.fromAsync(search, ({ task }) => task.id)).toEqual(['a']);
  expect(search.gaps).toEqual([{ sinceMs: 5, untilMs: 9 }]);
  expect(broker.link.calls).toMatchObject([
    { sinceMs: 3n, untilMs: 10n, headers: { tenant: 'acme' }, idPrefix: 'a' },
  ]);
});
