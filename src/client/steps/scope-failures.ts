/** Collects the facts for the failure table while a scope runs. Pure. */
import { AnswerTimeout, lacksBudget, StepError } from '../tasks/failures.ts';
import { errorsIn, failureOf } from '../tasks/handler-error.ts';
import type { CallName } from './call-name.ts';
import { kindOf } from './call-name.ts';
import type { FailureDecision, FailureFacts, ScopeEnd } from './failure-table.ts';
import { decideFailures, isCause } from './failure-table.ts';
import type { EscapedOutage } from './outages.ts';

/** A recorded error that a scope has got. */
export interface Failure {
  readonly call: CallName;
  readonly error: unknown;
  readonly isConcurrent: boolean;
  /** Whether an earlier run has continued after the error. */
  readonly wasHandled: boolean;
  /** Whether the handler has cancelled the call, other than by a timeout. */
  readonly isIntended?: boolean;
}

/** A failed call with what happens to it. */
export interface DecidedCall extends FailureDecision, Pick<Failure, 'call' | 'isIntended'> {}

interface Tracked extends Failure {
  /** The number of the scope's calls when it has got the error. */
  readonly at: number;
  /** Whether the scope has begun its own step or a sub-task before it has got another outcome. */
  hasReaction: boolean;
}

/** A call that has followed an outage. */
interface LaterCall {
  readonly id: string;
  readonly number: number;
  /** Whether it is a step or a sub-task that no adapter has made. */
  readonly isOwnWork: boolean;
  readonly isAlone: boolean;
  /** The scope's last outcome before the call, if that was a failure. */
  readonly after: Tracked | undefined;
}

/** The failures of one scope, and the calls that have followed them. */
export class ScopeFailures {
  /** Why the scope rejects a recorded result, until it has repeated its calls. See `ChangeGuard.rejected`. */
  rejection: string | undefined;
  /** The ids of the scope's calls so far. */
  readonly ids = new Set<string>();
  private readonly failures: Tracked[] = [];
  private latest: Tracked | undefined;
  private count = 0;
  /**
   * The number of the last call of each kind. `own`: a step or a sub-task that no adapter has made. `joined`: such a call
   * with a new name, after all branches have ended. `toolCaller`: a call of a model that a tool has followed.
   */
  private readonly last = { step: 0, wait: 0, subtask: 0, own: 0, joined: 0, model: 0, toolCaller: 0 };
  private readonly names = new Set<string>();
  private doubted: { readonly call: CallName; readonly hasCaused: (error: unknown) => boolean }[] | undefined;

  /** Set from the first outage on. */
  private later: LaterCall[] | undefined;

  called({ id, method, name, role }: CallName, isAlone: boolean): void {
    const { last } = this;
    const isOwnWork = role === undefined && kindOf(method) !== 'wait';
    last[kindOf(method)] = ++this.count;
    this.ids.add(id);
    this.later?.push({ id, number: this.count, isOwnWork, isAlone, after: this.latest });
    if (role === 'model') last.model = this.count;
    if (role === 'framework') last.toolCaller = last.model;
    if (!isOwnWork) return;
    last.own = this.count;
    if (this.latest !== undefined) this.latest.hasReaction = true;
    if (isAlone && !this.names.has(name)) last.joined = this.count;
    this.names.add(name);
  }

  /** Notes a succeeded step whose result may still be rejected, such as the response of a model. */
  doubt(call: CallName, hasCaused: (error: unknown) => boolean): void {
    (this.doubted ??= []).push({ call, hasCaused });
  }

  /** The succeeded steps that run again, because each later run would reject their results with this error. */
  rejectedBy(error: unknown): CallName[] {
    const errors = this.doubted ? errorsIn(error) : [];
    return (this.doubted ?? []).filter(({ hasCaused }) => errors.some(hasCaused)).map(({ call }) => call);
  }

  /** Call when the scope gets an outcome. */
  handed(failure?: Failure): void {
    this.latest = failure && { ...failure, at: this.count, hasReaction: false };
    if (this.latest !== undefined) this.failures.push(this.latest);
    if (failure && isOutage(failure)) this.later ??= [];
  }

