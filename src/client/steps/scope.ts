import { MAX_COST } from '../../wire/native/tasks/task-options.ts';
import { failureOf } from '../tasks/handler-error.ts';
import type { Processing } from '../tasks/traces.ts';
import type { SubtaskIds } from '../subtasks/subtask-ids.ts';
import type { CallName, Role } from './call-name.ts';
import type { DueCalls } from './due-calls.ts';
import type { Thrown } from './host.ts';
import type { Muting } from './journal/muting.ts';
import type { Scheduler } from './order/scheduler.ts';
import type { EscapedOutage } from './outages.ts';
import { ScopeFailures } from './scope-failures.ts';
import { StepIds } from './step-ids.ts';

/** One execution of the handler or of a step's body, with the calls that it makes. */
export class Scope {
  /** The id of the step; '' for the handler. */
  readonly id: string;
  readonly outer: Scope | undefined;
  /** The number of steps around the code of this scope. */
  readonly depth: number;
  readonly span: Processing | undefined;
  /** Continues as if the scope's code had thrown the error, without waiting for that code. */
  readonly interrupt: (error: unknown) => void;
  /** The name of the step; '' for the handler. */
  name = '';
  /** Set if an adapter has made the step. */
  role: Role | undefined;
  /** The bodies of its steps that have not ended. */
  inner: Set<Scope> | undefined;
  /** Set at its first call. */
  scheduler: Scheduler | undefined;
  /** Set if it has recorded calls to repeat. */
  due: DueCalls | undefined;
  /** The wait that those calls share. Resolves with a due call that has not come. */
  catchingUp: Promise<CallName | undefined> | undefined;
  /** How many of its calls wait for due ones, including its return. */
  gated = 0;
  /** The sub-tasks of which it is not known yet whether they may start. */
  undecided: Set<CallName> | undefined;
  /** Whether `onChange` has accepted a change of its calls. */
  isChanged = false;
  /** See `ChangeGuard.ignore`. */
  ignoredName: string | undefined;
  /** Set while its code has ended, and its other branches may still make calls. */
  ending: 'checked' | 'thrown' | undefined;
  /** Of an own step with a key, until its body makes a call. */
  unmarked: CallName | undefined;
  /** Of a step: settles with its body. */
  running: Promise<unknown> | undefined;
  subtaskIds: SubtaskIds | undefined;
  /** Set while readers have its output from an earlier run. */
  muting: Muting | undefined;
  /** These four include the inner steps. */
  chunkCount = 0;
  cost: number | undefined;
  /** Whether a reader has output of this try, from any run. */
  hasOutput = false;
  /** `Clock.elapsed` when a wait has last ended. */
  waitedAt = -Infinity;
  /** Set by an adapter if another try would fail in the same way. */
  isLastTry = false;
  /** Set by an adapter whose framework may hide the error of a stream from the code. */
  streamFailure: { readonly error: unknown; readonly overridesResult: boolean } | undefined;
  /** Set by an adapter if the code has given an answer other than its result. */
  hasAnswer = false;
  /** The `RetryLater` that one of its steps has passed on. No call starts after it. */
  postponement: Thrown | undefined;
  /** Whether the postponement has refused or cut off a call, such as a compensation. */
  isCutShort = false;
  /** Whether the body has read the number of its try, so that the next try may make other calls. */
  knowsTry = false;
  /** The outage that has ended its code, if any. */
  outage: EscapedOutage | undefined;
  /** Whether its error is final, because another execution could combine a new outcome with an old effect. */
  isFinal = false;
  /** Whether its end has shown a mistake, so that its result must not be recorded. */
  hasMistake = false;
  /** Of a failed body: whether a handler that had failed in the same way would need a confirmation for its replay. */
  needsConfirmation = false;
  /** Whether the code has ended. Inner steps may still run. */
  isClosed = false;
  /** Whether the inner steps have ended too, so that the counts are final. */
  hasEnded = false;
  /** Set if the scope has ended while its code was still running, as after a timeout. */
  dropReason: Error | undefined;
  private controller: AbortController | undefined;
  private ownIds: StepIds | undefined;
  private ownFailures: ScopeFailures | undefined;

