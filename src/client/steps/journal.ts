/** What a handler needs to know about its earlier runs. Pure. */
import { HubError } from '../../std/errors.ts';
import type { Step, StepError, StreamEvent, Suspended } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { StepState, WaitKind } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Input } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { IDLE_PREFIX } from '../../wire/native/streams/idle-position.ts';
import type { FoldedChunks, StepChunks } from './journal/chunks.ts';
import { countOf, foldChunks } from './journal/chunks.ts';
import { HandOvers } from './journal/hand-overs.ts';
import type { Muting } from './journal/muting.ts';
import { foldMuting } from './journal/muting.ts';
import { RecordedCalls } from './journal/recorded-calls.ts';
import { Version1Reader } from './journal/version-1.ts';
import { RecordedWaits } from './journal/waits.ts';
import { outerOf } from './step-ids.ts';

const PROGRESS = new Set<string | undefined>(['step', 'waitOpened', 'handOver', 'suspended']);

/** A step that has succeeded or failed, or a request that has failed. */
export interface RecordedStep
  extends StepChunks, Pick<Step, 'concurrent' | 'sleepsBefore' | 'resultBytes' | 'durationMs'> {
  /** The number of its event. */
  readonly number: number;
  /** Set if it has failed. */
  readonly error: StepError | undefined;
  /** The parts of its result, which must have `resultBytes` together. */
  readonly parts: readonly Uint8Array[];
}

/** The failures of a step. */
export interface Tries {
  /** The number of its failed records, including the discarded ones. */
  readonly failures: number;
  /** The number of its failed tries since it was last discarded, without the postponed ones. */
  readonly count: number;
  /** The last of those tries, unless a postponed one has followed it. */
  readonly last?: Step | undefined;
  /** Whether it has waited for the end of an outage since the discard. */
  readonly wasPostponed?: boolean;
  /** The number of such tries since an inner step last succeeded, and the first one's time. */
  readonly postponed: number;
  readonly outageSinceMs?: number | undefined;
  /** The time from the first of those tries to the end of the last one's delay. */
  readonly outageLastedMs?: number;
}

const NO_TRIES: Tries = { failures: 0, count: 0, postponed: 0 };
const NO_OUTPUT = (): never[] => [];
const NO_CHUNKS: StepChunks = { hasChunks: false, missingChunks: [] };

/** The events of a task, folded for one delivery. A run adds its own records, which the next try of a step replays. */
export class Journal {
  /** Whether it has replay version 1 or 3. Adapters then keep the names and keys that version 1 gives to steps. */
  readonly beganInVersion1: boolean;
  /** The number of events at the delivery. */
  readonly eventCount: number;
  readonly steps = new Map<string, RecordedStep>();
  /** How many results of each step the handler has rejected. */
  readonly rejections = new Map<string, number>();
  /** The answers to the questions of `suspend`. */
  readonly inputs: Input[] = [];
  readonly calls = new RecordedCalls();
  readonly waits = new RecordedWaits();
  /** See `JournalStart.continues_attempt`. */
  readonly continuesAttempt: boolean;
  readonly muting: ReadonlyMap<string, Muting>;
  readonly prematureSuspensions: Suspended[] = [];
  /** The positions at which the handler has awaited only sub-tasks. */
  readonly idlePositions = new Set<number>();
  /** The chunks of a step that readers have from earlier runs. Await {@link loadKeptOutput} first, if that is set. */
  keptOutputOf: FoldedChunks['keptOf'] = NO_OUTPUT;
  loadKeptOutput: (() => Promise<void>) | undefined;
  /** Whether a step has had a cost. */
  hasCost = false;
  /** The broker's time of the latest step. A worker's clock may differ, so durations end at this time. */
  latestAtMs = 0;
  /** The id in the last event of a call. An earlier run has continued after all others. */
  private lastId = '';
  private lastNumber = 0;
  /** The number of the last event that shows progress of the handler in an earlier run. */
  progressNumber = 0;
  private readonly version1 = new Version1Reader();
  private isAskedBySuspend = true;
  private readonly handOvers = new Map<string, HandOvers>();
  private readonly tries = new Map<string, Tries>();
  /** The ids of the steps directly inside each step, in the order of their records. */
  private readonly innerSteps = new Map<string, string[]>();

  /** The records of steps and the beginnings of waits, oldest first, including the discarded ones. */
  private readonly history: { readonly id: string; readonly number: number }[] = [];

  /** See {@link foldJournal}. */
  constructor(events: readonly StreamEvent[], continuesAttempt: boolean, beganInVersion1: boolean) {
    this.beganInVersion1 = beganInVersion1;
    this.continuesAttempt = continuesAttempt;
    this.eventCount = events.reduce((count, event) => count + countOf(event), 0);
    if (events.length > 0) {
      const { byRecord, keptOf } = foldChunks(events, continuesAttempt);
      this.keptOutputOf = keptOf;
      this.fold(events, byRecord);
    }
    this.muting = foldMuting(events, this.eventCount, continuesAttempt, this.version1.suspensions);
  }

