import { expect, test } from '@jest/globals';
import { OutboxRelay } from '../../../../../src/broker/owner/log/outbox-relay.ts';
import type { LogWriter } from '../../../../../src/broker/owner/log/log-writer.ts';
import { Outbox } from '../../../../../src/core/shard/outbox.ts';
import type { ShardState } from '../../../../../src/core/shard/state.ts';
import { VirtualClock } from '../../../../support/clock.ts';
import { SeededRandom } from '../../../../support/random.ts';

test('messages with a gap in their numbers are forwarded in separate appends', () => {
  const outbox = new Outbox(2);
  for (const number of [1, 2, 1001, 1002])
    outbox.add(1, { number, mailbox: 'reply:planner', type: '', entry: new Uint8Array(8), sequence: 1 });
  const sent: number[][] = [];
  const outboxRelay = new OutboxRelay({
    shard: 0,
    state: { outbox } as ShardState,
    logWriter: { record: { forwarded() {} }, touchLater() {} } as unknown as LogWriter,
    forward: (_destination, _source, messages, done) => {
      sent.push(messages.map(({ number }) => number));
      done(undefined);
    },
    clock: new VirtualClock(),
    random: new SeededRandom(1),
  });
  outboxRelay.runAll();
  expect(sent).toEqual([
    [1, 2],
    [1001, 1002],
  ]);
});
