/** Handlers with large journals, many messages or many sub-tasks, under the default limits. */
import { expect, jest, test } from '@jest/globals';
import { connect } from '../../src/client/index.ts';
import { brokers } from '../support/brokers/broker.ts';
import { pytestFailures } from '../support/clients/pytest.ts';
import { preparePython } from '../support/clients/python.ts';

const { start } = brokers();
jest.setTimeout(120_000);

async function connected(settings = {}) {
  const broker = await start({ data: { log: 'file' }, ...settings });
  return connect({ address: `127.0.0.1:${broker.embedded.grpcPort}`, agent: 'tester', logger: false });
}

test('1,000 steps of 30 KB and a result as large as a task run once, although the handler runs twice', async () => {
  await using hub = await connected();
  let calls = 0;
  await hub.work('type:agent', async (_task, context) => {
    let characters = 0;
    for (const size of [...Array(1000).fill(30_000), 4 * 2 ** 20 - 100])
      characters += (await context.step('call', () => String(++calls).padEnd(size))).length;
    await context.sleep(1);
    return { characters };
  });
  const result = await hub.request({ to: 'type:agent' });
  expect([result.json(), calls]).toEqual([{ characters: 30_000_000 + 4 * 2 ** 20 - 100 }, 1001]);
});

test('a reader gets 50,000 chunk objects of a handler without steps, in order', async () => {
  await using hub = await connected();
  await hub.work('type:model', async (_task, context) => {
    for (let index = 0; index < 50_000; index++) await context.emit({ index, delta: 'x'.repeat(450) });
  });
  await hub.request({ to: 'type:model', id: 'long' });
  const indexes = [];
  for await (const event of hub.events({ mailbox: 'type:model', id: 'long' }))
    if (event.kind === 'output') indexes.push(event.content.json().index);
  expect(indexes.length === 50_000 && indexes.every((index, at) => index === at)).toBe(true);
});

test('a handler that exceeds limits.journalBytes fails once, with the name of the limit', async () => {
  await using hub = await connected({ limits: { journalBytes: '8MiB' } });
  let runs = 0;
  await hub.work('type:loop', async (_task, context) => {
    runs++;
    for (;;) await context.step('call', () => 'x'.repeat(200_000));
  });
  await expect(hub.request({ to: 'type:loop' })).rejects.toThrow(/raise the limit \(limits.journalBytes\)/);
  expect(runs).toBe(1);
});

test('a Python handler takes 1,000 messages, and uses 5,000 sub-tasks', async () => {
  expect(await pytestFailures(await preparePython(), await start({ data: { log: 'file' } }), 'long')).toBe(
    '',
  );
}, 600_000);
