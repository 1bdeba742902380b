import type { MessageInitShape } from '@bufbuild/protobuf';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { connect, PermanentError } from '../../../src/client/index.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskSchema } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { BusyPolicy } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';

type TaskInit = MessageInitShape<typeof TaskSchema> & { id: string; to: string };

const LARGE = Buffer.alloc(20_000, 'x');

const broker = new TestBroker({ history: { omitPayloads: 'secret' } });
let http: HttpClient;

beforeAll(async () => {
  await broker.start();
  http = new HttpClient(broker.embedded.httpPort);
});

afterAll(() => broker.remove());

async function publish(task: TaskInit): Promise<string> {
  const { ack } = await broker.call(Broker.method.publish, { tasks: [task] });
  expect(ack?.refused).toEqual([]);
  return `/v1/mailboxes/${task.to}/tasks/${task.id}`;
}

/** Publishes and cancels a task, and returns its path once the search finds it. */
async function ended(task: TaskInit): Promise<string> {
  const path = await publish(task);
  await http.post(`${path}/cancel`);
  await until(async () => (await http.get(`/v1/tasks?idPrefix=${task.id}`)).json.tasks.length > 0);
  return path;
}

async function actionsOf(path: string): Promise<string[]> {
  return (await http.get(`${path}?actions=true`)).json.actions;
}

describe('rerunning a task over HTTP', () => {
  test('the copy has the options of the task, but not its parent, delay, trace or callback', async () => {
    const work = {
      to: 'copied',
      type: 'ocr',
      requester: 'planner',
      payload: Buffer.from('{"page":1}'),
      contentType: 'application/json',
      contextId: 'trip',
      priority: 4,
      serialKey: 's',
      fairnessKey: 'f',
      fairnessWeight: 3,
      affinityKey: 'a',
      cost: 5,
      budget: 50n,
      maxAttempts: 2,
      backoffMs: 7,
      maxRunMs: 9000,
      ttlMs: 120_000n,
      keepResult: true,
    };
    await publish({ id: 'root', to: 'roots' });
    const path = await ended({
      ...work,
      id: 'whole',
      headers: { model: 'm', traceparent: 't', tracestate: 's', 'agenthub-webhook': 'w' },
      parent: { mailbox: 'roots', id: 'root', detached: true },
      delayMs: 60_000n,
    });
    expect((await http.get('/v1/tasks?idPrefix=whole&actions=true')).json.tasks).toMatchObject([
      { actions: ['rerun'], priority: 'critical', maxAttempts: 2 },
    ]);
    const { status, json, headers } = await http.post(`${path}/rerun`);
    expect([status, json]).toEqual([202, { id: expect.any(String), mailbox: 'copied' }]);
    expect(headers.location).toBe(`/v1/mailboxes/copied/tasks/${json.id}`);
    const request = { mailbox: 'copied', taskId: json.id, includeTask: true };
    const copy = (await broker.call(Broker.method.getTask, request)).task!.task!;
    expect({ ...copy, payload: Buffer.from(copy.payload) }).toMatchObject(work);
    expect(copy).toMatchObject({ retain: true, noReply: true, delayMs: 0n });
    expect([copy.headers, copy.parent]).toEqual([{ model: 'm' }, undefined]);
  });

  test.each([
    ['keeps a deadline that has not passed', 'future', Date.UTC(2100, 0), '2100-01-01T00:00:00.000Z'],
    ['drops a deadline that has passed', 'past', 1, undefined],
  ])('the copy %s', async (_, id, deadlineMs, deadline) => {
    const path = await ended({ id, to: 'dated', deadlineMs: BigInt(deadlineMs) });
    const copy = (await http.get((await http.post(`${path}/rerun`)).headers.location!)).json;
    expect([copy.state, copy.deadline]).toEqual(['queued', deadline]);
  });

  test.each(['REPLACE', 'INTERRUPT', 'REJECT'] as const)(
    'the copy of a task with the busy policy %s waits for a newer task',
    async (policy) => {
      const task = { to: `busy-${policy}`, serialKey: 'thread', ifBusy: BusyPolicy[policy] };
      const older = await ended({ ...task, id: `older-${policy}` });
      const newer = await publish({ ...task, id: 'newer' });
      const copy = (await http.post(`${older}/rerun`)).headers.location!;
      expect((await http.get(`${copy}?payload=true`)).json).not.toHaveProperty('ifBusy');
      expect((await http.get(newer)).json.state).toBe('queued');
    },
  );

  test('a repeated Idempotency-Key publishes one copy', async () => {
    const path = await ended({ id: 'twice', to: 'idempotent', retain: true, payload: LARGE });
    const rerun = async (key: string): Promise<unknown> =>
      (await http.post(`${path}/rerun`, '', { 'idempotency-key': key })).json;
    for (const _ of [1, 2]) expect(await rerun('again')).toEqual({ id: 'again', mailbox: 'idempotent' });
    const copy = await http.get('/v1/mailboxes/idempotent/tasks/again?payload=true');
    expect(copy.json.payload).toEqual({ text: LARGE.toString() });
    expect((await http.get('/v1/unfinished-tasks?mailbox=idempotent')).json.tasks).toHaveLength(1);
    for (const key of ['twice', '..'])
      expect(await rerun(key)).toMatchObject({ status: 400, field: 'idempotency-key' });
  });

  test('a dead letter is rerun with its whole payload, and stays a dead letter', async () => {
    await using hub = await connect({ address: `127.0.0.1:${broker.embedded.grpcPort}`, logger: false });
    await hub.work('fragile', (task) => (task.id === 'dead' ? Promise.reject(new Error('no')) : task.text()));
    const path = await publish({ id: 'dead', to: 'fragile', maxAttempts: 1, payload: LARGE });
    await until(async () => (await http.get(path)).json.state === 'failed');
    expect(await actionsOf(path)).toEqual(['rerun']);
    const copy = (await http.post(`${path}/rerun`)).headers.location!;
    await until(async () => (await http.get(copy)).json.state === 'succeeded');
    expect((await http.get(copy)).json.result.text).toBe(LARGE.toString());
    expect((await http.get(`${path}?actions=true`)).json).not.toHaveProperty('payload');
    expect((await http.get(path)).json).toHaveProperty('deadLetter');
  });

  test.each<[string, () => Promise<string>]>([
    ['it has not ended', () => publish({ id: 'waiting', to: 'idle' })],
    ['it has no_replay', () => ended({ id: 'final', to: 'idle', noReplay: true })],
    ['has only 16384 of its 20000 payload bytes', () => ended({ id: 'cut', to: 'idle', payload: LARGE })],
    [
      'has only 0 of its 1 payload bytes',
      () => ended({ id: 'omitted', to: 'secret', payload: Buffer.of(1) }),
    ],
    [
      'has only some of its headers',
      () => ended({ id: 'verbose', to: 'idle', headers: { prompt: LARGE.toString() } }),
    ],
    [
      'it is a sub-task',
      () =>
        publish({ id: 'parent', to: 'idle' }).then(() =>
          ended({ id: 'child', to: 'idle', parent: { mailbox: 'idle', id: 'parent' } }),
        ),
    ],
  ])('a rerun is neither offered nor done if: %s', async (cause, prepare) => {
    const path = await prepare();
    expect(await actionsOf(path)).not.toContain('rerun');
    const { json } = await http.post(`${path}/rerun`);
    expect(json).toMatchObject({ status: 409, detail: expect.stringContaining(cause) });
  });

  test('a task is rerun in its own namespace, and is unknown in others', async () => {
    const acme = new HttpClient(http.port, { headers: { 'agenthub-namespace': 'acme' } });
    const path = await acme.publish('tenant', 'hello', 'requester=planner');
    await acme.post(`${path}/cancel`);
    expect((await http.post(`${path}/rerun`)).status).toBe(404);
    const copy = (await acme.post(`${path}/rerun`)).headers.location!;
    expect((await acme.get(copy)).json).toMatchObject({ mailbox: 'tenant', requester: 'planner' });
    expect((await http.get(copy)).status).toBe(404);
  });
});

