import { MAX_COST } from '../../wire/native/tasks/task-options.ts';
import type { AnswerTimeout, StepError } from '../failures.ts';
import type { Processing } from '../traces.ts';
import { errorsIn, failureOf } from '../workers/handler-error.ts';
import type { SubtaskIds } from '../workers/subtask-ids.ts';
import { StepIds } from './step-ids.ts';

/** What identifies a step in its events. */
export interface StepName {
  readonly id: string;
  readonly name: string;
  readonly key: string;
}

interface Failure {
  readonly step: StepName;
  readonly error: StepError | AnswerTimeout;
  /** The number of the scope's calls when the error was thrown. */
  readonly callCount: number;
  /** Whether an earlier run has continued with another step or wait. */
  readonly wasHandled: boolean;
}

/** One execution of the handler or of a step's body, with the steps and the waits that it calls. */
export class Scope {
  /** The id of the step; '' for the handler. */
  readonly id: string;
  readonly outer: Scope | undefined;
  /** The number of steps around the code of this scope. */
  readonly depth: number;
  readonly span: Processing | undefined;
  readonly ids: StepIds;
  subtaskIds: SubtaskIds | undefined;
  /** These two include the inner steps. */
  chunkCount = 0;
  cost: number | undefined;
  /** Whether the body has ended. Inner steps may still run. */
  isClosed = false;
  /** Whether the inner steps have ended too, so that the counts are final. */
  hasEnded = false;
  private callCount = 0;
  private runningCalls = 0;
  private idle: PromiseWithResolvers<void> | undefined;
  private readonly failures: Failure[] = [];
  private lastTimeout: Failure | undefined;

  constructor(id: string, outer: Scope | undefined, span: Processing | undefined) {
    this.id = id;
    this.outer = outer;
    this.depth = outer === undefined ? 0 : outer.depth + 1;
    this.span = span;
    this.ids = new StepIds(id);
  }

  /** This scope or, for a callback that has outlived its step, the nearest scope that has not ended. */
  get live(): Scope {
    return this.hasEnded && this.outer !== undefined ? this.outer.live : this;
  }

  get isIdle(): boolean {
    return this.runningCalls === 0;
  }

  /** Runs a call of a step or a wait. */
  async track<T>(call: () => Promise<T>): Promise<T> {
    this.callCount++;
    this.runningCalls++;
    try {
      return await call();
    } finally {
      if (--this.runningCalls === 0) {
        this.idle?.resolve();
        this.idle = undefined;
      }
    }
  }

  /** Resolves when no call runs. */
  async whenIdle(): Promise<void> {
    if (!this.isIdle) await (this.idle ??= Promise.withResolvers()).promise;
  }

  addChunk(): void {
    this.chunkCount++;
    this.outer?.addChunk();
  }

  addCost(cost: number): void {
    this.cost = Math.min(MAX_COST, (this.cost ?? 0) + cost);
    this.outer?.addCost(cost);
  }

  /** Call when the error of a step is thrown into this scope. */
  stepFailed(step: StepName, error: StepError, wasHandled: boolean): void {
    this.failures.push({ step, error, callCount: this.callCount, wasHandled });
  }

  /** Call when the timeout of a question is thrown into this scope. */
  timedOut(step: StepName, error: AnswerTimeout, wasHandled: boolean): void {
    this.lastTimeout = { step, error, callCount: this.callCount, wasHandled };
  }

  /**
   * The failed steps that must run again if this scope ends with the error. The scope has handled the others. A question
   * that has timed out counts only if the error is permanent, so that a replay asks again, but a retry does not.
   */
  stepsBehind(error: unknown): StepName[] {
    const errors = errorsIn(error);
    const timeouts = this.lastTimeout && failureOf(error).kind === 'permanent' ? [this.lastTimeout] : [];
    const isHandled = ({ wasHandled, callCount }: Failure): boolean =>
      wasHandled || callCount < this.callCount;
    return [...this.failures, ...timeouts]
      .filter((failure) => !isHandled(failure) || errors.includes(failure.error))
      .map(({ step }) => step);
  }
}
