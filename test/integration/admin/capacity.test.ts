import { expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { readCapacity } from '../../../src/wire/documents/capacity.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';

const { start } = clusters();
const fixtures = new NatsFixtures();
const MIB = 2 ** 20;

test('/capacity tells the index and the cache of a backlog from the bytes that are only in NATS', async () => {
  const { brokers } = await start(await fixtures.server(), 1, {
    shards: 1,
    data: { log: 'jetstream', cacheBytes: MIB },
  });
  const { grpcPort, httpPort } = brokers[0]!.embedded;
  const capacity = async () =>
    readCapacity(await (await fetch(`http://127.0.0.1:${httpPort}/capacity`)).text());
  const hub = await connect({ address: `127.0.0.1:${grpcPort}` });
  for (let task = 0; task < 64; task++) await hub.publish({ to: 'ocr', payload: Buffer.alloc(MIB / 16) });
  await hub.close();
  await until(async () => (await capacity()).shards[0]!.offloadedBytes! > 3.25 * MIB);

  const { cacheBytes, shards } = await capacity();
  expect(cacheBytes).toBe(MIB);
  expect(shards[0]!.bytes).toBeGreaterThan(4 * MIB);
  expect(shards[0]!.cachedBytes).toBeLessThan(MIB);
  expect(shards[0]!.indexBytes).toBeLessThan(MIB / 16);
});
