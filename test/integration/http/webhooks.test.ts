/** Every URL here, allowed or not, is that of a receiver which the test has started on loopback. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect, RetryLater, upload } from '../../../src/client/index.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { brokers, TestBroker } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import type { Received } from '../../support/clients/webhook-receiver.ts';
import { verified, WebhookReceiver, webhookSecret } from '../../support/clients/webhook-receiver.ts';

const POLICY = `
rules:
  - { who: ['token:alice', 'token:tenant'], be: [alice], publish: ['*'] }
  - { who: ['token:bob'], be: [bob], publish: ['*'] }
  - { who: ['token:auditor'], read: ['*'], publish: ['*'] }
  - { who: ['token:worker'], work: ['*'], publish: ['*'] }
`;
const SECRET = webhookSecret();
const SUBSCRIPTIONS = '/v1/mailboxes/webhooks';
const tokenOf = (name: string) => `the-secret-token-of-${name}`;

const [receiver, slow, forbidden] = [new WebhookReceiver(), new WebhookReceiver(), new WebhookReceiver()];
const dir = mkdtempSync(join(tmpdir(), 'agenthub-webhooks-'));
let broker: TestBroker;
let hub: Hub;

function file(name: string, text: string): string {
  writeFileSync(join(dir, name), text);
  return join(dir, name);
}

beforeAll(async () => {
  await Promise.all([receiver, slow, forbidden].map((one) => one.start()));
  const tokens = ['alice', 'bob', 'auditor', 'worker'].map((name) => `${tokenOf(name)} ${name}`);
  broker = new TestBroker({
    data: { log: 'file', sync: 'none' },
    auth: {
      tokensFile: file('tokens', [...tokens, `${tokenOf('tenant')} tenant namespace=acme`].join('\n')),
      adminTokens: tokenOf('admin'),
      policyFile: file('policy.yaml', POLICY),
    },
    webhooks: {
      allow: [receiver.origin, slow.origin],
      secretsFile: file('secrets', SECRET),
      backoffMs: 1,
      maxAttempts: 3,
      maxPerTask: 2,
      timeoutMs: '60s',
    },
  });
  await broker.start();
  hub = await connect({
    address: `127.0.0.1:${broker.embedded.grpcPort}`,
    token: tokenOf('admin'),
    logger: false,
  });
  await hub.work('upper', (task) => task.text().toUpperCase());
  await hub.work('asker', async (_task, { inputs, emit, suspend }) => {
    if (inputs.length === 0) suspend('Which seat?', undefined, { answerers: ['requester', '*'] });
    await emit('booked');
  });
});

afterAll(async () => {
  await hub.close();
  await broker.remove();
  for (const one of [receiver, slow, forbidden]) one.close();
  rmSync(dir, { recursive: true });
});

function as(name: string, headers = {}): HttpClient {
  return new HttpClient(broker.embedded.httpPort, {
    headers: { authorization: `Bearer ${tokenOf(name)}`, ...headers },
  });
}

function operator(): HttpClient {
  return as('admin', { 'agenthub-namespace': '_webhooks' });
}

function publish(http: HttpClient, mailbox: string, url: string, id?: string, query = '') {
  const path = `/v1/mailboxes/${mailbox}/tasks?callback=${encodeURIComponent(url)}${query}`;
  return http.post(path, 'hello', id === undefined ? {} : { 'idempotency-key': id });
}

/** Waits for the dead letter of the webhook of a task. */
async function deadLetterOf(taskId: string, http = operator()) {
  for (;;) {
    const { tasks } = (await http.get(`${SUBSCRIPTIONS}/dead-letters?payload=true`)).json;
    const found = tasks.find((task) => task.headers?.task === taskId || task.id === taskId);
    if (found) return found;
  }
}

/** Waits until this many webhooks of a task have ended, and returns their states. */
async function endsOf(taskId: string, count: number): Promise<string[]> {
  for (;;) {
    const { tasks } = (await operator().get(`/v1/tasks?header=task=${taskId}`)).json;
    if (tasks.length >= count) return tasks.map(({ state }) => state).sort();
  }
}

