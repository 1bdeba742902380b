import { peerReader } from '../codec/bounded-reader.ts';
import { ByteWriter } from '../codec/bytes.ts';

const writer = new ByteWriter();

/** The body of an RPC request or response between brokers, with the shards that it concerns. */
export interface ShardMessage {
  readonly shards: readonly number[];
  readonly body: Buffer;
}

/** Encodes a message as `u16 count | u16 shard … | body`, little-endian. */
export function writeShardMessage(shards: readonly number[], body: Uint8Array): Buffer {
  writer.u16(shards.length);
  for (const shard of shards) writer.u16(shard);
  writer.bytes(body);
  return writer.take();
}

/**
 * The inverse of {@link writeShardMessage}. The body is a view of `bytes`.
 *
 * @throws HubError `corrupt` if the bytes are truncated.
 */
export function readShardMessage(bytes: Buffer): ShardMessage {
  const reader = peerReader('an RPC message', bytes);
  const shards: number[] = [];
  for (let left = reader.u16(); left > 0; left--) shards.push(reader.u16());
  return { shards, body: bytes.subarray(reader.at) };
}
