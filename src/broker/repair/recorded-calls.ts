/** Decides what a replay from a step discards. Pure. */
import type { HandOver, Step, StreamEvent } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { StepState, WaitEnd, WaitKind } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { IDLE_PREFIX } from '../../wire/native/streams/idle-position.ts';
import type { Discard } from '../owner/streams/entry-events.ts';
import type { ModelResponse } from './response-formats.ts';
import { isModelStep, ResponseReader } from './response-reader.ts';

/** The discards share one log record with the replay. Each takes about `EVENT_BYTES` besides its texts. */
const MAX_DISCARD_BYTES = 128 * 1024;
const EVENT_BYTES = 20;
const MAX_CANDIDATES = 10;

/** Why a task that uses `save` or `suspend` is refused. */
export const HAS_STATE = "it has saved state, which a replay can't take back; run it again instead";

/** The last record of a call. */
export interface RecordedCall {
  readonly id: string;
  /** `other` is a sub-task or a cancelled wait. An `unfinished` call was cut off. A `timer` delays a try. */
  readonly kind: 'step' | 'question' | 'input' | 'take' | 'sleep' | 'timer' | 'unfinished' | 'other';
  readonly number: number;
  readonly name: string;
  readonly key: string;
  /** The number of the event that has ended a wait. */
  endNumber?: number;
  succeeded: boolean;
  /** A failed step or a rejected response, which every replay runs again. */
  isDiscarded?: boolean;
  /** Set for an adapter's model call that has succeeded. */
  readonly response?: ModelResponse | undefined;
}

/** The effect of a replay from a step. */
export interface StepReplayPlan {
  /** The steps and the questions that run again. The chosen step is the first. */
  readonly repeated: readonly RecordedCall[];
  readonly discards: readonly Discard[];
  /** Says which further steps have succeeded and run again, or is ''. */
  readonly laterSuccesses: string;
  /** How the replay may repeat an effect, or combine an old outcome with a new one. */
  readonly risks: readonly string[];
  /** Whether a later call has no outcome, because the handler has cancelled the call or has failed beside it. */
  readonly hasUnfinishedCall: boolean;
}

const KEPT_KINDS = new Set<RecordedCall['kind']>(['input', 'take', 'sleep', 'timer']);

const WAIT_KINDS: Partial<Record<WaitKind, RecordedCall['kind']>> = {
  [WaitKind.ASK]: 'question',
  [WaitKind.RECEIVE]: 'input',
  [WaitKind.TAKE]: 'take',
  [WaitKind.SLEEP]: 'sleep',
};

/** The calls in the journal of a task. */
export class RecordedCalls {
  /** The number of the events so far. */
  count = 0;
  /** In the order of their last records. */
  private readonly calls = new Map<string, RecordedCall>();
  /** The steps that save state. Even a failed one may have saved the results of its inner calls. */
  private readonly savers = new Set<string>();
  /** The event numbers of the cancellations of calls without an outcome, by the ids of the calls. */
  private readonly cancellations = new Map<string, number>();
  private readonly responses = new ResponseReader();
  private usesSuspend = false;
  private lastQuestion = '';

  /** Adds the next event. */
  add(stored: StreamEvent): void {
    const { event } = stored;
    this.count++;
    if (event.case === 'step') this.addStep(event.value);
    else if (event.case === 'stepPart') this.responses.addPart(event.value);
    else if (event.case === 'question' && event.value.step === '') this.usesSuspend = true;
    else {
      this.addWaitEvent(stored);
      this.addVersion1Event(stored);
    }
  }

