import { randomUUID } from 'node:crypto';
import type { StreamResponse, Task } from '@a2a-js/sdk';
import { SendMessageRequest, TaskState } from '@a2a-js/sdk';
import { ClientFactory } from '@a2a-js/sdk/client';
import { afterAll, afterEach, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../src/client/index.ts';
import { connect } from '../../src/client/index.ts';
import type { ServerOptions } from '../support/a2a/server.ts';
import { booking, next, ServedMailbox, twoSteps } from '../support/a2a/sidecar.ts';
import { TestBroker } from '../support/brokers/broker.ts';
import { until } from '../support/inbox.ts';
import { CliProcess } from '../support/brokers/serve.ts';

const broker = new TestBroker({ session: { graceMs: 100 }, delivery: { backoffInitialMs: 1 } });
const sidecars: CliProcess[] = [];
let hub: Hub;
let address: string;

beforeAll(async () => {
  await broker.start();
  address = `127.0.0.1:${broker.embedded.grpcPort}`;
  hub = await connect({ address, agent: 'caller' });
});

afterEach(() => Promise.all(sidecars.splice(0).map((sidecar) => sidecar.end('SIGKILL'))));

afterAll(async () => {
  await hub.close();
  await broker.remove();
});

async function startSidecar(mailbox: ServedMailbox): Promise<CliProcess> {
  const sidecar = new CliProcess(mailbox.command);
  sidecars.push(sidecar);
  await until(() => sidecar.stderr.includes('Working on') || !sidecar.running);
  expect(sidecar.stderr).toContain('Working on');
  return sidecar;
}

function clientOf({ name }: ServedMailbox) {
  return new ClientFactory().createFromUrl(`http://127.0.0.1:${broker.embedded.httpPort}/a2a/${name}/`);
}

function request(text: string, taskId = ''): SendMessageRequest {
  return SendMessageRequest.fromJSON({
    message: { messageId: randomUUID(), taskId, role: 'ROLE_USER', parts: [{ text }] },
  });
}

function textOf({ artifacts }: Task): string {
  return artifacts.flatMap(({ parts }) => parts.map(({ content }) => content?.value)).join('');
}

describe.each<[string, ServerOptions]>([
  ['1.0', {}],
  ['0.3', { protocol: '0.3' }],
  ['polled', { streaming: false }],
])('after kill -9 of the sidecar, a %s server', (_, options) => {
  test("does not run a task again, and the stream of an A2A client ends with the task's whole artifact", async () => {
    await using mailbox = new ServedMailbox(address, hub, twoSteps, options);
    await mailbox.server.start();
    const first = await startSidecar(mailbox);
    const client = await clientOf(mailbox);
    const events: StreamResponse[] = [];
    const reading = (async () => {
      for await (const event of client.sendMessageStream(request('count'))) events.push(event);
    })();
    await until(() => events.some(({ payload }) => payload?.$case === 'artifactUpdate'));
    await first.end('SIGKILL');
    mailbox.server.requests.length = 0;
    await startSidecar(mailbox);
    await mailbox.requested(/GetTask|tasks\/get/);
    const turn = await mailbox.turn(0);
    turn.proceed();
    await reading;
    expect(events.at(-1)?.payload?.value).toMatchObject({
      status: { state: TaskState.TASK_STATE_COMPLETED },
    });
    expect(textOf(await client.getTask({ tenant: '', id: (events[0]!.payload!.value as Task).id }))).toBe(
      'one two',
    );
    expect(JSON.stringify(events)).not.toContain(turn.taskId);
    expect([mailbox.server.executions.length, mailbox.server.cancelled]).toEqual([1, []]);
  });

  test('does not get a follow-up again, and its task may end while no sidecar runs', async () => {
    await using mailbox = new ServedMailbox(address, hub, booking, options);
    await mailbox.server.start();
    const first = await startSidecar(mailbox);
    const stream = mailbox.send('book');
    await next(stream, 'question');
    await hub.answer(stream, 'Tuesday');
    const turn = await mailbox.turn(1);
    await first.end('SIGKILL');
    turn.proceed();
    await startSidecar(mailbox);
    expect([(await next(stream, 'end')).result.text(), stream.text]).toEqual([
      'Rome, Tuesday',
      'Rome, Tuesday',
    ]);
    expect(mailbox.server.executions).toHaveLength(2);
  });
});

test("an A2A client sees the server's card, answers a question, and cancels a task", async () => {
  await using mailbox = new ServedMailbox(address, hub, booking, { protocol: '0.3' });
  await mailbox.server.start();
  const sidecar = await startSidecar(mailbox);
  const client = await clientOf(mailbox);
  expect(await client.getAgentCard()).toMatchObject({ name: 'Travel agent', skills: [{ id: 'book' }] });

  const asked = (await client.sendMessage(request('book'))) as Task;
  expect(asked.status).toMatchObject({
    state: TaskState.TASK_STATE_INPUT_REQUIRED,
    message: { taskId: asked.id, parts: [{ content: { value: 'When?' } }] },
  });
  const answered = client.sendMessage(request('Monday', asked.id));
  (await mailbox.turn(1)).proceed();
  expect(textOf((await answered) as Task)).toBe('Rome, Monday');

  const { id } = (await client.sendMessage(request('book'))) as Task;
  await client.cancelTask({ tenant: '', id, metadata: undefined });
  expect(await sidecar.end('SIGTERM')).toMatchObject({ code: 0 });
  expect(mailbox.server.cancelled).toEqual([(await mailbox.turn(2)).taskId]);
});

test('an A2A client gets a bare message and a rejection as the server gives them', async () => {
  await using mailbox = await new ServedMailbox(address, hub, (turn) => {
    if (turn.value === 'hi') return turn.reply('hello');
    turn.begin();
    turn.status('REJECTED', 'Not today');
  }).start();
  const client = await clientOf(mailbox);
  expect(await client.sendMessage(request('hi'))).toMatchObject({ parts: [{ content: { value: 'hello' } }] });
  expect(await client.sendMessage(request('work'))).toMatchObject({
    status: {
      state: TaskState.TASK_STATE_REJECTED,
      message: { parts: [{ content: { value: 'Not today' } }] },
    },
  });
});

test("the server's task is cancelled when the last attempt exceeds its time limit, and not before", async () => {
  await using mailbox = await new ServedMailbox(address, hub, twoSteps).start();
  const { result } = await next(mailbox.send('count', { maxRunMs: 1_000, maxAttempts: 2 }), 'end');
  expect(result.error).toContain('max_run_ms');
  await until(() => mailbox.server.cancelled.length > 0);
  expect(mailbox.server.executions).toHaveLength(1);
});
