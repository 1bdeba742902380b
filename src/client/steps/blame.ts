/** Decides which failed calls run again after a scope has ended with an error. Pure. */
import { HubError } from '../../std/errors.ts';
import { AnswerTimeout, StepError } from '../failures.ts';
import { errorsIn, failureOf } from '../workers/handler-error.ts';
import type { EscapedOutage, Role } from './outages.ts';
import type { ReplayWarning } from './warnings.ts';
import { describeCall, WARNINGS } from './warnings.ts';

/** The methods of a handler's context that are calls of a scope. */
export type Method = 'step' | 'ask' | 'receive' | 'sleep' | 'takeInputs' | 'request' | 'publish' | 'cleanup';

/** What identifies a call in events and messages. */
export interface CallName {
  readonly id: string;
  readonly method: Method;
  /** The name of the step or the input, or the mailbox of the sub-task; otherwise ''. */
  readonly name: string;
  readonly key: string;
  /** Of an `ask`: equal for equal questions. */
  readonly questionId?: string | undefined;
  readonly role?: Role | undefined;
  /** Whether the step or its handler has a retry policy, so that the handler may take an error for final. */
  readonly hasRetry?: boolean | undefined;
}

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

/** What happens to the failed calls of a scope. */
export interface Verdict {
  /** The calls that run again in the next attempt or try, and the warnings about them. */
  readonly discarded: readonly CallName[];
  readonly warnings: readonly ReplayWarning[];
  /** The calls that run again only at a replay of the dead letter. */
  readonly replayed: readonly CallName[];
  /** One of those whose final error later work has followed. */
  readonly compensated?: CallName | undefined;
  /** The warning that such a replay adds. */
  readonly warning?: ReplayWarning | undefined;
  readonly outage?: EscapedOutage | undefined;
}

interface Tracked extends Failure {
  /** The number of the scope's calls when it has got the error. */
  readonly at: number;
  /** Whether the scope has begun a step or a sub-task before it has got another outcome. */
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

/** Whether a call is a step, a wait or a sub-task. */
export function kindOf(method: Method): 'step' | 'wait' | 'subtask' {
  if (method === 'request' || method === 'publish' || method === 'cleanup') return 'subtask';
  return method === 'step' ? method : 'wait';
}

/** The failures of one scope, and the calls that have followed them. */
export class Blame {
  private readonly failures: Tracked[] = [];
  private latest: Tracked | undefined;
  private count = 0;
  /** The number of the last call of each kind. `joined`: one with a new name, after all branches have ended. */
  private readonly last = { step: 0, wait: 0, subtask: 0, joined: 0 };
  private readonly names = new Set<string>();
  private doubted: { readonly call: CallName; readonly hasCaused: (error: unknown) => boolean }[] | undefined;

  /** Set from the first outage on. */
  private later: LaterCall[] | undefined;

  called(method: Method, name: string, isAlone: boolean): void {
    const kind = kindOf(method);
    this.last[kind] = ++this.count;
    if (kind === 'wait') return;
    if (this.latest !== undefined) this.latest.hasReaction = true;
    if (isAlone && !this.names.has(name)) this.last.joined = this.count;
    this.names.add(name);
  }

