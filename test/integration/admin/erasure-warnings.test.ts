import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { expect, jest, test } from '@jest/globals';
import { connect as connectToNats, headers } from 'nats';
import { KEYS_LEFT_OUT, KEYS_RESTORED } from '../../../src/api/backup/restore-warnings.ts';
import { encodeBackup } from '../../../src/cli/backup/format.ts';
import { connect } from '../../../src/client/index.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { backUpToPipe, itemsOf, restoreFromPipe } from '../../support/clients/backup.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';

const TOKEN = 'root-0123456789abcdef';
const ANN = { header: { name: 'user', value: 'ann' } };
const TASK = { to: 'type:advice', id: 'one', requester: '', headers: { user: 'ann' } };
const UNDONE = [expect.stringContaining('was restored')];
const REMINDER = expect.stringContaining('repeat every erasure');

const pool = brokers();
const start = (settings = {}) => pool.start({ shards: 1, auth: { adminTokens: TOKEN }, ...settings });
const addressOf = ({ embedded }: TestBroker) => `127.0.0.1:${embedded.grpcPort}`;
const at = (broker: TestBroker) => ['--broker', addressOf(broker), '--token', TOKEN];
const erase = (broker: TestBroker, ...args: string[]) =>
  new TestTerminal().run(...at(broker), 'task', 'erase', '--yes', ...args);
const hubOf = (broker: TestBroker, namespace?: string) =>
  connect({ address: addressOf(broker), token: TOKEN, namespace, env: {}, logger: false });
const statusOf = async ({ embedded }: TestBroker, link: string) =>
  (await new HttpClient(embedded.httpPort).get(link)).status;

/** Restores a backup, and resolves with the warnings, which standard error and the JSON must both have. */
async function restore(bytes: Buffer, target: TestBroker, ...flags: string[]): Promise<string[]> {
  const { code, stdout, stderr } = await restoreFromPipe(bytes, [...at(target), '--json', ...flags]);
  const { warnings, startedAt } = JSON.parse(stdout);
  expect([code, stderr.match(/(?<=^warning: ).*/gm)]).toEqual([0, warnings]);
  expect(warnings[0]).toContain(startedAt);
  return warnings;
}

/** Publishes a task of Ann, and resolves with its path and a task token. */
async function linkToTask({ embedded }: TestBroker): Promise<string> {
  const http = new HttpClient(embedded.httpPort, { headers: { authorization: `Bearer ${TOKEN}` } });
  const path = await http.publish('inbox', 'text', 'header=user=ann');
  return `${path}?token=${(await http.post(`${path}/tokens`)).json.token}`;
}

test('the command says that the bytes are gone only if a task has matched', async () => {
  const broker = await start();
  await using hub = await hubOf(broker);
  await hub.publish(TASK);
  const typos = [
    '--header User=ann',
    '--context chat',
    'one --mailbox advice',
    '--header user=Ann --dry-run',
  ];
  for (const typo of typos)
    expect(await erase(broker, ...typo.split(' '), '--until', 'done')).toEqual({
      code: typo.includes('--dry-run') ? 0 : 3,
      stdout: expect.not.stringContaining('gone'),
      stderr: expect.stringContaining('warning: no task matched'),
    });
  expect(await erase(broker, '--header', 'user=ann', '--until', 'done')).toEqual({
    code: 0,
    stdout: expect.stringMatching(/the bytes are gone.*^out of reach +backups/ms),
    stderr: expect.not.stringContaining('warning'),
  });
});

test("a restore needs a flag for, names and marks a tenant's erasure after the backup, but no earlier one, dry run or repetition", async () => {
  const broker = await start();
  await using hub = await hubOf(broker, 'acme');
  await hub.publishBatch([
    { ...TASK, retain: true },
    { to: 'inbox', contextId: 'early' },
  ]);
  await hub.erase({ contextId: 'early' }, { until: 'done' });
  await hub.work(TASK.to, () => 'advice');
  await Array.fromAsync(hub.events({ mailbox: TASK.to, id: TASK.id }));
  const { bytes } = await backUpToPipe(at(broker));
  await hub.erase(ANN, { dryRun: true });
  const { id } = await hub.erase(ANN, { until: 'done' });

  expect(await restoreFromPipe(bytes, at(broker))).toMatchObject({
    code: 5,
    stderr: expect.stringContaining(`has erased since (${id} in acme); restore it with --with-erased-data`),
  });
  expect(await hub.erase(ANN, { dryRun: true })).toMatchObject({ tasks: 0 });
  expect((await hub.getErasure(id))!.warnings).toEqual([]);

  expect(await restore(bytes, broker, '--with-erased-data')).toEqual([
    REMINDER,
    expect.stringMatching(`namespace acme, .*: ${id}$`),
  ]);

  expect((await hub.getErasure(id))!.warnings).toEqual(UNDONE);
  expect(await hub.erase(ANN, { until: 'done' })).toMatchObject({ tasks: 1 });
  expect((await hub.listErasures()).map(({ warnings }) => warnings)).toEqual([[], UNDONE, []]);
});

