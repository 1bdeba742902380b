/** When a journal of replay version 1 becomes one of version 3, and what the other features then do with it. */
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { Hub, ReceivedTask, TaskContext, TaskRef } from '../../src/client/index.ts';
import { freePort } from '../support/network/ports.ts';
import { poll } from './polling.ts';
import type { BrokerProcess } from './sandbox.ts';
import { Sandbox, TIMEOUT_MS } from './sandbox.ts';
import { end, untilState } from './task-views.ts';
import type { Version } from './versions.ts';
import { CURRENT, LAST_RELEASE, REPLAY_1_RELEASE } from './versions.ts';

jest.setTimeout(TIMEOUT_MS);

/** A task that charges, sleeps, asks twice, and ships. */
class Order implements TaskRef {
  readonly id = 'order';
  readonly mailbox: string;
  readonly effects: string[] = [];
  /** Fails the handler after the answers. */
  isBroken = false;

  constructor(mailbox: string) {
    this.mailbox = mailbox;
  }

  readonly handler = async (_: ReceivedTask, { step, sleep, ask }: TaskContext): Promise<unknown> => {
    await step('charge', () => this.effects.push('charge'));
    await sleep(1);
    const answers = [await ask('wrap?', { answer: {} }), await ask('insure?', { answer: {} })];
    await step('ship', () => this.effects.push('ship'));
    if (this.isBroken) throw new Error('broken');
    return answers;
  };

  async worker(sdk: Version, { grpc }: BrokerProcess): Promise<Hub> {
    const hub = await sdk.connect(grpc, 'worker');
    await hub.work(this.mailbox, this.handler);
    return hub;
  }

  /** Runs up to the first question. */
  async begin(sdk: Version, broker: BrokerProcess, options = {}): Promise<void> {
    await using hub = await this.worker(sdk, broker);
    await hub.publish({
      to: this.mailbox,
      id: this.id,
      requester: '',
      retain: true,
      maxAttempts: 1,
      ...options,
    });
    await this.question(hub, 'wrap?');
  }

  /** Waits for a question, and returns its number. */
  async question(hub: Hub, text: string): Promise<number> {
    let number = 0;
    await poll(async () => {
      const { state, question } = (await hub.getTask(this)) ?? {};
      number = state === 'suspended' && question?.content.text() === text ? question.number : 0;
      return number > 0;
    });
    return number;
  }

  async answer(hub: Hub, text: string, answer = 'yes'): Promise<void> {
    await hub.answer(this, answer, { question: await this.question(hub, text) });
  }

  async expectToEnd(hub: Hub, answers = ['yes', 'yes'], effects = ['charge', 'ship']): Promise<void> {
    await untilState(hub, this, 'succeeded');
    expect([(await end(hub, this)).json(), this.effects]).toEqual([answers, effects]);
  }
}

test(`below level 7, a new worker holds the task, which a worker of ${LAST_RELEASE.name} or the next level continues`, async () => {
  await using sandbox = new Sandbox();
  const port = ['--grpc-port', `${await freePort()}`, '--session-grace-ms', '100ms'];
  const [byWorker, byLevel] = [new Order('by-worker'), new Order('by-level')];
  let broker = await sandbox.serve(LAST_RELEASE.cli, ...port, '--cluster-feature-level', '4');
  for (const order of [byWorker, byLevel]) await order.begin(LAST_RELEASE, broker);
  const restart = async (version: Version, ...flags: string[]): Promise<void> => {
    await broker.stop('SIGTERM');
    broker = await sandbox.serve(version.cli, ...port, ...flags);
  };
  const expectHeld = async (order: Order): Promise<void> => {
    await poll(async () => (await hub.getTask(order))?.waitsFor === 'held');
    const message = expect.stringContaining('version 1, which this SDK continues only at feature level 7');
    const task = await hub.getTask({ mailbox: order.mailbox, id: order.id, includeHistory: true });
    expect(task).toMatchObject({ attempts: 0, replayWarnings: [{ kind: 'held', message }] });
  };

  await restart(LAST_RELEASE);
  await using hub = await byLevel.worker(CURRENT, broker);
  await byLevel.answer(hub, 'wrap?');
  await expectHeld(byLevel);

  await restart(CURRENT, '--cluster-feature-level', '6');
  await hub.work(byWorker.mailbox, byWorker.handler);
  await byWorker.answer(hub, 'wrap?');
  await expectHeld(byWorker);
  await using _released = await byWorker.worker(LAST_RELEASE, broker);
  await byWorker.answer(hub, 'insure?');
  await byWorker.expectToEnd(hub);
  await expectHeld(byLevel);

  await restart(CURRENT);
  await byLevel.answer(hub, 'insure?');
  await byLevel.expectToEnd(hub);
});

