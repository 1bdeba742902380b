import { copyFileSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { status } from '@grpc/grpc-js';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { silent } from '../../../src/std/logger.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { brokers, TestBroker } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';
import { ISSUER, keySet, Signer } from '../../support/access/signer.ts';

const POLICY = `
rules:
  - { who: ['token:backend', 'token:tenant', 'jwt:backend'], be: [backend], publish: ['type:*'] }
  - { who: ['token:stranger'], be: [stranger], publish: ['type:*'] }
  - { who: ['token:worker'], be: [worker], work: ['type:*'] }
  - { who: ['token:auditor'], read: ['*'] }
  - { who: ['token:manager'], read: ['type:*'], manage: ['type:*'] }
`;
const secretOf = (name: string) => `the-secret-token-of-${name}`;
const BACKEND = secretOf('backend');
const ADMIN = secretOf('admin');

/** Sends `request`, a method and a path, with a bearer token. */
function call(broker: TestBroker, request: string, token?: string, headers: Record<string, string> = {}) {
  const [method, path] = request.split(' ');
  return fetch(`http://127.0.0.1:${broker.embedded.httpPort}${path}`, {
    method,
    headers: { ...headers, ...(token && { authorization: `Bearer ${token}` }) },
  });
}

/** The status of a call, followed by the detail of its problem, if any. */
async function outcome(...args: Parameters<typeof call>): Promise<string> {
  const response = await call(...args);
  if (!response.ok) return `${response.status} ${((await response.json()) as { detail: string }).detail}`;
  await response.body?.cancel();
  return String(response.status);
}

/** Publishes a task, and returns its path. */
async function publish(broker: TestBroker, mailbox: string, id: string, token?: string, query = '') {
  const tasks = `/v1/mailboxes/${mailbox}/tasks`;
  expect(await outcome(broker, `POST ${tasks}${query}`, token, { 'idempotency-key': id })).toBe('202');
  return `${tasks}/${id}`;
}

async function mint(broker: TestBroker, task: string, creator?: string, query = '') {
  const response = await call(broker, `POST ${task}/tokens${query}`, creator);
  const body = (await response.json()) as { token: string; expiresAt: string; allow: string[] };
  expect(body).toHaveProperty('token');
  return body;
}

describe('task tokens under a policy', () => {
  let dir: string;
  let broker: TestBroker;
  let signer: Signer;
  let worker: Hub;
  let task: string;

  beforeAll(async () => {
    dir = mkdtempSync(join(tmpdir(), 'agenthub-tokens-'));
    const file = (name: string, text: string): string => {
      writeFileSync(join(dir, name), text);
      return join(dir, name);
    };
    const lines = ['backend', 'stranger', 'worker', 'auditor', 'manager'].map(
      (name) => `${secretOf(name)} ${name}`,
    );
    const tokensFile = file('tokens', [...lines, `${secretOf('tenant')} tenant namespace=acme`].join('\n'));
    signer = await Signer.make();
    broker = new TestBroker({
      auth: { tokensFile, adminTokens: ADMIN, policyFile: file('policy', POLICY) },
      jwt: { issuer: ISSUER, audience: 'agenthub', jwks: file('jwks', keySet(signer)), clockSkewMs: 0 },
    });
    await broker.start();
    const address = `127.0.0.1:${broker.embedded.grpcPort}`;
    worker = await connect({ address, agent: 'worker', token: secretOf('worker'), logger: silent });
    task = await publish(broker, 'type:idle', 'shared', BACKEND);
  });

  afterAll(async () => {
    await worker.close();
    await broker.remove();
    rmSync(dir, { recursive: true, force: true });
  });

  const denials = async (): Promise<number> => {
    const metrics = await (await call(broker, 'GET /metrics', ADMIN)).text();
    return [...metrics.matchAll(/^agenthub_denied_total\S* (\d+)/gm)].reduce(
      (sum, [, n]) => sum + Number(n),
      0,
    );
  };

  test.each([
    ['backend', '201', '201'],
    ['manager', '201', '201'],
    ['admin', '201', '201'],
    ['auditor', '201', '403'],
    ['worker', '403', '403'],
    ['stranger', '403', '403'],
    ['tenant', '403', '403'],
  ])(
    '%s gets %s for a token that reads, and %s for one that also answers or cancels',
    async (name, read, change) => {
      const statuses = ['read', 'input', 'cancel'].map(async (allow) =>
        (await outcome(broker, `POST ${task}/tokens?allow=${allow}`, secretOf(name))).slice(0, 3),
      );
      expect(await Promise.all(statuses)).toEqual([read, change, change]);
    },
  );

  test('a holder reads, answers and follows its task, also after the task has ended', async () => {
    await worker.work(
      'type:ask',
      (_task, context) =>
        context.inputs[0]?.text() ?? context.suspend('Who?', undefined, { answerers: ['requester'] }),
    );
    const own = await publish(broker, 'type:ask', 'asks', BACKEND);
    const { token, allow } = await mint(broker, own, BACKEND, '?allow=input,cancel');
    expect(allow).toEqual(['read', 'input', 'cancel']);
    const get = async () =>
      (await call(broker, `GET ${own}?token=${token}`)).json() as Promise<{ state: string }>;
    await until(async () => (await get()).state === 'suspended');
    expect(await get()).toMatchObject({ question: { text: 'Who?' } });
    const url = `http://127.0.0.1:${broker.embedded.httpPort}${own}/input?token=${token}`;
    expect((await fetch(url, { method: 'POST', body: 'Ann' })).status).toBe(200);
    expect(await (await call(broker, `GET ${own}/events`, token)).text()).toMatch(/event: end\n.*"Ann"/);
    expect(await get()).toMatchObject({ state: 'succeeded', result: { text: 'Ann' } });
    expect(await (await call(broker, `POST ${own}/cancel`, token)).json()).toEqual({ outcome: 'too_late' });
    const late = await mint(broker, own, BACKEND);
    expect(await outcome(broker, `GET ${own}/events`, late.token)).toBe('200');
  });

  test.each([
    ['succeeded', 'a kept result'],
    ['failed', 'a dead letter'],
  ])('a token stays valid when its task has %s, and has left %s', async (state) => {
    const mailbox = `type:${state}`;
    await using backend = await connect({
      address: `127.0.0.1:${broker.embedded.grpcPort}`,
      agent: 'backend',
      token: BACKEND,
    });
    await backend.publish({
      capability: state,
      id: 'a',
      requester: 'backend',
      keepResult: true,
      maxAttempts: 1,
    });
    const own = `/v1/mailboxes/${mailbox}/tasks/a`;
    const { token } = await mint(broker, own, BACKEND);
    const events = await call(broker, `GET ${own}/events`, token);
    await worker.work(mailbox, () => (state === 'failed' ? Promise.reject(new Error('no')) : 'yes'));
    expect(await events.text()).toContain(`"state":"${state}"`);
    expect(await (await call(broker, `GET ${own}`, token)).json()).toMatchObject({ state });
  });

  test('a token that only reads is refused and audited for everything else, over HTTP and gRPC', async () => {
    const other = await publish(broker, 'type:idle', 'other', BACKEND);
    const sameId = await publish(broker, 'type:elsewhere', 'shared', BACKEND);
    const { token } = await mint(broker, task, BACKEND);
    const refusals = {
      [`POST ${task}/input`]: 'does not allow input',
      [`POST ${task}/cancel`]: 'does not allow cancel',
      [`GET ${other}`]: 'for another task',
      [`GET ${other}/events`]: 'for another task',
      [`GET ${sameId}`]: 'for another task',
      [`POST ${task}/tokens`]: 'only allows',
      'POST /v1/mailboxes/type:idle/tasks': 'only allows',
      'GET /v1/tasks': 'only allows',
      'GET /v1/mailboxes': 'only allows',
    };
    const before = await denials();
    for (const [request, reason] of Object.entries(refusals))
      expect(await outcome(broker, request, token)).toMatch(new RegExp(`^403 .*${reason}`));
    expect((await call(broker, 'GET /metrics', token)).status).toBe(403);
    await expect(
      broker.call(
        Broker.method.getTask,
        { mailbox: 'type:idle', taskId: 'shared' },
        { authorization: `Bearer ${token}` },
      ),
    ).rejects.toMatchObject({ code: status.PERMISSION_DENIED });
    expect((await denials()) - before).toBe(Object.keys(refusals).length + 2);
  });

  test('a token reaches only the task in its own namespace', async () => {
    await publish(broker, 'type:idle', 'shared', secretOf('tenant'), '?requester=backend');
    const { token } = await mint(broker, task, secretOf('tenant'), '?allow=cancel');
    const inDefault = { 'agenthub-namespace': 'default' };
    expect(await outcome(broker, `GET ${task}`, token, inDefault)).toMatch(/^403 .*another namespace/);
    expect(await outcome(broker, `POST ${task}/cancel`, token)).toBe('200');
    expect(await (await call(broker, `GET ${task}/events`, token)).text()).toContain('"state":"cancelled"');
    expect(await (await call(broker, `GET ${task}`, BACKEND)).json()).toMatchObject({ state: 'queued' });
  });

  test("an agent's token in a URL is refused and audited", async () => {
    const before = await denials();
    expect(await outcome(broker, `GET ${task}?token=${BACKEND}`)).toMatch(/^401 .*not a task token/);
    expect((await denials()) - before).toBe(1);
  });

  test('an open stream ends when its token expires, and cannot be resumed', async () => {
    let events: Response;
    let token: string;
    // On a busy machine, the token may expire before the stream is open.
    do {
      ({ token } = await mint(broker, task, BACKEND, '?ttl=1s'));
      events = await call(broker, `GET ${task}/events?token=${token}`);
    } while (events.status === 401);
    expect(await events.text()).toContain('expired');
    await until(async () =>
      /^401 .*expired/.test(await outcome(broker, `GET ${task}/events?token=${token}`)),
    );
  });

  test("a token does not outlive its creator's JWT", async () => {
    const jwt = await signer.sign('backend', { expires: 600 });
    const limit = Date.now() + 600_000;
    const { expiresAt } = await mint(broker, task, jwt, '?ttl=24h');
    expect(Date.parse(expiresAt)).toBeLessThanOrEqual(limit);
  });

  test('a token for an unknown task, or for longer than a day, is refused', async () => {
    expect(await outcome(broker, `POST ${task}-unknown/tokens`, ADMIN)).toMatch(
      /^404 there is no task shared-unknown/,
    );
    expect(await outcome(broker, `POST ${task}/tokens?ttl=25h`, ADMIN)).toMatch(/^400 .*ttl/);
  });
});

describe('task tokens without authentication', () => {
  const { start } = brokers();
  const { start: startCluster } = clusters();
  const onDisk = { data: { log: 'file' } };

  test('a token survives a restart, and gains nothing from being local', async () => {
    const broker = await start(onDisk);
    const task = await publish(broker, 'writer', 'a');
    expect(readdirSync(broker.dir)).not.toContain('metadata.json');
    const { token } = await mint(broker, task);
    await broker.restart();
    expect(await outcome(broker, `GET ${task}`, token)).toBe('200');
    expect(await outcome(broker, `POST ${task}/cancel`, token)).toMatch(/^403/);
    expect(await outcome(broker, 'GET /v1/mailboxes', token)).toMatch(/^403/);
  });

  test('a token is refused for a later task with its id, whoever the requester is', async () => {
    // The second broker has the key of the first, but has never seen its ids.
    const [first, second] = [await start(onDisk), await start(onDisk)];
    for (const [id, earlier, later] of [
      ['a', '?requester=ann', '?requester=bob'],
      ['b', '?requester=ann', '?requester=ann'],
      ['c', '', ''],
    ]) {
      const task = await publish(first, 'writer', id, undefined, earlier);
      const { token } = await mint(first, task, undefined, '?allow=input,cancel');
      copyFileSync(join(first.dir, 'metadata.json'), join(second.dir, 'metadata.json'));
      await second.restart();
      expect(await outcome(second, `GET ${task}`, token)).toMatch(/^404/);
      await publish(second, 'writer', id, undefined, later);
      for (const request of [
        `GET ${task}`,
        `GET ${task}/events`,
        `POST ${task}/input`,
        `POST ${task}/cancel`,
      ])
        expect(await outcome(second, request, token)).toMatch(/^403/);
    }
  });

  test('a broker with its log in memory writes no key', async () => {
    const broker = await start();
    const task = await publish(broker, 'writer', 'a');
    expect(await outcome(broker, `GET ${task}`, (await mint(broker, task)).token)).toBe('200');
    expect(readdirSync(broker.dir)).toEqual([]);
  });

  test('each broker of a cluster accepts the first tokens, which all of them create at once', async () => {
    const nats = await NatsServer.start();
    try {
      const cluster = await startCluster(nats, 2);
      await until(() => cluster.served.join() === '2,2');
      const task = await publish(cluster.brokers[0], 'writer', 'a');
      const minted = await Promise.all(cluster.brokers.map((broker) => mint(broker, task)));
      for (const broker of cluster.brokers)
        for (const { token } of minted)
          expect(await outcome(broker, `GET ${task}/events`, token)).toBe('200');
      await cluster.remove();
    } finally {
      await nats.remove();
    }
  });
});
