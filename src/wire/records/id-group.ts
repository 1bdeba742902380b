import { isBroadcast } from '../../core/namespace.ts';
import type { ShardMap } from '../../core/placement/shard-map.ts';
import type { KnownId } from '../../core/shard/dedup.ts';
import { Kind } from '../../core/shard/task-table.ts';
import { ByteReader, ByteWriter } from '../codec/bytes.ts';
import { encodeEntry, entryHead } from './entry.ts';

/** Chosen ids of one mailbox, on their way to another shard or in a backup. Their hashes are those in `to`. */
export interface IdGroup {
  /** See `IdHome`. */
  readonly to: string;
  readonly generation: string;
  readonly ids: KnownId[];
}

/** `to | generation | (4 × u32 hash, u8 outcome, f64 fingerprint, u32 word) …` */
export function encodeIdGroup({ to, generation, ids }: IdGroup): Buffer {
  const writer = new ByteWriter(512 + 29 * ids.length);
  writer.text(to);
  writer.text(generation);
  for (const { hash, outcome, fingerprint, word } of ids) {
    for (const part of hash) writer.u32(part);
    writer.u8(outcome);
    writer.f64(fingerprint);
    writer.u32(word);
  }
  return writer.take();
}

/** Reads what {@link encodeIdGroup} has written. Throws a RangeError if it is incomplete. */
export function decodeIdGroup(bytes: Uint8Array): IdGroup {
  const reader = new ByteReader(bytes);
  const group: IdGroup = { to: reader.text(), generation: reader.text(), ids: [] };
  while (!reader.done) {
    const hash = Uint32Array.of(reader.u32(), reader.u32(), reader.u32(), reader.u32());
    group.ids.push({ hash, outcome: reader.u8(), fingerprint: reader.f64(), word: reader.u32() });
  }
  return group;
}

/** The entry that adds the ids to a shard. It needs feature level 7. */
export function idGroupEntry(group: IdGroup): Buffer {
  return encodeEntry(entryHead(Kind.ids, 0), encodeIdGroup(group));
}

/** Whether the partition of a restored id is unknown, because it follows from the id's hash with this log's key. */
export function isInAllPartitions(generation: string, { hash, word }: KnownId): boolean {
  return generation !== '' && word === hash[1];
}

/** Divides the ids among the mailboxes or partitions that have to know them. */
export function byPartition(shardMap: ShardMap, group: IdGroup): Map<string, IdGroup> {
  const { to, generation } = group;
  if (isBroadcast(to) || !shardMap.isSplit(to)) return new Map([[to, group]]);
  const groups = new Map<string, IdGroup>();
  for (const id of group.ids) {
    const everywhere = isInAllPartitions(generation, id);
    for (const partition of everywhere ? shardMap.partitions(to) : [shardMap.partitionOf(to, id.word)]) {
      if (!groups.has(partition)) groups.set(partition, { to, generation, ids: [] });
      groups.get(partition)!.ids.push(id);
    }
  }
  return groups;
}