test.each(['', 'acme'])(
  'a search by state omits a failure that a replay has replaced, in "%s"',
  async (namespace) => {
    const api = new HttpClient(http.port, { headers: namespace ? { 'agenthub-namespace': namespace } : {} });
    const address = `127.0.0.1:${broker.embedded.grpcPort}`;
    await using hub = await connect({ address, ...(namespace && { namespace }), env: {}, logger: false });
    const found = async (query: string): Promise<string[]> =>
      (await api.get(`/v1/tasks?mailbox=bills&${query}`)).json.tasks.map(({ id }) => id);
    const waitForEnds = (count: number) => until(async () => (await found('')).length === count);
    const replay = (id: string) => api.post(`/v1/mailboxes/bills/dead-letters/replay?id=${id}`);
    let isBroken = true;
    await hub.work('bills', ({ id }) => {
      if (isBroken || id === 'again') throw new PermanentError('a bug');
    });
    for (const [index, id] of ['left', 'deleted', 'again', 'paid', 'queued'].entries()) {
      await hub.publish({ to: 'bills', id });
      await waitForEnds(index + 1);
    }
    isBroken = false;
    await api.get('/v1/mailboxes/bills/dead-letters?id=deleted', { method: 'DELETE' });
    await Promise.all([replay('again'), replay('paid')]);
    await waitForEnds(7);
    await api.post('/v1/mailboxes/bills/pause');
    await replay('queued');

    expect(await found('state=failed')).toEqual(['again', 'deleted', 'left']);
    const pages: string[][] = [];
    for (let token = ''; token !== undefined;) {
      const { json } = await api.get(
        `/v1/tasks?mailbox=bills&state=failed&pageSize=1${token && `&pageToken=${token}`}`,
      );
      pages.push(json.tasks.map(({ id }) => id));
      token = json.nextPageToken;
    }
    expect(pages).toEqual([['again'], ['deleted'], ['left']]);
  },
);

test('a request to run a schedule that names its acceptedAt can be repeated without a second run', async () => {
  const schedule = await publish({ id: 'digest', to: 'reports', repeat: { cron: '0 7 29 2 *' } });
  const path = `${schedule}/run?acceptedAt=${(await http.get(schedule)).json.acceptedAt}`;
  const first = await http.post(path);
  expect(first.status).toBe(202);
  await http.post(`${first.headers.location}/cancel`);
  expect((await http.post(path)).json).toMatchObject({ status: 409, field: 'acceptedAt' });
});
