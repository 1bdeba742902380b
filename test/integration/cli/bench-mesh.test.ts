import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { CliProcess } from '../../support/brokers/serve.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { until } from '../../support/inbox.ts';

const dir = mkdtempSync(join(tmpdir(), 'agenthub-mesh-'));
afterAll(() => rmSync(dir, { recursive: true }));

const { start } = brokers();

const MESH = ['bench', '--scenario', 'mesh', '--warmup', '0'];
const ENDLESS = ['--duration', '1h', '--handler-time', '1h'];
const NO_FAULTS = { lost: 0, refused: 0, undecided: 0, redelivered: 0, doubled: 0, wrong: 0, disordered: 0 };

function addressOf({ embedded }: TestBroker): string {
  return `127.0.0.1:${embedded.grpcPort}`;
}

function mesh(broker: TestBroker, flags: readonly string[], terminal = new TestTerminal()) {
  return terminal.run(...MESH, '-o', 'json', '--broker', addressOf(broker), ...flags);
}

async function metric({ embedded }: TestBroker, name: string): Promise<number> {
  const text = await (await fetch(`http://127.0.0.1:${embedded.httpPort}/metrics`)).text();
  return Number(new RegExp(`^${name}(?:\\{.*\\})? (\\S+)$`, 'm').exec(text)?.[1]);
}

/** The tasks that agents hold, as soon as there are so many. */
async function running(broker: TestBroker, tasks: number) {
  await using hub = await connect({ address: addressOf(broker), env: {} });
  const list = () => Array.fromAsync(hub.listTasks({ states: ['running'] }));
  await until(async () => (await list()).length === tasks);
  return await list();
}

test('each agent of a mesh has its own connection, and an interruption ends the handlers and leaves nothing', async () => {
  const broker = await start();
  const terminal = new TestTerminal();
  const measured = mesh(broker, ['--agents', '30', ...ENDLESS], terminal);
  const tasks = await running(broker, 30);
  expect(new Set(tasks.map(({ requester }) => requester)).size).toBe(30);
  for (const { requester, mailbox } of tasks) {
    expect(`${requester} ${mailbox}`).toMatch(/^(bench-\w+-agent-)\d+ \1\d+$/);
    expect(mailbox).not.toBe(requester);
  }
  // One more connection has described the cluster.
  await until(async () => (await metric(broker, 'agenthub_open_connections')) === 31);

  terminal.interrupt();
  const { code, stdout } = await measured;
  expect(code).toBe(0);
  expect(JSON.parse(stdout)).toMatchObject({
    ledger: { accepted: 30, ended: 30, ...NO_FAULTS },
    latencyMs: { completed: { count: 0 } },
  });
  await until(async () => {
    const listed = await new TestTerminal().run('mailboxes', '--broker', addressOf(broker));
    expect(listed.code).toBe(0);
    return !listed.stdout.includes('bench-');
  });
});

test('a mesh at a rate awaits the handler time, with the grants that the help names', async () => {
  const [tokensFile, policyFile] = [join(dir, 'tokens'), join(dir, 'policy.yaml')];
  const token = 'the-token-of-the-benchmark';
  writeFileSync(tokensFile, `${token} tester\n`);
  const rule = { who: ['token:tester'], be: ['bench-*'], publish: ['bench-*'], admin: ['describeCluster'] };
  writeFileSync(policyFile, JSON.stringify({ rules: [rule] }));
  const broker = await start({ auth: { tokensFile, policyFile } });
  const load = ['--agents', '5', '--rate', '100', '--duration', '300ms', '--handler-time', '200ms'];
  const { code, stdout, stderr } = await mesh(broker, [...load, '--payload', '100,2KiB', '--token', token]);
  expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
  const { ledger, latencyMs, benchUtilization } = JSON.parse(stdout);
  expect(ledger).toEqual({ accepted: 31, ended: 31, ...NO_FAULTS });
  expect(latencyMs.completed.p50).toBeGreaterThanOrEqual(200);
  expect(benchUtilization).toBeGreaterThan(0);
});

test('a result that is not the answer of an agent fails the benchmark', async () => {
  const broker = await start();
  const terminal = new TestTerminal();
  const measured = mesh(broker, ['--agents', '2', '--unfinished', '1', ...ENDLESS], terminal);
  const { id, mailbox } = (await running(broker, 1))[0]!;
  await using hub = await connect({ address: addressOf(broker), env: {} });
  await hub.cancel({ id, mailbox });
  terminal.interrupt();
  const { code, stdout, stderr } = await measured;
  expect({ code, stderr }).toEqual({ code: 3, stderr: expect.stringContaining('1 results wrong') });
  expect(JSON.parse(stdout)).toMatchObject({ ledger: { lost: 1, wrong: 1 } });
});

test('a mesh beyond the connections of the broker names the limit, and closes its sessions', async () => {
  const broker = await start({ grpc: { maxConnections: 4 } });
  const { code, stderr } = await mesh(broker, ['--agents', '8']);
  expect(code).toBe(7);
  expect(stderr).toMatch(/only \d of 8 connections were opened.*grpc\.maxConnections/);
  await until(async () => (await metric(broker, 'agenthub_sessions')) === 0);
});

test('a mesh beyond the open-file limit is refused before it connects', async () => {
  const main = join(import.meta.dirname, '../../../src/cli/main.ts');
  const limited = ['sh', '-c', 'ulimit -n 1024 && exec "$@"', 'sh', process.execPath, main];
  const { code, stderr } = await new CliProcess([...MESH, '--broker', addressOf(await start())], {}, limited)
    .ended;
  expect(code).toBe(2);
  expect(stderr).toContain('1,000 connections need 1,064 open files, but this process may have 1,024');
});

test.each([
  [['--agents', '10001'], '--agents must be at most 10000'],
  [['--handler-time', '1s', '--no-results'], "cannot be used with option '--no-results'"],
])('a mesh with %j is refused', async (flags, message) => {
  const { code, stderr } = await mesh(await start(), flags);
  expect({ code, stderr }).toEqual({ code: 2, stderr: expect.stringContaining(message) });
});
