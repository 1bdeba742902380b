/** The only result of a task from HTTP, A2A or MCP stays until its client has read it, whatever fills the history. */
import { randomBytes } from 'node:crypto';
import { afterAll, afterEach, expect, jest, test } from '@jest/globals';
import { RecordReader } from '../../../src/broker/tasks/records.ts';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { qualified } from '../../../src/core/namespace.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { eventsIn, HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';

const REPORT = randomBytes(15_000).toString('hex');
const TASKS = '/v1/mailboxes/type:report/tasks';
const KEY = { 'idempotency-key': 'a' };

const single = brokers();
const clustered = clusters();
const hubs: Hub[] = [];
let server: NatsServer | undefined;

afterEach(async () => {
  await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
  jest.restoreAllMocks();
});
afterAll(() => server?.remove());

const addressOf = ({ embedded }: TestBroker): string => `127.0.0.1:${embedded.grpcPort}`;

const httpOf = ({ embedded }: TestBroker): HttpClient =>
  new HttpClient(embedded.httpPort, { headers: { 'agenthub-namespace': 'acme' } });

async function serve(broker: TestBroker, to = 'type:report', result = REPORT): Promise<void> {
  const hub = await connect({ address: addressOf(broker), namespace: 'acme', env: {}, logger: false });
  hubs.push(hub);
  await hub.work(to, () => result, { concurrency: 4 });
}

function kept(...all: TestBroker[]): number {
  return all
    .flatMap(({ broker }) => broker.owners)
    .flatMap(({ state }) => [...state.deadLetters.keys()].filter((slot) => state.isKept(slot))).length;
}

const isArchived = ({ broker }: TestBroker): boolean =>
  broker.owners.every(({ state }) => state.records.bytes === 0);

/** Publishes other tasks until the history has evicted the record of the task `a`. */
async function evict(broker: TestBroker): Promise<void> {
  const isStored = (): Promise<boolean> =>
    new Promise((resolve) =>
      broker.broker.records.getStored({ mailbox: qualified('acme', 'type:report'), id: 'a' }, (_, record) =>
        resolve(record?.isResultComplete === true),
      ),
    );
  await serve(broker, 'type:ocr', '');
  await until(isStored);
  await until(async () => {
    await httpOf(broker).post('/v1/mailboxes/type:ocr/tasks?wait=20s', randomBytes(2 ** 20));
    return !(await isStored());
  });
}

test.each([REPORT.length, 4 * 2 ** 20 - 100])(
  'a result of %d bytes outlasts its record and a restart, and stays while nothing else could repeat it',
  async (bytes) => {
    const broker = await single.start({
      data: { log: 'file', sync: 'none' },
      history: { maxBytes: '16MiB' },
    });
    const report = randomBytes(bytes / 2).toString('hex');
    await serve(broker, 'type:report', report);
    await httpOf(broker).post(`${TASKS}?header=user=ann&serialKey=ann`, '', KEY);
    await evict(broker);
    await Promise.all(hubs.splice(0).map((hub) => hub.close()));
    await broker.restart();

    const http = httpOf(broker);
    const texts = [
      (await http.get(`${TASKS}/a/result`)).text,
      (await http.get(`${TASKS}/a`)).json.result.text,
      (await http.post(`${TASKS}?wait=5s&header=user=ann&serialKey=ann`, '', KEY)).json.result?.text,
    ];
    expect(texts.map((text) => text === report)).toEqual([true, true, true]);
    expect((await new HttpClient(broker.embedded.httpPort).get(`${TASKS}/a/result`)).status).toBe(404);
    expect(kept(broker)).toBe(1);
  },
  120_000,
);

test.each([
  ['a wait', (http: HttpClient) => http.post(`${TASKS}?wait=5s`, '', KEY)],
  ['a lookup', (http: HttpClient) => http.get(`${TASKS}/a`)],
  ['a download', (http: HttpClient) => http.get(`${TASKS}/a/result`)],
  ['a stream', (http: HttpClient) => http.get(`${TASKS}/a/events`)],
])('%s releases the result, unlike a look at it', async (_, read) => {
  const broker = await single.start();
  const http = httpOf(broker);
  await serve(broker);
  await http.post(TASKS, '', KEY);
  await until(() => kept(broker) === 1);
  using release = jest.spyOn(broker.broker.releaser, 'release');
  for (const path of ['?peek=true', '/events?peek=true'])
    expect((await http.get(`${TASKS}/a${path}`)).text).toContain(REPORT);
  await http.get(`${TASKS}/a/result`, { method: 'HEAD' });
  await http.get(`${TASKS}/a/result`, { headers: { range: 'bytes=0-9' } });
  expect(release).not.toHaveBeenCalled();

  expect((await read(http)).text).toContain(REPORT);
  await until(() => kept(broker) === 0);
  expect((await read(http)).text).toContain(REPORT);
});

