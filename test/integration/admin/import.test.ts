import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import { Caller } from '../../../src/cli/caller.ts';
import type { Handler, Hub } from '../../../src/client/index.ts';
import { connect, PermanentError } from '../../../src/client/index.ts';
import { natsPublicKey, newNatsSeed } from '../../../src/std/nkeys.ts';
import { systemClock } from '../../../src/std/system.ts';
import type { TaskView } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { natsPermissions, natsPermissionsText } from '../../../operator/plan/nats/permissions.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';
import { freePort } from '../../support/network/ports.ts';
import { CliProcess, ServeProcess } from '../../support/brokers/serve.ts';
import { TOKENS } from '../../support/access/namespace-isolation.ts';

const { ACME, NOBODY, ROOT } = TOKENS;
const HOUR = 3_600_000;
const bytes = Uint8Array.from({ length: 256 }, (_, byte) => byte);

let dir: string;
let nats: NatsServer;
const running: ServeProcess[] = [];
const hubs: Hub[] = [];

beforeAll(async () => {
  dir = mkdtempSync(join(tmpdir(), 'agenthub-import-'));
  writeFileSync(join(dir, 'tokens'), TOKENS.lines);
  nats = await NatsServer.start();
});

afterEach(async () => {
  await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
  await Promise.all(running.splice(0).map((broker) => broker.end('SIGKILL')));
});

afterAll(async () => {
  await nats.remove();
  rmSync(dir, { recursive: true, force: true });
});

/** The flags that locate the log of a broker. */
type LogFlags = readonly string[];

function inFolder(name: string, shards: number): LogFlags {
  return ['--data-dir', join(dir, name), '--shards', `${shards}`];
}

function onNats(prefix: string, shards: number): LogFlags {
  return [
    '--data-log',
    'jetstream',
    '--nats-servers',
    nats.url,
    '--nats-stream-prefix',
    prefix,
    '--shards',
    `${shards}`,
  ];
}

async function serve(where: LogFlags, port = 0): Promise<ServeProcess> {
  const auth = ['--auth-tokens-file', join(dir, 'tokens'), '--auth-admin-tokens', ROOT];
  const broker = new ServeProcess(join(dir, 'unused'), [
    ...auth,
    ...where,
    ...['--grpc-port', `${port}`, '--delivery-backoff-max-ms', '1h'],
  ]);
  running.push(broker);
  return broker.ready();
}

async function hubOf(address: string, agent: string, token: string): Promise<Hub> {
  const hub = await connect({ address, agent, token, logger: false });
  hubs.push(hub);
  return hub;
}

function importing(from: LogFlags, to: ServeProcess): CliProcess {
  return new CliProcess(['import', ...from, '--broker', to.grpc, '--token', ROOT, '-o', 'json']);
}

/** Imports the log of a stopped broker. `--shards` is omitted, because the import reads it from the log. */
async function move(from: LogFlags, to: ServeProcess): Promise<unknown> {
  const { code, stdout, stderr } = await importing(from.slice(0, from.indexOf('--shards')), to).ended;
  expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
  return JSON.parse(stdout);
}

/** All tasks of the test namespaces, without their shards, which differ between brokers. */
async function held(broker: ServeProcess): Promise<unknown[]> {
  const found: Partial<TaskView>[] = [];
  for (const token of [ACME, NOBODY]) {
    using caller = new Caller({ address: broker.grpc, token, tls: undefined }, systemClock);
    const { tasks } = await caller.call(Broker.method.listTasks, { pageSize: 1000, includeTask: true });
    found.push(...tasks.map(({ shard: _, ...view }) => view));
  }
  return found.sort((a, b) => `${a.mailbox}/${a.id}`.localeCompare(`${b.mailbox}/${b.id}`));
}

