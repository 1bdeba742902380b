/** A replay after services may have forgotten the idempotency keys of its steps. */
import { afterEach, expect, jest, test } from '@jest/globals';
import { Admin, connect, PermanentError } from '../../../src/client/index.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';

const { start } = brokers();
afterEach(() => void jest.restoreAllMocks());

const WARNING = /task \w+: the task began at .* forget an idempotency key after 24 hours/;
const addressOf = (broker) => `127.0.0.1:${broker.embedded.grpcPort}`;
const hubOf = (broker) => connect({ address: addressOf(broker), env: {}, logger: false });
const replay = (hub, ...taskIds) => hub.call(Admin.method.replayDeadLetters, { mailbox: 'shop', taskIds });
const warningsOf = async (hub, task) =>
  (await hub.getTask({ ...task, includeHistory: true })).replayWarnings.map(({ kind }) => kind);
const decline = () => Promise.reject(new PermanentError('declined'));

function passHours(hours) {
  const { now } = Date;
  jest.spyOn(Date, 'now').mockImplementation(() => now() + hours * 3_600_000);
}

test('a late replay succeeds with a warning over gRPC, HTTP and the command line', async () => {
  const broker = await start({ data: { log: 'file' } });
  {
    await using hub = await hubOf(broker);
    await hub.work('shop', (_task, { step }) => step('pay', decline));
    for (const id of ['grpc', 'other', 'http', 'cli'])
      await expect(hub.request({ to: 'shop', id })).rejects.toThrow('declined');
  }
  passHours(25);
  const { replayed, warning } = await replay(broker, 'grpc', 'other');
  expect([replayed, warning]).toEqual([2n, expect.stringMatching(WARNING)]);
  expect(warning).toContain('The same applies to 1 more');
  const { json } = await new HttpClient(broker.embedded.httpPort).post(
    '/v1/mailboxes/shop/dead-letters/replay?id=http',
  );
  expect(json).toEqual({ replayed: 1, warning: expect.stringMatching(WARNING) });
  const ran = await new TestTerminal().run(
    '--broker',
    addressOf(broker),
    ...'dead replay shop cli -o json'.split(' '),
  );
  expect(ran).toMatchObject({ code: 0, stderr: expect.stringMatching(WARNING) });
  expect(JSON.parse(ran.stdout)).toEqual({ mailbox: 'shop', replayed: 1 });
  await broker.restart();
  await using hub = await hubOf(broker);
  expect(await warningsOf(hub, { mailbox: 'shop', id: 'cli' })).toEqual(['expired']);
});

const hang = ({ signal }) =>
  new Promise((_resolve, reject) => signal.addEventListener('abort', () => reject(signal.reason as Error)));

test.each(
  [
    ['a failed step', 23, [], ({ step }) => step('pay', decline)],
    ['a refusal without steps', 25, [], decline],
    ['a first step that was cut off', 25, ['expired'], ({ step }) => step('pay', hang), { maxRunMs: 1000 }],
  ].map((row) => [...row, {}].slice(0, 5)),
)('a replay of %s after %d hours has the warnings %j', async (_what, hours, kinds, fail, fields) => {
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
  expect((await replay(hub)).warning).toMatch(kinds.length > 0 ? WARNING : /^$/);
  await reaches('succeeded');
  expect(await warningsOf(hub, task)).toEqual(kinds);
});

test('a sub-task that continues late gets the warning, and so does its root', async () => {
  await using hub = await hubOf(await start());
  const ids = [];
  await hub.work('bank', ({ id }, { step }) => step('pay', () => (ids.push(id) === 1 ? decline() : 'paid')));
  await hub.work('shop', (_task, { request }) => request({ to: 'bank' }));
  await expect(hub.request({ to: 'shop', id: 'root', maxAttempts: 1 })).rejects.toThrow('declined');
  passHours(25);
  expect((await replay(hub)).warning).toMatch(WARNING);
  await until(() => ids.length === 2);
  expect(await warningsOf(hub, { mailbox: 'bank', id: ids[0] })).toEqual(['expired']);
  expect(await warningsOf(hub, { mailbox: 'shop', id: 'root' })).toEqual(['expired']);
});
