import type { Message } from '@bufbuild/protobuf';
import type { TaskName } from '../../core/task-name.ts';
import { peerReader } from '../../wire/codec/bounded-reader.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import type { Codec } from '../rpc/method.ts';
import { scoped } from '../rpc/method.ts';

/** What some shards know about a task. If several brokers respond, the highest value counts. */
export const Presence = { unknown: 0, ended: 1, moving: 2, here: 3 } as const;

const writer = new ByteWriter();

/** A request to the owner of a task. */
export interface TaskRequest<Argument> extends TaskName {
  /** The mailbox or partition that holds the task, according to the caller's placement rules. */
  readonly partition: string;
  /** If the mailbox is '': the namespace in which any mailbox may hold the task. */
  readonly namespace: string;
  /** Whether the cluster is known to have had placement rules. */
  readonly hasRules: boolean;
  readonly argument: Argument;
}

/** The response of the shards that were asked. `value` may be absent unless the task is `here`. */
export interface TaskResponse<Value> {
  readonly presence: number;
  readonly value?: Value | undefined;
  /** Whether either broker has had placement rules. The other one may not have received them yet. */
  readonly hasRules?: boolean;
  /** The number of the partition that holds the task. It implies placement rules. */
  readonly foundIn?: number | undefined;
}

/** How the argument and the value of an RPC travel between brokers, together with what the search for the task needs. */
export interface TaskEnvelope<Argument, Value> {
  request(codec: Codec<Argument>): Codec<TaskRequest<Argument>>;
  response(codec: Codec<Value>): Codec<TaskResponse<Value>>;
}

/**
 * The envelope for any argument and value. The request must have a mailbox.
 *
 * A request is `mailbox | id | partition | u8 has rules | argument`, each text preceded by its length in 32 bits. A
 * response is `u8 presence | u8 has rules | u8 has a value | value`. If `has rules` is 2, `u8 found in` precedes the value.
 */
export function binaryEnvelope<Argument, Value>(): TaskEnvelope<Argument, Value> {
  return {
    request: (codec) => ({
      write({ mailbox, id, partition, hasRules, argument }) {
        const body = codec.write(argument);
        for (const text of [mailbox, id, partition]) writer.longText(text);
        writer.u8(hasRules ? 1 : 0);
        writer.bytes(body);
        return writer.take();
      },
      read(bytes) {
        const reader = peerReader('a request', bytes);
        const names = { mailbox: reader.longText(), id: reader.longText(), partition: reader.longText() };
        const hasRules = reader.u8() === 1;
        return { ...names, namespace: '', hasRules, argument: codec.read(bytes.subarray(reader.at)) };
      },
    }),
    response: (codec) => ({
      write({ presence, hasRules, foundIn, value }) {
        const hasValue = value === undefined ? 0 : 1;
        const head = Buffer.from(
          foundIn === undefined ? [presence, hasRules ? 1 : 0, hasValue] : [presence, 2, hasValue, foundIn],
        );
        return value === undefined ? head : Buffer.concat([head, codec.write(value)]);
      },
      read(bytes) {
        const foundIn = bytes[1] === 2 ? bytes[3] : undefined;
        const value = bytes[2] === 1 ? codec.read(bytes.subarray(foundIn === undefined ? 3 : 4)) : undefined;
        return { presence: bytes[0]!, hasRules: bytes[1] !== 0, foundIn, value };
      },
    }),
  };
}

/** A protobuf field that no message defines, and its encoded tag as a varint field. */
const HINT_FIELD = 2047;
const HINT_TAG = [0xf8, 0x7f];
/** The values of that field. `moving` implies placement rules. */
const Hint = { none: 0, hasRules: 1, moving: 2 } as const;

/**
 * The envelope for an RPC whose protobuf request names the task itself. What the search needs is
 * appended as a field that no message defines.
 */
export function protobufEnvelope<
  Argument extends Message & { mailbox: string; taskId: string },
  Value extends Message,
>(presenceOf: (value: Value) => number): TaskEnvelope<Argument, Value> {
  return {
    request: (codec) => ({
      write({ partition: mailbox, id: taskId, namespace, hasRules, argument }) {
        const bytes = scoped(codec).write({ namespace, request: { ...argument, mailbox, taskId } });
        return withHint(bytes, hasRules ? Hint.hasRules : Hint.none);
      },
      read(bytes) {
        const { namespace, request: argument } = scoped(codec).read(bytes);
        const { mailbox, taskId: id } = argument;
        const hasRules = takeHint(argument) !== Hint.none;
        return { mailbox, id, partition: mailbox, namespace, hasRules, argument };
      },
    }),
    response: (codec) => ({
      write({ presence, hasRules, value }) {
        const hint = presence === Presence.moving ? Hint.moving : hasRules ? Hint.hasRules : Hint.none;
        return withHint(value ? codec.write(value) : Buffer.alloc(0), hint);
      },
      read(bytes) {
        const value = codec.read(bytes);
        const hint = takeHint(value);
        const presence = hint === Hint.moving ? Presence.moving : presenceOf(value);
        return { presence, hasRules: hint !== Hint.none, value };
      },
    }),
  };
}

function withHint(bytes: Uint8Array, hint: number): Uint8Array {
  return hint === Hint.none ? bytes : Buffer.concat([bytes, Buffer.of(...HINT_TAG, hint)]);
}

/** Reads the hint, and removes it, so that clients don't get it. */
function takeHint(message: Message): number {
  const field = message.$unknown?.findLast(({ no }) => no === HINT_FIELD);
  if (!field) return Hint.none;
  message.$unknown = message.$unknown!.filter((other) => other !== field);
  return field.data[0]!;
}
