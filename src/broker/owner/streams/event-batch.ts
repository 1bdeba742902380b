import { toBinary } from '@bufbuild/protobuf';
import type { Sender } from '../../../core/answerers.ts';
import type { StreamPosition } from '../../../core/shard/event-kinds.ts';
import { advance, EventKind } from '../../../core/shard/event-kinds.ts';
import type { JournalSummary, ReplayWarning } from '../../../core/shard/journal-summary.ts';
import { NO_JOURNAL } from '../../../core/shard/journal-summary.ts';
import type { TaskWait } from '../../../core/shard/task-waits.ts';
import type { RunEvent } from '../../../obs/run-counters.ts';
import { ByteWriter } from '../../../wire/codec/bytes.ts';
import { milliseconds } from '../../../wire/codec/milliseconds.ts';
import type { Question, Step } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { StepSchema, StepState } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Content } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import type { WriteScan } from '../../../wire/native/frames/write-scan.ts';
import { checkContent } from '../../../wire/native/frames/write-scan.ts';
import { checkedPart, checkedStep } from '../../../wire/native/streams/step-events.ts';
import { encodeEvent, writeEvent } from '../../../wire/native/streams/stream-events.ts';
import { warningOf } from '../../../wire/records/journal-summary.ts';
import type { EarlyChecks } from './early-checks.ts';

const NOTICES_PER_KIND = 2;

/** An event that the broker creates. */
export type NewEvent = Exclude<NonNullable<Parameters<typeof encodeEvent>[1]['event']>, { case: undefined }>;

/** What a suspension has written: a question, or a wait after which the task is delivered again. */
export type WrittenWait = { readonly question: Question } | { readonly untilMs: number };

/** An input as its sender has given it. */
export interface SentInput {
  readonly id: string;
  readonly content: Content | undefined;
  readonly name: string;
  /** Events have only its name, as `answeredBy`. */
  readonly sender?: Sender | undefined;
  readonly answeredBy?: string;
  readonly onBehalfOf?: string;
  /** From the check against the schema. */
  readonly warning?: string | undefined;
}

/** The events that one operation appends to a task, and the task's summary and position after them. Reused. */
export class EventBatch implements StreamPosition {
  readonly events = new ByteWriter();
  kinds: number[] = [];
  /** What the metrics of steps count for this batch. */
  runEvents: RunEvent[] | undefined;
  tries: Step[] | undefined;
  journal: JournalSummary = NO_JOURNAL;
  count = 0;
  lastKind = 0;
  waitNumber = 0;
  slot = 0;
  /** The broker's own warnings about inputs. */
  notices: ReplayWarning[] | undefined;
  /** The first keyword without an effect in the schema of a new wait. */
  ignoredKeyword: string | undefined;
  /** The schemas of the waits that this batch has opened, by event number. */
  schemas: Map<number, string> | undefined;
  readonly checks: EarlyChecks;

  constructor(checks: EarlyChecks) {
    this.checks = checks;
  }

  get waits(): readonly TaskWait[] {
    return this.journal.waits ?? [];
  }

  /** Begins an empty batch for a task with this summary and position. */
  begin(slot: number, journal: JournalSummary, position: Readonly<StreamPosition>): void {
    this.slot = slot;
    this.notices = this.ignoredKeyword = this.schemas = undefined;
    this.count = position.count;
    this.lastKind = position.lastKind;
    this.waitNumber = position.waitNumber;
    this.events.clear();
    this.kinds = [];
    this.runEvents = this.tries = undefined;
    this.journal = journal;
  }

  add(event: NewEvent): void {
    encodeEvent(this.events, { event });
    this.added(EventKind[event.case]);
  }

  /** Adds an input that no wait has asked for, and counts it apart from the task's own events. */
  addEarlyInput(event: Extract<NewEvent, { case: 'earlyInput' }>): void {
    const before = this.events.length;
    this.add(event);
    const { count = 0, bytes = 0 } = this.journal.early ?? {};
    this.update({ early: { count: count + 1, bytes: bytes + this.events.length - before } });
  }

