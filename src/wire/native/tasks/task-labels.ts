/**
 * The labels of a task are its headers, its parent, its lineage, and whether it is the copy of a broadcast. A stored result
 * begins with them, so that an erasure finds the result after the task is gone. Deliveries and responses omit them.
 *
 * They are a partial `agenthub.v1.Task` in a reserved field of `agenthub.v1.Result`.
 */
import { BROADCAST } from '../../../core/mailbox-name.ts';
import type { ByteWriter } from '../../codec/bytes.ts';
import { writeTextField } from '../../codec/fields.ts';
import { Scanner } from '../../codec/scanner.ts';
import { LINEAGE_FIELD } from './task-lineage.ts';
import { TreeField } from './task-parent.ts';
import { TaskField } from './task-scan.ts';

const LABELS_KEY = (32 << 3) | 2;
/** The two bytes of that key as a varint. */
const KEY_BYTES = [(LABELS_KEY & 0x7f) | 0x80, LABELS_KEY >> 7] as const;
/** How many bytes of headers a result keeps, like a summary. The parent and the lineage share another such limit. */
const MAX_BYTES = 16 * 1024;

const scanner = new Scanner();

/** Begins a result with the labels of the serialized task. A header that exceeds the limit is omitted. */
export function writeLabels(writer: ByteWriter, task: Uint8Array, isCopy: boolean): void {
  let [headerBytes, parentBytes] = [0, 0];
  writer.varint(LABELS_KEY);
  const lengthAt = writer.reserveLength();
  if (isCopy) writeTextField(writer, TaskField.to, BROADCAST);
  scanner.open(task, 0, task.length);
  for (let at = 0; scanner.next(); at = scanner.at) {
    const bytes = scanner.at - at;
    const isAncestry = scanner.field === TreeField.parent || scanner.field === LINEAGE_FIELD;
    if (scanner.field === TaskField.headers && headerBytes + bytes <= MAX_BYTES) headerBytes += bytes;
    else if (isAncestry && parentBytes + bytes <= MAX_BYTES) parentBytes += bytes;
    else continue;
    writer.bytes(task, at, scanner.at);
  }
  scanner.close();
  writer.setLength(lengthAt);
}

/** Where the stored result in `bytes[start, end)` continues after its labels. */
export function afterLabels(bytes: Uint8Array, start: number, end: number): number {
  return scanLabels(bytes, start, end) ? scanner.stop : start;
}

/** A stored result as its requester gets it. */
export function withoutLabels(result: Uint8Array): Uint8Array {
  return result.subarray(afterLabels(result, 0, result.length));
}

/** The labels of a stored result; empty if it has none. */
export function labelsOf(result: Uint8Array): Uint8Array {
  return scanLabels(result, 0, result.length)
    ? result.subarray(scanner.start, scanner.stop)
    : result.subarray(0, 0);
}

/** If the result has labels, leaves their position in the scanner and returns true. */
function scanLabels(bytes: Uint8Array, start: number, end: number): boolean {
  if (bytes[start] !== KEY_BYTES[0] || bytes[start + 1] !== KEY_BYTES[1]) return false;
  scanner.open(bytes, start, end);
  const hasLabels = scanner.next();
  scanner.close();
  return hasLabels;
}
