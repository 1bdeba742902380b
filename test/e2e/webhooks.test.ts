/** Webhooks in a cluster of processes. The short forms are in test/integration. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { connect } from '../../src/client/index.ts';
import { HttpClient } from '../support/clients/http-api.ts';
import { until } from '../support/inbox.ts';
import { ProcessCluster } from '../support/brokers/process-cluster.ts';
import { CliProcess, ServeProcess } from '../support/brokers/serve.ts';
import { verified, WebhookReceiver, webhookSecret } from '../support/clients/webhook-receiver.ts';

const SECRET = webhookSecret();
const receiver = new WebhookReceiver();
let cluster: ProcessCluster;

beforeAll(async () => {
  await receiver.start();
  const flags = ['--webhooks-allow', receiver.origin, '--webhooks-secrets', SECRET];
  cluster = new ProcessCluster([...flags, '--webhooks-timeout-ms', '60s']);
  await cluster.start();
}, 60_000);

afterAll(async () => {
  await cluster.remove();
  receiver.close();
});

const httpOf = (index: number, headers = {}) =>
  new HttpClient(cluster.backends[index]!.httpPort, { headers });

async function call(index: number, method: string, params: object) {
  const headers = { 'content-type': 'application/json', 'a2a-version': '1.0' };
  const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method, params });
  const { json } = await httpOf(index).post('/a2a/counter/', body, headers);
  expect(json.error).toBeUndefined();
  return json.result;
}

test('`agenthub dead` lists and replays a webhook', async () => {
  const task = await httpOf(0).publish('offline', '', `callback=${receiver.origin}/gone`);
  await httpOf(1).post(`${task}/cancel`);
  const refused = await receiver.answer('/gone', 410);
  const env = {
    AGENTHUB_CLIENT_NAMESPACE: '_webhooks',
    AGENTHUB_CLIENT_HOST: '127.0.0.1',
    AGENTHUB_CLIENT_PORT: `${cluster.backends[0]!.grpcPort}`,
  };
  const dead = (...args: string[]) => new CliProcess(['dead', ...args], env).ended;
  await until(async () => {
    const { code, stdout, stderr } = await dead('ls', 'webhooks', '-o', 'json');
    if (code !== 0) throw new Error(stderr);
    return stdout.includes('status 410');
  });
  expect(await dead('replay', 'webhooks', '--all')).toMatchObject({ code: 0 });
  expect((await receiver.answer('/gone')).headers['webhook-id']).toBe(refused.headers['webhook-id']);
}, 60_000);

test('after the sending broker is killed, another one repeats only the unanswered notification, and sends the rest', async () => {
  await using hub = await connect({ address: cluster.address, logger: false });
  await hub.work('counter', function* () {
    yield* ['1', '2', '3', '4'];
  });
  const message = { messageId: 'm', role: 'ROLE_USER', parts: [{ text: 'count' }] };
  const configuration = { taskPushNotificationConfig: { id: 'push', url: `${receiver.origin}/push` } };
  const { task } = await call(0, 'SendMessage', { message, configuration });
  const requests = [await receiver.answer('/push'), await receiver.answer('/push')];
  const unanswered = await receiver.next('/push');
  const metrics = await Promise.all([0, 1, 2].map((index) => httpOf(index).get('/metrics')));
  const sender = metrics.findIndex(({ text }) =>
    /webhook_requests_total\{result="delivered".*\} [23]/.test(text),
  );
  await cluster.killBroker(sender);

  while (!requests.at(-1)!.body.includes('COMPLETED')) requests.push(await receiver.answer('/push'));
  const updates = requests.map((request) => verified(request, SECRET));
  expect(
    updates.map(
      ({ statusUpdate, artifactUpdate }) =>
        statusUpdate?.status.state ?? artifactUpdate.artifact.parts[0].text,
    ),
  ).toEqual(['TASK_STATE_WORKING', '1', '2', '3', '4', '1234', 'TASK_STATE_COMPLETED']);
  expect(requests[2]!.headers['webhook-id']).toBe(unanswered.headers['webhook-id']);
  expect(new Set(requests.map(({ headers }) => headers['webhook-id'])).size).toBe(requests.length);

  const [one, other] = [(sender + 1) % 3, (sender + 2) % 3];
  const named = { taskId: task.id, id: 'push' };
  expect(await call(one, 'GetTaskPushNotificationConfig', named)).toMatchObject(named);
  await call(other, 'DeleteTaskPushNotificationConfig', named);
  expect((await call(one, 'ListTaskPushNotificationConfigs', { taskId: task.id })).configs ?? []).toEqual([]);
}, 60_000);

test('webhooks that have lost their broker twice do not wait for each other', async () => {
  await using open = new AsyncDisposableStack();
  const dir = open.adopt(mkdtempSync(join(tmpdir(), 'agenthub-webhooks-')), (path) =>
    rmSync(path, { recursive: true }),
  );
  const own = open.adopt(await new WebhookReceiver().start(), (one) => one.close());
  const flags = [
    ...['--webhooks-allow', own.origin, '--webhooks-secrets', SECRET, '--webhooks-timeout-ms', '60s'],
    ...['--shards', '4', '--session-grace-ms', '2s'],
  ];
  const start = async () =>
    open.adopt(await ServeProcess.start(dir, flags), async (one) => void (await one.end('SIGKILL')));
  let broker = await start();
  const http = (headers = {}) => new HttpClient(Number(broker.http.split(':').at(-1)), { headers });
  const paths = Array.from({ length: 20 }, (_, index) => `/${index}`);
  for (const path of paths)
    await http().post(`${await http().publish('offline', '', `callback=${own.origin}${path}`)}/cancel`);

  // No request is answered. One at a time, three grace periods apart, they would take longer than this test may.
  for (let losses = 0; losses < 2; losses++) {
    await Promise.all(paths.map((path) => own.next(path)));
    // The log is in order, so the leases are durable when a later write to their mailbox is.
    await http({ 'agenthub-namespace': '_webhooks' }).publish('webhooks', '', 'delay=1h');
    await broker.end('SIGKILL');
    broker = await start();
  }
  const requests = await Promise.all(paths.map((path) => own.next(path)));
  expect(requests.map((request) => verified(request, SECRET).state)).toEqual(paths.map(() => 'cancelled'));
}, 60_000);
