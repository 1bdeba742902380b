import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { TaskInput } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker, TaskState } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';

const POLICY = `
rules:
  - { who: ['token:clerk*'], read: [orders, archive], manage: [orders] }
  - { who: ['token:clerk*'], be: ['#caller'], manage: ['type:*-refund'] }
  - { who: ['token:reader'], read: [orders] }
`;
const QUESTIONS = '/v1/unfinished-tasks?state=suspended';

const { start } = brokers();
const { start: startCluster } = clusters();
const dir = mkdtempSync(join(tmpdir(), 'agenthub-questions-'));
const auth = {
  policyFile: file('policy.yaml', POLICY),
  adminTokensFile: file('admins', `${tokenOf('root')} root`),
  tokensFile: file(
    'tokens',
    `${tokenOf('clerk')} clerk\n${tokenOf('clerk2')} clerk2 namespace=acme\n${tokenOf('reader')} reader`,
  ),
};
let server: NatsServer;

beforeAll(async () => {
  server = await NatsServer.start();
});

afterAll(async () => {
  await server.remove();
  rmSync(dir, { recursive: true });
});

function file(name: string, content: string): string {
  writeFileSync(join(dir, name), content);
  return join(dir, name);
}

function tokenOf(name: string): string {
  return `the-secret-token-of-${name}`;
}

function as(name: string): Record<string, string> {
  return { authorization: `Bearer ${tokenOf(name)}` };
}

function get({ embedded }: TestBroker, name: string, path: string) {
  return new HttpClient(embedded.httpPort, { headers: as(name) }).get(path);
}

async function ask({ embedded }: TestBroker, tasks: TaskInput[], namespace?: string): Promise<void> {
  const address = `127.0.0.1:${embedded.grpcPort}`;
  await using hub = await connect({ address, token: tokenOf('root'), namespace, env: {}, logger: false });
  for (const to of new Set(tasks.map((task) => task.to!)))
    await hub.work(to, (_task, { suspend }) => suspend('Pay?'));
  await hub.publishBatch(tasks.map((task) => ({ payload: 'secret', requester: 'shop', ...task })));
  await until(
    async () => (await Array.fromAsync(hub.listTasks({ states: ['suspended'] }))).length === tasks.length,
  );
}

/** The ids in each page, sorted. */
async function pages(read: (token: string) => Promise<{ tasks: { id: string }[]; nextPageToken?: string }>) {
  const found: string[] = [];
  let token = '';
  do {
    const page = await read(token);
    found.push(page.tasks.map(({ id }) => id).join());
    token = page.nextPageToken ?? '';
  } while (token !== '');
  return found.toSorted();
}

test("each broker pages through a clerk's questions as if there were no other mailboxes and tenants", async () => {
  const cluster = await startCluster(server, 2, { shards: 4, auth });
  await until(() => cluster.served.join() === '2,2');
  const first = cluster.brokers[0]!;
  const rules = [{ pool: 'default', match: { case: 'taskTypes', value: 'eu-refund' }, spread: 4 } as const];
  await first.call(Admin.method.setPlacement, { rules }, as('root'));
  await until(() =>
    cluster.brokers.every(({ broker }) => broker.shardMap.partitions('type:eu-refund').length === 4),
  );
  for (const [clerk, namespace] of [
    ['clerk', 'default'],
    ['clerk2', 'acme'],
  ] as const) {
    const visible = [
      { to: 'orders' },
      { to: 'type:eu-refund' },
      { to: 'type:eu-refund' },
      { to: 'salaries', requester: `token:${clerk}` },
    ].map((task, index) => ({ ...task, id: `${clerk}-${index}` }));
    await ask(first, [{ to: 'salaries' }, ...visible, { to: 'archive' }, { to: 'type:hr' }], namespace);
  }
  const request = { states: [TaskState.SUSPENDED], pageSize: 1 };
  for (const broker of cluster.brokers)
    for (const clerk of ['clerk', 'clerk2']) {
      const expected = [0, 1, 2, 3].map((index) => `${clerk}-${index}`);
      const search = async (token: string) =>
        (await get(broker, clerk, `${QUESTIONS}&pageSize=1&pageToken=${token}`)).json;
      const list = (pageToken: string) =>
        broker.call(Broker.method.listTasks, { ...request, pageToken }, as(clerk));
      expect([await pages(search), await pages(list)]).toEqual([expected, expected]);
    }
});

test('manage without read shows the question, but neither the payload nor the headers', async () => {
  const broker = await start({ auth });
  await ask(broker, [{ to: 'type:eu-refund', id: 'r1', headers: { user: 'secret' } }, { to: 'salaries' }]);
  for (const filter of ['', '&mailbox=type:eu-refund']) {
    const { json, text } = await get(broker, 'clerk', `${QUESTIONS}&actions=true${filter}`);
    expect(json.tasks).toMatchObject([{ question: { text: 'Pay?' }, actions: ['cancel', 'answer'] }]);
    expect(text).not.toContain('secret');
  }
  const request = { states: [TaskState.SUSPENDED], includeTask: true };
  const { tasks } = await broker.call(Broker.method.listTasks, request, as('clerk'));
  expect(tasks.map(({ id, task }) => [id, task])).toEqual([['r1', undefined]]);
  const { stdout } = await new TestTerminal({ AGENTHUB_CLIENT_TOKEN: tokenOf('clerk') }).run(
    ...`task list --state suspended --broker 127.0.0.1:${broker.embedded.grpcPort}`.split(' '),
  );
  expect(stdout).toMatch(/^ID.*\nr1 .*Pay\?.*\n$/);

  for (const filter of ['text=secret', 'header=user=secret', 'state=queued', 'mailbox=salaries'])
    expect((await get(broker, 'clerk', `${QUESTIONS}&${filter}`)).json.tasks).toEqual([]);
  expect((await get(broker, 'clerk', `${QUESTIONS}&requester=shop`)).status).toBe(403);
  expect((await get(broker, 'reader', QUESTIONS)).status).toBe(403);
});
