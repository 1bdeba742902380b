/** Finding and continuing held tasks, and the sub-tasks that are published only if they exist. */
import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, test } from '@jest/globals';
import { Admin, Broker, connect, PermanentError } from '../../../src/client/index.ts';
import { MIN_FEATURE_LEVEL } from '../../../src/wire/feature-level.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { backUpToPipe, itemsOf, restoreFromPipe } from '../../support/clients/backup.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';

const { start } = brokers();
const { start: startCluster } = clusters();
const nats = new NatsFixtures();

const TASK = { mailbox: 'type:shop', id: 'order' };
const OPTIONS = { onChange: 'hold', version: 3 };
const SPREAD = { rules: [{ pool: 'default', match: { case: 'taskTypes', value: '*' }, spread: 4 }] };

const addressOf = (broker) => `127.0.0.1:${broker.embedded.grpcPort}`;
const flagsOf = (broker) => ['--broker', addressOf(broker)];
const hubOf = (broker, more = {}) => connect({ address: addressOf(broker), env: {}, logger: false, ...more });
const cli = (broker, command) => new TestTerminal().run(...flagsOf(broker), ...command.split(' '));
const reaches = (hub, state, task = TASK) => until(async () => (await hub.getTask(task))?.state === state);
const heldIn = (hub) => Array.fromAsync(hub.listTasks({ held: true }));
const resultOf = async (hub, task = TASK) => (await Array.fromAsync(hub.events(task))).at(-1).result.json();
const shop =
  (name) =>
  async (_task, { step, publish, ask, version }) => {
    await publish({ to: 'audit' });
    await step(name, () => 'paid');
    await ask('Ship?', { answer: {} });
    return version;
  };

async function firstIn(hub, mailbox) {
  const list = () => Array.fromAsync(hub.listTasks({ mailbox }));
  await until(async () => (await list()).length > 0);
  return { mailbox, id: (await list())[0].id };
}

async function twoBrokers() {
  const all = (await startCluster(await nats.server(), 2, { shards: 4 })).brokers;
  await until(() => all.every(({ broker }) => broker.owners.length === 2));
  return all;
}

/** Leaves held tasks, and the worker that has held them. */
async function deployRename(hub, ids = [TASK.id]) {
  const old = await hub.work(TASK.mailbox, shop('charge'), OPTIONS);
  for (const id of ids) await hub.publish({ to: TASK.mailbox, id, retain: true, requester: 'customer' });
  for (const id of ids) await reaches(hub, 'suspended', { ...TASK, id });
  await old.close();
  await hub.work(TASK.mailbox, shop('pay'), OPTIONS);
  for (const id of ids) await hub.answer({ ...TASK, id }, 'yes');
  await until(async () => (await heldIn(hub)).length === ids.length);
}

const rollBack = (hub) => hub.work(TASK.mailbox, shop('charge'), { ...OPTIONS, version: 4 });

