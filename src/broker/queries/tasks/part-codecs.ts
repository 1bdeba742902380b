import { create } from '@bufbuild/protobuf';
import { BoundedReader } from '../../../wire/codec/bounded-reader.ts';
import { ByteWriter } from '../../../wire/codec/bytes.ts';
import { Scanner } from '../../../wire/codec/scanner.ts';
import type { TaskView } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { ListTasksResponseSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { writeField } from '../../../wire/native/streams/stream-events.ts';
import type { Codec } from '../../rpc/method.ts';
import { message } from '../../rpc/method.ts';
import type { Position } from './order.ts';
import type { Part, Row } from './part.ts';

/** The reserved field of `agenthub.v1.ListTasksResponse` with the positions of the partly searched tasks. */
const PARTLY_SEARCHED = 15;

const response = message(ListTasksResponseSchema);

/** The part of a list: `u8 more | u16 shard | f64 order | u32 rows | f64 order … | ListTasksResponse`, little-endian. */
export const listPartCodec: Codec<Part> = {
  write({ rows, until }) {
    const writer = new ByteWriter();
    writer.u8(until ? 1 : 0);
    writer.u16(until?.shard ?? 0);
    writer.f64(until?.order ?? 0);
    writer.u32(rows.length);
    for (const { order } of rows) writer.f64(order);
    writeViews(writer, rows);
    return writer.take();
  },
  read(bytes) {
    const reader = readerOf(bytes);
    const hasMore = reader.u8() === 1;
    const until = { acceptedAt: 0, shard: reader.u16(), order: reader.f64() };
    const orders: number[] = [];
    for (let left = reader.u32(); left > 0; left--) orders.push(reader.f64());
    const rows = readViews(reader, bytes, orders.length).map((view, index) => ({
      acceptedAt: 0,
      shard: view.shard,
      order: orders[index]!,
      view,
      payloadBytes: 0,
    }));
    return { rows, until: hasMore ? until : undefined };
  },
};

/**
 * The part of a search: `u8 more | position if more | u32 rows | (position | u32 payload bytes) … | ListTasksResponse`,
 * little-endian. A position is `f64 accepted | u16 shard | f64 order`.
 */
export const searchPartCodec: Codec<Part> = {
  write({ rows, until, partlySearched = [] }) {
    const writer = new ByteWriter();
    writer.u8(until ? 1 : 0);
    if (until) writePosition(writer, until);
    writer.u32(rows.length);
    for (const row of rows) {
      writePosition(writer, row);
      writer.u32(row.payloadBytes);
    }
    const positions = new ByteWriter();
    for (const position of partlySearched) writePosition(positions, position);
    writeField(writer, PARTLY_SEARCHED, positions.written());
    writeViews(writer, rows);
    return writer.take();
  },
  read(bytes) {
    const reader = readerOf(bytes);
    const until = reader.u8() === 1 ? readPosition(reader) : undefined;
    const heads: Omit<Row, 'view'>[] = [];
    for (let left = reader.u32(); left > 0; left--)
      heads.push({ ...readPosition(reader), payloadBytes: reader.u32() });
    const rows = readViews(reader, bytes, heads.length).map((view, index) => ({ ...heads[index]!, view }));
    return { rows, until, partlySearched: readPartlySearched(bytes.subarray(reader.at)) };
  },
};

function readerOf(bytes: Uint8Array, start = 0, end = bytes.length): BoundedReader {
  const reader = new BoundedReader('a task list from another broker');
  reader.open(bytes, start, end);
  return reader;
}

function writeViews(writer: ByteWriter, rows: readonly Row[]): void {
  writer.bytes(response.write(create(ListTasksResponseSchema, { tasks: rows.map(({ view }) => view) })));
}

function readViews(reader: BoundedReader, bytes: Buffer, count: number): TaskView[] {
  const { tasks } = response.read(bytes.subarray(reader.at));
  if (tasks.length !== count) throw reader.corrupt('has inconsistent lengths');
  return tasks;
}

function readPartlySearched(bytes: Uint8Array): Position[] | undefined {
  const field = new Scanner();
  field.open(bytes, 0, bytes.length);
  if (!field.next() || field.field !== PARTLY_SEARCHED) return undefined;
  const reader = readerOf(bytes, field.start, field.stop);
  const positions: Position[] = [];
  while (reader.at < field.stop) positions.push(readPosition(reader));
  return positions;
}

function writePosition(writer: ByteWriter, { acceptedAt, shard, order }: Position): void {
  writer.f64(acceptedAt);
  writer.u16(shard);
  writer.f64(order);
}

function readPosition(reader: BoundedReader): Position {
  return { acceptedAt: reader.f64(), shard: reader.u16(), order: reader.f64() };
}
