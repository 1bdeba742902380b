import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { Lease, writeLease } from '../../../src/wire/native/frames/lease.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker, TaskState } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { CancelOutcome } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { EventBus, TaskStatus } from '../../../src/wire/gen/eventbus/eventbus_pb.ts';
import { Agent } from '../../support/clients/agent.ts';
import type { Settings, TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import { replacedFile } from '../../support/replaced-file.ts';

const running = brokers();

const PLANNER = 'token-of-the-planner';
const WORKER = 'token-of-the-worker';
const SPY = 'token-of-some-spy';
const ADMIN = 'token-of-the-admin';

const TOKENS = `${PLANNER} planner\n${WORKER} worker\n${SPY} spy\n`;

const POLICY = `
rules:
  - { who: ['token:planner'], be: [planner], publish: [worker, 'type:ocr', '*'] }
  - { who: ['token:worker'], be: [worker], work: ['type:ocr'], publish: [planner] }
  - { who: ['token:spy'], be: [spy], publish: [spy] }
`;

const OK = 0;
const NOT_FOUND = 5;
const PERMISSION_DENIED = 7;
const UNAUTHENTICATED = 16;

let dir: string;

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'agenthub-trust-'));
});

afterEach(() => {
  rmSync(dir, { recursive: true, force: true });
});

const put = (name: string, text: string): string => replacedFile(dir, name, text);

function start(settings: Settings = {}): Promise<TestBroker> {
  return running.start({
    auth: {
      tokensFile: put('tokens', TOKENS),
      adminTokens: ADMIN,
      policyFile: put('policy.yaml', POLICY),
    },
    ...settings,
  });
}

function as(token: string): Readonly<Record<string, string>> {
  return { authorization: `Bearer ${token}` };
}

/** The final status of a call. */
async function statusOf(call: Promise<unknown>): Promise<{ code: number; details: string }> {
  try {
    await call;
    return { code: OK, details: '' };
  } catch (error) {
    return error as { code: number; details: string };
  }
}

