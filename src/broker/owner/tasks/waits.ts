import { plainSender, requireAnswerer } from '../../../core/answerers.ts';
import type { JournalSummary } from '../../../core/shard/journal-summary.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Flag, Kind, State } from '../../../core/shard/task-table.ts';
import type { TaskWait } from '../../../core/shard/task-waits.ts';
import {
  earliestTimer,
  nextTimeOf,
  openWaits,
  shownNumberOf,
  shownWait,
  waitsForInput,
} from '../../../core/shard/task-waits.ts';
import { HubError } from '../../../std/errors.ts';
import type { SendInputRequest } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Suspension } from '../../../wire/gen/agenthub/v1/session_pb.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { Uncommitted } from '../log/uncommitted.ts';
import { PendingTransition } from '../log/uncommitted.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import { conforming } from '../streams/answer-check.ts';
import type { AskedQuestions } from '../streams/asked-questions.ts';
import type { SentInput, WrittenWait } from '../streams/event-batch.ts';
import type { EventWriter, Holder } from '../streams/event-writer.ts';
import type { NumberedQuestion } from '../base/open-wait.ts';
import { awaitsSubtasks, openQuestion, openSleep } from '../base/open-wait.ts';
import type { WaitQuestions } from '../streams/wait-questions.ts';
import type { WaitWriter } from '../streams/wait-writer.ts';
import type { QuestionWriter } from '../trees/question-writer.ts';
import type { Transitions } from './transitions.ts';

/** How many event numbers the error for an ambiguous input lists. */
const MAX_LISTED = 10;

/** Options of {@link Waits}. */
export interface WaitsOptions {
  readonly state: ShardState;
  readonly logWriter: LogWriter;
  readonly uncommitted: Uncommitted;
  readonly leaseTable: LeaseTable;
  readonly events: EventWriter;
  readonly waitWriter: WaitWriter;
  readonly waitQuestions: WaitQuestions;
  readonly transitions: Transitions;
  readonly questions: Pick<QuestionWriter, 'asked' | 'closed'>;
}

/**
 * Ends the questions and the sleeps of a shard's tasks. The task must have no pending transition besides a lease.
 *
 * In replay version 2, the summary of a task lists its waits. A _single_ question or sleep is only the task's last event:
 * those of `suspend`, and of replay version 1.
 */
export class Waits {
  private readonly options: WaitsOptions;

  constructor(options: WaitsOptions) {
    this.options = options;
  }

  /** Writes the events of a suspension, and tells the task's root. The caller writes the transition. */
  suspend(slot: number, holder: Holder, suspension: Suspension, now: number): WrittenWait {
    const { waitWriter, questions } = this.options;
    const before = this.shown(slot);
    const written = waitWriter.suspension(slot, holder, suspension, now);
    if (before && before.number === this.shown(slot)?.number) return written;
    if ('question' in written) questions.asked(slot, { ...written.question, repeated: false }, now);
    else if (before) questions.closed(slot, now);
    return written;
  }

  /**
   * Answers a question of the task, or keeps an input with a name for later. Returns the event number of the input.
   *
   * @param asked required for an input with neither a number nor a name
   * @throws HubError `precondition` if the task does not wait for the input, `permission` if the sender is no answerer,
   * `invalid`, or `exhausted` for a limit.
   */
  answer(slot: number, request: SendInputRequest, now: number, asked?: AskedQuestions): number {
    const { state, logWriter, leaseTable, events, waitWriter } = this.options;
    const { questionNumber, name, sender } = request;
    if (leaseTable.hasEnded(slot)) throw notWaiting('has ended');
    // A timer that no worker has noticed yet precedes the input.
    this.endDue(slot, now);
    const open = openQuestion(state, slot);
    if (open?.question.openedNumber === 0 && ['', open.question.inputName].includes(name))
      return this.answerSingle(slot, request, open, now, asked);
    const waits = waitsForInput(events.journalOf(slot), name, questionNumber, sender);
    if (waits.length > 1) throw ambiguous(waits);
    if (waits[0]) return this.answerWait(slot, request, waits[0], now, asked);
    if (name === '' && open && this.shown(slot)) throw otherQuestion(open.number, questionNumber);
    if (state.tasks.kind[slot] !== Kind.task) throw notWaiting('is a schedule');
    if (name === '' && leaseTable.isLeased(slot)) throw notWaiting('is running');
    if (name === '') throw notWaiting(state.tasks.notBefore[slot]! > now ? 'is delayed' : 'is queued');
    const number = waitWriter.earlyInput(slot, inputOf(request), now);
    logWriter.touch();
    return number;
  }

  /** Continues a suspended task whose time has come. */
  timeOut(slot: number, now: number): void {
    if (this.shown(slot)) return this.endDue(slot, now);
    this.options.waitWriter.timeOut(slot, now);
    this.resumeSingle(slot, now);
  }

  /** Ends the waits of replay version 2 whose time has come. */
  endDue(slot: number, now: number): void {
    const { events, waitWriter } = this.options;
    if (nextTimeOf(events.journalOf(slot)) > now) return;
    this.change(slot, now, () => waitWriter.endDue(slot, now));
    this.continueRun(slot, now);
  }

