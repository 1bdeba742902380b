import type { Message, Part, StreamResponse, Task, TaskStatus } from '@a2a-js/sdk';
import { Role, TaskState } from '@a2a-js/sdk';
import { create } from '@bufbuild/protobuf';
import type { TaskView } from '../gen/agenthub/v1/broker_pb.ts';
import { TaskState as NativeState } from '../gen/agenthub/v1/broker_pb.ts';
import type { Ended, Question, StreamEvent, SubtaskQuestion } from '../gen/agenthub/v1/stream_pb.ts';
import { QuestionSchema } from '../gen/agenthub/v1/stream_pb.ts';
import type { Content, Input, Result } from '../gen/agenthub/v1/task_pb.ts';
import { Outcome } from '../gen/agenthub/v1/task_pb.ts';
import { mediaKind, payloadText } from '../native/tasks/payload-text.ts';
import { Artifacts, plainText } from './artifacts.ts';
import { artifactOf, isInterrupted, isTerminal, messageOf } from './messages.ts';
import type { Metadata } from './metadata.ts';
import { mergeInto } from './metadata.ts';
import { partOf, partOfPayload, textPart } from './parts.ts';
import type { OpenQuestion } from './questions.ts';
import { questionMetadata, withMetadata } from './questions.ts';
import { followUpOf } from './request.ts';
import type { TaskOrigin } from './task-origin.ts';
import type { ArtifactUpdate, WorkerResponse } from './worker-response.ts';
import { workerResponseIn } from './worker-response.ts';
import { inlineResult } from '../native/tasks/payload-ref.ts';

const { TASK_STATE_SUBMITTED: SUBMITTED, TASK_STATE_WORKING: WORKING } = TaskState;
const { TASK_STATE_COMPLETED: COMPLETED, TASK_STATE_INPUT_REQUIRED: INPUT_REQUIRED } = TaskState;

const ANSWER_MISSING = {
  state: COMPLETED,
  text: 'The task has succeeded, but the broker no longer stores its whole answer.',
};

/** An open question, with the status that shows it. */
interface QuestionStatus extends OpenQuestion {
  readonly state: TaskState;
  readonly message: Message | undefined;
  readonly metadata?: Metadata | undefined;
}

/**
 * Computes an A2A task from the events of a native one. The result depends on nothing else, so every broker gives every
 * reader the same task and the same updates.
 */
export class TaskFold {
  /** The number of events so far. */
  count = 0;
  /** The worker's result, if that is a message and the task has had no other events. */
  bareMessage: Message | undefined;
  /** The event number of the last question of a descendant, or 0. */
  lastSubtaskQuestion = 0;
  readonly origin: TaskOrigin;
  readonly #artifacts = new Artifacts();
  readonly #history: Message[];
  readonly #inputs: Input[] = [];
  /** The open questions by number, oldest first. The status shows the oldest, so that a new one never takes its answer. */
  readonly #questions = new Map<number, QuestionStatus>();
  /** The number of the task's own last question. */
  #ownQuestion = 0;
  #status: TaskStatus;
  #metadata: Metadata | undefined;
  /** The terminal status that the worker has announced. Only the end of the task makes it true. */
  #announced: WorkerResponse | undefined;
  /** The id of the artifact for plain output. Each answer to a question begins a new one. */
  #outputId = 'output';
  #hasOutput = false;
  #updates: StreamResponse[] = [];

  constructor(origin: TaskOrigin) {
    this.origin = origin;
    this.#history = origin.message ? [this.#addressed(origin.message)] : [];
    this.#status = { state: SUBMITTED, message: undefined, timestamp: timestampOf(origin.acceptedAtMs) };
  }

  get state(): TaskState {
    return this.#status.state;
  }

  /** Whether the task has ended or waits for a message. */
  get isSettled(): boolean {
    return isTerminal(this.state) || isInterrupted(this.state);
  }

  /** The question that the status shows. */
  get question(): OpenQuestion | undefined {
    return this.#questions.values().next().value;
  }

  /** The answers to the task's own questions so far. */
  get inputs(): readonly Input[] {
    return this.#inputs;
  }

