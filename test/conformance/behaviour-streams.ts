import type { MessageInitShape } from '@bufbuild/protobuf';
import { status } from '@grpc/grpc-js';
import { afterEach, describe, expect, test } from '@jest/globals';
import { Admin } from '../../src/wire/gen/agenthub/v1/admin_pb.ts';
import type { SendInputRequestSchema } from '../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Broker, TaskState, WaitCause } from '../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { HelloSchema } from '../../src/wire/gen/agenthub/v1/session_pb.ts';
import { CancelOutcome } from '../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { TaskSchema } from '../../src/wire/gen/agenthub/v1/task_pb.ts';
import { Agent } from '../support/clients/agent.ts';
import type { TestBroker } from '../support/brokers/broker.ts';
import { contentText, textContent } from '../support/clients/event-text.ts';
import { until } from '../support/inbox.ts';
import { Holder, LARGE_CHUNK, Reader } from '../support/clients/stream-clients.ts';
import type { Deployment } from './deployment.ts';

/** The limits of all deployments, which are low enough for tests to reach. */
export const STREAM_LIMITS = {
  chunkBytes: 1024,
  streamBytes: 8192,
  shardStreamBytes: 32_768,
  inputsPerTask: 3,
  readers: 20,
};

const ID = 'chat';