test('tasks, results and dead letters are imported unchanged from a folder to NATS, and back', async () => {
  const old = await serve(inFolder('old', 4));
  for (const token of [ACME, NOBODY]) {
    const planner = await hubOf(old.grpc, 'planner', token);
    const worker = await hubOf(old.grpc, 'worker', token);
    const common = { headers: { tenant: 'é', model: 'x' }, contextId: 'talk', payload: bytes };
    await planner.publishBatch([
      ...Array.from({ length: 50 }, (_, index) => ({
        to: `agent-${index % 7}`,
        id: `plain-${index}`,
        ...common,
      })),
      {
        capability: 'ocr',
        id: 'urgent',
        priority: 'urgent',
        maxAttempts: 9,
        backoffMs: 10,
        maxRunMs: 5000,
        serialKey: 'scan',
        ifBusy: 'reject',
        fairnessKey: 'acme',
        fairnessWeight: 3,
        ...common,
      },
      {
        to: 'idle',
        id: 'later',
        delay: HOUR,
        deadline: Date.now() + 2 * HOUR,
        requester: 'somebody',
        ...common,
      },
      { to: 'idle', id: 'daily', repeat: { cron: '59 23 * * *', timeZone: 'Asia/Tokyo' }, ...common },
      { to: 'flaky', id: 'tried', backoffMs: HOUR },
      { to: 'poor', id: 'given-up' },
      { to: 'clerk', id: 'answered', requester: 'reader', keepResult: true },
    ]);
    await worker.work('flaky', () => Promise.reject(new Error('not now')));
    await worker.work('poor', () => Promise.reject(new PermanentError('never')));
    await worker.work('clerk', () => bytes);
    const ends = async (mailbox: string, id: string, states: readonly string[]): Promise<void> =>
      until(async () => states.includes((await planner.getTask({ mailbox, id }))?.state ?? ''));
    await ends('flaky', 'tried', ['delayed']);
    await ends('poor', 'given-up', ['dead']);
    await ends('clerk', 'answered', ['succeeded']);
  }
  const before = await held(old);
  expect(before.length).toBeGreaterThan(100);
  await old.end('SIGTERM');

  const cluster = await serve([...onNats('new', 8), ...inFolder('old', 8)]);
  // A JetStream broker that finds a file log in its data folder suggests the import.
  await until(() => cluster.stderr.includes('agenthub import'));
  const moved = { tasks: 108, results: 6, deadLetters: 2, left: 0 };
  expect(await move(inFolder('old', 4), cluster)).toEqual(moved);
  expect(await held(cluster)).toEqual(before);
  expect(await move(inFolder('old', 4), cluster)).toEqual({ tasks: 0, results: 0, deadLetters: 0, left: 0 });
  await cluster.end('SIGTERM');

  const again = await serve(inFolder('old', 4));
  expect(await move(onNats('new', 8), again)).toEqual(moved);
  expect(await held(again)).toEqual(before);
  for (const token of [ACME, NOBODY]) {
    const reader = await hubOf(again.grpc, 'reader', token);
    for await (const result of reader.results()) {
      expect(result).toMatchObject({ taskId: 'answered', executor: 'worker', payload: Buffer.from(bytes) });
      break;
    }
    const kept = await reader.request({ to: 'clerk', id: 'answered', keepResult: true });
    expect(kept).toMatchObject({ executor: 'worker', payload: Buffer.from(bytes) });
  }
}, 180_000);

test('suspended tasks are imported with their events and state, even if those exceed the size of one call', async () => {
  const old = await serve(inFolder('asking', 1));
  const planner = await hubOf(old.grpc, 'planner', ACME);
  const draft = 'x'.repeat(200_000);
  const handler: Handler = async (_task, context) => {
    if (context.inputs.length > 0) return [context.state?.text(), context.inputs[0]!.text()];
    for (let part = 0; part < 10; part++) await context.emit(draft);
    return context.suspend('Send it?', 'drafted');
  };
  await planner.work('writer', handler);
  const ids = ['1', '2', '3', '4', '5'];
  for (const id of ids) {
    await planner.publish({ to: 'writer', id });
    await until(async () => (await planner.getTask({ mailbox: 'writer', id }))?.state === 'suspended');
  }
  const before = await held(old);
  await old.end('SIGTERM');

  const next = await serve(inFolder('answering', 2));
  expect(await move(inFolder('asking', 1), next)).toMatchObject({ tasks: ids.length, left: 0 });
  expect(await held(next)).toEqual(before);
  const resumed = await hubOf(next.grpc, 'planner', ACME);
  await resumed.work('writer', handler);
  await resumed.answer({ mailbox: 'writer', id: '5' }, 'yes', { question: 12 });
  const stream = resumed.events({ mailbox: 'writer', id: '5' });
  const events = await Array.fromAsync(stream);
  expect(events.slice(-3).map(({ number, kind }) => `${number} ${kind}`)).toEqual([
    '12 question',
    '13 input',
    '14 end',
  ]);
  expect(stream.text === draft.repeat(10)).toBe(true);
  const end = events.at(-1);
  expect(end?.kind === 'end' && end.result.json()).toEqual(['drafted', 'yes']);
}, 180_000);

