import { fromBinary } from '@bufbuild/protobuf';
import type {
  Question,
  Step,
  StepError,
  StepPart,
  StreamEvent,
  Wait,
  WaitEnded,
  WaitOpened,
} from '../../gen/agenthub/v1/stream_pb.ts';
import { StepState, WaitEnd, WaitKind } from '../../gen/agenthub/v1/stream_pb.ts';
import type { Content, Input } from '../../gen/agenthub/v1/task_pb.ts';
import { ContentSchema } from '../../gen/agenthub/v1/task_pb.ts';

/** One execution of a step, or one wait, as people see it. */
export interface ListedStep {
  /** The number of its first event. */
  readonly number: number;
  /** `Step.id`. A step that has failed and run again is listed twice. */
  readonly id: string;
  /** How many steps enclose it. */
  readonly depth: number;
  readonly kind: 'step' | 'ask' | 'receive' | 'sleep';
  /** The name of the step or of the input; otherwise ''. */
  readonly name: string;
  readonly key: string;
  /** A wait is `abandoned` if it was withdrawn, or if its task has ended first. */
  readonly state: 'succeeded' | 'failed' | 'waiting' | 'timedOut' | 'abandoned';
  /** Set if it has succeeded, but its result or answer was discarded later, as by a replay from a step. */
  readonly discarded?: true | undefined;
  /** Unix milliseconds. A wait that has not ended has its planned end, or 0. */
  readonly startedAtMs: number;
  readonly endedAtMs: number;
  readonly cost?: number | undefined;
  readonly error?: StepError | undefined;
  /** Set for a failed try that another one follows after so many milliseconds. */
  readonly retryAfterMs?: number | undefined;
  readonly question?: Content | undefined;
  /** Who may answer, if the wait restricts that. */
  readonly answerers?: readonly string[] | undefined;
  /** From the input of a wait, if its sender was recorded. An early input is older than its wait. */
  readonly answeredBy?: string | undefined;
  readonly onBehalfOf?: string | undefined;
  readonly answeredAtMs?: number | undefined;
  /** The result or the answer. Unset if there is none, or if the events lack the results. */
  readonly result?: Content | undefined;
  /** The size of the serialized result of a step. */
  readonly resultBytes?: number | undefined;
}

const LISTED_WAITS: Partial<Record<WaitKind, ListedStep['kind']>> = {
  [WaitKind.ASK]: 'ask',
  [WaitKind.RECEIVE]: 'receive',
  [WaitKind.SLEEP]: 'sleep',
};

/** Lists the steps of a task from its events, with or without results. Pure. */
export class StepList {
  private readonly listed: ListedStep[] = [];
  private readonly parts = new Map<string, Uint8Array[]>();
  private readonly inputs = new Map<number, Input>();
  /** The opened waits by id, each with its event number and its index in the list. */
  private readonly waits = new Map<string, { opened: WaitOpened; number: number; index: number }>();
  /** The event numbers of the inputs that waits have taken, by the indexes of the waits in the list. */
  private readonly inputNumbers = new Map<number, number>();
  /** The list's length at the first event of an opened wait. Earlier waits have replay version 1. */
  private firstOpened: number | undefined;
  /** The index of the question that an input would answer. */
  private question: number | undefined;
  /** Set if the task has ended; 0 if the time is unknown. */
  private finishedAtMs: number | undefined;

  /** The steps so far, in the order of their events. A sleep counts as waiting until its end. */
  steps(now: number): ListedStep[] {
    const { listed, finishedAtMs } = this;
    return listed.map((step, index) => {
      const input = this.inputs.get(this.inputNumbers.get(index) ?? 0);
      if (input && step.state === 'succeeded') return answered(step, input);
      if (step.state !== 'waiting') return step;
      if (index >= (this.firstOpened ?? Infinity)) return finishedAtMs === undefined ? step : abandoned(step);
      const isLast = index === listed.length - 1;
      if (step.kind === 'sleep' && (!isLast || step.endedAtMs <= (finishedAtMs || now)))
        return { ...step, state: 'succeeded' };
      return isLast && finishedAtMs === undefined ? step : abandoned(step);
    });
  }

