/** A replay after services may have forgotten the idempotency keys of its steps. */
import { afterEach, expect, jest, test } from '@jest/globals';
import { Admin, connect, PermanentError } from '../../../src/client/index.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';

const { start } = brokers();
afterEach(() => void jest.restoreAllMocks());

const RISK = /task \w+: the task began at .* forget an idempotency key after 24 hours/;
const addressOf = (broker) => `127.0.0.1:${broker.embedded.grpcPort}`;
const hubOf = (broker) => connect({ address: addressOf(broker), env: {}, logger: false });
const replay = (hub, ...taskIds) => hub.call(Admin.method.replayDeadLetters, { mailbox: 'shop', taskIds });
const confirm = (hub, ...taskIds) =>
  hub.call(Admin.method.replayDeadLetters, { mailbox: 'shop', taskIds, confirm: true });
const warningsOf = async (hub, task) =>
  (await hub.getTask({ ...task, includeHistory: true })).replayWarnings.map(({ kind }) => kind);
const decline = () => Promise.reject(new PermanentError('declined'));

function passHours(hours) {
  const { now } = Date;
  jest.spyOn(Date, 'now').mockImplementation(() => now() + hours * 3_600_000);
}

test('a late replay needs a confirmation over gRPC, HTTP and the command line', async () => {
  const broker = await start({ data: { log: 'file' } });
  {
    await using hub = await hubOf(broker);
    await hub.work('shop', (_task, { step }) => step('pay', decline));
    for (const id of ['grpc', 'other', 'http', 'cli'])
      await expect(hub.request({ to: 'shop', id })).rejects.toThrow('declined');
  }
  passHours(25);
  await expect(replay(broker, 'grpc', 'other')).rejects.toThrow(/2 dead letters need a confirmation/);
  expect(await confirm(broker, 'grpc', 'other')).toMatchObject({ replayed: 2n, warning: '' });
  const http = new HttpClient(broker.embedded.httpPort);
  const path = '/v1/mailboxes/shop/dead-letters/replay?id=http';
  const refused = await http.post(path);
  expect([refused.status, refused.json]).toMatchObject([
    409,
    { field: 'confirm', detail: expect.stringMatching(RISK) },
  ]);
  expect((await http.post(`${path}&confirm=true`)).json).toEqual({ replayed: 1 });
  const run = (...flags) =>
    new TestTerminal().run('--broker', addressOf(broker), 'dead', 'replay', 'shop', 'cli', ...flags);
  const ran = await run();
  expect(ran.code).not.toBe(0);
  expect(ran.stderr.replaceAll(/\s+/g, ' ')).toMatch(/forget an idempotency key .* with --confirm/);
  expect(await run('--confirm')).toMatchObject({ code: 0, stderr: '' });
});

const hang = ({ signal }) =>
  new Promise((_resolve, reject) => signal.addEventListener('abort', () => reject(signal.reason as Error)));

test.each(
  [
    ['a failed step', 23, false, ({ step }) => step('pay', decline)],
    ['a refusal without steps', 25, false, decline],
    ['a first step that was cut off', 25, true, ({ step }) => step('pay', hang), { maxRunMs: 1000 }],
  ].map((row) => [...row, {}].slice(0, 5)),
)('a replay of %s after %d hours needs a confirmation: %s', async (_what, hours, isRisky, fail, fields) => {
  await using hub = await hubOf(await start());
  let handle = fail;
  await hub.work('shop', (_task, context) => handle(context));
  const task = { mailbox: 'shop', id: 't' };
  const reaches = (state) =>
    until(async () => (await hub.getTask({ ...task, includeHistory: true }))?.state === state);
  await hub.publish({ to: 'shop', id: 't', maxAttempts: 1, retain: true, ...fields });
  await reaches('dead');
  passHours(hours);
  handle = ({ step }) => step('pay', () => 'paid');
  if (isRisky) await expect(replay(hub)).rejects.toThrow(RISK);
  await (isRisky ? confirm(hub) : replay(hub));
  await reaches('succeeded');
  expect(await warningsOf(hub, task)).toEqual([]);
});

test('a late replay needs a confirmation if only a sub-task has steps', async () => {
  await using hub = await hubOf(await start());
  const ids = [];
  await hub.work('bank', ({ id }, { step }) => step('pay', () => (ids.push(id) === 1 ? decline() : 'paid')));
  await hub.work('shop', (_task, { request }) => request({ to: 'bank' }));
  await expect(hub.request({ to: 'shop', id: 'root', maxAttempts: 1 })).rejects.toThrow('declined');
  passHours(25);
  await expect(replay(hub)).rejects.toThrow(RISK);
  await confirm(hub);
  await until(() => ids.length === 2);
  expect(await warningsOf(hub, { mailbox: 'bank', id: ids[0] })).toEqual([]);
});

test('a refusal names each kind of risk that the confirmation would accept', async () => {
  await using hub = await hubOf(await start());
  await hub.work('shop', async ({ id }, { step, publish }) => {
    if (id === 'new') await step('mail', async () => void (await publish({ to: 'mail' })));
    await step('pay', decline);
  });
  await expect(hub.request({ to: 'shop', id: 'old' })).rejects.toThrow('declined');
  await expect(hub.request({ to: 'shop', id: 'new' })).rejects.toThrow('declined');
  passHours(25);
  await expect(replay(hub)).rejects.toThrow(
    /task old: the task began .* Also task new: the sub-task .* in mail/,
  );
});
