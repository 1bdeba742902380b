/** The long form of test/integration/tasks/backlog.test.ts. test/kube/memory-cap.test.ts adds a memory limit, which needs root. */
import { expect, test } from '@jest/globals';
import { BacklogBrokers } from '../support/brokers/backlog-brokers.ts';
import { drainBacklog, fillBacklog } from '../support/load/backlog.ts';

const TASKS = 20_000;

test.each(['file', 'jetstream'] as const)(
  'a backlog of 2 GB on the %s log survives kill -9 of its owner, and no broker takes half as much memory',
  async (log) => {
    await using brokers = new BacklogBrokers([]);
    await brokers.start(log);
    await fillBacklog(brokers.address, 0, TASKS, 100_000);

    await brokers.crash();

    expect(await drainBacklog(brokers.address, TASKS)).toEqual([]);
    expect(brokers.peakBytes).toBeLessThan(1e9);
  },
);
