/** Who may end, read and search a task with events, and what they get while the record store misbehaves. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { finished } from 'node:stream/promises';
import { status } from '@grpc/grpc-js';
import { afterAll, afterEach, beforeAll, describe, expect, jest, test } from '@jest/globals';
import type { RecordStore } from '../../../src/history/history.ts';
import { promised, succeeded } from '../../../src/std/done.ts';
import { HubError } from '../../../src/std/errors.ts';
import { Broker, TaskState } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { EventBus, TaskStatus } from '../../../src/wire/gen/eventbus/eventbus_pb.ts';
import { Agent } from '../../support/clients/agent.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { textContent } from '../../support/clients/event-text.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { Holder, Reader } from '../../support/clients/stream-clients.ts';

const POLICY = `
rules:
  - { who: ['token:reader'], read: [searched, hidden, 'dead:rejected'] }
  - { who: ['token:manager'], manage: [searched, hidden] }
  - { who: ['token:backend'], be: [app], publish: [unread] }
`;
const READERS = 4;
const secretOf = (name: string) => `the-secret-token-of-${name}`;
const as = (name: string) => ({ authorization: `Bearer ${secretOf(name)}` });
const ADMIN = as('admin');

let dir: string;
let broker: TestBroker;

beforeAll(async () => {
  dir = mkdtempSync(join(tmpdir(), 'agenthub-events-'));
  const [tokensFile, policyFile] = [join(dir, 'tokens'), join(dir, 'policy')];
  writeFileSync(
    tokensFile,
    ['reader', 'manager', 'backend'].map((name) => `${secretOf(name)} ${name}`).join('\n'),
  );
  writeFileSync(policyFile, POLICY);
  broker = new TestBroker({
    auth: { tokensFile, policyFile, adminTokens: secretOf('admin') },
    limits: { readers: READERS },
  });
  await broker.start();
});

afterEach(() => void jest.restoreAllMocks());

afterAll(async () => {
  await broker.remove();
  rmSync(dir, { recursive: true, force: true });
});

/** Publishes the task `a` without a requester, and leases it. */
async function lease(mailbox: string): Promise<Holder> {
  const agent = await Agent.connect(broker, {}, secretOf('admin'));
  await agent.attach(1, mailbox);
  await agent.publish([{ id: 'a', to: mailbox }]);
  return Holder.next(agent, mailbox);
}

/** Ends the task `a` with output, and waits until only the record store has its record. */
async function archive(mailbox: string): Promise<void> {
  const holder = await lease(mailbox);
  await holder.emit('first');
  await holder.complete();
  await until(() => broker.broker.servedHere(mailbox).state.records.get(mailbox, 'a') === undefined);
}

function read(mailbox: string, metadata: Record<string, string> = ADMIN): Reader {
  return new Reader(broker.subscribe(Broker.method.readEvents, { mailbox, taskId: 'a' }, { metadata }), 0);
}

function httpAs(name: string): HttpClient {
  return new HttpClient(broker.embedded.httpPort, { headers: as(name) });
}

function getTask(mailbox: string, taskId = 'a') {
  return broker.call(Broker.method.getTask, { mailbox, taskId, includeHistory: true }, ADMIN);
}

describe.each(['COMPLETED', 'FAILED', 'CANCELLED'] as const)('the event bus result %s', (name) => {
  async function report(executorAgentId: string): Promise<boolean> {
    const result = { taskId: 'a', executorAgentId, status: TaskStatus[name] };
    return (await broker.call(EventBus.method.publishTaskResult, { result }, ADMIN)).success;
  }

  test('does not end a task that has output', async () => {
    const holder = await lease(`streaming-${name}`);
    await holder.emit('x');
    expect(await report(holder.mailbox)).toBe(false);
    await holder.complete();
    expect(await read(holder.mailbox).rest()).toEqual(['attempt 1', 'output x', 'end SUCCEEDED done']);
  });

  test('does not end a suspended task', async () => {
    const holder = await lease(`suspended-${name}`);
    await holder.suspend('why?');
    expect(await report(holder.mailbox)).toBe(false);
    expect((await getTask(holder.mailbox)).task?.state).toBe(TaskState.SUSPENDED);
  });
});

