/** Turns the events of a task into a message that has only text and approvals. Pure. */
import type { EndEvent, QuestionEvent, StepEvent, StreamEvent } from '../tasks/stream-event.ts';
import type { TaskResult } from '../tasks/messages.ts';
import type { Content } from '../values/content.ts';
import type { Decision } from './decision.ts';
import { decisionIn, toolCallIn } from './decision.ts';
import type { Chunk } from './parts/message.ts';
import type { Reply } from './reply.ts';
import { NOT_STORED, textOfResult } from './reply.ts';
import { approvalIdOf } from './request.ts';
import type { TextPart, ToolPart } from './text-parts.ts';
import { chunksOf, decisionChunks, outcomeChunks } from './text-parts.ts';

/**
 * `metadata.state` of an assistant's message. `approval`: the user must approve or deny a tool call. `waiting`: somebody
 * else must answer a question. `stopped`: the task was cancelled.
 */
export type TurnState = 'running' | 'waiting' | 'approval' | 'succeeded' | 'stopped' | 'failed';

/**
 * `reset-step` removes everything since the last `start-step`, but a new attempt may take back more than one step: steps
 * run concurrently, and text outside steps may change. So the whole message is one step of the page, and each
 * `reset-step` is followed by the parts that stay.
 */
export class TextReply implements Reply {
  private readonly taskId: string;
  private readonly errorTextOf: (result: TaskResult) => string;
  private parts: (TextPart | ToolPart)[] = [];
  /** The latest text of each step. */
  private latestTexts = new Map<string, TextPart>();
  private state: TurnState = 'running';
  private errorText = '';
  private readonly finishedSteps = new Set<string>();
  /** The text of earlier attempts that the page keeps, and that the current attempt has not repeated yet. */
  private expected: TextPart[] = [];
  /** How many deltas of the first expected part were repeated. */
  private repeated = 0;
  /** The event numbers of the task's last question, and of the open questions that are no approvals. */
  private lastQuestion = 0;
  private readonly otherQuestions = new Set<number>();
  /** The `openedNumber` of the last question, unless the page has lost that question. */
  private shownWait: number | undefined;

  constructor(taskId: string, errorTextOf: (result: TaskResult) => string) {
    this.taskId = taskId;
    this.errorTextOf = errorTextOf;
  }

  start(): Chunk[] {
    const messageMetadata = { state: this.state };
    return [{ type: 'start', messageId: this.taskId, messageMetadata }, ...this.reset()];
  }

  add(event: StreamEvent, isForUser = true): Chunk[] {
    switch (event.kind) {
      case 'output': {
        const [outermost = ''] = (event.step ?? '').split('/');
        return event.content.kind === 'text' ? this.write(event.number, outermost, event.content.text()) : [];
      }
      case 'step':
        return this.endStep(event);
      case 'attempt':
        return [...this.withdrawQuestion(), ...this.beginAttempt()];
      case 'question':
        return [...this.dropExpected(), ...this.endTexts(), ...this.show(event, isForUser)];
      case 'subtaskQuestion':
        return this.ask(event.number, event.content, true, isForUser);
      case 'input':
        return [
          ...this.decide(this.lastQuestion, decisionIn(event.content)),
          ...this.close(this.lastQuestion),
        ];
      case 'subtaskQuestionClosed':
        return this.close(event.question);
      case 'end':
        return this.end(event);
      default:
        return [];
    }
  }

  decide(question: number, decision: Decision | undefined): Chunk[] {
    const id = approvalIdOf(this.taskId, question);
    const part = this.tools.find((each) => each.id === id);
    if (part === undefined) return [];
    if (decision === undefined) return this.remove([part]);
    const { approved, reason } =
      typeof decision === 'boolean' ? { approved: decision, reason: '' } : decision;
    part.state = approved ? 'approved' : 'denied';
    part.reason = reason;
    return [...decisionChunks(part), ...outcomeChunks(part)];
  }

  finish(): Chunk[] {
    if (this.state === 'failed') return [{ type: 'error', errorText: this.errorText }];
    if (this.state === 'stopped') return [{ type: 'abort' }];
    if (this.state === 'succeeded') return [{ type: 'finish', finishReason: 'stop' }];
    return [...this.endTexts(), ...this.enter('approval'), { type: 'finish', finishReason: 'tool-calls' }];
  }

  private get tools(): ToolPart[] {
    return this.parts.filter((part) => part.kind === 'tool');
  }

  /** The text since the last question. */
  private get openTexts(): TextPart[] {
    return this.parts.filter((part): part is TextPart => part.kind === 'text' && !part.isFinal);
  }

  private write(number: number, step: string, delta: string): Chunk[] {
    if (delta === '' || this.skipRepeat(step, delta)) return [];
    const dropped = this.dropExpected();
    // Each step has its own part, so that concurrent steps don't mix their words.
    const part = this.latestTexts.get(step);
    if (part?.isFinal === false && (step !== '' || part === this.parts.at(-1))) {
      part.deltas.push(delta);
      return [...dropped, { type: 'text-delta', id: part.id, delta }];
    }
    const added = this.append({ kind: 'text', id: String(number), step, deltas: [delta], isFinal: false });
    return [...dropped, ...added];
  }

  /** Compares the text, because output outside steps is emitted again without the mark `repeated`. */
  private skipRepeat(step: string, delta: string): boolean {
    const [part] = this.expected;
    if (part?.step !== step || part.deltas[this.repeated] !== delta) return false;
    if (++this.repeated === part.deltas.length) this.expect(this.expected.slice(1));
    return true;
  }

