import { expect, test } from '@jest/globals';
import { configSchema } from '../../src/config/schema.ts';
import { openBackend } from '../../src/server/backend.ts';
import { streamName } from '../../src/log/jetstream/provision.ts';
import { until } from '../support/inbox.ts';
import { append, readAll, tasks } from '../support/fixtures/log-reader.ts';
import { eventually, NatsFixtures, recordingLogger } from '../support/nats/fixtures.ts';

const fixtures = new NatsFixtures();

test('a starting broker waits while a stream is offline, and opens the log when its server is back', async () => {
  const servers = await fixtures.cluster();
  const urls = servers.map(({ url }) => url);
  const jsm = await (await fixtures.client(urls)).jetstreamManager({ checkAPI: false, timeout: 1000 });
  await eventually(() => jsm.getAccountInfo());
  const log = await eventually(() => fixtures.log('', { servers: urls, shards: 1 }));
  await until(async () => (await append(log, 0, { ...tasks('task'), id: 'once' })) === 1);
  await log.close();
  const { cluster } = await eventually(() => jsm.streams.info(streamName('t', 0)));
  const holder = servers[Number(cluster?.leader?.slice(1))]!;
  await holder.stop();
  await eventually(() => expect(jsm.streams.info(streamName('t', 0))).rejects.toThrow('stream is offline'));

  const nats = { servers: urls, streamPrefix: 't', replicas: 1 };
  const config = configSchema(2 ** 33).parse({ shards: 1, data: { log: 'jetstream' }, nats });
  const { logger, lines } = recordingLogger();
  const opening = openBackend(config, logger, () => {
    throw new Error('the broker has not joined, so nobody asks for its vitals');
  });
  await Promise.race([opening, until(() => lines.some((line) => line.includes('stream is offline')))]);
  await holder.start();
  const backend = await opening;
  fixtures.defer(() => backend.close());
  expect(await readAll(backend.log, 0)).toMatchObject([{ text: 'task' }]);
});