describe('authorization of sessions', () => {
  test('a session can attach only as the agents that its principal may act as', async () => {
    const broker = await start();
    const spy = await Agent.connect(broker, {}, SPY);
    expect(await spy.attach(1, 'spy')).toMatchObject({ code: OK });
    for (const [number, mailbox] of [
      [2, 'worker'],
      [3, 'reply:planner'],
      [4, 'type:ocr'],
    ] as const) {
      const { code, message } = await spy.attach(number, mailbox);
      expect(code).toBe(PERMISSION_DENIED);
      expect(message).toContain(`token:spy may not work on ${mailbox}`);
      expect(message).toContain('rule 3 names token:spy');
      expect(message).not.toContain('policy.yaml');
    }
    expect(await spy.attach(5, 'planner', { listener: true })).toMatchObject({ code: PERMISSION_DENIED });
    expect(await spy.attach(6, 'spy', { agent: 'worker' })).toMatchObject({ code: PERMISSION_DENIED });
  });

  test('a session can publish only to permitted mailboxes, and only as a permitted requester', async () => {
    const broker = await start();
    const worker = await Agent.connect(broker, {}, WORKER);
    const { refused } = await worker.publish([
      { to: 'planner', requester: 'worker' },
      { to: 'spy' },
      { to: 'planner', requester: 'planner' },
      { to: '*' },
      { to: 'planner' },
    ]);
    expect(refused.map(({ index, code }) => [index, code])).toEqual([
      [1, PERMISSION_DENIED],
      [2, PERMISSION_DENIED],
      [3, PERMISSION_DENIED],
    ]);
    expect(refused[1]?.message).toContain('names planner as the requester');
  });

  test("another principal can't resume a session", async () => {
    const broker = await start();
    const worker = await Agent.connect(broker, {}, WORKER);
    const intruder = Agent.open(broker, SPY);
    intruder.send({ hello: { sessionId: worker.sessionId, incarnation: 1 } });
    expect(await intruder.status).toMatchObject({ code: PERMISSION_DENIED });
    const again = await Agent.connect(broker, { sessionId: worker.sessionId, incarnation: 1 }, WORKER);
    expect(again.welcome?.resumed).toBe(true);
  });

  test('after a broker restart, only its own principal can resume a session', async () => {
    const broker = await start({ data: { log: 'file' } });
    const worker = await Agent.connect(broker, {}, WORKER);
    const { sessionId } = worker;
    await broker.restart();
    const intruder = Agent.open(broker, SPY);
    intruder.send({ hello: { sessionId, incarnation: 1 } });
    expect(await intruder.status).toMatchObject({ code: PERMISSION_DENIED });
    const again = await Agent.connect(broker, { sessionId, incarnation: 1 }, WORKER);
    expect(again.welcome?.resumed).toBe(true);
  });

  test("a session can't settle a task that was appended together with its own", async () => {
    const broker = await start({ shards: 1 });
    const planner = await Agent.connect(broker, {}, PLANNER);
    const worker = await Agent.connect(broker, {}, WORKER);
    const spy = await Agent.connect(broker, {}, SPY);
    await worker.attach(1, 'worker');
    await spy.attach(1, 'spy');
    // One append: both tasks have the tag that tells leases of different records apart.
    put('policy.yaml', POLICY.replace('publish: [worker, ', 'publish: [spy, worker, '));
    await until(async () => (await planner.publish([{ to: 'spy', id: 'try' }])).refused.length === 0);
    await spy.delivery();
    await planner.publish([
      { to: 'spy', id: 'for-the-spy' },
      { to: 'worker', id: 'secret', requester: 'planner' },
    ]);
    const mine = new Lease();
    const { lease } = await spy.delivery();
    const { lease: theirs } = await worker.delivery();
    mine.read(lease, 0, lease.length);
    const forged = Buffer.alloc(lease.length);
    writeLease(forged, 0, { ...mine, order: mine.order + 1 });
    for (const stolen of [forged, Buffer.from(theirs)]) {
      spy.complete(stolen, { payload: Buffer.from('forged') });
      expect((await spy.settled()).refused).toHaveLength(1);
    }
    // Listing the lease on resume does not work either.
    await spy.drop();
    const back = await Agent.connect(
      broker,
      { sessionId: spy.sessionId, incarnation: 1, inFlight: [lease, forged, Buffer.from(theirs)] },
      SPY,
    );
    expect((await back.aborts.take(2)).map((abort) => Buffer.from(abort.lease))).toEqual([
      forged,
      Buffer.from(theirs),
    ]);
    worker.complete(theirs);
    expect((await worker.settled()).refused).toEqual([]);
    back.complete(lease);
    expect((await back.settled()).refused).toEqual([]);
  });

  test('a session loses the attachments that a policy change revokes, and keeps the rest', async () => {
    const broker = await start();
    const worker = await Agent.connect(broker, {}, WORKER);
    await worker.attach(1, 'worker');
    await worker.attach(2, 'type:ocr');
    put('policy.yaml', POLICY.replace("work: ['type:ocr'], ", ''));
    const { attachment, code } = await worker.attachments.next();
    expect({ attachment, code }).toEqual({ attachment: 2, code: PERMISSION_DENIED });
    await broker.call(Broker.method.publish, { tasks: [{ to: 'worker', id: 'a' }] }, as(PLANNER));
    expect(await worker.ids(1)).toEqual(['a']);
  });

  test('a revoked attachment is restored without a restart when the policy allows it again', async () => {
    const broker = await start();
    const logged: string[] = [];
    const log = (_fields: object, message: string): void => void logged.push(message);
    await using hub = await connect({
      address: `127.0.0.1:${broker.embedded.grpcPort}`,
      token: WORKER,
      agent: 'worker',
      logger: { debug: () => {}, info: log, warn: log, error: log },
    });
    const done: string[] = [];
    await hub.work({ capability: 'ocr' }, (task) => void done.push(task.id));
    put('policy.yaml', POLICY.replace("work: ['type:ocr'], ", ''));
    await until(() => logged.some((message) => message.startsWith('detached until the policy allows')));
    await broker.call(Broker.method.publish, { tasks: [{ to: 'type:ocr', id: 'a' }] }, as(PLANNER));
    expect(done).toEqual([]);
    put('policy.yaml', POLICY);
    await until(() => done.length > 0);
    expect(done).toEqual(['a']);
  });

  test('an invalid policy keeps its unchanged rules in force, and adds none', async () => {
    const broker = await start();
    const worker = await Agent.connect(broker, {}, WORKER);
    put('policy.yaml', `${POLICY}  - { who: [], everything: yes }\n  - { who: ['*'], be: ['*'] }`);
    await until(async () => {
      const response = await fetch(`http://127.0.0.1:${broker.embedded.httpPort}/metrics`, {
        headers: as(ADMIN),
      });
      return (await response.text()).includes('agenthub_audit_total{action="reload"} 1');
    });
    expect(await worker.attach(1, 'worker')).toMatchObject({ code: OK });
    expect(await worker.attach(2, 'planner')).toMatchObject({ code: PERMISSION_DENIED });
  });
});

