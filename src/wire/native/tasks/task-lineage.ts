/**
 * The lineage of a task is in a reserved field of `agenthub.v1.Task`, which SDKs ignore. It has one byte of
 * flags, and then 12 bytes for each fingerprint.
 */
import { WireType } from '@bufbuild/protobuf/wire';
import type { Lineage } from '../../../core/erasure/lineage.ts';
import { lineageBelow, MAX_FINGERPRINTS, UNKNOWN_LINEAGE } from '../../../core/erasure/lineage.ts';
import { asBuffer, ByteWriter } from '../../codec/bytes.ts';
import { Scanner } from '../../codec/scanner.ts';
import type { Task } from '../../gen/agenthub/v1/task_pb.ts';

/** The number of that field. */
export const LINEAGE_FIELD = 33;

const KEY = (LINEAGE_FIELD << 3) | 2;
const Flag = { gap: 1, scheduled: 2 } as const;
const FINGERPRINT_BYTES = 12;
/** The key, the length and the flags. */
const OVERHEAD_BYTES = 5;

const scanner = new Scanner();

/** Begins a serialized sub-task with its lineage. */
export function writeLineage(writer: ByteWriter, lineage: Lineage): void {
  writer.varint(KEY);
  writeValue(writer, lineage);
}

/** Where the sub-task in `bytes[start, end)` continues after its lineage, which its worker does not get. */
export function afterLineage(bytes: Uint8Array, start: number, end: number): number {
  scanner.open(bytes, start, end);
  const after = scanner.next() && scanner.field === LINEAGE_FIELD ? scanner.at : start;
  scanner.close();
  return after;
}

/** The lineage of a serialized task; `undefined` if the task derives from no other. */
export function readLineage(task: Uint8Array, hasParent: boolean): Lineage | undefined {
  let lineage: Lineage | undefined;
  scanner.open(task, 0, task.length);
  while (scanner.next())
    if (scanner.field === LINEAGE_FIELD && scanner.wireType === 2)
      lineage = decodeValue(asBuffer(task).subarray(scanner.start, scanner.stop));
  scanner.close();
  return lineage ?? (hasParent ? UNKNOWN_LINEAGE : undefined);
}

/** The size of the lineage in a serialized task that has not been validated, with its key and length. */
export function lineageBytes(task: Uint8Array): number {
  try {
    const lineage = readLineage(task, false);
    return lineage ? OVERHEAD_BYTES + lineage.fingerprints.length * FINGERPRINT_BYTES : 0;
  } catch {
    return 0;
  }
}

/** The task with the lineage that says that it derives from `source`. */
export function derivedFrom(task: Task, source: Task): Task {
  const above = readLineage(unknownFieldsOf(source), source.parent !== undefined);
  return withLineage(task, lineageBelow({ ...source, mailbox: source.to }, above));
}

/** The task with this lineage instead of its own. */
export function withLineage(task: Task, lineage: Lineage): Task {
  const writer = new ByteWriter(256);
  writeValue(writer, lineage);
  const others = (task.$unknown ?? []).filter(({ no }) => no !== LINEAGE_FIELD);
  const field = { no: LINEAGE_FIELD, wireType: WireType.LengthDelimited, data: writer.take() };
  return { ...task, $unknown: [...others, field] };
}

function unknownFieldsOf({ $unknown = [] }: Task): Uint8Array {
  const writer = new ByteWriter(256);
  for (const { no, wireType, data } of $unknown) {
    writer.varint(no * 8 + wireType);
    writer.bytes(data);
  }
  return writer.take();
}

function writeValue(writer: ByteWriter, { fingerprints, hasGap, isScheduled }: Lineage): void {
  writer.varint(1 + fingerprints.length * FINGERPRINT_BYTES);
  writer.u8((hasGap ? Flag.gap : 0) | (isScheduled ? Flag.scheduled : 0));
  writer.bytes(Buffer.from(fingerprints.join(''), 'base64url'));
}

/** A publisher may put anything into the field of a task without a parent. */
function decodeValue(value: Buffer): Lineage | undefined {
  const count = (value.length - 1) / FINGERPRINT_BYTES;
  if (!Number.isInteger(count) || count > MAX_FINGERPRINTS) return undefined;
  const fingerprints: string[] = [];
  for (let at = 1; at < value.length; at += FINGERPRINT_BYTES)
    fingerprints.push(value.toString('base64url', at, at + FINGERPRINT_BYTES));
  const flags = value[0]!;
  return { fingerprints, hasGap: (flags & Flag.gap) !== 0, isScheduled: (flags & Flag.scheduled) !== 0 };
}
