import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, jest, test } from '@jest/globals';
import { silent } from '../../../src/std/logger.ts';
import type { Logger } from '../../../src/std/logger.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { BusyPolicy } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { connect } from '../../../src/client/index.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';

const RARELY = { cron: '0 7 29 2 *', timeZone: 'Europe/Berlin' };
const OFTEN = { cron: '* * * * * *', timeZone: '' };
const TASKS = '/v1/mailboxes/reports/tasks';
const SCHEDULE = `${TASKS}/digest`;

const { start } = brokers();
const dir = mkdtempSync(join(tmpdir(), 'agenthub-schedules-'));

afterAll(() => rmSync(dir, { recursive: true }));

function httpOf({ embedded }: TestBroker): HttpClient {
  return new HttpClient(embedded.httpPort);
}

async function publish(broker: TestBroker, fields: object): Promise<void> {
  const { ack } = await broker.call(Broker.method.publish, {
    tasks: [{ to: 'reports', id: 'digest', ...fields }],
  });
  expect(ack?.refused).toEqual([]);
}

async function cli({ embedded }: TestBroker, command: string): Promise<string> {
  const terminal = new TestTerminal({});
  await terminal.run(...command.split(' '), '--broker', `127.0.0.1:${embedded.grpcPort}`);
  return terminal.stdout.text + terminal.stderr.text;
}

async function skipsOf(broker: TestBroker, reason: string): Promise<number> {
  const { text } = await httpOf(broker).get('/metrics');
  return Number(new RegExp(`skipped_occurrences_total.*"${reason}"} (\\d+)`).exec(text)?.[1]);
}

test('the list has only schedules, with their times', async () => {
  const broker = await start();
  await publish(broker, { repeat: RARELY });
  await publish(broker, { id: 'later', delayMs: 3_600_000 });
  const { json } = await httpOf(broker).get('/v1/schedules?actions=true&pageSize=1');
  expect(json.schedules).toMatchObject([{ id: 'digest', ...RARELY, actions: ['cancel', 'run'] }]);
  expect(json.nextPageToken).toBeUndefined();
  expect(await cli(broker, 'schedule list')).toMatch(
    /digest +reports +0 7 29 2 \* +Europe\/Berlin +\d{4}-02-29T06/,
  );
  expect(await cli(broker, 'schedule list other')).toContain('No schedules.');
});

test('a run on request overlaps with no other, and leaves the next occurrence, also after a restart', async () => {
  const broker = await start({ data: { log: 'file', sync: 'none' } });
  await publish(broker, { repeat: RARELY, payload: Buffer.from('news') });
  const { notBefore } = (await httpOf(broker).get(SCHEDULE)).json;
  const replies = await Promise.all([1, 2, 3].map(() => httpOf(broker).post(`${SCHEDULE}/run`)));
  expect(replies.map(({ status }) => status).sort((a, b) => a - b)).toEqual([202, 409, 409]);
  const { id } = replies.find(({ status }) => status === 202)!.json;
  expect((await httpOf(broker).get(`${TASKS}/${id}?payload=true`)).json).toMatchObject({
    state: 'queued',
    payload: expect.anything(),
  });

  await broker.restart();
  const http = httpOf(broker);
  const { json: schedule } = await http.get(`${SCHEDULE}?actions=true`);
  expect(schedule).toMatchObject({ notBefore, unfinishedRun: id, actions: ['cancel'] });
  expect(schedule.skippedSince).toBeUndefined();
  expect(await cli(broker, 'schedule run digest --mailbox reports')).toContain(`its run ${id} has not ended`);

  await http.post(`${TASKS}/${id}/cancel`);
  await until(async () => (await cli(broker, 'schedule history digest --mailbox reports')).includes(id));
  await until(async () => /^id +digest@/.test(await cli(broker, 'schedule run digest --mailbox reports')));
  expect((await http.get(SCHEDULE)).json.unfinishedRun).not.toBe(id);
});

test('a changed schedule names its unfinished task and waits for it, in its namespace and after a restart', async () => {
  const broker = await start({ data: { log: 'file', sync: 'none' } });
  const hubOf = (namespace: string) =>
    connect({ address: `127.0.0.1:${broker.embedded.grpcPort}`, namespace, env: {}, logger: false });
  const schedule = { to: 'reports', id: 'digest' };
  const headers = { 'agenthub-namespace': 'acme' };
  const status = async () => (await new HttpClient(broker.embedded.httpPort, { headers }).get(SCHEDULE)).json;
  let run = '';
  {
    await using hub = await hubOf('acme');
    await hub.publish({ ...schedule, repeat: OFTEN });
    await until(async () => (await status()).skippedSince !== undefined);
    run = (await status()).unfinishedRun;
    await hub.publish({ ...schedule, serialKey: 'k', repeat: OFTEN });
  }
  await broker.restart();
  await using hub = await hubOf('acme');
  await publish(broker, { repeat: RARELY });
  await until(async () => (await status()).skippedSince !== undefined);
  expect(await cli(broker, 'schedule list --namespace acme')).toContain(run);
  expect(await cli(broker, 'schedule list')).not.toContain(run);
  const ids = await Array.fromAsync(hub.listTasks({ mailbox: 'reports' }), ({ id }) => id);
  expect(ids.sort()).toEqual(['digest', run]);
  await hub.cancel({ mailbox: 'reports', id: run });
  await until(async () => ((await status()).unfinishedRun ?? '') > run);
});