describe('a held task', () => {
  test('is in the lists, the overview and the metrics, and task why names the next step', async () => {
    const broker = await start();
    const http = new HttpClient(broker.embedded.httpPort);
    await using hub = await hubOf(broker);
    await hub.publish({ to: 'other' });
    await deployRename(hub);
    const listed = [
      { id: 'order', hold: { reason: expect.stringContaining('pay'), since: expect.any(String) } },
    ];
    expect(JSON.parse((await cli(broker, 'task list --held -o json')).stdout)).toMatchObject(listed);
    const { tasks } = (await http.get('/v1/unfinished-tasks?held=true&actions=true')).json;
    expect(tasks).toMatchObject([{ ...listed[0], actions: ['cancel', 'wake'] }]);
    expect((await cli(broker, 'task why order')).stdout).toMatch(
      /it is held: .*pay.*start a worker that makes the recorded calls \(see "Held tasks"\)\. For now/,
    );
    expect((await http.get('/v1/overview')).json.attention.held.top).toEqual([
      { mailbox: TASK.mailbox, tasks: 1 },
    ]);
    const { text } = await http.get('/metrics');
    expect(text).toMatch(/^agenthub_mailbox_held_tasks\{.*\} 1$/m);
    expect(text).toContain('agenthub_replay_warnings_total{kind="held"} 1');
    await expect(hub.call(Broker.method.searchTasks, { held: true })).rejects.toMatchObject({
      field: 'held',
    });
  });

  test('keeps its hold and its version through a restart and a backup', async () => {
    using dir = mkdtempDisposableSync(join(tmpdir(), 'agenthub-holds-'));
    const settings = { data: { log: 'file', dir: dir.path } };
    const first = await start(settings);
    await using before = await hubOf(first);
    await deployRename(before);
    const { hold } = await before.getTask(TASK);
    await before.close();
    await first.stop();
    const { bytes } = await backUpToPipe(flagsOf(await start(settings)));
    const target = await start({ shards: 3, cluster: { featureLevel: MIN_FEATURE_LEVEL } });
    await restoreFromPipe(bytes, flagsOf(target));
    await using hub = await hubOf(target);
    expect(await heldIn(hub)).toMatchObject([{ hold }]);
    await rollBack(hub);
    expect(await resultOf(hub)).toBe(3);
  });

  test('migrates to a partition, and reaches an old worker at another broker', async () => {
    const all = await twoBrokers();
    await using hub = await hubOf(all[0]);
    await using other = await hubOf(all[1]);
    const ids = [...'abcdefgh'];
    await deployRename(hub, ids);
    await hub.call(Admin.method.setPlacement, SPREAD);
    await until(async () => (await heldIn(hub)).filter(({ mailbox }) => mailbox.includes('~')).length === 8);
    await rollBack(other);
    for (const id of ids) expect(await resultOf(hub, { ...TASK, id })).toBe(3);
  });

  test('is hidden from another tenant, and its reason from a caller that may not read its events', async () => {
    using dir = mkdtempDisposableSync(join(tmpdir(), 'agenthub-holds-'));
    const auth = { tokensFile: join(dir.path, 'tokens'), policyFile: join(dir.path, 'policy.yaml') };
    const tenants = { app: 'acme', viewer: 'acme', rival: 'globex' };
    const tokenOf = (name) => `the-secret-token-of-${name}`;
    const rules = [
      {
        who: ['token:app', 'token:rival'],
        be: ['*'],
        work: ['*'],
        publish: ['*'],
        read: ['*'],
        manage: ['*'],
      },
      { who: ['token:viewer'], read: [TASK.mailbox] },
    ];
    writeFileSync(
      auth.tokensFile,
      Object.entries(tenants)
        .map(([name, tenant]) => `${tokenOf(name)} ${name} namespace=${tenant}`)
        .join('\n'),
    );
    writeFileSync(auth.policyFile, JSON.stringify({ rules }));
    const broker = await start({ auth });
    await using app = await hubOf(broker, { token: tokenOf('app') });
    await using rival = await hubOf(broker, { token: tokenOf('rival') });
    await using viewer = await hubOf(broker, { token: tokenOf('viewer') });
    await deployRename(app);
    expect(await heldIn(rival)).toEqual([]);
    expect((await viewer.getTask(TASK)).hold).toEqual({ reason: '', sinceMs: expect.any(Number) });
    await rollBack(app);
    expect(await resultOf(app)).toBe(3);
  });
});

