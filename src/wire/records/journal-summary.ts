import { create, toBinary } from '@bufbuild/protobuf';
import type { JournalSummary } from '../../core/shard/journal-summary.ts';
import { decode } from '../codec/decode.ts';
import { JournalSummarySchema } from '../gen/agenthub/v1/stream_pb.ts';

/** Serializes an `agenthub.v1.JournalSummary`. */
export function encodeSummary({
  stepBytes,
  repeatedBytes,
  earlyInputs,
  ...others
}: JournalSummary): Uint8Array {
  const message = create(JournalSummarySchema, {
    ...others,
    stepBytes: BigInt(stepBytes),
    repeatedBytes: BigInt(repeatedBytes),
    earlyInputs: [...earlyInputs],
  });
  return toBinary(JournalSummarySchema, message);
}

/** The inverse of {@link encodeSummary}. @throws HubError `invalid` if the bytes are malformed. */
export function decodeSummary(bytes: Uint8Array): JournalSummary {
  const summary = decode(JournalSummarySchema, bytes);
  return {
    hasSteps: summary.hasSteps,
    attemptsAtProgress: summary.attemptsAtProgress,
    stepBytes: Number(summary.stepBytes),
    repeatedBytes: Number(summary.repeatedBytes),
    earlyInputs: summary.earlyInputs.map(({ name, id, number }) => ({ name, id, number })),
  };
}
