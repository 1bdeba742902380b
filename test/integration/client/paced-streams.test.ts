/** Paced chunks and the shared call, together with other features. Readers must get the tokens of an undisturbed turn. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { status } from '@grpc/grpc-js';
import { afterAll, afterEach, expect, test } from '@jest/globals';
import type { Hub, TaskContext, TaskStream } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { writeRules } from '../../../src/wire/native/placement.ts';
import { as, TOKENS } from '../../support/access/namespace-isolation.ts';
import type { Settings, TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { TestCluster } from '../../support/brokers/cluster.ts';
import { backUpToPipe, restoreFromPipe } from '../../support/clients/backup.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';
import { startProxy } from '../../support/network/proxy.ts';
import { replacedFile } from '../../support/replaced-file.ts';

const { ACME, GLOBEX, ROOT } = TOKENS;
const PROGRAM = fileURLToPath(new URL('../../support/programs/leaving-reader.ts', import.meta.url));
const MAILBOX = 'type:chat';
const IDS = ['a', 'b', 'c', 'd'];
const HALF = 20;
/** Several tokens fall into each interval of a worker. */
const TOKEN_GAP_MS = 3;

const dir = mkdtempSync(join(tmpdir(), 'agenthub-paced-'));
const cleanups: (() => unknown)[] = [];

afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});
afterAll(() => rmSync(dir, { recursive: true }));

const pool = brokers();
const auth = () => ({ tokensFile: replacedFile(dir, 'tokens', TOKENS.lines), adminTokens: ROOT });
const start = (settings: Settings = {}) => pool.start({ auth: auth(), ...settings });
const addressOf = ({ embedded }: TestBroker) => `127.0.0.1:${embedded.grpcPort}`;
const tokensOf = (name: string) => Array.from({ length: 2 * HALF }, (_, n) => `${name}:${n} `);
const undisturbed = (prefix = '') => IDS.map((id) => [...tokensOf(prefix + id), 'succeeded']);

/** Connects a worker whose turns have two steps of tokens, and call `between` after the first. */
async function chatHub(broker: TestBroker, between: (context: TaskContext) => unknown, token = ROOT) {
  const hub = await connect({ address: addressOf(broker), agent: 'chat', token, logger: false });
  cleanups.push(() => hub.close({ graceMs: 0 }));
  await hub.work(
    MAILBOX,
    async (task, context) => {
      const say = (from: number) => async () => {
        for (const token of tokensOf(task.text()).slice(from, from + HALF)) {
          await sleep(TOKEN_GAP_MS);
          await context.emit(token);
        }
      };
      await context.step('first', say(0));
      await between(context);
      await context.step('second', say(HALF));
    },
    { concurrency: IDS.length },
  );
  return hub;
}

const untilAborted = ({ signal }: TaskContext) => once(signal, 'abort');

/** Reads concurrent turns. `all` has the new chunks and the outcome of each; `halfway` has the cursors after the first step. */
function read(streams: readonly TaskStream[]) {
  const cursors = streams.map(() => Promise.withResolvers<number>());
  const turns = streams.map(async (stream, index) => {
    const seen: string[] = [];
    for await (const event of stream) {
      if (event.kind === 'output' && !event.repeated) seen.push(event.content.text());
      if (event.kind === 'step') cursors[index]!.resolve(event.number);
      if (event.kind === 'end') seen.push(event.result.outcome);
    }
    return seen;
  });
  const all = Promise.all(turns);
  // Some tests end before their turns.
  all.catch(() => {});
  return { all, halfway: Promise.all(cursors.map(({ promise }) => promise)) };
}

const startTurns = (hub: Hub, prefix = '') =>
  read(IDS.map((id) => hub.stream({ to: MAILBOX, id, payload: prefix + id })));

test('turns continue from a backup, and so do readers with the cursors of the former broker', async () => {
  const [former, restored] = [await start(), await start({ shards: 3 })];
  const at = (broker: TestBroker) => ['--broker', addressOf(broker), '--token', ROOT];
  const cursors = await startTurns(await chatHub(former, untilAborted)).halfway;
  const { bytes } = await backUpToPipe(at(former));
  expect(await restoreFromPipe(bytes, at(restored))).toMatchObject({ code: 0 });

  const hub = await chatHub(restored, () => {});
  const whole = read(IDS.map((id) => hub.events({ mailbox: MAILBOX, id })));
  const resumed = read(IDS.map((id, n) => hub.events({ mailbox: MAILBOX, id }, { after: cursors[n]! })));
  expect(await whole.all).toEqual(undisturbed());
  expect(await resumed.all).toEqual(undisturbed().map((turn) => turn.slice(HALF)));
});

