import { DEAD_LETTER_REASONS } from '../../core/shard/state.ts';
import { orderOf } from '../../core/shard/task-table.ts';
import { ByteReader } from '../codec/bytes.ts';
import { withoutLabels } from '../native/tasks/task-labels.ts';
import { entryBody, isReadable, sessionOf, tooNew, unreadable } from './entry.ts';
import type { TextCache } from '../codec/text-cache.ts';
import { decodeExtensions, readSnapshotTail } from './task-snapshot.ts';
import type { OwnerOperations } from './owner-record.ts';
import {
  OWNER,
  HEADER,
  EPOCH_FLAG,
  MARKS_SHIFT,
  SLOT_MASK,
  RESUMES,
  DIRECT_NUMBER,
  Op,
} from './owner-record.ts';

/** The head of an owner's record. */
export interface OwnerHead {
  readonly tag: number;
  readonly epoch: { readonly revision: number; readonly counter: number };
  /** The owner's clock, in Unix milliseconds. */
  readonly now: number;
  readonly beginsEpoch: boolean;
}

/**
 * Reads the head of an owner's record.
 *
 * @throws HubError `corrupt` if it is not an owner's record, `precondition` if a later version wrote it.
 */
export function readOwnerHead(bytes: Uint8Array): OwnerHead {
  if (bytes.length < HEADER || !isReadable(bytes, OWNER)) throw unreadable(bytes, OWNER);
  const reader = new ByteReader(bytes, 2);
  const flags = reader.u8();
  const tag = reader.u32();
  const epoch = { revision: reader.u32(), counter: reader.u32() };
  return { tag, epoch, now: reader.f64(), beginsEpoch: (flags & EPOCH_FLAG) !== 0 };
}

/** The arguments of {@link OwnerOperations.checkpoint}. */
export type CheckpointPart = readonly [bytes: Uint8Array, number: number, count: number];

/** The checkpoint, or part of one, at the beginning of an owner's record, if there is one. */
export function checkpointOf(bytes: Uint8Array): CheckpointPart | undefined {
  const code = bytes[HEADER];
  if (code !== Op.checkpoint && code !== Op.part) return undefined;
  return readPart(new ByteReader(bytes, HEADER + 1), code);
}

function readPart(reader: ByteReader, code: number): CheckpointPart {
  const [number, count] = code === Op.part ? [reader.u16(), reader.u16()] : [0, 1];
  return [reader.take(reader.u32()), number, count];
}

/**
 * Calls `visitor` for each operation in the record, in order. `cache` interns the names of mailboxes and types.
 *
 * @throws HubError `precondition` at an unknown operation.
 */
