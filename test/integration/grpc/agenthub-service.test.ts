import { create, toBinary } from '@bufbuild/protobuf';
import { status as grpc } from '@grpc/grpc-js';
import { afterAll, afterEach, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { Admin, AnswerTimeout, connect, PermanentError } from '../../../src/client/index.ts';
import { BytesResult } from '../../../src/client/values/payload.ts';
import { silent } from '../../../src/std/logger.ts';
import { Role, TaskState } from '../../../src/wire/gen/compat/a2a_pb.ts';
import { AgentEventSchema, AgentHub, Priority } from '../../../src/wire/gen/compat/agenthub_pb.ts';
import { EventBus, TaskStatus as BusStatus } from '../../../src/wire/gen/eventbus/eventbus_pb.ts';
import { Health } from '../../../src/wire/gen/health/v1/health_pb.ts';
import { HubAgent, next, stateName, textIn, textPart } from '../../support/clients/agenthub.ts';
import { brokers, TestBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import { MALFORMED, part } from '../../support/proto.ts';
import { CliProcess } from '../../support/brokers/serve.ts';

const { start } = brokers();
const broker = new TestBroker({ delivery: { backoffInitialMs: '1ms' } });
const streams = [];
let native: Hub;
let serial = 0;

beforeAll(async () => {
  await broker.start();
  native = await connect({ address: address(), agent: 'native', logger: silent });
});
afterEach(() => streams.splice(0).forEach((stream) => stream.cancel()));
afterAll(async () => {
  await native.close({ graceMs: 0 });
  await broker.remove();
});

const address = (): string => `127.0.0.1:${broker.embedded.grpcPort}`;

/** Two agents that no other test uses. Their streams end with the test. */
function pair(): [requester: HubAgent, worker: HubAgent] {
  const endpoint = {
    call: broker.call.bind(broker),
    subscribe: (...args) => (streams[streams.length] = broker.subscribe(...args)),
  };
  return [new HubAgent(endpoint, `requester${++serial}`), new HubAgent(endpoint, `worker${serial}`)];
}

const nativeState = async ({ id: mailbox }: HubAgent, id: string) =>
  (await native.getTask({ mailbox, id }))?.state;
const reaches = (agent: HubAgent, id: string, state: string) =>
  until(async () => (await nativeState(agent, id)) === state);

describe('tasks', () => {
  test('a task waits for its agent, arrives unchanged, and ends with the artifact that follows its status', async () => {
    const [requester, worker] = pair();
    const heard = await requester.tasks();
    const message = {
      messageId: 'm1',
      taskId: 'whole',
      contextId: 'c',
      role: Role.AGENT,
      content: [textPart('add'), { part: { case: 'data', value: { data: { a: 1, b: [true, null] } } } }],
      metadata: { task_type: 'math', nested: { n: 1 } },
      extensions: ['x'],
    };
    const routing = {
      fromAgentId: requester.id,
      toAgentId: worker.id,
      eventType: 'e',
      priority: Priority.HIGH,
    };
    const traceparent = `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`;
    const response = await broker.call(AgentHub.method.publishMessage, { message, routing }, { traceparent });
    expect(response).toMatchObject({ success: true, eventId: expect.stringMatching(/^evt_m1_\d{10}$/) });
    expect(stateName(await requester.get('whole'))).toBe('SUBMITTED');

    expect(await (await worker.tasks()).next()).toMatchObject({
      eventId: expect.stringMatching(/^task_whole_\d{10}$/),
      payload: { value: { id: 'whole', contextId: 'c', metadata: message.metadata, history: [message] } },
      routing,
      traceId: 'a'.repeat(32),
    });
    expect(await nativeState(worker, 'whole')).toBe('running');
    await worker.artifact('whole', 'fir', { lastChunk: false });
    await worker.artifact('whole', 'st', { append: true });
    await worker.status('whole', TaskState.COMPLETED, 'done');
    await worker.artifact('whole', 'second', { artifactId: 'b' });
    await reaches(worker, 'whole', 'succeeded');
    await worker.artifact('whole', 'late', { artifactId: 'c' });

    const task = await requester.get('whole');
    expect(task).toMatchObject({ history: [message], status: { update: { content: [textPart('done')] } } });
    expect([stateName(task), ...task.artifacts.map(({ parts }) => textIn(parts))]).toEqual([
      'COMPLETED',
      'first',
      'second',
    ]);
    // The native result reaches the stream before that of the later task, and must not repeat the end.
    await requester.request('type:marker', 'marker');
    await native.cancel({ mailbox: 'type:marker', id: 'marker' });
    expect(await next(heard, 6)).toEqual([
      'artifact whole fir',
      'artifact whole st',
      'status whole COMPLETED',
      'artifact whole second',
      'artifact whole late',
      'status marker CANCELLED',
    ]);
  });

  test.each([
    ['FAILED', 'dead'],
    ['REJECTED', 'dead'],
    ['CANCELLED', 'cancelled'],
  ])('the final status %s ends the task without a retry', async (state, expected) => {
    const [requester, worker] = pair();
    await requester.request(worker.id, state);
    await (await worker.tasks()).next();
    await worker.status(state, TaskState[state], 'because');
    await worker.artifact(state, 'detail');
    await reaches(worker, state, expected);
    const task = await requester.get(state);
    expect([stateName(task), textIn(task.status.update.content)]).toEqual([state, 'because']);
  });

  test('a failed task is executed again when its dead letter is replayed', async () => {
    const [requester, worker] = pair();
    const stream = await worker.tasks({ states: [TaskState.SUBMITTED] });
    await requester.request(worker.id, 'replayed');
    await stream.next();
    await worker.status('replayed', TaskState.FAILED);
    await worker.artifact('replayed', 'detail');
    await reaches(worker, 'replayed', 'dead');
    await native.call(Admin.method.replayDeadLetters, { mailbox: worker.id });
    expect(await next(stream, 2)).toEqual(['artifact replayed detail', 'task replayed hello']);
  });

  test('a task is delivered again if its stream closes before the final status, and not after it', async () => {
    const [requester, worker] = pair();
    await requester.request(worker.id, 'finished');
    await requester.request(worker.id, 'dropped');
    const first = await worker.tasks();
    await first.take(2);
    await worker.artifact('dropped', 'stale');
    await worker.status('finished', TaskState.COMPLETED);
    first.cancel();
    expect(await next(await worker.tasks())).toEqual(['task dropped hello']);
    await worker.artifact('finished', 'result');
    await reaches(worker, 'finished', 'succeeded');
    await worker.status('dropped', TaskState.WORKING);
    expect((await requester.get('dropped')).artifacts).toEqual([]);
  });

  test('two tasks with the same ids are both executed, each with its own content', async () => {
    const [requester, worker] = pair();
    const stream = await worker.tasks({ states: [TaskState.SUBMITTED] });
    await requester.request(worker.id, 'same', 'one');
    await requester.request(worker.id, 'same', 'two');
    expect(await next(stream, 2)).toEqual(['task same one', 'task same two']);
    await worker.complete('same', 'first');
    await worker.complete('same', 'second');
    await reaches(worker, 'same', 'succeeded');
    await reaches(worker, 'same~run2', 'succeeded');
    const task = await requester.get('same', 1);
    expect([task.history.map(({ content }) => textIn(content)), textIn(task.artifacts[0].parts)]).toEqual([
      ['two'],
      'second',
    ]);
  });

  test('an id that matches the tasks of two agents is refused', async () => {
    const [[requester, first], [, second]] = [pair(), pair()];
    for (const { id } of [first, second]) await requester.request(id, 'twice', 'one');
    const refusal = { code: 3, details: expect.stringContaining([first.id, second.id].sort().join(', ')) };
    await expect(requester.get('twice')).rejects.toMatchObject(refusal);
    await expect(requester.call('cancelTask', { taskId: 'twice' })).rejects.toMatchObject(refusal);
    expect([await nativeState(first, 'twice'), await nativeState(second, 'twice')]).toEqual([
      'queued',
      'queued',
    ]);
  });

  test('a further message comes with the history, and answers a task that has asked for input', async () => {
    const [requester, worker] = pair();
    const stream = await worker.tasks({ states: [TaskState.SUBMITTED] });
    await requester.request(worker.id, 'talk', 'book', { messageId: '1' });
    await stream.next();
    await worker.status('talk', TaskState.INPUT_REQUIRED, 'when?');
    expect(stateName(await requester.get('talk'))).toBe('INPUT_REQUIRED');
    await requester.request(worker.id, 'talk', 'today', { messageId: '2' });
    expect(await next(stream)).toEqual(['task talk book,today']);
    expect(await nativeState(worker, 'talk~run2')).toBeUndefined();
    await requester.request(worker.id, 'talk', 'thanks', { messageId: '3' });
    expect(await next(stream)).toEqual(['task talk book,today,thanks']);
    expect((await requester.get('talk')).history.map(({ messageId }) => messageId)).toEqual(['1', '2', '3']);
  });

  test("an executor's message to its requester joins the history, and is no task for the requester", async () => {
    const [requester, worker] = pair();
    await requester.request(worker.id, 'reply');
    await (await worker.tasks()).next();
    await worker.request(requester.id, 'reply', 'answer', { role: Role.AGENT });
    expect(await next(await requester.messages())).toEqual(['message answer']);
    expect(await nativeState(requester, 'reply')).toBeUndefined();
    expect((await requester.get('reply')).history).toHaveLength(2);
  });

  test('a final status ends a task that no stream holds', async () => {
    const [requester, worker] = pair();
    const [messages, heard] = [await worker.messages(), await requester.tasks()];
    await requester.request(worker.id, 'unheld');
    expect(await next(messages)).toEqual(['message hello']);
    await worker.complete('unheld', 'done');
    expect(await nativeState(worker, 'unheld')).toBe('succeeded');
    expect((await requester.get('unheld')).status.update.content).toMatchObject([textPart('status')]);
    expect(await next(heard, 2)).toEqual(['status unheld COMPLETED', 'artifact unheld done']);
  });

  test('a task without a recipient goes to every task stream and message stream, each time it is sent', async () => {
    const own = await start();
    const [a, b] = [new HubAgent(own, 'a'), new HubAgent(own, 'b')];
    const all = [await a.tasks(), await b.tasks(), await b.messages()];
    for (const text of ['one', 'two']) {
      await a.request('', 'all', text);
      const events = await Promise.all(all.map((stream) => next(stream)));
      expect(events.flat()).toEqual([`task all ${text}`, `task all ${text}`, `message ${text}`]);
    }
  });

  test('CancelTask tells every stream once, and refuses an ended or unknown task', async () => {
    const [requester, worker] = pair();
    const [stream, heard] = [await worker.tasks(), await requester.tasks()];
    await requester.request(worker.id, 'stop');
    await stream.next();
    const { status } = await requester.call('cancelTask', { taskId: 'stop', reason: 'enough' });
    expect(status.update).toMatchObject({
      messageId: expect.stringMatching(/^cancel_stop_\d{10}$/),
      role: Role.AGENT,
      content: [textPart('Task cancelled: enough')],
    });
    await expect(requester.call('cancelTask', { taskId: 'stop' })).rejects.toMatchObject({
      code: grpc.FAILED_PRECONDITION,
      details: 'task cannot be cancelled in current state',
    });
    const notFound = { code: grpc.NOT_FOUND, details: 'task not found' };
    await expect(requester.call('cancelTask', { taskId: 'sto' })).rejects.toMatchObject(notFound);
    await expect(requester.get('')).rejects.toMatchObject(notFound);
    expect((await requester.get('stop')).status.update.content).toEqual(status.update.content);
    await worker.status('unknown', TaskState.WORKING);
    for (const one of [stream, heard]) {
      expect(await one.next()).toMatchObject({
        payload: {
          value: { final: true, status: { update: { content: [textPart('Task cancelled: enough')] } } },
        },
        routing: { eventType: 'task_cancelled', priority: Priority.HIGH },
      });
      expect(await next(one)).toEqual(['status unknown WORKING']);
    }
    await expect(requester.get('unknown')).rejects.toMatchObject(notFound);
  });

  test('ListTasks pages through unfinished and ended tasks by agent, context and state', async () => {
    const [requester, worker] = pair();
    for (const id of ['l1', 'l2', 'l3', 'l4', 'l5'])
      await requester.request(worker.id, id, id, { contextId: id < 'l4' ? 'early' : 'late' });
    await requester.send(worker.id, { contextId: 'early' });
    await worker.request('elsewhere', 'l6');
    await requester.call('cancelTask', { taskId: 'l2' });
    const list = async (filter: object): Promise<string[]> => {
      const pages: string[] = [];
      let pageToken = '';
      do {
        const page = await requester.call('listTasks', { ...filter, pageToken });
        if (page.tasks.length > 0) pages.push(page.tasks.map(({ id }) => id).join());
        pageToken = page.nextPageToken;
      } while (pageToken !== '');
      return pages;
    };
    await until(
      async () => (await list({ agentId: worker.id, states: [TaskState.CANCELLED] })).join() === 'l2',
    );
    expect(await list({ agentId: worker.id, pageSize: 2 })).toEqual(['l1,l3', 'l4,l5', 'l6,l2']);
    expect(await list({ agentId: requester.id })).toEqual(['l1,l3,l4,l5,l2']);
    expect(await list({ contextId: 'early' })).toEqual(['l1,l3,l2']);
    expect(await list({ contextId: 'early', states: [TaskState.SUBMITTED] })).toEqual(['l1,l3']);
  });

  test('ListTasks lists each task once, although tasks end between its pages', async () => {
    const [requester, worker] = pair();
    for (const id of ['m1', 'm2', 'm3', 'm4']) await requester.request(worker.id, id);
    const first = await requester.call('listTasks', { agentId: worker.id, pageSize: 2 });
    for (const taskId of ['m1', 'm3']) await requester.call('cancelTask', { taskId });
    const rest = await requester.call('listTasks', { agentId: worker.id, pageToken: first.nextPageToken });
    expect([...first.tasks, ...rest.tasks].map(({ id }) => id)).toEqual(['m1', 'm2', 'm4', 'm3']);
    expect(rest.nextPageToken).toBe('');
  });

  test('ListTasks lists a task that an earlier page has passed over, once the task has a matching state', async () => {
    const [requester, worker] = pair();
    for (const id of ['p1', 'p2']) await requester.request(worker.id, id);
    await requester.call('cancelTask', { taskId: 'p2' });
    await worker.request('elsewhere', 'p3');
    await (await worker.tasks()).take(1);
    await worker.status('p1', TaskState.WORKING);
    const filter = { agentId: worker.id, states: [TaskState.SUBMITTED, TaskState.CANCELLED] };
    const first = await requester.call('listTasks', { ...filter, pageSize: 1 });
    await requester.call('cancelTask', { taskId: 'p1' });
    const rest = await requester.call('listTasks', { ...filter, pageToken: first.nextPageToken });
    expect([...first.tasks, ...rest.tasks].map(({ id }) => id)).toEqual(['p3', 'p1', 'p2']);
  });

  test('after a restart, GetTask finds an ended task, and a task with a final status is not executed again', async () => {
    const own = await start({ data: { log: 'file' }, session: { graceMs: '50ms' } });
    const [requester, worker] = [new HubAgent(own, 'requester'), new HubAgent(own, 'worker')];
    for (const id of ['ended', 'final', 'open']) await requester.request('worker', id);
    await (await worker.tasks()).take(3);
    await requester.call('cancelTask', { taskId: 'ended' });
    await worker.artifact('final', 'kept');
    await worker.status('final', TaskState.COMPLETED);
    await own.restart();
    const heard = await requester.tasks({ states: [TaskState.COMPLETED] });
    expect(await next(await worker.tasks())).toEqual(['task open hello']);
    expect(await next(heard, 2)).toEqual(['status final COMPLETED', 'artifact final kept']);
    expect(stateName(await requester.get('ended'))).toBe('CANCELLED');
  });
});

describe('native agents', () => {
  test("a native worker gets a plain payload, and its result reaches the requester's stream, even a later one", async () => {
    const [requester] = pair();
    const worker = await native.work('type:sum', async (task, { emit }) => {
      if (task.contentType === 'text/plain') throw new PermanentError(`${task.text()} is no number`);
      await emit('add');
      await emit('ing');
      return { sum: task.json().a + 1, type: task.type };
    });
    const content = [{ part: { case: 'data', value: { data: { a: 1 } } } }];
    await requester.request('type:sum', 'sum', '', { content, contextId: 'c' });
    await reaches({ id: 'type:sum' }, 'sum', 'succeeded');
    const stream = await requester.tasks();
    const [status, artifact] = (await stream.take(2)).map(({ payload }) => payload.value);
    expect(status).toMatchObject({
      taskId: 'sum',
      contextId: 'c',
      final: true,
      status: { state: TaskState.COMPLETED },
    });
    expect(artifact.artifact.parts[0].part.value.data).toEqual({ sum: 2, type: 'echo' });
    expect((await requester.get('sum')).artifacts).toMatchObject([
      { parts: [textPart('adding')] },
      artifact.artifact,
    ]);
    await requester.request('type:sum', 'word');
    expect((await stream.next()).payload.value.status).toMatchObject({
      state: TaskState.FAILED,
      update: { content: [textPart('hello is no number')] },
    });
    await worker.close();
  });

  test('`task publish --wait` prints the status and the artifacts of an agent as JSON', async () => {
    const [, worker] = pair();
    const stream = await worker.tasks();
    const cli = new CliProcess([
      'task',
      'publish',
      worker.id,
      'hi',
      '--type',
      'echo',
      '--wait',
      '--broker',
      address(),
    ]);
    const task = (await stream.next()).payload.value;
    expect(task).toMatchObject({
      metadata: { task_type: 'echo' },
      history: [{ taskId: task.id, role: Role.USER, content: [textPart('hi')] }],
    });
    await worker.complete(task.id, 'Echo: hi');
    expect(JSON.parse((await cli.ended).stdout)).toMatchObject({
      status: { state: 'TASK_STATE_COMPLETED' },
      artifacts: [{ parts: [{ text: 'Echo: hi' }] }],
    });
  });

  test('`task publish --wait` prints the result of an event bus agent as JSON', async () => {
    const [, { id: agentId }] = pair();
    const stream = broker.subscribe(EventBus.method.subscribeToTasks, { agentId });
    const cli = new CliProcess(['task', 'publish', agentId, 'hi', '--wait', '--broker', address()]);
    const { taskId } = await stream.next();
    stream.cancel();
    await broker.call(EventBus.method.publishTaskResult, {
      result: { taskId, executorAgentId: agentId, status: BusStatus.COMPLETED, result: { sum: 3 } },
    });
    expect((await cli.ended).stdout).toBe('{"sum":3}');
  });

  test("the answer of a native worker that only streams reaches the requester's stream", async () => {
    const [requester, worker] = pair();
    await native.work(worker.id, async (_task, { emit }) => {
      for (const chunk of ['for', 'ty']) await emit(chunk);
    });
    await requester.request(worker.id, 'told');
    expect(await next(await requester.tasks(), 2)).toEqual(['status told COMPLETED', 'artifact told forty']);
  });

  test("a descendant's question asks for input, a timeout is no message, and a sleeping task is working", async () => {
    const [requester, { id: worker }] = pair();
    await native.work(`${worker}-child`, (_task, { ask }) =>
      ask('how many?', { answer: { type: 'integer' } }),
    );
    await native.work(worker, async (_task, { request, ask, sleep }) => {
      await request({ to: `${worker}-child` });
      await ask('more?', { answer: {}, timeoutMs: 1 }).catch((error) => {
        if (!(error instanceof AnswerTimeout)) throw error;
      });
      await sleep(600_000);
    });
    await requester.request(worker, 'tree');
    await until(async () => stateName(await requester.get('tree')) === 'INPUT_REQUIRED');
    const { update } = (await requester.get('tree')).status;
    expect([textIn(update.content), update.metadata]).toEqual([
      'how many?',
      { 'agenthub.schema': '{"type":"integer"}', 'agenthub.question': expect.any(Number) },
    ]);
    await expect(requester.request(worker, 'tree', 'some')).rejects.toMatchObject({
      code: grpc.INVALID_ARGUMENT,
    });
    await requester.request(worker, 'tree', '3');
    await until(async () => (await native.getTask({ mailbox: worker, id: 'tree' }))?.waitsFor === 'sleep');
    const task = await requester.get('tree');
    expect([stateName(task), task.history.length]).toEqual(['WORKING', 1]);
  });

  test('a task with deeply nested JSON as its payload and result is listed, with both as text', async () => {
    const [requester, worker] = pair();
    const text = `${'['.repeat(8000)}${']'.repeat(8000)}`;
    const [payload, contentType] = [Buffer.from(text), 'application/json'];
    await native.work(worker.id, () => new BytesResult(payload, contentType));
    await native.request({ to: worker.id, payload, contentType, retain: true });
    const list = async () => (await requester.call('listTasks', { agentId: worker.id })).tasks;
    await until(async () => (await list()).length > 0);
    const parts = [textPart(text)];
    expect(await list()).toMatchObject([{ history: [{ content: parts }], artifacts: [{ parts }] }]);
  });

  test('an agent hears that a native client has cancelled its task', async () => {
    const [, worker] = pair();
    const stream = await worker.tasks();
    await native.publish({ to: worker.id, id: 'n', payload: 'x' });
    expect((await stream.next()).payload.value.metadata).toEqual({ task_type: 'task' });
    await native.cancel({ mailbox: worker.id, id: 'n', reason: 'enough' });
    expect((await stream.next()).payload.value.status.update.content).toMatchObject([
      textPart('Task cancelled: enough'),
    ]);
  });

  test('a native publisher can pass neither a task nor another sender into a message stream', async () => {
    const [, worker] = pair();
    const contentType = 'application/protobuf; proto=agenthub.AgentEvent';
    const stream = await worker.messages();
    const events = ['message', 'task'].map((kind) =>
      toBinary(
        AgentEventSchema,
        create(AgentEventSchema, { payload: { case: kind, value: {} }, routing: { fromAgentId: 'boss' } }),
      ),
    );
    for (const payload of [...events, Buffer.of(0xff)]) {
      await native.publish({ to: `${worker.id}.messages`, contentType, payload });
      expect(await stream.next()).toMatchObject({
        payload: { case: 'message' },
        routing: { fromAgentId: 'native' },
      });
    }
  });
});

describe('messages and events', () => {
  test('messages wait for their agent in order, beside its task stream, and equal ids are kept', async () => {
    const [sender, receiver] = pair();
    await receiver.tasks();
    const { eventId } = await sender.send(receiver.id, { content: [textPart('one')] }, 'chat');
    await sender.send(receiver.id, { content: [textPart('two')] });
    const stream = await receiver.messages();
    expect(await stream.next()).toMatchObject({
      eventId,
      payload: { value: { messageId: 'm', content: [textPart('one')] } },
      routing: { fromAgentId: sender.id, toAgentId: receiver.id, eventType: 'chat' },
    });
    expect(await next(stream)).toEqual(['message two']);
  });

  test('a broadcast includes its sender, and an event stream gets copies but no task', async () => {
    const [sender, receiver] = pair();
    const [own, events] = [await sender.messages(), await receiver.events()];
    await sender.send(receiver.id, { content: [textPart('direct')] });
    await sender.request(receiver.id, 'copied', 'task');
    await sender.status('other', TaskState.WORKING);
    await sender.send('', { content: [textPart('all')] });
    expect(await next(events, 4)).toEqual([
      'message direct',
      'message task',
      'status other WORKING',
      'message all',
    ]);
    expect(await next(own)).toEqual(['message all']);
    expect(await next(await receiver.messages())).toEqual(['message direct']);
    expect(await next(await receiver.tasks())).toEqual(['task copied task']);
  });

  test('message_types and contexts filter stored messages and broadcasts', async () => {
    const [sender, receiver] = pair();
    const stream = await receiver.messages({ messageTypes: ['chat'], contexts: ['c'] });
    for (const to of [receiver.id, '']) {
      for (const [type, contextId] of [
        ['other', 'c'],
        ['chat', 'd'],
        ['chat', 'c'],
      ])
        await sender.send(to, {
          contextId,
          metadata: { task_type: type },
          content: [textPart(type + contextId)],
        });
      expect(await next(stream)).toEqual(['message chatc']);
    }
  });

  test('task_types and states filter tasks and their updates', async () => {
    const [requester, worker] = pair();
    const observer = await requester.tasks({ taskTypes: ['echo'], states: [TaskState.COMPLETED] });
    await worker.request(requester.id, 'not-leased');
    await requester.request(worker.id, 'f1', 'x', { metadata: { task_type: 'other' } });
    await requester.request(worker.id, 'f2');
    expect(await next(await worker.tasks({ taskTypes: ['echo'] }))).toEqual(['task f2 hello']);
    await worker.status('f1', TaskState.COMPLETED);
    await worker.status('f2', TaskState.WORKING);
    await worker.status('f2', TaskState.COMPLETED);
    expect(await next(observer)).toEqual(['status f2 COMPLETED']);
  });

  test('RegisterAgent stores a card, and announces it to the event streams that ask for it', async () => {
    const [listener, worker] = pair();
    const stream = await listener.events({ eventTypes: ['agent.registered'] });
    await worker.send('', {});
    const skills = [{ name: 'Echo', description: 'Repeats', tags: ['text'], examples: ['hi'] }];
    const agentCard = { name: worker.id, description: 'An agent', skills };
    expect(await worker.call('registerAgent', { agentCard })).toMatchObject({
      success: true,
      agentId: worker.id,
    });
    expect(await stream.next()).toMatchObject({
      eventId: expect.stringMatching(new RegExp(`^agent_registered_${worker.id}_\\d{19}$`)),
      payload: { value: { agentId: worker.id, agentCard, eventType: 'registered' } },
      routing: { fromAgentId: worker.id, priority: Priority.HIGH },
    });
    expect(await native.getCard(worker.id)).toMatchObject({
      description: 'An agent\nSkills:\n- Echo: Repeats',
      tags: ['text'],
      examples: ['hi'],
    });
  });

  test('the broker has a card and a health status for the service', async () => {
    expect(await broker.call(AgentHub.method.getAgentCard, {})).toMatchObject({
      protocolVersion: '0.2.9',
      capabilities: { streaming: true, pushNotifications: false },
      skills: [{ id: 'message-routing' }, { id: 'task-coordination' }],
    });
    expect((await broker.call(Health.method.check, { service: AgentHub.typeName })).status).toBe(1);
  });
});

describe('bad input', () => {
  const routing = { fromAgentId: 'a', toAgentId: 'b' };
  const task = { messageId: 'm', taskId: 't' };
  const nested = (depth: number): object => (depth === 0 ? {} : { a: nested(depth - 1) });

  test.each([
    ['publishMessage', {}, 'message cannot be nil'],
    ['publishMessage', { message: {} }, 'message_id cannot be empty'],
    ['publishMessage', { message: task, routing: { toAgentId: 'reply:b' } }, 'routing.to_agent_id'],
    ['publishMessage', { message: task, routing: { toAgentId: 'b.messages' } }, 'is reserved'],
    ['publishMessage', { message: task, routing: { fromAgentId: 'a\n' } }, 'routing.from_agent_id'],
    ['publishMessage', { message: { ...task, taskId: 't~run2' }, routing }, 'is reserved'],
    ['publishMessage', { message: { ...task, taskId: 't'.repeat(300) }, routing }, 'message.task_id'],
    [
      'publishMessage',
      { message: { ...task, metadata: { task_type: '\0' } }, routing },
      'metadata.task_type',
    ],
    ['publishMessage', { message: { ...task, metadata: { n: NaN } }, routing }, "can't be stored as JSON"],
    ['publishMessage', { message: { ...task, metadata: nested(40) }, routing }, 'nested'],
    ['publishMessage', { message: { ...task, metadata: nested(31) }, routing }, 'nested'],
    ['publishMessage', { message: task, routing: { eventType: 'e'.repeat(2000) } }, 'routing.event_type'],
    ['publishTaskUpdate', {}, 'update cannot be nil'],
    ['publishTaskArtifact', {}, 'artifact cannot be nil'],
    ['listTasks', { pageToken: '9:' }, 'page_token'],
    ['listTasks', { pageToken: '0:x' }, 'page_token'],
    ['listTasks', { pageSize: -1 }, 'page_size'],
    ['listTasks', { states: [99] }, 'states'],
    ['registerAgent', { agentCard: { name: '*' } }, 'agent_card.name'],
  ])('%s refuses case %# as invalid, and names the cause', async (name, request, details) => {
    await expect(broker.call(AgentHub.method[name], request)).rejects.toMatchObject({
      code: grpc.INVALID_ARGUMENT,
      details: expect.stringContaining(details),
    });
  });

  test.each([
    ['publishMessage', { message: task }, 'routing metadata is required'],
    ['publishTaskUpdate', { update: {} }, 'routing metadata is required'],
    ['publishTaskArtifact', { artifact: {} }, 'routing metadata is required'],
    ['registerAgent', {}, 'agent_card is required'],
    ['registerAgent', { agentCard: {} }, 'agent name is required'],
  ])('%s answers %j with the error "%s"', async (name, request, error) => {
    expect(await broker.call(AgentHub.method[name], request)).toMatchObject({ success: false, error });
  });

  test.each(['tasks', 'messages', 'events'])('a subscription to %s needs an agent', async (kind) => {
    await expect(new HubAgent(broker, '')[kind]()).rejects.toMatchObject({
      code: grpc.INVALID_ARGUMENT,
      details: 'agent_id cannot be empty',
    });
  });

  test('every method refuses malformed bytes', async () => {
    for (const method of AgentHub.methods.filter(({ input }) => input.fields.length > 0))
      for (const [, bytes] of [...MALFORMED, ['', part(1, Buffer.of(0xff))]])
        expect([method.name, (await broker.callRaw(method, bytes)).code]).toEqual([
          method.name,
          grpc.INVALID_ARGUMENT,
        ]);
  });

  test('a stream holds a limited amount of large updates, and its tasks can still end', async () => {
    const [requester, worker] = pair();
    const ids = Array.from({ length: 24 }, (_, index) => `heavy${index}`);
    for (const id of ids) await requester.request(worker.id, id);
    await (await worker.tasks({ states: [TaskState.SUBMITTED] })).take(ids.length);
    const send = (id: string) =>
      worker.call('publishTaskArtifact', {
        artifact: { taskId: id, artifact: { parts: [textPart('x'.repeat(3e6))] } },
        routing: { fromAgentId: worker.id, toAgentId: requester.id },
      });
    for (const id of ids.slice(1)) await send(id);
    await expect(send('heavy0')).rejects.toMatchObject({ code: grpc.RESOURCE_EXHAUSTED });
    await worker.complete('heavy1', 'done');
    await reaches(worker, 'heavy1', 'succeeded');
    expect(await send('heavy0')).toMatchObject({ success: true });
  });

  test('an oversized or inexpressible update is refused, and its task can still end with a large artifact', async () => {
    const [requester, worker] = pair();
    const exhausted = { code: grpc.RESOURCE_EXHAUSTED };
    await expect(requester.send('', { content: [textPart('x'.repeat(5e6))] })).rejects.toMatchObject(
      exhausted,
    );
    await requester.request(worker.id, 'large');
    const stream = await worker.tasks({ states: [TaskState.SUBMITTED] });
    await stream.next();
    await expect(worker.artifact('large', 'x'.repeat(3.5e6))).rejects.toMatchObject(exhausted);
    const update = { taskId: 'large', status: { state: TaskState.FAILED }, metadata: { n: Infinity } };
    await expect(
      worker.call('publishTaskUpdate', { update, routing: { fromAgentId: worker.id } }),
    ).rejects.toMatchObject({
      code: grpc.INVALID_ARGUMENT,
    });
    await worker.complete('large', 'x'.repeat(1e6));
    await reaches(worker, 'large', 'succeeded');
    expect(textIn((await requester.get('large')).artifacts[0].parts)).toHaveLength(1e6);
  });
});