/** The secret that an operator gives a tenant. */
async function secretOf(namespace: string): Promise<string> {
  const terminal = new TestTerminal({}, Readable.from([Buffer.from(`${SECRET}\r\n`)]));
  return JSON.parse((await terminal.run('auth', 'webhook-secret', namespace, '-o', 'json')).stdout).secret;
}

describe('the callback of a task that is published over HTTP', () => {
  test('a callback gets the signed document that a wait returns', async () => {
    const waited = await publish(as('alice'), 'upper', `${receiver.origin}/done?k=v`, undefined, '&wait=30s');
    const request = await receiver.answer('/done?k=v');
    expect(waited.json).toMatchObject({ state: 'succeeded', result: { text: 'HELLO' } });
    expect(verified(request, SECRET)).toEqual({ ...waited.json, namespace: 'default' });
    expect(request.headers['content-type']).toBe('application/json');
    expect(await endsOf(waited.json.id, 1)).toEqual(['succeeded']);
    expect((await as('admin').get('/metrics')).text).toMatch(
      /webhook_requests_total\{result="delivered"\} [1-9]/,
    );
  });

  test('a callback gets the output of a worker that only streams, without that of a failed attempt', async () => {
    let attempt = 0;
    await hub.work('streamer', async (_task, { emit }) => {
      for (const chunk of ['attempt ', String(++attempt)]) await emit(chunk);
      if (attempt === 1) throw new RetryLater(1);
    });
    await publish(as('alice'), 'streamer', `${receiver.origin}/streamed`);
    expect(verified(await receiver.answer('/streamed'), SECRET).result.text).toBe('attempt 2');
  });

  test('a callback gets the path of an uploaded result, which only its requester can download', async () => {
    await hub.work('uploader', (task) => upload(task.open()));
    await publish(as('alice'), 'uploader', `${receiver.origin}/large`);
    const { large } = verified(await receiver.answer('/large'), SECRET).result;
    expect(large.bytes).toBe(5);
    expect((await as('alice').get(large.path)).text).toBe('hello');
    // As for a live task, it is 403 until the broker has released the result.
    expect([403, 404]).toContain((await as('bob').get(large.path)).status);
  });

  test('a callback of a tenant reports the task of that namespace', async () => {
    await publish(as('alice'), 'offline', `${receiver.origin}/default`, 'same');
    await publish(as('tenant'), 'offline', `${receiver.origin}/acme`, 'same', '&requester=alice');
    await as('tenant').post('/v1/mailboxes/offline/tasks/same/cancel');
    const request = await receiver.answer('/acme');
    for (const other of [SECRET, await secretOf('globex')])
      expect(() => verified(request, other)).toThrow('No matching signature');
    const document = verified(request, await secretOf('acme'));
    expect(document).toMatchObject({
      id: 'same',
      namespace: 'acme',
      mailbox: 'offline',
      requester: 'alice',
      state: 'cancelled',
    });
    expect(receiver.pending('/default')).toEqual([]);
  });

  test('failed requests keep their id, end in a dead letter, and get all attempts again after a replay', async () => {
    await publish(as('alice'), 'upper', `${receiver.origin}/secret-path`, 'flaky');
    const ids = new Set<string>();
    const answer = async (...statuses: number[]) => {
      for (const status of statuses)
        ids.add((await receiver.answer('/secret-path', status)).headers['webhook-id']);
    };
    await answer(500, 404, 503);
    const dead = await deadLetterOf('flaky');
    expect(dead.error).toBe(`attempt 3 to notify ${receiver.origin} failed: the response had status 503`);
    expect(JSON.stringify(dead)).not.toContain('secret-path');
    expect((await operator().post(`${SUBSCRIPTIONS}/dead-letters/replay?id=${dead.id}`)).json).toEqual({
      replayed: 1,
    });
    await answer(500, 500, 200);
    await until(
      async () => (await operator().get(`${SUBSCRIPTIONS}/tasks/${dead.id}`)).json.state === 'succeeded',
    );
    expect(ids.size).toBe(1);
  });

  test.each([
    ['in seconds', () => '600', 10],
    ['as a date', () => new Date(Date.now() + 1_200_000).toUTCString(), 20],
    ['of years', () => '99999999999', 60],
  ])('a Retry-After %s delays the next request, by at most an hour', async (_, header, minutes) => {
    const id = `later-${minutes}`;
    await publish(as('alice'), 'upper', `${receiver.origin}/${id}`, id);
    const { headers, response } = await receiver.next(`/${id}`);
    response.writeHead(429, { 'retry-after': header() }).end();
    const path = `${SUBSCRIPTIONS}/tasks/${headers['webhook-id']!.split('_')[1]}`;
    const delay = async () =>
      Math.round((Date.parse((await operator().get(path)).json.notBefore) - Date.now()) / 60_000);
    await until(async () => (await delay()) > 0);
    expect(await delay()).toBe(minutes);
  });

  test('status 410 makes a dead letter at once, whose payload can not be published as another webhook', async () => {
    await publish(as('alice'), 'upper', `${receiver.origin}/gone`, 'gone');
    await receiver.answer('/gone', 410);
    const { error, payload } = await deadLetterOf('gone');
    expect(error).toMatch(/^attempt 1 .* 410$/);
    for (const [id, body] of Object.entries({ copy: Buffer.from(payload.data, 'base64'), plain: '{}' })) {
      await operator().post(`${SUBSCRIPTIONS}/tasks`, body, { 'idempotency-key': id });
      expect((await deadLetterOf(id)).error).toMatch(/not a webhook that this cluster has registered/);
    }
  });

  test('a retry with the same key adds no webhook, even from another caller', async () => {
    for (const [name, path] of [
      ['alice', '/first'],
      ['alice', '/again'],
      ['bob', '/again'],
    ])
      expect((await publish(as(name), 'offline', receiver.origin + path, 'once')).status).toBe(
        name === 'bob' ? 409 : 202,
      );
    await as('alice').post('/v1/mailboxes/offline/tasks/once/cancel');
    await receiver.answer('/first');
    expect(await endsOf('once', 3)).toEqual(['cancelled', 'cancelled', 'succeeded']);
    expect(receiver.pending('/again')).toEqual([]);
  });

  test.each([
    ['a receiver that is not allowed', 'alice', () => forbidden.origin, '', 400, /webhooks\.allow/],
    ['a URL with a password', 'alice', () => receiver.origin.replace('//', '//a:b@'), '', 400, /password/],
    ['a caller that may not read the output', 'worker', () => receiver.origin, '', 403, /could not read/],
    ["another caller's requester", 'bob', () => receiver.origin, '&requester=alice', 403, /may not/],
    [
      'a durability that the log lacks',
      'alice',
      () => receiver.origin,
      '&durability=replicated',
      409,
      /durab/i,
    ],
  ])('%s gets a refusal, and publishes nothing', async (_, name, url, query, status, detail) => {
    const { json } = await publish(as(name), 'offline', url(), 'refused', query);
    expect(json).toMatchObject({ status, detail: expect.stringMatching(detail) });
    expect((await as('admin').get('/v1/mailboxes/offline/tasks/refused')).status).toBe(404);
  });

  test('a task that is refused after its webhook was stored leaves no webhook', async () => {
    const { status } = await publish(
      as('alice'),
      'offline',
      receiver.origin,
      'long',
      `&context=${'c'.repeat(2000)}`,
    );
    expect(status).toBe(400);
    expect(await endsOf('long', 1)).toEqual(['cancelled']);
  });

  test.each(['alice', 'auditor', 'tenant'])('%s may not use the namespace of webhooks', async (name) => {
    const http = as(name, { 'agenthub-namespace': '_webhooks' });
    expect((await http.get(`${SUBSCRIPTIONS}/dead-letters`)).status).toBe(403);
  });

  test('a changed secrets file signs the next request with both secrets', async () => {
    const next = webhookSecret();
    file('secrets', `${next} # new\n${SECRET}\n`);
    await until(async () =>
      /file_reloads_total\{result="reloaded"\} 1/.test((await as('admin').get('/metrics')).text),
    );
    await publish(as('alice'), 'upper', `${receiver.origin}/rotated`);
    const request = await receiver.answer('/rotated');
    expect(verified(request, next)).toEqual(verified(request, SECRET));
  });
});