  /** The event number of an input that a listed wait has taken, and that precedes the added events; the first above `after`. */
  missingInput(after: number): number | undefined {
    const missing = [...this.inputNumbers.values()].filter(
      (number) => number > after && !this.inputs.has(number),
    );
    return missing.sort((a, b) => a - b)[0];
  }

  /** Adds only the inputs among earlier events. */
  addInputs(events: readonly StreamEvent[], firstNumber: number): void {
    for (const [index, { event }] of events.entries())
      if (event.case === 'input' || event.case === 'earlyInput')
        this.inputs.set(firstNumber + index, event.value);
  }

  /** Applies only the discards among later events. */
  addDiscards(events: readonly StreamEvent[]): void {
    for (const { event } of events)
      if (event.case === 'step' && event.value.state === StepState.DISCARDED) this.discard(event.value.id);
  }

  /** Adds consecutive events, of which the first has this number. */
  add(events: readonly StreamEvent[], firstNumber: number): this {
    for (const [index, { event }] of events.entries()) {
      const number = firstNumber + index;
      if (['waitOpened', 'waitEnded', 'suspended'].includes(event.case ?? ''))
        this.firstOpened ??= this.listed.length;
      if (event.case === 'step') this.addStep(event.value, number);
      else if (event.case === 'stepPart') this.addPart(event.value);
      else if (event.case === 'question') this.addQuestion(event.value, number);
      else if (event.case === 'input') this.addAnswer(event.value, number);
      else if (event.case === 'wait' && this.firstOpened === undefined) this.addWait(event.value, number);
      else if (event.case === 'waitOpened') this.openWait(event.value, number);
      else if (event.case === 'waitEnded') this.endWait(event.value);
      else if (event.case === 'earlyInput') this.inputs.set(number, event.value);
      else if (event.case === 'end') this.finishedAtMs = Number(event.value.result?.finishedAtMs ?? 0);
    }
    return this;
  }

  private discard(id: string): void {
    const index = this.listed.findLastIndex((step) => step.id === id);
    const step = this.listed[index];
    if (step?.state === 'succeeded') this.listed[index] = { ...step, discarded: true };
  }

  private addPart({ step, offset, result }: StepPart): void {
    if (offset === 0) this.parts.set(step, [result]);
    else this.parts.get(step)?.push(result);
  }

  private addStep(step: Step, number: number): void {
    const { id, name, key, cost, error, result, resultBytes } = step;
    if (step.state === StepState.DISCARDED) return this.discard(id);
    if (step.subtask) return;
    const bytes =
      result.length === resultBytes ? result : Buffer.concat([...(this.parts.get(id) ?? []), result]);
    this.parts.delete(id);
    this.listed.push({
      number,
      id,
      depth: id.split('/').length - 1,
      kind: 'step',
      name,
      key,
      state: step.state === StepState.FAILED ? 'failed' : 'succeeded',
      startedAtMs: Number(step.atMs) - step.durationMs,
      endedAtMs: Number(step.atMs),
      cost,
      error,
      retryAfterMs: step.retryAfterMs,
      result: resultBytes > 0 && bytes.length === resultBytes ? contentOf(bytes) : undefined,
      resultBytes,
    });
  }

  private addQuestion(
    { step, inputName, content, answerers, atMs, timeoutAtMs }: Question,
    number: number,
  ): void {
    this.question = step === '' || this.firstOpened !== undefined ? undefined : this.listed.length;
    if (this.question === undefined) return;
    const kind = inputName === '' ? 'ask' : 'receive';
    this.listed.push({
      ...waitOf(number, step, atMs, timeoutAtMs, answerers),
      kind,
      name: inputName,
      question: content,
    });
  }