  /** The task now, with its last `historyLength` messages. */
  snapshot(historyLength = Infinity): Task {
    const { id, contextId } = this.origin;
    const history = this.#history.slice(Math.max(0, this.#history.length - historyLength));
    const artifacts = this.#artifacts.list();
    const metadata = this.#metadata && { ...this.#metadata };
    return { id, contextId, status: this.#status, artifacts, history, metadata };
  }

  /** Applies the next event, and returns the updates for a stream. */
  apply({ event }: Pick<StreamEvent, 'event'>): StreamResponse[] {
    this.count++;
    switch (event.case) {
      case 'attempt':
        this.#announced = undefined;
        this.#send(this.#artifacts.rollBack());
        // The replay of a dead letter has no input for the question that was open.
        this.#close(this.#ownQuestion, event.value.atMs);
        this.#setWorking(undefined, event.value.atMs);
        break;
      case 'output':
        this.#output(event.value);
        break;
      case 'question':
        this.#question(event.value);
        break;
      case 'input':
        if (!event.value.timedOut) this.#history.push(this.#addressed(followUpOf(event.value)));
        this.#outputId = `output-${this.#inputs.push(event.value) + 1}`;
        this.#close(this.#ownQuestion, event.value.atMs);
        this.#setWorking(undefined, event.value.atMs);
        break;
      case 'earlyInput':
        // Without a name, the input answers a question that the status does not show.
        if (event.value.name !== '') break;
        this.#history.push(this.#addressed(followUpOf(event.value)));
        this.#inputs.push(event.value);
        break;
      case 'subtaskQuestion':
        this.#subtaskQuestion(event.value);
        break;
      case 'subtaskQuestionClosed':
        this.#close(event.value.number, event.value.atMs);
        break;
      case 'end':
        this.#questions.clear();
        this.#end(event.value);
        break;
      // An attempt event precedes the first step or wait, so the task is working already.
      case 'step':
      case 'stepPart':
      case 'wait':
      case 'handOver':
      case 'waitOpened':
      case 'waitEnded':
      case 'suspended':
      case 'omittedOutput':
      case undefined:
    }
    return this.#updates.splice(0);
  }

  /** The {@link snapshot} as an element of a stream. */
  asResponse(historyLength?: number): StreamResponse {
    return { payload: { $case: 'task', value: this.snapshot(historyLength) } };
  }

  /** Applies what causes no event: that a worker has received the task, and its progress. Returns the updates. */
  observe({ state, attempts, heldSinceMs, progress }: TaskView): StreamResponse[] {
    if (this.isSettled) return [];
    if (progress?.message) {
      const messageId = `${this.origin.id}-progress-${progress.updatedAtMs}`;
      const message = messageOf(Role.ROLE_AGENT, messageId, textPart(progress.message));
      if (messageId !== this.#status.message?.messageId)
        this.#setStatus(WORKING, this.#addressed(message), progress.updatedAtMs, {
          percent: progress.percent,
        });
    } else if (this.state === SUBMITTED && (state === NativeState.RUNNING || attempts > 0))
      this.#setStatus(WORKING, undefined, heldSinceMs);
    return this.#updates.splice(0);
  }

