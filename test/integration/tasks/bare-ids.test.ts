import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect, upload } from '../../../src/client/index.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { TestCluster } from '../../support/brokers/cluster.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';

const POLICY = `
rules:
  - { who: ['token:clerk'], be: [clerk], publish: ['*'], read: ['type:audit'] }
`;
const tokenOf = (name: string) => `the-secret-token-of-${name}`;
const refusal = (id: string, mailboxes: string) => ({
  code: 'invalid',
  message: `the id ${id} matches tasks in several mailboxes: ${mailboxes}; name the mailbox`,
});

const dir = mkdtempSync(join(tmpdir(), 'agenthub-bare-ids-'));
let nats: NatsServer;
let cluster: TestCluster;

beforeAll(async () => {
  nats = await NatsServer.start();
  const [tokensFile, policyFile] = [join(dir, 'tokens'), join(dir, 'policy.yaml')];
  writeFileSync(tokensFile, `${tokenOf('clerk')} clerk`);
  writeFileSync(policyFile, POLICY);
  const auth = { tokensFile, policyFile, adminTokens: tokenOf('admin') };
  cluster = new TestCluster(nats, { shards: 4, auth });
  for (let count = 0; count < 2; count++) await cluster.add();
  await until(() => cluster.served.every((shards) => shards === 2));
}, 60_000);

afterAll(async () => {
  await cluster.remove();
  await nats.remove();
  rmSync(dir, { recursive: true });
});

const address = (): string => `127.0.0.1:${cluster.brokers[0]!.embedded.grpcPort}`;

function open(name = 'admin', namespace = 'default'): Promise<Hub> {
  const agent = name === 'admin' ? {} : { agent: name };
  return connect({ address: address(), token: tokenOf(name), namespace, logger: false, ...agent });
}

function cli(...args: string[]) {
  return new TestTerminal({ AGENTHUB_CLIENT_TOKEN: tokenOf('admin') }).run(...args, '--broker', address());
}

/** Two mailboxes of the default namespace, whose owners are the same broker or not. */
function mailboxPair(hasOneOwner: boolean): [string, string] {
  const others = Array.from({ length: 50 }, (_, number) => `b${number}`);
  return ['a', others.find((name) => (cluster.ownerOf(name) === cluster.ownerOf('a')) === hasOneOwner)!];
}

test.each([true, false])('an id that matches two tasks is refused (one broker has both: %s)', async (one) => {
  const [id, mailboxes] = [`order-${one}`, mailboxPair(one)];
  await using hub = await open();
  for (const to of mailboxes) await hub.publish({ to, id });
  const refused = refusal(id, mailboxes.join(', '));
  await expect(hub.cancel({ id })).rejects.toMatchObject(refused);
  await expect(hub.getTask({ id })).rejects.toMatchObject(refused);
  await expect(hub.call(Broker.method.getTaskTree, { taskId: id })).rejects.toMatchObject(refused);
  for (const verb of ['get', 'why', 'tree', 'cancel'])
    expect(await cli('task', verb, id)).toMatchObject({
      code: 2,
      stderr: expect.stringContaining(refused.message),
    });

  expect(await hub.cancel({ mailbox: mailboxes[0], id })).toBe('cancelled');
  expect(await hub.getTask({ id })).toMatchObject({ mailbox: mailboxes[1], state: 'queued' });
  expect(await hub.cancel({ id })).toBe('cancelled');
});

test('the tasks of another namespace are no candidates', async () => {
  await using hub = await open();
  await using tenant = await open('admin', 'acme');
  await hub.publish({ to: 'type:ship', id: 'shared' });
  for (const to of ['type:bill', 'type:pack']) await tenant.publish({ to, id: 'shared' });
  await expect(tenant.cancel({ id: 'shared' })).rejects.toMatchObject(
    refusal('shared', 'type:bill, type:pack'),
  );
  expect(await hub.cancel({ id: 'shared' })).toBe('cancelled');
});

test('the candidates are the tasks that the caller may see, even if it may cancel only one', async () => {
  await using admin = await open();
  await using clerk = await open('clerk');
  for (const to of ['type:audit', 'type:secret']) await admin.publish({ to, id: 'case' });
  expect(await clerk.cancel({ id: 'case' })).toBe('not_found');
  await clerk.publish({ to: 'type:file', id: 'case' });
  await expect(clerk.cancel({ id: 'case' })).rejects.toMatchObject(refusal('case', 'type:audit, type:file'));
  await admin.cancel({ mailbox: 'type:audit', id: 'case' });
  expect(await clerk.cancel({ id: 'case' })).toBe('cancelled');
});

test('a task that is still being uploaded is a candidate of cancel', async () => {
  await using hub = await open();
  const source = new PassThrough();
  await hub.publish({ to: 'type:print', id: 'scan' });
  const uploaded = hub.publish({ to: 'type:ocr', id: 'scan', payload: upload(source) });
  await expect(hub.cancel({ id: 'scan' })).rejects.toMatchObject(refusal('scan', 'type:ocr, type:print'));
  await hub.cancel({ mailbox: 'type:print', id: 'scan' });
  const stopped = expect(uploaded).rejects.toMatchObject({ code: 'cancelled' });
  expect(await hub.cancel({ id: 'scan' })).toBe('cancelled');
  await stopped;
});

test('task result takes only the result of the named mailbox', async () => {
  await using hub = await open();
  for (const to of ['north', 'south']) {
    await hub.work(to, () => `from ${to}`);
    await hub.publish({ to, id: 'report', requester: 'reader' });
  }
  await until(async () => {
    const { mailboxes } = await hub.call(Admin.method.listMailboxes, { prefix: 'reply:reader' });
    return mailboxes.reduce((sum, { queued }) => sum + queued, 0n) === 2n;
  });
  const { stderr } = await cli('task', 'result', 'reader', 'report');
  expect(stderr).toContain(refusal('report', 'north, south').message);
  for (const mailbox of ['south', 'north']) {
    const { stdout } = await cli('task', 'result', 'reader', 'report', '--mailbox', mailbox, '--raw');
    expect(stdout).toBe(`from ${mailbox}`);
  }
});
