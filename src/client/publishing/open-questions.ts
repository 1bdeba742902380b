/** Folds the events of a task into the questions that its requester should answer. Pure. */
import { create } from '@bufbuild/protobuf';
import type { Question, StreamEvent, WaitOpened } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { QuestionSchema, WaitKind } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { QuestionEvent } from '../tasks/stream-event.ts';
import { questionEventOf, subtaskQuestionOf } from '../tasks/stream-event.ts';

/** How long a running task may take to show a question as an event, which all readers see. */
const UNSHOWN_MS = 250;

/** The open questions of a task and of its descendants that were not taken yet. */
export class OpenQuestions {
  /** By the number of their first event. */
  private readonly open = new Map<number, { readonly question: QuestionEvent; readonly dueAt: number }>();
  /** The event numbers of the open waits, by id, and those whose questions were taken. */
  private readonly waits = new Map<string, number>();
  private readonly taken = new Set<number>();
  /** The number of the task's last question that belongs to no such wait. */
  private suspension = 0;

  /** When the next question should be answered; Infinity if there is none. */
  get dueAt(): number {
    return this.open.values().reduce((earliest, { dueAt }) => Math.min(earliest, dueAt), Infinity);
  }

  add({ event }: StreamEvent, number: number, now: number): void {
    if (event.case === 'subtaskQuestion')
      this.open.set(number, {
        question: { ...subtaskQuestionOf(event.value, number), kind: 'question' },
        dueAt: now,
      });
    else if (event.case === 'subtaskQuestionClosed') this.open.delete(event.value.number);
    else if (event.case === 'waitEnded') this.endWait(event.value.id);
    // Any other event of the task itself shows that its suspension has ended.
    else if (event.case !== 'earlyInput' && event.case !== undefined) this.open.delete(this.suspension);
    if (event.case === 'waitOpened') this.openWait(event.value, number, now);
    else if (event.case === 'question') this.show(event.value, number, now);
  }

  /** Removes and returns the oldest question that is due. */
  take(now: number): QuestionEvent | undefined {
    const [number, due] = this.open.entries().find(([, { dueAt }]) => dueAt <= now) ?? [0];
    this.open.delete(number);
    if (due?.question.openedNumber !== undefined) this.taken.add(number);
    return due?.question;
  }

  private show(question: Question, number: number, now: number): void {
    const first = question.openedNumber || (this.suspension = number);
    if (!this.taken.has(first))
      this.open.set(first, { question: questionEventOf(question, number), dueAt: now });
  }

  private openWait(
    { id, kind, question: content, schema, answerers, atMs, durationMs }: WaitOpened,
    number: number,
    now: number,
  ): void {
    this.endWait(id);
    this.waits.set(id, number);
    if (kind !== WaitKind.ASK) return;
    const timeoutAtMs = durationMs === undefined ? 0n : atMs + durationMs;
    const question = create(QuestionSchema, {
      content,
      schema,
      answerers,
      atMs,
      timeoutAtMs,
      openedNumber: number,
    });
    this.open.set(number, { question: questionEventOf(question, number), dueAt: now + UNSHOWN_MS });
  }

  private endWait(id: string): void {
    const number = this.waits.get(id) ?? 0;
    this.waits.delete(id);
    this.open.delete(number);
    this.taken.delete(number);
  }
}