const sandbox = new Sandbox();
let broker: BrokerProcess;
let hub: Hub;

beforeAll(async () => {
  broker = await sandbox.serve(CURRENT.cli, '--data-log', 'memory');
  hub = await CURRENT.connect(broker.grpc, 'requester');
});

afterAll(() => hub.close({ graceMs: 0 }));

const replay = ({ mailbox, id }: TaskRef, ...flags: string[]) =>
  sandbox.run('node', CURRENT.cli, 'dead', 'replay', mailbox, id, '--broker', broker.grpc, ...flags);

test(`a worker of ${LAST_RELEASE.name} gets no converted journal, and is not delayed by one`, async () => {
  const [converted, old] = [new Order('mixed'), Object.assign(new Order('mixed'), { id: 'old' })];
  await converted.begin(REPLAY_1_RELEASE, broker);
  await old.begin(REPLAY_1_RELEASE, broker);
  {
    await using _worker = await converted.worker(CURRENT, broker);
    await converted.answer(hub, 'wrap?');
    await converted.question(hub, 'insure?');
  }
  await converted.answer(hub, 'insure?');
  {
    await using _worker = await old.worker(LAST_RELEASE, broker);
    for (const question of ['wrap?', 'insure?']) await old.answer(hub, question);
    await old.expectToEnd(hub);
    expect(await hub.getTask(converted)).toMatchObject({ state: 'queued', waitsFor: 'old-workers' });
  }
  await using _worker = await converted.worker(CURRENT, broker);
  await converted.expectToEnd(hub);
});

test('the replay of a dead letter asks the question that was open at its deadline', async () => {
  const order = new Order('expired');
  await order.begin(REPLAY_1_RELEASE, broker, { deadline: new Date(Date.now() + 3000) });
  await poll(async () => (await hub.getTask(order))?.state === 'dead');
  await using _worker = await order.worker(CURRENT, broker);
  await replay(order);
  for (const question of ['wrap?', 'insure?']) await order.answer(hub, question);
  await order.expectToEnd(hub);
});

test('a replay from a step asks the later questions of both versions again', async () => {
  const order = Object.assign(new Order('broken'), { isBroken: true });
  await order.begin(REPLAY_1_RELEASE, broker);
  await using _worker = await order.worker(CURRENT, broker);
  for (const question of ['wrap?', 'insure?']) await order.answer(hub, question);
  await poll(async () => (await hub.getTask(order))?.state === 'dead');
  order.isBroken = false;
  await replay(order, '--from', 'charge', '--confirm');
  for (const question of ['wrap?', 'insure?']) await order.answer(hub, question, 'no');
  await order.expectToEnd(hub, ['no', 'no'], ['charge', 'ship', 'charge', 'ship']);
});

test('an answer that no run has got does not count for a question that has other answerers now', async () => {
  const order = new Order('answerers');
  await order.begin(REPLAY_1_RELEASE, broker);
  await order.answer(hub, 'wrap?');
  await hub.work(order.mailbox, async (_, { step, sleep, ask }) => {
    await step('charge', () => order.effects.push('charge'));
    await sleep(1);
    return ask('wrap?', { answer: {}, answerers: ['group:clerks'] });
  });
  await order.question(hub, 'wrap?');
  expect((await hub.getTask(order))!.question).toMatchObject({ answerers: ['group:clerks'] });
});

test("a parent keeps the answer to a question that it has passed on from its sub-task's callback", async () => {
  const order = new Order('callback');
  await hub.work('helper', (_, { ask }) => ask('wrap?', { answer: {} }));
  const parent = async (_: ReceivedTask, { request, ask }: TaskContext) =>
    (
      await request(
        { to: 'helper' },
        { onQuestion: ({ content }) => ask(`Parent: ${content.text()}`, { answer: {} }) },
      )
    ).text();
  {
    await using old = await REPLAY_1_RELEASE.connect(broker.grpc, 'worker');
    await old.work(order.mailbox, parent);
    await old.publish({ to: order.mailbox, id: order.id, requester: '', retain: true });
    await order.question(hub, 'Parent: wrap?');
  }
  await order.answer(hub, 'Parent: wrap?');
  await hub.work(order.mailbox, parent);
  const events = await Array.fromAsync(hub.events(order));
  expect(events.filter(({ kind }) => kind === 'question')).toHaveLength(1);
  expect((await end(hub, order)).text()).toBe('yes');
});
