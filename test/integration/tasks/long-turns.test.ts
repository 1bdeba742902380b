/** State patches, output that postponements keep, and truncated conversations, together with other features of the broker. */
import { afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { isStepCount, streamText } from 'ai';
import { durable } from '../../../src/client/ai-sdk/index.ts';
import { chatHandler, readTurn } from '../../../src/client/chat/index.ts';
import { Admin, connect } from '../../../src/client/index.ts';
import { HubError } from '../../../src/std/errors.ts';
import { silent } from '../../../src/std/logger.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Page } from '../../conformance/chat/page.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { backUpToPipe, restoreFromPipe } from '../../support/clients/backup.ts';
import { prompt, toolOf } from '../../support/frameworks/ai-sdk/helpers.ts';
import { call, scriptedModel } from '../../support/frameworks/scripted-model.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';

const mailbox = 'type:chat';
const delivery = { backoffInitialMs: '10ms', backoffMaxMs: '20ms' };
const url = `data:image/png;base64,${'A'.repeat(40_000)}`;
const PHOTO = { id: 'photo', role: 'user', parts: [{ type: 'file', mediaType: 'image/png', url }] };

const hubs = [];
afterEach(() => Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 }))));
const { start } = brokers();
const { start: startCluster } = clusters();
const nats = new NatsFixtures();
const addressOf = (broker) => `127.0.0.1:${broker.embedded.grpcPort}`;

/** Two chats with a photo, whose agent takes four notes. An outage can interrupt the second chat before its last note. */
class App {
  ids = {};
  toolCalls = 0;
  failures = 0;
  isDown = false;

  async connect(broker, namespace?: string) {
    this.broker = broker;
    this.hub = await connect({ address: addressOf(broker), namespace, env: {}, logger: false });
    hubs.push(this.hub);
    await this.hub.work(mailbox, (task, context) => this.handle(task, context));
    return this;
  }

  async handle(task, context) {
    const { text: chat, uiMessages } = await readTurn(task);
    this.ids[chat] = task.id;
    const note = (id) => [`Note ${id}. `, call('note', {}, id)];
    const lastNote = () => {
      if (!this.isDown) return note('d');
      this.failures++;
      throw Object.assign(new Error('overloaded'), { status: 529 });
    };
    const model = scriptedModel(note('a'), note('b'), note('c'), lastNote, ['Done']);
    const state = { notes: [] };
    const tools = { note: toolOf(() => state.notes.push(`${++this.toolCalls}`.padEnd(1_500))) };
    const settings = { model, tools, prompt, stopWhen: isStepCount(9), onError() {} };
    await streamText(durable(context, settings, { state, output: 'parts' })).text;
    return { notes: state.notes.map(Number), hasPhoto: uiMessages[0].parts[0].url === url };
  }

  send(chat: string) {
    const route = chatHandler(this.hub, {
      to: mailbox,
      user: () => 'ann',
      parts: true,
      shorten: true,
      logger: silent,
    });
    return new Page((to, init) => route(new Request(to, init)), chat, [PHOTO]).sendMessage({ text: chat });
  }

  async beginOutage() {
    await this.send('first');
    this.isDown = true;
    void this.send('second');
    await this.postponements();
  }

  postponements() {
    const { failures } = this;
    return until(() => this.failures >= failures + 3);
  }

  async recover() {
    await this.postponements();
    this.isDown = false;
    return this.readAll();
  }

  async readAll() {
    return { first: await this.read('first'), second: await this.read('second') };
  }

  async read(chat: string) {
    const task = { mailbox, id: this.ids[chat] };
    const stream = this.hub.events(task);
    const events = await Array.fromAsync(stream);
    await until(() =>
      this.broker.broker.owners.every(({ state }) => [...state.records.values()].length === 0),
    );
    const { record } = await this.hub.call(Broker.method.getTask, {
      mailbox,
      taskId: task.id,
      includeHistory: true,
      includeTask: true,
    });
    const steps = await this.hub.steps(task);
    return {
      ...events.at(-1).result.json(),
      text: stream.text,
      outputCopies: events.filter(({ kind }) => kind === 'attempt').length,
      patches: steps.filter(({ result }) => result?.text().includes('"delta"')).length,
      storedParts: JSON.parse(Buffer.from(record.task.payload).toString()).uiMessages.flatMap(
        ({ parts }) => parts,
      ),
    };
  }
}

let undisturbed;

beforeAll(async () => {
  const app = await new App().connect(await start());
  for (const chat of ['first', 'second']) await app.send(chat);
  undisturbed = await app.readAll();
});

/** A new owner does not know of the outage, so its first run stores the output once more. */
const atNewOwner = () => ({ ...undisturbed, second: { ...undisturbed.second, outputCopies: 2 } });

test('an undisturbed turn stores patches, its output once, and only its new message', () => {
  expect(undisturbed.second).toEqual({
    notes: [5, 6, 7, 8],
    hasPhoto: true,
    text: 'Note a. Note b. Note c. Note d. Done',
    outputCopies: 1,
    patches: 3,
    storedParts: [{ type: 'text', text: 'second' }],
  });
});

test('two tenants with the same chats each keep their own', async () => {
  const broker = await start({ shards: 1, delivery });
  const [acme, globex] = [await new App().connect(broker, 'acme'), await new App().connect(broker, 'globex')];
  globex.toolCalls = 10;
  await Promise.all([acme.beginOutage(), globex.beginOutage()]);
  expect(await acme.recover()).toEqual(undisturbed);
  expect(await globex.recover()).toEqual({
    first: { ...undisturbed.first, notes: [11, 12, 13, 14] },
    second: { ...undisturbed.second, notes: [15, 16, 17, 18] },
  });
});

test('an ended and a postponed turn survive a migration', async () => {
  const cluster = await startCluster(await nats.server(), 1, { shards: 4, delivery });
  const app = await new App().connect(cluster.brokers[0]);
  await app.beginOutage();
  const rules = [{ pool: 'default', match: { case: 'taskTypes', value: '*' }, spread: 4 }];
  await app.hub.call(Admin.method.setPlacement, { rules });
  await until(async () =>
    (await app.hub.call(Broker.method.listTasks, { mailbox })).tasks[0]?.mailbox.includes('~'),
  );
  expect(await app.recover()).toEqual(atNewOwner());
});

test.each(['history', 'log'])('they survive a restore, if the ended turn was in the %s', async (place) => {
  const [source, target] = [await start({ delivery }), await start({ shards: 3, delivery })];
  if (place === 'log')
    jest
      .spyOn(source.broker.history.records, 'put')
      .mockImplementation((_mailbox, _id, _record, done) => done(new HubError('unavailable', 'no disk')));
  const app = await new App().connect(source);
  await app.beginOutage();
  await app.hub.close();
  const { bytes } = await backUpToPipe(['--broker', addressOf(source)]);
  expect(await restoreFromPipe(bytes, ['--broker', addressOf(target)])).toMatchObject({ code: 0 });
  await app.connect(target);
  expect(await app.recover()).toEqual(atNewOwner());
});

test('they survive a full log', async () => {
  const data = { log: 'file', sync: 'none', maxBytes: '8MiB', segmentBytes: '1MiB' };
  const app = await new App().connect(await start({ shards: 1, delivery, data }));
  await app.beginOutage();
  const tasks = [{ to: 'filler', payload: Buffer.alloc(256 * 1024) }];
  const refusal = async () => (await app.hub.call(Broker.method.publish, { tasks })).ack.refused[0];
  await until(async () => (await refusal())?.limit === 'data.maxBytes');
  expect(await app.recover()).toEqual(undisturbed);
});
