/** Decides which failed calls run again after a scope has ended with an error. Pure. */
import { AnswerTimeout, StepError } from '../failures.ts';
import { errorsIn, failureOf } from '../workers/handler-error.ts';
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
}

interface Tracked extends Failure {
  /** The number of the scope's calls when it has got the error. */
  readonly at: number;
  /** Whether the scope has begun a step or a sub-task before it has got another outcome. */
  hasReaction: boolean;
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

  called(method: Method, name: string, isAlone: boolean): void {
    const kind = kindOf(method);
    this.last[kind] = ++this.count;
    if (kind === 'wait') return;
    if (this.latest !== undefined) this.latest.hasReaction = true;
    if (isAlone && !this.names.has(name)) this.last.joined = this.count;
    this.names.add(name);
  }

  /** Call when the scope gets an outcome. */
  handed(failure?: Failure): void {
    this.latest = failure && { ...failure, at: this.count, hasReaction: false };
    if (this.latest !== undefined) this.failures.push(this.latest);
  }

  /** @param canPlan whether a `ReplayPlan` can be written for the scope */
  verdictOn(error: unknown, canPlan: boolean): Verdict {
    const isPermanent = failureOf(error).kind === 'permanent';
    const blamed = this.behind(error, isPermanent);
    if (blamed.length === 0) return this.withoutBlame();
    // Sub-tasks and waits have no option that makes their errors final.
    const stays = (one: Tracked): boolean =>
      isFinal(one) || (canPlan && isPermanent && one.call.method !== 'step' && this.isFollowed(one));
    const [kept, discarded] = [blamed.filter(stays), blamed.filter((one) => !stays(one))];
    return {
      discarded: discarded.map(({ call }) => call),
      warnings: discarded
        .filter((one) => this.isFollowed(one))
        .map(({ call }) => WARNINGS.discarded(describeCall(call))),
      replayed: kept.map(({ call }) => call),
      compensated: kept.find((one) => this.hasLaterWork(one))?.call,
    };
  }

  /** A timeout counts only if the error is permanent, so that a replay asks again, but a retry does not. */
  private behind(error: unknown, isPermanent: boolean): Tracked[] {
    const errors = new Set(errorsIn(error));
    const isTimeout = (one: Tracked): boolean => one.error instanceof AnswerTimeout;
    const lastTimeout = isPermanent ? this.failures.findLast(isTimeout) : undefined;
    return this.failures.filter((one) => {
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

function isFinal({ error }: Failure): boolean {
  return error instanceof StepError && error.final;
}
