import type { MessageInitShape } from '@bufbuild/protobuf';
import { create, toBinary } from '@bufbuild/protobuf';
import { EventKind } from '../../../core/shard/event-kinds.ts';
import { TaskStream } from '../../../core/shard/task-streams.ts';
import { ByteWriter } from '../../codec/bytes.ts';
import { ReadEventsResponseSchema } from '../../gen/agenthub/v1/broker_pb.ts';
import type { StreamEvent } from '../../gen/agenthub/v1/stream_pb.ts';
import type { Progress, ProgressSchema } from '../../gen/agenthub/v1/task_pb.ts';
import type { EventsResponse } from './events-response.ts';
import { readEventsResponse } from './events-response.ts';
import { writeWithoutOutput } from './omitted-output.ts';
import { writeWithoutResults } from './step-events.ts';
import { appendEvents, writeEvent, writeField } from './stream-events.ts';
import type { RecordParts } from './task-record.ts';

/** The size limit of a page with more than one event, without the end, in bytes. */
export const PAGE_BYTES = 1024 * 1024;

/** Field numbers of `agenthub.v1.ReadEventsResponse` and `agenthub.v1.Ended`. */
const FIRST_NUMBER = 2;
const EndedField = { result: 1, incomplete: 2 } as const;

const writer = new ByteWriter();

/** Consecutive events of a task. Readers at the same cursor share a page, so it must not be modified. */
export class EventPage {
  /** The number of the first event. */
  readonly firstNumber: number;
  readonly count: number;
  /** Whether no page follows. */
  readonly isLast: boolean;
  /** A serialized `agenthub.v1.ReadEventsResponse`. */
  readonly bytes: Buffer;
  #decoded: EventsResponse | undefined;
  #encoded: { readonly encode: PageEncoder; readonly bytes: Buffer } | undefined;

  constructor(firstNumber: number, count: number, isLast: boolean, bytes: Buffer) {
    this.firstNumber = firstNumber;
    this.count = count;
    this.isLast = isLast;
    this.bytes = bytes;
  }

  /** The events, decoded at the first use. */
  get events(): readonly StreamEvent[] {
    return this.#decode().events;
  }

  /** The task's latest progress, if the reader has asked for progress and does not have this report yet. */
  get progress(): Progress | undefined {
    const { progress } = this.#decode();
    return progress?.updatedAtMs === 0n ? undefined : progress;
  }

  /** A copy of the page for a reader that has asked for progress. Without a report, the field is empty but present. */
  withProgress(progress: MessageInitShape<typeof ProgressSchema> = {}): EventPage {
    const field = toBinary(ReadEventsResponseSchema, create(ReadEventsResponseSchema, { progress }));
    return new EventPage(this.firstNumber, this.count, this.isLast, Buffer.concat([this.bytes, field]));
  }

  /** Encodes the page once for all readers of one protocol. A WeakMap of pages would slow down garbage collection. */
  encodedBy(encode: PageEncoder): Buffer {
    if (this.#encoded?.encode !== encode) this.#encoded = { encode, bytes: encode(this) };
    return this.#encoded.bytes;
  }

  #decode(): EventsResponse {
    return (this.#decoded ??= readEventsResponse(this.bytes));
  }
}

type PageEncoder = (page: EventPage) => Buffer;

/** The page of a live task that follows the event `after`. Only `ReadJournal` asks for the results of steps. */
export function livePage(stream: TaskStream | undefined, after: number, withResults = false): EventPage {
  return finishPage(after + 1, writeEvents(stream, after, withResults), false);
}

/** Like {@link livePage} with results. The page has only the number of the chunks, which its `count` includes. */
export function pageWithoutOutput(stream: TaskStream | undefined, after: number): EventPage {
  if (!stream || after >= stream.count) return livePage(undefined, after);
  const last = stream.pageEnd(after, PAGE_BYTES);
  writeWithoutOutput(writer, stream.slice(after, last), after);
  return finishPage(after + 1, last - after, false);
}

/** One page for consecutive pages of a live task. Of their fields `first_number`, the added one counts, as the last. */
export function joinPages(pages: readonly EventPage[]): EventPage {
  for (const { bytes } of pages) writer.bytes(bytes);
  const total = pages.reduce((sum, { count }) => sum + count, 0);
  return finishPage(pages[0]!.firstNumber, total, false);
}

/**
 * The page of an ended task that follows the event `after`. `stream` has the events, unless they are not stored.
 * `result` is a serialized `agenthub.v1.Result`.
 */
export function endedPage(
  stream: TaskStream | undefined,
  { eventCount, result, isResultComplete }: Pick<RecordParts, 'eventCount' | 'result' | 'isResultComplete'>,
  after: number,
  withResults = false,
): EventPage {
  if (after > eventCount) return finishPage(after + 1, 0, true);
  const count = writeEvents(stream, after, withResults);
  if (stream && after + count < eventCount) return finishPage(after + 1, count, false);
  const ended = new ByteWriter(result.length + 16);
  writeField(ended, EndedField.result, result);
  if (!isResultComplete || after + count < eventCount) {
    ended.u8(EndedField.incomplete << 3);
    ended.u8(1);
  }
  writeEvent(writer, EventKind.end, ended.written());
  return finishPage(eventCount - count + 1, count + 1, true);
}

/** The page of a task record that follows the event `after`. The next event must not be sealed. */
export function recordPage(record: RecordParts, after: number, withResults = false): EventPage {
  return endedPage(record.events.length > 0 ? streamOfRecord(record) : undefined, record, after, withResults);
}

/** The events of a task record, of which the sealed ones are not in memory. */
export function streamOfRecord({ sealed, events }: RecordParts): TaskStream {
  const stream = new TaskStream();
  if (sealed) stream.seal(sealed);
  appendEvents(stream, events);
  return stream;
}

/** Begins a page with the events after `after`, and returns their number. */
function writeEvents(stream: TaskStream | undefined, after: number, withResults: boolean): number {
  if (!stream || after >= stream.count) return 0;
  const last = stream.pageEnd(after, PAGE_BYTES);
  if (stream.hasResults && !withResults) writeWithoutResults(writer, stream.slice(after, last));
  else writer.bytes(stream.slice(after, last));
  return last - after;
}

function finishPage(firstNumber: number, count: number, isLast: boolean): EventPage {
  writer.u8(FIRST_NUMBER << 3);
  writer.varint(firstNumber);
  return new EventPage(firstNumber, count, isLast, writer.take());
}
