/** Finds the chunks of finished steps that readers have discarded. Pure. */
import { create } from '@bufbuild/protobuf';
import { HubError } from '../../../std/errors.ts';
import type { OmittedOutput, Step, StreamEvent } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { StepState } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Content } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { ContentSchema } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { outerOf } from '../step-ids.ts';

/** The chunks of a finished step, including those of its inner steps. */
export interface StepChunks {
  readonly hasChunks: boolean;
  /** The chunks that readers lack. */
  readonly missingChunks: readonly Content[];
  /** Whether readers have chunks that a new attempt would discard. */
  readonly hasUncommittedChunks?: boolean;
}

/** The chunks that a reader has, under each step around them. */
class Reader {
  private readonly byStep = new Map<string, Content[]>();
  /** The length that each list had at the last question, if it has grown since then. */
  private readonly kept = new Map<Content[], number>();

  chunksOf(step: string): Content[] {
    return this.byStep.get(step) ?? [];
  }

  add(chunk: Content, count = 1): void {
    for (let id = chunk.step; id !== ''; id = outerOf(id)) {
      const chunks = this.chunksOf(id);
      if (chunks.length === 0) this.byStep.set(id, chunks);
      if (!this.kept.has(chunks)) this.kept.set(chunks, chunks.length);
      for (let added = 0; added < count; added++) chunks.push(chunk);
    }
  }

  /** A chunk without a value stands for each omitted one. */
  addOmitted({ steps }: OmittedOutput): void {
    for (const { step, count } of steps) this.add(create(ContentSchema, { step }), count);
  }

  hasUncommitted(step: string): boolean {
    return this.kept.has(this.chunksOf(step));
  }

  keep(): void {
    this.kept.clear();
  }

  discard(): void {
    for (const [chunks, length] of this.kept) chunks.length = length;
    this.kept.clear();
  }
}

/** How many event numbers the event has. */
export function countOf({ event }: StreamEvent): number {
  return event.case === 'omittedOutput' ? event.value.lastNumber - event.value.firstNumber + 1 : 1;
}

/** The output in a journal. */
export interface FoldedChunks {
  /** Of each record that has any. */
  readonly byRecord: ReadonlyMap<Step, StepChunks>;
  /** The chunks of a step that readers keep. */
  readonly keptOf: (step: string) => readonly Content[];
}

/** @throws HubError `corrupt` if chunks are missing. */
export function foldChunks(events: readonly StreamEvent[], continuesAttempt: boolean): FoldedChunks {
  const reader = new Reader();
  const recorded = new Map<Step, Content[]>();
  for (const { event } of events) {
    if (event.case === 'output') reader.add(event.value);
    else if (event.case === 'omittedOutput') reader.addOmitted(event.value);
    else if (event.case === 'question') reader.keep();
    else if (event.case === 'attempt') reader.discard();
    else if (event.case === 'step' && keepsOutput(event.value)) {
      const { id, name, chunkCount } = event.value;
      const chunks = reader.chunksOf(id);
      if (chunks.length < chunkCount)
        throw new HubError('corrupt', `the journal lacks chunks of the step ${JSON.stringify(name)}`);
      if (chunks.length > 0) recorded.set(event.value, [...chunks]);
    }
  }
  if (!continuesAttempt) reader.discard();
  const result = new Map<Step, StepChunks>();
  for (const [step, chunks] of recorded) {
    const { length } = reader.chunksOf(step.id);
    result.set(step, {
      hasChunks: true,
      hasUncommittedChunks: reader.hasUncommitted(step.id),
      missingChunks: chunks.slice(length),
    });
  }
  return { byRecord: result, keptOf: (step) => reader.chunksOf(step) };
}

function keepsOutput({ state, retryAfterMs, error }: Step): boolean {
  return state !== StepState.DISCARDED && retryAfterMs === undefined && error?.final !== true;
}