describe('authorization of task RPCs', () => {
  let broker: TestBroker;

  beforeEach(async () => {
    broker = await start();
    const tasks = [{ to: 'worker', id: 'job', requester: 'planner', payload: Buffer.from('secret') }];
    await broker.call(Broker.method.publish, { tasks }, as(PLANNER));
  });

  test('only the requester and the addressee can see a task', async () => {
    for (const token of [PLANNER, WORKER, ADMIN]) {
      const named = await broker.call(Broker.method.getTask, { taskId: 'job', mailbox: 'worker' }, as(token));
      const unnamed = await broker.call(
        Broker.method.getTask,
        { taskId: 'job', includeTask: true },
        as(token),
      );
      expect(named.task?.id).toBe('job');
      expect(unnamed.task?.task?.payload).toEqual(new Uint8Array(Buffer.from('secret')));
    }
    const spied = (request: object) => statusOf(broker.call(Broker.method.getTask, request, as(SPY)));
    expect(await spied({ taskId: 'job', mailbox: 'worker' })).toMatchObject({ code: PERMISSION_DENIED });
    expect(await spied({ taskId: 'no-job', mailbox: 'worker' })).toMatchObject({ code: PERMISSION_DENIED });
    expect(await spied({ taskId: 'job' })).toMatchObject({ code: NOT_FOUND });
  });

  test("a kept result is shown to readers of the requester's results, and not to workers", async () => {
    const tasks = [{ to: 'worker', id: 'kept', requester: 'planner', keepResult: true }];
    await broker.call(Broker.method.publish, { tasks }, as(PLANNER));
    const worker = await Agent.connect(broker, {}, WORKER);
    await worker.attach(1, 'worker');
    for (const { lease } of await worker.deliveries.take(2)) worker.complete(lease);
    await worker.settled();
    const request = { taskId: 'kept', mailbox: 'worker', includeResult: true };
    for (const [token, taskId] of [
      [PLANNER, 'kept'],
      [ADMIN, 'kept'],
      [WORKER, undefined],
    ] as const) {
      const { task, result } = await broker.call(Broker.method.getTask, request, as(token));
      expect([task?.id, result?.taskId]).toEqual(['kept', taskId]);
    }
    expect(await statusOf(broker.call(Broker.method.getTask, request, as(SPY)))).toMatchObject({
      code: PERMISSION_DENIED,
    });
  });

  test('a caller finds its task even if another principal has used the same id', async () => {
    await broker.call(Broker.method.publish, { tasks: [{ to: 'spy', id: 'job' }] }, as(SPY));
    const mine = await broker.call(Broker.method.getTask, { taskId: 'job' }, as(SPY));
    expect(mine.task?.mailbox).toBe('spy');
    const theirs = await broker.call(Broker.method.getTask, { taskId: 'job' }, as(PLANNER));
    expect(theirs.task?.mailbox).toBe('worker');
  });

  test('only the requester can cancel a task', async () => {
    const cancel = (request: object, token: string) =>
      broker.call(Broker.method.cancelTask, request, as(token));
    const at = { taskId: 'job', mailbox: 'worker' };
    expect(await statusOf(cancel(at, SPY))).toMatchObject({ code: PERMISSION_DENIED });
    expect((await cancel({ taskId: 'job' }, SPY)).outcome).toBe(CancelOutcome.NOT_FOUND);
    const spy = await Agent.connect(broker, {}, SPY);
    spy.send({ cancel: [{ call: 1n, ...at }] });
    expect((await spy.cancelAnswers.next()).refusal?.code).toBe(PERMISSION_DENIED);
    const planner = await Agent.connect(broker, {}, PLANNER);
    planner.send({ cancel: [{ call: 1n, ...at }] });
    expect((await planner.cancelAnswers.next()).outcome).toBe(CancelOutcome.CANCELLED);
    expect((await cancel(at, PLANNER)).outcome).toBe(CancelOutcome.TOO_LATE);
  });

  test('ListTasks shows only readable tasks, and hides their sessions', async () => {
    const list = (request: object, token: string) => broker.call(Broker.method.listTasks, request, as(token));
    const worker = await Agent.connect(broker, {}, WORKER);
    await worker.attach(1, 'worker');
    await worker.delivery();
    const ids = async (request: object, token: string) =>
      (await list(request, token)).tasks.map(({ id, sessionId }) => [id, sessionId]);
    expect(await ids({ mailbox: 'worker' }, WORKER)).toEqual([['job', '']]);
    expect(await ids({ requester: 'planner' }, PLANNER)).toEqual([['job', '']]);
    expect(await ids({}, ADMIN)).toEqual([['job', worker.sessionId]]);
    for (const request of [
      {},
      { mailbox: 'worker' },
      { requester: 'planner' },
      { mailbox: 'reply:planner' },
    ]) {
      expect(await statusOf(list(request, SPY))).toMatchObject({ code: PERMISSION_DENIED });
    }
  });

  test('watching a mailbox needs the permission to read it', async () => {
    const watch = (mailbox: string, token: string) =>
      statusOf(broker.call(Broker.method.watchTasks, { mailbox }, as(token)));
    for (const token of [WORKER, ADMIN]) expect((await watch('worker', token)).code).toBe(OK);
    for (const token of [SPY, PLANNER]) expect((await watch('worker', token)).code).toBe(PERMISSION_DENIED);
    expect((await watch('reply:worker', WORKER)).details).toContain('must be an agent or type:…');
  });

  test('an agent can replay and purge only the dead letters of its own mailboxes', async () => {
    const worker = await Agent.connect(broker, {}, WORKER);
    await worker.attach(1, 'worker');
    worker.fail((await worker.delivery()).lease, { error: 'no' });
    await worker.settled();
    const replay = { mailbox: 'worker' };
    for (const token of [SPY, PLANNER]) {
      const refused = await statusOf(broker.call(Admin.method.replayDeadLetters, replay, as(token)));
      expect(refused).toMatchObject({ code: PERMISSION_DENIED });
      const purge = broker.call(Admin.method.purgeMailbox, { mailbox: 'dead:worker' }, as(token));
      expect(await statusOf(purge)).toMatchObject({ code: PERMISSION_DENIED });
    }
    expect((await broker.call(Admin.method.replayDeadLetters, replay, as(WORKER))).replayed).toBe(1n);
    expect((await worker.delivery()).task?.id).toBe('job');
  });

  test('the dead letters of a capability are listed for their readers, and not for its workers', async () => {
    await broker.call(Broker.method.publish, { tasks: [{ to: 'type:ocr', id: 'scan' }] }, as(PLANNER));
    const worker = await Agent.connect(broker, {}, WORKER);
    await worker.attach(1, 'type:ocr');
    worker.fail((await worker.delivery()).lease, { error: 'no' });
    await worker.settled();
    const list = (token: string, ...states: TaskState[]) =>
      broker.call(Broker.method.listTasks, { mailbox: 'type:ocr', states }, as(token));
    expect((await list(ADMIN)).tasks).toMatchObject([{ id: 'scan', mailbox: 'dead:type:ocr' }]);
    expect((await list(WORKER)).tasks).toEqual([]);
    expect(await statusOf(list(WORKER, TaskState.DEAD))).toMatchObject({ code: PERMISSION_DENIED });
  });
});