  /** Adds a warning of the broker. A task keeps only the latest ones of a kind, so that they leave room for other kinds. */
  notify(notice: ReplayWarning): void {
    const warning = warningOf(notice);
    const { warnings = [] } = this.journal;
    if (warnings.some(({ message }) => message === warning.message)) return;
    (this.notices ??= []).push(warning);
    const oldest = warnings.filter(({ kind }) => kind === warning.kind).at(-NOTICES_PER_KIND);
    this.update({ warnings: [...warnings.filter((one) => one !== oldest), warning] });
  }

  /** Adds the input that closes a question without an answer. */
  addTimeout(now: number): void {
    const content = { value: { case: 'json', value: 'null' } } as const;
    this.add({ case: 'input', value: { content, timedOut: true, atMs: milliseconds(now) } });
  }

  /** Ends the hold of the task, if it has one. */
  endHold(): void {
    if (this.journal.hold) this.update({ hold: undefined });
  }

  /** Changes the summary. */
  update(change: Partial<JournalSummary>): void {
    this.journal = { ...this.journal, ...change };
  }

  /** Adds the chunks of a write. @throws HubError `invalid`, or `exhausted` if one has more than `chunkBytes`. */
  addChunks({ chunks }: WriteScan, bytes: Uint8Array, chunkBytes: number): void {
    let { hasSteps, repeatedBytes } = this.journal;
    for (let index = 0; index < chunks.count; index++) {
      const [start, end, before] = [chunks.start(index), chunks.end(index), this.events.length];
      const origin = checkContent(bytes, start, end, 'chunk', chunkBytes);
      this.copy(EventKind.output, bytes, start, end);
      hasSteps ||= origin !== 'handler';
      if (origin === 'repeat') repeatedBytes += this.events.length - before;
    }
    if (hasSteps !== this.journal.hasSteps || repeatedBytes !== this.journal.repeatedBytes)
      this.update({ hasSteps, repeatedBytes });
  }

  /** Adds the parts and the steps of a write, which follows so many failed attempts. Throws like {@link addChunks}. */
  addSteps(
    { parts, steps }: WriteScan,
    bytes: Uint8Array,
    chunkBytes: number,
    attempts: number,
    now: number,
  ): void {
    if (parts.count + steps.count === 0) return;
    const before = this.events.length;
    let { attemptsAtProgress } = this.journal;
    for (let index = 0; index < parts.count; index++) {
      const part = bytes.subarray(parts.start(index), parts.end(index));
      checkedPart(part, chunkBytes);
      this.copy(EventKind.stepPart, part);
    }
    for (let index = 0; index < steps.count; index++) {
      const step = checkedStep(bytes.subarray(steps.start(index), steps.end(index)), chunkBytes);
      if (step.state === StepState.SUCCEEDED) attemptsAtProgress = attempts;
      else if (step.earlierRejections > 0)
        attemptsAtProgress = Math.min(attemptsAtProgress, Math.max(0, attempts - step.earlierRejections));
      // Only the summary needs this field, so it is not stored.
      step.earlierRejections = 0;
      step.atMs = milliseconds(now);
      this.copy(EventKind.step, toBinary(StepSchema, step));
      const runEvents = runEventsOf(step);
      (this.runEvents ??= []).push(...runEvents);
      if (runEvents[0] === 'succeeded' || runEvents[0] === 'failed') (this.tries ??= []).push(step);
    }
    const stepBytes = this.journal.stepBytes + this.events.length - before;
    this.update({ hasSteps: true, attemptsAtProgress, stepBytes });
  }

  private copy(kind: number, bytes: Uint8Array, start = 0, end = bytes.length): void {
    writeEvent(this.events, kind, bytes, start, end);
    this.added(kind);
  }

  private added(kind: number): void {
    this.kinds.push(kind);
    advance(this, kind);
    if (this.journal.keepsOutput && (kind === EventKind.output || kind === EventKind.attempt))
      this.update({ keepsOutput: false });
  }
}

function runEventsOf({ state, name, subtask, retryAfterMs }: Step): RunEvent[] {
  // Step events also record failed sub-tasks and, without a name, discarded waits.
  if (subtask || name === '') return [];
  if (state === StepState.SUCCEEDED) return ['succeeded'];
  if (state === StepState.DISCARDED) return ['discarded'];
  return retryAfterMs === undefined ? ['failed'] : ['failed', 'retry'];
}
