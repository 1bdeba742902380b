import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub, TaskStream } from '../../../src/client/index.ts';
import { connect, upload } from '../../../src/client/index.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import type { Agent, ServerOptions, Turn } from '../../support/a2a/server.ts';
import { booking, next, ServedMailbox, twoSteps } from '../../support/a2a/sidecar.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';

const A2A = { contentType: 'application/a2a+json' };
const broker = new TestBroker({ limits: { chunkBytes: '4KiB' }, delivery: { backoffInitialMs: 1 } });
let hub: Hub;
let address: string;

beforeAll(async () => {
  await broker.start();
  address = `127.0.0.1:${broker.embedded.grpcPort}`;
  hub = await connect({ address, agent: 'caller' });
});

afterAll(async () => {
  await hub.close();
  await broker.remove();
});

function serve(agent: Agent, options?: ServerOptions, ...flags: string[]): Promise<ServedMailbox> {
  return new ServedMailbox(address, hub, agent, options).start(...flags);
}

function request(text: string, fields: object = {}): object {
  return { message: { messageId: `m-${text}`, role: 'ROLE_USER', parts: [{ text }], ...fields } };
}

async function resultOf(stream: TaskStream) {
  return (await next(stream, 'end')).result;
}

/** The chunks and the result of a task, as JSON. */
async function responsesOf(stream: TaskStream) {
  const responses: any[] = []; // eslint-disable-line @typescript-eslint/no-explicit-any
  for await (const event of stream) {
    if (event.kind === 'output') responses.push(event.content.json());
    if (event.kind === 'end') responses.push(event.result.json() ?? event.result.error);
  }
  return responses;
}

function completing(...parts: (string | object)[]): Agent {
  return (turn) => {
    turn.begin();
    parts.forEach((part, index) => turn.artifact(`a${index}`, part));
    turn.status('COMPLETED');
  };
}

