import { TRANSCRIPT_HEADER } from '../../../core/chat-turn.ts';
import { INDEXED_PAYLOAD_BYTES } from '../../../history/history.ts';
import { ByteWriter } from '../../../wire/codec/bytes.ts';
import { TaskMatcher } from '../../../wire/native/search/task-matcher.ts';
import {
  MAX_METADATA_BYTES,
  readTaskRecord,
  writeTaskRecord,
} from '../../../wire/native/streams/task-record.ts';

/** The id tells a turn from a task to which a handler has copied the turn's headers. */
const TRANSCRIPT = {
  idPrefix: 'chat-',
  headers: { [TRANSCRIPT_HEADER]: '1' },
  requester: '',
  contextId: '',
  text: '',
  ignoreCase: false,
};

/**
 * Truncates the payload in the whole record of a chat's turn, as in its summary. Each turn repeats all earlier messages, so
 * a few chats with attachments would otherwise evict all other records. Returns any other record unchanged.
 */
export function truncateTranscript(record: Uint8Array): Uint8Array {
  if (record.length <= INDEXED_PAYLOAD_BYTES) return record;
  const parts = readTaskRecord(record);
  const { task, payloadBytes } = parts;
  const isInline = task.length > payloadBytes;
  if (!isInline || payloadBytes <= INDEXED_PAYLOAD_BYTES) return record;
  // The task would lose headers too, by which an erasure may select it.
  if (task.length - payloadBytes > MAX_METADATA_BYTES) return record;
  if (new TaskMatcher(TRANSCRIPT, 0).test(task, 0, task.length) !== 'match') return record;
  const writer = new ByteWriter();
  writeTaskRecord(writer, parts, INDEXED_PAYLOAD_BYTES, Infinity);
  return writer.take();
}
