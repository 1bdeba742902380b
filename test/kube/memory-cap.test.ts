import { expect, test } from '@jest/globals';
import { BacklogBrokers } from '../support/brokers/backlog-brokers.ts';
import { drainBacklog, fillBacklog } from '../support/load/backlog.ts';
import { compiledCli } from '../support/brokers/compiled-cli.ts';
import { MemoryCap } from '../support/brokers/memory-cap.ts';

const TASKS = 50_000;
const CAP_BYTES = 512 * 2 ** 20;

test.each(['file', 'jetstream'] as const)(
  'with a memory limit of 512 MiB, a backlog of 5 GB on the %s log survives kill -9 of its owner',
  async (log) => {
    using cap = new MemoryCap(CAP_BYTES);
    await using brokers = new BacklogBrokers([], [...cap.prefix, ...compiledCli()]);
    await brokers.start(log);
    await fillBacklog(brokers.address, 0, TASKS, 100_000);

    await brokers.crash();

    expect(await drainBacklog(brokers.address, TASKS)).toEqual([]);
    expect(brokers.peakBytes).toBeLessThan(CAP_BYTES);
  },
  1_200_000,
);