  constructor(
    id: string,
    outer: Scope | undefined,
    span: Processing | undefined,
    interrupt: (error: unknown) => void,
  ) {
    this.id = id;
    this.outer = outer;
    this.depth = outer === undefined ? 0 : outer.depth + 1;
    this.span = span;
    this.interrupt = interrupt;
    if (outer !== undefined) (outer.inner ??= new Set()).add(this);
  }

  // These are created on demand, because most bodies make no calls.
  get ids(): StepIds {
    return (this.ownIds ??= new StepIds(this.id));
  }

  get failures(): ScopeFailures {
    return (this.ownFailures ??= new ScopeFailures());
  }

  /** Aborted when the scope is dropped. */
  get signal(): AbortSignal {
    return this.dropReason
      ? AbortSignal.abort(this.dropReason)
      : (this.controller ??= new AbortController()).signal;
  }

  /** This scope or, for a callback that has outlived its step, the nearest scope that has not ended or was dropped. */
  get live(): Scope {
    return this.hasEnded && this.dropReason === undefined && this.outer !== undefined
      ? this.outer.live
      : this;
  }

  /** Whether its code only waits. */
  get isBlocked(): boolean {
    return !this.isClosed && !this.ending && this.scheduler?.isBlocked === true;
  }

  /** This scope and the bodies inside it that have not ended, outermost first. */
  get tree(): Scope[] {
    return [this, ...[...(this.inner ?? [])].flatMap((scope) => scope.tree)];
  }

  /** The error with which the code fails instead of returning this, because it would succeed without any answer. */
  failureBehind(returned: unknown): Scope['streamFailure'] {
    const isEmpty = !this.hasAnswer && (returned === undefined || returned === '');
    return isEmpty || this.streamFailure?.overridesResult ? this.streamFailure : undefined;
  }

  /** Call before a call, or a write of the state. */
  refuseIfPostponed(): Thrown | undefined {
    if (this.postponement && !this.isClosed) this.isCutShort = true;
    return this.postponement;
  }

  /** The postponement, if it replaces the end of the code. The code may still give up, or choose another delay. */
  postponementAt(thrown: Thrown | undefined): Thrown | undefined {
    if (this.postponement === undefined || this.dropReason !== undefined) return undefined;
    const stands = thrown && !this.isCutShort && failureOf(thrown.error).kind !== 'attempt';
    return stands ? undefined : this.postponement;
  }

  /** Call when the code gives another answer, which may be its fallback for a failed stream. */
  answersAgain(): void {
    if (!this.streamFailure?.overridesResult) this.streamFailure = undefined;
  }

  /** Notes output, of which this run has written `chunks`. */
  addOutput(chunks: number): void {
    this.chunkCount += chunks;
    this.hasOutput = true;
    this.outer?.addOutput(chunks);
  }

  addCost(cost: number): void {
    this.cost = Math.min(MAX_COST, (this.cost ?? 0) + cost);
    this.outer?.addCost(cost);
  }

  addWait(endedAt: number): void {
    this.waitedAt = endedAt;
    this.outer?.addWait(endedAt);
  }

  end(): void {
    this.isClosed = this.hasEnded = true;
    this.outer?.inner?.delete(this);
  }

  /** Gives up the waits of this scope and of the bodies inside it. */
  withdrawWaits(): void {
    for (const { scheduler } of this.tree) for (const call of scheduler?.pending ?? []) call.withdraw?.();
  }

  /** Ends this scope and the bodies inside it at once. What their code does later has no effect. */
  drop(reason: Error): void {
    const { tree } = this;
    for (const scope of tree) {
      scope.dropReason = reason;
      scope.end();
      scope.interrupt(reason);
      scope.scheduler?.rejectAll(reason);
    }
    for (const { controller } of tree) controller?.abort(reason);
  }
}
