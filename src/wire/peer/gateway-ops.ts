import type { SessionEnd } from '../../core/requeue-cause.ts';
import { EXPIRED, GOODBYE } from '../../core/requeue-cause.ts';
import { sessionOf, writeSession } from '../records/entry.ts';
import type { Lease, LeaseId } from '../native/frames/lease.ts';
import { OpsReader, OpsWriter } from './ops.ts';

/**
 * The operations that a gateway broker sends to an owner about its sessions. Each is a code (`u8`), followed by the
 * fields in the order of the arguments, little-endian. Strings and embedded messages are preceded by their length,
 * lists by their count, in 32 bits.
 */
const Op = {
  session: 1,
  attach: 2,
  detach: 3,
  window: 4,
  flow: 5,
  reported: 6,
  settle: 7,
  extend: 8,
  progress: 9,
  reconcile: 10,
  endSession: 11,
  taken: 12,
  moved: 13,
  write: 14,
  lend: 15,
} as const;

/** Flags in the `maxWindow` of a listener, which has no window. */
const READS_PAYLOAD_REFS = 2 ** 31;
const CONSUMES = 2 ** 30;
const IN_SESSION = 2 ** 29;

/** The roles of an attachment. */
const Role = { worker: 0, listener: 1, journalWorker: 2 } as const;
/** Added to the role of a worker that borrows its credit. */
const BORROWS = 4;

/** A session's attachment to a mailbox, as it is sent to the mailbox's owner. */
export interface RelayedAttachment {
  /** The number that the client gave it. */
  readonly number: number;
  readonly mailbox: string;
  /** The shard of the mailbox, according to the gateway broker's shard map. */
  readonly shard: number;
  readonly agent: string;
  readonly listener: boolean;
  /** Only for a listener: whether its client can download large payloads. The gateway checks that for workers. */
  readonly readsPayloadRefs?: boolean;
  /** Only for a listener: whether it ends the tasks of a mailbox without workers. */
  readonly consumes?: boolean;
  /** Only for a listener: whether it belongs to a native session. The previous release does not set that. */
  readonly isInSession?: boolean;
  /** Only for a worker: its highest replay version. */
  readonly replayVersion?: number;
  /** Only for a worker: whether the owner must borrow credit from the gateway for each task. */
  readonly borrows?: boolean;
  /** 0 means adaptive. */
  readonly window: number;
  readonly maxWindow: number;
  readonly types: readonly string[];
  readonly taskIds: readonly string[];
  /** Unix milliseconds. */
  readonly attachedAt: number;
}

/**
 * Whether a session takes deliveries. With `acksMayWait`, it does, and nothing waits for the acks of its settlements. An
 * owner takes a value that it does not know as `open`.
 */
export const Flow = { open: 0, paused: 1, acksMayWait: 2 } as const;

/** A session at a gateway broker. */
export interface RelayedSession {
  /** 16 hexadecimal digits. */
  readonly id: string;
  readonly incarnation: number;
  /** The client's name and version, for display. */
  readonly client: string;
}

/**
 * Receives the operations of a gateway broker. `ref` is the number that the gateway broker assigned to the session when
 * it registered the session on this link. Bytes and leases are valid only during the call.
 */
export interface GatewayVisitor {
  /** Registers a session as `ref`. Sent again when its client has reconnected. */
  session(ref: number, session: RelayedSession): void;
  attach(ref: number, attachment: RelayedAttachment): void;
  detach(ref: number, number: number): void;
  /** Changes the window of an attachment; 0 means adaptive. */
  window(ref: number, number: number, window: number): void;
  /** Responds to `OwnerVisitor.ask`, with credit for `count` tasks. `isQueued`: the request stays in force. */
  lend(ref: number, number: number, count: number, isQueued: boolean): void;
  /** Sets the {@link Flow} of the session, which begins as `open`. */
  flow(ref: number, flow: number): void;
  /** The gateway broker has reported all its attachments and leases in the shard to the owner of that epoch. */
  reported(shard: number, revision: number, counter: number): void;
  /** A serialized `agenthub.v1.Settlement` in `bytes[start, end)`. The response repeats `call`. */
  settle(ref: number, call: number, bytes: Buffer, start: number, end: number): void;
  /** Like {@link settle}, for an `agenthub.v1.Write`. */
  write(ref: number, call: number, bytes: Buffer, start: number, end: number): void;
  /** Renews the time that the task may run; 0 means the task's own limit. */
  extend(ref: number, lease: Lease, runMs: number): void;
  /** A serialized `agenthub.v1.ProgressUpdate` in `bytes[start, end)`. */
  progress(ref: number, bytes: Buffer, start: number, end: number): void;
  /**
   * Lists all leases that the session holds in that shard. Any other lease that the owner has issued to the session
   * never arrived. The owner responds with `OwnerVisitor.reconciled` and the same `call`.
   */
  reconcile(ref: number, shard: number, call: number, leases: readonly LeaseId[]): void;
  /** The session has received that many copies through a listener. */
  taken(ref: number, number: number, count: number): void;
  /** The session has ended. */
  endSession(ref: number, end: SessionEnd): void;
  /** The session has moved to another gateway broker, which will register it. Until then it counts as lost. */
  moved(ref: number): void;
}

