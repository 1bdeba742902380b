import { create, toBinary } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { TaskStream } from '../../../../../src/core/shard/task-streams.ts';
import { ByteWriter } from '../../../../../src/wire/codec/bytes.ts';
import { ReadEventsResponseSchema } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { ContentSchema, Outcome, ResultSchema } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import type { EventPage } from '../../../../../src/wire/native/streams/event-page.ts';
import { endedPage, livePage } from '../../../../../src/wire/native/streams/event-page.ts';
import { readEventsResponse } from '../../../../../src/wire/native/streams/events-response.ts';
import { appendEvents, encodeEvent } from '../../../../../src/wire/native/streams/stream-events.ts';
import fc from '../../../../support/fast-check.ts';

const result = toBinary(ResultSchema, create(ResultSchema, { outcome: Outcome.SUCCEEDED }));

function streamOf(texts: readonly string[]): TaskStream {
  const writer = new ByteWriter();
  for (const value of texts)
    encodeEvent(writer, { event: { case: 'output', value: { value: { case: 'text', value } } } });
  const stream = new TaskStream();
  appendEvents(stream, writer.written());
  return stream;
}

/** The events of a page as `number:text`, `number:end` or `number:incomplete`, then `last` if no page follows. */
function shown({ firstNumber, count, isLast, events }: EventPage): string {
  expect(events).toHaveLength(count);
  const parts = events.map(({ event }, index) => {
    const end = event.case === 'end' && event.value.incomplete ? 'incomplete' : 'end';
    return `${firstNumber + index}:${event.case === 'output' ? String(event.value.value.value)[0] : end}`;
  });
  return [...parts, ...(isLast ? ['last'] : [])].join(' ');
}

test.each([
  [0, '1:a 2:b'],
  [1, '2:b'],
  [2, ''],
  [9, ''],
])('the page of a live task after event %i is "%s"', (after, expected) => {
  expect(shown(livePage(streamOf(['a', 'b']), after))).toBe(expected);
});

test.each([
  ['from the start', ['a', 'b'], true, 0, '1:a 2:b 3:end last'],
  ['after the last chunk', ['a', 'b'], true, 2, '3:end last'],
  ['after the end', ['a', 'b'], true, 3, 'last'],
  ['without its events, from the start', undefined, true, 0, '3:incomplete last'],
  ['without its events, after the last chunk', undefined, true, 2, '3:end last'],
  ['with a truncated result', ['a', 'b'], false, 1, '2:b 3:incomplete last'],
])('an ended task that is read %s keeps its event numbers', (_, texts, isResultComplete, after, expected) => {
  const page = endedPage(texts && streamOf(texts), { eventCount: 2, result, isResultComplete }, after);
  expect(shown(page)).toBe(expected);
});

test('a page has at most 1 MiB of events, or a single larger one', () => {
  const sizes = { a: 600_000, b: 400_000, c: 1_100_000, d: 10 };
  const stream = streamOf(Object.entries(sizes).map(([letter, size]) => letter.repeat(size)));
  const pageAfter = (after: number): string =>
    shown(endedPage(stream, { eventCount: 4, result, isResultComplete: true }, after));
  expect([0, 2, 3].map(pageAfter)).toEqual(['1:a 2:b', '3:c', '4:d 5:end last']);
});

test('the handwritten reader returns what was encoded, for all fields of a chunk', () => {
  const text = fc.oneof(fc.string({ unit: 'grapheme' }), fc.constant('\uFEFFmarked'));
  const content = {
    value: fc.oneof(
      fc.record({ case: fc.constantFrom('text', 'json'), value: text }),
      fc.record({ case: fc.constant('data'), value: fc.uint8Array() }),
      fc.constant({ case: undefined }),
    ),
    contentType: text,
    step: text,
    repeated: fc.boolean(),
  };
  expect(ContentSchema.members.map(({ localName }) => localName)).toEqual(Object.keys(content));
  const event = fc.oneof(
    fc.record({ case: fc.constant('output'), value: fc.record(content) }),
    fc.record({ case: fc.constant('attempt'), value: fc.record({ attempt: fc.nat() }) }),
    fc.constant({ case: undefined }),
  );
  const response = fc.record({
    events: fc.array(fc.record({ event })),
    firstNumber: fc.nat(),
    progress: fc.option(fc.record({ percent: fc.nat(100) }), { nil: undefined }),
  });
  fc.assert(
    fc.property(response, (fields) => {
      const message = create(ReadEventsResponseSchema, fields as never);
      const { events, firstNumber, progress } = message;
      const bytes = toBinary(ReadEventsResponseSchema, message);
      expect(readEventsResponse(bytes)).toEqual({ events, firstNumber, progress });
    }),
  );
});