describe('authorization on the event bus', () => {
  test('a caller can subscribe only as an agent that it may act as', async () => {
    const broker = await start();
    const { subscribeToTasks, subscribeToTaskResults, subscribeToTaskProgress } = EventBus.method;
    const spied = [
      broker.subscribe(subscribeToTasks, { agentId: 'worker' }, { metadata: as(SPY) }),
      broker.subscribe(subscribeToTaskResults, { requesterAgentId: 'planner' }, { metadata: as(SPY) }),
      broker.subscribe(subscribeToTaskProgress, { requesterAgentId: 'planner' }, { metadata: as(SPY) }),
    ];
    for (const stream of spied) expect((await stream.status).code).toBe(PERMISSION_DENIED);
  });

  test('only the addressee can publish the result of a task', async () => {
    const broker = await start();
    const results = broker.subscribe(
      EventBus.method.subscribeToTaskResults,
      { requesterAgentId: 'planner' },
      { metadata: as(PLANNER) },
    );
    const task = { taskId: 'job', taskType: 'ocr', requesterAgentId: 'planner', responderAgentId: 'worker' };
    await broker.call(EventBus.method.publishTask, { task }, as(PLANNER));
    const report = (executorAgentId: string, taskId: string, token: string) =>
      statusOf(
        broker.call(
          EventBus.method.publishTaskResult,
          { result: { taskId, executorAgentId, status: TaskStatus.COMPLETED } },
          as(token),
        ),
      );
    expect(await report('worker', 'job', SPY)).toMatchObject({ code: PERMISSION_DENIED });
    expect(await report('spy', 'job', SPY)).toMatchObject({ code: NOT_FOUND });
    // The result of an unknown task would be broadcast to every open stream.
    expect(await report('spy', 'unheard-of', SPY)).toMatchObject({ code: NOT_FOUND });
    expect(await report('worker', 'job', WORKER)).toMatchObject({ code: OK });
    expect(await results.next()).toMatchObject({ taskId: 'job', executorAgentId: 'worker' });
    const forged = { ...task, requesterAgentId: 'worker', responderAgentId: 'planner' };
    expect(await statusOf(broker.call(EventBus.method.publishTask, { task: forged }, as(SPY)))).toMatchObject(
      {
        code: PERMISSION_DENIED,
      },
    );
    results.cancel();
  });

  test('a stream ends when a policy change revokes its agent', async () => {
    const broker = await start();
    const stream = broker.subscribe(
      EventBus.method.subscribeToTasks,
      { agentId: 'worker' },
      { metadata: as(WORKER) },
    );
    await until(() => broker.broker.sessions.size === 1);
    put('policy.yaml', POLICY.replace('be: [worker]', 'be: [another]'));
    expect((await stream.status).code).toBe(PERMISSION_DENIED);
  });
});