test('after a plain task has reused the id of a retained one, a reader gets the end of the plain task', async () => {
  // A shard forgets an id only after 65,536 more tasks, so the earlier record is copied from another mailbox.
  await archive('earlier');
  const archivedAt = Date.now();
  const store = broker.broker.history.records!;
  const record = await promised<Uint8Array | undefined>((done) => store.get('earlier', 'a', done));
  await succeeded((done) => store.put('reused', 'a', record!, done));
  await until(() => Date.now() > archivedAt);
  const { agent, delivery } = await lease('reused');
  agent.complete(delivery.lease, { payload: Buffer.from('second') });
  await agent.settled();
  expect(await read('reused').rest()).toEqual(['end SUCCEEDED second']);
  const request = { mailbox: 'reused', taskId: 'a', after: 1 };
  const resumed = broker.subscribe(Broker.method.readEvents, request, { metadata: ADMIN });
  expect(await new Reader(resumed, 1).rest()).toEqual([]);
});

test('permission to read a mailbox allows a search in it, but not by text', async () => {
  const search = (who: string, text: string) =>
    broker.call(Broker.method.searchTasks, { mailbox: 'searched', text }, as(who));
  await expect(search('reader', '')).resolves.toMatchObject({ records: [] });
  await expect(search('reader', 'secret')).rejects.toMatchObject({ code: status.PERMISSION_DENIED });
  await expect(search('manager', 'secret')).resolves.toMatchObject({ records: [] });
});

test('the page token of a search does not show that the caller may not read some of its tasks', async () => {
  const search = (who: string) =>
    broker.call(Broker.method.searchTasks, { mailbox: 'hidden', pageSize: 1 }, as(who));
  const agent = await Agent.connect(broker, {}, secretOf('admin'));
  await agent.attach(1, 'hidden');
  for (const id of ['a', 'b']) {
    await agent.publish([{ id, to: 'hidden', requester: 'app' }]);
    agent.complete((await agent.delivery()).lease);
  }
  await until(async () => (await search('manager')).nextPageToken !== '');
  expect(await search('reader')).toMatchObject({ records: [], nextPageToken: '' });
});

test('permission to read the dead letters of a mailbox does not open the events of its tasks', async () => {
  const holder = await lease('rejected');
  await holder.emit('secret');
  holder.agent.fail(holder.lease, { error: 'no', retryable: false });
  await holder.agent.settled();
  await expect(read('dead:rejected', as('reader')).rest()).rejects.toMatchObject({
    code: status.PERMISSION_DENIED,
  });
  expect(await read('dead:rejected').rest()).toContain('output secret');
});

test.each([
  ['a wait', 'wait=1ms', {}],
  ['a stream', '', { accept: 'text/event-stream' }],
])(
  'a publish with %s that the caller may not read is refused, and publishes nothing',
  async (id, query, accept) => {
    const path = `/v1/mailboxes/unread/tasks?${query}`;
    const request = { method: 'POST', headers: { 'idempotency-key': id, ...accept } };
    expect(await httpAs('backend').get(path, request)).toMatchObject({
      status: 403,
      json: { field: 'requester' },
    });
    await expect(getTask('unread', id)).rejects.toMatchObject({ code: status.NOT_FOUND });
    const accepted = await httpAs('backend').open(`${path}&requester=app`, request);
    expect(accepted.destroy().statusCode).toBeLessThan(300);
  },
);

test('a namespace gets its share of limits.readers, and gets a closed reader back', async () => {
  const tenant = { ...ADMIN, 'agenthub-namespace': 'acme' };
  for (const metadata of [tenant, ADMIN])
    await broker.call(Broker.method.publish, { tasks: [{ id: 'a', to: 'idle' }] }, metadata);
  const open = async (metadata: Record<string, string>): Promise<Reader> => {
    const reader = read('idle', metadata);
    await reader.opened();
    return reader;
  };
  const [first, ...others] = await Promise.all(Array.from({ length: READERS * 0.75 }, () => open(tenant)));
  await expect(open(tenant)).rejects.toMatchObject({
    code: status.RESOURCE_EXHAUSTED,
    details: expect.stringContaining('the namespace has its share'),
  });
  await (await open(ADMIN)).close();
  await first!.close();
  await until(() =>
    open(tenant).then(
      (reader) => others.push(reader) > 0,
      () => false,
    ),
  );
  await Promise.all(others.map((reader) => reader.close()));
});

