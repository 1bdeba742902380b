import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { readCapacity } from '../../../src/wire/documents/capacity.ts';
import { readStoreRecord } from '../../../src/wire/documents/store-record.ts';
import { TOKENS } from '../../support/access/namespace-isolation.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { longTest } from '../../support/full-form.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';
import type { NatsServer } from '../../support/nats/server.ts';

const { ACME, GLOBEX, ROOT } = TOKENS;
const ACME_ADMIN = 'token-of-the-owner-of-acme';
const PAYLOAD = Buffer.alloc(30_000, 'x');
const SMALL_STREAM = { maxBytesPerShard: '4MiB' };
const SMALL_ACCOUNT = {
  more: 'no_auth_user: u, accounts { A { users: [{ user: u, password: p }], jetstream { max_file: 8MiB } } }',
};
const fixtures = new NatsFixtures();
const dir = mkdtempSync(join(tmpdir(), 'agenthub-full-store-'));
const file = join(dir, 'backup');

beforeAll(() => {
  writeFileSync(join(dir, 'tokens'), TOKENS.lines);
  writeFileSync(join(dir, 'admins'), `${ACME_ADMIN} owner namespace=acme`);
});
afterAll(() => rmSync(dir, { recursive: true }));

const addressOf = ({ embedded }: TestBroker) => `127.0.0.1:${embedded.grpcPort}`;
const hubOf = (broker: TestBroker, token: string) =>
  connect({ address: addressOf(broker), token, logger: false });
const cli = (broker: TestBroker, args: string[], token = ROOT, terminal = new TestTerminal()) =>
  terminal.run('--broker', addressOf(broker), '--token', token, '--json', ...args);
const ONCE = ['restore', '--once', file];

/** Without a server, the broker has a log in memory. */
async function started(server?: NatsServer, nats = {}, config = {}): Promise<TestBroker> {
  const broker = new TestBroker({
    ...config,
    shards: 1,
    auth: { tokensFile: join(dir, 'tokens'), adminTokensFile: join(dir, 'admins'), adminTokens: ROOT },
    ...(server && { data: { log: 'jetstream' }, nats: { servers: server.url, streamPrefix: 't', ...nats } }),
  });
  fixtures.defer(() => broker.remove());
  await broker.start();
  return broker;
}

async function stateOf(broker: TestBroker) {
  await until(() => broker.broker.owners.length === 1);
  const response = await fetch(`http://127.0.0.1:${broker.embedded.httpPort}/capacity`, {
    headers: { authorization: `Bearer ${ROOT}` },
  });
  const { store, shards } = readCapacity(await response.text());
  return { loss: store!.loss, tasks: shards[0]!.queued };
}

/** Publishes until the log is full, or up to `limit` tasks. Resolves with their number. */
async function fill(broker: TestBroker, token: string, limit = Infinity): Promise<number> {
  await using hub = await hubOf(broker, token);
  for (let count = 0; count < limit; count++) {
    const { outcomes } = await hub.publishBatch([{ to: 'type:clerk', id: `t${count}`, payload: PAYLOAD }]);
    if (!outcomes[0]!.error) continue;
    const reached = broker.broker.log.shared ? 'natsStorage' : 'nats.maxBytesPerShard';
    expect(outcomes[0]!.error).toMatchObject({ code: 'exhausted', limit: reached });
    return count;
  }
  return limit;
}

/** Runs that many tasks of a tenant, and resolves with their ids. */
async function drain(broker: TestBroker, token: string, count: number): Promise<string[]> {
  await using hub = await hubOf(broker, token);
  const ids: string[] = [];
  await hub.work('type:clerk', ({ id }) => void ids.push(id));
  await until(() => ids.length >= count);
  return ids;
}

async function untilMarked({ broker, dir: data }: TestBroker): Promise<void> {
  const { last } = broker.log.extent(0);
  const marks = () => readStoreRecord(readFileSync(join(data, 'nats-t.json'), 'utf8'))!.marks;
  await until(() => (marks()['t-0']?.sequence ?? 0) >= last);
}

