/** How a worker of release 0.3.0 reads a journal. The broker must keep serving such workers. */
import type { Step, StepError, StreamEvent } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { StepState } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import type { Content, Input } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';

/** A step that has succeeded or failed. */
export interface RecordedStep {
  /** Set if it has failed. */
  readonly error: StepError | undefined;
  /** The parts of its result, and the size that they must have together. */
  readonly parts: readonly Uint8Array[];
  readonly resultBytes: number;
  /** Its chunks and those of its inner steps, if readers have discarded them. Otherwise none. */
  readonly missingChunks: readonly Content[];
}

/** The events of a task, folded for one delivery. */
export interface Journal {
  readonly steps: ReadonlyMap<string, RecordedStep>;
  /** The answer of each `ask` and `receive` that has one. */
  readonly answers: ReadonlyMap<string, Input>;
  readonly sleeps: ReadonlySet<string>;
  /**
   * Set if readers have the handler's output up to a wait: the ids of the steps and the waits before that one. The
   * handler's output is dropped for as long as it passes only these.
   */
  readonly mutedIds: ReadonlySet<string> | undefined;
}

/**
 * Folds all events of a task.
 *
 * @param continuesAttempt whether readers keep the output after the last question
 */
export function foldJournal(events: readonly StreamEvent[], continuesAttempt: boolean): Journal {
  return {
    ...foldSteps(events, visibleSteps(events, continuesAttempt)),
    ...foldWaits(events),
    mutedIds: mutedIdsOf(events, continuesAttempt),
  };
}

/** The steps of which a reader has a chunk, including the steps around them. */
function visibleSteps(events: readonly StreamEvent[], continuesAttempt: boolean): Set<string> {
  const kept: string[] = [];
  let countAtQuestion = 0;
  for (const { event } of events) {
    if (event.case === 'output') kept.push(event.value.step);
    else if (event.case === 'question') countAtQuestion = kept.length;
    else if (event.case === 'attempt') kept.length = countAtQuestion;
  }
  if (!continuesAttempt) kept.length = countAtQuestion;
  const visible = new Set<string>();
  for (const innermost of kept)
    for (let id = innermost; id !== '' && !visible.has(id); id = outerOf(id)) visible.add(id);
  return visible;
}

function outerOf(id: string): string {
  return id.slice(0, Math.max(0, id.lastIndexOf('/')));
}

function foldSteps(events: readonly StreamEvent[], visible: ReadonlySet<string>): Pick<Journal, 'steps'> {
  const steps = new Map<string, RecordedStep>();
  const parts = new Map<string, Uint8Array[]>();
  const chunks: Content[] = [];
  for (const { event } of events) {
    if (event.case === 'output' && event.value.step !== '') chunks.push(event.value);
    else if (event.case === 'stepPart') {
      const { step, offset, result } = event.value;
      if (offset === 0) parts.set(step, []);
      parts.get(step)?.push(result);
    } else if (event.case === 'step' && event.value.state === StepState.DISCARDED)
      steps.delete(event.value.id);
    else if (event.case === 'step') {
      const { id, state, error, result, resultBytes } = event.value;
      steps.set(id, {
        error: state === StepState.FAILED ? error : undefined,
        // An execution that was cut off may have left parts.
        parts: result.length === resultBytes ? [result] : [...(parts.get(id) ?? []), result],
        resultBytes,
        missingChunks: visible.has(id) ? [] : lastChunksOf(event.value, chunks),
      });
    }
  }
  return { steps };
}

function lastChunksOf({ id, chunkCount }: Step, chunks: readonly Content[]): Content[] {
  const found: Content[] = [];
  const prefix = `${id}/`;
  for (let index = chunks.length - 1; index >= 0 && found.length < chunkCount; index--) {
    const chunk = chunks[index]!;
    if (chunk.step === id || chunk.step.startsWith(prefix)) found.push(chunk);
  }
  return found.reverse();
}

function foldWaits(events: readonly StreamEvent[]): Pick<Journal, 'answers' | 'sleeps'> {
  const answers = new Map<string, Input>();
  const sleeps = new Set<string>();
  let lastQuestion = '';
  for (const { event } of events) {
    if (event.case === 'question') {
      lastQuestion = event.value.step;
      answers.delete(lastQuestion);
    } else if (event.case === 'input') {
      answers.set(lastQuestion, event.value);
    } else if (event.case === 'wait') {
      const { step, inputNumber } = event.value;
      const early = events[inputNumber - 1]?.event;
      if (early?.case === 'earlyInput') answers.set(step, early.value);
      else sleeps.add(step);
    } else if (event.case === 'step' && event.value.state === StepState.DISCARDED)
      answers.delete(event.value.id);
  }
  return { answers, sleeps };
}

function mutedIdsOf(events: readonly StreamEvent[], continuesAttempt: boolean): Set<string> | undefined {
  const target = events.findLastIndex(
    ({ event }) => event.case === 'question' || (continuesAttempt && event.case === 'wait'),
  );
  // A handler that has used `suspend` knows from its inputs what it has emitted.
  if (target < 0 || idIn(events[target]!) === '') return undefined;
  const ids = new Set(events.slice(0, target).map(idIn));
  for (const event of events.slice(target)) ids.delete(idIn(event));
  return ids;
}

/** The id of the step or the wait that the event records, or ''. */
function idIn({ event }: StreamEvent): string {
  if (event.case === 'step') return event.value.id;
  return event.case === 'question' || event.case === 'wait' ? event.value.step : '';
}