test('an abbreviated time zone is refused, and leaves the schedule as it is', async () => {
  const broker = await start();
  await publish(broker, { repeat: RARELY });
  const { ack } = await broker.call(Broker.method.publish, {
    tasks: [{ to: 'reports', id: 'digest', repeat: { ...RARELY, timeZone: 'BST' } }],
  });
  expect(JSON.stringify(ack?.refused)).toMatch(/Europe\/London.* BST is ambiguous/);
  expect((await httpOf(broker).get(SCHEDULE)).json).toMatchObject(RARELY);
});

test('wake and rerun name the command that runs a schedule, which refuses other tasks', async () => {
  const broker = await start();
  await publish(broker, { repeat: RARELY });
  await publish(broker, { id: 'once' });
  for (const verb of ['wake', 'rerun'])
    expect(await cli(broker, `task ${verb} digest --mailbox reports`)).toMatch(
      /is a schedule.*agenthub schedule run/,
    );
  const http = httpOf(broker);
  expect((await http.post(`${TASKS}/once/run`)).text).toContain('not a schedule');
  expect((await http.post(`${TASKS}/unknown/run`)).status).toBe(404);
});

test('a skipped occurrence is logged, counted and explained, until the unfinished run ends', async () => {
  const warn = jest.fn();
  const logger: Logger = { ...silent, warn, child: () => logger };
  const broker = await start({}, logger);
  const skipping = async (): Promise<unknown[]> =>
    (await httpOf(broker).get('/v1/overview')).json.attention.skipping.top;
  await publish(broker, { repeat: OFTEN });
  await until(async () => (await skipping()).length > 0);
  const { unfinishedRun: run, skippedSince } = (await httpOf(broker).get(SCHEDULE)).json;
  expect(await skipping()).toEqual([{ mailbox: 'reports', tasks: 1 }]);
  expect(await skipsOf(broker, 'unfinished')).toBeGreaterThan(0);
  expect(warn).toHaveBeenCalledWith(
    expect.objectContaining({ mailbox: 'reports', task: 'digest', run }),
    'a schedule has skipped an occurrence, because its previous run has not ended',
  );
  expect(await cli(broker, 'task why digest')).toContain(
    `it has skipped every occurrence since ${skippedSince}, because its scheduled task ${run} has not ended`,
  );

  await using hub = await connect({
    address: `127.0.0.1:${broker.embedded.grpcPort}`,
    env: {},
    logger: false,
  });
  await hub.work('reports', () => 'done');
  await until(async () => (await skipping()).length === 0);
});

test('a busy key with the policy reject refuses a run on request, and its skips are counted', async () => {
  const broker = await start();
  const keys = { serialKey: 'k', ifBusy: BusyPolicy.REJECT };
  await publish(broker, { id: 'holder', serialKey: 'k' });
  await publish(broker, { ...keys, repeat: RARELY });
  expect((await httpOf(broker).post(`${SCHEDULE}/run`)).text).toContain('its serial key is busy');
  await publish(broker, { ...keys, id: 'often', repeat: OFTEN });
  await until(async () => (await skipsOf(broker, 'busy')) > 0);

  const skipping = async (): Promise<number> =>
    (await httpOf(broker).get('/v1/overview')).json.attention.skipping.tasks;
  await until(async () => (await skipping()) === 1);
  await until(async () =>
    /skipped every occurrence since .*, because its serial key is busy/.test(
      await cli(broker, 'task why often'),
    ),
  );
  await httpOf(broker).post(`${TASKS}/often/cancel`);
  await until(async () => (await skipping()) === 0);
});

test('a run on request needs the rights to publish and to manage, in the namespace of the schedule', async () => {
  const rights = {
    owner: 'be: [owner], publish: [reports]',
    publisher: 'publish: [reports], read: [reports]',
    manager: 'manage: [reports], read: [reports]',
    both: 'manage: [reports], publish: [reports]',
    stranger: 'manage: [reports], publish: [reports], read: [reports]',
  };
  const [tokensFile, policyFile] = [join(dir, 'tokens'), join(dir, 'policy.yaml')];
  const tokenOf = (name: string): string => `the-secret-token-of-${name}`;
  const line = (name: string): string =>
    `${tokenOf(name)} ${name} ${name === 'stranger' ? '' : 'namespace=acme'}`;
  writeFileSync(tokensFile, Object.keys(rights).map(line).join('\n'));
  const rules = Object.entries(rights).map(([name, grants]) => `  - { who: ['token:${name}'], ${grants} }`);
  writeFileSync(policyFile, `rules:\n${rules.join('\n')}\n`);
  const { embedded } = await start({ auth: { tokensFile, policyFile } });
  const as = (name: string): HttpClient =>
    new HttpClient(embedded.httpPort, { headers: { authorization: `Bearer ${tokenOf(name)}` } });
  const address = `127.0.0.1:${embedded.grpcPort}`;
  await using hub = await connect({
    address,
    token: tokenOf('owner'),
    agent: 'owner',
    env: {},
    logger: false,
  });
  await hub.publish({ to: 'reports', id: 'digest', requester: 'owner', repeat: RARELY });

  expect((await as('stranger').get('/v1/schedules?mailbox=reports')).json.schedules).toEqual([]);
  expect(
    (await as('manager').get('/v1/schedules?mailbox=reports&actions=true')).json.schedules,
  ).toMatchObject([{ mailbox: 'reports', actions: ['cancel'] }]);
  for (const [name, status] of Object.entries({
    stranger: 404,
    publisher: 404,
    manager: 403,
    both: 202,
    owner: 409,
  }))
    expect([name, (await as(name).post(`${SCHEDULE}/run`)).status]).toEqual([name, status]);
});
