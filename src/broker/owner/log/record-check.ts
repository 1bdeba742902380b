import { TaskStream } from '../../../core/shard/task-streams.ts';
import { Kind } from '../../../core/shard/task-table.ts';
import type { Subject } from '../../../log/log.ts';
import { HubError, messageOf } from '../../../std/errors.ts';
import { ByteReader } from '../../../wire/codec/bytes.ts';
import { isDecodeError } from '../../../wire/codec/decode.ts';
import type { TextCache } from '../../../wire/codec/text-cache.ts';
import { appendEvents } from '../../../wire/native/streams/stream-events.ts';
import { Entry, entryBody } from '../../../wire/records/entry.ts';
import { joinFailures } from '../../../wire/records/failure-list.ts';
import { decodeIdGroup } from '../../../wire/records/id-group.ts';
import { readMoved } from '../../../wire/records/moved-entry.ts';
import { splitRecord } from '../../../wire/records/offloaded.ts';
import type { OwnerOperations } from '../../../wire/records/owner-record.ts';
import { readOwner, readOwnerHead } from '../../../wire/records/owner-record-reader.ts';
import type { Extensions, TaskSnapshot } from '../../../wire/records/task-snapshot.ts';
import { decodeExtensions } from '../../../wire/records/task-snapshot.ts';
import { readTasks } from '../../../wire/records/tasks-record.ts';
import { decodeLedger } from '../../../wire/records/tree-ledger.ts';
import { readCheckpointHead } from './checkpoint.ts';

/**
 * Decodes a record without a state or a listener, so that only its bytes decide whether it is unreadable. Returns
 * `corrupt` if it is malformed, and `precondition` if a later version wrote it.
 */
export function checkRecord(subject: Subject, bytes: Uint8Array, cache: TextCache): HubError | undefined {
  return decodeOrError(() => {
    if (subject === 'tasks') checkTasks(bytes, cache);
    else {
      readOwnerHead(bytes);
      readOwner(bytes, cache, OPERATION_CHECKS);
    }
    return undefined;
  });
}

/** Runs a decoder. Returns its value, or an error like {@link checkRecord}. Other exceptions pass through. */
export function decodeOrError<Value>(decode: () => Value): Value | HubError {
  try {
    return decode();
  } catch (cause) {
    if (!isDecodeError(cause)) throw cause;
    if (cause instanceof HubError && cause.code === 'precondition') return cause;
    return new HubError('corrupt', `the record is malformed: ${messageOf(cause)}`, { cause });
  }
}

function checkTasks(bytes: Uint8Array, cache: TextCache): void {
  let nameCount = 0;
  readTasks(bytes, new Entry(), cache, {
    begin(_tag, _accepted, _entries, names) {
      nameCount = names.length;
    },
    entry({ mailbox, type, kind, offset }) {
      if (Math.max(mailbox, type) >= nameCount) throw new RangeError('an entry has an unknown name');
      if (kind === Kind.ids) decodeIdGroup(entryBody(bytes, offset));
      if (kind !== Kind.moved) return;
      const { task, start } = readMoved(bytes, offset);
      checkSnapshot(task, bytes.subarray(start));
    },
  });
}

function checkEntry(entry: Uint8Array): void {
  new Entry().read(new ByteReader(entry), 0);
}

function checkSnapshot({ extensions }: TaskSnapshot, entry: Uint8Array): void {
  checkEntry(entry);
  if (extensions) checkExtensions(decodeExtensions(extensions));
}

function checkExtensions({ events, ledger, failures }: Extensions): void {
  if (events) appendEvents(new TaskStream(), events);
  if (ledger) decodeLedger(ledger);
  if (failures) joinFailures(failures);
}

/** Decodes the parts that `readOwner` leaves to the state machine. */
const OPERATION_CHECKS: OwnerOperations = {
  fanout: (_mailboxes, _type, entry) => checkEntry(entry),
  direct: (_mailbox, _type, entry) => checkEntry(entry),
  copy: checkSnapshot,
  copyRecord: ({ bytes }) => void splitRecord(bytes),
  events: (_order, _tag, _slot, change) => checkExtensions(change),
  checkpoint(bytes, number) {
    if (number === 0) readCheckpointHead(bytes);
  },
  lease() {},
  finish() {},
  drop() {},
  release() {},
  deadLetter() {},
  redrive() {},
  repeat() {},
  post() {},
  forwarded() {},
  expect() {},
  resolved() {},
  suspend() {},
  resume() {},
  retain() {},
  archived() {},
  admit() {},
  erased() {},
};
