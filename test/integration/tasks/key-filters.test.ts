/** Listing, cancelling, replaying and deleting the tasks of one fairness key. */
import { expect, test } from '@jest/globals';
import { Admin, connect, PermanentError } from '../../../src/client/index.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';

const { start } = brokers();

const addressOf = (broker) => `127.0.0.1:${broker.embedded.grpcPort}`;
const hubOf = (broker, namespace = '') =>
  connect({ address: addressOf(broker), env: {}, logger: false, namespace });
const cli = (broker, command) => new TestTerminal().run('--broker', addressOf(broker), ...command.split(' '));
const idsOf = async (hub, query = {}) =>
  (await Array.fromAsync(hub.listTasks({ mailbox: 'docs', ...query }))).map(({ id }) => id).sort();

/** The first letter of an id is the task's key. */
async function publish(hub, ...ids) {
  for (const id of ids) await hub.publish({ to: 'docs', id, fairnessKey: id === 'none' ? '' : id[0] });
}

test('a cancellation ends the running and the waiting tasks of one key, in one mailbox and namespace', async () => {
  const broker = await start();
  await using hub = await hubOf(broker, 'acme');
  await using other = await hubOf(broker);
  await publish(hub, 'a1', 'a2', 'b1', 'c1', 'none');
  await publish(other, 'a1', 'b1');
  await hub.publish({ to: 'mail', id: 'a3', fairnessKey: 'a' });
  await hub.publish({ to: 'docs', id: 'daily', fairnessKey: 'a', repeat: { cron: '0 0 1 1 *' } });
  const started = Promise.withResolvers();
  const worker = await hub.work(
    'docs',
    (_task, { signal }) => {
      started.resolve(signal);
      return new Promise((resolve) => signal.addEventListener('abort', resolve));
    },
    { concurrency: 1 },
  );
  const signal = await started.promise;
  await hub.pause('docs');
  expect(await hub.cancelTasks('docs', { fairnessKey: 'a', reason: 'unpaid' })).toBe(2);
  await until(() => signal.aborted);
  const command = '--namespace acme task cancel --mailbox docs --fairness-key b -o json';
  expect(JSON.parse((await cli(broker, command)).stdout)).toEqual({ mailbox: 'docs', cancelled: 1 });
  const http = new HttpClient(broker.embedded.httpPort, { headers: { 'agenthub-namespace': 'acme' } });
  expect((await http.post('/v1/mailboxes/docs/cancel?fairnessKey=c')).json).toEqual({ cancelled: 1 });
  expect(await idsOf(hub, { mailbox: '', requester: '' })).toEqual(
    expect.arrayContaining(['a3', 'daily', 'none']),
  );
  expect([await idsOf(hub), await idsOf(other)]).toEqual([
    ['daily', 'none'],
    ['a1', 'b1'],
  ]);
  await worker.close();
});

test('dead letters are listed, replayed and deleted by their key', async () => {
  const broker = await start();
  const http = new HttpClient(broker.embedded.httpPort);
  await using hub = await hubOf(broker);
  await hub.work('docs', () => Promise.reject(new PermanentError('a bug')));
  await publish(hub, 'a1', 'a2', 'b1', 'c1', 'd1', 'e1', 'f1', 'none');
  await until(async () => (await idsOf(hub, { states: ['dead'] })).length === 8);
  await hub.pause('docs');
  const { tasks } = await hub.call(Broker.method.listTasks, { fairnessKey: 'b', pageSize: 1 });
  expect(tasks).toMatchObject([{ id: 'b1' }]);
  for (const command of ['task list', 'dead ls docs'])
    expect(JSON.parse((await cli(broker, `${command} --fairness-key a -o json`)).stdout)).toHaveLength(2);
  const path = '/v1/mailboxes/docs/dead-letters';
  expect((await http.get(`${path}?fairnessKey=b`)).json.tasks).toMatchObject([{ id: 'b1' }]);

  expect(await hub.replayDeadLetters('docs', { fairnessKey: 'a' })).toMatchObject({ replayed: 2 });
  await cli(broker, 'dead replay docs --fairness-key b');
  await http.post(`${path}/replay?fairnessKey=c`);
  expect(await idsOf(hub, { states: ['queued'] })).toEqual(['a1', 'a2', 'b1', 'c1']);
  expect(await hub.deleteDeadLetters('docs', { fairnessKey: 'd' })).toBe(1);
  await cli(broker, 'dead purge docs --fairness-key e');
  await http.open(`${path}?fairnessKey=f`, { method: 'DELETE' });
  expect(await idsOf(hub, { states: ['dead'] })).toEqual(['none']);
});

test('an empty key is refused, and so is a change by key while a broker might ignore it', async () => {
  const broker = await start({ cluster: { featureLevel: 6 } });
  const http = new HttpClient(broker.embedded.httpPort);
  await using hub = await hubOf(broker);
  const changes = (fairnessKey) => [
    hub.cancelTasks('docs', { fairnessKey }),
    hub.replayDeadLetters('docs', { fairnessKey }),
    hub.deleteDeadLetters('docs', { fairnessKey }),
  ];
  const codesOf = (calls) => Promise.all(calls.map((call) => call.catch(({ code }) => code)));
  const empty = [
    ...changes(''),
    ...changes(undefined),
    idsOf(hub, { fairnessKey: '' }),
    hub.call(Admin.method.cancelTasks, { mailbox: 'docs' }),
    hub.call(Admin.method.replayDeadLetters, { mailbox: 'docs', group: 'fairness-key:' }),
  ];
  expect(new Set(await codesOf(empty))).toEqual(new Set(['invalid']));
  expect(new Set(await codesOf(changes('a')))).toEqual(new Set(['precondition']));
  for (const command of [
    'task cancel --mailbox docs',
    'task list',
    'dead ls',
    'dead replay docs --all',
    'dead purge docs',
  ])
    expect((await cli(broker, `${command} --fairness-key=`)).code).toBe(2);
  expect((await cli(broker, 'task cancel --mailbox docs')).code).toBe(2);
  for (const path of ['cancel', 'dead-letters/replay'])
    expect((await http.post(`/v1/mailboxes/docs/${path}?fairnessKey=`)).status).toBe(400);
});