test('an imported tree keeps its budget, and its root cancels its descendants in fewer shards', async () => {
  const old = await serve(inFolder('tree', 8));
  const planner = await hubOf(old.grpc, 'planner', ACME);
  const root = { mailbox: 'root', id: 'r' };
  await planner.publish({ to: root.mailbox, id: root.id, budget: 100 });
  const children = ['a', 'b', 'c', 'd'].map((mailbox) => ({ mailbox, id: 'child' }));
  for (const { mailbox, id } of children) await planner.publish({ to: mailbox, id, parent: root, cost: 20 });
  await old.end('SIGTERM');

  const next = await serve(inFolder('tree-again', 2));
  expect(await move(inFolder('tree', 8), next)).toMatchObject({ tasks: 5, left: 0 });
  const resumed = await hubOf(next.grpc, 'planner', ACME);
  await expect(resumed.publish({ to: 'e', parent: children[0], cost: 21 })).rejects.toMatchObject({
    limit: 'task.budget',
  });
  await resumed.cancel(root);
  for (const child of children)
    await until(async () => (await resumed.getTask(child))?.state === 'cancelled');
}, 180_000);

test('a cluster with NATS memory storage can be imported, and a wrong stream prefix is refused', async () => {
  const cluster = await serve([...onNats('small', 3), '--nats-storage', 'memory']);
  const planner = await hubOf(cluster.grpc, 'planner', ACME);
  await planner.publish({ to: 'idle', payload: 'x' });
  await cluster.end('SIGTERM');
  const next = await serve(inFolder('next', 2));
  const wrong = await importing(onNats('smal', 3), next).ended;
  expect(wrong.code).toBe(4);
  expect(wrong.stderr).toContain('specify the prefix');
  expect(await move(onNats('small', 3), next)).toMatchObject({ tasks: 1, left: 0 });
}, 180_000);

test('an import from one NATS server to three needs only the NATS permissions of a broker', async () => {
  const seed = newNatsSeed();
  const nkeyFile = join(dir, 'nkey');
  writeFileSync(nkeyFile, seed);
  const permissions = natsPermissionsText(natsPermissions('agenthub'));
  const one = await NatsServer.start({
    more: `authorization { users: [{ nkey: ${natsPublicKey(seed)}, permissions: ${permissions} }] }`,
  });
  const three = await NatsServer.cluster(3);
  try {
    const single = ['--nats-servers', one.url, '--nats-nkey-file', nkeyFile];
    const old = await serve(['--data-log', 'jetstream', ...single, '--shards', '2']);
    const planner = await hubOf(old.grpc, 'planner', NOBODY);
    await planner.publishBatch(Array.from({ length: 500 }, (_, index) => ({ to: 'idle', id: `${index}` })));
    const before = await held(old);
    await old.end('SIGTERM');
    const servers = three.map(({ url }) => url).join(',');
    const copied = ['--nats-servers', servers, '--nats-replicas', '3', '--shards', '2'];
    const next = await serve(['--data-log', 'jetstream', ...copied]);
    const moved = { tasks: 500, results: 0, deadLetters: 0, left: 0 };
    expect(await move(['--data-log', 'jetstream', ...single, '--shards'], next)).toEqual(moved);
    expect(await held(next)).toEqual(before);
  } finally {
    await Promise.all([one, ...three].map((server) => server.remove()));
  }
}, 180_000);

test('an import that is killed and resumed under load delivers each task once, and the requester gets its result', async () => {
  const port = await freePort();
  const old = await serve(inFolder('busy', 4), port);
  const planner = await hubOf(old.grpc, 'planner', NOBODY);
  const answer = planner.request({ capability: 'add', payload: [1, 2], id: 'asked' });
  const ids = Array.from({ length: 30_000 }, (_, index) => `task-${index}`);
  for (let first = 0; first < ids.length; first += 10_000)
    await planner.publishBatch(ids.slice(first, first + 10_000).map((id) => ({ to: `agent-${first}`, id })));
  await old.end('SIGKILL');

  const cluster = await serve(onNats('busy', 8), port);
  const worker = await hubOf(cluster.grpc, 'worker', NOBODY);
  const done: string[] = [];
  await worker.work({ capability: 'add' }, (task) =>
    (task.json<number[]>() ?? []).reduce((sum, one) => sum + one, 0),
  );
  for (const first of [0, 10_000, 20_000])
    await worker.work(`agent-${first}`, ({ id }) => void done.push(id), { concurrency: 100 });
  for (const part of [1, 8000, 16_000]) {
    const interrupted = importing(inFolder('busy', 4), cluster);
    await until(() => done.length >= part);
    await interrupted.end('SIGKILL');
  }
  expect(await move(inFolder('busy', 4), cluster)).toMatchObject({ left: 0 });
  expect((await answer).json()).toBe(3);
  await until(() => done.length >= ids.length);
  expect(done.length).toBe(ids.length);
  expect(new Set(done).size).toBe(ids.length);
}, 180_000);