describe('sub-tasks and cleanups that must exist', () => {
  const CHILD = 'type:child';
  const calls = {
    requested: ({ request }, payload) => request({ to: CHILD, payload }),
    published: ({ publish }, payload) => publish({ to: CHILD, payload }),
    detached: ({ publish }, payload) => publish({ to: CHILD, payload }, { detached: true }),
    uploaded: ({ request }, payload) => request({ to: CHILD, payload: payload.repeat(500_000) }),
    cleanup: ({ cleanup }, payload) => cleanup({ to: CHILD, payload }),
  };
  const parent =
    (call, payload, last = () => 'done') =>
    async (_task, context) => {
      await call(context, payload);
      await context.ask('Go?', { answer: {} });
      return last();
    };

  test('hold a nested parent only if they are new, across partitions and brokers', async () => {
    await using hub = await hubOf((await twoBrokers())[0]);
    await hub.call(Admin.method.setPlacement, SPREAD);
    await hub.work(CHILD, () => 'ok');
    await hub.work('root', async (task, { request }) => (await request({ to: task.text() })).text());
    for (const [mailbox, call] of Object.entries(calls)) {
      const old = await hub.work(mailbox, parent(call, 'old'), OPTIONS);
      const result = hub.request({ to: 'root', payload: mailbox });
      const task = await firstIn(hub, mailbox);
      await reaches(hub, 'suspended', task);
      await old.close();
      await hub.answer(task, 'yes');
      await hub.work(mailbox, parent(call, 'new'), OPTIONS);
      await until(async () => (await hub.getTask(task)).hold?.reason.includes(CHILD));
      await hub.work(mailbox, parent(call, 'old'), OPTIONS);
      expect((await result).text()).toBe('done');
    }
  });

  test('are known after a restore and a replay, and are stored without the flag', async () => {
    const all = async (context) => {
      for (const kind of ['published', 'detached', 'cleanup']) await calls[kind](context, kind);
    };
    const [source, target] = [await start(), await start()];
    await using before = await hubOf(source);
    await before.work(
      TASK.mailbox,
      parent(all, '', () => Promise.reject(new PermanentError('no'))),
      OPTIONS,
    );
    await before.publish({ to: TASK.mailbox, id: TASK.id });
    await reaches(before, 'suspended');
    await before.answer(TASK, 'yes');
    await reaches(before, 'dead');
    await restoreFromPipe((await backUpToPipe(flagsOf(source))).bytes, flagsOf(target));
    await using hub = await hubOf(target);
    const listed = Promise.withResolvers();
    const list = () =>
      hub.call(Broker.method.listTasks, { mailbox: CHILD, includeTask: true }).then(listed.resolve);
    await hub.work(TASK.mailbox, parent(all, '', list), OPTIONS);
    await hub.call(Admin.method.replayDeadLetters, { mailbox: TASK.mailbox, confirm: true });
    expect((await listed.promise).tasks.map(({ task }) => task.parent.onlyIfExists)).toEqual([
      false,
      false,
      false,
    ]);
  });

  test('are known if a backup has read the root before their parent has published them', async () => {
    const [source, target] = [await start(), await start()];
    const backUp = async (...mailboxes) =>
      (await itemsOf((await backUpToPipe(flagsOf(source))).bytes))
        .filter(({ item }) => item.case === 'task' && mailboxes.includes(item.value.mailbox))
        .map(({ item }) => item.value);
    await using before = await hubOf(source);
    await before.work('root', (_task, { publish, ask }) =>
      publish({ to: TASK.mailbox }).then(() => ask('End?', { answer: {} })),
    );
    await before.publish({ to: 'root' });
    const task = await firstIn(before, TASK.mailbox);
    const root = await backUp('root');
    await before.work(TASK.mailbox, parent(calls.published, 'old'), OPTIONS);
    await reaches(before, 'suspended', task);
    await using hub = await hubOf(target);
    await hub.call(Admin.method.importTasks, { tasks: [...root, ...(await backUp(TASK.mailbox, CHILD))] });
    await hub.work(TASK.mailbox, parent(calls.published, 'old'), OPTIONS);
    await hub.answer(task, 'yes');
    await reaches(hub, 'succeeded', task);
    expect(await heldIn(hub)).toEqual([]);
  });
});
