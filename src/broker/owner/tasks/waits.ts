import { create } from '@bufbuild/protobuf';
import { schemaMismatch } from '../../../core/answer-schema.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Kind } from '../../../core/shard/task-table.ts';
import { HubError, invalid } from '../../../std/errors.ts';
import type { SendInputRequest } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Content } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { ContentSchema } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import type { EventWriter } from '../streams/event-writer.ts';
import { openQuestion, openSleep } from '../streams/open-wait.ts';
import type { QuestionWriter } from '../trees/question-writer.ts';
import type { Transitions } from './transitions.ts';

/** Options of {@link Waits}. */
export interface WaitsOptions {
  readonly state: ShardState;
  readonly logWriter: LogWriter;
  readonly leaseTable: LeaseTable;
  readonly events: EventWriter;
  readonly transitions: Transitions;
  readonly questions: Pick<QuestionWriter, 'closed'>;
}

/** Ends the questions and the sleeps of a shard's tasks. The task must have no pending transition besides a lease. */
export class Waits {
  private readonly options: WaitsOptions;

  constructor(options: WaitsOptions) {
    this.options = options;
  }

  /**
   * Answers the task's question, or keeps an input with a name for later. Returns the event number of the input.
   *
   * @throws HubError `precondition` if the task does not wait for the input, `invalid`, or `exhausted` for a limit.
   */
  answer(
    slot: number,
    { inputId: id, content, questionNumber, name }: SendInputRequest,
    now: number,
  ): number {
    const { state, logWriter, leaseTable, events } = this.options;
    if (leaseTable.hasEnded(slot)) throw notWaiting('has ended');
    const open = openQuestion(state, slot);
    if (name !== '' && name !== open?.question.inputName) {
      if (state.tasks.kind[slot] !== Kind.task) throw notWaiting('is a schedule');
      events.earlyInput(slot, { id, content, name }, now);
      logWriter.touch();
      return events.count(slot);
    }
    if (!open) throw notWaiting(leaseTable.isHeld(slot) ? 'is running' : 'is queued');
    if (questionNumber !== 0 && questionNumber !== open.number) {
      const message = `the task waits for the answer to question ${open.number}, not ${questionNumber}`;
      throw new HubError('precondition', message, { field: 'question_number' });
    }
    const { schema } = open.question;
    events.input(
      slot,
      { id, content: content && schema !== '' ? conforming(content, schema) : content, name },
      now,
    );
    this.resume(slot, now);
    return events.count(slot);
  }

  /** Ends the question of a suspended task without an answer. */
  timeOut(slot: number, now: number): void {
    this.options.events.timeOut(slot, now);
    this.resume(slot, now);
  }

  /** Ends the sleep of a task. @throws HubError `precondition` if the task does not sleep. */
  wake(slot: number, now: number): void {
    const { state, leaseTable, events, transitions } = this.options;
    const sleep = leaseTable.isHeld(slot) ? undefined : openSleep(state, slot, now);
    if (!sleep) throw new HubError('precondition', 'the task does not sleep');
    events.wake(slot, sleep.step, now);
    transitions.requeue(slot, now);
  }

  private resume(slot: number, now: number): void {
    this.options.questions.closed(slot, now);
    this.options.transitions.resume(slot, now);
  }
}

/** The error for an input that no question awaits. */
export function notWaiting(state: string): HubError {
  return new HubError('precondition', `the task does not wait for input: it ${state}`);
}

/** The answer, if it matches the schema. People and models type JSON as text, so such a text is converted. */
function conforming(content: Content, schemaText: string): Content {
  const { value } = content;
  if (value.case !== 'text' && value.case !== 'json') throw invalid('content', 'must be JSON or text');
  const schema: unknown = JSON.parse(schemaText);
  const mismatchOf = (answer: unknown): string | undefined => schemaMismatch(schema, answer, 'the answer');
  const asText = mismatchOf(value.value);
  if (value.case === 'text' && asText === undefined) return content;
  const json = parsed(value.value);
  const mismatch = json ? mismatchOf(json.value) : value.case === 'text' ? asText : undefined;
  if (mismatch !== undefined) throw invalid('content', `does not match the question's schema: ${mismatch}`);
  return create(ContentSchema, { value: { case: 'json', value: value.value } });
}

function parsed(text: string): { value: unknown } | undefined {
  try {
    return { value: JSON.parse(text) };
  } catch {
    return undefined;
  }
}
