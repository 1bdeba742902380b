import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { silent } from '../../../src/std/logger.ts';
import type { Settings, TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import type { Reply } from '../../support/clients/http-api.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';

const ROOT = 'token-of-the-administrator';
const ACME = 'token-of-the-admin-of-acme';
const tokenOf = (principal: string): string => `token-of-only-${principal}`;
const PARTIAL = ['stats', 'listMailboxes', 'listAgents'];
const AGE = expect.any(Number);
const NONE = { mailboxes: 0, tasks: 0, top: [] };

const hubs: Hub[] = [];
afterEach(() => Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 }))));
const single = brokers();
const cluster = clusters();
let nats: NatsServer;
let dir: string;
let settings: Settings;

beforeAll(async () => {
  nats = await NatsServer.start();
  dir = mkdtempSync(join(tmpdir(), 'agenthub-overview-'));
  const [tokensFile, policyFile] = [join(dir, 'tokens'), join(dir, 'policy.yaml')];
  const tokens = [`${ACME} boss namespace=acme`, ...PARTIAL.map((name) => `${tokenOf(name)} ${name}`)];
  const rules = [
    { who: ['token:boss'], be: ['*'], publish: ['*'], manage: ['*'], admin: ['*'] },
    ...PARTIAL.map((name) => ({ who: [`token:${name}`], admin: [name] })),
  ];
  writeFileSync(tokensFile, tokens.join('\n'));
  writeFileSync(policyFile, JSON.stringify({ rules }));
  settings = { shards: 6, auth: { tokensFile, policyFile, adminTokens: ROOT } };
});

afterAll(async () => {
  await nats.remove();
  rmSync(dir, { recursive: true, force: true });
});

function httpOf({ embedded }: TestBroker, token: string): HttpClient {
  return new HttpClient(embedded.httpPort, { headers: { authorization: `Bearer ${token}` } });
}

/** Polls until the cached document has caught up. */
async function documentWhen(http: HttpClient, path: string, isReady: (json: Reply['json']) => boolean) {
  let json: Reply['json'];
  await until(async () => isReady((json = (await http.get(path)).json)));
  return json;
}

/** Leaves tasks in every state in the default namespace, and a few with the same names in `acme`. */
async function populate(publisher: TestBroker, worker: TestBroker): Promise<void> {
  const http = httpOf(publisher, ROOT);
  const address = `127.0.0.1:${worker.embedded.grpcPort}`;
  const hub = await connect({ address, token: ROOT, agent: 'lead', logger: silent });
  hubs.push(hub);
  const { promise: isHeld, resolve: held } = Promise.withResolvers<void>();
  await hub.work('echo', () => 'done');
  await hub.work('delegating', async (_task, { request }) => (await request({ to: 'echo' })).text());
  await hub.work('asking', (_task, { suspend }) => suspend('Which one?'));
  await hub.work('failing', () => Promise.reject(new Error('out of paper')));
  await hub.work('holding', () => new Promise(() => held()));
  for (const mailbox of ['delegating', 'asking', 'failing'])
    await http.post(`/v1/mailboxes/${mailbox}/tasks?requester=ann&maxAttempts=1&wait=1m`);
  await hub.publish({ to: 'holding', requester: '' });
  await isHeld;
  for (const mailbox of ['echo', 'empty']) await http.post(`/v1/mailboxes/${mailbox}/pause`);
  for (const mailbox of ['echo', 'nobody', 'nobody', 'type:ocr']) await http.publish(mailbox);
  await http.publish('later', '', 'delay=1h');
  const acme = httpOf(publisher, ACME);
  for (const id of ['1', '2', '3', '3'])
    await acme.post('/v1/mailboxes/nobody/tasks?requester=ann', '', { 'idempotency-key': id });
}

