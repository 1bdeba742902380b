import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { StepIds } from '../../../../../src/client/steps/step-ids.ts';
import type { ReadWaitEndsResponse } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { StepPartSchema, StepSchema, StepState } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import type { Content } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { ContentSchema } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import type { Suspension } from '../suspensions.ts';
import { contentText, textContent } from '../../../clients/event-text.ts';
import type { SeededRandom } from '../../../random.ts';
import { checkIsUnfinished } from '../../checkers/steps/lease-checks.ts';
import { answerTo } from '../../checkers/steps/wait-checks.ts';
import type { SimWrite } from '../frames.ts';
import type { Journal } from './released-journal.ts';
import type { Action, Ask, Cleanup, Request, Sleep, Step } from './script.ts';
import { chunkText, resultText } from './script.ts';
import type { Run, StepTask } from './step-task.ts';

/** A coroutine on the virtual clock. Each yielded function gets a callback, and never calls it if the run has ended. */
export type Work<Result = void> = Generator<(resume: () => void) => void, Result, void>;

/** The chunks, parts and steps of one write. */
export type Batch = NonNullable<SimWrite['journal']>;

/** What a handler needs from its worker. */
export interface Worker {
  readonly random: SeededRandom;
  /** Whether a step fails now. */
  fails(): boolean;
  /** Takes some time, during which the worker may give the task up. */
  pause(): Work;
  write(batch: Batch): Work;
  request(action: Request): Work;
  /** The parts of a request, for a handler that does something else meanwhile. */
  publish(action: Request): Work;
  hasEnded(action: Request): boolean;
  awaitAny(actions: readonly Request[]): Work;
  register(action: Cleanup): Work;
  /** Polls once, while the waits with these ids are pending. */
  readWaitEnds(
    after: number,
    ids: readonly string[],
  ): Work<Pick<ReadWaitEndsResponse, 'ends' | 'lastNumber'>>;
  /** These end the run. */
  suspend(suspension: Suspension): Work;
  settle(verdict: 'completed' | 'failed'): Work;
}

/** A step that is running, or the handler. */
interface Scope {
  readonly id: string;
  readonly outer: Scope | undefined;
  readonly ids: StepIds;
  chunkCount: number;
}

/** Results are cut much earlier than the limit requires, so that small ones have parts. */
const PART_BYTES = 400;

/** One run of a script, by the rules of replay version 1. */
export class Handler {
  private readonly task: StepTask;
  private readonly run: Run;
  private readonly journal: Journal;
  private readonly worker: Worker;
  private batch: Batch = { chunks: [], parts: [], steps: [] };
  private isMuted: boolean;

  constructor(task: StepTask, run: Run, journal: Journal, worker: Worker) {
    this.task = task;
    this.run = run;
    this.journal = journal;
    this.worker = worker;
    this.isMuted = journal.mutedIds !== undefined;
  }

  *handle(): Work {
    yield* this.perform(this.task.plan.script, scopeOf('', undefined));
    yield* this.flush();
    yield* this.worker.settle('completed');
  }

  private *perform(actions: readonly Action[], scope: Scope): Work {
    for (const action of actions) {
      if (action.kind === 'emit') {
        const text = chunkText(action, scope.outer && this.run.name);
        if (!this.isMuted) this.emit(scope, create(ContentSchema, { ...textContent(text), step: scope.id }));
        if (this.worker.random.chance(0.5)) yield* this.flush();
      } else if (action.kind === 'step') yield* this.step(action, scope);
      else if (action.kind === 'request') yield* this.worker.request(action);
      else if (action.kind === 'sleep') yield* this.sleep(action, scope);
      else if (action.kind === 'ask' || action.kind === 'receive') yield* this.ask(action, scope);
    }
  }

  private *step(action: Step, outer: Scope): Work {
    const id = outer.ids.step(action.name, '');
    const recorded = this.journal.steps.get(id);
    this.reach(id);
    let hasFailed = recorded?.error !== undefined;
    if (recorded) {
      for (const chunk of recorded.missingChunks) this.emit(outer, { ...chunk, repeated: true });
      const text = contentText(fromBinary(ContentSchema, Buffer.concat(recorded.parts)));
      const isWhole = hasFailed || text === resultText(action, text.split(' ')[2]!);
      this.task.check(isWhole, `the result of ${action.name} has changed`);
    } else {
      checkIsUnfinished(this.task, this.run, action.name);
      const scope = scopeOf(id, outer);
      yield* this.perform(action.body, scope);
      yield* this.worker.pause();
      hasFailed = !outer.outer && this.worker.fails();
      yield* this.record(action, scope, hasFailed);
    }
    if (!hasFailed || action.isOptional) return;
    this.batch.steps.push(create(StepSchema, { id, state: StepState.DISCARDED }));
    yield* this.flush();
    yield* this.worker.settle('failed');
  }

