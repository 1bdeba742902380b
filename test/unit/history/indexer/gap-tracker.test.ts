import { expect, test } from '@jest/globals';
import type { Envelope } from '../../../../src/history/indexer/envelope.ts';
import type { SummaryMessage } from '../../../../src/history/indexer/gap-tracker.ts';
import { GapTracker } from '../../../../src/history/indexer/gap-tracker.ts';
import { SeededRandom } from '../../../support/random.ts';

const MAX_AGE_MS = 500_000;

/** Message `number` of a writer with a heartbeat of 10 s, stored at that second. */
function message(
  sequence: number,
  second: number,
  writer: string,
  number: number,
  more: Partial<Envelope> = {},
): SummaryMessage {
  const storedAtMs = second * 1000;
  const envelope = { writer, number, throughMs: storedAtMs, intervalMs: 10_000, ...more };
  return { sequence, storedAtMs, envelope, batch: new Uint8Array() };
}

/** Reads the messages, with a restart after each. Returns the gaps in seconds, and the sequences of new messages. */
function read(messages: SummaryMessage[]) {
  let position: string | undefined;
  const gaps: number[][] = [];
  const indexed: number[] = [];
  for (const each of messages) {
    const tracker = new GapTracker(position, MAX_AGE_MS);
    const verdict = tracker.advance(each);
    gaps.push(...verdict.gaps.map(({ sinceMs, untilMs }) => [sinceMs / 1000, untilMs / 1000]));
    if (verdict.isNew) indexed.push(each.sequence);
    position = tracker.save();
  }
  return { gaps, indexed };
}

const heartbeatsOfB = (first: number, ...seconds: number[]) =>
  seconds.map((second, index) => message(first + index, second, 'b', index + 1));

test.each<[string, SummaryMessage[], number[][]]>([
  [
    'a broker that stopped gracefully leaves no gap',
    [message(1, 100, 'a', 1, { intervalMs: 0 }), ...heartbeatsOfB(2, 110, 120, 130, 140)],
    [],
  ],
  [
    'a killed broker leaves one gap, from before its last message until it is noticed',
    [message(1, 100, 'a', 1), ...heartbeatsOfB(2, 110, 120, 130, 140)],
    [[95, 130]],
  ],
  [
    'the gap of a killed broker includes the summaries that waited in its queue',
    [message(1, 100, 'a', 1, { throughMs: 60_000 }), ...heartbeatsOfB(2, 110, 120, 130)],
    [[55, 130]],
  ],
  [
    'an outage of NATS that all brokers survive leaves no gap',
    [message(1, 100, 'a', 1), ...heartbeatsOfB(2, 101, 400, 401), message(5, 402, 'a', 2)],
    [],
  ],
  [
    'a message that NATS acknowledged and lost is a gap',
    [message(1, 100, 'a', 1), message(2, 108, 'a', 3)],
    [[95, 108]],
  ],
  [
    'messages that the stream dropped are a gap from the broker that was furthest behind',
    [message(1, 100, 'a', 1), message(2, 109, 'b', 1), message(9, 200, 'b', 5)],
    [[95, 200]],
  ],
  [
    'a stream that lacks its start has a gap over the retention before it',
    [message(7, 900, 'a', 7)],
    [[400, 900]],
  ],
  [
    'a recreated stream is a gap',
    [message(1, 100, 'a', 1), message(2, 105, 'a', 2), message(1, 110, 'a', 3)],
    [[100, 110]],
  ],
  [
    'a malformed message is a gap',
    [message(1, 100, 'a', 1), { ...message(2, 105, 'a', 2), envelope: undefined }],
    [[95, 105]],
  ],
  [
    'a period that a broker skipped is a gap',
    [message(1, 100, 'a', 1, { gap: { sinceMs: 80_000, untilMs: 90_000 } })],
    [[80, 90]],
  ],
])('%s', (_, messages, gaps) => {
  expect(read(messages).gaps).toEqual(gaps);
});

test('a message that a broker repeated is indexed once', () => {
  const messages = [message(1, 100, 'a', 1), message(2, 101, 'a', 1), message(3, 102, 'a', 2)];
  expect(read(messages)).toEqual({ gaps: [], indexed: [1, 3] });
});

test('reading again from any earlier message indexes each message once, also if the clocks of NATS differ', () => {
  for (let seed = 1; seed <= 50; seed++) {
    const random = new SeededRandom(seed);
    const stream = Array.from({ length: 30 }, (_, index) =>
      message(index + 1, 100 + index + random.below(4), 'a', index + 1),
    );
    const delivered = stream.flatMap((_, index) => stream.slice(random.below(index + 1), index + 1));
    expect(read(delivered)).toEqual({ gaps: [], indexed: stream.map(({ sequence }) => sequence) });
  }
});
