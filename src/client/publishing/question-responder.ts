import { sleep } from '../../std/clock.ts';
import { toHubError, unless } from '../../std/errors.ts';
import { sendInput } from './answer.ts';
import type { StreamDependencies, TaskRef } from '../events/event-reader.ts';
import { EventReader } from '../events/event-reader.ts';
import type { QuestionEvent, StreamEvent } from '../events/stream-event.ts';

const RETRY_MS = 1_000;

/** Returns the answer to a question: text, bytes or a JSON-serializable value, or a promise of one. */
export type QuestionHandler = (question: QuestionEvent) => unknown;

/** Follows the events of a requested task, and answers each open question of the task or a descendant with the requester's callback. */
export class QuestionResponder {
  private readonly task: TaskRef;
  private readonly onQuestion: QuestionHandler;
  private readonly deps: StreamDependencies;
  /** The questions that are open after the events so far, by their numbers. */
  private readonly open = new Map<number, QuestionEvent>();
  /** The number of the task's own last question. */
  private ownQuestion = 0;
  private reader: EventReader | undefined;
  private isClosed = false;

  constructor(task: TaskRef, onQuestion: QuestionHandler, deps: StreamDependencies) {
    this.task = task;
    this.onQuestion = onQuestion;
    this.deps = deps;
  }

  /** Resolves when the task has ended, or after {@link close}. Rejects with the callback's error, or a refusal. */
  async run(): Promise<void> {
    let reader = this.readAfter(0);
    for (;;) {
      const { cursor } = reader;
      const events = await this.next(reader);
      if (events === undefined || events.at(-1)?.kind === 'end') return;
      for (const event of events) this.apply(event);
      const [oldest] = this.open.values();
      if (oldest !== undefined && reader.cursor === cursor) {
        this.open.delete(oldest.number);
        await this.answer(oldest);
      }
      // The answer may be in the next response. A new call responds at once, and without events if there are no more.
      if (this.open.size > 0) reader = this.readAfter(reader.cursor);
    }
  }

  /** Stops reading. The answer of a callback that is still running is discarded. */
  close(): void {
    this.isClosed = true;
    this.reader?.close();
  }

  private apply(event: StreamEvent): void {
    if (event.kind === 'subtaskQuestion') this.open.set(event.number, { ...event, kind: 'question' });
    else if (event.kind === 'subtaskQuestionClosed') this.open.delete(event.question);
    // Any other event of the task itself shows that its question has ended.
    else if (event.kind !== 'earlyInput') this.open.delete(this.ownQuestion);
    if (event.kind !== 'question') return;
    this.ownQuestion = event.number;
    this.open.set(event.number, event);
  }

  private readAfter(cursor: number): EventReader {
    this.reader?.close();
    this.reader = new EventReader(this.task, cursor, this.deps);
    if (this.isClosed) this.reader.close();
    return this.reader;
  }

  /** A task without events may have ended before the call. The request itself notices a task that is lost. */
  private next(reader: EventReader): ReturnType<EventReader['next']> {
    return unless(['not_found'], reader.next());
  }

  private async answer(question: QuestionEvent): Promise<void> {
    const content = await this.onQuestion(question);
    // With this id, no other requester of the task can answer the same question again.
    const options = { id: `question-${question.number}`, question: question.number };
    while (!this.isClosed) {
      try {
        return void (await sendInput(this.task, content, options, this.deps));
      } catch (thrown) {
        const error = toHubError(thrown);
        // Someone else has answered, or the task has ended.
        if (error.code === 'precondition' || error.code === 'not_found') return;
        // A request outlasts an outage of any length.
        if (error.code !== 'unavailable' && error.code !== 'deadline') throw error;
        await sleep(this.deps.clock, RETRY_MS);
      }
    }
  }
}
