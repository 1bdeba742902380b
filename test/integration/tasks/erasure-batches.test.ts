import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { ErasureDocuments } from '../../../src/broker/erasure/erasure-documents.ts';
import { connect } from '../../../src/client/index.ts';
import { TestBroker } from '../../support/brokers/broker.ts';

const broker = new TestBroker({ shards: 2 });

beforeAll(() => broker.start());
afterAll(() => broker.remove());

test('erasures that start together share a salt and count their own tasks, and a later erasure gets a new salt', async () => {
  await using hub = await connect({
    address: `127.0.0.1:${broker.embedded.grpcPort}`,
    env: {},
    logger: false,
  });
  using create = jest.spyOn(ErasureDocuments.prototype, 'create');
  const salts = () => new Set(create.mock.calls.map(([{ progress }]) => progress!.selector.salt));
  const erase = (value: string) => hub.erase({ header: { name: 'user', value } }, { until: 'done' });
  for (const user of ['ann', 'bob', 'bob', 'cyd', 'cyd', 'cyd', 'kept'])
    await hub.publish({ to: 'inbox', requester: '', headers: { user } });

  const erasures = await Promise.all(['ann', 'bob', 'cyd'].map(erase));

  expect(erasures.map(({ tasks }) => tasks)).toEqual([1, 2, 3]);
  expect(await Array.fromAsync(hub.listTasks({ mailbox: 'inbox' }))).toHaveLength(1);
  expect(salts().size).toBe(1);
  await erase('dan');
  expect(salts().size).toBe(2);
});