describe('a reader of progress', () => {
  const readProgress = (mailbox: string, metadata: Record<string, string> = ADMIN) =>
    broker.subscribe(Broker.method.readEvents, { mailbox, taskId: 'a', progressOnly: true }, { metadata });
  const report = ({ agent, lease }: Holder, message: string) =>
    agent.send({ progress: [{ lease, message }] });

  test('gets each new report instead of events, which a reader of events does not notice', async () => {
    const holder = await lease('reporting');
    const plain = broker.subscribe(
      Broker.method.readEvents,
      { mailbox: 'reporting', taskId: 'a' },
      { metadata: ADMIN },
    );
    const pages = readProgress('reporting');
    expect((await pages.next()).progress).toMatchObject({ updatedAtMs: 0n });
    await plain.next();
    for (const message of ['first', 'second']) {
      report(holder, message);
      let page = await pages.next();
      while (page.progress!.message === '') page = await pages.next();
      expect(page).toMatchObject({ events: [], progress: { message } });
    }
    await holder.emit('x');
    await holder.complete();
    await Promise.all([finished(pages.call), finished(plain.call)]);
    expect(pages.pending.filter(({ events, progress }) => events.length > 0 || progress!.message)).toEqual(
      [],
    );
    expect(plain.pending.filter(({ progress }) => progress)).toEqual([]);
  });

  test('needs permission to read the output of the task', async () => {
    const agent = await Agent.connect(broker, {}, secretOf('admin'));
    await agent.publish([{ id: 'a', to: 'searched', requester: 'app' }]);
    expect((await readProgress('searched', as('reader')).status).code).toBe(status.PERMISSION_DENIED);
    const allowed = readProgress('searched', as('backend'));
    expect((await allowed.next()).progress).toBeDefined();
    allowed.cancel();
  });

  test('gets names without its namespace', async () => {
    const tenant = { ...ADMIN, 'agenthub-namespace': 'acme' };
    await broker.call(Broker.method.publish, { tasks: [{ id: 'a', to: 'named', requester: 'app' }] }, tenant);
    const progress = { taskId: 'a', executorAgentId: 'named', progressMessage: 'half' };
    await broker.call(EventBus.method.publishTaskProgress, { progress }, tenant);
    const pages = readProgress('named', tenant);
    expect((await pages.next()).progress).toMatchObject({ to: 'named', requester: 'app', message: 'half' });
    pages.cancel();
  });

  test('has its own limit, and leaves limits.readers to the readers of events', async () => {
    const holder = await lease('crowded');
    const open: ReturnType<typeof readProgress>[] = [];
    // The readers of earlier tests may not have been released yet.
    await until(async () => {
      const pages = readProgress('crowded');
      if (await Promise.race([pages.next(), pages.status.then(() => false)]).catch(() => false))
        open.push(pages);
      return open.length === READERS;
    });
    expect((await readProgress('crowded').status).code).toBe(status.RESOURCE_EXHAUSTED);
    const reader = read('crowded');
    await reader.opened();
    await holder.complete();
    expect(await reader.rest()).toEqual(['end SUCCEEDED done']);
  });
});

describe('a record store that misbehaves', () => {
  function replaceGet(get: RecordStore['get']): void {
    jest.spyOn(broker.broker.history.records!, 'get').mockImplementation(get);
  }

  test('while the store fails, GetTask answers for a task that its shard knows, and fails for others', async () => {
    const holder = await lease('unavailable');
    holder.agent.fail(holder.lease, { error: 'no', retryable: false });
    await holder.agent.settled();
    const error = new HubError('unavailable', 'the record store does not respond');
    replaceGet((_mailbox, _id, done) => queueMicrotask(() => done(error, undefined)));
    expect((await getTask('unavailable')).task?.state).toBe(TaskState.DEAD);
    await expect(getTask('unavailable', 'other')).rejects.toMatchObject({ code: status.UNAVAILABLE });
  });

  test('a corrupt record is an error for readers and inputs', async () => {
    const mailbox = 'corrupt';
    await archive(mailbox);
    const truncated = Buffer.of(0x0a, 0x7f, 0x01);
    replaceGet((_mailbox, _id, done) => queueMicrotask(() => done(undefined, truncated)));
    const error = { details: expect.stringContaining("record in the history can't be read") };
    const input = { mailbox, taskId: 'a', content: textContent('late') };
    await expect(read(mailbox).rest()).rejects.toMatchObject(error);
    await expect(broker.call(Broker.method.sendInput, input, ADMIN)).rejects.toMatchObject(error);
  });

  test('a slow store gets 32 reads at a time, and every read gets its response', async () => {
    const pending: (() => void)[] = [];
    let mostPending = 0;
    replaceGet((_mailbox, _id, done) => {
      mostPending = Math.max(
        mostPending,
        pending.push(() => done(undefined, undefined)),
      );
    });
    let responses = 0;
    for (let id = 0; id < 100; id++)
      broker.broker.events.read(
        { mailbox: 'slow', id: String(id) },
        { after: 0, wait: false },
        () => responses++,
      );
    await until(() => {
      for (const respond of pending.splice(0)) respond();
      return responses === 100;
    });
    expect(mostPending).toBe(32);
  });
});
