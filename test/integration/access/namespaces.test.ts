import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { CancelOutcome } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { EventBus, TaskStatus } from '../../../src/wire/gen/eventbus/eventbus_pb.ts';
import { Agent } from '../../support/clients/agent.ts';
import { brokers, TestBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { as, TOKENS, checkNamespaceIsolation } from '../../support/access/namespace-isolation.ts';

const { ACME, GLOBEX, NOBODY, ROOT } = TOKENS;
const PERMISSION_DENIED = 7;
const RESOURCE_EXHAUSTED = 8;

const NAMESPACES = `
namespaces:
  - name: initech
    who: ['group:initech']
    limits: { agents: 2, sessions: 2, queued: 3, tasksPerSecond: 5 }
`;

let dir: string;
let hub: TestBroker;

beforeAll(async () => {
  dir = mkdtempSync(join(tmpdir(), 'agenthub-namespaces-'));
  writeFileSync(join(dir, 'tokens'), `${TOKENS.lines}\ntoken-of-initech initech initech\n`);
  writeFileSync(join(dir, 'namespaces.yaml'), NAMESPACES);
  hub = new TestBroker({
    auth: {
      tokensFile: join(dir, 'tokens'),
      adminTokens: ROOT,
      namespacesFile: join(dir, 'namespaces.yaml'),
    },
    // These clients send no heartbeats, and the machine may be slow.
    session: { timeoutMs: '10m' },
  });
  await hub.start();
});

afterAll(async () => {
  await hub.remove();
  rmSync(dir, { recursive: true, force: true });
});

test('two namespaces with the same agents, capabilities and task ids are isolated', async () => {
  await checkNamespaceIsolation(hub, hub);
});

describe('shares of a broker', () => {
  const own = brokers();
  const start = (settings: object) =>
    own.start({ auth: { tokensFile: join(dir, 'tokens'), adminTokens: ROOT }, shards: 1, ...settings });

  test.each([
    ['data.maxBytes', ACME, { data: { log: 'file', maxBytes: '8MiB' } }, 100_000],
    ['data.maxBytes', ROOT, { data: { log: 'file', maxBytes: '8MiB' } }, 100_000],
    ['limits.mailboxes', ACME, { limits: { mailboxes: 8 } }, 1],
  ])('a backlog leaves room within %s for another namespace (%s)', async (limit, token, settings, bytes) => {
    const broker = await start(settings);
    let count = 0;
    const publish = async (who: string) => {
      const tasks = [{ to: `idle-${count++}`, payload: Buffer.alloc(bytes) }];
      return (await broker.call(Broker.method.publish, { tasks }, as(who))).ack!.refused[0];
    };
    let refusal;
    while (!refusal && count < 100) refusal = await publish(token);
    expect(refusal).toMatchObject({ limit, message: expect.stringContaining('has its share') });
    expect(await publish(GLOBEX)).toBeUndefined();
  });

  test('the sessions of one namespace leave room for another', async () => {
    const broker = await start({ limits: { sessions: 4 } });
    for (const _ of [1, 2, 3]) await Agent.connect(broker, {}, ACME);
    const refused = Agent.open(broker, ACME);
    refused.send({ hello: {} });
    expect(await refused.status).toMatchObject({
      code: RESOURCE_EXHAUSTED,
      details: expect.stringContaining('limits.sessions'),
    });
    expect((await Agent.connect(broker, {}, GLOBEX)).sessionId).not.toBe('');
  });
});

test('duplicates are reported by their index in the batch, and only within a namespace', async () => {
  const task = { to: 'indexer', id: 'doc' };
  const publish = async (token: string) => {
    const request = { tasks: [{ to: 'no\nmailbox' }, task], checkDuplicates: [1] };
    return (await hub.call(Broker.method.publish, request, as(token))).ack;
  };
  expect(await publish(ACME)).toMatchObject({ refused: [{ index: 0 }], created: [1], duplicates: [] });
  expect(await publish(GLOBEX)).toMatchObject({ created: [1], duplicates: [] });
  expect(await publish(ACME)).toMatchObject({ created: [], duplicates: [1] });
  for (const token of [ACME, GLOBEX])
    await hub.call(Broker.method.cancelTask, { mailbox: task.to, taskId: task.id }, as(token));
});

test('a schedule runs in its namespace, and each result stays there', async () => {
  const planner = await Agent.connect(hub, {}, ACME);
  // The results that an earlier test has left for `planner` return after the grace period.
  await planner.attach(1, 'reply:timer', { agent: 'timer' });
  await planner.attach(2, 'clock');
  const task = { id: 'tick', to: 'clock', requester: 'timer', repeat: { cron: '* * * * * *' } };
  expect((await planner.publish([task])).refused).toEqual([]);
  const { lease, task: run } = await planner.delivery();
  expect(run).toMatchObject({ id: expect.stringMatching(/^tick@/), to: 'clock', requester: 'timer' });
  planner.complete(lease);
  expect((await planner.delivery()).result).toMatchObject({ taskId: run!.id, to: 'clock' });
  const cancelled = await hub.call(Broker.method.cancelTask, { taskId: 'tick' }, as(ACME));
  expect(cancelled.outcome).toBe(CancelOutcome.CANCELLED);
  await planner.drop();
});

test('a qualified name is refused from every caller', async () => {
  for (const token of [NOBODY, ACME, ROOT]) {
    const { ack } = await hub.call(
      Broker.method.publish,
      { tasks: [{ to: 'acme\u001fworker' }, { to: 'worker', requester: 'acme\u001fplanner' }] },
      as(token),
    );
    expect(ack?.refused.map(({ field }) => field)).toEqual(['task.to', 'task.requester']);
    const agent = await Agent.connect(hub, {}, token);
    expect(await agent.attach(1, 'acme\u001fworker')).toMatchObject({ code: 3 });
    expect(await agent.attach(2, 'worker', { agent: 'acme\u001fw' })).toMatchObject({ code: 3 });
    await agent.drop();
    for (const mailbox of ['acme\u001fworker', 'type:acme\u001focr', 'dead:acme\u001fworker']) {
      await expect(hub.call(Broker.method.listTasks, { mailbox }, as(token))).rejects.toMatchObject({
        code: 3,
      });
    }
  }
});

test('a session can be resumed only in its namespace, and its leases are invalid in another', async () => {
  const worker = await Agent.connect(hub, {}, ACME);
  await worker.attach(1, 'worker');
  await hub.call(Broker.method.publish, { tasks: [{ to: 'worker', id: 'held' }] }, as(ACME));
  const { lease } = await worker.delivery();
  for (const token of [GLOBEX, NOBODY]) {
    const intruder = Agent.open(hub, token);
    intruder.send({ hello: { sessionId: worker.sessionId, incarnation: 1 } });
    expect(await intruder.status).toMatchObject({ code: PERMISSION_DENIED });
    const other = await Agent.connect(hub, {}, token);
    other.complete(lease);
    expect((await other.settled()).refused).toHaveLength(1);
    await other.drop();
  }
  worker.complete(lease);
  expect((await worker.settled()).refused).toEqual([]);
  await worker.drop();
});

describe('an administrator of the default namespace', () => {
  const inAcme = { ...as(ROOT), 'agenthub-namespace': 'acme' };

  test('an administrator can name another namespace, and act in it', async () => {
    await hub.call(Broker.method.publish, { tasks: [{ to: 'admin-box', id: 'a' }] }, as(ACME));
    const list = { prefix: 'admin-box' };
    const names = async (metadata: Record<string, string>) =>
      (await hub.call(Admin.method.listMailboxes, list, metadata)).mailboxes.map(({ mailbox }) => mailbox);
    expect(await names(inAcme)).toEqual(['admin-box']);
    expect(await names(as(ROOT))).toEqual([]);
    expect(await names({ ...as(ROOT), 'agenthub-namespace': 'default' })).toEqual([]);
    const cancelled = await hub.call(Broker.method.cancelTask, { taskId: 'a', mailbox: 'admin-box' }, inAcme);
    expect(cancelled.outcome).toBe(CancelOutcome.CANCELLED);
  });

  test('only an administrator may name another namespace, and only for operations within it', async () => {
    const elsewhere = (token: string, namespace: string) =>
      hub.call(Broker.method.listTasks, { mailbox: 'x' }, { ...as(token), 'agenthub-namespace': namespace });
    await expect(elsewhere(ACME, 'globex')).rejects.toMatchObject({ code: PERMISSION_DENIED });
    await expect(elsewhere(ACME, 'default')).rejects.toMatchObject({ code: PERMISSION_DENIED });
    await expect(elsewhere(NOBODY, 'acme')).rejects.toMatchObject({ code: PERMISSION_DENIED });
    await expect(elsewhere(ROOT, 'No Such')).rejects.toMatchObject({ code: 3 });
    await elsewhere(ACME, 'acme');
    await expect(hub.call(Admin.method.drain, { status: true }, inAcme)).rejects.toMatchObject({
      code: PERMISSION_DENIED,
    });
  });
});

describe('namespace limits', () => {
  const INITECH = 'token-of-initech';
  const limits = { agents: 'namespaces.agents', sessions: 'namespaces.sessions' };

  test('a refusal names the limit and a retry delay, and other namespaces are unaffected', async () => {
    const one = await Agent.connect(hub, {}, INITECH);
    for (const [number, name] of ['a', 'b'].entries())
      expect(await one.attach(number + 1, name)).toMatchObject({ code: 0 });
    expect(await one.attach(3, 'c')).toMatchObject({ code: RESOURCE_EXHAUSTED, limit: limits.agents });
    const two = await Agent.connect(hub, {}, INITECH);
    const three = Agent.open(hub, INITECH);
    three.send({ hello: {} });
    expect(await three.status).toMatchObject({ code: RESOURCE_EXHAUSTED });
    await two.drop();
    await one.drop();
    const publish = async (token: string, count: number) => {
      const tasks = Array.from({ length: count }, (_, index) => ({
        to: 'nobody',
        id: count > 1 ? `${index}` : '',
      }));
      return (await hub.call(Broker.method.publish, { tasks }, as(token))).ack?.refused ?? [];
    };
    const refused = await publish(INITECH, 100);
    expect(refused).toHaveLength(95);
    expect(refused[0]).toMatchObject({ code: RESOURCE_EXHAUSTED, limit: 'namespaces.tasksPerSecond' });
    expect(refused[0]?.retryAfterMs).toBeGreaterThan(0);
    expect(refused[0]?.message).toContain('the namespace initech may publish 5 tasks a second');
    await until(async () => (await publish(INITECH, 1))[0]?.limit === 'namespaces.queued');
    // A repeated publish means that the ack was lost, so an accepted task must not be refused.
    expect((await publish(INITECH, 100)).map(({ index }) => index)).toEqual(
      Array.from({ length: 95 }, (_, index) => index + 5),
    );
    expect(await publish(ACME, 100)).toEqual([]);
    expect(await publish(NOBODY, 100)).toEqual([]);
  });

  test('the metrics count refusals and the usage of each namespace', async () => {
    let body = '';
    await until(async () => {
      const url = `http://127.0.0.1:${hub.embedded.httpPort}/metrics`;
      body = await (await fetch(url, { headers: as(ROOT) })).text();
      return /agenthub_namespace_queued_tasks\{namespace="default"\} \d/.test(body);
    });
    expect(body).toMatch(
      /agenthub_namespace_refused_total\{namespace="initech",limit="tasksPerSecond"\} 9\d/,
    );
    expect(body).toMatch(/agenthub_namespace_tasks_total\{namespace="acme",status="accepted"\} [1-9]/);
    expect(body).not.toContain('\u001f');
  });
});

test('reports for unknown tasks do not reach another namespace', async () => {
  const results = (token: string) =>
    hub.subscribe(EventBus.method.subscribeToTaskResults, { requesterAgentId: 'r' }, { metadata: as(token) });
  const mine = results(ACME);
  const theirs = [results(GLOBEX), results(NOBODY)];
  const { sessions } = hub.broker;
  await until(
    () => [...sessions.values()].filter(({ client }) => client === 'eventbus results').length === 3,
  );
  const report = (taskId: string, token: string) =>
    hub.call(
      EventBus.method.publishTaskResult,
      { result: { taskId, executorAgentId: 'w', status: TaskStatus.COMPLETED } },
      as(token),
    );
  await report('stray', ACME);
  expect((await mine.next()).taskId).toBe('stray');
  await report('own', GLOBEX);
  await report('own', NOBODY);
  for (const stream of theirs) expect((await stream.next()).taskId).toBe('own');
  for (const stream of [mine, ...theirs]) stream.cancel();
});

test('a namespace does not get zeros for the load that other namespaces cause', async () => {
  const run = (...args: string[]) => {
    const where = ['--broker', `127.0.0.1:${hub.embedded.grpcPort}`, '--token', ROOT, '--namespace', 'acme'];
    return new TestTerminal().run(...args, ...where);
  };
  const { id } = hub.broker;
  for (const command of [['cluster'], ['top', '--once']]) {
    const { stdout } = await run(...command);
    expect(stdout).toMatch(new RegExp(`\\n${id} .* serving *\\n`));
    expect(stdout).not.toMatch(/completed|machine|\d %| \d+d\b/);
  }
  const { brokers } = JSON.parse((await run('cluster', '-o', 'json')).stdout) as { brokers: object[] };
  expect(Object.keys(brokers[0]!)).not.toContain('sessions');
});