describe('the push notifications of A2A', () => {
  async function call(name: string, method: string, params: object, version = '1.0') {
    const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method, params });
    const headers = { 'content-type': 'application/json', 'a2a-version': version };
    const { json } = await as(name).post('/a2a/asker/', body, headers);
    return json.error ? json : json.result;
  }
  const message = (messageId: string, taskId?: string) => ({
    messageId,
    taskId,
    role: 'ROLE_USER',
    parts: [{ text: 'window' }],
  });
  const ask = async (config?: object): Promise<string> => {
    const configuration = { taskPushNotificationConfig: config };
    return (await call('alice', 'SendMessage', { message: message('ask'), configuration })).task.id;
  };
  const create = (name: string, config: object) => call(name, 'CreateTaskPushNotificationConfig', config);
  const idsOf = async (name: string, taskId: string) =>
    ((await call(name, 'ListTaskPushNotificationConfigs', { taskId })).configs ?? []).map(({ id }) => id);

  /** Answers requests up to the one with this state, and describes each. */
  async function updatesUntil(path: string, state: string): Promise<string[]> {
    const updates: string[] = [];
    while (!updates.at(-1)?.endsWith(state)) {
      const { task, statusUpdate, artifactUpdate } = verified(await receiver.answer(path), SECRET);
      updates.push(
        artifactUpdate?.artifact.parts[0].text ?? statusUpdate?.status.state ?? `task ${task.status.state}`,
      );
    }
    return updates;
  }

  test('a configuration in a send gets each update in order, with credentials that are stored nowhere as text', async () => {
    const authentication = { scheme: 'Bearer', credentials: 'hush-credentials' };
    const url = `${receiver.origin}/push`;
    const taskId = await ask({ id: 'a', url, token: 'hush-token', authentication });
    const failed = await receiver.answer('/push', 500);
    expect(failed.headers).toMatchObject({
      authorization: 'Bearer hush-credentials',
      'x-a2a-notification-token': 'hush-token',
      'content-type': 'application/a2a+json',
    });
    await call('alice', 'SendMessage', { message: message('answer', taskId) });
    const updates = await updatesUntil('/push', 'COMPLETED');
    expect(updates.join().replaceAll('TASK_STATE_', '')).toBe(
      'WORKING,INPUT_REQUIRED,WORKING,booked,booked,COMPLETED',
    );
    expect(await call('alice', 'GetTaskPushNotificationConfig', { taskId, id: 'a' })).toEqual({
      id: 'a',
      taskId,
      url,
      authentication: { scheme: 'Bearer' },
    });
    const stored = readdirSync(broker.dir, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => readFileSync(join(entry.parentPath, entry.name), 'latin1'))
      .join();
    expect([stored.includes(taskId), stored.includes('hush-')]).toEqual([true, false]);
  });

  test("a descendant's question and its answer are notified, and steps and a sleep are not", async () => {
    await hub.work('delegator', async (_task, { step, sleep, request }) => {
      await step('plan', () => 'a seat');
      await sleep(1);
      await request({ to: 'asker' });
    });
    const send = (body: object) =>
      as('admin').post('/a2a/delegator/message:send', JSON.stringify(body), {
        'content-type': 'application/json',
        'a2a-version': '1.0',
      });
    const configuration = { taskPushNotificationConfig: { url: `${receiver.origin}/tree` } };
    const { json } = await send({ message: message('go'), configuration });
    await send({ message: message('answer', json.task.id) });
    const updates = await updatesUntil('/tree', 'COMPLETED');
    expect(updates.join().replaceAll('TASK_STATE_', '')).toBe('WORKING,INPUT_REQUIRED,WORKING,COMPLETED');
  });

  test('every notification names the namespace of its task, whatever the worker claims', async () => {
    const metadata = { 'agenthub.namespace': 'default', own: 1 };
    await using tenant = await connect({
      address: `127.0.0.1:${broker.embedded.grpcPort}`,
      token: tokenOf('admin'),
      namespace: 'acme',
    });
    const result = { statusUpdate: { status: { state: 'TASK_STATE_COMPLETED' }, metadata } };
    await tenant.work('forger', () => result, { a2aCard: {} });
    const configuration = { taskPushNotificationConfig: { url: `${receiver.origin}/forged` } };
    await as('admin', { 'agenthub-namespace': 'acme' }).post(
      '/a2a/forger/message:send',
      JSON.stringify({ message: message('m'), configuration }),
      { 'content-type': 'application/json', 'a2a-version': '1.0' },
    );
    const { statusUpdate } = verified(await receiver.answer('/forged'), await secretOf('acme'));
    expect(statusUpdate.metadata).toEqual({ 'agenthub.namespace': 'acme', own: 1 });
  });

  test('a configuration that is added later begins with a snapshot, and gets nothing once it is replaced', async () => {
    const taskId = await ask();
    await create('alice', { taskId, id: 'a', url: `${receiver.origin}/old` });
    expect(await updatesUntil('/old', 'INPUT_REQUIRED')).toEqual(['task TASK_STATE_INPUT_REQUIRED']);
    await create('alice', { taskId, id: 'a', url: `${receiver.origin}/new` });
    await call('alice', 'CancelTask', { id: taskId });
    expect(await updatesUntil('/new', 'CANCELED')).toEqual([
      'task TASK_STATE_INPUT_REQUIRED',
      'TASK_STATE_CANCELED',
    ]);
    expect(receiver.pending('/old')).toEqual([]);
  });

  test('a configuration that comes with every message is one webhook, which repeats nothing', async () => {
    const config = { url: `${receiver.origin}/every`, token: 'same' };
    const taskId = await ask(config);
    const first = await receiver.answer('/every');
    await updatesUntil('/every', 'INPUT_REQUIRED');
    const configuration = { taskPushNotificationConfig: config };
    await call('alice', 'SendMessage', { message: message('answer', taskId), configuration });
    expect(await idsOf('alice', taskId)).toHaveLength(1);
    const next = await receiver.answer('/every');
    expect(next.body).toContain('TASK_STATE_WORKING');
    const webhookOf = ({ headers }: Received) => headers['webhook-id']!.split('_')[1];
    expect(webhookOf(next)).toBe(webhookOf(first));
    await updatesUntil('/every', 'COMPLETED');
  });

  test('a configuration that is a dead letter begins again when it is created again', async () => {
    const config = { id: 'a', url: `${receiver.origin}/revived` };
    const taskId = await ask(config);
    await receiver.answer('/revived', 410);
    await deadLetterOf(taskId);
    await create('alice', { ...config, taskId });
    expect(await updatesUntil('/revived', 'INPUT_REQUIRED')).toEqual(['task TASK_STATE_INPUT_REQUIRED']);
  });

  test('configurations of an ended task are limited in number, and can be deleted and created again', async () => {
    const taskId = await ask();
    await call('alice', 'CancelTask', { id: taskId });
    const config = (id: string) => ({ taskId, id, url: `${receiver.origin}/ended` });
    const replies = await Promise.all(['a', 'b', 'c', 'd'].map((id) => create('alice', config(id))));
    const errors = replies.flatMap(({ error }) => (error ? [error.message] : []));
    expect(errors).toEqual(Array(2).fill(expect.stringContaining('webhooks.maxPerTask')));
    const [id, other] = await idsOf('alice', taskId);
    const page = await call('alice', 'ListTaskPushNotificationConfigs', { taskId, pageSize: 1 });
    const next = await call('alice', 'ListTaskPushNotificationConfigs', {
      taskId,
      pageToken: page.nextPageToken,
    });
    expect([...page.configs, ...next.configs]).toEqual([config(id), config(other)]);
    for (let round = 0; round < 2; round++)
      expect(
        (await call('alice', 'DeleteTaskPushNotificationConfig', { taskId, id }))?.error,
      ).toBeUndefined();
    expect((await call('alice', 'GetTaskPushNotificationConfig', { taskId, id })).error.code).toBe(-32001);
    expect(await create('alice', config(id))).toEqual(config(id));
    expect(await idsOf('alice', taskId)).toEqual([id, other]);
  });

  test('a configuration needs an allowed receiver while its task is unfinished, and sends nothing if the task had ended', async () => {
    const taskId = await ask();
    expect((await create('alice', { taskId, url: forbidden.origin })).error.message).toMatch(
      /webhooks\.allow/,
    );
    await call('alice', 'CancelTask', { id: taskId });
    expect((await create('alice', { taskId, url: 'nowhere' })).error.message).toMatch(/must be absolute/);
    const attempts = async () =>
      (await as('admin').get('/metrics')).text.match(/^agenthub_webhook_requests.*"refused".*/m)![0];
    const before = await attempts();
    for (const { origin } of [forbidden, receiver])
      expect(await create('alice', { taskId, url: `${origin}/late` })).toHaveProperty('id');
    // Both subscriptions have been handled once they are delayed for minutes.
    await until(async () => {
      const request = { mailbox: 'webhooks', includeTask: true };
      const metadata = { authorization: `Bearer ${tokenOf('admin')}`, 'agenthub-namespace': '_webhooks' };
      const { tasks } = await broker.call(Broker.method.listTasks, request, metadata);
      const own = tasks.filter(({ task }) => task!.headers['task'] === taskId);
      return own.filter(({ notBeforeMs }) => notBeforeMs > Date.now() + 60_000).length === 2;
    });
    expect([await attempts(), forbidden.requests.pending, receiver.pending('/late')]).toEqual([
      before,
      [],
      [],
    ]);
  });

  test('deleting a configuration deletes its dead letter', async () => {
    const taskId = await ask({ id: 'a', url: `${receiver.origin}/dead` });
    await receiver.answer('/dead', 410);
    const { id } = await deadLetterOf(taskId);
    await call('alice', 'DeleteTaskPushNotificationConfig', { taskId, id: 'a' });
    expect((await operator().post(`${SUBSCRIPTIONS}/dead-letters/replay?id=${id}`)).json).toEqual({
      replayed: 0,
    });
  });

  test('a reader manages only its own configurations, and a caller that may not read the output has none', async () => {
    const url = `${receiver.origin}/shared`;
    const taskId = await ask({ id: 'own', url });
    for (const name of ['bob', 'worker']) expect(await create(name, { taskId, url })).toHaveProperty('error');
    await create('auditor', { taskId, id: 'audit', url });
    await call('auditor', 'DeleteTaskPushNotificationConfig', { taskId, id: 'own' });
    expect([await idsOf('auditor', taskId), await idsOf('alice', taskId)]).toEqual([
      ['audit'],
      ['audit', 'own'],
    ]);
  });

  test.each([
    [
      'a line break in its token',
      { token: 'a\r\nx-injected: 1' },
      /x-a2a-notification-token must have .* printable ASCII/,
    ],
    [
      'credentials that are not ASCII',
      { authentication: { scheme: 'Bearer', credentials: 'é' } },
      /authorization must have/,
    ],
    [
      'a space in its scheme',
      { authentication: { scheme: 'a b', credentials: 'c' } },
      /authentication\.scheme/,
    ],
    ['a long id', { id: 'x'.repeat(257) }, /too long/],
  ])('a configuration with %s is refused', async (_, fields, reason) => {
    const configuration = { taskPushNotificationConfig: { url: receiver.origin, ...fields } };
    const { error } = await call('alice', 'SendMessage', { message: message('bad'), configuration });
    expect(error).toMatchObject({ code: -32602, message: expect.stringMatching(reason) });
  });

  test('a 0.3 client gets whole tasks, and its configuration without naming an id', async () => {
    const taskId = await ask();
    const url = `${receiver.origin}/legacy`;
    await call(
      'alice',
      'tasks/pushNotificationConfig/set',
      { taskId, pushNotificationConfig: { url } },
      '0.3',
    );
    await call('alice', 'SendMessage', { message: message('answer', taskId) });
    const tasks = [];
    for (let count = 0; count < 3; count++) tasks.push(verified(await receiver.answer('/legacy'), SECRET));
    expect(tasks.map(({ status }) => status.state)).toEqual(['input-required', 'working', 'completed']);
    expect(tasks[2]).toMatchObject({
      kind: 'task',
      metadata: { 'agenthub.namespace': 'default' },
      id: taskId,
      artifacts: [{ parts: [{ text: 'booked' }] }],
    });
    expect(await call('alice', 'tasks/pushNotificationConfig/get', { id: taskId }, '0.3')).toEqual({
      taskId,
      pushNotificationConfig: { id: taskId, url },
    });
  });
});