  private addAnswer(input: Input, number: number): void {
    const { atMs, timedOut } = input;
    this.inputs.set(number, input);
    if (this.question === undefined) return;
    this.inputNumbers.set(this.question, number);
    this.listed[this.question] = {
      ...this.listed[this.question]!,
      state: timedOut ? 'timedOut' : 'succeeded',
      endedAtMs: Number(atMs),
    };
  }

  private addWait({ step, atMs, untilMs, inputNumber, inputName, woken }: Wait, number: number): void {
    const wait = { ...waitOf(number, step, atMs, untilMs), name: inputName };
    const sleep = woken ? this.listed.pop() : undefined;
    if (inputNumber > 0) this.addReceived(wait, inputNumber);
    else if (sleep) this.listed.push({ ...sleep, state: 'succeeded', endedAtMs: wait.endedAtMs });
    else if (!woken) this.listed.push({ ...wait, kind: 'sleep' });
  }

  private addReceived(wait: Omit<ListedStep, 'kind'>, inputNumber: number): void {
    this.inputNumbers.set(this.listed.length, inputNumber);
    this.listed.push({ ...wait, kind: 'receive', state: 'succeeded' });
  }

  private openWait(opened: WaitOpened, number: number): void {
    const { id, inputName: name, question, atMs, durationMs } = opened;
    const kind = LISTED_WAITS[opened.kind];
    const untilMs = durationMs === undefined ? 0n : atMs + durationMs;
    this.waits.set(id, { opened, number, index: this.listed.length });
    if (kind)
      this.listed.push({ ...waitOf(number, id, atMs, untilMs, opened.answerers), kind, name, question });
  }

  private endWait({ id, end, inputNumbers, atMs }: WaitEnded): void {
    const wait = this.waits.get(id);
    if (!wait || wait.opened.kind === WaitKind.RETRY) return;
    const { opened, number, index } = wait;
    if (opened.kind === WaitKind.TAKE) {
      const taken = { ...waitOf(number, id, atMs, atMs, opened.answerers), name: opened.inputName };
      for (const inputNumber of inputNumbers) this.addReceived(taken, inputNumber);
      return;
    }
    if (inputNumbers[0]) this.inputNumbers.set(index, inputNumbers[0]);
    const listed = this.listed[index]!;
    const hasElapsed = end === WaitEnd.ELAPSED;
    const state = hasElapsed && listed.kind !== 'sleep' ? 'timedOut' : 'succeeded';
    const endedAtMs = hasElapsed ? listed.endedAtMs : Number(atMs);
    this.listed[index] = end === WaitEnd.WITHDRAWN ? abandoned(listed) : { ...listed, state, endedAtMs };
  }
}

function answered(wait: ListedStep, { content, answeredBy, onBehalfOf, atMs }: Input): ListedStep {
  const sender = answeredBy !== '' && {
    answeredBy,
    onBehalfOf: onBehalfOf || undefined,
    answeredAtMs: Number(atMs),
  };
  return { ...wait, result: content, ...sender };
}

function abandoned(wait: ListedStep): ListedStep {
  return { ...wait, state: 'abandoned', endedAtMs: 0 };
}

function waitOf(
  number: number,
  id: string,
  atMs: bigint,
  untilMs: bigint,
  answerers: readonly string[] = [],
): Omit<ListedStep, 'kind' | 'name'> {
  return {
    number,
    id,
    depth: id.split('/').length - 1,
    key: '',
    state: 'waiting',
    startedAtMs: Number(atMs),
    endedAtMs: Number(untilMs),
    ...(answerers.length > 0 && { answerers }),
  };
}

/** The broker does not validate results, because it stores them in parts. */
function contentOf(bytes: Uint8Array): Content | undefined {
  try {
    return fromBinary(ContentSchema, bytes);
  } catch {
    return undefined;
  }
}
