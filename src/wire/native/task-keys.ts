import { Flag } from '../../core/shard/task-table.ts';
import { invalid } from '../../std/errors.ts';
import { fnv1aText } from '../../std/hash/fnv1a.ts';
import { mix } from '../../std/hash/murmur3.ts';
import type { ByteWriter } from '../codec/bytes.ts';
import { textOf } from '../codec/bytes.ts';
import { checkUtf8, Scanner } from '../codec/scanner.ts';
import { BusyPolicy } from '../gen/agenthub/v1/task_pb.ts';

/** The numbers of the fields of `agenthub.v1.Task` that control scheduling by key. */
export const KeyField = {
  serialKey: 23,
  ifBusy: 24,
  fairnessKey: 25,
  fairnessWeight: 26,
  affinityKey: 27,
} as const;

/** The keys of a task. An absent key is ''. */
export interface TaskKeys {
  readonly serialKey: string;
  readonly ifBusy: BusyPolicy;
  readonly fairnessKey: string;
  /** At least 1. */
  readonly fairnessWeight: number;
  readonly affinityKey: string;
}

/** The keys of a task that has none. */
export const NO_KEYS: TaskKeys = {
  serialKey: '',
  ifBusy: BusyPolicy.QUEUE,
  fairnessKey: '',
  fairnessWeight: 1,
  affinityKey: '',
};

/** The maximum length of a key in bytes of UTF-8. Every context id fits. */
const MAX_KEY_BYTES = 1024;
const MAX_WEIGHT = 1000;

const POLICIES = [
  BusyPolicy.QUEUE,
  BusyPolicy.QUEUE,
  BusyPolicy.REPLACE,
  BusyPolicy.INTERRUPT,
  BusyPolicy.REJECT,
];

const scanner = new Scanner();

/**
 * Reads the keys of the serialized task in `bytes[start, end)`.
 *
 * @throws HubError `invalid`, naming the field.
 */
export function readTaskKeys(bytes: Uint8Array, start: number, end: number): TaskKeys {
  let [serialKey, fairnessKey, affinityKey] = ['', '', ''];
  let [policy, weight] = [0, 0];
  scanner.open(bytes, start, end);
  while (scanner.next()) {
    const { field } = scanner;
    if (field === KeyField.serialKey) serialKey = readKey(bytes, 'task.serial_key');
    else if (field === KeyField.fairnessKey) fairnessKey = readKey(bytes, 'task.fairness_key');
    else if (field === KeyField.affinityKey) affinityKey = readKey(bytes, 'task.affinity_key');
    else if (field === KeyField.ifBusy) policy = readNumber('task.if_busy');
    else if (field === KeyField.fairnessWeight) weight = readNumber('task.fairness_weight');
  }
  scanner.close();
  const ifBusy = POLICIES[policy];
  if (ifBusy === undefined) throw invalid('task.if_busy', 'is not a known policy; use 0 to 4');
  if (policy > 0 && serialKey === '') throw invalid('task.if_busy', 'requires a serial key');
  if (weight > MAX_WEIGHT) throw invalid('task.fairness_weight', `must be at most ${MAX_WEIGHT}`);
  if (weight > 0 && fairnessKey === '') throw invalid('task.fairness_weight', 'requires a fairness key');
  return { serialKey, ifBusy, fairnessKey, fairnessWeight: weight || 1, affinityKey };
}

function readKey(bytes: Uint8Array, field: string): string {
  scanner.expectBytes(field);
  const { start, stop } = scanner;
  if (stop - start > MAX_KEY_BYTES) throw invalid(field, `must have at most ${MAX_KEY_BYTES} bytes`);
  checkUtf8(bytes, start, stop, field);
  return textOf(bytes, start, stop);
}

function readNumber(field: string): number {
  scanner.expectVarint(field);
  return scanner.value;
}

/** The flags of a new task with these keys. */
export function keyFlags({ serialKey, ifBusy, fairnessKey, affinityKey }: TaskKeys): number {
  return (
    (serialKey === '' ? 0 : Flag.serial) |
    (ifBusy === BusyPolicy.QUEUE ? 0 : Flag.busyPolicy) |
    (fairnessKey === '' ? 0 : Flag.fair) |
    (affinityKey === '' ? 0 : Flag.affinity)
  );
}

/** The number that selects the partition of a task: the hash of its serial or affinity key, or else `idWord`. */
export function partitionWord({ serialKey, affinityKey }: TaskKeys, idWord: number): number {
  const key = serialKey || affinityKey;
  return key === '' ? idWord : mix(fnv1aText(key)) >>> 0;
}

/** Appends a field to a serialized result, so that the result has the same {@link partitionWord} as its task. */
export function writePartitionKey(writer: ByteWriter, { serialKey, affinityKey }: TaskKeys): void {
  const key = serialKey || affinityKey;
  if (key === '') return;
  writer.varint((KeyField.serialKey << 3) | 2);
  writer.varint(Buffer.byteLength(key));
  writer.utf8(key);
}