  /**
   * Call before a queued task becomes deliverable. Returns true if the task is requeued instead, so that its journal has the
   * end of its sleep.
   */
  endSleep(slot: number, now: number): boolean {
    const { state, events, waitWriter, transitions } = this.options;
    const { notBefore, flags } = state.tasks;
    if (!state.streams.get(slot)?.journal.waits || flags[slot]! & Flag.lost) return false;
    // If the clock was set back, a sleep still ends as planned. But a held task may be tried before it is due.
    const dueAt = events.journalOf(slot).hold ? now : Math.max(now, notBefore[slot]!);
    if (nextTimeOf(events.journalOf(slot)) > dueAt) return false;
    this.change(slot, now, () => waitWriter.endDue(slot, dueAt));
    transitions.requeue(slot, now);
    return true;
  }

  /** Ends the sleep of a task that would end first. @throws HubError `precondition` if the task does not sleep. */
  wake(slot: number, now: number): void {
    const { state, logWriter, leaseTable, events, waitWriter } = this.options;
    const sleep = leaseTable.isLeased(slot) ? undefined : openSleep(state, slot, now);
    const waits = openWaits(events.journalOf(slot));
    const timer = waits.find(({ id }) => id === sleep?.step) ?? earliestTimer(waits);
    if (!sleep && !timer) throw new HubError('precondition', 'the task does not sleep');
    waitWriter.wake(slot, timer, sleep?.step, now);
    logWriter.touch();
    this.continueRun(slot, now);
  }

  /** Requeues a task that sleeps, awaits sub-tasks, or is suspended without a single question. Does nothing for other tasks. */
  continueRun(slot: number, now: number): void {
    const { state, uncommitted, transitions } = this.options;
    if (uncommitted.transition[slot] !== PendingTransition.none) return;
    const isSuspended = state.tasks.state[slot] === State.suspended;
    if (isSuspended && shownWait(state.streams.get(slot)!.journal)) transitions.resume(slot, now);
    else if (openSleep(state, slot, now) ?? awaitsSubtasks(state, slot, now)) transitions.requeue(slot, now);
  }

  /** Makes a change that may end the shown question, and then tells the task's root. */
  change<T>(slot: number, now: number, write: () => T): T {
    const wasAsking = this.shown(slot) !== undefined;
    const written = write();
    if (wasAsking && !this.shown(slot)) this.options.questions.closed(slot, now);
    this.options.logWriter.touch();
    return written;
  }

  private answerWait(
    slot: number,
    request: SendInputRequest,
    wait: TaskWait,
    now: number,
    asked: AskedQuestions | undefined,
  ): number {
    const { waitWriter, waitQuestions } = this.options;
    const open = { question: waitQuestions.of(slot, wait), number: shownNumberOf(wait) };
    const input = answerOf(request, this.options.events.journalOf(slot), open, asked);
    const number = this.change(slot, now, () => waitWriter.input(slot, input, wait, now));
    this.continueRun(slot, now);
    return number;
  }

  private answerSingle(
    slot: number,
    request: SendInputRequest,
    open: NumberedQuestion,
    now: number,
    asked: AskedQuestions | undefined,
  ): number {
    if (![0, open.number].includes(request.questionNumber))
      throw otherQuestion(open.number, request.questionNumber);
    const number = this.options.waitWriter.input(
      slot,
      answerOf(request, this.options.events.journalOf(slot), open, asked),
      undefined,
      now,
    );
    this.resumeSingle(slot, now);
    return number;
  }

  private resumeSingle(slot: number, now: number): void {
    this.options.questions.closed(slot, now);
    this.options.transitions.resume(slot, now);
  }

  private shown(slot: number): TaskWait | undefined {
    return shownWait(this.options.events.journalOf(slot));
  }
}

/** The error for an input that no question awaits. */
export function notWaiting(state: string): HubError {
  return new HubError('precondition', `the task does not wait for input: it ${state}`);
}

function inputOf({ inputId: id, content, name, sender, onBehalfOf }: SendInputRequest): SentInput {
  if (!sender) return { id, name, content };
  return {
    id,
    name,
    content,
    sender: plainSender(sender),
    answeredBy: sender.name,
    onBehalfOf,
  };
}

function answerOf(
  request: SendInputRequest,
  { header }: JournalSummary,
  { question: { schema, answerers, openedNumber }, number }: NumberedQuestion,
  asked: AskedQuestions | undefined,
): SentInput {
  const { content, sender } = request;
  requireAnswerer(answerers, sender);
  asked?.requireOnly(openedNumber || number, number);
  return { ...inputOf(request), ...(content && schema !== '' && conforming(content, schema, !header)) };
}

function otherQuestion(open: number, given: number): HubError {
  const message = `the task waits for the answer to question ${open}, not ${given}; read that question first`;
  return new HubError('precondition', message, { field: 'question_number' });
}

function ambiguous(waits: readonly TaskWait[]): HubError {
  const numbers = waits.slice(-MAX_LISTED).map(shownNumberOf);
  const message = `the task has ${waits.length} open questions; give the number of the question to answer: ${numbers.join(', ')}`;
  return new HubError('precondition', message, { field: 'question_number' });
}
