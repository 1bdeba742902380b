import { fnv1aText } from '../../std/hash/fnv1a.ts';
import { withoutPartition } from '../placement/rules.ts';

/** Tells whether an earlier task with this serial key may be in another shard, from which it is to migrate. */
export type IsKeyMoving = (mailbox: string, key: string) => boolean;

/** Stands for the chosen ids of a mailbox, which move like the tasks of a key. */
export const CHOSEN_IDS_KEY = '\0ids';

/** Stands for what a mailbox has used of its limits in a shard that it has left. */
export const USAGE_KEY = '\0usage';

/** Whether the shards have yet to report what is moving. Only then does a key move in a mailbox without a name. */
export function areMovesUnknown(isKeyMoving: IsKeyMoving): boolean {
  return isKeyMoving('', '');
}

/**
 * Identifies a serial key in all shards and partitions. Without `key`, it stands for all keys of the mailbox. A collision
 * only delays a task.
 */
export function movingKeyHash(mailbox: string, key = ''): number {
  return fnv1aText(`${withoutPartition(mailbox)}\n${key}`);
}