test('a token that is removed from its file is refused, and its sessions end', async () => {
  const broker = await start({ session: { heartbeatMs: '100ms', graceMs: '200ms' } });
  const worker = await Agent.connect(broker, {}, WORKER);
  const planner = await Agent.connect(broker, {}, PLANNER);
  put('tokens', `${PLANNER} planner\n`);
  const call = () => broker.call(Broker.method.publish, { tasks: [{ to: 'planner' }] }, as(WORKER));
  await until(async () => (await statusOf(call())).code === UNAUTHENTICATED);
  expect((await worker.goAways.next()).reason).toContain('revoked');
  expect((await worker.status).code).toBe(UNAUTHENTICATED);
  expect((await planner.publish([{ to: 'worker' }])).refused).toEqual([]);
});

test('rotating a token ends the sessions of the old token, while the holder of the new one continues', async () => {
  const broker = await start({ session: { heartbeatMs: '100ms', graceMs: '2s' } });
  const other = 'another-token-01234';
  const holder = await Agent.connect(broker, {}, WORKER);
  const intruder = await Agent.connect(broker, {}, WORKER);
  await holder.attach(1, 'worker');
  await broker.call(Broker.method.publish, { tasks: [{ to: 'worker', id: 'a' }] }, as(PLANNER));
  const { lease } = await holder.delivery();
  put('tokens', TOKENS.replace(`${WORKER} worker`, `${other} worker`));
  expect((await holder.goAways.next()).reason).toContain('revoked');
  const back = { sessionId: holder.sessionId, incarnation: 1, inFlight: [lease] };
  const resumed = await Agent.connect(broker, back, other);
  resumed.complete(lease);
  expect((await resumed.settled()).refused).toEqual([]);
  expect(await intruder.status).toMatchObject({ code: UNAUTHENTICATED });
  expect((await resumed.publish([{ to: 'planner' }])).refused).toEqual([]);
});

test('an empty admin tokens file does not make local callers administrators', async () => {
  const adminTokensFile = put('admins', `${ADMIN} root\n`);
  const broker = await start({ auth: { adminTokensFile } });
  const stats = (metadata = {}) => statusOf(broker.call(Admin.method.stats, {}, metadata));
  expect((await stats(as(ADMIN))).code).toBe(OK);
  put('admins', '# nobody\n');
  await until(async () => (await stats(as(ADMIN))).code === UNAUTHENTICATED);
  expect((await stats()).code).toBe(UNAUTHENTICATED);
});

test('a session loses the groups that are removed from its token, and stays open', async () => {
  const policyFile = put(
    'groups.yaml',
    `{ rules: [{ who: ['group:ops'], be: [boss, spy] }, { who: ['*'], be: [spy] }] }`,
  );
  const tokensFile = put('grouped', `${SPY} spy ops\n`);
  const broker = await start({ auth: { tokensFile, policyFile } });
  const spy = await Agent.connect(broker, {}, SPY);
  for (const [number, mailbox] of ['boss', 'spy'].entries())
    expect(await spy.attach(number + 1, mailbox)).toMatchObject({ code: OK });
  put('grouped', `${SPY} spy\n`);
  expect(await spy.attachments.next()).toMatchObject({ attachment: 1, code: PERMISSION_DENIED });
  expect(await spy.attach(3, 'reply:spy')).toMatchObject({ code: OK });
  expect(await spy.attach(4, 'boss')).toMatchObject({ code: PERMISSION_DENIED });
});