test('readers follow turns that a placement rule moves to another pool, and those that end in the former one', async () => {
  const nats = await NatsServer.start();
  const cluster = new TestCluster(nats, { shards: 1, auth: auth() });
  cleanups.push(() => cluster.remove().then(() => nats.remove()));
  const [near, far] = [await cluster.add(), await cluster.add({ pool: 'eu', poolShards: '1' })];
  await until(() => cluster.served.join() === '1,1' && near.broker.log.shards === 2);
  const [ruleApplies, hasMoved] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  let runs = 0;
  const hub = await chatHub(near, async () => {
    const run = ++runs;
    await ruleApplies.promise;
    // A running task moves only when it is requeued.
    if (run <= 2) throw new Error('try again');
    await hasMoved.promise;
  });
  const turns = startTurns(hub);
  await turns.halfway;

  const rules = [{ taskTypes: 'chat', pool: 'eu' }];
  await near.call(
    Admin.method.setPlacement,
    writeRules({ version: 0, defaultPool: 'default', rules }),
    as(ROOT),
  );
  await until(() => cluster.brokers.every(({ broker }) => broker.shardMap.layout.rules.version === 1));
  ruleApplies.resolve();
  await until(() => far.broker.owners[0]!.state.tasks.count === 2);
  hasMoved.resolve();
  expect(await turns.all).toEqual(undisturbed());
});

test('turns finish while the log is too full for new tasks', async () => {
  const broker = await pool.start({
    data: { log: 'file', sync: 'none', maxBytes: '4MiB' },
    auth: { adminTokens: ROOT },
  });
  const isFull = Promise.withResolvers<void>();
  const turns = startTurns(await chatHub(broker, () => isFull.promise));
  await turns.halfway;
  for (const bytes of [100_000, 5000, 200]) {
    const tasks = [{ to: 'idle', payload: Buffer.alloc(bytes) }];
    let refusal;
    while (!refusal) [refusal] = (await broker.call(Broker.method.publish, { tasks }, as(ROOT))).ack!.refused;
    expect(refusal.limit).toBe('data.maxBytes');
  }
  isFull.resolve();
  expect(await turns.all).toEqual(undisturbed());
});

test('two tenants that stream with the same mailbox and ids each get their own tokens', async () => {
  const broker = await start({ shards: 1 });
  const bothStream = Promise.withResolvers<void>();
  const acme = startTurns(await chatHub(broker, () => bothStream.promise, ACME), 'acme-');
  const globex = startTurns(await chatHub(broker, () => bothStream.promise, GLOBEX), 'globex-');
  await Promise.all([acme.halfway, globex.halfway]);
  bothStream.resolve();
  expect([await acme.all, await globex.all]).toEqual([undisturbed('acme-'), undisturbed('globex-')]);
});

test('a revoked token ends its shared calls, and does not learn whether a task exists', async () => {
  const broker = await start();
  const hub = await connect({ address: addressOf(broker), token: ACME, logger: false });
  cleanups.push(() => hub.close({ graceMs: 0 }));
  // More than a reader's credit, so that this reader keeps its call open, and never checks the token again.
  await hub.work(MAILBOX, (_, context) =>
    context.emit('x'.repeat(100_000)).then(() => untilAborted(context)),
  );
  await hub.publish({ to: MAILBOX, id: 'a' });
  const startOf = (taskId: string) => ({ case: 'start', value: { mailbox: MAILBOX, taskId } }) as const;
  const calls = ['a', 'unknown'].map((id) => ({
    id,
    call: broker.duplex(Broker.method.readEventStreams, as(ACME)),
  }));
  for (const { call } of calls) {
    call.send({ reader: 1, change: startOf('a') });
    await call.next(({ pages }) => pages.some(({ page }) => page.length > 100_000));
  }

  replacedFile(dir, 'tokens', GLOBEX);
  const locate = () => broker.call(Broker.method.locate, { mailbox: MAILBOX }, as(ACME));
  await until(() =>
    locate().then(
      () => false,
      () => true,
    ),
  );
  for (const { id, call } of calls) {
    call.send({ reader: 2, change: startOf(id) });
    const response = call.next(({ pages, ends }) => [...pages, ...ends].some(({ reader }) => reader === 2));
    await expect(response).rejects.toMatchObject({ code: status.UNAUTHENTICATED });
  }
});

test('a program exits after it has left its last stream and closed its hub at a silent broker', async () => {
  const broker = await start();
  await startTurns(await chatHub(broker, untilAborted)).halfway;
  const proxy = await startProxy(broker.embedded.grpcPort);
  const program = spawn(process.execPath, [PROGRAM, proxy.address, ROOT]);
  cleanups.push(
    () => proxy.close(),
    () => program.kill(),
  );
  await once(program.stdout, 'data');
  proxy.stall(true);
  program.stdin.end();
  expect(await once(program, 'exit')).toEqual([0, null]);
});