const rpc = async (http: HttpClient, path: string, method: string, params: object): Promise<string> => {
  const headers = { 'content-type': 'application/json', 'a2a-version': '1.0' };
  return (await http.post(path, JSON.stringify({ jsonrpc: '2.0', id: 1, method, params }), headers)).text;
};

test('A2A keeps a result until a call has returned it', async () => {
  const broker = await single.start();
  const call = (method: string, params: object) => rpc(httpOf(broker), '/a2a/type%3Areport/', method, params);
  await serve(broker);
  const message = { messageId: 'm', role: 'ROLE_USER', parts: [{ text: 'report' }] };
  const { id } = JSON.parse(
    await call('SendMessage', { message, configuration: { returnImmediately: true } }),
  ).result.task;
  await until(() => kept(broker) === 1);
  expect(await call('GetTask', { id })).toContain(REPORT);
  await until(() => kept(broker) === 0);
});

test('MCP keeps a result until the model has got it', async () => {
  const broker = await single.start();
  const call = (name: string, args: object) =>
    rpc(httpOf(broker), '/mcp?wait=1ms', 'tools/call', { name, arguments: args });
  await serve(broker, 'type:other');
  await call('ask_agent', { agent: 'type:report', task: 'report' });
  const [task] = await Array.fromAsync(hubs[0]!.listTasks({ mailbox: 'type:report' }));
  await serve(broker, 'type:report', 'the report');
  await until(() => kept(broker) === 1);
  expect(await call('get_result', { task_id: task!.id })).toContain('the report');
  await until(() => kept(broker) === 0);
});

test('the history has the whole of a large result that was read', async () => {
  const broker = await single.start();
  const report = 'x'.repeat(3.5 * 2 ** 20);
  await serve(broker, 'type:report', report);
  await httpOf(broker).post(`${TASKS}?header=user=ann&serialKey=ann`, '', KEY);
  await until(() => kept(broker) === 1 && isArchived(broker));
  for (let read = 0; read < 2; read++) {
    expect((await httpOf(broker).get(`${TASKS}/a/result`)).text === report).toBe(true);
    await until(() => kept(broker) === 0);
  }
});

test('no response passes evicted output off as an empty answer', async () => {
  const broker = await single.start({ history: { maxBytes: '16MiB' } });
  const http = httpOf(broker);
  await serve(broker, 'type:other');
  await hubs[0]!.work('type:report', async (_task, { emit }) => void (await emit(REPORT)));
  expect((await http.post(`${TASKS}?wait=5s`, '', KEY)).json.result).toMatchObject({ text: REPORT });
  const whole = (await http.get(`${TASKS}/a`)).json;
  expect([whole.result?.text === REPORT, whole.incomplete]).toEqual([true, undefined]);
  await evict(broker);

  const download = await http.get(`${TASKS}/a/result`);
  expect([download.status, download.text]).toEqual([
    404,
    expect.stringContaining('no longer stores its output'),
  ]);
  for (const { json } of [await http.get(`${TASKS}/a`), await http.post(`${TASKS}?wait=5s`, '', KEY)])
    expect([json.state, json.incomplete, json.result]).toEqual(['succeeded', true, undefined]);
  const { status } = JSON.parse(await rpc(http, '/a2a/type%3Areport/', 'GetTask', { id: 'a' })).result;
  expect(status.message.parts).toMatchObject([{ text: expect.stringContaining('no longer stores') }]);
  const args = { name: 'get_result', arguments: { task_id: 'a', agent: 'type:report' } };
  expect(await rpc(http, '/mcp', 'tools/call', args)).toContain('that is not stored');
}, 120_000);

