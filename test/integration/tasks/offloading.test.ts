import { readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { silent } from '../../../src/std/logger.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker, TaskState } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Outcome } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { Agent } from '../../support/clients/agent.ts';
import { numberedPayload, numberOf } from '../../support/load/backlog.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';

const MAILBOX = 'type:ocr';
const BYTES = 50_000;
const DATA = { log: 'file', cacheBytes: '1MiB', segmentBytes: '1MiB' };
const NUMBERS = Array.from({ length: 40 }, (_, number) => number);

const { start } = brokers();

const taskOf = (number: number, more = {}) => ({
  id: `${number}`,
  to: MAILBOX,
  payload: numberedPayload(number, BYTES),
  ...more,
});
const hubOf = ({ embedded }: TestBroker) =>
  connect({ address: `127.0.0.1:${embedded.grpcPort}`, logger: silent });
const offloaded = ({ broker }: TestBroker) => until(() => broker.cache.bytes <= broker.cache.limit / 2);

function packsOf({ dir }: TestBroker): string[] {
  const entries = readdirSync(dir, { recursive: true, withFileTypes: true });
  return entries
    .filter((entry) => entry.isFile() && entry.parentPath.includes('/blobs/'))
    .map(({ parentPath, name }) => join(parentPath, name));
}

/** The pack with the payload of that number. */
function packWith(broker: TestBroker, number: number): string {
  return packsOf(broker).find((file) => readFileSync(file).includes(numberedPayload(number, BYTES)))!;
}

function flipBit(file: string, number: number): void {
  const bytes = readFileSync(file);
  bytes[bytes.indexOf(numberedPayload(number, BYTES)) + 100]! ^= 1;
  writeFileSync(file, bytes);
}

/** Starts a broker with tasks of which the first ones are offloaded. */
async function backlog(more = {}, settings = {}) {
  const broker = await start({ data: DATA, ...settings });
  const agent = await Agent.connect(broker);
  for (const number of NUMBERS) await agent.publish([taskOf(number, more)]);
  await offloaded(broker);
  return { broker, agent };
}

async function completeAll(agent: Agent, count: number): Promise<number[]> {
  const numbers: number[] = [];
  await agent.attach(1, MAILBOX, { window: 4 });
  while (numbers.length < count) {
    const { task, lease } = await agent.delivery();
    numbers.push(numberOf(task!.payload));
    agent.complete(lease);
  }
  return numbers;
}

test('offloaded tasks keep their order and their size across a restart, and their packs are deleted after them', async () => {
  const { broker } = await backlog();
  await broker.restart();
  const { state } = broker.broker.ownerOf(MAILBOX)!;
  expect(state.bytes).toBeGreaterThan(NUMBERS.length * BYTES);
  expect(state.batches.retainedBytes).toBeLessThan(12 * BYTES);

  expect(await completeAll(await Agent.connect(broker), NUMBERS.length)).toEqual(NUMBERS);

  await until(() => packsOf(broker).length === 0);
  expect([state.bytes, state.liveBytes, state.packs.bytes]).toEqual([0, 0, 0]);
});

test('a broker that keeps up with its workers offloads nothing', async () => {
  const broker = await start({ data: DATA });
  await using hub = await hubOf(broker);
  await hub.work(MAILBOX, ({ payload }) => payload);
  for (const number of NUMBERS) expect(numberOf((await hub.request(taskOf(number))).payload)).toBe(number);
  expect(broker.broker.metrics.packBytes.of('written').value).toBe(0);
});

test('many mailboxes that drain at once read each task about once', async () => {
  const broker = await start({ data: DATA, history: { enabled: false } });
  await using hub = await hubOf(broker);
  const mailboxes = NUMBERS.map((number) => `agent-${number}`);
  const tasks = mailboxes.flatMap((to) => NUMBERS.map(() => ({ to, payload: numberedPayload(0, 4000) })));
  await Promise.all(tasks.map((task) => hub.publish(task)));
  await offloaded(broker);
  let left = tasks.length;

  await Promise.all(mailboxes.map((mailbox) => hub.work(mailbox, () => void left--, { window: 1 })));
  await until(() => left === 0);

  const { packBytes } = broker.broker.metrics;
  expect(packBytes.of('read').value).toBeLessThan(1.3 * packBytes.of('written').value);
});

test('a text search finds offloaded tasks, and counts once each task that it could not search whole', async () => {
  const broker = await start({ data: DATA });
  const agent = await Agent.connect(broker);
  const payloadOf = (number: number) =>
    Buffer.from(`${number % 10 === 0 ? 'Invoice' : 'letter'} ${number};`.padEnd(BYTES));
  for (const number of NUMBERS) await agent.publish([taskOf(number, { payload: payloadOf(number) })]);
  await offloaded(broker);
  const http = new HttpClient(broker.embedded.httpPort);
  const search = async (query: string) => {
    const found = { ids: [] as string[], partlySearched: 0 };
    for (let token: string | undefined = ''; token !== undefined;) {
      const { json } = await http.get(`/v1/unfinished-tasks?${query}&pageSize=3&pageToken=${token}`);
      found.ids.push(...json.tasks.map(({ id }: { id: string }) => id));
      found.partlySearched += json.partlySearched;
      token = json.nextPageToken;
    }
    return found;
  };
  await until(async () => (await search('idPrefix=39')).ids.length > 0);

  expect(await search('text=Invoice')).toEqual({ ids: ['30', '20', '10', '0'], partlySearched: 36 });
  expect(await search('text=LETTER+1;&ignoreCase=true')).toEqual({ ids: ['1'], partlySearched: 39 });
  expect(await search('text=absent&idPrefix=2')).toEqual({ ids: [], partlySearched: 11 });
});

test('a listener gets offloaded tasks whole', async () => {
  const { agent } = await backlog();
  await agent.attach(1, MAILBOX, { listener: true, consume: true });
  const deliveries = await agent.deliveries.take(NUMBERS.length);
  expect(deliveries.map(({ task }) => numberOf(task!.payload))).toEqual(NUMBERS);
});

test('lookups and lists return the payloads of offloaded tasks', async () => {
  const { broker } = await backlog({ delayMs: 600_000n });
  const { task } = await broker.call(Broker.method.getTask, {
    mailbox: MAILBOX,
    taskId: '1',
    includeTask: true,
  });
  const { tasks } = await broker.call(Broker.method.listTasks, { mailbox: MAILBOX, includeTask: true });
  const { json } = await new HttpClient(broker.embedded.httpPort).get('/v1/unfinished-tasks');

  expect(numberOf(task!.task!.payload)).toBe(1);
  expect(task!.payloadBytes).toBeGreaterThan(BYTES);
  expect(tasks.map((view) => numberOf(view.task!.payload))).toEqual(NUMBERS);
  expect(json.tasks.at(-1).payload).toEqual({
    data: numberedPayload(0, BYTES).toString('base64', 0, 1024),
    truncated: true,
  });
});

test.each([
  [true, BYTES],
  [false, 16_000],
])(
  'the history has the payload of an offloaded task that was cancelled (retain: %s)',
  async (retain, bytes) => {
    const { broker } = await backlog({ retain });
    await broker.call(Broker.method.cancelTask, { mailbox: MAILBOX, taskId: '1' });
    const read = async () =>
      (
        await broker.call(Broker.method.getTask, {
          mailbox: MAILBOX,
          taskId: '1',
          includeTask: true,
          includeHistory: true,
        })
      ).record;
    await until(async () => (await read()) !== undefined);

    const record = (await read())!;
    expect(record.payloadBytes).toBe(BYTES);
    expect(
      Buffer.compare(record.task!.payload.subarray(0, bytes), numberedPayload(1, BYTES).subarray(0, bytes)),
    ).toBe(0);
  },
);

test.each([
  ['a flipped bit', /checksum mismatch/, (file: string) => flipBit(file, 0)],
  ['a truncated pack', /truncated/, (file: string) => truncateSync(file, 10)],
  ['a deleted pack', /missing/, (file: string) => rmSync(file)],
])('%s makes a dead letter that names the damage, and the other tasks go on', async (_, cause, damage) => {
  const { broker, agent } = await backlog();
  damage(packWith(broker, 0));

  await agent.attach(1, MAILBOX, { window: NUMBERS.length });
  const delivered: number[] = [];
  while (delivered.at(-1) !== NUMBERS.at(-1))
    delivered.push(numberOf((await agent.delivery()).task!.payload));
  const dead = async () =>
    (
      await broker.call(Broker.method.listTasks, {
        mailbox: MAILBOX,
        states: [TaskState.DEAD],
        includeTask: true,
      })
    ).tasks;
  await until(async () => (await dead()).length + delivered.length === NUMBERS.length);

  const [first] = await dead();
  expect(first).toMatchObject({ id: '0', deadReason: 'unreadable', deadError: expect.stringMatching(cause) });
  expect(first!.task).toBeUndefined();
  expect(delivered.slice(-35)).toEqual(NUMBERS.slice(-35));
});

test('waiting and kept results are offloaded, and a damaged one reaches its requester as a failure', async () => {
  const broker = await start({ data: DATA, shards: 1 });
  const agent = await Agent.connect(broker);
  await agent.attach(1, MAILBOX);
  for (const number of NUMBERS) {
    await agent.publish([{ id: `${number}`, to: MAILBOX, requester: 'ann', keepResult: number > 0 }]);
    agent.complete((await agent.delivery()).lease, { payload: numberedPayload(number, BYTES) });
    await agent.settled();
  }
  await offloaded(broker);
  flipBit(packWith(broker, 0), 0);

  const kept = await broker.call(Broker.method.getTask, {
    mailbox: MAILBOX,
    taskId: '1',
    includeResult: true,
  });
  await agent.attach(2, 'reply:ann', { window: NUMBERS.length });
  const [damaged, ...intact] = await agent.deliveries.take(NUMBERS.length);

  expect(numberOf(kept.result!.payload)).toBe(1);
  expect(damaged!.result).toMatchObject({
    taskId: '0',
    outcome: Outcome.FAILED,
    error: expect.stringMatching(/^the stored result is damaged/),
  });
  expect(intact.map(({ result }) => numberOf(result!.payload))).toEqual(NUMBERS.slice(1));
});

test('the output, the state and the inputs of suspended tasks are offloaded, and survive a restart', async () => {
  const broker = await start({ data: DATA });
  const textOf = (label: string) => label.padEnd(BYTES, '.');
  const work = async () => {
    const hub = await hubOf(broker);
    await hub.work(MAILBOX, async ({ id }, job) => {
      await job.emit(textOf(`output ${job.inputs.length} of ${id}`));
      if (job.inputs.length < 2) job.suspend('more?', textOf(`state of ${id}`));
      return [job.state!, ...job.inputs].map((content) => content.text().replace(/\.+$/, '')).join();
    });
    return hub;
  };
  const suspended = (count: number) =>
    until(
      async () =>
        (await broker.call(Broker.method.listTasks, { states: [TaskState.SUSPENDED] })).tasks.length ===
        count,
    );
  const first = { mailbox: MAILBOX, id: '0' };
  {
    await using hub = await work();
    await hub.publish({ to: MAILBOX, id: '0' });
    await suspended(1);
    await hub.answer(first, 'one', { id: 'a' });
    await suspended(1);
    for (let id = 1; id < 12; id++) await hub.publish({ to: MAILBOX, id: `${id}` });
    await suspended(12);
    await offloaded(broker);
  }
  await broker.restart();
  expect(broker.broker.ownerOf(MAILBOX)!.state.streams.bytes).toBeLessThan(11 * BYTES);

  await using hub = await work();
  expect(await hub.answer(first, 'one', { id: 'a' })).toMatchObject({ duplicate: true });
  const stream = hub.events(first);
  let questions = 0;
  for await (const event of stream)
    if (event.kind === 'question' && ++questions === 2)
      await hub.answer(first, 'two', { question: event.number });
  const fromHistory = hub.events(first);
  const events = await Array.fromAsync(fromHistory);

  const output = [0, 1, 2].map((round) => textOf(`output ${round} of 0`)).join('');
  expect([stream.text === output, fromHistory.text === output]).toEqual([true, true]);
  expect(events.at(-1)!.result.text()).toBe('state of 0,one,two');
});

test('a suspended task whose saved state is damaged becomes a dead letter when it is answered', async () => {
  const broker = await start({ data: DATA });
  await using hub = await hubOf(broker);
  await hub.work(MAILBOX, ({ id }, job) => {
    if (!job.state) job.suspend('more?', numberedPayload(Number(id), BYTES));
    return numberOf(job.state!.payload);
  });
  const answer = Promise.withResolvers<string>();
  let questions = 0;
  const onQuestion = () => {
    questions++;
    return answer.promise;
  };
  const results = Promise.allSettled(
    NUMBERS.map(async (id) => (await hub.request({ to: MAILBOX, id: `${id}` }, { onQuestion })).json()),
  );
  await until(() => questions === NUMBERS.length);
  await offloaded(broker);
  flipBit(packWith(broker, 0), 0);

  answer.resolve('yes');

  const [damaged, ...intact] = await results;
  expect(damaged.reason.message).toMatch(/checksum mismatch/);
  expect(intact.map(({ value }) => value)).toEqual(NUMBERS.slice(1));
  const { tasks } = await broker.call(Broker.method.listTasks, { states: [TaskState.DEAD] });
  expect(tasks).toMatchObject([{ id: '0', deadReason: 'unreadable' }]);
});

test('a retried parent gets the offloaded results of its offloaded sub-tasks, which run once', async () => {
  const broker = await start({ data: DATA });
  await using hub = await hubOf(broker);
  await hub.work('parent', async (_task, job) => {
    const results = await Promise.all(
      NUMBERS.map((number) => job.request({ to: MAILBOX, payload: numberedPayload(number, BYTES) })),
    );
    await offloaded(broker);
    if (job.attempt === 1) throw new Error('the model is down');
    return results.map(({ payload }) => numberOf(payload));
  });
  const result = hub.request({ to: 'parent' });
  await until(() => broker.broker.ownerOf(MAILBOX)!.state.packs.bytes > 20 * BYTES);
  let runs = 0;

  await hub.work(MAILBOX, ({ payload }) => {
    runs++;
    return payload;
  });

  expect([(await result).json(), runs]).toEqual([NUMBERS, NUMBERS.length]);
});

test('a full log refuses new tasks by name of its limit, delivers the others, and recovers', async () => {
  const broker = await start({ data: { ...DATA, maxBytes: '16MiB' }, shards: 1 });
  const agent = await Agent.connect(broker);
  const refusalOf = async (number: number) => (await agent.publish([taskOf(number)])).refused[0];
  let accepted = 0;
  let refusal;
  // Until compaction has caught up, offloaded tasks count twice.
  while (accepted < 150 || !refusal) if (!(refusal = await refusalOf(accepted))) accepted++;

  expect(refusal.limit).toBe('data.maxBytes');
  expect(await completeAll(agent, accepted)).toEqual(Array.from({ length: accepted }, (_, number) => number));
  await until(async () => (await refusalOf(accepted)) === undefined);
});

test('offloaded dead letters are replayed whole', async () => {
  const { broker, agent } = await backlog({ ttlMs: 1n });
  await until(() => broker.broker.ownerOf(MAILBOX)!.state.deadLetters.size === NUMBERS.length);
  await broker.call(Admin.method.replayDeadLetters, { mailbox: MAILBOX });
  expect(await completeAll(agent, NUMBERS.length)).toEqual(NUMBERS);
});
