import type { ByteWriter } from '../codec/bytes.ts';
import { BoundedReader } from '../codec/bounded-reader.ts';

/**
 * The version of messages on a link between two brokers. Their format, little-endian, is `u8 version | u8 kind | u8
 * role of the sender | u32 start | u32 number | u48 frame | u48 ack | u8 length | sender`, then the body.
 */
const VERSION = 1;
const FRAME_AT = 11;
const ACK_AT = 17;

/** The kinds of messages on a link. */
export const LinkKind = { open: 1, opened: 2, data: 3, ack: 4, ping: 5, close: 6 } as const;
/** One of {@link LinkKind}. */
export type LinkKind = (typeof LinkKind)[keyof typeof LinkKind];

/** The role of a broker on a link: the gateway broker of sessions, which opens the link, or their mailboxes' owner. */
export type LinkRole = 'edge' | 'owner';

/** Identifies a link: a random number chosen when the gateway broker started, and its count of opened links. */
export interface LinkId {
  readonly start: number;
  readonly number: number;
}

/** Writes the header of a message, which {@link setLinkCounts} completes. */
export function writeLinkHead(
  writer: ByteWriter,
  kind: LinkKind,
  role: LinkRole,
  { start, number }: LinkId,
  sender: string,
): void {
  writer.u8(VERSION);
  writer.u8(kind);
  writer.u8(role === 'edge' ? 0 : 1);
  writer.u32(start);
  writer.u32(number);
  writer.u48(0);
  writer.u48(0);
  const length = writer.claim(1);
  writer.setU8(length, writer.utf8(sender));
}

/**
 * Sets the counters in the header of `message`. `frame` is the number of this frame if it has data, or else of the last
 * data frame. `ack` is the number of the last frame that was received.
 */
export function setLinkCounts(message: Buffer, frame: number, ack: number): void {
  message.writeUIntLE(frame, FRAME_AT, 6);
  message.writeUIntLE(ack, ACK_AT, 6);
}

/** A decoded message header. A single object is reused for all messages. */
export class LinkHead implements LinkId {
  kind: LinkKind = LinkKind.close;
  role: LinkRole = 'edge';
  start = 0;
  number = 0;
  frame = 0;
  ack = 0;
  sender = '';
  /** The position at which the body begins. */
  body = 0;
  private readonly reader = new BoundedReader('a message on a link');

  /** @throws HubError `corrupt` if this is not a message on a link, or of another version. */
  read(message: Uint8Array): void {
    const { reader } = this;
    reader.open(message, 0, message.length);
    if (reader.u8() !== VERSION) throw reader.corrupt('has an unknown version');
    const kind = reader.u8();
    if (kind < LinkKind.open || kind > LinkKind.close) throw reader.corrupt(`is of the unknown kind ${kind}`);
    this.kind = kind as LinkKind;
    this.role = reader.u8() === 0 ? 'edge' : 'owner';
    this.start = reader.u32();
    this.number = reader.u32();
    this.frame = reader.u48();
    this.ack = reader.u48();
    const length = reader.u8();
    const at = reader.skip(length);
    this.sender = reader.bytes.toString('utf8', at, at + length);
    this.body = reader.at;
  }
}