  /**
   * Returns the plan, or why there is none.
   *
   * @param step see `ReplayFromStepRequest.step`
   * @param failed the ids that an ordinary replay discards
   */
  planFrom(step: string, failed: ReadonlySet<string>): StepReplayPlan | string {
    const chosen = this.usesSuspend ? HAS_STATE : this.find(step);
    if (typeof chosen === 'string') return chosen;
    const all = [...this.calls.values()];
    const later = all.filter(
      (call) => call.number >= chosen.number || isInside(call, chosen) || isInside(chosen, call),
    );
    const dropped = new Set(later.filter(({ kind }) => !KEPT_KINDS.has(kind)));
    const saver = [...dropped].find(({ id, succeeded }) => succeeded && this.isSaved(id));
    if (saver) return `after ${describe(saver)}, ${HAS_STATE}`;
    const discards = [...dropped].map((call) => ({
      id: call.id,
      // Without a name, the Python SDK keeps the result.
      name: call.name,
      restartsOutput: call.kind !== 'question' && !isInside(chosen, call),
    }));
    const bytes = discards.reduce((sum, { id, name }) => sum + EVENT_BYTES + Buffer.byteLength(id + name), 0);
    if (bytes > MAX_DISCARD_BYTES)
      return `${discards.length} calls are too many for one replay; choose a later step, or run it again`;
    const others = all
      .filter((call) => call !== chosen && (call.kind === 'step' || call.kind === 'question'))
      .filter((call) => dropped.has(call) || failed.has(call.id) || call.isDiscarded);
    const succeeded = others.filter(
      (call) => call.kind === 'step' && call.succeeded && mayHaveEffect(call, chosen),
    );
    return {
      repeated: [chosen, ...others],
      discards,
      laterSuccesses: succeeded.length > 0 ? `it would repeat finished steps: ${namesOf(succeeded)}` : '',
      risks: risksOf(chosen, later[0]!, all, dropped),
      hasUnfinishedCall:
        this.cancellations.values().some((number) => number >= later[0]!.number) ||
        later.some((call) => this.isInUnfinishedStep(call, chosen)),
    };
  }

  /** A step around the chosen one keeps its key, so it does not count. */
  private isInUnfinishedStep(call: RecordedCall, chosen: RecordedCall): boolean {
    const prefix = scopeOf(call);
    return !chosen.id.startsWith(prefix) && this.calls.get(prefix.slice(0, -1))?.kind !== 'step';
  }

  private isSaved(id: string): boolean {
    return id.split('/').some((_, index, parts) => this.savers.has(parts.slice(0, index + 1).join('/')));
  }

  private find(step: string): RecordedCall | string {
    const steps = [...this.calls.values()].filter(({ kind }) => kind === 'step');
    const matches = steps.filter(({ id, name, key }) => [id, name, key && `${name}:${key}`].includes(step));
    if (matches.length === 1) return matches[0]!;
    const last = steps.findLast(({ name }) =>
      step === 'model#last' ? isModelStep(name) : step === `${name}#last`,
    );
    if (last) return last;
    if (steps.length === 0) return 'it has no recorded steps';
    const given = JSON.stringify(step);
    return matches.length === 0
      ? `it has no step ${given}; its steps are ${namesOf(steps)}`
      : `${given} matches ${matches.length} steps; give <name>#last, <name>:<key>, or one of their ids, oldest first: ${listOf(matches.map(({ id }) => id))}`;
  }

  private addStep(step: Step): void {
    const { id, name, key, state, subtask, savesState, restartsOutput } = step;
    // The values that a schema has generated belong to an input, which a replay keeps.
    if (subtask && state === StepState.SUCCEEDED) return;
    const call = this.calls.get(id);
    if (savesState) this.savers.add(id);
    if (state !== StepState.DISCARDED) {
      if (subtask) this.record(id, 'other');
      else
        this.record(id, 'step', {
          name,
          key,
          succeeded: state === StepState.SUCCEEDED,
          response: this.responses.read(step),
        });
    } else if (call?.kind !== 'step' || call.isDiscarded) this.calls.delete(id);
    else if (!call.succeeded) call.isDiscarded = true;
    // An adapter has rejected the response. That is still the last model call, and not the earlier one that has called a tool.
    else if (call.response && name !== '' && !restartsOutput) call.isDiscarded = true;
    else if (name !== '') this.calls.delete(id);
  }

  private addWaitEvent({ event }: StreamEvent): void {
    if (event.case === 'waitOpened') {
      const { id, kind, inputName: name } = event.value;
      this.record(id, WAIT_KINDS[kind] ?? 'timer', { name });
    } else if (event.case === 'waitEnded') {
      if (event.value.end === WaitEnd.WITHDRAWN) this.record(event.value.id, 'other');
      else this.ended(event.value.id, event.value.inputNumbers.length > 0);
    } else if (event.case === 'suspended') {
      for (const { scope } of event.value.scopes) this.mentioned(scope);
    } else if (event.case === 'handOver') this.addHandOver(event.value);
  }

  private addHandOver({ id, cancelledAfterMs }: HandOver): void {
    // A marker is a note of an SDK, and no call.
    if (id.startsWith(IDLE_PREFIX) && id.includes('\n')) return;
    if (id.startsWith(IDLE_PREFIX)) return this.mentioned(id.slice(IDLE_PREFIX.length));
    const kind = this.calls.get(id)?.kind ?? 'unfinished';
    if (cancelledAfterMs !== undefined && kind === 'unfinished') this.cancellations.set(id, this.count);
    // A discard frees the later order of its own scope. The body of a later step may have no other call to discard.
    if (id.includes('/')) this.mentioned(id);
  }