async function restart(broker: TestBroker, server: NatsServer, change: () => void): Promise<void> {
  await broker.stop();
  await server.stop();
  change();
  await server.start();
  await broker.start();
}

longTest.each([
  ['stream', {}, SMALL_STREAM, {}],
  // The account has no room for the history.
  ['account', SMALL_ACCOUNT, {}, { history: { enabled: false } }],
])(
  'the %s that tenants fill and drain has lost nothing, but its older, full copy has',
  async (_, options, nats, config) => {
    const server = await fixtures.server(options);
    const broker = await started(server, nats, config);
    await fill(broker, GLOBEX, 1);
    const count = await fill(broker, ACME);
    await untilMarked(broker);
    await restart(broker, server, () => server.keepStore());
    expect(await stateOf(broker)).toEqual({ loss: undefined, tasks: count + 1 });

    const { first } = broker.broker.log.extent(0);
    await drain(broker, ACME, count);
    await until(() => broker.broker.log.extent(0).first > first);
    await untilMarked(broker);
    await broker.restart();
    expect((await stateOf(broker)).loss).toBeUndefined();

    await restart(broker, server, () => server.loseSince());
    const { loss, tasks } = await stateOf(broker);
    expect([loss?.kind, tasks]).toEqual(['RecordsLost', count + 1]);
    expect(await cli(broker, ['backup', '--dir', dir])).toMatchObject({
      code: 5,
      stderr: expect.stringContaining(loss!.id),
    });
    await broker.stop();
    await (await started(server, { ...nats, acceptLoss: loss!.id }, config)).stop();
    await broker.start();
    expect((await stateOf(broker)).loss).toEqual({ ...loss, accepted: true });
    expect(await drain(broker, GLOBEX, 1)).toEqual(['t0']);
  },
  180_000,
);

longTest('restore --once is not complete while the log is full, and continues with more room', async () => {
  const [source, server] = [await started(), await fixtures.server()];
  for (const token of [ACME, GLOBEX]) await fill(source, token, 80);
  expect(await cli(source, ['backup', file])).toMatchObject({ code: 0 });
  const small = await started(server, SMALL_STREAM);
  const terminal = new TestTerminal();
  const waiting = cli(small, ONCE, ROOT, terminal);
  await until(() => terminal.stderr.text.includes('nats.maxBytesPerShard'));
  terminal.interrupt();
  expect(await waiting).toMatchObject({ code: 8 });
  expect((await stateOf(small)).tasks).toBeGreaterThan(0);
  await small.stop();

  const large = await started(server, { maxBytesPerShard: '16MiB' });
  expect(await cli(large, ONCE)).toMatchObject({ code: 0 });
  expect(await stateOf(large)).toEqual({ loss: undefined, tasks: 160 });
  await fill(large, ROOT);
  expect(JSON.parse((await cli(large, ONCE)).stdout)).toEqual({ file, alreadyRestored: true });
  for (const token of [ACME, GLOBEX])
    expect(await drain(large, token, 80)).toEqual(Array.from({ length: 80 }, (_, index) => `t${index}`));
});

test("restore --once is refused for a tenant's administrator, and if only a tenant has data", async () => {
  const [source, used, empty] = [await started(), await started(), await started()];
  await fill(source, ACME, 1);
  await cli(source, ['backup', file]);
  await fill(used, GLOBEX, 1);
  expect(await cli(used, ONCE)).toMatchObject({
    code: 5,
    stderr: expect.stringContaining('has data of its own'),
  });
  expect(await cli(empty, ['throttle', 'list'], ACME_ADMIN)).toMatchObject({ code: 0 });
  expect(await cli(empty, ONCE, ACME_ADMIN)).toMatchObject({ code: 6 });
  expect(JSON.parse((await cli(empty, ONCE)).stdout).tasks).toBe(1);
  expect(await cli(empty, ONCE, ACME_ADMIN)).toMatchObject({ code: 6, stdout: '' });
  expect(await drain(empty, ACME, 1)).toEqual(['t0']);
});
