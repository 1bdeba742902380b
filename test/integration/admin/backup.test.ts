import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { globSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import { secretOfNamespace } from '../../../src/auth/webhook-secret.ts';
import type { Handler, Hub } from '../../../src/client/index.ts';
import { connect, PermanentError, upload } from '../../../src/client/index.ts';
import { HubError } from '../../../src/std/errors.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { backUpToPipe, restoreFromPipe } from '../../support/clients/backup.ts';
import type { Settings, TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { TOKENS } from '../../support/access/namespace-isolation.ts';
import { NatsServer } from '../../support/nats/server.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import * as uploads from '../../support/clients/uploads.ts';
import { verified, WebhookReceiver, webhookSecret } from '../../support/clients/webhook-receiver.ts';

const { ACME, NOBODY, ROOT } = TOKENS;
const HOUR = 3_600_000;
const LARGE = randomBytes(2_500_000);
const FILE_LOG = { data: { log: 'file', sync: 'none', cacheBytes: '1MiB' } };
const dir = mkdtempSync(join(tmpdir(), 'agenthub-backup-'));
const hubs: Hub[] = [];
let nats: NatsServer;

beforeAll(async () => {
  writeFileSync(join(dir, 'tokens'), TOKENS.lines);
  nats = await NatsServer.start();
});
afterEach(() => Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 }))));
afterAll(async () => {
  await nats.remove();
  rmSync(dir, { recursive: true });
});

const pool = brokers();
const start = (settings: Settings = {}) =>
  pool.start({ auth: { tokensFile: join(dir, 'tokens'), adminTokens: ROOT }, ...settings });
const addressOf = ({ embedded }: TestBroker) => `127.0.0.1:${embedded.grpcPort}`;
const at = (broker: TestBroker) => ['--broker', addressOf(broker), '--token', ROOT];
const cli = (broker: TestBroker, ...args: string[]) =>
  new TestTerminal().run(...at(broker), '--json', ...args);
const bearer = (token: string) => ({ authorization: `Bearer ${token}` });
const sizeOf = ({ broker }: TestBroker) =>
  broker.owners.reduce((sum, { state }) => sum + state.tasks.count, 0);
const ids = (length: number) => Array.from({ length }, (_, index) => `t${index}`);
const documentOf = (id: string) => Buffer.alloc(100_000, `<${id}>`);

async function hubOf(broker: TestBroker, token = ROOT, namespace?: string): Promise<Hub> {
  const hub = await connect({
    address: addressOf(broker),
    agent: 'planner',
    token,
    namespace,
    logger: false,
  });
  hubs.push(hub);
  return hub;
}

async function copy(from: TestBroker, to: TestBroker): Promise<Buffer> {
  const { bytes, ...backup } = await backUpToPipe(at(from));
  expect(backup).toEqual({ code: 0, stderr: expect.stringContaining('backup began') });
  expect(await restoreFromPipe(bytes, at(to))).toMatchObject({
    code: 0,
    stderr: expect.not.stringContaining('error'),
  });
  return bytes;
}

const reaches = (hub: Hub, mailbox: string, id: string, state: string) =>
  until(async () => (await hub.getTask({ mailbox, id }))?.state === state);

async function resultOf(hub: Hub, task: { mailbox: string; id: string }) {
  for await (const event of hub.events(task)) if ('result' in event) return event.result;
  throw new Error('the events have no result');
}

const asker: Handler = async (_task, { inputs, emit, suspend }) => {
  if (inputs.length > 0) return inputs[0].text();
  await emit('thinking');
  return suspend('Which seat?');
};

