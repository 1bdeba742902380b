import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect, PermanentError } from '../../../src/client/index.ts';
import { BytesResult } from '../../../src/client/values/payload.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers, sharedBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';

const own = brokers();
const hubAt = (broker: TestBroker, token?: string) =>
  connect({ address: `127.0.0.1:${broker.embedded.grpcPort}`, token, env: {}, logger: false });
const textOf = (parts = []) => parts.map(({ text }) => text).join('');
let messages = 0;

/** A JSON-RPC client of one mailbox. A call resolves with the result, or with the code of the error. */
function agentAt(broker: TestBroker, mailbox: string, token?: string) {
  const post = (method: string, params: object) =>
    fetch(`http://127.0.0.1:${broker.embedded.httpPort}/a2a/${encodeURIComponent(mailbox)}/`, {
      method: 'POST',
      headers: {
        'content-type': 'application/json',
        'a2a-version': '1.0',
        ...(token && { authorization: `Bearer ${token}` }),
      },
      body: JSON.stringify({ jsonrpc: '2.0', id: 1, method, params }),
    });
  const call = async (method: string, params: object) => {
    const { result, error } = await (await post(method, params)).json();
    return result?.task ?? result ?? error.code;
  };
  const requestOf = (text: string, message = {}, configuration = {}) => ({
    message: { messageId: `m${++messages}`, role: 'ROLE_USER', parts: [{ text }], ...message },
    configuration,
  });
  return {
    post,
    call,
    requestOf,
    send: (text: string, message = {}) => call('SendMessage', requestOf(text, message)),
    submit: (text: string, message = {}) =>
      call('SendMessage', requestOf(text, message, { returnImmediately: true })),
  };
}