  #output(content: Content): void {
    const response = this.#responseIn(content);
    this.#hasOutput ||= !response;
    if (!response) return this.#send([this.#artifacts.appendChunk(this.#outputId, partOf(content))]);
    const message = this.#accept(response);
    if (response.status && isTerminal(response.status.state)) this.#announced = response;
    else if (response.status ?? message) this.#setWorking(this.#recorded(message), 0n, response.metadata);
  }

  #question(question: Question): void {
    const { content, schema, atMs } = question;
    const response = content && this.#responseIn(content);
    // A wait keeps the number of its opening, however often it is shown.
    const number = question.openedNumber || this.count;
    // The artifacts of a repeated question have been applied.
    const own = response && this.#accept(question.repeated ? { ...response, updates: [] } : response);
    const message = response ? own : content && this.#agentMessage(partOf(content));
    const state =
      response?.status && isInterrupted(response.status.state) ? response.status.state : INPUT_REQUIRED;
    this.#closeOutput();
    this.#artifacts.commit();
    this.#announced = undefined;
    if (this.#questions.has(number)) return;
    // With another open question, the status would keep showing the replaced one.
    if (this.#questions.size > 1) this.#close(this.#ownQuestion, atMs);
    else this.#questions.delete(this.#ownQuestion);
    this.#ownQuestion = number;
    const asked = withMetadata(message, questionMetadata(number, question));
    const hasSchema = schema !== '';
    this.#open(
      { number, wantsPlainAnswer: hasSchema, hasSchema, state, message: asked, metadata: response?.metadata },
      atMs,
    );
  }

  /** The task itself is not suspended, so its output continues, and a retry may still discard that output. */
  #subtaskQuestion(subtask: SubtaskQuestion): void {
    const { question = create(QuestionSchema) } = subtask;
    const number = (this.lastSubtaskQuestion = this.count);
    const plain = question.content && this.#agentMessage(partOf(question.content));
    const message = withMetadata(plain, questionMetadata(number, question, subtask));
    const hasSchema = question.schema !== '';
    this.#open({ number, wantsPlainAnswer: true, hasSchema, state: INPUT_REQUIRED, message }, question.atMs);
  }

  #open(question: QuestionStatus, atMs: bigint): void {
    if (this.#questions.set(question.number, question).size === 1) this.#showQuestion(atMs);
  }

  #close(number: number, atMs: bigint): void {
    const wasShown = this.question?.number === number;
    this.#questions.delete(number);
    if (wasShown) this.#showQuestion(atMs);
  }

  /** Sets the status to the oldest open question or, if there is none, to `WORKING`. */
  #showQuestion(atMs: bigint): void {
    const [oldest] = this.#questions.values();
    if (oldest) this.#setStatus(oldest.state, this.#recorded(oldest.message), atMs, oldest.metadata);
    else this.#setStatus(WORKING, undefined, atMs);
  }

  /** Has no effect while a descendant's question is open. */
  #setWorking(message: Message | undefined, atMs: bigint, metadata?: Metadata): void {
    if (this.#questions.size === 0) this.#setStatus(WORKING, message, atMs, metadata);
  }

  #end({ result: stored, incomplete }: Ended): void {
    const result = stored && inlineResult(stored);
    if (incomplete) this.#metadata = mergeInto(this.#metadata, { 'agenthub.incomplete': true });
    const isAnswerMissing =
      incomplete && result?.outcome === Outcome.SUCCEEDED && result.payload.length === 0;
    const { state, text } = isAnswerMissing ? ANSWER_MISSING : outcomeOf(result);
    const response = result?.outcome === Outcome.SUCCEEDED ? this.#result(result) : undefined;
    if (!response) this.#closeOutput();
    const final = response?.status && isTerminal(response.status.state) ? response : this.#announced;
    const claimed = final?.status?.state ?? state;
    // The worker may name another state for its own outcome, but can't turn a failure into a success.
    const isAccepted = state === COMPLETED || (result?.outcome === Outcome.FAILED && claimed !== COMPLETED);
    const own = isAccepted ? (response?.message ?? final?.status?.message) : undefined;
    const message = this.#recorded(own) ?? (text ? this.#agentMessage(textPart(text)) : undefined);
    if (response?.message && message && this.count === 1) this.bareMessage = { ...message, taskId: '' };
    const metadata = isAccepted ? final?.metadata : undefined;
    this.#setStatus(isAccepted ? claimed : state, message, result?.finishedAtMs ?? 0n, metadata);
  }

  /** Adds the artifacts of a successful result. */
  #result(result: Result): WorkerResponse {
    this.#closeOutput();
    const isJson = this.origin.speaksA2a && mediaKind(result.contentType) === 'json';
    const response = isJson ? workerResponseIn(payloadText(result) ?? '') : undefined;
    if (response) this.#accept(response);
    else if (result.payload.length > 0) {
      const part = partOfPayload(result);
      const update = {
        artifact: artifactOf('result', part),
        append: false,
        lastChunk: true,
        metadata: undefined,
      };
      if (!this.#repeatsOutput(part)) this.#send([this.#artifacts.apply(update)]);
    }
    return response ?? { updates: [] };
  }

  /** Many workers stream a text, and then return all of it. A client would show it twice. */
  #repeatsOutput(part: Part): boolean {
    const [output, ...others] = this.#artifacts.get(this.#outputId)?.parts ?? [];
    return others.length === 0 && plainText(part) !== undefined && plainText(part) === plainText(output);
  }

  /** The last chunk of plain output is the whole artifact, because Google ADK keeps only that chunk. */
  #closeOutput(): void {
    const artifact = this.#hasOutput ? this.#artifacts.get(this.#outputId) : undefined;
    if (artifact) this.#send([{ artifact, append: false, lastChunk: true, metadata: undefined }]);
    this.#hasOutput = false;
  }

  #responseIn({ value }: Content): WorkerResponse | undefined {
    return this.origin.speaksA2a && value.case === 'json' ? workerResponseIn(value.value) : undefined;
  }

  /** Applies the artifacts and the metadata of a response, and returns its message. */
  #accept({ updates, status, message, taskMetadata }: WorkerResponse): Message | undefined {
    this.#send(updates.map((update) => this.#artifacts.apply(update)));
    if (taskMetadata) this.#metadata = mergeInto(this.#metadata, taskMetadata);
    return message ?? status?.message;
  }

  /** Adds a message of the worker to the history, once. */
  #recorded(message: Message | undefined): Message | undefined {
    if (!message) return undefined;
    const messageId = message.messageId || `${this.origin.id}-${this.count}`;
    const recorded = this.#addressed({ ...message, messageId, role: Role.ROLE_AGENT });
    if (this.#history.at(-1)?.messageId === messageId) this.#history.pop();
    this.#history.push(recorded);
    return recorded;
  }

  #agentMessage(part: Part): Message {
    return this.#addressed(messageOf(Role.ROLE_AGENT, `${this.origin.id}-${this.count}`, part));
  }

  #addressed(message: Message): Message {
    return { ...message, taskId: this.origin.id, contextId: this.origin.contextId };
  }

  /** Output has no time, so `atMs` may be 0, which keeps the timestamp. */
  #setStatus(state: TaskState, message: Message | undefined, atMs: bigint, metadata?: Metadata): void {
    const isSame = state === this.state && !message && !this.#status.message && !metadata;
    this.#status = { state, message, timestamp: timestampOf(atMs) ?? this.#status.timestamp };
    if (isSame) return;
    const { id: taskId, contextId } = this.origin;
    const value = { taskId, contextId, status: this.#status, metadata };
    this.#updates.push({ payload: { $case: 'statusUpdate', value } });
  }

  #send(updates: readonly ArtifactUpdate[]): void {
    const { id: taskId, contextId } = this.origin;
    for (const update of updates)
      this.#updates.push({ payload: { $case: 'artifactUpdate', value: { ...update, taskId, contextId } } });
  }
}

/** The state for the outcome of a task, and the text that explains it. */
export function outcomeOf(result: Result | undefined): { state: TaskState; text: string } {
  switch (result?.outcome) {
    case Outcome.SUCCEEDED:
      return { state: COMPLETED, text: '' };
    case Outcome.DELIVERED:
      return { state: COMPLETED, text: 'The task was delivered to a subscriber that reports no result.' };
    case Outcome.CANCELLED:
      return { state: TaskState.TASK_STATE_CANCELED, text: result.error };
    case Outcome.FAILED:
    case Outcome.EXPIRED:
      return { state: TaskState.TASK_STATE_FAILED, text: result.error };
    default:
      return {
        state: TaskState.TASK_STATE_FAILED,
        text: 'The task has ended, but its outcome is not stored.',
      };
  }
}

function timestampOf(ms: bigint): string | undefined {
  return ms === 0n ? undefined : new Date(Number(ms)).toISOString();
}
