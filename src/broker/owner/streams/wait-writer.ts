import { create, toBinary } from '@bufbuild/protobuf';
import { REQUESTER_OR_MANAGER } from '../../../core/answerers.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { TaskWait } from '../../../core/shard/task-waits.ts';
import { invalid } from '../../../std/errors.ts';
import { milliseconds } from '../../../wire/codec/milliseconds.ts';
import type { Idle, Suspension } from '../../../wire/gen/agenthub/v1/session_pb.ts';
import { QuestionSchema } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Content } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { ContentSchema } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { checkContent } from '../../../wire/native/frames/write-scan.ts';
import { checkIdle } from '../../../wire/native/streams/journal-entries.ts';
import { checkWait } from '../../../wire/native/streams/step-events.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import { checkUnambiguous } from './answer-check.ts';
import { requireHeader } from './entry-events.ts';
import type { EventBatch, SentInput, WrittenWait } from './event-batch.ts';
import type { EventWriter, Holder } from './event-writer.ts';
import { addIdle, keepAwaited } from './idle-events.ts';
import type { StreamQuota } from './stream-quota.ts';
import { answerWait, endDueWaits, endWait } from './wait-changes.ts';
import { checkEarlyCount, checkEarlyInputRoom, checkInputCount } from './wait-limits.ts';
import type { WaitQuestions } from './wait-questions.ts';
import { admitSchema, arrivedFor, eventForVersion1, takeMatching } from './wait-schemas.ts';

/** Options of {@link WaitWriter}. */
export interface WaitWriterOptions {
  readonly state: ShardState;
  readonly leaseTable: LeaseTable;
  readonly quota: StreamQuota;
  readonly events: EventWriter;
  readonly waitQuestions: WaitQuestions;
}

/** Writes the events of suspensions, inputs and timers, with the contract of {@link EventWriter}. */
export class WaitWriter {
  private readonly options: WaitWriterOptions;

  constructor(options: WaitWriterOptions) {
    this.options = options;
  }

  /** Appends the holder's question or wait, and saves its state. Throws like `EventWriter.write`. */
  suspension(slot: number, holder: Holder, given: Suspension, now: number): WrittenWait {
    const { events, leaseTable } = this.options;
    checkWait(given);
    const suspension = given.admitsRequester ? { ...given, answerers: [...REQUESTER_OR_MANAGER] } : given;
    const saved = suspension.state && this.checked(suspension.state, 'state');
    return events.suspension(slot, holder, saved, now, (batch) => {
      const { idle, step } = suspension;
      if (idle ?? step !== '')
        batch.update({ hasSteps: true, attemptsAtProgress: leaseTable.attempts(slot) });
      if (idle) return this.addIdle(batch, slot, idle, now);
      if (batch.journal.header && step !== '') throw invalid('step', 'needs replay version 1; use idle');
      if (batch.journal.header) keepAwaited(batch, new Set(), now);
      admitSchema(batch, suspension.schema);
      return addWait(batch, suspension, now) ?? this.addQuestion(batch, slot, suspension, now);
    });
  }

  /**
   * Appends the answer to this wait, or else to the task's question, and returns its event number. A full shard accepts it
   * too, because the task can't end without it.
   */
  input(slot: number, input: SentInput, wait: TaskWait | undefined, now: number): number {
    this.checked(input.content, 'content');
    checkUnambiguous(input.content!);
    return this.options.events.appendChecked(slot, (batch) => {
      if (input.warning) batch.notify({ kind: 'input', message: input.warning });
      if (wait) return answerWait(batch, wait, input, now);
      batch.add({ case: 'input', value: { ...input, atMs: milliseconds(now) } });
      return batch.count;
    });
  }

  /** Appends an input for which the task does not wait yet, and returns its event number. */
  earlyInput(slot: number, input: SentInput, now: number): number {
    const { events, quota } = this.options;
    this.checked(input.content, 'content');
    checkUnambiguous(input.content!);
    checkEarlyCount(events.journalOf(slot), input.sender, quota.limits);
    checkEarlyInputRoom(events.journalOf(slot), input.sender);
    quota.checkEarlyRoom(slot);
    return events.appendChecked(slot, (batch) => {
      batch.addEarlyInput({ case: 'earlyInput', value: { ...input, atMs: milliseconds(now) } });
      const early = {
        name: input.name,
        id: input.id,
        number: batch.count,
        ...(input.sender && { sender: input.sender }),
      };
      batch.update({ earlyInputs: [...batch.journal.earlyInputs, early] });
      return batch.count;
    });
  }

  /** Appends the input that ends a question of replay version 1 at its timeout. */
  timeOut(slot: number, now: number): void {
    this.options.events.appendAlways(slot, (batch) => batch.addTimeout(now));
  }

  /** Appends the ends of the waits whose time has come. */
  endDue(slot: number, now: number): void {
    this.options.events.appendAlways(slot, (batch) => endDueWaits(batch, now));
  }

  /** Appends the early end of a wait of replay version 2, and of the sleep with this id that readers see. */
  wake(slot: number, wait: TaskWait | undefined, step: string | undefined, now: number): void {
    const atMs = milliseconds(now);
    this.options.events.appendAlways(slot, (batch) => {
      if (wait) endWait(batch, wait, 'woken', now);
      if (step) batch.add({ case: 'wait', value: { step, atMs, untilMs: atMs, woken: true } });
    });
  }

  private addIdle(batch: EventBatch, slot: number, idle: Idle, now: number): WrittenWait {
    requireHeader(batch);
    checkIdle(idle);
    return addIdle(batch, idle, (wait) => this.options.waitQuestions.of(slot, wait), now);
  }

  private addQuestion(batch: EventBatch, slot: number, suspension: Suspension, now: number): WrittenWait {
    const { state, quota } = this.options;
    const { question: content, step, schema, inputName, answerers, timeoutMs } = suspension;
    this.checked(content, 'question');
    checkInputCount(state.streams.get(slot), quota.limits);
    const atMs = milliseconds(now);
    const timeoutAtMs = timeoutMs > 0n ? atMs + timeoutMs : 0n;
    const question = create(QuestionSchema, {
      content,
      atMs,
      step,
      schema,
      inputName,
      answerers,
      timeoutAtMs,
    });
    batch.add({ case: 'question', value: question });
    if (answerers.length > 0) batch.update({ hasAnswerers: true });
    return { question };
  }

  /** Validates content, and returns it serialized. */
  private checked(content: Content | undefined, field: string): Uint8Array {
    if (!content) throw invalid(field, 'is required');
    const bytes = toBinary(ContentSchema, content);
    checkContent(bytes, 0, bytes.length, field, this.options.quota.limits.chunkBytes);
    return bytes;
  }
}

/** Adds a sleep, or takes an early input, in replay version 1. Returns `undefined` if the suspension needs a question. */
function addWait(batch: EventBatch, suspension: Suspension, now: number): WrittenWait | undefined {
  const { step, sleepMs, inputName, schema } = suspension;
  const arrived = arrivedFor(batch, suspension);
  const [input] = arrived.length > 0 ? takeMatching(batch, arrived, schema, 1) : [];
  if (sleepMs === undefined && !input) return undefined;
  const atMs = milliseconds(now);
  const untilMs = atMs + (sleepMs ?? 0n);
  const inputNumber = input ? eventForVersion1(batch, input) : 0;
  batch.add({ case: 'wait', value: { step, atMs, untilMs, inputNumber, inputName } });
  return { untilMs: Number(untilMs) };
}