  /** The task shows one of its open questions at a time, and shows a replaced one again later. */
  private show({ number, content, openedNumber }: QuestionEvent, isForUser: boolean): Chunk[] {
    if (openedNumber !== undefined && openedNumber === this.shownWait) return [];
    const withdrawn = this.withdrawQuestion();
    this.lastQuestion = number;
    this.shownWait = openedNumber;
    return [...withdrawn, ...this.ask(number, content, false, isForUser)];
  }

  /** A question has no answer if its task has expired. After a replay of the dead letter, the handler asks anew. */
  private withdrawQuestion(): Chunk[] {
    this.shownWait = undefined;
    const unanswered = this.tools.filter(({ state, isOfSubtask }) => state === 'requested' && !isOfSubtask);
    return [...this.remove(unanswered), ...this.close(this.lastQuestion)];
  }

  /** Keeps the text of the finished steps, and the text outside steps before them. */
  private beginAttempt(): Chunk[] {
    const texts = this.openTexts;
    const lastFinished = texts.findLastIndex(({ step }) => this.finishedSteps.has(step));
    this.expect(
      texts.filter(({ step }, index) => (step === '' ? index < lastFinished : this.finishedSteps.has(step))),
    );
    return this.remove(texts.filter((part) => !this.expected.includes(part)));
  }

  /** Takes back the expected text, because the attempt has done something else than the earlier one. */
  private dropExpected(): Chunk[] {
    const { expected, repeated } = this;
    if (expected.length === 0) return [];
    this.expect([]);
    if (repeated > 0) expected.shift()!.deltas.length = repeated;
    this.parts = this.parts.filter((part) => part.kind === 'tool' || !expected.includes(part));
    return this.reset();
  }

  private expect(parts: TextPart[]): void {
    this.expected = parts;
    this.repeated = 0;
  }

  private endStep({ id, name, key, state, retryAfterMs, final }: StepEvent): Chunk[] {
    if (state === 'discarded' || retryAfterMs !== undefined) {
      this.finishedSteps.delete(id);
      return [];
    }
    // No later attempt repeats the text of a last try that has failed.
    if (!final) this.finishedSteps.add(id);
    const part = this.tools.findLast(
      ({ call, isOfSubtask }) => !isOfSubtask && name === `tool:${call.tool}` && key === call.key,
    );
    if (part?.state !== 'approved' && part?.state !== 'failed') return [];
    part.state = state;
    return outcomeChunks(part);
  }

  private ask(number: number, question: Content, isOfSubtask: boolean, isForUser: boolean): Chunk[] {
    const call = toolCallIn(question);
    if (call === undefined || !isForUser) {
      this.otherQuestions.add(number);
      return this.enter('waiting');
    }
    const id = approvalIdOf(this.taskId, number);
    return this.append({ kind: 'tool', id, call, isOfSubtask, state: 'requested' });
  }

  private close(question: number): Chunk[] {
    this.otherQuestions.delete(question);
    return this.enter(this.otherQuestions.size === 0 ? 'running' : 'waiting');
  }

  private end({ number, result, incomplete }: EndEvent): Chunk[] {
    if (result.outcome === 'cancelled') return this.endAs('stopped');
    if (result.outcome !== 'succeeded') {
      this.errorText = this.errorTextOf(result);
      return this.endAs('failed');
    }
    const dropped = this.dropExpected();
    if (this.openTexts.length > 0) return [...dropped, ...this.endAs('succeeded')];
    if (incomplete) {
      this.errorText = NOT_STORED;
      return [...dropped, ...this.endAs('failed')];
    }
    return [...dropped, ...this.write(number, '', textOfResult(result)), ...this.endAs('succeeded')];
  }

  private endAs(state: TurnState): Chunk[] {
    const chunks = this.endTexts();
    // `useChat` would send an approval again and again if its tool call had no outcome.
    for (const part of this.tools) {
      if (part.state === 'requested') {
        part.state = 'denied';
        chunks.push(...decisionChunks(part), ...outcomeChunks(part));
      } else if (part.state === 'approved') {
        part.state = state === 'succeeded' ? 'succeeded' : 'failed';
        chunks.push(...outcomeChunks(part));
      }
    }
    return [...chunks, ...this.enter(state)];
  }

  private endTexts(): Chunk[] {
    return this.openTexts.map((part) => {
      part.isFinal = true;
      return { type: 'text-end', id: part.id };
    });
  }

  private enter(state: TurnState): Chunk[] {
    if (state === this.state) return [];
    this.state = state;
    return [{ type: 'message-metadata', messageMetadata: { state } }];
  }

  private append(part: TextPart | ToolPart): Chunk[] {
    this.parts.push(part);
    if (part.kind === 'text') this.latestTexts.set(part.step, part);
    return chunksOf(part);
  }

  private remove(parts: readonly (TextPart | ToolPart)[]): Chunk[] {
    if (parts.length === 0) return [];
    this.parts = this.parts.filter((part) => !parts.includes(part));
    return this.reset();
  }

  private reset(): Chunk[] {
    this.latestTexts = new Map(this.openTexts.map((part) => [part.step, part]));
    return [{ type: 'reset-step' }, ...this.parts.flatMap(chunksOf)];
  }
}