  /**
   * @param canPlan whether a `ReplayPlan` can be written for the scope
   * @param hasRecordsIn whether the journal has outcomes inside a step
   */
  decide(
    error: unknown,
    canPlan: boolean,
    hasRecordsIn?: (step: string) => boolean,
  ): {
    readonly calls: DecidedCall[];
    readonly outage: EscapedOutage | undefined;
    readonly isFinal: boolean;
  } {
    const { kind } = failureOf(error);
    const errors = new Set(errorsIn(error));
    const isPermanent = kind === 'permanent';
    const end = { isPermanent, isOverBudget: isPermanent && errors.values().some(lacksBudget), canPlan };
    // Sub-tasks that have failed for the same budget must continue once it is raised, even if their errors were caught.
    const thrown = new Set(
      this.failures.filter((one) => errors.has(one.error) || (end.isOverBudget && lacksBudget(one.error))),
    );
    const causes = this.failures.filter(
      (one) => isOutage(one) && isCause(this.factsOf(one, thrown, end), end),
    );
    const outages = causes.length > 0 ? this.failures.filter((one) => isOutage(one) && !isFinal(one)) : [];
    const withoutResult = new Set(outages.map(({ call }) => call.id).filter((id) => !hasRecordsIn?.(id)));
    const series = this.seriesOf(outages, withoutResult);
    const escaped = kind === 'later' ? [] : [...series, ...causes];
    const final = new Set(escaped.filter((one) => isFinal(one) || this.isCompensated(one, withoutResult)));
    const facts = this.failures.map((one): FailureFacts => ({
      ...this.factsOf(one, thrown, end),
      ...(series.has(one) && { isThrown: true, mayBeCompensated: false }),
      ...(final.has(one) && canPlan && { kind: 'final', mayBeCompensated: true }),
    }));
    const retryAfterMs = escaped.reduce((ms, one) => Math.max(ms, (one.error as StepError).outageMs!), 0);
    return {
      calls: decideFailures(facts, end).map((decision, at) => ({
        ...decision,
        call: this.failures[at]!.call,
        isIntended: this.failures[at]!.isIntended === true,
      })),
      outage: escaped.length > 0 ? { retryAfterMs, isFinal: final.size > 0 } : undefined,
      isFinal: facts.some((one) => one.kind !== 'final' && one.mayBeCompensated && isCause(one, end)),
    };
  }

  private factsOf(failure: Tracked, thrown: ReadonlySet<Tracked>, end: ScopeEnd): FailureFacts {
    return {
      kind: failureKindOf(failure),
      isThrown: thrown.has(failure),
      isHandled: failure.wasHandled || failure.isIntended === true || failure.at < this.count,
      hasLaterWait: this.last.wait > failure.at,
      // Promises don't show their branches, so a final error counts the work of all branches.
      mayBeCompensated:
        isFinal(failure) || !(thrown.has(failure) || failure.isConcurrent)
          ? this.hasLaterWork(failure)
          : this.isFollowed(failure, end),
    };
  }

  /** The outages after which all calls, such as retries and fallbacks, have met an outage and left no result. */
  private seriesOf(outages: readonly Tracked[], withoutResult: ReadonlySet<string>): Set<Tracked> {
    const numbers = new Set(
      this.later?.filter(({ id }) => withoutResult.has(id)).map(({ number }) => number),
    );
    let start = this.count;
    while (numbers.has(start)) start--;
    return new Set(outages.filter(({ at }) => at >= start));
  }

  private isCompensated(outage: Tracked, withoutResult: ReadonlySet<string>): boolean {
    const follows = ({ number, isAlone, after }: LaterCall): boolean =>
      number > outage.at && (!outage.isConcurrent || isAlone || after !== undefined);
    return this.later!.some((one) => one.isOwnWork && !withoutResult.has(one.id) && follows(one));
  }

  /**
   * Whether later work may depend on the error, as opposed to the work of other branches. The tools of one response are such
   * branches. Example of a budget: an agent goes on while its tools fail. A replay with a higher budget simply runs them.
   */
  private isFollowed({ at, isConcurrent, hasReaction }: Tracked, { isOverBudget }: ScopeEnd): boolean {
    const { own, joined, toolCaller } = this.last;
    return isConcurrent ? hasReaction || joined > at : own > at || (toolCaller > at && !isOverBudget);
  }

  private hasLaterWork({ at }: Tracked): boolean {
    return Math.max(this.last.step, this.last.subtask) > at;
  }
}

function failureKindOf(failure: Failure): FailureFacts['kind'] {
  if (failure.error instanceof AnswerTimeout) return 'timeout';
  const kind = kindOf(failure.call.method);
  if (kind === 'wait' || failure.isIntended) return 'cancellation';
  return isFinal(failure) ? 'final' : kind;
}

function isOutage({ error }: Failure): boolean {
  return error instanceof StepError && error.outageMs !== undefined;
}

function isFinal({ error }: Failure): boolean {
  return error instanceof StepError && error.final;
}
