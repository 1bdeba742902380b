import { expect, test } from '@jest/globals';
import { surplusByNamespace } from '../../../../../src/broker/owner/tasks/count-limits.ts';
import { qualified } from '../../../../../src/core/namespace.ts';
import { Mailboxes } from '../../../../../src/core/shard/mailboxes.ts';

test.each([
  ['dead:planner', 10_000, {}, []],
  ['dead:planner', 20_000, {}, [['', { queued: 10_000, queuedBytes: 100_000 }]]],
  [`dead:${qualified('acme', 'planner')}`, 20_000, {}, [['acme', { queued: 10_000, queuedBytes: 100_000 }]]],
  ['dead:planner', 20_000, { deadPerMailbox: 15_000 }, []],
  ['planner', 200_000, {}, []],
  ['reply:asker', 200_000, {}, []],
  ['dead:reply:asker', 200_000, {}, []],
])('the surplus of %j with %d entries and the limits %j', (name, entries, limits, expected) => {
  const mailboxes = new Mailboxes();
  const id = mailboxes.acquire(name);
  mailboxes.queued[id] = entries;
  mailboxes.bytes[id] = entries * 10;
  expect([...surplusByNamespace([mailboxes], { resultsPerMailbox: 100_000, ...limits })]).toEqual(expected);
});
