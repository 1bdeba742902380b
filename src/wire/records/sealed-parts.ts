import { create, toBinary } from '@bufbuild/protobuf';
import type { SealedBlob, SealedPart } from '../../core/shard/sealed-parts.ts';
import { blobsOf } from '../../core/shard/sealed-parts.ts';
import { asBuffer } from '../codec/bytes.ts';
import { decode } from '../codec/decode.ts';
import { malformed } from '../codec/scanner.ts';
import { SealedEventsSchema } from '../gen/agenthub/v1/stream_pb.ts';
import type { PayloadRef } from '../gen/agenthub/v1/task_pb.ts';
import { PayloadRefSchema } from '../gen/agenthub/v1/task_pb.ts';

/** Serializes an `agenthub.v1.SealedEvents`. */
export function encodeSealed(parts: readonly SealedPart[]): Uint8Array {
  const message = create(SealedEventsSchema, {
    parts: parts.map(({ events, results, inputs, inputIds, ...numbers }) => ({
      ...numbers,
      events: refOf(events),
      results: results && refOf(results),
      inputs: inputs && refOf(inputs),
      inputIds: [...inputIds],
    })),
  });
  return toBinary(SealedEventsSchema, message);
}

/** The inverse of {@link encodeSealed}. Nothing refers to `bytes`. @throws HubError `invalid` if they are malformed. */
export function decodeSealed(bytes: Uint8Array): SealedPart[] {
  const { parts } = decode(SealedEventsSchema, bytes);
  if (parts.length === 0) throw malformed('sealed events have no parts');
  return parts.map((part) => {
    const { firstNumber, lastNumber, lastKind, events, results, inputs, inputIds } = part;
    if (!events) throw malformed('a sealed part has no events');
    return {
      firstNumber,
      lastNumber,
      bytes: part.bytes,
      lastKind,
      events: blobOf(events),
      results: results && blobOf(results),
      inputs: inputs && blobOf(inputs),
      inputIds: inputIds.map(({ number, hash }) => ({ number, hash })),
    };
  });
}

/** The references to all blobs of these parts. */
export function sealedRefs(parts: readonly SealedPart[] = []): PayloadRef[] {
  return blobsOf(parts).map(refOf);
}

function refOf({ id, size, sha256 }: SealedBlob): PayloadRef {
  return create(PayloadRefSchema, { id, size: BigInt(size), sha256: Buffer.from(sha256, 'base64') });
}

function blobOf({ id, size, sha256 }: PayloadRef): SealedBlob {
  return { id, size: Number(size), sha256: asBuffer(sha256).toString('base64') };
}
