/** Serializes the ends of steps for writes. Pure. */
import { create, toBinary } from '@bufbuild/protobuf';
import type { Step } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { StepPartSchema, StepSchema } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { StepRecord } from '../session/lease-writer.ts';

/** Cuts the result into parts of at most `partBytes`. The step itself has the last one. */
export function recordOf(step: Step, partBytes: number): StepRecord {
  const { id, result } = step;
  const parts: Uint8Array[] = [];
  let offset = 0;
  for (; result.length - offset > partBytes; offset += partBytes) {
    const part = { step: id, offset, result: result.subarray(offset, offset + partBytes) };
    parts.push(toBinary(StepPartSchema, create(StepPartSchema, part)));
  }
  return {
    parts,
    step: toBinary(StepSchema, offset === 0 ? step : { ...step, result: result.subarray(offset) }),
  };
}
