/** Cleanups and the confirmation of replays, for a worker that writes its frames by hand. */
import { status } from '@grpc/grpc-js';
import { describe, expect, jest, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { qualified } from '../../../src/core/namespace.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker, TaskState } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { StepState } from '../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { Outcome, Priority } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { decodeExtensions, encodeExtensions } from '../../../src/wire/records/task-snapshot.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { Agent } from '../../support/clients/agent.ts';
import { backUpToPipe, itemsOf, restoreFromPipe } from '../../support/clients/backup.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { Holder } from '../../support/clients/stream-clients.ts';
import { filesWith } from '../../support/files.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';

const { start } = brokers();
const { start: startCluster } = clusters();
const nats = new NatsFixtures();

const { SUCCEEDED, FAILED, CANCELLED, EXPIRED } = Outcome;
const [TRIPS, UNDO] = ['type:trip', 'type:undo'];
const PARENT = { mailbox: TRIPS, id: 'trip' };
const FILE_LOG = { data: { log: 'file', sync: 'none' } };
const SPREAD = { rules: [{ pool: 'default', match: { case: 'taskTypes', value: '*' }, spread: 4 }] };
const FIRST_STEP = {
  entries: [{ entry: { case: 'header', value: { replayVersion: 2 } } }],
  steps: [{ id: 'a', name: 'reserve', state: StepState.SUCCEEDED }],
};

const addressOf = (hub) => `127.0.0.1:${hub.embedded.grpcPort}`;
const flagsOf = (hub) => ['--broker', addressOf(hub)];
const cli = (hub, command) => new TestTerminal().run(...flagsOf(hub), ...command.split(' '));
const cancel = (hub, taskId = 'trip') => hub.call(Broker.method.cancelTask, { mailbox: TRIPS, taskId });
const replay = (hub, more = {}) => hub.call(Admin.method.replayDeadLetters, { mailbox: TRIPS, ...more });
const tasksIn = async (hub, mailbox) => (await hub.call(Broker.method.listTasks, { mailbox })).tasks;
const trip = (more = {}) => ({ id: 'trip', to: TRIPS, ...more });
const cleanup = (id, cleanupOn = [FAILED, CANCELLED, EXPIRED], parent = PARENT) => ({
  id,
  to: UNDO,
  payload: Buffer.from(`payload of ${id}`),
  parent: { ...parent, detached: true, cleanupOn },
});

async function refusalOf(hub, task) {
  const agent = await Agent.connect(hub);
  const { refused } = await agent.publish([task]);
  await agent.drop();
  return refused[0];
}

async function publish(hub, ...tasks) {
  for (const task of tasks) expect(await refusalOf(hub, task)).toBeUndefined();
}

async function take(hub, mailbox = TRIPS) {
  const agent = await Agent.connect(hub, { readsJournals: true, replayVersion: 2 });
  await agent.attach(1, mailbox);
  return Holder.next(agent, mailbox);
}

async function fail({ agent, lease }) {
  agent.fail(lease, { error: 'declined' });
  expect((await agent.settled()).refused).toEqual([]);
}

/** Waits for these cleanups, and checks that no other one is queued or on its way. */
async function expectPublished(hub, ids) {
  await until(async () => (await tasksIn(hub, UNDO)).length >= ids.length);
  await until(() =>
    hub.broker.owners.every(({ state, log }) => log.logWriter.idle && state.outbox.size === 0),
  );
  expect((await tasksIn(hub, UNDO)).map(({ id }) => id).sort()).toEqual(ids);
}

async function erase(hub, selector) {
  await using client = await connect({ address: addressOf(hub), env: {}, logger: false });
  await client.erase(selector, { until: 'done' });
}

describe('a cleanup', () => {
  const ONE_PER_OUTCOME = Object.entries({ SUCCEEDED, FAILED, CANCELLED, EXPIRED }).map(([id, outcome]) =>
    cleanup(id, [outcome]),
  );

  test.each([
    ['a success', 'SUCCEEDED', async (hub) => (await take(hub)).complete()],
    [
      'a success after a failed attempt',
      'SUCCEEDED',
      async (hub) => (await (await take(hub)).retry()).complete(),
    ],
    ['a failure', 'FAILED', async (hub) => fail(await take(hub))],
    ['a cancellation without a worker', 'CANCELLED', (hub) => cancel(hub)],
    [
      'a cancellation during a question',
      'CANCELLED',
      async (hub) => (await take(hub)).suspend('Pay?').then(() => cancel(hub)),
    ],
    ['a purge', 'CANCELLED', (hub) => hub.call(Admin.method.purgeMailbox, { mailbox: TRIPS })],
  ])('is published after %s only if it names that outcome', async (_name, outcome, end) => {
    const hub = await start({ delivery: { backoffInitialMs: '0' } });
    await publish(hub, trip({ requester: 'app', retain: true, keepResult: true }), ...ONE_PER_OUTCOME);
    await expectPublished(hub, []);
    await end(hub);
    await expectPublished(hub, [outcome]);
    const { record } = await hub.call(Broker.method.getTask, {
      mailbox: TRIPS,
      taskId: 'trip',
      includeHistory: true,
    });
    expect(record.result).toMatchObject({ taskId: 'trip', outcome: Outcome[outcome] });
    await hub.call(Admin.method.purgeMailbox, { mailbox: `dead:${TRIPS}` });
    await expectPublished(hub, [outcome]);
  });

  test('inherits like a detached sub-task, needs no budget, and is registered once per id', async () => {
    const hub = await start();
    const inherited = { contextId: 'chat', priority: Priority.HIGH };
    const first = { ...cleanup('seat'), cost: 50, requester: 'app' };
    await publish(hub, trip({ ...inherited, budget: 1n, ttlMs: 600_000n }), first, {
      ...first,
      payload: Buffer.from('second'),
    });
    await cancel(hub);
    const holder = await take(hub, UNDO);
    expect(holder.delivery.task).toMatchObject({
      ...inherited,
      deadlineMs: 0n,
      noReplay: false,
      parent: { ...PARENT, detached: true, depth: 1 },
    });
    expect(Buffer.from(holder.delivery.task.payload).toString()).toBe('payload of seat');
    for (const verb of ['why', 'tree'])
      expect(await cli(hub, `task ${verb} seat --mailbox ${UNDO}`)).toMatchObject({ code: 0 });
    await holder.complete();
    expect((await take(hub, 'reply:app')).delivery.result).toMatchObject({
      taskId: 'seat',
      outcome: SUCCEEDED,
    });
  });

  test('of a sub-task is published when the root is cancelled, even at the greatest depth', async () => {
    const hub = await start({ limits: { treeDepth: 1 } });
    await publish(
      hub,
      trip(),
      { id: 'leg', to: 'legs', parent: PARENT },
      cleanup('seat', [CANCELLED], { mailbox: 'legs', id: 'leg' }),
    );
    await cancel(hub);
    await expectPublished(hub, ['seat']);
    expect(await refusalOf(hub, cleanup('again', [FAILED], { mailbox: UNDO, id: 'seat' }))).toMatchObject({
      limit: 'limits.treeDepth',
    });
  });

  test('is registered and published although its mailbox is full', async () => {
    const hub = await start({ limits: { mailboxDepth: 1 } });
    await publish(hub, trip(), { id: 'other', to: UNDO });
    expect(await refusalOf(hub, { id: 'more', to: UNDO })).toMatchObject({ limit: 'limits.mailboxDepth' });
    await publish(hub, cleanup('seat'));
    await cancel(hub);
    await expectPublished(hub, ['other', 'seat']);
  });

  test('is published although the log is full', async () => {
    const hub = await start({ shards: 1, data: { ...FILE_LOG.data, maxBytes: '8MiB' } });
    await publish(hub, trip(), cleanup('seat'));
    let refusal;
    for (let count = 0; count < 64 && !refusal; count++)
      refusal = await refusalOf(hub, { to: 'filler', payload: Buffer.alloc(256 * 1024) });
    expect(refusal).toMatchObject({ limit: 'data.maxBytes' });
    await cancel(hub);
    await expectPublished(hub, ['seat']);
  });

  test('is refused with a reason', async () => {
    const hub = await start();
    const large = (id) => ({ ...cleanup(id), payload: Buffer.alloc(200 * 1024) });
    const messageOf = async (task) => (await refusalOf(hub, task)).message;
    await publish(hub, trip(), large('first'), large('first'));
    expect(await refusalOf(hub, large('second'))).toMatchObject({
      limit: 'task.cleanups',
      field: 'task.parent',
    });
    expect(await messageOf(cleanup('a', [Outcome.DELIVERED]))).toContain('cleanup_on: may have only');
    expect(await messageOf({ to: UNDO, parent: { ...PARENT, cleanupOn: [FAILED] } })).toContain(
      'detached must be set',
    );
    const payloadRef = { id: 'upload', size: 1n, sha256: Buffer.alloc(32) };
    expect(await messageOf({ ...cleanup('a'), payload: undefined, payloadRef })).toContain(
      'is not possible for a cleanup',
    );
    await cancel(hub);
    expect(await messageOf(cleanup('late'))).toContain('is unknown or has ended');
    await expectPublished(hub, ['first']);
  });

  test('survives a migration, and the loss of its broker', async () => {
    const cluster = await startCluster(await nats.server(), 2, { shards: 4 });
    const [one, other] = cluster.brokers;
    await until(() => cluster.brokers.every(({ broker }) => broker.owners.length === 2));
    const ids = [...'abcdefgh'];
    for (const [index, id] of ids.entries())
      await publish(cluster.brokers[index % 2], trip({ id }), cleanup(id, [CANCELLED], { ...PARENT, id }));
    await one.call(Admin.method.setPlacement, SPREAD);
    await until(async () => new Set((await tasksIn(other, TRIPS)).map(({ shard }) => shard)).size > 1);
    await one.stop();
    await until(() => other.broker.owners.length === 4);
    for (const id of ids) await cancel(other, id);
    await expectPublished(other, ids);
    // Each is in the partition of its id, so a publish with that id is a duplicate.
    await publish(other, ...ids.map((id) => ({ id, to: UNDO })));
    await expectPublished(other, ids);
  });

  test('is restored from a backup, unless it was tampered with', async () => {
    const [source, target] = [await start(), await start({ shards: 3 })];
    await publish(source, trip(), cleanup('seat'));
    const { bytes } = await backUpToPipe(flagsOf(source));
    const exported = (await itemsOf(bytes)).find(({ item }) => item.case === 'task').item.value;
    const [stored] = decodeExtensions(exported.extensions).cleanups;
    const elsewhere = Buffer.from(
      Buffer.from(stored.task).toString('latin1').replace(UNDO, qualified('acme', 'undo')),
      'latin1',
    );
    const tasks = [elsewhere, Buffer.of(255)].map((task) => ({
      ...exported,
      extensions: encodeExtensions({ cleanups: [{ ...stored, task }] }),
    }));
    expect((await target.call(Admin.method.importTasks, { tasks })).refused).toMatchObject([
      { message: expect.stringContaining('could not have registered') },
      { code: status.INVALID_ARGUMENT },
    ]);
    expect(await restoreFromPipe(bytes, flagsOf(target))).toMatchObject({ code: 0 });
    await cancel(target);
    await expectPublished(target, ['seat']);
    expect((await target.call(Broker.method.getTask, { mailbox: UNDO, taskId: 'seat' })).task.state).toBe(
      TaskState.QUEUED,
    );
  });

  test('is erased with its parent or by itself, and the others survive the copy-forward and a restart', async () => {
    const hub = await start(FILE_LOG);
    await publish(hub, trip(), cleanup('kept'), { ...cleanup('secret-1'), contextId: 'ada' });
    await publish(hub, trip({ id: 'erased', contextId: 'ada' }), {
      ...cleanup('secret-2', undefined, { ...PARENT, id: 'erased' }),
      contextId: 'other',
    });
    expect(filesWith('payload of secret', hub.dir)).not.toEqual([]);
    await erase(hub, { contextId: 'ada' });
    expect(filesWith('payload of secret', hub.dir)).toEqual([]);
    await hub.restart();
    await publish(hub, cleanup('secret-1'));
    await cancel(hub);
    await expectPublished(hub, ['kept']);
  });
});

describe('a replay', () => {
  const needsConfirmation = (reason) => ({
    code: status.FAILED_PRECONDITION,
    details: expect.stringContaining(reason),
  });

  test('needs a confirmation after a cleanup, which is not published again, while the others stay registered', async () => {
    const hub = await start(FILE_LOG);
    await publish(hub, trip(), cleanup('seat'), cleanup('mail', [CANCELLED]));
    const first = await take(hub);
    expect(await first.write(FIRST_STEP)).toBeUndefined();
    await fail(first);
    await hub.restart();
    await expect(replay(hub)).rejects.toMatchObject(
      needsConfirmation('task trip: its cleanup seat was published to type:undo'),
    );
    expect(await replay(hub, { confirm: true })).toMatchObject({ replayed: 1n });
    await take(hub);
    await publish(hub, cleanup('seat'));
    const sends = hub.broker.owners.map(({ log }) => jest.spyOn(log.outbox, 'send'));
    await cancel(hub);
    await expectPublished(hub, ['mail', 'seat']);
    // Deduplication would hide a second message, but only within its window.
    expect(sends.flatMap(({ mock }) => mock.calls)).toHaveLength(1);
  });

  test('of a task without steps begins without cleanups', async () => {
    const hub = await start();
    await publish(hub, trip(), cleanup('first-run', [CANCELLED]));
    const first = await take(hub);
    await fail(first);
    expect(await replay(hub)).toMatchObject({ replayed: 1n });
    await first.next();
    await publish(hub, cleanup('second-run'));
    await cancel(hub);
    await expectPublished(hub, ['second-run']);
  });

  test('of a root needs a confirmation if its end has published the cleanup of a sub-task', async () => {
    const hub = await start();
    await publish(hub, trip());
    const root = await take(hub);
    await root.write(FIRST_STEP);
    await publish(
      hub,
      { id: 'leg', to: 'legs', parent: PARENT },
      cleanup('seat', undefined, { mailbox: 'legs', id: 'leg' }),
    );
    await (await take(hub, 'legs')).write(FIRST_STEP);
    await fail(root);
    await expect(replay(hub)).rejects.toMatchObject(needsConfirmation('its cleanup seat'));
    expect(await replay(hub, { confirm: true })).toMatchObject({ replayed: 1n });
  });

  /** The dead letters `plain`, and `undone`, whose handler has asked for a confirmation. */
  async function twoDeadLetters() {
    const hub = await start();
    await publish(hub, trip({ id: 'undone' }), trip({ id: 'plain' }));
    const undone = await take(hub);
    await undone.write(FIRST_STEP);
    await undone.write({
      entries: [{ entry: { case: 'replayPlan', value: { confirmation: 'the seat was released' } } }],
    });
    await fail(undone);
    await fail(await undone.next());
    return hub;
  }

  test.each([
    ['--all', 'replayed 1, but 1 dead letter needs'],
    ['undone plain', /replayed:? +1/],
  ])('with dead replay %s fails with the reason, and says what it has replayed', async (selection, count) => {
    const hub = await twoDeadLetters();
    const { code, stdout, stderr } = await cli(hub, `dead replay ${TRIPS} ${selection}`);
    expect(code).toBe(5);
    expect(stdout + stderr).toMatch(count);
    expect(stderr).toMatch(/task undone: the seat was released.* with --confirm/);
    expect(await tasksIn(hub, `dead:${TRIPS}`)).toMatchObject([{ id: 'undone' }]);
    expect(await cli(hub, `dead replay ${TRIPS} undone --confirm`)).toMatchObject({ code: 0 });
    expect(await tasksIn(hub, `dead:${TRIPS}`)).toEqual([]);
  });

  test('over HTTP is a conflict until it is confirmed', async () => {
    const http = new HttpClient((await twoDeadLetters()).embedded.httpPort);
    const path = `/v1/mailboxes/${TRIPS}/dead-letters/replay`;
    expect(await http.post(path)).toMatchObject({
      status: 409,
      json: { field: 'confirm', detail: expect.stringContaining('the seat was released') },
    });
    expect(await http.post(`${path}?confirm=true`)).toMatchObject({ status: 200, json: { replayed: 1 } });
  });
});
