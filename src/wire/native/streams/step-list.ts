import { fromBinary } from '@bufbuild/protobuf';
import type {
  Question,
  Step,
  StepError,
  StepPart,
  StreamEvent,
  Wait,
} from '../../gen/agenthub/v1/stream_pb.ts';
import { StepState } from '../../gen/agenthub/v1/stream_pb.ts';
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
  /** A wait is `abandoned` if its task has ended first. */
  readonly state: 'succeeded' | 'failed' | 'waiting' | 'timedOut' | 'abandoned';
  /** Unix milliseconds. A wait that has not ended has its planned end, or 0. */
  readonly startedAtMs: number;
  readonly endedAtMs: number;
  readonly cost?: number | undefined;
  readonly error?: StepError | undefined;
  readonly question?: Content | undefined;
  /** The result or the answer. Unset if there is none, or if the events lack the results. */
  readonly result?: Content | undefined;
  /** The size of the serialized result of a step. */
  readonly resultBytes?: number | undefined;
}

/** Lists the steps of a task from its events, with or without results. Pure. */
export class StepList {
  private readonly listed: ListedStep[] = [];
  private readonly parts = new Map<string, Uint8Array[]>();
  private readonly earlyInputs = new Map<number, Input>();
  /** The index of the question that an input would answer. */
  private question: number | undefined;
  /** Set if the task has ended; 0 if the time is unknown. */
  private finishedAtMs: number | undefined;

  /** The steps so far, in the order of their events. A sleep counts as waiting until its end. */
  steps(now: number): ListedStep[] {
    const { listed, finishedAtMs } = this;
    return listed.map((step, index) => {
      if (step.state !== 'waiting') return step;
      const isLast = index === listed.length - 1;
      if (step.kind === 'sleep' && (!isLast || step.endedAtMs <= (finishedAtMs || now)))
        return { ...step, state: 'succeeded' };
      return isLast && finishedAtMs === undefined ? step : { ...step, state: 'abandoned', endedAtMs: 0 };
    });
  }

  /** Adds consecutive events, of which the first has this number. */
  add(events: readonly StreamEvent[], firstNumber: number): this {
    for (const [index, { event }] of events.entries()) {
      const number = firstNumber + index;
      if (event.case === 'step') this.addStep(event.value, number);
      else if (event.case === 'stepPart') this.addPart(event.value);
      else if (event.case === 'question') this.addQuestion(event.value, number);
      else if (event.case === 'input') this.addAnswer(event.value);
      else if (event.case === 'wait') this.addWait(event.value, number);
      else if (event.case === 'earlyInput') this.earlyInputs.set(number, event.value);
      else if (event.case === 'end') this.finishedAtMs = Number(event.value.result?.finishedAtMs ?? 0);
    }
    return this;
  }

  private addPart({ step, offset, result }: StepPart): void {
    if (offset === 0) this.parts.set(step, [result]);
    else this.parts.get(step)?.push(result);
  }

  private addStep(step: Step, number: number): void {
    const { id, name, key, cost, error, result, resultBytes } = step;
    if (step.state === StepState.DISCARDED) return;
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
      result: resultBytes > 0 && bytes.length === resultBytes ? contentOf(bytes) : undefined,
      resultBytes,
    });
  }

  private addQuestion({ step, inputName, content, atMs, timeoutAtMs }: Question, number: number): void {
    this.question = step === '' ? undefined : this.listed.length;
    if (step === '') return;
    const kind = inputName === '' ? 'ask' : 'receive';
    this.listed.push({
      ...waitOf(number, step, atMs, timeoutAtMs),
      kind,
      name: inputName,
      question: content,
    });
  }

  private addAnswer({ content, atMs, timedOut }: Input): void {
    if (this.question === undefined) return;
    this.listed[this.question] = {
      ...this.listed[this.question]!,
      state: timedOut ? 'timedOut' : 'succeeded',
      endedAtMs: Number(atMs),
      result: timedOut ? undefined : content,
    };
  }

  private addWait({ step, atMs, untilMs, inputNumber, inputName, woken }: Wait, number: number): void {
    const wait = { ...waitOf(number, step, atMs, untilMs), name: inputName };
    const result = this.earlyInputs.get(inputNumber)?.content;
    const sleep = woken ? this.listed.pop() : undefined;
    if (inputNumber > 0) this.listed.push({ ...wait, kind: 'receive', state: 'succeeded', result });
    else if (sleep) this.listed.push({ ...sleep, state: 'succeeded', endedAtMs: wait.endedAtMs });
    else if (!woken) this.listed.push({ ...wait, kind: 'sleep' });
  }
}

function waitOf(
  number: number,
  id: string,
  atMs: bigint,
  untilMs: bigint,
): Omit<ListedStep, 'kind' | 'name'> {
  return {
    number,
    id,
    depth: 0,
    key: '',
    state: 'waiting',
    startedAtMs: Number(atMs),
    endedAtMs: Number(untilMs),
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
