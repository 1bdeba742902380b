import { toBinary } from '@bufbuild/protobuf';
import { TRANSCRIPT_HEADER } from '../../../core/chat-turn.ts';
import { INDEXED_PAYLOAD_BYTES } from '../../../history/history.ts';
import { ByteWriter } from '../../../wire/codec/bytes.ts';
import { decode, isDecodeError } from '../../../wire/codec/decode.ts';
import type { Task } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { TaskSchema } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { readTaskRecord, writeTaskRecord } from '../../../wire/native/streams/task-record.ts';
import { readTaskFields } from '../../../wire/native/tasks/task-scan.ts';

/**
 * Removes the earlier messages from the record of a chat's turn, if its route has the option `shorten`. The record keeps the
 * original size of the payload, so readers see that it is incomplete. Returns any other record unchanged.
 */
export function truncateTranscript(record: Uint8Array): Uint8Array {
  if (record.length <= INDEXED_PAYLOAD_BYTES) return record;
  const parts = readTaskRecord(record);
  const turn = parts.payloadBytes > INDEXED_PAYLOAD_BYTES ? turnIn(parts.task) : undefined;
  if (turn?.payload.length !== parts.payloadBytes) return record;
  const [, start = 0, end = 0] =
    /^(\d+)-(\d+)$/.exec(turn.headers[TRANSCRIPT_HEADER] ?? '')?.map(Number) ?? [];
  if (start >= end || end >= turn.payload.length) return record;
  turn.payload = Buffer.concat([turn.payload.subarray(0, start), turn.payload.subarray(end)]);
  const writer = new ByteWriter();
  writeTaskRecord(writer, { ...parts, task: toBinary(TaskSchema, turn) }, Infinity, Infinity);
  return writer.take();
}

function turnIn(task: Uint8Array): Task | undefined {
  try {
    // The id tells a turn from a task to which a handler has copied the turn's headers.
    return readTaskFields(task).id.startsWith('chat-') ? decode(TaskSchema, task) : undefined;
  } catch (error) {
    if (isDecodeError(error)) return undefined;
    throw error;
  }
}