  /** Replay version 1 has only these events for its waits. */
  private addVersion1Event({ event }: StreamEvent): void {
    if (event.case === 'question') {
      const { step, inputName: name, openedNumber } = event.value;
      this.lastQuestion = openedNumber === 0 ? step : '';
      if (openedNumber === 0) this.record(step, name === '' ? 'question' : 'input', { name });
    } else if (event.case === 'input') this.ended(this.lastQuestion, !event.value.timedOut);
    else if (event.case === 'wait' && event.value.inputNumber > 0)
      this.record(event.value.step, 'input', { name: event.value.inputName, succeeded: true });
  }

  private ended(id: string, hasInput: boolean): void {
    const call = this.calls.get(id);
    if (call) [call.succeeded, call.endNumber] = [hasInput, this.count];
  }

  private mentioned(id: string): void {
    if (id !== '' && !this.calls.has(id)) this.record(id, 'unfinished');
  }

  private record(id: string, kind: RecordedCall['kind'], fields: Partial<RecordedCall> = {}): void {
    this.calls.delete(id);
    this.calls.set(id, { id, kind, number: this.count, name: '', key: '', succeeded: false, ...fields });
  }
}

/** @param first the earliest call inside the chosen step, or that step */
function risksOf(
  chosen: RecordedCall,
  first: RecordedCall,
  all: readonly RecordedCall[],
  dropped: ReadonlySet<RecordedCall>,
): string[] {
  // A response is stored before its tools start, so this also covers a tool that has paid and has left no record.
  const callers = [...dropped].filter(({ response }) => response?.callsTool);
  // Example: a model's id of a tool call is the key of `pay`, which has paid and has then failed. The next id will differ.
  // The chosen step's own key can't depend on its result.
  const keyed = [...dropped].filter(
    (call) =>
      call.key !== '' && call.key !== chosen.key && !isInside(chosen, call) && mayHaveEffect(call, chosen),
  );
  const kept = all.filter((call) => !dropped.has(call) && outcomeNumberOf(call) >= first.number);
  return [
    callers.length > 0 &&
      `${namesOf(callers)} has called a tool, which a new response may call again with a new idempotency key`,
    keyed.length > 0 &&
      `steps with a key, such as tools, may repeat their effects with new idempotency keys: ${namesOf(keyed)}`,
    kept.length > 0 && `it keeps ${listOf(kept.map(describe))}, which may not fit the new results`,
  ].filter((risk) => risk !== false);
}

/** A response acts only through its tools, and the checks of the chosen response belong to that response. */
function mayHaveEffect(call: RecordedCall, chosen: RecordedCall): boolean {
  return !call.response && !(scopeOf(call) === scopeOf(chosen) && chosen.response?.isCheck?.(call));
}

/** The id of the step around the call with a `/`, or ''. */
function scopeOf({ id }: RecordedCall): string {
  return id.slice(0, id.lastIndexOf('/') + 1);
}

/** The event with the outcome that a replay gets, or 0. An open sleep may have elapsed, and then wins a race. */
function outcomeNumberOf({ kind, succeeded, number, endNumber }: RecordedCall): number {
  if (kind === 'sleep') return endNumber ?? Infinity;
  if (succeeded) return endNumber ?? number;
  return kind === 'input' ? (endNumber ?? 0) : 0;
}

function describe({ kind, name, succeeded }: RecordedCall): string {
  if (kind === 'sleep') return 'the end of a sleep';
  if (kind === 'question') return 'an answer';
  return `the ${kind === 'step' ? 'step' : succeeded ? 'input' : 'timeout of'} ${JSON.stringify(name)}`;
}

function namesOf(steps: readonly RecordedCall[]): string {
  return listOf(steps.map(({ name }) => JSON.stringify(name)));
}

function isInside(inner: RecordedCall, outer: RecordedCall): boolean {
  return inner.id.startsWith(`${outer.id}/`);
}

function listOf(texts: readonly string[]): string {
  const distinct = [...new Set(texts)];
  const more = distinct.length - MAX_CANDIDATES;
  return distinct.slice(0, MAX_CANDIDATES).join(', ') + (more > 0 ? ` and ${more} more` : '');
}