test('a download says that a task has not ended', async () => {
  const http = httpOf(await single.start());
  await http.post(TASKS, '', KEY);
  const { status, text } = await http.get(`${TASKS}/a/result`);
  expect([status, text]).toEqual([
    404,
    expect.stringContaining('the task a is queued, and has no result yet'),
  ]);
});

test('a task whose kept result was erased is not shown as cancelled', async () => {
  const broker = await single.start();
  const http = httpOf(broker);
  await serve(broker);
  await hubs[0]!.request({ to: 'type:report', id: 'a', requester: 'app', keepResult: true });
  const cli = (command: string) =>
    new TestTerminal().run('--broker', addressOf(broker), '--namespace', 'acme', ...command.split(' '));
  expect(await cli('task erase a --mailbox type:report --yes --until done')).toMatchObject({ code: 0 });

  const erased = { state: 'finished', error: 'the task was erased' };
  expect((await http.get(`${TASKS}/a`)).json).toMatchObject(erased);
  expect(eventsIn((await http.get(`${TASKS}/a/events`)).text)).toMatchObject([{ data: erased }]);
  const { status, text } = await http.get(`${TASKS}/a/result`);
  expect([status, text]).toEqual([404, expect.stringContaining('the result of the task a was erased')]);
  expect((await cli('task get a --mailbox type:report')).stdout).not.toContain('cancelled');
}, 60_000);

test('a purge deletes the unread results of a mailbox', async () => {
  const broker = await single.start();
  await serve(broker);
  await httpOf(broker).publish('type:report');
  await until(() => kept(broker) === 1);
  const flags = ['--broker', addressOf(broker), '--namespace', 'acme'];
  await new TestTerminal().run(...flags, 'task', 'purge', 'dead:reply:type:report', '--all');
  expect(kept(broker)).toBe(0);
});

test('an empty result is not kept, nor one that its publisher does not want', async () => {
  const broker = await single.start();
  const http = httpOf(broker);
  await serve(broker);
  await serve(broker, 'type:ocr', '');
  const paths = [await http.publish('type:report', '', 'keepResult=false'), await http.publish('type:ocr')];
  for (const path of paths)
    await until(async () => (await http.get(`${path}?peek=true`)).json.state === 'succeeded');
  expect(kept(broker)).toBe(0);
});

test('no end of a task has the part of its result that the search index keeps', async () => {
  const broker = await single.start();
  const http = httpOf(broker);
  await serve(broker);
  await http.post(`${TASKS}?keepResult=false&wait=5s`, '', KEY);
  await until(() => isArchived(broker));
  jest.spyOn(RecordReader.prototype, 'getStored').mockImplementation((_, done) => done(undefined, undefined));
  await until(async () => (await http.get(`${TASKS}/a`)).json.result?.truncated === true);

  const { json } = await http.post(`${TASKS}?wait=5s`, '', KEY);
  const [end] = eventsIn((await http.get(`${TASKS}/a/events`)).text);
  for (const document of [json, end!.data])
    expect([document.state, document.incomplete, document.result]).toEqual(['succeeded', true, undefined]);
  const { status, text } = await http.get(`${TASKS}/a/result`);
  expect([status, text]).toEqual([404, expect.stringContaining('stores only 16384 of the 30000 bytes')]);
});

test('an erasure deletes an unread result', async () => {
  const broker = await single.start();
  const http = httpOf(broker);
  await serve(broker);
  await http.post(TASKS, '', KEY);
  await until(() => kept(broker) === 1);
  const flags = ['--broker', addressOf(broker), '--namespace', 'acme'];
  const erased = await new TestTerminal().run(
    ...flags,
    ...'task erase a --mailbox type:report --yes --until done'.split(' '),
  );
  expect(erased).toMatchObject({ code: 0 });
  expect([kept(broker), (await http.get(`${TASKS}/a/result`)).status]).toEqual([0, 404]);
}, 60_000);

test('a read at any gateway releases the result', async () => {
  server = await NatsServer.start();
  const cluster = await clustered.start(server, 2, { shards: 4 });
  await until(() => cluster.served.join() === '2,2');
  await serve(cluster.brokers[0]!);
  for (const gateway of cluster.brokers) {
    const http = httpOf(gateway);
    const path = await http.publish('type:report');
    await until(() => kept(...cluster.brokers) === 1);
    await until(
      async () => (await http.get(`${path}/result`)).text === REPORT && kept(...cluster.brokers) === 0,
    );
  }
}, 120_000);