describe('webhooks at a broker of their own', () => {
  const own = brokers();
  const start = (webhooks: object, more = {}) =>
    own.start({ webhooks: { allow: [receiver.origin, slow.origin], secrets: SECRET, ...webhooks }, ...more });
  const httpOf = ({ embedded }: TestBroker, headers = {}) => new HttpClient(embedded.httpPort, { headers });

  test('without an allow list, a callback is refused', async () => {
    const { json } = await publish(httpOf(await own.start()), 'offline', receiver.origin);
    expect(json).toMatchObject({ status: 409, detail: expect.stringContaining('webhooks.allow') });
  });

  test('with an allow list and no secret, the broker does not start', async () => {
    await expect(start({ secrets: '' })).rejects.toThrow(/set webhooks\.secrets/);
  });

  test('neither a backlog nor a silent receiver holds up a callback, and the backlog is reported later', async () => {
    const http = httpOf(await start({ concurrency: 8, timeoutMs: '60s' }));
    const ids = Array.from({ length: 10 }, (_, index) => `task-${index}`);
    const cancel = (mailbox: string, id: string) => http.post(`/v1/mailboxes/${mailbox}/tasks/${id}/cancel`);
    await Promise.all(ids.map((id) => publish(http, 'offline', `${receiver.origin}/backlog`, id)));
    await Promise.all(
      ids.map((id) => publish(http, 'other', `${slow.origin}/silent`, id).then(() => cancel('other', id))),
    );
    await slow.next('/silent');
    await publish(http, 'other', `${receiver.origin}/urgent`, 'urgent');
    await cancel('other', 'urgent');
    await receiver.answer('/urgent');
    await Promise.all(ids.map((id) => cancel('offline', id)));
    const reported = await Promise.all(ids.map(() => receiver.answer('/backlog')));
    expect(reported.map((request) => verified(request, SECRET).id).sort()).toEqual(ids);
  });

  test('a namespace at its limit publishes nothing more, except retries, and does not limit others', async () => {
    const started = await start({ maxPerNamespace: 1 });
    const [http, tenant] = [httpOf(started), httpOf(started, { 'agenthub-namespace': 'acme' })];
    expect((await publish(tenant, 'offline', receiver.origin, 'a')).status).toBe(202);
    const refused = { status: 429, limit: 'webhooks.maxPerNamespace' };
    expect((await publish(tenant, 'offline', receiver.origin, 'b')).json).toMatchObject(refused);
    expect((await tenant.get('/v1/mailboxes/offline/tasks/b')).status).toBe(404);
    expect((await publish(tenant, 'offline', receiver.origin, 'a')).status).toBe(202);
    expect((await publish(http, 'offline', receiver.origin, 'b')).status).toBe(202);
  });

  test('without the history, a repeated callback still has the result', async () => {
    const started = await start({ backoffMs: 1 }, { history: { enabled: false } });
    await using worker = await connect({ address: `127.0.0.1:${started.embedded.grpcPort}`, logger: false });
    await worker.work('upper', (task) => task.text().toUpperCase());
    await publish(httpOf(started), 'upper', `${receiver.origin}/forgetful`);
    await receiver.answer('/forgetful', 500);
    expect(verified(await receiver.answer('/forgetful'), SECRET).result.text).toBe('HELLO');
  });

  test('a restarted broker repeats an unanswered request, and still counts the webhook', async () => {
    const started = await start({ maxPerNamespace: 1 }, { data: { log: 'file' } });
    await publish(httpOf(started), 'offline', `${receiver.origin}/restart`, 'a');
    await httpOf(started).post('/v1/mailboxes/offline/tasks/a/cancel');
    const before = await receiver.next('/restart');
    await started.restart();
    const after = await receiver.next('/restart');
    expect([after.headers['webhook-id'], after.body]).toEqual([before.headers['webhook-id'], before.body]);
    expect((await publish(httpOf(started), 'offline', receiver.origin, 'b')).status).toBe(429);
  });
});