  private *record(action: Step, { id, chunkCount }: Scope, hasFailed: boolean): Work {
    const { parts, ...end } = partsOf(id, hasFailed ? undefined : resultText(action, this.run.name));
    for (const part of parts) {
      this.batch.parts.push(part);
      if (this.worker.random.chance(0.3)) yield* this.flush();
    }
    this.batch.steps.push(
      create(StepSchema, {
        ...{ id, name: action.name, key: this.run.name, chunkCount },
        ...end,
        ...(hasFailed
          ? { state: StepState.FAILED, error: { type: 'Error' } }
          : { state: StepState.SUCCEEDED }),
      }),
    );
    yield* this.flush();
  }

  private *ask({ kind, name, timeoutMs }: Ask, { ids }: Scope): Work {
    const inputName = kind === 'receive' ? name : '';
    const { step, text } = inputName ? { step: ids.receive(name), text: name } : this.questionOf(name, ids);
    const answer = this.journal.answers.get(step);
    const isRight = !answer || answer.timedOut || contentText(answer.content) === answerTo(text, inputName);
    this.task.check(isRight, `the input for "${text}" answers another question`);
    const question = textContent(text).value;
    yield* this.wait(answer !== undefined, { step, question, inputName, timeoutMs, state: undefined });
  }

  /**
   * A question may change, like the amount that a model proposes. It does so only while readers keep nothing after its
   * answer, and never changes back, because otherwise no run would be the undisturbed one.
   */
  private questionOf(name: string, ids: StepIds): { step: string; text: string } {
    const { answers, mutedIds } = this.journal;
    const known = this.task.events.slice(0, this.run.known);
    const asked = new Set(known.map(({ event }) => event.case === 'question' && event.value.step));
    const versionOf = (version: number) => {
      const text = `${this.task.id} ${name} v${version}`;
      return { step: ids.ask(textContent(text).value), text };
    };
    for (let version = 1, latest = versionOf(0); ; version++) {
      const next = versionOf(version);
      const changes = answers.has(latest.step) && !mutedIds!.has(latest.step) && this.worker.fails();
      if (!changes && !asked.has(next.step)) return latest;
      latest = next;
    }
  }

  private *sleep({ ms }: Sleep, { ids }: Scope): Work {
    const step = ids.sleep('');
    yield* this.wait(this.journal.sleeps.has(step), {
      step,
      sleepMs: ms,
      question: undefined,
      state: undefined,
    });
  }

  private *wait(isRecorded: boolean, suspension: Suspension): Work {
    this.reach(suspension.step!);
    if (isRecorded) return;
    yield* this.flush();
    yield* this.worker.suspend(suspension);
  }

  /** Readers lack the output that follows the last wait which they have seen. */
  private reach(id: string): void {
    this.isMuted &&= this.journal.mutedIds!.has(id);
  }

  private emit(innermost: Scope, chunk: Content): void {
    for (let scope: Scope | undefined = innermost; scope; scope = scope.outer) scope.chunkCount++;
    this.batch.chunks.push(chunk);
  }

  private *flush(): Work {
    const { batch } = this;
    if (batch.chunks.length + batch.parts.length + batch.steps.length === 0) return;
    this.batch = { chunks: [], parts: [], steps: [] };
    yield* this.worker.write(batch);
  }
}

/** Cuts the result of a step into its parts, and the fields that its record has. */
export function partsOf(step: string, text: string | undefined) {
  const bytes = toBinary(ContentSchema, create(ContentSchema, text === undefined ? {} : textContent(text)));
  const parts = [];
  let offset = 0;
  for (; bytes.length - offset > PART_BYTES; offset += PART_BYTES)
    parts.push(create(StepPartSchema, { step, offset, result: bytes.subarray(offset, offset + PART_BYTES) }));
  return { parts, result: bytes.subarray(offset), resultBytes: bytes.length };
}

function scopeOf(id: string, outer: Scope | undefined): Scope {
  return { id, outer, ids: new StepIds(id), chunkCount: 0 };
}