async function fill(hub: Hub): Promise<void> {
  await hub.pause('paused');
  await hub.setThrottle('gpt-*', '60/1m per key');
  await hub.publishBatch([
    { to: 'paused', id: 'held', payload: 'é', headers: { a: 'b' }, priority: 'urgent', serialKey: 'k' },
    { capability: 'ocr', id: 'later', delay: HOUR, deadline: Date.now() + 2 * HOUR },
    { to: 'idle', id: 'yearly', repeat: { cron: '59 23 29 2 *' } },
    { to: 'poor', id: 'dead', requester: '' },
    { to: 'asker', id: 'asked' },
    { to: 'clerk', id: 'kept', requester: 'reader', keepResult: true },
    { to: 'printer', id: 'recorded', requester: '' },
  ]);
  await hub.publish({ to: 'idle', id: 'large', payload: upload(LARGE) });
  await hub.work('poor', () => Promise.reject(new PermanentError('never')));
  await hub.work('asker', asker);
  await hub.work('clerk', () => 'filed', { description: 'Files things.' });
  await hub.work('printer', (_task, { emit }) => emit('page 1').then(() => upload(LARGE)));
  await reaches(hub, 'poor', 'dead', 'dead');
  await reaches(hub, 'asker', 'asked', 'suspended');
  await reaches(hub, 'clerk', 'kept', 'succeeded');
  await reaches(hub, 'printer', 'recorded', 'succeeded');
}

async function tasksOf(broker: TestBroker, token: string) {
  const { tasks } = await broker.call(Broker.method.listTasks, { includeTask: true }, bearer(token));
  return Object.fromEntries(tasks.map(({ shard: _, ...view }) => [`${view.mailbox}/${view.id}`, view]));
}

test('all namespaces are restored from files to JetStream and back, with other shard counts and without duplicates', async () => {
  const source = await start(FILE_LOG);
  for (const namespace of [undefined, 'acme']) await fill(await hubOf(source, ROOT, namespace));
  const cluster = await start({ shards: 3, data: { log: 'jetstream' }, nats: { servers: nats.url } });
  const target = await start({ ...FILE_LOG, shards: 7 });
  const file = join(dir, 'hub.backup');
  await copy(source, cluster);
  const counts = { tasks: 10, results: 4, deadLetters: 2, records: 2, cards: 2, payloads: 4, damaged: 0 };
  expect(JSON.parse((await cli(cluster, 'backup', file)).stdout)).toMatchObject(counts);
  expect(statSync(file).mode & 0o777).toBe(0o600);
  for (const report of [counts, { tasks: 0, results: 0, deadLetters: 0, records: 0, cards: 0, known: 20 }])
    expect(JSON.parse((await cli(target, 'restore', file)).stdout)).toMatchObject(report);
  await target.restart();
  expect(sizeOf(target)).toBe(16);
  for (const token of [NOBODY, ACME])
    expect(await tasksOf(target, token)).toEqual(await tasksOf(source, token));

  const hub = await hubOf(target, ROOT, 'acme');
  expect(await hub.resume('paused')).toBe(true);
  expect(await hub.listThrottles()).toEqual([{ mailboxes: 'gpt-*', limits: ['60/1m per key'] }]);
  expect(await hub.getCard('clerk')).toMatchObject({ description: 'Files things.' });
  expect((await hub.results('reader').next()).value.text()).toBe('filed');
  const printed = await resultOf(hub, { mailbox: 'printer', id: 'recorded' });
  expect(LARGE.equals(await buffer(printed.open()))).toBe(true);
  await hub.work('idle', async (task) => String(LARGE.equals(await buffer(task.open()))));
  expect((await hub.results().next()).value.text()).toBe('true');
  await hub.work('asker', asker);
  await hub.answer({ mailbox: 'asker', id: 'asked' }, '12A');
  expect((await resultOf(hub, { mailbox: 'asker', id: 'asked' })).text()).toBe('12A');
}, 120_000);