  /** The longest `Suspended.quiet_ms`. */
  get quietMs(): number {
    return this.prematureSuspensions.reduce((longest, { quietMs }) => Math.max(longest, quietMs), 0);
  }

  /** Returns a number for a record of this run, above those of all earlier records. */
  nextNumber(): number {
    return ++this.lastNumber;
  }

  /** Whether an earlier run has continued after the outcome that this event has recorded. */
  wasPassed(id: string, recordedAt = 0): boolean {
    return recordedAt <= this.eventCount && id !== this.lastId;
  }

  /** Replay version 1 gives outcomes in the order of the calls. The winners of races and the ids of later steps depend on that. */
  isInCallOrder(id: string): boolean {
    return (
      this.beganInVersion1 && (this.steps.get(id)?.concurrent === false || this.version1.waitIds.has(id))
    );
  }

  handOversOf(scope: string): HandOvers {
    if (!this.handOvers.has(scope)) this.handOvers.set(scope, new HandOvers());
    return this.handOvers.get(scope)!;
  }

  triesOf(step: string): Tries {
    return this.tries.get(step) ?? NO_TRIES;
  }

  /** What remains of the delay after a failed try, as far as the journal shows. */
  remainingDelayMs({ atMs, retryAfterMs = 0 }: Step): number {
    return Math.max(0, retryAfterMs - (atMs ? this.latestAtMs - Number(atMs) : 0));
  }

  /**
   * The ids of the scope's steps and waits that have records after an event, also inside them. The list ends with the
   * first record that no longer stands, because the scope may take another path from there.
   */
  callsAfter(scope: string, event: number): string[] {
    const prefix = scope && `${scope}/`;
    const calls: string[] = [];
    for (const { id, number } of this.history) {
      if (number <= event || !id.startsWith(prefix) || id.startsWith('generated/')) continue;
      calls.push(prefix + id.slice(prefix.length).split('/')[0]!);
      if (this.steps.get(id)?.number !== number && !this.waits.get(id)) break;
    }
    return calls;
  }

  /** Whether another execution of the step would find outcomes of its own steps and waits. */
  hasRecordsIn(step: string): boolean {
    return [...this.steps.keys(), ...this.waits.ids].some((id) => id.startsWith(`${step}/`));
  }

  /** The failed steps, at any depth, that a failed step has ended with or has quoted in its error. */
  causesOf(step: string): string[] {
    const message = this.steps.get(step)?.error?.message ?? '';
    const inner = this.innerSteps.get(step) ?? [];
    const failed = [...new Set(inner)].filter((id) => this.steps.get(id)?.error);
    const causes = failed.filter(
      (id) => id === inner.at(-1) || message.includes(this.steps.get(id)!.error!.message),
    );
    return (causes.length > 0 ? causes : failed.slice(-1)).flatMap((id) => [id, ...this.causesOf(id)]);
  }

  /** Whether another step of the same body has ended after this inner step. */
  isFollowed(step: string): boolean {
    return this.innerSteps.get(outerOf(step))?.at(-1) !== step;
  }

  /** @throws HubError `corrupt` if the state of the step is unknown. */
  addStep(step: Step, number: number, parts: readonly Uint8Array[], chunks = NO_CHUNKS): void {
    const { id, state, resultBytes, concurrent, sleepsBefore } = step;
    if (state === StepState.DISCARDED) return this.discard(step);
    const error = state === StepState.FAILED ? step.error : undefined;
    if (state !== StepState.SUCCEEDED && error === undefined)
      throw new HubError(
        'corrupt',
        `the step ${JSON.stringify(step.name)} has an unknown state in the journal`,
      );
    this.history.push({ id, number });
    this.hasCost ||= step.cost !== undefined;
    this.latestAtMs = Math.max(this.latestAtMs, Number(step.atMs));
    if (error !== undefined) this.addFailure(step);
    else if (this.tries.size > 0) this.endOutagesAround(id);
    if (step.retryAfterMs !== undefined) return;
    this.steps.set(id, {
      number,
      error,
      parts,
      resultBytes,
      concurrent,
      sleepsBefore,
      durationMs: step.durationMs,
      ...chunks,
    });
    const outer = outerOf(id);
    if (outer !== '' && this.innerSteps.get(outer)?.push(id) === undefined) this.innerSteps.set(outer, [id]);
  }

