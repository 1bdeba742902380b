import { EventKind } from '../../../core/shard/event-kinds.ts';
import { textOf } from '../../codec/bytes.ts';
import { decode } from '../../codec/decode.ts';
import { Scanner } from '../../codec/scanner.ts';
import type { ReadEventsResponse } from '../../gen/agenthub/v1/broker_pb.ts';
import type { StreamEvent } from '../../gen/agenthub/v1/stream_pb.ts';
import { StreamEventSchema } from '../../gen/agenthub/v1/stream_pb.ts';
import type { Content } from '../../gen/agenthub/v1/task_pb.ts';
import { ProgressSchema } from '../../gen/agenthub/v1/task_pb.ts';

const ResponseField = { events: 1, firstNumber: 2, progress: 3 } as const;
const ContentField = { text: 1, json: 2, data: 3, contentType: 4, step: 5, repeated: 6 } as const;

const NO_VALUE = { case: undefined } as const;

const response = new Scanner();
const nested = new Scanner();

/** The fields of an `agenthub.v1.ReadEventsResponse`. */
export type EventsResponse = Pick<ReadEventsResponse, 'events' | 'firstNumber' | 'progress'>;

/**
 * Decodes an `agenthub.v1.ReadEventsResponse`. Chunks of output are read by hand, because a model emits thousands of them
 * and the generic decoder takes several times as long.
 *
 * @throws HubError `invalid` if the bytes are malformed.
 */
export function readEventsResponse(bytes: Uint8Array): EventsResponse {
  const decoded: EventsResponse = { events: [], firstNumber: 0, progress: undefined };
  response.open(bytes, 0, bytes.length);
  while (response.next()) {
    const { field, start, stop } = response;
    if (field === ResponseField.firstNumber) decoded.firstNumber = response.value;
    else if (field === ResponseField.events) decoded.events.push(readEvent(bytes, start, stop));
    else if (field === ResponseField.progress)
      decoded.progress = decode(ProgressSchema, bytes.subarray(start, stop));
  }
  response.close();
  nested.close();
  return decoded;
}

function readEvent(bytes: Uint8Array, start: number, end: number): StreamEvent {
  nested.open(bytes, start, end);
  if (!nested.next() || nested.field !== EventKind.output)
    return decode(StreamEventSchema, bytes.subarray(start, end));
  const value = readContent(bytes, nested.start, nested.stop);
  return { $typeName: 'agenthub.v1.StreamEvent', event: { case: 'output', value } };
}

function readContent(bytes: Uint8Array, from: number, to: number): Content {
  const content: Content = {
    $typeName: 'agenthub.v1.Content',
    value: NO_VALUE,
    contentType: '',
    step: '',
    repeated: false,
  };
  nested.open(bytes, from, to);
  while (nested.next()) {
    const { field, start, stop } = nested;
    if (field === ContentField.text) content.value = { case: 'text', value: textOf(bytes, start, stop) };
    else if (field === ContentField.json) content.value = { case: 'json', value: textOf(bytes, start, stop) };
    else if (field === ContentField.data)
      content.value = { case: 'data', value: bytes.subarray(start, stop) };
    else if (field === ContentField.contentType) content.contentType = textOf(bytes, start, stop);
    else if (field === ContentField.step) content.step = textOf(bytes, start, stop);
    else if (field === ContentField.repeated) content.repeated = nested.value !== 0;
  }
  return content;
}
