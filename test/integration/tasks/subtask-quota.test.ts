import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';

const broker = new TestBroker({ limits: { shardStreamBytes: '4KiB' }, shards: 1 });

beforeAll(() => broker.start());
afterAll(() => broker.remove());

test("a parent without output continues although other tasks' events have filled its shard's quota", async () => {
  await using hub = await connect({
    address: `127.0.0.1:${broker.embedded.grpcPort}`,
    env: {},
    logger: false,
  });
  await hub.work('parent', async (_task, context) => (await context.request({ to: 'child' })).text());
  await hub.work('filler', (_task, context) => context.suspend('x'.repeat(8000)));
  const result = hub.request({ to: 'parent', id: 'p', maxAttempts: 1 });
  await until(async () => (await hub.taskTree({ mailbox: 'parent', id: 'p' }))?.tasks.length === 2);
  const filler = await hub.publish({ to: 'filler' });
  await until(async () => (await hub.getTask(filler))?.state === 'suspended');

  await hub.work('child', () => 'done');
  expect((await result).text()).toBe('done');
});
