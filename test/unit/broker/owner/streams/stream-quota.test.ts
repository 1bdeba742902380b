import { expect, test } from '@jest/globals';
import type { StreamQuotaOptions } from '../../../../../src/broker/owner/streams/stream-quota.ts';
import { StreamQuota } from '../../../../../src/broker/owner/streams/stream-quota.ts';
import { EventKind } from '../../../../../src/core/shard/event-kinds.ts';
import { TaskStreams } from '../../../../../src/core/shard/task-streams.ts';
import type { HubError } from '../../../../../src/std/errors.ts';

/** The verdict on a write of the namespace `a`, with a quota of 1,600 bytes unless the log is smaller. */
function verdict({
  a = 0,
  b = 0,
  records = 0,
  logBytes = Infinity,
  shards = 1,
  isBacklogged = false,
}): string {
  const streams = new TaskStreams((slot) => 'ab'[slot]!);
  for (const [slot, bytes] of [a, b].entries())
    streams.update(slot, (stream) =>
      stream.append(new Uint8Array(bytes), (onEvent) => onEvent(EventKind.output, bytes)),
    );
  const quota = new StreamQuota({
    shard: 0,
    log: { usage: () => ({ limit: logBytes }), shared: shards > 1, shards },
    state: {
      streams,
      records: { bytes: records, byNamespace: new Map([['', records]]) },
      deadLetters: new Map(),
      tasks: { mailbox: [0] },
      mailboxes: { name: () => 'planner', namespace: () => 'a' },
    },
    logWriter: { isBacklogged },
    streamLimits: { shardStreamBytes: 1600 },
    deliveryBlocked: () => false,
  } as unknown as StreamQuotaOptions);
  try {
    quota.checkRoom(0);
    return 'accepted';
  } catch (error) {
    return (error as HubError).retryAfterMs === undefined ? 'refused' : 'delayed';
  }
}

test.each([
  [{ a: 1599 }, 'accepted'],
  [{ a: 1600 }, 'refused'],
  [{ a: 600, records: 1000 }, 'delayed'],
  [{ isBacklogged: true }, 'delayed'],
  [{ a: 99, b: 1600 }, 'accepted'],
  [{ a: 100, b: 1600 }, 'refused'],
  [{ a: 0, b: 2400 }, 'refused'],
  [{ a: 999, logBytes: 4000 }, 'accepted'],
  [{ a: 1000, logBytes: 4000 }, 'refused'],
  [{ a: 250, logBytes: 4000, shards: 4 }, 'refused'],
])('a write to a shard that holds %j is %s', (held, expected) => {
  expect(verdict(held)).toBe(expected);
});
