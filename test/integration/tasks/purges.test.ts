import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { TestCluster } from '../../support/brokers/cluster.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { WebhookReceiver, webhookSecret } from '../../support/clients/webhook-receiver.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';

const PURGED = { outcome: 'cancelled', error: 'the task was purged' };

const receiver = new WebhookReceiver();
const dir = mkdtempSync(join(tmpdir(), 'agenthub-purges-'));
let nats: NatsServer;
let cluster: TestCluster;

beforeAll(async () => {
  [nats] = await Promise.all([NatsServer.start(), receiver.start()]);
  const secretsFile = join(dir, 'secrets');
  writeFileSync(secretsFile, webhookSecret());
  cluster = new TestCluster(nats, { shards: 2, webhooks: { allow: [receiver.origin], secretsFile } });
  for (let count = 0; count < 2; count++) await cluster.add();
  await until(() => cluster.served.every((shards) => shards === 1));
}, 60_000);

afterAll(async () => {
  await cluster.remove();
  await nats.remove();
  receiver.close();
  rmSync(dir, { recursive: true });
});

function hubAt(broker: number, namespace = 'default'): Promise<Hub> {
  const address = `127.0.0.1:${cluster.brokers[broker]!.embedded.grpcPort}`;
  return connect({ address, namespace, logger: false });
}

async function untilState(hub: Hub, mailbox: string, id: string, state: string): Promise<void> {
  await until(async () => (await hub.getTask({ mailbox, id }))?.state === state);
}

test.each([0, 1])('a purge cancels the requests of one namespace, at broker %i', async (broker) => {
  const to = `type:misspelt-${broker}`;
  await using hub = await hubAt(broker, 'acme');
  await using other = await hubAt(broker);
  const spared = other.request({ to, id: 'queued' });
  const failures = [
    hub.request({ to, id: 'queued' }),
    hub.request({ to, id: 'delayed', delay: 600_000 }),
    hub.request({ to, id: 'kept', keepResult: true }),
  ].map((request) => request.catch((error: unknown) => error));
  await untilState(hub, to, 'delayed', 'delayed');
  await untilState(hub, to, 'kept', 'queued');
  await untilState(other, to, 'queued', 'queued');

  expect(await hub.call(Admin.method.purgeMailbox, { mailbox: to })).toMatchObject({ purged: 3n });
  for (const failure of failures) expect(await failure).toMatchObject({ result: PURGED });
  await expect(hub.request({ to, id: 'kept', keepResult: true })).rejects.toMatchObject({ result: PURGED });
  await other.work(to, () => 'done');
  expect((await spared).text()).toBe('done');
});

test('a purge cancels the request of a suspended task', async () => {
  await using hub = await hubAt(0);
  await hub.work('asker', (_task, { suspend }) => suspend('Which seat?'));
  const failure = hub.request({ to: 'asker', id: 'seat' }).catch((error: unknown) => error);
  await untilState(hub, 'asker', 'seat', 'suspended');
  await hub.call(Admin.method.purgeMailbox, { mailbox: 'asker' });
  expect(await failure).toMatchObject({ result: PURGED });
});

test('a purge ends the stream of a task', async () => {
  await using hub = await hubAt(0);
  const events = Array.fromAsync(hub.stream({ to: 'teller', id: 'tale' }));
  await untilState(hub, 'teller', 'tale', 'queued');
  await hub.call(Admin.method.purgeMailbox, { mailbox: 'teller' });
  expect(await events).toMatchObject([{ kind: 'end', result: PURGED }]);
});

test('a purge ends an HTTP wait, and calls the webhook', async () => {
  await using hub = await hubAt(0);
  const http = new HttpClient(cluster.brokers[1]!.embedded.httpPort);
  const callback = encodeURIComponent(`${receiver.origin}/done`);
  const headers = { 'idempotency-key': 'page' };
  const waited = http.post(`/v1/mailboxes/scanner/tasks?wait=1m&callback=${callback}`, '', headers);
  await untilState(hub, 'scanner', 'page', 'queued');
  await hub.call(Admin.method.purgeMailbox, { mailbox: 'scanner' });
  const document = { id: 'page', state: 'cancelled', error: PURGED.error };
  expect((await waited).json).toMatchObject(document);
  expect(JSON.parse((await receiver.answer('/done')).body)).toMatchObject(document);
});