test('webhooks and task tokens keep working in a cluster that has keys of its own', async () => {
  const receiver = await new WebhookReceiver().start();
  using cleanup = new DisposableStack();
  cleanup.defer(() => receiver.close());
  const secret = webhookSecret();
  writeFileSync(join(dir, 'secrets'), secret);
  const webhooks = { allow: [receiver.origin], secretsFile: join(dir, 'secrets') };
  const [source, target] = [await start({ webhooks }), await start({ webhooks })];
  const links: string[] = [];
  for (const [index, { embedded }] of [source, target].entries()) {
    const http = new HttpClient(embedded.httpPort, { headers: bearer(ACME) });
    const path = await http.publish('echo', `task ${index}`, `callback=${receiver.origin}/${index}`);
    links.push(`${path}?token=${(await http.post(`${path}/tokens`)).json.token}`);
  }
  await copy(source, target);
  for (const link of links)
    expect((await new HttpClient(target.embedded.httpPort).get(link)).json.state).toBe('queued');
  await (await hubOf(target, ACME)).work('echo', (task) => task.text());
  const ofAcme = secretOfNamespace(secret, 'acme');
  for (const index of [0, 1])
    expect(verified(await receiver.answer(`/${index}`), ofAcme).result.text).toBe(`task ${index}`);
});

test('a task that has started keeps its serial key after a restore', async () => {
  const [source, target] = [await start(), await start()];
  const hub = await hubOf(source);
  const turn = (id: string) => ({ to: 'chat', id, serialKey: 'ada' });
  await hub.work('chat', ({ id }, { signal }) =>
    id === 'replayed' ? Promise.reject(new PermanentError('never')) : once(signal, 'abort'),
  );
  await hub.publishBatch([turn('replayed'), turn('started')]);
  await reaches(hub, 'chat', 'started', 'running');
  await hub.call(Admin.method.replayDeadLetters, { mailbox: 'chat' });
  await copy(source, target);

  const restored = await hubOf(target);
  await restored.publish({ ...turn('new'), ifBusy: 'replace' });
  await reaches(restored, 'chat', 'replayed', 'cancelled');
  const order: string[] = [];
  await restored.work('chat', ({ id }) => void order.push(id));
  await reaches(restored, 'chat', 'new', 'succeeded');
  expect(order).toEqual(['started', 'new']);
});

test('a record that the history has not stored yet is in the backup', async () => {
  const [source, target] = [await start(), await start()];
  source.broker.history.records!.put = (_mailbox, _id, _record, done) =>
    setImmediate(done, new HubError('unavailable', 'no disk'));
  const hub = await hubOf(source);
  await hub.work('writer', (task, { emit }) => emit('draft').then(() => documentOf(task.id)));
  await Promise.all(ids(30).map((id) => hub.request({ to: 'writer', id })));
  await copy(source, target);
  const reader = await hubOf(target);
  for (const id of ids(30))
    expect(documentOf(id).equals((await resultOf(reader, { mailbox: 'writer', id })).payload)).toBe(true);
});

test('a restore waits while the target is full, delivers nothing that was paused, and continues after an interruption', async () => {
  const [source, target] = [await start(), await start({ limits: { mailboxDepth: 100 } })];
  const publisher = await hubOf(source);
  await publisher.pause('clerk');
  await publisher.publishBatch(ids(1200).map((id) => ({ to: 'clerk', id, requester: '' })));
  const { bytes } = await backUpToPipe(at(source));
  const worker = await hubOf(target);
  const ran: string[] = [];
  await worker.work('clerk', ({ id }) => void ran.push(id));
  const restoreUntilFull = async (then: (terminal: TestTerminal) => unknown) => {
    const terminal = new TestTerminal({}, Readable.from([bytes]));
    const ended = terminal.run('restore', '-', ...at(target));
    await until(() => terminal.stderr.text.includes('Waiting:'));
    expect(ran).toEqual([]);
    await then(terminal);
    return (await ended).code;
  };
  expect(await restoreUntilFull((terminal) => terminal.interrupt())).toBe(8);
  expect(await restoreUntilFull(() => worker.resume('clerk'))).toBe(0);
  await until(() => sizeOf(target) === 0);
  expect(ran).toEqual(ids(1200));
});

