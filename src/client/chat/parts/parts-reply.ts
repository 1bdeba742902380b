/** Turns the events of a task into a message with all kinds of parts. Pure. */
import type { EndEvent, QuestionEvent, StreamEvent } from '../../tasks/stream-event.ts';
import type { TaskResult } from '../../tasks/messages.ts';
import type { Content } from '../../values/content.ts';
import type { Decision } from '../decision.ts';
import { decisionIn, toolCallIn } from '../decision.ts';
import type { Reply } from '../reply.ts';
import { NO_SUCH_ANSWER, NOT_STORED, textOfFailure, textOfResult } from '../reply.ts';
import { approvalIdOf } from '../request.ts';
import type { AskedApproval } from './approvals.ts';
import { placeOf, withApprovals } from './approvals.ts';
import type { Draft } from './draft.ts';
import { addOutput, addText, copyOf, endPlainTexts, newDraft } from './draft.ts';
import type { Change, Chunk, Part, UiMessage } from './message.ts';
import { defined, isEqual, pick } from './message.ts';
import { Page } from './page.ts';
import { visibleParts } from './visible-parts.ts';

/** What a {@link PartsReply} starts from. */
export interface ReplyOptions {
  /** The message that the task continues. */
  readonly base?: UiMessage | undefined;
  /** The page's copy of the message, if the response must continue that copy. */
  readonly shown?: UiMessage | undefined;
  readonly errorText?: ((result: TaskResult) => string) | undefined;
}

/** How a turn has ended. */
export type TurnEnd = 'succeeded' | 'stopped' | 'failed';

const CHANGED = 'The answer has changed. Reload the page.';
/** The events that change at most the draft's own parts, and no approval. */
const PATCHED = new Set<StreamEvent['kind']>(['output', 'step', 'wait', 'earlyInput']);

/** The assistant's message, as the task's adapters or its handler describe it. */
export class PartsReply implements Reply {
  /** Set once the task has ended. */
  end: TurnEnd | undefined;
  private readonly taskId: string;
  private readonly options: ReplyOptions;
  private readonly page: Page;
  private draft: Draft;
  /** The draft at the last question, from which a new attempt continues. */
  private kept: Draft;
  /** The first id counts, because a page would show a message with another id as a second one. */
  private id: string | undefined;
  private approvals: AskedApproval[] = [];
  /** The event numbers of the task's last question, and of the open questions that are not for the user. */
  private lastQuestion = 0;
  private readonly otherQuestions = new Set<number>();
  /** The `openedNumber` of the last question, unless the page has lost that question. */
  private shownWait: number | undefined;
  private errorText: string | undefined;
  private isResponding = false;
  /** What the page has got. Undefined before `start`. */
  private sent: { readonly metadata: unknown } | undefined;
  private isShownWaiting = false;

  constructor(taskId: string, options: ReplyOptions = {}) {
    this.taskId = taskId;
    this.options = options;
    this.page = new Page(options.shown?.parts ?? []);
    this.draft = newDraft(options.base);
    this.kept = newDraft(options.base);
    this.id = options.base?.id;
  }

  /** The message so far. */
  get message(): UiMessage {
    const { draft, approvals, end } = this;
    const parts = withApprovals(draft.parts, approvals, end);
    return defined({ id: this.id ?? this.taskId, role: 'assistant', metadata: draft.metadata, parts });
  }

  /** The reason for which the model has ended, if the output names one. */
  get finishReason(): string | undefined {
    const reason = this.draft.marks.finish?.['finishReason'];
    return typeof reason === 'string' ? reason : undefined;
  }

  /** Like {@link end}, but an answer whose stream was aborted counts as stopped. */
  get state(): TurnEnd | undefined {
    return this.end === 'succeeded' && this.draft.marks.abort ? 'stopped' : this.end;
  }

  start(): Chunk[] {
    this.isResponding = true;
    return this.update();
  }

  add(event: StreamEvent, isForUser = true): Chunk[] {
    this.draft.changes = PATCHED.has(event.kind) ? new Map() : undefined;
    const transient = this.apply(event, isForUser);
    return [...this.update(this.draft.changes), ...(transient && this.isResponding ? [transient] : [])];
  }

  decide(question: number, decision: Decision | undefined): Chunk[] {
    const asked = this.approvalAt(question);
    if (decision === undefined) this.approvals = this.approvals.filter((one) => one !== asked);
    else if (asked) asked.decision = decision;
    return this.update();
  }

  /** Ends the message. The text of the result stands in if there is no text since the last question. */
  conclude(end: TurnEnd, resultText = ''): void {
    if (!this.draft.hasText) addText(this.draft, resultText, '');
    endPlainTexts(this.draft);
    this.end = end;
  }

  finish(): Chunk[] {
    const { end, draft, options } = this;
    if (this.isOtherMessage) return [{ type: 'error', errorText: NO_SUCH_ANSWER }];
    const parts = this.visibleParts(end === undefined);
    const changes = this.page.finish(parts);
    const hasMessage = end === 'succeeded' || parts.length > 0;
    const chunks = [...(hasMessage ? this.head() : []), ...(changes ?? [])];
    if (end === 'failed') return [...chunks, { type: 'error', errorText: this.errorText }];
    // After an abort, a page with `sendAutomaticallyWhen` may ask again, but not after this finish reason.
    const stop = options.shown ? [{ type: 'finish', finishReason: 'interrupted' }] : [];
    if (end === 'stopped') return [...chunks, ...stop, { type: 'abort' }];
    if (changes === undefined) return [{ type: 'error', errorText: CHANGED }];
    if (end === undefined) return [...chunks, { type: 'finish', finishReason: 'tool-calls' }];
    const abort = draft.marks.abort ? [pick(draft.marks.abort, 'type', 'reason') as Chunk] : [];
    return [...chunks, defined({ type: 'finish', finishReason: this.finishReason }), ...abort];
  }

