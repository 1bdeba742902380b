import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { sharedBroker } from '../../support/brokers/broker.ts';
import { Agent } from '../../support/clients/agent.ts';

const shared = sharedBroker();
let hub: Hub;

beforeAll(async () => {
  hub = await connect({ address: `127.0.0.1:${shared.broker.embedded.grpcPort}`, logger: false });
});

afterAll(() => hub.close({ graceMs: 0 }));

test.each([300_000, 20_000_000])(
  'the refusal of an answer of %i bytes names the limit of answers',
  async (size) => {
    const task = await hub.publish({ to: 'asking' });
    const body = 'x'.repeat(size);
    await expect(hub.answer(task, body, { name: 'file' })).rejects.toMatchObject({
      code: 'exhausted',
      limit: 'limits.chunkBytes',
    });
    const url = `http://127.0.0.1:${shared.broker.embedded.httpPort}/v1/mailboxes/asking/tasks/${task.id}/input?name=file`;
    const response = await fetch(url, { method: 'POST', body });
    expect([response.status, await response.json()]).toMatchObject([413, { limit: 'limits.chunkBytes' }]);
  },
);

const schedules = (to: string) =>
  Array.from({ length: 101 }, (_, at) => ({ to, id: `s${at}`, repeat: { cron: '0 7 1 1 *' } }));

test('publishBatch stores more schedules than one batch may have', async () => {
  const { outcomes } = await hub.publishBatch(schedules('sdk'));
  expect(outcomes.filter(({ error }) => error)).toEqual([]);
});

test('the refusal of a schedule names no limit that could be raised', async () => {
  const agent = await Agent.connect(shared.broker);
  const { refused } = await agent.publish(schedules('raw'));
  expect(refused).toMatchObject([{ index: 100, limit: 'maxBatchSchedules', retryAfterMs: 100 }]);
});