test('an upload stays while a backup reads its parts, although no task refers to it', async () => {
  const source = await pool.start({ retention: { payloadGraceMs: '1s' } });
  const ref = await uploads.upload(source, { mailbox: 'clerk' }, Buffer.from('read'));
  const unread = await uploads.upload(source, { mailbox: 'clerk' }, Buffer.from('unread'));
  await until(async () => {
    await source.call(Admin.method.exportPayload, { ref });
    return !(await uploads.storedUploads(source)).includes(unread.id);
  });
  expect(await uploads.storedUploads(source)).toEqual([ref.id]);
});

/** Overwrites a byte of the one blob that contains these bytes. */
function damageBlob(broker: TestBroker, content: Buffer): void {
  const path = globSync(`${broker.dir}/**/blobs/*/*`).find((blob) => readFileSync(blob).includes(content))!;
  const bytes = readFileSync(path);
  bytes[bytes.indexOf(content)] ^= 1;
  writeFileSync(path, bytes);
}

test.each(['backup', 'import'])(
  '%s carries offloaded tasks and large payloads, and names the damaged ones',
  async (command) => {
    const [source, target] = [await start(FILE_LOG), await start()];
    const hub = await hubOf(source);
    const spoiled = randomBytes(2_000_000);
    await hub.publish({ to: 'clerk', id: 'spoiled', payload: upload(spoiled) });
    for (const id of ids(60)) await hub.publish({ to: 'clerk', id, payload: documentOf(id) });
    await hub.publish({ to: 'clerk', id: 'large', payload: upload(LARGE) });
    await hub.close();
    const { state } = source.broker.ownerOf('clerk')!;
    await until(
      () =>
        [...state.tasks.slots()].filter((slot) => state.wholeBytesOf(slot) > state.bytesOf(slot)).length >=
        30,
    );
    await source.stop();
    damageBlob(source, documentOf('t3'));
    damageBlob(source, spoiled.subarray(-100));
    const reader = await hubOf(target);
    if (command === 'import') {
      const imported = await cli(target, 'import', '--data-dir', source.dir);
      expect(imported).toMatchObject({
        code: 3,
        stderr: expect.stringContaining('spoiled in clerk is damaged'),
      });
      expect(JSON.parse(imported.stdout)).toMatchObject({ tasks: 60, left: 2 });
    } else {
      await source.start();
      const { code, stderr, bytes } = await backUpToPipe(at(source));
      const damage = expect.stringMatching(
        /large payload of spoiled in clerk is damaged.*task t3 in clerk is damaged/s,
      );
      expect({ code, stderr }).toEqual({ code: 3, stderr: damage });
      expect(await restoreFromPipe(bytes, at(target))).toMatchObject({ code: 3, stderr: damage });
      await reader.cancel({ mailbox: 'clerk', id: 'spoiled' });
    }
    const intact: boolean[] = [];
    await reader.work(
      'clerk',
      async (task) =>
        void intact.push(
          (await buffer(task.open())).equals(task.id === 'large' ? LARGE : documentOf(task.id)),
        ),
    );
    await until(() => intact.length === 60);
    expect(intact).not.toContain(false);
  },
);

test('--dir keeps the newest backups and other files, and restores the newest backup', async () => {
  const [source, target] = [await start(), await start()];
  const hub = await hubOf(source);
  const folder = join(dir, 'new', 'folder');
  const written: string[] = [];
  for (const id of ids(3)) {
    await hub.publish({ to: 'clerk', id });
    written.push(
      basename(JSON.parse((await cli(source, 'backup', '--dir', folder, '--keep', '2')).stdout).file),
    );
    writeFileSync(join(folder, 'agenthub-mine.backup'), '');
    if (id === 't0') writeFileSync(join(folder, 'agenthub-29990101T000000.000Z.backup.0123abcd.partial'), '');
  }
  expect((await cli(source, 'backup', '--dir', folder, '--keep', '1', '--token', NOBODY)).code).toBe(6);
  expect(readdirSync(folder).sort()).toEqual([...written.slice(1), 'agenthub-mine.backup']);
  expect(JSON.parse((await cli(target, 'restore', '--dir', folder)).stdout).tasks).toBe(3);
});