describe('one broker', () => {
  const shared = sharedBroker();
  let hub: Hub;
  const agent = (mailbox: string) => agentAt(shared.broker, mailbox);

  beforeAll(async () => {
    hub = await hubAt(shared.broker);
  });
  afterAll(() => hub.close({ graceMs: 0 }));

  test('a mailbox is unknown until it has a worker, and accepts messages after that worker has gone', async () => {
    const shout = agent('type:shout');
    expect((await shout.post('SendMessage', shout.requestOf('a'))).status).toBe(404);
    const worker = await hub.work('type:shout', (task) => task.text().toUpperCase());
    await hub.request({ to: 'type:shout', payload: 'native' });
    await worker.close();
    await until(async () => (await Array.fromAsync(hub.search({ mailbox: 'type:shout' }))).length > 0);
    const { id, status } = await shout.submit('later');
    expect(status.state).toBe('TASK_STATE_SUBMITTED');
    await hub.work('type:shout', (task) => task.text().toUpperCase());
    await until(async () => (await shout.call('GetTask', { id })).status.state === 'TASK_STATE_COMPLETED');
    const { artifacts, history } = await shout.call('GetTask', { id });
    expect([textOf(artifacts[0].parts), textOf(history[0].parts)]).toEqual(['LATER', 'later']);
  });

  test.each(['*', 'reply:planner', 'dead:planner'])('%s is no agent', async (mailbox) => {
    expect(await agent(mailbox).submit('a')).toBe(-32602);
  });

  test('a failed attempt does not show, and the next one replaces its output', async () => {
    await hub.work('flaky', async (_task, { attempt, emit }) => {
      await emit(`attempt ${attempt}`);
      if (attempt === 1) throw new Error('again');
    });
    const { status, artifacts } = await agent('flaky').send('a');
    expect([status.state, ...artifacts.map(({ parts }) => textOf(parts))]).toEqual([
      'TASK_STATE_COMPLETED',
      'attempt 2',
    ]);
  });

  test("a worker's A2A document keeps all digits of a large integer", async () => {
    const json = '{"message":{"parts":[{"data":{"id":9007199254740993}}]}}';
    await hub.work('exact', () => new BytesResult(Buffer.from(json), 'application/json'), { a2aCard: {} });
    expect((await agent('exact').send('a')).message.parts).toEqual([{ data: { id: '9007199254740993' } }]);
  });

  test.each(['application/json', 'application/a2a+json'])(
    'a task with deeply nested %s as its payload and result is listed, with both as text',
    async (contentType) => {
      const text = `{"message":{"messageId":"m","parts":[{"data":${'['.repeat(8000)}${']'.repeat(8000)}}]}}`;
      const [to, payload] = [`deep-${contentType.length}`, Buffer.from(text)];
      await hub.work(to, () => new BytesResult(payload, contentType));
      await hub.request({ to, payload, contentType, retain: true });
      const list = () => agent(to).call('ListTasks', { includeArtifacts: true });
      await until(async () => (await list()).totalSize === 1);
      const parts = [{ text, mediaType: 'application/json' }];
      expect((await list()).tasks).toMatchObject([{ history: [{ parts }], artifacts: [{ parts }] }]);
    },
  );

  test('a failed task stays failed when its dead letter is replayed', async () => {
    await hub.work('broken', () => Promise.reject(new PermanentError('no')));
    const { id } = await agent('broken').send('a');
    const response = await shared.broker.call(Admin.method.replayDeadLetters, { mailbox: 'broken' });
    expect(response).toMatchObject({ replayed: 0n, skipped: 1n });
    const { status } = await agent('broken').call('GetTask', { id });
    expect([status.state, textOf(status.message.parts)]).toEqual(['TASK_STATE_FAILED', 'no']);
  });

  test('a follow-up answers the question once, and only in the context of its task', async () => {
    await hub.work('booking', (_task, { inputs, suspend }) =>
      inputs[0] ? inputs[0].text() : suspend('when?'),
    );
    const booking = agent('booking');
    const { id: taskId } = await booking.send('book', { contextId: 'trip' });
    expect(await booking.send('Monday', { taskId, contextId: 'other' })).toBe(-32602);
    const answer = { taskId, messageId: 'answer' };
    for (const task of [await booking.send('Tuesday', answer), await booking.send('Tuesday', answer)]) {
      expect(task.history.map(({ parts }) => textOf(parts))).toEqual(['book', 'when?', 'Tuesday']);
      expect([task.contextId, textOf(task.artifacts[0].parts)]).toEqual(['trip', 'Tuesday']);
    }
    expect(await booking.send('Sunday', { taskId })).toBe(-32004);
    expect(await booking.send('Sunday', { taskId: 'unknown' })).toBe(-32001);
  });

  test('a follow-up that reuses a message id for another answer is not dropped', async () => {
    await hub.work('form', (_task, { inputs, suspend }) =>
      inputs.length < 2 ? suspend('next?') : inputs.map((input) => input.text()).join(),
    );
    const form = agent('form');
    const answer = { taskId: (await form.send('start')).id, messageId: 'same' };
    await form.send('a', answer);
    for (let count = 0; count < 2; count++)
      expect(textOf((await form.send('b', answer)).artifacts[0].parts)).toBe('a,b');
  });

  test.each([{}, { a2aCard: {} }])(
    "a descendant's questions are listed and answered at the root (%j)",
    async (card) => {
      const mailbox = `refund-${Object.keys(card).length}`;
      let runs = 0;
      await hub.work(`${mailbox}-child`, async (_task, { ask }) => [
        await ask('how much?', { answer: { type: 'integer' } }),
        await ask('why?', { answer: {} }),
      ]);
      await hub.work(
        mailbox,
        async (_task, { request, ask }) => {
          runs++;
          const answers = (await request({ to: `${mailbox}-child` })).json();
          return [...answers, await ask('sure?', { answer: { type: 'boolean' } })];
        },
        card,
      );
      const refund = agent(mailbox);
      const { id: taskId, status } = await refund.send('go');
      expect(status).toMatchObject({
        state: 'TASK_STATE_INPUT_REQUIRED',
        message: {
          parts: [{ text: 'how much?' }],
          metadata: {
            'agenthub.schema': { type: 'integer' },
            'agenthub.subtask': { mailbox: `${mailbox}-child` },
          },
        },
      });
      const listed = async (state: string) =>
        (await refund.call('ListTasks', { status: `TASK_STATE_${state}` })).totalSize;
      expect([await listed('INPUT_REQUIRED'), await listed('WORKING')]).toEqual([1, 0]);
      const refused = await (await refund.post('SendMessage', refund.requestOf('a lot', { taskId }))).json();
      expect(refused.error).toMatchObject({
        code: -32602,
        message: expect.stringContaining("question's schema"),
      });

      const answer = (text: string, more = {}) => refund.send(text, { taskId, messageId: 'same', ...more });
      const asks = async (sent: Promise<{ status }>) => textOf((await sent).status.message.parts);
      expect([await asks(answer('40')), await asks(answer('40'))]).toEqual(['why?', 'why?']);
      const metadata = { 'agenthub.question': status.message.metadata['agenthub.question'] };
      expect(await answer('400', { metadata })).toBe(-32004);
      expect(runs).toBe(1);
      expect([await asks(answer('broken')), await asks(answer('broken'))]).toEqual(['sure?', 'sure?']);
      expect(await answer('true')).toBe(-32004);
      const sure = { metadata: (await refund.call('GetTask', { id: taskId })).status.message.metadata };
      for (const text of ['true', 'true', '40'])
        expect((await answer(text, sure)).artifacts[0].parts).toEqual([{ data: [40, 'broken', true] }]);
    },
  );

  test('an early input neither ends a subscription to a question, nor keeps the question from its answer', async () => {
    await hub.work('patient', async (_task, { ask, receive, sleep }) => {
      const answer = await ask('when?', { answer: {} });
      await sleep(1);
      return [answer, await receive('note')].join(' ');
    });
    const patient = agent('patient');
    const { id } = await patient.send('go');
    const subscription = await patient.post('SubscribeToTask', { id });
    await hub.answer({ mailbox: 'patient', id }, 'early', { name: 'note' });
    const { artifacts, history } = await patient.send('now', { taskId: id });
    expect([artifacts[0], ...history].map(({ parts }) => textOf(parts))).toEqual([
      'now early',
      'go',
      'when?',
      'now',
    ]);
    expect((await subscription.text()).match(/(?<=TASK_STATE_)\w+/g)).toEqual([
      'INPUT_REQUIRED',
      'WORKING',
      'COMPLETED',
    ]);
  });

  test('a running task shows its progress, refuses a message, and can be cancelled twice', async () => {
    await hub.work('slow', (_task, { progress, signal }) => {
      progress(50, 'half');
      return new Promise((resolve) => signal.addEventListener('abort', resolve));
    });
    const slow = agent('slow');
    const { id } = await slow.submit('a');
    await until(async () => textOf((await slow.call('GetTask', { id })).status.message?.parts) === 'half');
    expect(await slow.send('more', { taskId: id })).toBe(-32004);
    for (let count = 0; count < 2; count++)
      expect((await slow.call('CancelTask', { id })).status.state).toBe('TASK_STATE_CANCELED');
  });

  test('a list has unfinished and ended tasks, latest first, by page, context, state and time', async () => {
    const rejection = { statusUpdate: { status: { state: 'TASK_STATE_REJECTED' } } };
    await hub.work(
      'listed',
      (task, { suspend }) => {
        const { text } = task.json().message.parts[0];
        return { ask: () => suspend('?'), reject: () => rejection }[text]?.() ?? text;
      },
      { a2aCard: {} },
    );
    const listed = agent('listed');
    const tasks = [];
    for (const [text, contextId] of [
      ['a', 'x'],
      ['ask', 'x'],
      ['reject', 'y'],
      ['ask', 'y'],
      ['b', 'y'],
    ]) {
      tasks.push(await listed.send(text, { contextId }));
      await until(() => Date.now() > Date.parse(tasks.at(-1).status.timestamp));
    }
    const list = (request: object) => listed.call('ListTasks', request);
    const indexes = async (request: object) =>
      (await list(request)).tasks.map(({ id }) => tasks.findIndex((task) => task.id === id));
    await until(async () => (await list({})).totalSize === 5);
    const first = await list({ pageSize: 3, historyLength: 0 });
    expect([first.totalSize, first.tasks[0].artifacts, first.tasks[0].history]).toEqual([
      5,
      undefined,
      undefined,
    ]);
    expect(await indexes({ pageSize: 3 })).toEqual([4, 3, 2]);
    expect(await indexes({ pageToken: first.nextPageToken })).toEqual([1, 0]);
    expect(await indexes({ contextId: 'x' })).toEqual([1, 0]);
    expect(await indexes({ status: 'TASK_STATE_COMPLETED' })).toEqual([4, 0]);
    expect(await indexes({ status: 'TASK_STATE_REJECTED' })).toEqual([2]);
    expect(await indexes({ status: 'TASK_STATE_INPUT_REQUIRED' })).toEqual([3, 1]);
    expect(await indexes({ statusTimestampAfter: tasks[3].status.timestamp })).toEqual([4, 3]);
    expect(textOf((await list({ includeArtifacts: true })).tasks[0].artifacts[0].parts)).toBe('b');
    for (const request of [
      { pageSize: 101 },
      { pageToken: 'x' },
      { statusTimestampAfter: 'soon' },
      { historyLength: -1 },
    ])
      expect(await list(request)).toBe(-32602);
  });
});

