import { expect, test } from '@jest/globals';
import { BacklogBrokers } from '../../support/brokers/backlog-brokers.ts';
import { drainBacklog, fillBacklog } from '../../support/load/backlog.ts';
import { until } from '../../support/inbox.ts';

const TASKS = 200;

test.each(['file', 'jetstream'] as const)(
  'a backlog beyond the cache on the %s log survives kill -9 of its owner',
  async (log) => {
    await using brokers = new BacklogBrokers(['--data-cache-bytes=4MiB', '--shards=3']);
    await brokers.start(log);
    await fillBacklog(brokers.address, 0, TASKS, 100_000);
    await until(async () => (await brokers.metric('agenthub_offload_bytes_total{action="written"}')) > 10e6);

    await brokers.crash();

    expect(await drainBacklog(brokers.address, TASKS)).toEqual([]);
    expect(await brokers.metric('agenthub_offload_bytes_total{action="read"}')).toBeGreaterThan(5e6);
  },
  120_000,
);