test('a restore after an erasure gives no task a second result, and counts only what it adds', async () => {
  const broker = await start();
  await using hub = await hubOf(broker);
  await hub.work(TASK.to, () => 'advice');
  await hub.publishBatch([
    { ...TASK, requester: 'shop' },
    { ...TASK, to: 'inbox', id: 'two', requester: 'shop' },
  ]);
  await until(async () => (await hub.getTask({ mailbox: TASK.to, id: TASK.id }))?.state === 'succeeded');
  const { bytes } = await backUpToPipe(at(broker));
  await hub.erase(ANN, { until: 'done' });
  const { stdout } = await restoreFromPipe(bytes, [...at(broker), '--json', '--with-erased-data']);
  await hub.publish({ to: TASK.to, id: 'last', requester: 'shop' });
  const ids: string[] = [];
  for await (const { taskId } of hub.results('shop')) {
    if (taskId === 'last') break;
    ids.push(taskId);
  }
  expect(ids.sort()).toEqual(['one', 'two']);
  expect(JSON.parse(stdout)).toMatchObject({ tasks: 0, results: 0, known: 2 });
});

test('an empty target names an erasure that was in progress during the backup', async () => {
  const [source, target] = [await start(), await start()];
  await using hub = await hubOf(source);
  await hub.publish(TASK);
  jest.spyOn(source.broker.history.eraser, 'flush').mockRejectedValue(new Error('no disk'));
  const { id } = await hub.erase(ANN, { until: 'started' });
  const { bytes, ...backup } = await backUpToPipe(at(source));
  expect(backup).toEqual({ code: 0, stderr: expect.stringContaining(`in progress: ${id}`) });
  expect(await restore(bytes, target)).toEqual([REMINDER, expect.stringContaining(id), KEYS_RESTORED]);
});

test('a restore names an erasure that has started while it ran', async () => {
  const broker = await start();
  await using hub = await hubOf(broker);
  const { bytes } = await backUpToPipe(at(broker));
  const input = new Readable({ read() {} });
  const terminal = new TestTerminal({}, input);
  const ended = terminal.run('restore', '-', ...at(broker));
  input.push(bytes);
  await until(() => terminal.stderr.text.includes('repeat every erasure'));
  const { id } = await hub.erase(ANN, { until: 'started' });
  input.push(null);
  expect(await ended).toMatchObject({ code: 3, stderr: expect.stringContaining(id) });
});

test('task tokens that a single broker has revoked stay revoked', async () => {
  const broker = await start({ data: { log: 'file', sync: 'none' } });
  const link = await linkToTask(broker);
  const { bytes } = await backUpToPipe(at(broker));
  expect([await restore(bytes, broker), await statusOf(broker, link)]).toEqual([[REMINDER], 200]);
  await broker.stop();
  rmSync(join(broker.dir, 'metadata.json'));
  await broker.start();
  expect([await restore(bytes, broker), await statusOf(broker, link)]).toEqual([
    [REMINDER, KEYS_LEFT_OUT],
    401,
  ]);
});

test('on NATS, tokens stay revoked after a backup without a cluster id, and an erasure warns of the files', async () => {
  await using cleanup = new AsyncDisposableStack();
  const nats = cleanup.adopt(await NatsServer.start(), (server) => server.remove());
  const broker = await start({
    data: { log: 'jetstream' },
    nats: { servers: nats.url, streamPrefix: 'hub' },
  });
  cleanup.defer(() => broker.stop());
  const link = await linkToTask(broker);
  const items = await itemsOf((await backUpToPipe(at(broker))).bytes);
  const bytes = await buffer(encodeBackup(items.map((item) => ({ ...item, clusterId: '' }))));
  const connection = cleanup.adopt(await connectToNats({ servers: nats.url }), (one) => one.close());
  const deletion = headers();
  deletion.set('KV-Operation', 'DEL');
  await connection.request('$KV.hub-cluster.task-token-key', '', { headers: deletion, timeout: 30_000 });
  await broker.restart();
  expect([await restore(bytes, broker), await statusOf(broker, link)]).toEqual([
    [REMINDER, KEYS_LEFT_OUT],
    401,
  ]);

  expect(await erase(broker, '--header', 'user=ann')).toEqual({
    code: 0,
    stdout: expect.stringContaining('data may remain'),
    stderr: expect.stringContaining('warning: the files of the NATS servers'),
  });
}, 120_000);
