import { create } from '@bufbuild/protobuf';
import { sleep } from '../../std/clock.ts';
import { HubError, toHubError, unless } from '../../std/errors.ts';
import { Broker, GetTaskRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { callWithRetries } from '../session/retried-call.ts';
import { sendInput } from './answer.ts';
import { EventReader } from '../events/event-reader.ts';
import type { QuestionEvent, StreamEvent } from '../tasks/stream-event.ts';
import { OpenQuestions } from './open-questions.ts';
import type { TaskRef } from '../tasks/task-address.ts';
import type { StreamDependencies } from '../session/stream-dependencies.ts';

const RETRY_MS = 1_000;

/** Returns the answer to a question: text, bytes or a JSON-serializable value, or a promise of one. */
export type QuestionHandler = (question: QuestionEvent) => unknown;

/** Follows the events of a requested task, and answers each open question of the task or a descendant with the requester's callback. */
export class QuestionResponder {
  private readonly task: TaskRef;
  private readonly onQuestion: QuestionHandler;
  private readonly deps: StreamDependencies;
  private readonly open = new OpenQuestions();
  private reader: EventReader | undefined;
  private isClosed = false;

  constructor(task: TaskRef, onQuestion: QuestionHandler, deps: StreamDependencies) {
    this.task = task;
    this.onQuestion = onQuestion;
    this.deps = deps;
  }

  /** Resolves when the task has ended, or after {@link close}. Rejects with the callback's error, or a refusal. */
  async run(): Promise<void> {
    const { clock } = this.deps;
    let reader = this.readAfter(0);
    for (;;) {
      const { cursor } = reader;
      const dueInMs = this.open.dueAt - clock.elapsed();
      // The answer may be in the next response. A new call responds at once, and without events if there are no more.
      if (dueInMs <= 0) reader = this.readAfter(cursor);
      const events = await this.next(reader, dueInMs > 0 ? dueInMs : Infinity);
      if (events === 'late') reader = this.readAfter(reader.cursor);
      else if (events === undefined || events.at(-1)?.kind === 'end') return;
      const question = dueInMs <= 0 && reader.cursor === cursor && this.open.take(clock.elapsed());
      if (question) await this.answer(question);
    }
  }

  /** Stops reading. The answer of a callback that is still running is discarded. */
  close(): void {
    this.isClosed = true;
    this.reader?.close();
  }

  private readAfter(cursor: number): EventReader {
    this.reader?.close();
    this.reader = new EventReader(this.task, cursor, this.deps);
    this.reader.onEvent = (event, number) => this.open.add(event, number, this.deps.clock.elapsed());
    if (this.isClosed) this.reader.close();
    return this.reader;
  }

  /** A task without events may have ended before the call. The request itself notices a task that is lost. */
  private next(reader: EventReader, withinMs: number): Promise<StreamEvent[] | 'late' | undefined> {
    const next = unless(['not_found'], reader.next());
    if (withinMs === Infinity) return next;
    const late = Promise.withResolvers<'late'>();
    const timer = this.deps.clock.after(withinMs, () => late.resolve('late'));
    return Promise.race([next, late.promise]).finally(() => timer.cancel());
  }

  private async answer(question: QuestionEvent): Promise<void> {
    if (!(await this.isAnswerer(question))) return;
    const content = await this.onQuestion(question);
    // With this id, no other requester of the task can answer the same question again.
    const options = { id: `question-${question.number}`, question: question.number };
    await this.whileOpen(() => sendInput(this.task, content, options, this.deps));
  }

  /** @throws HubError `permission` if the question names nobody else, so that the request might wait forever. */
  private async isAnswerer({ answerers = ['*'] }: QuestionEvent): Promise<boolean> {
    const { mailbox, id: taskId } = this.task;
    const request = create(GetTaskRequestSchema, { mailbox, taskId, answerers: [...answerers] });
    const found = await this.whileOpen(() => callWithRetries(Broker.method.getTask, request, this.deps));
    if (found?.answerRefusal) throw new HubError('permission', found.answerRefusal, { field: 'answerers' });
    return found?.isAnswerer === true;
  }

  private async whileOpen<T>(call: () => Promise<T>): Promise<T | undefined> {
    while (!this.isClosed) {
      try {
        return await call();
      } catch (thrown) {
        const error = toHubError(thrown);
        // Someone else has answered, or the task has ended.
        if (error.code === 'precondition' || error.code === 'not_found') return undefined;
        // A request outlasts an outage of any length.
        if (error.code !== 'unavailable' && error.code !== 'deadline') throw error;
        await sleep(this.deps.clock, RETRY_MS);
      }
    }
    return undefined;
  }
}