export function readOwner(bytes: Uint8Array, cache: TextCache, visitor: OwnerOperations): void {
  const reader = new ByteReader(bytes, HEADER);
  const name = (): string => {
    const length = reader.u16();
    const start = reader.at;
    reader.at += length;
    return cache.get(bytes, start, reader.at);
  };
  const order = (): number => {
    const sequence = reader.u48();
    return orderOf(sequence, reader.u16());
  };
  const entry = (): Buffer => reader.take(reader.u32At(reader.at));
  const sized = (): Buffer => reader.take(reader.u32());
  while (!reader.done) {
    const code = reader.u8();
    switch (code) {
      case Op.lease: {
        const session = sessionOf(reader.u32(), reader.u32());
        for (let left = reader.u32(); left > 0; left--) {
          const taskOrder = order();
          const tag = reader.u32();
          const slot = reader.u32();
          visitor.lease(session, taskOrder, tag, slot & SLOT_MASK, slot >= RESUMES);
        }
        break;
      }
      case Op.finish: {
        const outcome = reader.u8();
        for (let left = reader.u32(); left > 0; left--)
          visitor.finish(order(), reader.u32(), reader.u32(), outcome);
        break;
      }
      case Op.drop:
        for (let left = reader.u32(); left > 0; left--) visitor.drop(order(), reader.u32(), reader.u32());
        break;
      case Op.release: {
        const [taskOrder, tag, slot] = [order(), reader.u32(), reader.u32()];
        const marks = (slot & ~SLOT_MASK) >>> MARKS_SHIFT;
        const [deliveries, notBefore, counts] = [reader.u16(), reader.f64(), reader.u8() === 1];
        visitor.release(taskOrder, tag, slot & SLOT_MASK, deliveries, notBefore, counts, marks);
        break;
      }
      case Op.deadLetter:
        visitor.deadLetter(
          order(),
          reader.u32(),
          reader.u32(),
          reader.u16(),
          DEAD_LETTER_REASONS[reader.u8()]!,
          reader.text(),
          reader.u8() === 1,
        );
        break;
      case Op.redrive:
        visitor.redrive(order(), reader.u32(), reader.u32());
        break;
      case Op.repeat:
        visitor.repeat(order(), reader.u32(), reader.u32(), reader.f64(), reader.f64());
        break;
      case Op.fanout: {
        const mailboxes: string[] = [];
        for (let left = reader.u32(); left > 0; left--) mailboxes.push(reader.text());
        visitor.fanout(mailboxes, reader.text(), entry());
        break;
      }
      case Op.copy: {
        const task = {
          order: order(),
          tag: reader.u32(),
          slot: reader.u32(),
          mailbox: name(),
          type: name(),
          accepted: reader.f64(),
          attempts: reader.u8(),
          deliveries: reader.u16(),
          notBefore: reader.f64(),
          deadline: reader.f64(),
          flags: reader.u8(),
          session: sessionOf(reader.u32(), reader.u32()),
        };
        visitor.copy({ ...task, ...readSnapshotTail(reader) }, entry());
        break;
      }
      case Op.post: {
        const destination = reader.u16();
        const number = reader.f64();
        if (number === DIRECT_NUMBER) visitor.direct(name(), name(), entry());
        else visitor.post({ destination, number, mailbox: name(), type: name(), entry: entry() });
        break;
      }
      case Op.forwarded:
        visitor.forwarded(reader.u16(), reader.f64());
        break;
      case Op.expect:
        visitor.expect(reader.text(), reader.text(), reader.text(), reader.text());
        break;
      case Op.resolved:
        visitor.resolved(reader.text(), reader.text(), reader.u8());
        break;
      case Op.checkpoint:
      case Op.part:
        visitor.checkpoint(...readPart(reader, code));
        break;
      case Op.events:
        visitor.events(order(), reader.u32(), reader.u32(), decodeExtensions(sized()));
        break;
      case Op.suspend:
        visitor.suspend(order(), reader.u32(), reader.u32(), reader.u16());
        break;
      case Op.resume:
        visitor.resume(order(), reader.u32(), reader.u32());
        break;
      case Op.retain: {
        const [taskOrder, tag, slot] = [order(), reader.u32(), reader.u32()];
        const [mailbox, id, startedAt, result] = [name(), reader.text(), reader.f64(), sized()];
        visitor.retain(taskOrder, tag, slot, {
          mailbox,
          id,
          startedAt,
          result: result.length > 0 ? result : undefined,
        });
        break;
      }
      case Op.retainKept: {
        const [taskOrder, tag, slot] = [order(), reader.u32(), reader.u32()];
        const [mailbox, id, startedAt, length] = [name(), reader.text(), reader.f64(), reader.u32()];
        const result = withoutLabels(entryBody(bytes, reader.at + reader.u32())).subarray(0, length);
        visitor.retain(taskOrder, tag, slot, { mailbox, id, startedAt, result });
        break;
      }
      case Op.copyRecord:
        visitor.copyRecord({ mailbox: name(), id: reader.text(), sequence: reader.u48(), bytes: sized() });
        break;
      case Op.erased:
        visitor.erased(Uint32Array.of(reader.u32(), reader.u32(), reader.u32(), reader.u32()));
        break;
      case Op.archived:
        visitor.archived(name(), reader.text(), reader.u48());
        break;
      case Op.admit:
        visitor.admit(order(), reader.u32(), reader.u32());
        break;
      default:
        throw tooNew();
    }
  }
}