/** Tests streams and suspension. Writers use the far broker, readers the near one, and a third one owns the task. */
export function describeStreams(d: () => Deployment): void {
  const agents: Agent[] = [];
  const readers: Reader[] = [];

  async function connect(
    broker: TestBroker,
    hello: MessageInitShape<typeof HelloSchema> = {},
    metadata: Record<string, string> = {},
  ): Promise<Agent> {
    const agent = Agent.open(broker, undefined, metadata);
    agents.push(agent);
    agent.send({ hello });
    agent.welcome = await agent.welcomes.next();
    return agent;
  }

  /** Publishes a task to a new mailbox, and waits until a worker holds it. */
  async function running(task: MessageInitShape<typeof TaskSchema> = {}, metadata = {}): Promise<Holder> {
    const mailbox = task.to ?? d().name('chat');
    const agent = await connect(d().far, {}, metadata);
    await agent.attach(1, mailbox);
    // If an earlier test has filled the shard's quota, a retained task is refused until the history has caught up.
    await until(async () => {
      const { refused } = await agent.publish([{ id: ID, ...task, to: mailbox }]);
      expect(refused.filter(({ limit }) => limit !== 'limits.shardStreamBytes')).toEqual([]);
      return refused.length === 0;
    });
    return Holder.next(agent, mailbox);
  }

  function read({ mailbox }: { mailbox: string }, after = 0, metadata = {}, broker = d().near): Reader {
    const request = { mailbox, taskId: ID, after };
    const reader = new Reader(broker.subscribe(Broker.method.readEvents, request, { metadata }), after);
    readers.push(reader);
    return reader;
  }

  function answer(
    { mailbox }: Holder,
    text: string,
    more: MessageInitShape<typeof SendInputRequestSchema> = {},
    metadata = {},
  ) {
    const request = { mailbox, taskId: ID, inputId: text, content: textContent(text), ...more };
    return d().near.call(Broker.method.sendInput, request, metadata);
  }

  const lookUp = ({ mailbox }: Holder, more = {}) =>
    d().near.call(Broker.method.getTask, { mailbox, taskId: ID, ...more });
  const cancel = ({ mailbox }: Holder) => d().near.call(Broker.method.cancelTask, { mailbox, taskId: ID });

  /** Ends sessions before the enclosing suite waits for that. */
  async function cleanUp(): Promise<void> {
    await Promise.all(readers.splice(0).map((reader) => reader.close()));
    for (const agent of agents) agent.send({ goodbye: true });
    await Promise.all(agents.splice(0).map((agent) => agent.status));
  }

  describe('output streams', () => {
    afterEach(cleanUp);

    test('readers on every broker get each chunk while the task runs, in order, and then the result', async () => {
      const holder = await running();
      const all = d().brokers.map((broker) => read(holder, 0, {}, broker));
      await holder.emit('a', 'b');
      for (const reader of all) expect(await reader.take(3)).toEqual(['attempt 1', 'output a', 'output b']);
      await holder.emit('c');
      await holder.complete();
      for (const reader of all) expect(await reader.rest()).toEqual(['output c', 'end SUCCEEDED done']);
    });

    test('text, JSON and bytes reach the reader unchanged', async () => {
      const holder = await running();
      const chunks = [
        textContent('grüße\r\n\u0000 🎉'),
        textContent(''),
        { value: { case: 'json' as const, value: '{ "a": 1.0 }' } },
        { value: { case: 'data' as const, value: Buffer.from([0, 255, 128]) }, contentType: 'image/png' },
      ];
      expect(await holder.write({ chunks })).toBeUndefined();
      await holder.complete();
      const reader = read(holder);
      await reader.rest();
      expect(reader.events.slice(1, -1).map(({ event }) => event.value)).toMatchObject(chunks);
    });

    test('a reader gets exactly the events after its cursor, during the task and after its end', async () => {
      const holder = await running();
      await holder.emit('a', 'b');
      await holder.emit('c');
      const events = ['attempt 1', 'output a', 'output b', 'output c', 'end SUCCEEDED done'];
      const live = events.map((_, after) => read(holder, after));
      await Promise.all(live.map((reader) => reader.opened()));
      await holder.complete();
      for (const [after, reader] of live.entries()) expect(await reader.rest()).toEqual(events.slice(after));
      for (let after = 0; after <= events.length + 1; after++)
        expect(await read(holder, after).rest()).toEqual(events.slice(after));
    });

    test('every broker serves the events and the record of a task that has left its shard', async () => {
      const holder = await running({ payload: Buffer.from('prompt') });
      await holder.emit('a');
      await holder.complete();
      const owner = d()
        .brokers.map(({ broker }) => broker.ownerOf(holder.mailbox))
        .find(Boolean)!;
      await until(
        () => owner.state.sequence >= owner.log.logWriter.written && owner.state.records.bytes === 0,
      );
      for (const broker of d().brokers) {
        expect(await read(holder, 0, {}, broker).rest()).toEqual([
          'attempt 1',
          'output a',
          'end SUCCEEDED done',
        ]);
      }
      const { record } = await lookUp(holder, { includeHistory: true });
      expect(record).toMatchObject({
        eventCount: 2,
        task: { payload: Buffer.from('prompt') },
        result: { payload: Buffer.from('done') },
      });
    });

    test('a retained task without output has only its end event', async () => {
      const holder = await running({ retain: true });
      await holder.complete();
      expect(await read(holder).rest()).toEqual(['end SUCCEEDED done']);
    });

    test('reading an unknown task fails with NOT_FOUND', async () => {
      await expect(read({ mailbox: d().name('chat') }).rest()).rejects.toMatchObject({
        code: status.NOT_FOUND,
      });
    });

    test('a write that is sent again through another broker is stored once', async () => {
      const holder = await running();
      await holder.emit('a');
      const { lease, agent, mailbox } = holder;
      await agent.drop();
      const resumed = await connect(d().near, {
        sessionId: agent.sessionId,
        incarnation: 2,
        inFlight: [lease],
      });
      const again = new Holder(resumed, mailbox, holder.delivery);
      await again.emit('a');
      await again.emit('b');
      await again.complete();
      expect(await read(holder).rest()).toEqual(['attempt 1', 'output a', 'output b', 'end SUCCEEDED done']);
    });

    test('after a retry, readers are told to start over, and the new attempt gets the saved state', async () => {
      const first = await running();
      const reader = read(first);
      await first.write({ chunks: [textContent('a')], state: textContent('old') });
      await first.write({ state: textContent('new') });
      const second = await first.retry();
      expect(second.continuation).toEqual({ state: 'new', inputs: [] });
      await second.emit('b');
      await second.complete();
      expect(await reader.rest()).toEqual([
        'attempt 1',
        'output a',
        'attempt 2',
        'output b',
        'end SUCCEEDED done',
      ]);
    });

    test('readers discard the output of a failed attempt even if the next attempt emits nothing', async () => {
      const first = await running();
      await first.emit('a');
      await (await first.retry()).complete();
      expect(await read(first).rest()).toEqual(['attempt 1', 'output a', 'attempt 2', 'end SUCCEEDED done']);
    });

    test('readers discard the output of a released lease, although no attempt is counted', async () => {
      const first = await running();
      await first.emit('a');
      first.agent.release(first.lease);
      const second = await first.next();
      await second.emit('b');
      expect(await read(first).take(4)).toEqual(['attempt 1', 'output a', 'attempt 1', 'output b']);
      await second.complete();
    });

    test('a superseded worker can neither write to a task with output nor complete it', async () => {
      const stale = await running();
      await stale.emit('a');
      const current = await stale.retry();
      expect(await stale.write({ chunks: [textContent('late')] })).toMatchObject({ code: status.ABORTED });
      stale.agent.complete(stale.lease, { payload: Buffer.from('late') });
      expect((await stale.agent.settled()).refused).toHaveLength(1);
      await current.emit('b');
      await current.complete();
      expect(await current.write({ chunks: [textContent('late')] })).toMatchObject({ code: status.ABORTED });
      expect(await read(stale).rest()).toEqual([
        'attempt 1',
        'output a',
        'attempt 2',
        'output b',
        'end SUCCEEDED done',
      ]);
    });

    test('the stream of a dead letter ends with the failure, and continues after a replay', async () => {
      const first = await running();
      await first.emit('a');
      first.agent.fail(first.lease, { error: 'no model', retryable: false });
      await first.agent.settled();
      expect(await read(first).rest()).toEqual(['attempt 1', 'output a', 'end FAILED']);
      await d().near.call(Admin.method.replayDeadLetters, { mailbox: first.mailbox });
      const second = await first.next();
      await second.emit('b');
      await second.complete();
      // The first of these takes the number of the former end, and the second is for readers who resume after it.
      const replayed = ['attempt 1', 'attempt 1', 'output b', 'end SUCCEEDED done'];
      expect(await read(first).rest()).toEqual(['attempt 1', 'output a', ...replayed]);
      expect(await read(first, 3).rest()).toEqual(replayed.slice(1));
    });

    test('tasks with the same mailbox and id in two namespaces have separate events and inputs', async () => {
      const to = d().name('chat');
      const [red, blue] = [{ 'agenthub-namespace': 'red' }, { 'agenthub-namespace': 'blue' }];
      const [inRed, inBlue] = [await running({ to }, red), await running({ to }, blue)];
      await inBlue.emit('sky');
      await inRed.suspend('which?');
      await expect(answer(inRed, 'rose')).rejects.toMatchObject({ code: status.NOT_FOUND });
      await expect(answer(inRed, 'rose', {}, blue)).rejects.toMatchObject({
        code: status.FAILED_PRECONDITION,
      });
      await answer(inRed, 'rose', {}, red);
      await (await inRed.next()).complete();
      await inBlue.complete();
      const reader = read(inRed, 0, red);
      expect(await reader.rest()).toEqual([
        'attempt 1',
        'question which?',
        'input rose rose',
        'end SUCCEEDED done',
      ]);
      expect(reader.events[0]!.event.value).toMatchObject({ executor: to });
      expect(reader.events[3]!.event.value).toMatchObject({ result: { to, executor: to } });
      expect(await read(inBlue, 0, blue).rest()).toEqual(['attempt 1', 'output sky', 'end SUCCEEDED done']);
      await expect(read(inRed).rest()).rejects.toMatchObject({ code: status.NOT_FOUND });
    });
  });

  describe('suspension', () => {
    afterEach(cleanUp);

    test('each input resumes a suspended task in the same attempt, with its state and all inputs', async () => {
      const first = await running({ maxAttempts: 1 });
      const reader = read(first);
      await first.emit('a');
      await first.suspend('where?', 'step 1');
      expect(await answer(first, 'Paris')).toMatchObject({ number: 4, duplicate: false });
      const second = await first.next();
      expect(second.continuation).toEqual({ state: 'step 1', inputs: ['Paris'] });
      await second.suspend('when?');
      await answer(first, 'May', { questionNumber: await second.questionAt(d().near) });
      const third = await first.next();
      expect(third.continuation).toEqual({ state: 'step 1', inputs: ['Paris', 'May'] });
      expect(third.delivery.attempt).toBe(1);
      await third.emit('b');
      await third.complete();
      expect(await reader.rest()).toEqual([
        ...['attempt 1', 'output a', 'question where?', 'input Paris Paris'],
        ...['question when?', 'input May May', 'output b', 'end SUCCEEDED done'],
      ]);
    });

    test('a suspended task shows its question, and takes no credit from its worker', async () => {
      const holder = await running();
      const { agent, mailbox } = holder;
      agent.send({ window: [{ attachment: 1, window: 1 }] });
      await holder.suspend('where?');
      await agent.publish([{ id: 'other', to: mailbox }]);
      expect(await agent.ids(1)).toEqual(['other']);
      const { task, wait } = await lookUp(holder, { explain: true });
      expect(task).toMatchObject({ state: TaskState.SUSPENDED, questionNumber: 2, sessionId: '' });
      expect(contentText(task?.question?.content)).toBe('where?');
      expect(wait?.cause).toBe(WaitCause.INPUT);
      const { tasks } = await d().near.call(Broker.method.listTasks, {
        mailbox,
        states: [TaskState.SUSPENDED],
      });
      expect(tasks.map(({ id }) => id)).toEqual([ID]);
      const { mailboxes } = await d().near.call(Admin.method.listMailboxes, { prefix: mailbox });
      const { suspended, queued, running: leased } = mailboxes.find((one) => one.mailbox === mailbox)!;
      // The other task counts as queued until its lease is in the log.
      expect([suspended, queued + leased]).toEqual([1n, 1n]);
      await cancel(holder);
    });

    test('a repeated input has no effect, even when the task waits for the next answer', async () => {
      const first = await running();
      await first.suspend('where?');
      const copies = await Promise.all([answer(first, 'Paris'), answer(first, 'Paris')]);
      expect(copies.map(({ number, duplicate }) => `${number} ${duplicate}`).sort()).toEqual([
        '3 false',
        '3 true',
      ]);
      await (await first.next()).suspend('when?');
      expect(await answer(first, 'Rome', { inputId: 'Paris' })).toMatchObject({ number: 3, duplicate: true });
      expect((await lookUp(first)).task?.state).toBe(TaskState.SUSPENDED);
      await cancel(first);
    });

    test('of two answers to one question, exactly one is accepted', async () => {
      const holder = await running();
      await holder.suspend('where?');
      const answers = await Promise.allSettled([answer(holder, 'Paris'), answer(holder, 'Rome')]);
      expect(answers.filter((one) => one.status === 'rejected')).toMatchObject([
        { reason: { code: status.FAILED_PRECONDITION } },
      ]);
      const resumed = await holder.next();
      expect(resumed.continuation.inputs).toEqual([answers[0].status === 'fulfilled' ? 'Paris' : 'Rome']);
      await resumed.complete();
    });

    test('an input is refused unless the task waits for the answer to the named question', async () => {
      const holder = await running();
      const refused = { code: status.FAILED_PRECONDITION };
      await expect(answer(holder, 'early')).rejects.toMatchObject(refused);
      await holder.suspend('where?');
      await expect(answer(holder, 'other', { questionNumber: 1 })).rejects.toMatchObject(refused);
      await answer(holder, 'Paris', { questionNumber: 2 });
      await (await holder.next()).complete();
      await expect(answer(holder, 'late')).rejects.toMatchObject(refused);
    });

    test('a late completion does not win over a suspension', async () => {
      const stale = await running();
      const holder = await stale.retry();
      await holder.suspend('where?');
      for (const { agent, lease } of [stale, holder]) {
        agent.complete(lease);
        expect((await agent.settled()).refused).toHaveLength(1);
      }
      expect((await lookUp(holder)).task?.state).toBe(TaskState.SUSPENDED);
      await cancel(holder);
    });

    test('a suspended task expires at its deadline', async () => {
      const holder = await running({ ttlMs: 2000 });
      await holder.suspend('where?');
      expect(await read(holder).rest()).toEqual(['attempt 1', 'question where?', 'end EXPIRED']);
      await expect(answer(holder, 'late')).rejects.toMatchObject({ code: status.FAILED_PRECONDITION });
    });

    test('cancelling a suspended task ends its stream', async () => {
      const holder = await running();
      const reader = read(holder);
      await holder.suspend('where?');
      expect((await cancel(holder)).outcome).toBe(CancelOutcome.CANCELLED);
      expect(await reader.rest()).toEqual(['attempt 1', 'question where?', 'end CANCELLED']);
    });
  });

  describe('limits and malformed input of streams', () => {
    afterEach(cleanUp);

    const oversized = textContent('x'.repeat(STREAM_LIMITS.chunkBytes + 1));
    const good = textContent('good');

    test.each([
      ['a chunk above the limit', { chunks: [good, oversized] }, /limits\.chunkBytes/],
      ['a state above the limit', { chunks: [good], state: oversized }, /limits\.chunkBytes/],
      ['a chunk without a value', { chunks: [good, {}] }, /chunk/],
      [
        'a JSON chunk that does not parse',
        { chunks: [good, { value: { case: 'json', value: '{' } }] },
        /JSON/,
      ],
      [
        'a content type that is too long',
        { chunks: [{ ...good, contentType: 'x'.repeat(257) }] },
        /content_type/,
      ],
      ['the number 0', { number: 0, chunks: [good] }, /number/],
      ['a malformed lease', { lease: Buffer.from('lease'), chunks: [good] }, /lease/],
    ] as const)('a write with %s is refused whole, and the lease stays usable', async (_, write, cause) => {
      const holder = await running();
      const refusal = await holder.write(write);
      expect(refusal).toMatchObject({ retryAfterMs: 0, message: expect.stringMatching(cause) });
      await holder.emit('a');
      await holder.complete();
      expect(await read(holder).rest()).toEqual(['attempt 1', 'output a', 'end SUCCEEDED done']);
    });

    test('a refused write does not affect the other writes of its batch', async () => {
      const holder = await running();
      const { agent, lease, mailbox } = holder;
      await agent.publish([{ id: 'other', to: mailbox }]);
      const other = await holder.next();
      const { refused } = await agent.write(
        { lease: other.lease, number: 1, chunks: [oversized] },
        { lease, number: 1, chunks: [good] },
      );
      expect(refused.map(({ index }) => index)).toEqual([0]);
      await holder.complete();
      expect(await read(holder).rest()).toEqual(['attempt 1', 'output good', 'end SUCCEEDED done']);
    });

    test('a write beyond limits.streamBytes is refused permanently, and the earlier output stays', async () => {
      const holder = await running();
      const { stored, refusal } = await holder.fill();
      expect(refusal).toMatchObject({ limit: 'limits.streamBytes', retryAfterMs: 0 });
      expect(stored).toBe(Math.floor(STREAM_LIMITS.streamBytes / LARGE_CHUNK.length));
      await holder.complete();
      expect(await read(holder).rest()).toHaveLength(stored + 2);
    });

    test('a write beyond limits.shardStreamBytes is refused until other tasks have ended', async () => {
      const holders = [await running()];
      const { agent, mailbox } = holders[0]!;
      let { refusal } = await holders[0]!.fill();
      while (refusal.limit === 'limits.streamBytes') {
        await agent.publish([{ id: `other-${holders.length}`, to: mailbox }]);
        holders.push(await Holder.next(agent, mailbox));
        ({ refusal } = await holders.at(-1)!.fill());
      }
      expect(refusal).toMatchObject({ code: status.RESOURCE_EXHAUSTED, limit: 'limits.shardStreamBytes' });
      const refused = holders.pop()!;
      for (const holder of holders) await holder.complete();
      await until(async () => (await refused.write({ chunks: [textContent(LARGE_CHUNK)] })) === undefined);
      await refused.complete();
    });

    test('a skipped write number ends the attempt, so that the output never has a gap', async () => {
      const first = await running();
      await first.emit('a');
      expect(await first.write({ number: 3, chunks: [good] })).toMatchObject({ code: status.ABORTED });
      await (await first.next()).complete();
      expect(await read(first).rest()).toEqual(['attempt 1', 'output a', 'attempt 2', 'end SUCCEEDED done']);
    });

    test('a question beyond limits.inputsPerTask fails the task with an error that names the limit', async () => {
      let holder = await running({ maxAttempts: 1 });
      for (let count = 0; count < STREAM_LIMITS.inputsPerTask; count++) {
        await holder.suspend('more?');
        await answer(holder, `yes-${count}`, { questionNumber: await holder.questionAt(d().near) });
        holder = await holder.next();
      }
      holder.agent.suspend(holder.lease, { question: textContent('more?') });
      expect(await read(holder).error()).toMatch(/limits\.inputsPerTask/);
    });

    test.each([
      ['a question above the limit', { question: oversized }, /limits\.chunkBytes/],
      ['a state above the limit', { question: good, state: oversized }, /limits\.chunkBytes/],
      ['no question', { state: good }, /question/],
    ])(
      'a suspension with %s fails the attempt with an error that names the cause',
      async (_, suspension, cause) => {
        const holder = await running({ maxAttempts: 1, retain: true });
        holder.agent.suspend(holder.lease, suspension);
        expect(await read(holder).error()).toMatch(cause);
      },
    );

    test.each([
      ['content above the limit', { content: oversized }, /limits\.chunkBytes/],
      ['no content', { content: undefined }, /content/],
      ['an id that is too long', { inputId: 'x'.repeat(257) }, /input_id/],
    ])('an input with %s is refused, and the task stays suspended', async (_, input, cause) => {
      const holder = await running();
      await holder.suspend('where?');
      await expect(answer(holder, 'Paris', input)).rejects.toThrow(cause);
      expect((await lookUp(holder)).task?.state).toBe(TaskState.SUSPENDED);
      await cancel(holder);
    });

    test('a task that is published with a continuation is refused', async () => {
      const publisher = await connect(d().near);
      const { refused } = await publisher.publish([{ to: d().name('chat'), continuation: { state: good } }]);
      expect(refused).toMatchObject([{ code: status.INVALID_ARGUMENT, field: 'task.continuation' }]);
    });

    test('a reader beyond limits.readers is refused until another reader leaves', async () => {
      const holder = await running();
      const admits = (reader: Reader) =>
        reader.opened().then(
          () => true,
          () => false,
        );
      // The broker may not have noticed yet that the readers of an earlier test have left.
      for (let count = 0; count < STREAM_LIMITS.readers; count++) await until(() => admits(read(holder)));
      const admitted = readers.at(-1)!;
      await expect(read(holder).opened()).rejects.toMatchObject({
        code: status.RESOURCE_EXHAUSTED,
        details: expect.stringContaining('limits.readers'),
      });
      await admitted.close();
      await until(() => admits(read(holder)));
      await holder.complete();
    });
  });
}