  private fold(events: readonly StreamEvent[], chunks: ReadonlyMap<Step, StepChunks>): void {
    const parts = new Map<string, Uint8Array[]>();
    for (const stored of events) {
      const { event } = stored;
      const number = (this.lastNumber += countOf(stored));
      this.addProgress(stored, number);
      if (event.case === 'stepPart') {
        const { step, offset, result } = event.value;
        if (offset === 0) parts.set(step, []);
        parts.get(step)?.push(result);
      } else if (event.case === 'step') {
        const { id, result, resultBytes } = event.value;
        // An execution that was cut off may have left parts.
        const all = result.length === resultBytes ? [result] : [...(parts.get(id) ?? []), result];
        this.addStep(event.value, number, all, chunks.get(event.value));
        this.lastId = id;
      } else this.addOther(stored, number);
      for (const converted of this.beganInVersion1 ? this.version1.read(stored, number) : []) {
        this.addProgress(converted, number);
        this.addOther(converted, number);
      }
    }
  }

  private addProgress(stored: StreamEvent, number: number): void {
    if (PROGRESS.has(stored.event.case)) this.progressNumber = number;
    this.calls.add(stored.event, number);
  }

  private addOther(stored: StreamEvent, number: number): void {
    const { event } = stored;
    if (event.case === 'handOver') {
      const { id } = event.value;
      if (!id.startsWith(IDLE_PREFIX)) this.handOversOf(outerOf(id)).add(event.value, number);
      else if (id === IDLE_PREFIX) this.idlePositions.add(event.value.position);
      this.lastId = id;
    } else if (event.case === 'waitOpened') {
      this.waits.open(event.value);
      this.history.push({ id: event.value.id, number });
      if (event.value.kind !== WaitKind.RETRY) this.lastId = event.value.id;
    } else if (event.case === 'waitEnded') this.waits.end(event.value, number);
    else if (event.case === 'suspended' && event.value.quietMs > 0)
      this.prematureSuspensions.push(event.value);
    else if (event.case === 'question') this.isAskedBySuspend = event.value.step === '';
    else if (event.case === 'input' && this.isAskedBySuspend) this.inputs.push(event.value);
    this.waits.addInput(stored, number);
  }

  private endOutagesAround(step: string): void {
    for (let id = outerOf(step); id !== ''; id = outerOf(id)) {
      const tries = this.triesOf(id);
      if (tries.postponed > 0)
        this.tries.set(id, { ...tries, postponed: 0, outageSinceMs: undefined, outageLastedMs: 0 });
    }
  }

  private addFailure(step: Step): void {
    const tries = this.triesOf(step.id);
    if (step.retryAfterMs !== undefined && step.error?.outageMs !== undefined)
      this.addPostponement(step.id, Number(step.atMs), step.retryAfterMs);
    else
      this.tries.set(step.id, { ...tries, failures: tries.failures + 1, count: tries.count + 1, last: step });
    this.handOvers.get(step.id)?.makeOptional();
    if (step.retryAfterMs !== undefined || step.error?.final) this.calls.endTry(step.id);
  }

  /** Counts a try after which the step waits for the end of an outage. `atMs` is 0 if the time is unknown. */
  private addPostponement(step: string, atMs: number, delayMs: number): void {
    const { failures, count, postponed, outageSinceMs = atMs || undefined } = this.triesOf(step);
    this.tries.set(step, {
      failures: failures + 1,
      count,
      wasPostponed: true,
      postponed: postponed + 1,
      outageSinceMs,
      outageLastedMs: Math.max(0, atMs - (outageSinceMs ?? 0)) + delayMs,
    });
  }

  private discard({ id, restartsOutput }: Step): void {
    if (restartsOutput) this.rejections.delete(id);
    else if (this.steps.has(id) && !this.steps.get(id)!.error)
      this.rejections.set(id, (this.rejections.get(id) ?? 0) + 1);
    const step = this.steps.get(id);
    const handOvers = this.handOvers.get(outerOf(id));
    const recordedAt = (step ?? this.waits.get(id))?.number;
    const outcomeNumber = recordedAt ?? handOvers?.numberOf(id) ?? Infinity;
    this.calls.removeFrom(id, outcomeNumber);
    // A fix may change the payload of a failed sub-task. After a timeout, the sub-task may still succeed.
    if (this.waits.get(id) || (step?.error && step.resultBytes > 0)) this.calls.remove(id);
    handOvers?.discard(id, step?.concurrent ? undefined : recordedAt);
    this.steps.delete(id);
    this.waits.discard(id);
    this.tries.set(id, { ...NO_TRIES, failures: this.triesOf(id).failures });
  }
}

/**
 * Folds all events of a task.
 *
 * @param continuesAttempt whether readers keep the output after the last question
 * @throws HubError `corrupt`
 */
export function foldJournal(
  events: readonly StreamEvent[],
  continuesAttempt: boolean,
  beganInVersion1 = false,
): Journal {
  return new Journal(events, continuesAttempt, beganInVersion1);
}