describe.each<[string, ServerOptions]>([
  ['1.0', {}],
  ['0.3', { protocol: '0.3' }],
  ['REST', { protocol: 'REST' }],
  ['polled', { streaming: false }],
])('a %s server', (_, options) => {
  test('continues its task after a graceful restart of the sidecar, and the caller gets each chunk once', async () => {
    await using mailbox = await serve(twoSteps, options);
    const stream = mailbox.send('count');
    expect((await next(stream, 'output')).content.text()).toBe('one ');
    expect(await mailbox.stopSidecar()).toMatchObject({ code: 0 });
    mailbox.startSidecar();
    await next(stream, 'output');
    (await mailbox.turn(0)).proceed();
    expect([(await resultOf(stream)).text(), stream.text]).toEqual(['one two', 'one two']);
    expect(mailbox.server.executions.map(({ value }) => value)).toEqual(['count']);
    expect(mailbox.server.cancelled).toEqual([]);
  });

  test('asks a question, and gets the answer in the same task, once, although the sidecar restarts', async () => {
    await using mailbox = await serve(booking, options);
    const stream = mailbox.send('book');
    expect((await next(stream, 'question')).content.text()).toBe('When?');
    await hub.answer(stream, 'Tuesday');
    const second = await mailbox.turn(1);
    await mailbox.stopSidecar();
    mailbox.server.requests.length = 0;
    mailbox.startSidecar();
    await mailbox.requested(/GetTask|tasks\//);
    second.proceed();
    expect([(await resultOf(stream)).text(), stream.text]).toEqual(['Rome, Tuesday', 'Rome, Tuesday']);
    expect(mailbox.server.executions.map(({ taskId }) => taskId)).toEqual([second.taskId, second.taskId]);
  });

  test("cancels its task when the broker's task is cancelled", async () => {
    await using mailbox = await serve(twoSteps, options);
    const stream = mailbox.send('count');
    await next(stream, 'output');
    await hub.cancel(stream);
    await until(() => mailbox.server.cancelled.length > 0);
    expect(mailbox.server.cancelled).toEqual([(await mailbox.turn(0)).taskId]);
  });
});

describe('a plain task', () => {
  test.each<[string, Agent, string, string]>([
    ['texts', completing('a', 'b'), 'text/plain', 'a\nb'],
    ['data', completing({ data: { sum: 3 } }), 'application/json', '{"sum":3}'],
    ['a file', completing({ raw: btoa('%PDF'), mediaType: 'application/pdf' }), 'application/pdf', '%PDF'],
    [
      'mixed parts',
      completing('a', { url: 'u' }),
      'application/json',
      '{"parts":[{"text":"a"},{"url":"u"}]}',
    ],
    ['a bare message', (turn) => turn.reply('hello'), 'text/plain', 'hello'],
    ['only a status', (turn) => (turn.begin(), turn.status('COMPLETED', 'done')), 'text/plain', 'done'],
  ])('gets a plain result from a server that answers with %s', async (_, agent, contentType, text) => {
    await using mailbox = await serve(agent);
    const result = await hub.request({ to: mailbox.name, payload: { a: 1 }, contextId: 'chat' });
    expect([result.contentType, result.text()]).toEqual([contentType, text]);
    expect(await mailbox.turn(0)).toMatchObject({
      value: { a: 1 },
      message: { contextId: '9299cba6-f33d-85e5-8c4a-74129a76e850' },
    });
  });

  const thought = { text: 'Hm.', metadata: { adk_thought: true } };
  const file = { raw: btoa('a,b'), mediaType: 'text/csv' };
  const append = { append: true };

  test.each<[string, (turn: Turn) => void, (string | object)[], string, string]>([
    [
      'marks thoughts',
      (turn) => (turn.artifact('a', thought), turn.artifact('a', 'Ten.', append)),
      [thought],
      'Ten.',
      'Ten.',
    ],
    [
      'has only thoughts besides a status',
      (turn) => (
        turn.artifact('a', thought),
        turn.status('WORKING', 'Ten.'),
        turn.status('WORKING', thought)
      ),
      [],
      'Ten.',
      '',
    ],
    [
      'repeats an artifact without its thoughts',
      (turn) => (turn.artifact('a', thought), turn.artifact('a', 'Te', append), turn.artifact('a', 'Ten.')),
      [],
      'Ten.',
      'Ten.',
    ],
    [
      'replaces an artifact',
      (turn) => (turn.artifact('a', 'Six'), turn.artifact('a', 'Ten')),
      [],
      'Ten',
      'Six\nTen',
    ],
    [
      'explains a file',
      (turn) => turn.artifact('a', file),
      ['One row.'],
      JSON.stringify({ parts: [file, { text: 'One row.' }] }),
      'One row.',
    ],
    ['repeats a file', (turn) => turn.artifact('a', file), [file], 'a,b', ''],
    ['repeats a text', (turn) => turn.artifact('a', 'Ten.'), ['Ten.\n'], 'Ten.', 'Ten.'],
    ['comments on a text', (turn) => turn.artifact('a', 'Ten.'), ['Done'], 'Ten.', 'Ten.\nDone'],
    ['comments on data', (turn) => turn.artifact('a', { data: { sum: 3 } }), ['Done'], '{"sum":3}', 'Done'],
  ])('gets the answer of a server that %s', async (_, work, finalParts, result, output) => {
    await using mailbox = await serve(
      (turn) => (turn.begin(), work(turn), turn.status('COMPLETED', ...finalParts)),
    );
    const stream = mailbox.send('');
    expect([(await resultOf(stream)).text(), stream.text]).toEqual([result, output]);
  });

  test('gets no thoughts in a question or an error, while an A2A task gets them with their mark', async () => {
    await using mailbox = await serve(
      (turn) => (turn.begin(), turn.status(String(turn.value), thought, 'Why?')),
    );
    expect((await next(mailbox.send('INPUT_REQUIRED'), 'question')).content.text()).toBe('Why?');
    expect((await resultOf(mailbox.send('FAILED'))).error).toBe("the A2A server's task is FAILED: Why?");
    const [{ statusUpdate }] = await responsesOf(mailbox.send(request('COMPLETED'), A2A));
    expect(statusUpdate.status.message.parts).toEqual([thought, { text: 'Why?' }]);
  });

  test('gets all digits of a large integer', async () => {
    await using mailbox = await serve(completing());
    mailbox.server.intercept = (operation, response, id) => {
      if (!operation.startsWith('Send')) return false;
      const message = '{"messageId":"m","parts":[{"data":{"id":9007199254740993}}]}';
      response.writeHead(200, { 'content-type': 'text/event-stream' });
      return Boolean(
        response.end(
          `data: {"jsonrpc":"2.0","id":${JSON.stringify(id)},"result":{"message":${message}}}\n\n`,
        ),
      );
    };
    expect((await resultOf(mailbox.send(''))).json()).toEqual({ id: '9007199254740993' });
  });

  test('gets a text that is larger than a chunk in pieces, with whole characters', async () => {
    const text = `a${'😀'.repeat(3_000)}`;
    await using mailbox = await serve(completing(text));
    const stream = mailbox.send('');
    expect([(await resultOf(stream)).text(), stream.text]).toEqual([text, text]);
  });
});

describe('an A2A task', () => {
  test("gets the server's events without the server's ids, and its follow-up reaches the server's task", async () => {
    await using mailbox = await serve(booking);
    const stream = mailbox.send({ ...request('book', { taskId: 'ours' }), metadata: { user: 7 } }, A2A);
    expect((await next(stream, 'output')).content.json()).toEqual({
      artifactUpdate: { artifact: { artifactId: 'answer', parts: [{ text: 'Rome, ' }] } },
    });
    const question = (await next(stream, 'question')).content;
    expect(question.json()).toMatchObject({
      statusUpdate: {
        status: { state: 'TASK_STATE_INPUT_REQUIRED', message: { parts: [{ text: 'When?' }] } },
      },
    });
    await hub.answer(stream, request('Monday', { taskId: stream.id }), { id: 'm-Monday' });
    const [first, second] = [await mailbox.turn(0), await mailbox.turn(1)];
    second.proceed();
    expect(await responsesOf(stream)).toEqual([
      { artifactUpdate: { artifact: { artifactId: 'answer', parts: [{ text: 'Monday' }] }, append: true } },
      { statusUpdate: { status: { state: 'TASK_STATE_COMPLETED', timestamp: expect.any(String) } } },
    ]);
    expect(question.text()).not.toContain(first.taskId);
    expect(first.context.request.metadata).toEqual({ user: 7 });
    expect(second.message).toMatchObject({ messageId: 'm-Monday', taskId: first.taskId });
  });

  test("refers to earlier tasks by the server's ids, and to no unknown task", async () => {
    await using mailbox = await serve(completing('ok'));
    const earlier = mailbox.send(request('first'), A2A);
    await resultOf(earlier);
    await resultOf(mailbox.send(request('second', { referenceTaskIds: ['unknown', earlier.id] }), A2A));
    expect((await mailbox.turn(1)).message.referenceTaskIds).toEqual([(await mailbox.turn(0)).taskId]);
  });

  test("can't refer to the task of another requester", async () => {
    await using mailbox = await serve(completing('ok'));
    const earlier = mailbox.send(request('first'), A2A);
    await resultOf(earlier);
    await using other = await connect({ address, agent: 'other' });
    await other.request({
      to: mailbox.name,
      payload: request('second', { referenceTaskIds: [earlier.id] }),
      ...A2A,
    });
    expect((await mailbox.turn(1)).message.referenceTaskIds).toEqual([]);
  });

  test('gets a large text in appended pieces, and a large file whole in the result', async () => {
    const [text, raw] = ['x'.repeat(10_000), btoa('y'.repeat(10_000))];
    await using mailbox = await serve(completing(text, { raw }));
    const responses = await responsesOf(mailbox.send(request('big'), A2A));
    expect(responses.pop().task.artifacts).toEqual([{ artifactId: 'a1', parts: [{ raw }] }]);
    const updates = responses.map(({ artifactUpdate }) => artifactUpdate);
    expect(updates.map(({ append }) => append)).toEqual([undefined, true, true, true]);
    expect(updates.map(({ artifact }) => artifact.parts[0].text).join('')).toBe(text);
  });

  test('without a message fails permanently, and never reaches the server', async () => {
    await using mailbox = await serve(completing('ok'));
    expect((await resultOf(mailbox.send('[]', A2A))).error).toMatch(/must be a SendMessageRequest/);
    expect(mailbox.server.executions).toEqual([]);
  });
});

describe('requesters that use the same context id', () => {
  /** Returns the context ids that the server gets for two messages of one requester, and two of another. */
  async function contextsAt(mailbox: ServedMailbox): Promise<string[]> {
    await using other = await connect({ address, agent: 'other' });
    for (const one of [hub, other]) {
      await one.request({ to: mailbox.name, payload: 'plain', contextId: 'chat' });
      await one.request({ to: mailbox.name, payload: request('a2a', { contextId: 'chat' }), ...A2A });
    }
    return mailbox.server.executions.map(({ context }) => context.contextId);
  }

  test('have a conversation each', async () => {
    await using mailbox = await serve(completing('ok'));
    const contexts = await contextsAt(mailbox);
    expect(contexts.map((id) => contexts.indexOf(id))).toEqual([0, 0, 2, 2]);
    // A change of this value would end all conversations at an upgrade.
    expect(contexts[0]).toBe('9299cba6-f33d-85e5-8c4a-74129a76e850');
  });

  test('need no flag, and the former one is refused', async () => {
    const args = ['work', 'one', '--a2a', `http://${address}`, '--a2a-separate-contexts'];
    expect(await new TestTerminal().run('--broker', address, ...args)).toMatchObject({
      code: 2,
      stderr: expect.stringMatching(/--a2a-separate-contexts.* was removed.*; remove the flag/),
    });
  });

  test('have a conversation each in namespaces and mailboxes that share a server', async () => {
    await using stack = new AsyncDisposableStack();
    const { server } = stack.use(await serve(completing('ok')));
    const contexts: string[] = [];
    for (const namespace of ['default', 'acme', 'globex'])
      for (const to of ['one', 'two']) {
        const terminal = new TestTerminal();
        const ended = terminal.run(
          '--broker',
          address,
          '--namespace',
          namespace,
          'work',
          to,
          '--a2a',
          server.url,
        );
        stack.defer(async () => void (terminal.interrupt(), await ended));
        await using tenant = await connect({ address, namespace });
        for (const requester of ['ann', '']) {
          await tenant.publish({ to, requester, payload: 'hi', contextId: 'chat' });
          await until(() => server.executions.length > contexts.length);
          contexts.push(server.executions.at(-1)!.context.contextId);
        }
      }
    // A named requester keeps its conversation in another mailbox.
    expect(contexts.map((id) => contexts.indexOf(id))).toEqual([0, 1, 0, 3, 4, 5, 4, 7, 8, 9, 8, 11]);
  });

  test("can't continue or refer to each other's tasks, by the broker's or the server's ids", async () => {
    await using mailbox = await serve(completing('ok'));
    await using other = await connect({ address, agent: 'other' });
    await hub.request({ to: mailbox.name, id: 'secret', payload: 'hi', contextId: 'chat' });
    const { taskId, contextId } = (await mailbox.turn(0)).context;
    const referenceTaskIds = ['secret', taskId];
    for (const one of [other, hub])
      await one.request({
        to: mailbox.name,
        payload: request('a', { taskId, contextId, referenceTaskIds }),
        ...A2A,
      });
    const [, foreign, own] = mailbox.server.executions.map(({ context }) => context);
    expect(foreign.userMessage.referenceTaskIds).toEqual([]);
    expect(foreign.taskId).not.toBe(taskId);
    expect(foreign.contextId).not.toBe(contextId);
    expect(own.userMessage.referenceTaskIds).toEqual([taskId]);
  });
});

describe('failures', () => {
  test('a rejected task fails at once, and a replay of its dead letter is a new task at the server', async () => {
    await using mailbox = await serve((turn) => (turn.begin(), turn.status('REJECTED', 'Not today')));
    expect(await responsesOf(mailbox.send(request('no'), A2A))).toMatchObject([
      { statusUpdate: { status: { state: 'TASK_STATE_REJECTED' } } },
      "the A2A server's task is REJECTED: Not today",
    ]);
    expect(mailbox.server.executions).toHaveLength(1);
    await hub.call(Admin.method.replayDeadLetters, { mailbox: mailbox.name });
    expect((await mailbox.turn(1)).taskId).not.toBe((await mailbox.turn(0)).taskId);
  });

  test('a replay after the last attempt is a new task at the server, which has cancelled the first', async () => {
    await using mailbox = await serve(twoSteps);
    const stream = mailbox.send('count', { maxAttempts: 1 });
    await next(stream, 'output');
    mailbox.server.intercept = (operation, response) =>
      operation === 'GetTask' && Boolean(response.writeHead(500).end());
    mailbox.server.breakStreams();
    await until(() => mailbox.server.cancelled.length > 0);
    mailbox.server.intercept = () => false;
    await hub.call(Admin.method.replayDeadLetters, { mailbox: mailbox.name });
    (await mailbox.turn(1)).proceed();
    await until(async () => (await hub.getTask(stream))?.state === 'succeeded');
  });

  test('dead replay says that it skips the dead letter of an A2A client', async () => {
    await using mailbox = await serve((turn) => (turn.begin(), turn.status('FAILED')));
    const response = await fetch(
      `http://127.0.0.1:${broker.embedded.httpPort}/a2a/${mailbox.name}/message:send`,
      {
        method: 'POST',
        headers: { 'content-type': 'application/json', 'a2a-version': '1.0' },
        body: JSON.stringify(request('no')),
      },
    );
    const { task } = await response.json();
    expect(task.status.state).toBe('TASK_STATE_FAILED');
    const replay = (which: string) =>
      new TestTerminal().run('--broker', address, 'dead', 'replay', mailbox.name, which);
    const stderr = expect.stringMatching(/skipped 1 dead letter: .*an A2A task/);
    expect([await replay('--all'), await replay(task.id)]).toMatchObject([
      { code: 5, stderr },
      { code: 5, stderr },
    ]);
  });

  test('a message that the server refuses is not sent again', async () => {
    const capabilities = { streaming: true, extensions: [{ uri: 'urn:needed', required: true }] };
    await using mailbox = await serve(completing('ok'), { card: { capabilities } });
    expect((await resultOf(mailbox.send('hi'))).error).toMatch(/has refused the message: .*urn:needed/);
    expect(mailbox.server.requests.filter(({ operation }) => operation.startsWith('Send'))).toHaveLength(1);
    const headers = { 'a2a-extensions': 'urn:other,urn:needed' };
    expect((await resultOf(mailbox.send('hi', { headers }))).text()).toBe('ok');
  });

  test.each(['has', 'lacks'])(
    'a broken stream is resumed within the attempt if the server %s subscriptions',
    async (kind) => {
      await using mailbox = await serve(twoSteps);
      mailbox.server.intercept = (operation, response) =>
        kind === 'lacks' && operation === 'SubscribeToTask' && Boolean(response.writeHead(501).end());
      const stream = mailbox.send('count', { maxAttempts: 1 });
      await next(stream, 'output');
      mailbox.server.breakStreams();
      await mailbox.requested(/SubscribeToTask/);
      (await mailbox.turn(0)).proceed();
      expect([(await resultOf(stream)).text(), stream.text]).toEqual(['one two', 'one two']);
      expect(mailbox.server.executions).toHaveLength(1);
    },
  );

  test('a snapshot that is older than the end of a subscription does not shorten the result', async () => {
    await using mailbox = await serve(twoSteps);
    const stream = mailbox.send('count');
    await next(stream, 'output');
    const { taskId } = await mailbox.turn(0);
    const task = (text: string) => ({
      id: taskId,
      status: { state: 'TASK_STATE_WORKING' },
      artifacts: [{ artifactId: 'answer', parts: [{ text }] }],
    });
    const events = [
      { task: task('one two') },
      { statusUpdate: { taskId, status: { state: 'TASK_STATE_COMPLETED' } } },
    ];
    mailbox.server.intercept = (operation, response, id) => {
      const rpc = (result: object) => JSON.stringify({ jsonrpc: '2.0', id, result });
      if (operation === 'GetTask') return Boolean(response.end(rpc(task('one '))));
      if (operation !== 'SubscribeToTask') return false;
      response.writeHead(200, { 'content-type': 'text/event-stream' });
      return Boolean(response.end(events.map((event) => `data: ${rpc(event)}\n\n`).join('')));
    };
    mailbox.server.breakStreams();
    expect([(await resultOf(stream)).text(), stream.text]).toEqual(['one two', 'one two']);
  });

  test.each([
    ['its own id', 'second'],
    ['the id of the first message', 'first'],
  ])('a follow-up with %s that has not reached the server is sent again', async (_, id) => {
    await using mailbox = await serve(booking);
    const stream = mailbox.send('book', { headers: { 'a2a-message-id': 'first' } });
    await next(stream, 'question');
    let sends = 0;
    mailbox.server.intercept = (operation, response) =>
      operation.startsWith('Send') && ++sends === 1 && Boolean(response.destroy());
    await hub.answer(stream, 'Friday', { id });
    (await mailbox.turn(1)).proceed();
    expect([(await resultOf(stream)).text(), stream.text, sends]).toEqual([
      'Rome, Friday',
      'Rome, Friday',
      2,
    ]);
  });

  test('a follow-up that reuses a message id keeps its metadata, and is sent once although the sidecar restarts', async () => {
    await using mailbox = await serve(booking);
    const stream = mailbox.send(request('book'), A2A);
    await next(stream, 'question');
    await hub.answer(stream, { ...request('Friday'), metadata: { user: 7 } }, { id: 'm-Friday#2' });
    const second = await mailbox.turn(1);
    await mailbox.stopSidecar();
    mailbox.startSidecar();
    await until(
      () =>
        mailbox.server.executions.length > 2 ||
        mailbox.server.requests.at(-1)?.operation === 'SubscribeToTask',
    );
    expect(mailbox.server.executions.map(({ value }) => value)).toEqual(['book', 'Friday']);
    expect(second.context.request.metadata).toEqual({ user: 7 });
  });

  test('a task that the server has lost runs again, unless it has asked a question', async () => {
    await using mailbox = await serve((turn: Turn) => (turn.value === 'book' ? booking : twoSteps)(turn));
    const [running, suspended] = [mailbox.send('count'), mailbox.send('book')];
    await Promise.all([next(running, 'output'), next(suspended, 'question')]);
    mailbox.server.forgetTasks();
    mailbox.server.breakStreams();
    (await mailbox.turn(2)).proceed();
    expect([(await resultOf(running)).text(), running.text]).toEqual(['one two', 'one two']);
    await hub.answer(suspended, 'Sunday');
    expect((await resultOf(suspended)).error).toMatch(/no longer knows the task .* shared task store/);
  });

  test('while the server is down, the sidecar detaches and tasks use no attempt', async () => {
    await using mailbox = await serve(completing('ok'));
    await mailbox.server.stop();
    const stream = mailbox.send('hi', { maxAttempts: 1 });
    await mailbox.printed('taking no tasks until the A2A server at');
    await until(async () => (await hub.getCard(mailbox.name))?.online === false);
    await mailbox.server.start();
    expect((await resultOf(stream)).text()).toBe('ok');
  });

  test('a task that is cancelled while it waits for input is cancelled at the server', async () => {
    await using mailbox = await serve(booking);
    const stream = mailbox.send('book');
    await next(stream, 'question');
    await mailbox.printed('suspended in');
    await hub.cancel(stream);
    await until(() => mailbox.server.cancelled.length > 0);
    expect(mailbox.server.cancelled).toEqual([(await mailbox.turn(0)).taskId]);
  });

  test('a task that is cancelled before the server has named its id is cancelled at the server', async () => {
    await using mailbox = await serve(async (turn) => {
      await turn.wait();
      turn.begin();
      await new Promise(() => {});
    });
    const stream = mailbox.send('slow');
    const turn = await mailbox.turn(0);
    await hub.cancel(stream);
    await resultOf(stream);
    turn.proceed();
    await until(() => mailbox.server.cancelled.length > 0);
    expect(mailbox.server.cancelled).toEqual([turn.taskId]);
  });
});

describe('the command', () => {
  test("registers the server's card without its addresses, security schemes and signatures", async () => {
    const securitySchemes = { key: { apiKeySecurityScheme: { location: 'header', name: 'X-Key' } } };
    const card = { securitySchemes, signatures: [{ protected: 'p', signature: 's' }], iconUrl: 'http://i' };
    await using mailbox = await serve(completing(), { card });
    const { a2aCard, ...fields } = (await hub.getCard(mailbox.name))!;
    expect(fields).toMatchObject({ description: 'Books trips', examples: ['To Rome'], tags: ['travel'] });
    expect(a2aCard).toEqual({
      name: 'Travel agent',
      description: 'Books trips',
      version: '2.1.0',
      defaultInputModes: ['text/plain'],
      defaultOutputModes: ['text/plain'],
      skills: [{ id: 'book', name: 'Book', description: 'Books', tags: ['travel'], examples: ['To Rome'] }],
    });
  });

  test("sends the current headers of its file to the server, and none of the caller's", async () => {
    const file = join(broker.dir, 'headers');
    writeFileSync(file, 'Authorization: Bearer first\n');
    await using mailbox = await serve(completing('ok'), {}, '--a2a-headers-file', file);
    writeFileSync(file, 'Authorization: Bearer second\n');
    await resultOf(mailbox.send('hi', { headers: { authorization: 'Bearer caller' } }));
    const seen = mailbox.server.requests.map(({ headers }) => headers.authorization);
    expect([...new Set(seen)]).toEqual(['Bearer first', 'Bearer second']);
  });

  test('says why it waits if the card has no usable interface', async () => {
    const supportedInterfaces = [{ url: '127.0.0.1:1', protocolBinding: 'GRPC', protocolVersion: '1.0' }];
    await using mailbox = new ServedMailbox(address, hub, completing(), { card: { supportedInterfaces } });
    await mailbox.server.start();
    mailbox.startSidecar();
    await mailbox.printed('its card has no JSONRPC or HTTP+JSON interface');
    expect(await hub.getCard(mailbox.name)).toBeUndefined();
  });

  test.each([
    ['--a2a http://127.0.0.1:1 --exec cat', "--a2a can't be combined with --exec"],
    ['--a2a http://127.0.0.1:1 --stream', "--stream can't be combined with --a2a"],
    ['--exec cat --a2a-headers-file f', '--a2a-headers-file needs --a2a'],
    ['--a2a localhost:1', '--a2a must be an http or https URL'],
    ['--a2a http://joe:secret@127.0.0.1:1', '--a2a must not contain credentials'],
    ['--a2a http://127.0.0.1:1 --a2a-headers-file package.json', 'line 1 must be "Name: value"'],
  ])('refuses the flags %s', async (flags, message) => {
    const { code, stderr } = await new TestTerminal().run(
      '--broker',
      address,
      'work',
      'x',
      ...flags.split(' '),
    );
    expect({ code, stderr }).toEqual({ code: 2, stderr: expect.stringContaining(message) });
  });
});

test('a task with an uploaded payload fails permanently, and does not reach the server', async () => {
  await using mailbox = await serve(completing('unreachable'));
  const { attempts, error } = await resultOf(mailbox.send(upload(Buffer.from('large'))));
  expect([attempts, error]).toEqual([1, expect.stringContaining("can't be sent to an A2A server")]);
  expect(mailbox.server.executions).toEqual([]);
});
