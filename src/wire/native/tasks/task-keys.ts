import { Flag } from '../../../core/shard/task-table.ts';
import { fnv1aText } from '../../../std/hash/fnv1a.ts';
import { mix } from '../../../std/hash/murmur3.ts';
import type { ByteWriter } from '../../codec/bytes.ts';
import { Scanner } from '../../codec/scanner.ts';
import { BusyPolicy } from '../../gen/agenthub/v1/task_pb.ts';
import { OptionScan } from './option-scan.ts';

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

const scanner = new Scanner();
const ownOptions = new OptionScan();

/**
 * Reads the keys of the serialized task in `bytes[start, end)`, and checks each of them with `options`.
 *
 * @throws HubError `invalid`, naming the field.
 */
export function readTaskKeys(bytes: Uint8Array, start: number, end: number, options = ownOptions): TaskKeys {
  let [serialKey, fairnessKey, affinityKey] = ['', '', ''];
  let [policy, weight] = [0, 0];
  scanner.open(bytes, start, end);
  while (scanner.next()) {
    const { field } = scanner;
    if (field === KeyField.serialKey) serialKey = options.text(scanner);
    else if (field === KeyField.fairnessKey) fairnessKey = options.text(scanner);
    else if (field === KeyField.affinityKey) affinityKey = options.text(scanner);
    else if (field === KeyField.ifBusy) policy = options.number(scanner);
    else if (field === KeyField.fairnessWeight) weight = options.number(scanner);
  }
  scanner.close();
  const ifBusy = (policy || BusyPolicy.QUEUE) as BusyPolicy;
  return { serialKey, ifBusy, fairnessKey, fairnessWeight: weight || 1, affinityKey };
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

/** The key that selects the partition of a task; '' if its id does. */
export function partitionKey({
  serialKey,
  affinityKey,
}: Pick<TaskKeys, 'serialKey' | 'affinityKey'>): string {
  return serialKey || affinityKey;
}

/** The number that selects the partition of a task: the hash of its {@link partitionKey}, or else `idWord`. */
export function partitionWord(keys: TaskKeys, idWord: number): number {
  const key = partitionKey(keys);
  return key === '' ? idWord : mix(fnv1aText(key)) >>> 0;
}

/** Appends a field to a serialized result, so that the result has the same {@link partitionWord} as its task. */
export function writePartitionKey(writer: ByteWriter, keys: TaskKeys): void {
  const key = partitionKey(keys);
  if (key === '') return;
  writer.varint((KeyField.serialKey << 3) | 2);
  writer.varint(Buffer.byteLength(key));
  writer.utf8(key);
}