test('--dir keeps the backups of a replaced store until its successor has restored one, and is told to prune them', async () => {
  const [former, successor, target] = [await start(), await start(), await start()];
  const folder = join(dir, 'replaced');
  const backUp = async (broker: TestBroker, ...flags: string[]) => {
    const { stdout, stderr } = await cli(broker, 'backup', '--dir', folder, '--keep', '1', ...flags);
    return { file: JSON.parse(stdout).file, stderr };
  };
  await (await hubOf(former)).publish({ to: 'clerk' });
  const good = await backUp(former);
  const unreadable = join(folder, 'agenthub-20200101T000000.000Z.backup');
  writeFileSync(unreadable, 'encrypted');
  const empty = await backUp(successor);
  expect(await cli(target, 'restore', '--dir', folder)).toMatchObject({
    code: 5,
    stderr: expect.stringContaining(`${empty.file}, ${good.file}`),
  });
  await cli(successor, 'restore', good.file);
  const { stderr } = await backUp(successor);
  expect(readdirSync(folder)).toContain(basename(good.file));
  expect(stderr).toContain(`(2), which --keep has left: ${basename(good.file)}, ${basename(unreadable)};`);
  const { file } = await backUp(successor, '--prune-predecessors');
  expect(readdirSync(folder).sort()).toEqual([unreadable, file].map((path) => basename(path)));
  expect(JSON.parse((await cli(target, 'restore', '--dir', folder)).stdout)).toMatchObject({
    file,
    tasks: 1,
  });
});

test('a truncated file restores nothing, and a truncated pipe restores its intact part', async () => {
  const [source, target] = [await start(), await start()];
  await (await hubOf(source)).publishBatch(ids(5).map((id) => ({ to: 'clerk', id })));
  const cut = (await backUpToPipe(at(source))).bytes.subarray(0, -20);
  writeFileSync(join(dir, 'cut'), cut);
  const truncated = { code: 9, stderr: expect.stringContaining('is truncated') };
  expect(await cli(target, 'restore', join(dir, 'cut'))).toMatchObject(truncated);
  expect(sizeOf(target)).toBe(0);
  expect(await restoreFromPipe(cut, at(target))).toMatchObject(truncated);
  expect(sizeOf(target)).toBe(4);
});

test('wrong arguments and malformed items are refused with their cause', async () => {
  const broker = await start();
  for (const [message, ...args] of [
    ['specify either', 'backup'],
    ['specify either', 'restore', 'file', '--dir', dir],
    ['--keep needs --dir', 'backup', '-', '--keep', '1'],
    ['--prune-predecessors needs --keep', 'backup', '-', '--prune-predecessors'],
    ['is a folder', 'backup', dir],
    ['is a folder', 'restore', dir],
    ["can't be written: ENOENT", 'backup', join(dir, 'no', 'file')],
    ["can't be read: ENOENT", 'restore', join(dir, 'nothing')],
    ['has no backup', 'restore', '--dir', dir],
  ])
    expect((await cli(broker, ...args)).stderr).toContain(message);
  const items = [
    {},
    { item: { case: 'task', value: {} } } as const,
    { item: { case: 'record', value: Buffer.of(255) } } as const,
    ...(['card', 'controls', 'webhookKeys'] as const).map((kind) => ({ item: { case: kind, value: '{}' } })),
  ];
  const { refused } = await broker.call(Admin.method.restoreBackup, { items }, bearer(ROOT));
  expect(refused).toMatchObject(items.map((_, index) => ({ index, code: 3 })));
  const { nextPageToken: pageToken } = await (
    await start()
  ).call(Admin.method.exportBackup, {}, bearer(ROOT));
  await expect(broker.call(Admin.method.exportBackup, { pageToken }, bearer(ROOT))).rejects.toThrow(
    'another cluster',
  );
});