/** Writes the operations of {@link GatewayVisitor} directly into the outgoing bytes. */
export class GatewayOps extends OpsWriter {
  session(ref: number, { id, incarnation, client }: RelayedSession): void {
    this.op(Op.session, ref);
    writeSession(this.writer, id);
    this.writer.u32(incarnation);
    this.writer.longText(client);
    this.end();
  }

  attach(ref: number, attachment: RelayedAttachment): void {
    const { writer } = this;
    const { replayVersion = 0 } = attachment;
    this.op(Op.attach, ref);
    writer.u32(attachment.number);
    writer.longText(attachment.mailbox);
    writer.u16(attachment.shard);
    writer.longText(attachment.agent);
    const role = attachment.listener ? Role.listener : replayVersion > 0 ? Role.journalWorker : Role.worker;
    writer.u8(role + (attachment.borrows ? BORROWS : 0));
    writer.u32(attachment.window);
    const flags =
      (attachment.readsPayloadRefs ? READS_PAYLOAD_REFS : 0) +
      (attachment.consumes ? CONSUMES : 0) +
      (attachment.isInSession ? IN_SESSION : 0);
    writer.u32(attachment.maxWindow + flags);
    this.texts(attachment.types);
    // Only listeners filter by task id, so a worker has its replay version in that field.
    this.texts(
      role === Role.journalWorker && replayVersion > 1 ? [String(replayVersion)] : attachment.taskIds,
    );
    writer.f64(attachment.attachedAt);
    this.end();
  }

  detach(ref: number, number: number): void {
    this.op(Op.detach, ref);
    this.writer.u32(number);
    this.end();
  }

  window(ref: number, number: number, window: number): void {
    this.op(Op.window, ref);
    this.writer.u32(number);
    this.writer.u32(window);
    this.end();
  }

  lend(ref: number, number: number, count: number, isQueued: boolean): void {
    this.op(Op.lend, ref);
    this.writer.u32(number);
    this.writer.u32(count);
    this.writer.u8(isQueued ? 1 : 0);
    this.end();
  }

  flow(ref: number, flow: number): void {
    this.op(Op.flow, ref);
    this.writer.u8(flow);
    this.end();
  }

  reported(shard: number, revision: number, counter: number): void {
    this.writer.u8(Op.reported);
    this.writer.u16(shard);
    this.writer.u48(revision);
    this.writer.u32(counter);
    this.end();
  }

  settle(ref: number, call: number, bytes: Uint8Array, start: number, end: number): void {
    this.op(Op.settle, ref);
    this.writer.u32(call);
    this.message(bytes, start, end);
    this.end();
  }

  /**
   * Asks for `OwnerVisitor.refused` with this `call`, which follows all that the owner has sent before. The operation is
   * an empty settlement, which brokers of every release refuse at once, whichever shards they serve.
   */
  confirm(ref: number, call: number): void {
    this.settle(ref, call, new Uint8Array(0), 0, 0);
  }

  write(ref: number, call: number, bytes: Uint8Array, start: number, end: number): void {
    this.op(Op.write, ref);
    this.writer.u32(call);
    this.message(bytes, start, end);
    this.end();
  }

  extend(ref: number, lease: LeaseId, runMs: number): void {
    this.op(Op.extend, ref);
    this.lease(lease);
    this.writer.u32(runMs);
    this.end();
  }

  progress(ref: number, bytes: Uint8Array, start: number, end: number): void {
    this.op(Op.progress, ref);
    this.message(bytes, start, end);
    this.end();
  }

  reconcile(ref: number, shard: number, call: number, leases: readonly LeaseId[]): void {
    this.op(Op.reconcile, ref);
    this.writer.u16(shard);
    this.writer.u32(call);
    this.writer.u32(leases.length);
    for (const lease of leases) this.lease(lease);
    this.end();
  }

  taken(ref: number, number: number, count: number): void {
    this.op(Op.taken, ref);
    this.writer.u32(number);
    this.writer.u32(count);
    this.end();
  }

  endSession(ref: number, end: SessionEnd): void {
    this.op(Op.endSession, ref);
    this.writer.u8(encodeEnd(end));
    this.end();
  }

  moved(ref: number): void {
    this.op(Op.moved, ref);
    this.end();
  }