  /** Call after {@link called}, once the arguments of the call are validated. */
  identified({ id, method, role }: CallName, isAlone: boolean): void {
    const isOwnWork = role === undefined && kindOf(method) !== 'wait';
    this.later?.push({ id, number: this.count, isOwnWork, isAlone, after: this.latest });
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
  verdictOn(error: unknown, canPlan: boolean, hasRecordsIn?: (step: string) => boolean): Verdict {
    const { kind } = failureOf(error);
    const isPermanent = kind === 'permanent';
    const causes = this.behind(error, isPermanent);
    if (causes.length === 0) return this.withoutBlame();
    const outages = causes.some(isOutage)
      ? this.failures.filter((one) => isOutage(one) && !isFinal(one))
      : [];
    const futile = new Set(outages.map(({ call }) => call.id).filter((id) => !hasRecordsIn?.(id)));
    const series = this.seriesOf(outages, futile);
    const blamed = [...series.union(new Set(causes))];
    const escaped = kind === 'later' ? [] : blamed.filter(isOutage);
    const compensated = new Set(escaped.filter((one) => isFinal(one) || this.isCompensated(one, futile)));
    const retryAfterMs = escaped.reduce((ms, one) => Math.max(ms, (one.error as StepError).outageMs!), 0);
    // Sub-tasks and waits have no option that makes their errors final.
    const stays = (one: Tracked): boolean =>
      isFinal(one) ||
      (canPlan && compensated.has(one)) ||
      (canPlan && isPermanent && one.call.method !== 'step' && this.isFollowed(one));
    const [kept, discarded] = [blamed.filter(stays), blamed.filter((one) => !stays(one))];
    return {
      discarded: discarded.map(({ call }) => call),
      warnings: discarded
        .filter((one) => !series.has(one) && this.isFollowed(one))
        .map(({ call }) => WARNINGS.discarded(describeCall(call))),
      replayed: kept.map(({ call }) => call),
      compensated: kept.find((one) => compensated.has(one) || this.hasLaterWork(one))?.call,
      outage: escaped.length > 0 ? { retryAfterMs, isFinal: compensated.size > 0 } : undefined,
    };
  }

  /** The outages after which all calls, such as retries and fallbacks, have met an outage and left no result. */
  private seriesOf(outages: readonly Tracked[], futile: ReadonlySet<string>): Set<Tracked> {
    const numbers = new Set(this.later?.filter(({ id }) => futile.has(id)).map(({ number }) => number));
    let start = this.count;
    while (numbers.has(start)) start--;
    return new Set(outages.filter(({ at }) => at >= start));
  }

  private isCompensated(outage: Tracked, futile: ReadonlySet<string>): boolean {
    const follows = ({ number, isAlone, after }: LaterCall): boolean =>
      number > outage.at && (!outage.isConcurrent || isAlone || after !== undefined);
    return (
      outage.call.hasRetry === true &&
      this.later!.some((one) => one.isOwnWork && !futile.has(one.id) && follows(one))
    );
  }

  /** A timeout counts only if the error is permanent, so that a replay asks again, but a retry does not. */
  private behind(error: unknown, isPermanent: boolean): Tracked[] {
    const errors = new Set(errorsIn(error));
    const isTimeout = (one: Tracked): boolean => one.error instanceof AnswerTimeout;
    const lastTimeout = isPermanent ? this.failures.findLast(isTimeout) : undefined;
    // Sub-tasks that have failed for the same budget must continue once it is raised, even if their errors were caught.
    const isSpent = isPermanent && errors.values().some(namesBudget);
    return this.failures.filter((one) => {
      if (isSpent && namesBudget(one.error)) return true;
      if (errors.has(one.error)) return isPermanent || !isTimeout(one);
      return !this.isHandled(one) && (!isTimeout(one) || one === lastTimeout);
    });
  }

  /** The handler may have reported a failure in a step, and then thrown an error of its own. */
  private withoutBlame(): Verdict {
    const nothing = { discarded: [], warnings: [], replayed: [] };
    const failure = this.failures.findLast(
      ({ call, isIntended }) => kindOf(call.method) !== 'wait' && !isIntended,
    );
    if (failure === undefined || this.last.wait > failure.at) return nothing;
    const verdict = { ...nothing, replayed: [failure.call] };
    if (isFinal(failure))
      return this.hasLaterWork(failure) ? { ...verdict, compensated: failure.call } : verdict;
    return this.isFollowed(failure)
      ? { ...verdict, warning: WARNINGS.discarded(describeCall(failure.call)) }
      : verdict;
  }

  /** A step without `retry` runs again if only sub-tasks have followed its error, which may be alerts. */
  private isHandled(failure: Tracked): boolean {
    const isRetried = failure.call.method === 'step' && !isFinal(failure);
    if (failure.wasHandled || failure.isIntended) return true;
    return failure.at < (isRetried ? Math.max(this.last.step, this.last.wait) : this.count);
  }

  /** Whether later work may depend on the error, as opposed to the work of other branches. */
  private isFollowed(failure: Tracked): boolean {
    return failure.isConcurrent
      ? failure.hasReaction || this.last.joined > failure.at
      : this.hasLaterWork(failure);
  }

  private hasLaterWork({ at }: Tracked): boolean {
    return Math.max(this.last.step, this.last.subtask) > at;
  }
}

/** Only the text of a sub-task's error reaches its parent. */
function namesBudget(error: unknown): boolean {
  return (error instanceof HubError || error instanceof StepError) && error.message.includes('(task.budget)');
}

function isOutage({ error }: Failure): boolean {
  return error instanceof StepError && error.outageMs !== undefined;
}

function isFinal({ error }: Failure): boolean {
  return error instanceof StepError && error.final;
}