  private get isOtherMessage(): boolean {
    const { shown } = this.options;
    return shown !== undefined && this.id !== undefined && this.id !== shown.id;
  }

  /** Returns transient data. */
  private apply(event: StreamEvent, isForUser: boolean): Chunk | undefined {
    switch (event.kind) {
      case 'output': {
        const transient = addOutput(this.draft, event.content, event.step ?? '');
        this.fixId();
        return event.repeated ? undefined : transient;
      }
      case 'attempt':
        this.withdrawQuestion();
        this.draft = copyOf(this.kept);
        this.page.rewind();
        break;
      case 'question':
        endPlainTexts(this.draft);
        this.draft.hasText = false;
        this.kept = copyOf(this.draft);
        this.show(event, isForUser);
        break;
      case 'subtaskQuestion':
        this.ask(event.number, event.content, true, isForUser);
        break;
      case 'input':
        this.answer(decisionIn(event.content));
        break;
      case 'subtaskQuestionClosed':
        this.otherQuestions.delete(event.question);
        break;
      case 'end':
        this.endWith(event);
        break;
      default:
    }
    return undefined;
  }

  private fixId(): void {
    const { marks, parts } = this.draft;
    const named = marks.start?.['messageId'];
    if (marks.start || parts.length > 0) this.id ??= typeof named === 'string' ? named : this.taskId;
  }

  /** The task shows one of its open questions at a time, and shows a replaced one again later. */
  private show({ number, content, openedNumber }: QuestionEvent, isForUser: boolean): void {
    if (openedNumber !== undefined && openedNumber === this.shownWait) return;
    this.withdrawQuestion();
    this.lastQuestion = number;
    this.shownWait = openedNumber;
    this.ask(number, content, false, isForUser);
  }

  private withdrawQuestion(): void {
    this.shownWait = undefined;
    this.approvals = this.approvals.filter((one) => one.isOfSubtask || one.decision !== undefined);
    this.otherQuestions.delete(this.lastQuestion);
  }

  private ask(number: number, question: Content, isOfSubtask: boolean, isForUser: boolean): void {
    const call = toolCallIn(question);
    if (call === undefined || !isForUser) this.otherQuestions.add(number);
    if (call === undefined) return;
    const place = placeOf(this.draft, isOfSubtask ? undefined : call.key);
    this.approvals.push({ id: approvalIdOf(this.taskId, number), call, isOfSubtask, isForUser, ...place });
    if (isForUser) this.id ??= this.taskId;
  }

  private answer(decision: Decision): void {
    this.otherQuestions.delete(this.lastQuestion);
    const asked = this.approvalAt(this.lastQuestion);
    if (asked) asked.decision ??= decision;
  }

  private approvalAt(question: number): AskedApproval | undefined {
    const id = approvalIdOf(this.taskId, question);
    return this.approvals.find((one) => one.id === id);
  }

  private endWith({ result, incomplete }: EndEvent): void {
    if (result.outcome === 'cancelled') return this.conclude('stopped');
    if (result.outcome === 'succeeded' && (!incomplete || this.draft.hasText))
      return this.conclude('succeeded', textOfResult(result));
    const own = this.draft.marks.error?.['errorText'];
    this.errorText =
      result.outcome === 'succeeded'
        ? NOT_STORED
        : (this.options.errorText?.(result) ?? (typeof own === 'string' ? own : textOfFailure(result)));
    this.conclude('failed');
  }

  private update(changes?: ReadonlyMap<number, Change>): Chunk[] {
    if (!this.isResponding || this.isOtherMessage) return [];
    const isWaiting = this.otherQuestions.size > 0;
    const state = { type: 'data-turn', data: { state: isWaiting ? 'waiting' : 'running' }, transient: true };
    const notice = isWaiting === this.isShownWaiting ? [] : [state];
    this.isShownWaiting = isWaiting;
    if (this.id === undefined) return notice;
    const patch = changes && this.patch([...changes.values()]);
    return [...this.head(), ...(patch ?? this.page.update(this.visibleParts(false))), ...notice];
  }

  /** Undefined if an approval or a call for the browser may affect how the page shows a change. */
  private patch(changes: readonly Change[]): Chunk[] | undefined {
    const { draft, approvals } = this;
    for (const { index, from, delta } of changes) {
      if (delta === '' && draft.browserCalls.size > 0) return undefined;
      if (from === undefined && approvals.some((asked) => asked.index >= index)) return undefined;
    }
    return this.page.patch(changes, draft.parts.length + approvals.length);
  }

  /** The start of the message, or else a change of its metadata. */
  private head(): Chunk[] {
    const { sent, draft } = this;
    const messageMetadata = draft.metadata;
    this.sent = { metadata: messageMetadata };
    if (!sent) return [defined({ type: 'start', messageId: this.id ?? this.taskId, messageMetadata })];
    if (messageMetadata === undefined || isEqual(sent.metadata, messageMetadata)) return [];
    return [{ type: 'message-metadata', messageMetadata }];
  }

  private visibleParts(awaitsApproval: boolean): Part[] {
    const { message, draft, end } = this;
    return visibleParts(message.parts, draft.browserCalls, awaitsApproval ? 'approval' : (end ?? 'running'));
  }
}