  private texts(texts: readonly string[]): void {
    this.writer.u32(texts.length);
    for (const text of texts) this.writer.longText(text);
  }
}

/**
 * The end of a session is one byte: 0 for a goodbye, and 1 for a lost session without details. From this value on, the
 * lowest bit means a silent connection, and the others count seconds.
 */
const FIRST_DETAILED_END = 4;
const MAX_SILENT_SECONDS = (0xff - FIRST_DETAILED_END) >> 1;

function encodeEnd({ cause, connection, silentMs = 0 }: SessionEnd): number {
  if (!connection) return cause === 'released' ? 0 : 1;
  const seconds = Math.min(Math.floor(silentMs / 1000), MAX_SILENT_SECONDS);
  return FIRST_DETAILED_END + 2 * seconds + (connection === 'silent' ? 1 : 0);
}

function decodeEnd(byte: number): SessionEnd {
  if (byte < FIRST_DETAILED_END) return byte === 0 ? GOODBYE : EXPIRED;
  const silentMs = ((byte - FIRST_DETAILED_END) >> 1) * 1000;
  return { ...EXPIRED, connection: byte & 1 ? 'silent' : 'closed', silentMs };
}

/** Reads what {@link GatewayOps} wrote. */
export class GatewayOpsReader extends OpsReader<GatewayVisitor> {
  constructor() {
    super('a message from a gateway broker');
  }

  protected next(code: number, visitor: GatewayVisitor): void {
    const { reader } = this;
    switch (code) {
      case Op.settle:
      case Op.write: {
        const ref = reader.u32();
        const call = reader.u32();
        const from = this.message();
        return visitor[code === Op.settle ? 'settle' : 'write'](ref, call, reader.bytes, from, reader.at);
      }
      case Op.session:
        return visitor.session(reader.u32(), {
          id: sessionOf(reader.u32(), reader.u32()),
          incarnation: reader.u32(),
          client: reader.longText(),
        });
      case Op.attach:
        return visitor.attach(reader.u32(), this.attachment());
      case Op.detach:
        return visitor.detach(reader.u32(), reader.u32());
      case Op.window:
        return visitor.window(reader.u32(), reader.u32(), reader.u32());
      case Op.lend:
        return visitor.lend(reader.u32(), reader.u32(), reader.u32(), reader.u8() === 1);
      case Op.flow:
        return visitor.flow(reader.u32(), reader.u8());
      case Op.reported:
        return visitor.reported(reader.u16(), reader.u48(), reader.u32());
      case Op.extend:
        return visitor.extend(reader.u32(), this.lease(), reader.u32());
      case Op.progress: {
        const ref = reader.u32();
        const from = this.message();
        return visitor.progress(ref, reader.bytes, from, reader.at);
      }
      case Op.reconcile:
        return visitor.reconcile(reader.u32(), reader.u16(), reader.u32(), this.leases());
      case Op.endSession:
        return visitor.endSession(reader.u32(), decodeEnd(reader.u8()));
      case Op.taken:
        return visitor.taken(reader.u32(), reader.u32(), reader.u32());
      case Op.moved:
        return visitor.moved(reader.u32());
      default:
        throw reader.corrupt(`has the unknown operation ${code}`);
    }
  }

  /** The order of the properties is the order in which they are read. */
  private attachment(): RelayedAttachment {
    const { reader } = this;
    const attachment = {
      number: reader.u32(),
      mailbox: reader.longText(),
      shard: reader.u16(),
      agent: reader.longText(),
      ...roleOf(reader.u8()),
      window: reader.u32(),
      maxWindow: reader.u32(),
      types: this.texts(),
      taskIds: this.texts(),
      attachedAt: reader.f64(),
    };
    if (attachment.replayVersion)
      return { ...attachment, replayVersion: Number(attachment.taskIds[0] ?? 1), taskIds: [] };
    if (!attachment.listener) return attachment;
    const { maxWindow } = attachment;
    return {
      ...attachment,
      maxWindow: maxWindow % IN_SESSION,
      ...((maxWindow & READS_PAYLOAD_REFS) !== 0 && { readsPayloadRefs: true }),
      ...((maxWindow & CONSUMES) !== 0 && { consumes: true }),
      ...((maxWindow & IN_SESSION) !== 0 && { isInSession: true }),
    };
  }

  private texts(): string[] {
    const texts: string[] = [];
    for (let left = this.reader.u32(); left > 0; left--) texts.push(this.reader.longText());
    return texts;
  }
}

function roleOf(role: number): Pick<RelayedAttachment, 'listener' | 'replayVersion' | 'borrows'> {
  if (role >= BORROWS) return { ...roleOf(role - BORROWS), borrows: true };
  return role === Role.journalWorker
    ? { listener: false, replayVersion: 1 }
    : { listener: role === Role.listener };
}
