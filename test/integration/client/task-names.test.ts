/** The calls that name a task, and arguments that they can't use. */
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { silent } from '../../../src/std/logger.ts';
import { sharedBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';

const shared = sharedBroker();
let hub: Hub;
let warnings: string[];

beforeEach(async () => {
  warnings = [];
  const logger = { ...silent, warn: (_fields: object, message: string) => void warnings.push(message) };
  hub = await connect({ address: `127.0.0.1:${shared.broker.embedded.grpcPort}`, logger });
});
afterEach(() => hub.close({ graceMs: 0 }));

describe.each([
  ['to', (word: string) => ({ to: `type:${word}` })],
  ['capability', (word: string) => ({ capability: word })],
])('%s selects the mailbox', (field, addressOf) => {
  test('among tasks with the same id', async () => {
    const words = ['charge', 'remind', 'ship'].map((word) => `${word}-${field}`);
    const tasks = words.map((word) => ({ ...addressOf(word), id: `order-${field}`, payload: word }));
    for (const task of tasks) await hub.publish(task);
    expect(await hub.cancel({ ...addressOf('unused'), id: `order-${field}` })).toBe('not_found');
    for (const task of tasks) {
      const mailbox = `type:${task.payload}`;
      expect(await hub.getTask(task)).toMatchObject({ mailbox, state: 'queued' });
      expect((await hub.taskTree(task))?.tasks).toMatchObject([{ mailbox }]);
    }
    for (const task of tasks) expect(await hub.cancel(task)).toBe('cancelled');
  });

  test('in the calls that need a mailbox', async () => {
    const task = { ...addressOf(`waiting-${field}`), id: 'a' };
    await hub.work(`type:waiting-${field}`, async (_task, { sleep, ask }) => {
      await sleep(3_600_000);
      return ask('Who?', { answer: {} });
    });
    await hub.publish(task);
    await until(async () => (await hub.getTask(task))?.waitsFor === 'sleep');
    await hub.wake(task);
    for await (const event of hub.events(task)) if (event.kind === 'question') await hub.answer(task, 'Ann');
    expect((await hub.steps(task)).map(({ kind }) => kind)).toEqual(['sleep', 'ask']);
    expect((await hub.erase({ task }, { dryRun: true })).tasks).toBe(1);
  });
});

test('a handle keeps its meaning beside other fields', async () => {
  const handle = await hub.publish({ to: 'handled' });
  const row = { ...handle, to: 'ann@example.org', note: 1 };
  expect(await hub.cancel(row)).toBe('cancelled');
});

test('a broadcast is still looked up in all mailboxes', async () => {
  await hub.work('receiver', () => {}, { types: ['other'] });
  const task = { to: '*', id: 'broadcast' };
  await hub.publish(task);
  await until(async () => (await hub.getTask(task)) !== undefined);
  expect(await hub.cancel(task)).toBe('cancelled');
});

test('two addresses are refused', async () => {
  await expect(hub.cancel({ to: 'a', capability: 'b', id: 'c' })).rejects.toMatchObject({ code: 'invalid' });
});

test.each([
  [600_000, 1],
  [{ grace: 600 }, 1],
  [{ graceMs: 0, reason: 'deployment' }, 0],
  [{ graceMs: undefined }, 0],
  ['SIGTERM', 0],
])('close(%j) closes, and warns if it ignores a grace period', async (options, count) => {
  const workers = [await hub.work('closed', () => {}), await hub.workBatch('closed', () => {})];
  for (const closable of [...workers, hub]) {
    warnings = [];
    await closable.close(options as never);
    expect(warnings).toEqual(Array(count).fill(expect.stringContaining('close({ graceMs')));
  }
});
