import { toBinary } from '@bufbuild/protobuf';
import { bareName } from '../../../core/namespace.ts';
import type { ByteWriter } from '../../codec/bytes.ts';
import { decode, isDecodeError } from '../../codec/decode.ts';
import { Scanner } from '../../codec/scanner.ts';
import type { PayloadRef, Result } from '../../gen/agenthub/v1/task_pb.ts';
import { Outcome, PayloadRefSchema, ResultSchema } from '../../gen/agenthub/v1/task_pb.ts';
import type { Delivery } from '../frames/delivery.ts';

/** The number of `payload_ref`, in both `agenthub.v1.Task` and `agenthub.v1.Result`. */
export const PAYLOAD_REF_FIELD = 31;

/** The metadata that stands for `Hello.reads_payload_refs` in calls outside a session. */
export const READS_PAYLOAD_REFS = 'agenthub-reads-payload-refs';

/** The id and the checksum of any valid reference take this much, so shorter messages need no scan. */
const MIN_REF_BYTES = 100;

const shared = new Scanner();

/** Appends the field `payload_ref` to a serialized message: by default, a task or a result. */
export function writePayloadRef(writer: ByteWriter, ref: PayloadRef, field = PAYLOAD_REF_FIELD): void {
  const bytes = toBinary(PayloadRefSchema, ref, { writeUnknownFields: false });
  writer.varint((field << 3) | 2);
  writer.varint(bytes.length);
  writer.bytes(bytes, 0, bytes.length);
}

/** Decodes the `agenthub.v1.PayloadRef` in the scanner's current field, into memory of its own. */
export function readPayloadRef(scanner: Scanner, field: string): PayloadRef {
  scanner.expectBytes(field);
  return decode(PayloadRefSchema, new Uint8Array(scanner.bytes.subarray(scanner.start, scanner.stop)));
}

/** The reference in the serialized task or result in `bytes[start, end)`, if it has one. */
export function payloadRefIn(bytes: Uint8Array, start = 0, end = bytes.length): PayloadRef | undefined {
  if (end - start < MIN_REF_BYTES) return undefined;
  const scanner = shared;
  scanner.open(bytes, start, end);
  try {
    while (scanner.next())
      if (scanner.field === PAYLOAD_REF_FIELD) return readPayloadRef(scanner, 'payload_ref');
  } catch (error) {
    if (!isDecodeError(error)) throw error;
    // A stored task may have anything in this field.
  } finally {
    scanner.close();
  }
  return undefined;
}

/** The path at which the HTTP API serves the payload or the result of a task. */
export function downloadPath(mailbox: string, taskId: string, what: 'payload' | 'result'): string {
  return `/v1/mailboxes/${encodeURIComponent(mailbox)}/tasks/${encodeURIComponent(taskId)}/${what}`;
}

/** The error of a task whose receiver can't download its payload. */
export function unreadablePayload({ size }: PayloadRef): string {
  return `the task has a large payload of ${size} bytes, which its worker can't download; run the worker with a current AgentHub SDK`;
}

/** A result for a client that can't download references. A large one becomes a failure, or it would seem empty. */
export function inlineResult(result: Result): Result {
  const { payloadRef, ...rest } = result;
  if (!payloadRef) return result;
  const path = downloadPath(bareName(result.to), result.taskId, 'result');
  const error = `the task succeeded with a large result of ${payloadRef.size} bytes, which this client can't download; use a current AgentHub SDK, or GET ${path}`;
  return { ...rest, outcome: Outcome.FAILED, contentType: '', error };
}

/**
 * Adapts a delivery to a client that can't download references, see {@link inlineResult}. Returns the reference if the
 * delivery is a task that has one, and so must not reach the client.
 */
export function inlineDelivery(delivery: Delivery): PayloadRef | undefined {
  const { bytes, start, end, isResult } = delivery;
  const ref = payloadRefIn(bytes, start, end);
  if (!ref || !isResult) return ref;
  delivery.bytes = toBinary(ResultSchema, inlineResult(decode(ResultSchema, bytes.subarray(start, end))));
  delivery.start = 0;
  delivery.end = delivery.bytes.length;
  return undefined;
}
