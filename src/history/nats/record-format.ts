import { crc32 } from 'node:zlib';
import type { JetStreamManager, MsgHdrs, StoredMsg } from 'nats';
import { findMessage } from '../../nats/requests.ts';

/** Headers of the last message of a record: the sequences of the earlier messages, and the CRC-32 of the whole. */
export const PARTS = 'Agenthub-Parts';
export const CHECKSUM = 'Agenthub-Checksum';
/** Header: the namespace of a record. Missing for the default namespace. A stored record of another one may lack it too. */
export const NAMESPACE = 'Agenthub-Namespace';
/** Header of a record that was stored again: when it was first stored, in Unix milliseconds. */
export const FIRST_STORED = 'Agenthub-First-Stored';

/**
 * Writing all messages of a record takes at most this many milliseconds, or counts as failed. So an older part without
 * a last message belongs to no record.
 */
export const MAX_WRITE_MS = 60_000;

/** The sequences of the leading parts of the record whose last message has these headers. */
export function partsOf(header: MsgHdrs): number[] {
  return header.has(PARTS) ? header.get(PARTS).split(',').map(Number) : [];
}

/** The record that ends with this message; `undefined` if the message is empty, or a part is missing. */
export async function assembleRecord(
  jsm: JetStreamManager,
  stream: string,
  { header, data }: Pick<StoredMsg, 'header' | 'data'>,
): Promise<Uint8Array | undefined> {
  if (data.length === 0) return undefined;
  if (!header.has(PARTS)) return data;
  const parts: Uint8Array[] = [];
  for (const seq of partsOf(header)) {
    const part = await findMessage(jsm, stream, { seq });
    if (part === undefined) return undefined;
    parts.push(part.data);
  }
  const record = Buffer.concat([...parts, data]);
  // After a power failure, NATS may have given the sequence of a lost part to another message.
  return String(crc32(record)) === header.get(CHECKSUM) ? record : undefined;
}
