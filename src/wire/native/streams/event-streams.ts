/** The messages of `ReadEventStreams`. Responses are written and read by hand, because each token of a model is a page. */
import { create, toBinary } from '@bufbuild/protobuf';
import { ByteWriter } from '../../codec/bytes.ts';
import { decode } from '../../codec/decode.ts';
import { Scanner } from '../../codec/scanner.ts';
import type { ReaderEnd } from '../../gen/agenthub/v1/broker_pb.ts';
import { ReaderEndSchema } from '../../gen/agenthub/v1/broker_pb.ts';
import type { Refusal } from '../../gen/agenthub/v1/session_pb.ts';
import { writeField } from './stream-events.ts';

/** The credit with which a reader starts, in bytes. */
export const READER_CREDIT_BYTES = 64 * 1024;

const RequestField = { reader: 1, start: 2, credit: 3, stop: 4 } as const;
const ResponseField = { pages: 1, ends: 2 } as const;
const PageField = { reader: 1, page: 2 } as const;
const LENGTH_DELIMITED = 2;

const request = new ByteWriter();

/** A change of a reader: its serialized `agenthub.v1.ReadEventsRequest`, more credit, or its end. */
export type ReaderChange = { readonly start: Uint8Array } | { readonly credit: number } | 'stop';

/** Serializes an `agenthub.v1.ReadEventStreamsRequest`. */
export function writeReaderChange(reader: number, change: ReaderChange): Buffer {
  writeNumber(request, RequestField.reader, reader);
  if (change === 'stop') writeNumber(request, RequestField.stop, 1);
  else if ('credit' in change) writeNumber(request, RequestField.credit, change.credit);
  else writeField(request, RequestField.start, change.start);
  return request.take();
}

/** Adds a serialized page to the `agenthub.v1.ReadEventStreamsResponse` in `response`. */
export function writeReaderPage(response: ByteWriter, reader: number, page: Uint8Array): void {
  response.u8((ResponseField.pages << 3) | LENGTH_DELIMITED);
  const lengthAt = response.reserveLength();
  writeNumber(response, PageField.reader, reader);
  writeField(response, PageField.page, page);
  response.setLength(lengthAt);
}

/** Adds the end of a reader to the `agenthub.v1.ReadEventStreamsResponse` in `response`. */
export function writeReaderEnd(response: ByteWriter, reader: number, refusal: Refusal | undefined): void {
  const end = toBinary(ReaderEndSchema, create(ReaderEndSchema, { reader, refusal }));
  writeField(response, ResponseField.ends, end);
}

/**
 * Passes each page of an `agenthub.v1.ReadEventStreamsResponse` to `onPage`, as a view of `bytes`. Returns the ends.
 *
 * @throws HubError `invalid` if the bytes are malformed.
 */
export function readReaderPages(bytes: Buffer, onPage: (reader: number, page: Buffer) => void): ReaderEnd[] {
  const [response, fields] = [new Scanner(), new Scanner()];
  const ends: ReaderEnd[] = [];
  response.open(bytes, 0, bytes.length);
  while (response.next()) {
    const { field, start, stop } = response;
    if (field === ResponseField.ends) ends.push(decode(ReaderEndSchema, bytes.subarray(start, stop)));
    if (field !== ResponseField.pages) continue;
    let [reader, pageStart, pageEnd] = [0, 0, 0];
    fields.open(bytes, start, stop);
    while (fields.next()) {
      if (fields.field === PageField.reader) reader = fields.value;
      else if (fields.field === PageField.page) [pageStart, pageEnd] = [fields.start, fields.stop];
    }
    onPage(reader, bytes.subarray(pageStart, pageEnd));
  }
  return ends;
}

function writeNumber(writer: ByteWriter, field: number, value: number): void {
  writer.u8(field << 3);
  writer.varint(value);
}
