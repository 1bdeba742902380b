import { expect, test } from '@jest/globals';
import { connect } from '../../../src/client/hub/connect.ts';
import type { Hub } from '../../../src/client/hub/hub.ts';
import { FakeBroker } from '../../support/brokers/fake-broker.ts';

/** The API as JavaScript callers see it, without type checks. */
type Untyped = Record<keyof Hub, (...given: unknown[]) => unknown>;

const task = { capability: 'x' };
const handler = (): void => {};

test.each<[string, string, (hub: Untyped) => unknown]>([
  ['capabilty', 'capability', (hub) => hub.work({ capabilty: 'x' }, handler)],
  ['concurency', 'concurrency', (hub) => hub.work('x', handler, { concurency: 1 })],
  ['windows', 'window', (hub) => hub.workBatch('x', handler, { windows: 1 })],
  ['type', 'types', (hub) => hub.listen('x', handler, { type: ['a'] })],
  ['task.keepResults', 'keepResult', (hub) => hub.publish({ ...task, keepResults: true })],
  [
    'task.repeat.timezone',
    'timeZone',
    (hub) => hub.publish({ ...task, repeat: { cron: '0 7 * * *', timezone: 'Europe/Berlin' } }),
  ],
  ['retrys', 'retry', (hub) => hub.publish(task, { retrys: false })],
  ['task.ttlms', 'ttlMs', (hub) => hub.publishBatch([{ ...task, ttlms: 5 }])],
  ['durabilty', 'durability', (hub) => hub.publishBatch([task], { durabilty: 'synced' })],
  ['timeout', 'timeoutMs', (hub) => hub.request(task, { timeout: 5 })],
  ['mailbx', 'mailbox', (hub) => hub.listTasks({ mailbx: 'x' })],
  ['adress', 'address', () => connect({ adress: 'hub.example' } as object)],
  ['tls.servername', 'serverName', () => connect({ tls: { servername: 'x' } as object })],
])('the misspelt option %s is refused with the suggestion %s', async (field, suggestion, use) => {
  const hub = await new FakeBroker().connected({ agent: 'planner' });
  await expect((async () => use(hub as unknown as Untyped))()).rejects.toMatchObject({
    code: 'invalid',
    message: expect.stringContaining(`unknown option "${field}"; did you mean ${suggestion}?`),
  });
});

test('an unknown option without a close match is refused with the list of options', async () => {
  const hub = await new FakeBroker().connected({ agent: 'planner' });
  await expect(hub.request(task, { patience: 5 } as object)).rejects.toThrow(
    'unknown option "patience"; the options are durability, timeoutMs, signal, onProgress',
  );
});

test('a request with only a name is refused with an example of a task', async () => {
  const hub = await new FakeBroker().connected({ agent: 'planner' });
  await expect(hub.request('summarize' as never)).rejects.toThrow('task must be an object, such as {');
});

test('a worker on a reply mailbox is refused, because it would lose the results', async () => {
  const hub = await new FakeBroker().connected({ agent: 'planner' });
  for (const refused of [hub.work('reply:planner', () => {}), hub.listen('reply:planner', () => {})]) {
    await expect(refused).rejects.toMatchObject({
      code: 'invalid',
      message: expect.stringContaining("results('planner') reads them"),
    });
  }
});

test.each([
  [{ states: 'dead' }, 'states must be a list'],
  [{ states: ['waiting'] }, 'states must be a list, of any of queued, delayed, running'],
  [{ mailbox: { capability: 'ocr' } }, 'mailbox must be text'],
])('listTasks refuses %j, and names the valid values', async (query, message) => {
  const hub = await new FakeBroker().connected({ agent: 'planner' });
  await expect(hub.listTasks(query as object).next()).rejects.toMatchObject({
    code: 'invalid',
    message: expect.stringContaining(message),
  });
});

test.each<[string, (hub: Untyped) => unknown]>([
  ['task must be an object', (hub) => hub.publish(undefined)],
  ['options must be an object', (hub) => hub.publish(task, null)],
  ['tasks must be a list', (hub) => hub.publishBatch(task)],
  ['onProgress must be a function', (hub) => hub.request(task, { onProgress: true })],
  ['types must be a list', (hub) => hub.work('x', handler, { types: 'ocr' })],
  ['task must be an object, such as { mailbox', (hub) => hub.cancel('t1')],
  ['task must be an object, such as { mailbox', (hub) => hub.events(undefined)],
  ['task must be an object, such as { mailbox', (hub) => hub.answer('t1', 'yes')],
  ['name must not be empty', (hub) => hub.answer({ mailbox: 'm', id: 't1' }, 'yes', { name: '' })],
  ['mailbox must be text', (hub) => hub.getTask({ mailbox: task, id: 't1' })],
  ['mailbox must be text', (hub) => hub.taskTree({ mailbox: task, id: 't1' })],
  [
    'pageSize must be a whole number',
    (hub) => Array.fromAsync(hub.listTasks({ pageSize: 1.5 }) as AsyncIterable<unknown>),
  ],
  ['agent must be text', () => connect({ agent: 7 } as object)],
  ['token must be text', () => connect({ token: Buffer.from('secret') } as object)],
])('an argument of the wrong type is refused: %s', async (message, use) => {
  const broker = new FakeBroker();
  const hub = await broker.connected({ agent: 'planner' });
  await expect((async () => use(hub as unknown as Untyped))()).rejects.toMatchObject({
    code: 'invalid',
    message: expect.stringContaining(message),
  });
});
