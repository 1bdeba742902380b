import { namedPartition } from '../../../core/placement/partition-id.ts';
import type { ShardMap } from '../../../core/placement/shard-map.ts';
import type { IdKey } from '../../../std/hash/id-hash.ts';
import type { TaskKeys } from './task-keys.ts';
import { partitionWord } from './task-keys.ts';
import { taskHash } from './task-scan.ts';

/** What the partition of a task depends on. */
export interface PartitionedTask {
  /** The mailbox that its publisher has named. */
  readonly mailbox: string;
  readonly id: string;
  readonly keys: TaskKeys;
  /** `TaskParent.placement` of a stored sub-task. Never taken from a publisher. */
  readonly placement?: number | undefined;
}

/**
 * The mailbox that holds a task: one of the partitions if its capability is split, otherwise the mailbox itself. A serial
 * or affinity key selects the partition. Without a key, the placement of a sub-task does, or else the id: by the number
 * that it names, or by its hash.
 *
 * All brokers must agree on the result, or a repeated publish would create a second task. So the result does not depend
 * on the feature level, which brokers learn at different times.
 */
export function partitionOfTask(
  shardMap: ShardMap,
  key: IdKey,
  { mailbox, id, keys, placement = 0 }: PartitionedTask,
): string {
  if (!shardMap.isSplit(mailbox)) return mailbox;
  const idWord = placement > 0 ? placement - 1 : (namedPartition(id) ?? taskHash(key, mailbox, id)[1]!);
  return shardMap.partitionOf(mailbox, partitionWord(keys, idWord));
}
