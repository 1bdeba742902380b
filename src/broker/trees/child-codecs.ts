/** The messages with which brokers create a sub-task. */
import { ByteReader, ByteWriter } from '../../wire/codec/bytes.ts';
import { TaskReader } from '../../wire/native/tasks/task.ts';
import { entryBody, ENTRY_HEADER, readEntryHead, writeEntry } from '../../wire/records/entry.ts';
import { readTaskName, writeTaskName } from '../../wire/records/tree-message.ts';
import type { ChildStatus, PublishedChild, Room } from '../ingress/published-child.ts';
import type { NewChild } from '../owner/trees/tree-writer.ts';
import type { Codec } from '../rpc/method.ts';

/** What the root's owner gets. */
export type AddChild = NewChild & Pick<PublishedChild, 'room'>;

/** Shares a byte with the room. */
const ONLY_IF_EXISTS_BIT = 0x80;

const taskReader = new TaskReader();

/** `text partition | u16 shard | u8 room | entry` */
export const publishedChildCodec: Codec<PublishedChild> = {
  write({ partition, shard, room, head, task }) {
    const writer = new ByteWriter(ENTRY_HEADER + task.length + 1024);
    writer.text(partition);
    writer.u16(shard);
    writer.u8(room);
    writeEntry(writer, 0, 0, head, task, 0, task.length);
    return writer.written();
  },
  read(bytes) {
    const reader = new ByteReader(bytes);
    const [partition, shard, room] = [reader.text(), reader.u16(), reader.u8() as Room];
    const entry = bytes.subarray(reader.at);
    const task = entryBody(entry, 0);
    const fields = taskReader.read(task, 0, task.length);
    return { partition, shard, room, head: readEntryHead(entry), task, fields };
  },
};

/** The fields in the order in which they are written here. The entry takes the rest. */
export const addChildCodec: Codec<AddChild> = {
  write({ parent, depth, partition, room, node, entry, onlyIfExists }) {
    const writer = new ByteWriter(entry.length + 256);
    writeTaskName(writer, parent);
    writer.u32(depth);
    writer.text(partition);
    writer.u8(room | (onlyIfExists ? ONLY_IF_EXISTS_BIT : 0));
    writeTaskName(writer, node);
    writer.text(node.type);
    writer.u8(node.detached ? 1 : 0);
    writer.u16(node.shard);
    writer.u32(node.cost);
    writer.bytes(entry);
    return writer.written();
  },
  read(bytes) {
    const reader = new ByteReader(bytes);
    const [parent, depth, partition, room] = [readTaskName(reader), reader.u32(), reader.text(), reader.u8()];
    return {
      parent,
      depth,
      partition,
      room: (room & ~ONLY_IF_EXISTS_BIT) as Room,
      ...(room & ONLY_IF_EXISTS_BIT ? { onlyIfExists: true } : {}),
      node: {
        ...readTaskName(reader),
        type: reader.text(),
        detached: reader.u8() === 1,
        shard: reader.u16(),
        cost: reader.u32(),
      },
      entry: bytes.subarray(reader.at),
    };
  },
};

/**
 * What the root's owner responds. `ended` replaces `duplicate` for a sub-task that has ended, and `late` replaces `created`
 * after the end of the root.
 */
export type AddStatus = ChildStatus | 'ended' | 'late';

/** A status as text. */
export function statusCodec<Status extends AddStatus>(): Codec<Status> {
  return { write: (status) => Buffer.from(status), read: (bytes) => bytes.toString() as Status };
}
