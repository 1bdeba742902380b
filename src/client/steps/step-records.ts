/** Serializes the ends of steps for writes. Pure. */
import type { MessageInitShape } from '@bufbuild/protobuf';
import { create, toBinary } from '@bufbuild/protobuf';
import { messageOf } from '../../std/errors.ts';
import { StepPartSchema, StepSchema, StepState } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { MAX_ERROR_BYTES, MAX_NAME_BYTES } from '../../wire/native/streams/step-events.ts';
import type { StepFailure } from '../failures.ts';
import { StepError } from '../failures.ts';
import { failureOf, typeOf } from '../workers/handler-error.ts';
import type { StepRecord } from '../workers/lease-writer.ts';
import type { StepName } from './scope.ts';

/** An execution of a step, without its outcome. */
export interface Execution extends StepName {
  readonly chunkCount: number;
  readonly cost: number | undefined;
  readonly durationMs: number;
}

/** Cuts the serialized result into parts of at most `partBytes`. The step itself has the last one. */
export function succeededStep(execution: Execution, result: Uint8Array, partBytes: number): StepRecord {
  const parts: Uint8Array[] = [];
  let offset = 0;
  for (; result.length - offset > partBytes; offset += partBytes) {
    const part = { step: execution.id, offset, result: result.subarray(offset, offset + partBytes) };
    parts.push(toBinary(StepPartSchema, create(StepPartSchema, part)));
  }
  const outcome = { state: StepState.SUCCEEDED, resultBytes: result.length, result: result.subarray(offset) };
  return recordOf({ ...execution, ...outcome }, parts);
}

/** The record of a step whose error later runs get again. */
export function failedStep(execution: Execution, error: StepFailure): StepRecord {
  return recordOf({ ...execution, state: StepState.FAILED, error });
}

/** The record that makes a failed step run again. */
export function discardedStep(step: StepName): StepRecord {
  return recordOf({ ...step, state: StepState.DISCARDED });
}

/** What the journal keeps of the error of a body. The error of an inner step keeps its type. */
export function stepFailureOf(error: unknown): StepFailure {
  const type = error instanceof StepError ? error.type : truncated(typeOf(error), MAX_NAME_BYTES);
  const message = truncated(messageOf(error), MAX_ERROR_BYTES - Buffer.byteLength(type));
  return { type, message, permanent: failureOf(error).kind === 'permanent' };
}

function recordOf(step: MessageInitShape<typeof StepSchema>, parts: readonly Uint8Array[] = []): StepRecord {
  return { parts, step: toBinary(StepSchema, create(StepSchema, step)) };
}

function truncated(text: string, maxBytes: number): string {
  const { read } = new TextEncoder().encodeInto(text, new Uint8Array(maxBytes));
  return text.slice(0, read).toWellFormed();
}