test('the task of another principal does not exist for a caller, even for a worker of its mailbox', async () => {
  const { dir } = await own.start();
  const [tokensFile, policyFile] = [join(dir, 'tokens'), join(dir, 'policy.yaml')];
  const tokenOf = (name: string) => name.padEnd(32, '-');
  writeFileSync(tokensFile, ['ann', 'bob', 'worker'].map((name) => `${tokenOf(name)} ${name}\n`).join(''));
  const rules = [
    ...['ann', 'bob', 'worker'].map((name) => ({ who: [`token:${name}`], be: [name] })),
    { who: ['token:ann', 'token:bob'], publish: ['type:x'] },
    { who: ['token:worker'], work: ['type:x'] },
  ];
  writeFileSync(policyFile, JSON.stringify({ rules }));
  const broker = await own.start({ auth: { tokensFile, policyFile } });
  await using hub = await hubAt(broker, tokenOf('worker'));
  await hub.work('type:x', (task, { suspend }) => (task.text() === 'ask' ? suspend('?') : 'secret'), {
    agent: 'worker',
  });
  const [ann, ...others] = ['ann', 'bob', 'worker'].map((name) => agentAt(broker, 'type:x', tokenOf(name)));
  const tasks = [await ann.send('ask'), await ann.send('done')];
  await until(async () => (await ann.call('ListTasks', {})).totalSize === 2);
  for (const other of others) {
    expect((await other.call('ListTasks', {})).totalSize ?? 0).toBe(0);
    for (const { id } of tasks) {
      for (const method of ['GetTask', 'CancelTask', 'SubscribeToTask'])
        expect(await other.call(method, { id })).toBe(-32001);
      expect(await other.send('mine', { taskId: id })).toBe(-32001);
    }
  }
});

test('a blocking call whose broker stops gets its task, which a restarted broker completes', async () => {
  const broker = await own.start({ data: { log: 'file' } });
  const first = await hubAt(broker);
  await (await first.work('night', () => {}, { description: 'Works at night' })).close();
  const sending = agentAt(broker, 'night').send('a');
  await until(async () => (await first.getCard('night'))?.queued === 1);
  await first.close();
  await broker.restart();
  const { id, status } = await sending;
  expect(status.state).toBe('TASK_STATE_SUBMITTED');
  await using hub = await hubAt(broker);
  await hub.work('night', () => 'done');
  await until(
    async () =>
      (await agentAt(broker, 'night').call('GetTask', { id })).status.state === 'TASK_STATE_COMPLETED',
  );
});