async function checkDefaultNamespace(http: HttpClient): Promise<void> {
  const overview = await documentWhen(http, '/v1/overview', ({ samples }) => samples.at(-1)?.queued === 5);
  expect(overview).toMatchObject({
    totals: { mailboxes: 9, queued: 5, running: 1, suspended: 1, deadLetters: 1, workers: 5 },
    latency: { processing: { count: 2 }, endToEnd: { count: 2 } },
    missingPools: [],
    missingBrokers: [],
  });
  expect(overview.attention).toEqual({
    unserved: {
      mailboxes: 2,
      tasks: 3,
      top: [
        { mailbox: 'nobody', tasks: 2, oldestMs: AGE },
        { mailbox: 'type:ocr', tasks: 1, oldestMs: AGE },
      ],
    },
    unaccepted: NONE,
    stopped: NONE,
    outage: NONE,
    growing: NONE,
    paused: {
      mailboxes: 2,
      tasks: 1,
      top: [
        { mailbox: 'echo', tasks: 1, oldestMs: AGE },
        { mailbox: 'empty', tasks: 0 },
      ],
    },
    deadLetters: { mailboxes: 1, tasks: 1, top: [{ mailbox: 'failing', tasks: 1 }] },
    held: NONE,
    setAside: NONE,
    skipping: NONE,
    questions: { mailboxes: 1, tasks: 1, top: [{ mailbox: 'asking', tasks: 1, oldestMs: AGE }] },
  });
  expect(overview.samples.at(-1)).toMatchObject({ at: expect.stringMatching(/:\d\d\.000Z$/), running: 1 });
  for (const name of ['accepted', 'completed', 'failed', 'p99'])
    expect(overview.samples.some((sample: Record<string, number>) => sample[name]! > 0)).toBe(true);

  const listed: { mailbox: string; queued: number }[] = (await http.get('/v1/mailboxes')).json.mailboxes;
  const forTasks = listed.filter(({ mailbox }) => !/^(dead|reply):/.test(mailbox));
  expect([forTasks.length, forTasks.reduce((sum, { queued }) => sum + queued, 0)]).toEqual([9, 5]);

  const flows = [
    ['', 'nobody', 2],
    ...['echo', 'holding', 'later', 'type:ocr'].map((mailbox) => ['', mailbox, 1]),
    ...['asking', 'delegating', 'failing'].map((mailbox) => ['ann', mailbox, 1]),
    ['lead', 'echo', 1],
  ].map(([requester, mailbox, tasks]) => ({ requester, mailbox, tasks }));
  expect((await http.get('/v1/flows')).json).toEqual({ flows, windowMs: 600_000, truncated: false });
}

async function checkAcme(http: HttpClient): Promise<void> {
  const { samples, ...overview } = await documentWhen(
    http,
    '/v1/overview',
    (json) => json.samples.at(-1)?.queued === 3,
  );
  expect(overview).toEqual({
    totals: { mailboxes: 1, queued: 3, running: 0, suspended: 0, deadLetters: 0, workers: 0 },
    attention: {
      unserved: { mailboxes: 1, tasks: 3, top: [{ mailbox: 'nobody', tasks: 3, oldestMs: AGE }] },
      unaccepted: NONE,
      stopped: NONE,
      outage: NONE,
      growing: NONE,
      paused: NONE,
      deadLetters: NONE,
      questions: NONE,
      held: NONE,
      setAside: NONE,
      skipping: NONE,
    },
    problems: [],
    missingPools: [],
    missingBrokers: [],
  });
  expect(Object.keys(samples.at(-1))).toEqual(['at', 'accepted', 'queued', 'running']);
  expect(samples.some(({ accepted }: { accepted: number }) => accepted > 0)).toBe(true);
  expect((await http.get('/v1/flows')).json.flows).toEqual([
    { requester: 'ann', mailbox: 'nobody', tasks: 3 },
  ]);
}

test('on one broker, each namespace gets its own overview and flows', async () => {
  const broker = await single.start(settings);
  await populate(broker, broker);
  await Promise.all([checkDefaultNamespace(httpOf(broker, ROOT)), checkAcme(httpOf(broker, ACME))]);
});

test('on three brokers, each broker answers for the whole cluster', async () => {
  const started = await cluster.start(nats, 3, settings);
  await until(() => started.served.join() === '2,2,2');
  await populate(started.brokers[0]!, started.brokers[1]!);
  await Promise.all(
    started.brokers.flatMap((broker) => [
      checkDefaultNamespace(httpOf(broker, ROOT)),
      checkAcme(httpOf(broker, ACME)),
    ]),
  );
});

test('the overview needs both stats and listMailboxes, and the flows need listAgents', async () => {
  const broker = await single.start(settings);
  const statuses = (path: string): Promise<number[]> =>
    Promise.all(PARTIAL.map(async (name) => (await httpOf(broker, tokenOf(name)).get(path)).status));
  expect(await statuses('/v1/overview')).toEqual([403, 403, 403]);
  expect(await statuses('/v1/flows')).toEqual([403, 403, 200]);
  expect((await httpOf(broker, ROOT).get('/v1/overview?namespace=acme')).status).toBe(400);
});
