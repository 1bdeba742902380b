import { sleep } from '../../std/clock.ts';
import type { CallName } from './call-name.ts';
import { CatchUp } from './catch-up.ts';
import { changedQuestion } from './changed-question.ts';
import type { OnChange } from './handler-options.ts';
import { onChangeFor } from './handler-options.ts';
import type { Call, Outcome } from './order/call.ts';
import type { RunParts } from './run-parts.ts';
import type { Scope } from './scope.ts';
import { ANSWER_CHECK_INTERVAL_MS, CATCH_UP_DELAY_MS, STALL_DELAY_MS } from './time-limits.ts';
import { describeKeyedCall, unreachedStep, WARNINGS } from './warnings.ts';
import { never } from '../async/never.ts';

/** Applies the option `onChange` to the calls of one run. */
export class ChangeGuard {
  private readonly run: RunParts;
  private onChange: OnChange | undefined;

  constructor(run: RunParts) {
    this.run = run;
  }

  /** Whether an unexpected call holds the task. The user's function is called at most once in a run. */
  get holds(): boolean {
    const { deps, host } = this.run;
    try {
      this.onChange ??= onChangeFor(deps, host.task);
    } catch (error) {
      this.onChange = 'hold';
      deps.logger.error({ err: error, task: host.taskId }, "onChange has failed, so it counts as 'hold'");
    }
    return this.onChange === 'hold';
  }

  /** Undefined if the scope may make any call. */
  newCatchUp({ id }: Scope): CatchUp | undefined {
    const { progress } = this.run.journal;
    const suspension = this.run.host.resumesByItself ? undefined : progress.suspensionOf(id);
    return suspension && new CatchUp(suspension, progress, id);
  }

  /**
   * Warns if the scope returns before it has caught up, if the handler omits all recorded calls, or if the scope has run
   * a new step and left out a finished one. That holds no task, because a handler may leave a cancelled order.
   */
  checkReturn(scope: Scope, isReplaying: boolean): void {
    if (scope.isClosed) return;
    const { host, journal, recorder, root } = this.run;
    const omitsAllCalls = isReplaying && scope === root && scope.scheduler === undefined;
    const catchUp = scope.catchUp ?? this.newCatchUp(scope);
    if (omitsAllCalls || catchUp?.isBehind) return recorder.warn(WARNINGS.earlyReturn(scope.name));
    const found =
      !host.resumesByItself &&
      !recorder.hasDiverged &&
      journal.unreached.find(scope.id, catchUp !== undefined);
    if (found) recorder.warn(unreachedStep(found.added, found.omitted));
  }

  /** The ids of the calls with which an earlier run has continued after an event, and which the scope has not made yet. */
  unrepeatedAfter(scope: Scope, event: number): Set<string> {
    const { journal, host } = this.run;
    return new Set(host.resumesByItself ? [] : journal.callsAfter(scope.id, event)).difference(
      scope.failures.ids,
    );
  }

  /**
   * Call when the scope rejects the result of a step. The journal does not say whether an earlier run has accepted the
   * result, so the scope must repeat the later calls before it makes a new call or ends.
   */
  rejected(scope: Scope, step: string, message: string): void {
    const { failures } = scope;
    const unrepeated = this.unrepeatedAfter(scope, this.run.journal.steps.get(step)?.number ?? Infinity);
    const diverge = (): void => {
      if (this.holds) return this.run.hold({ kind: 'held', message });
      this.run.recorder.warn({ kind: 'diverged', message });
      failures.rejection = undefined;
      scope.catchUp?.finish();
    };
    if (unrepeated.size > 0) failures.rejection ??= { unrepeated, diverge };
  }

  /** Whether the journal lacks the call, although its scope has not caught up. Only the broker knows all sub-tasks. */
  isUnexpected({ catchUp, failures }: Scope, call: Call): boolean {
    const { progress, steps } = this.run.journal;
    const isBehind = catchUp?.isDone === false || (failures.rejection !== undefined && !steps.has(call.id));
    return isBehind && !call.isAside && !progress.hasCall(call.id);
  }

  /** Runs the work of an unexpected call, unless the call holds the task. The work of a sub-task asks the broker. */
  async start(scope: Scope, call: Call, work: () => Promise<Outcome>): Promise<Outcome> {
    const [{ catchUp, failures }, scheduler] = [scope, scope.scheduler!];
    // The unrepeated calls may be those of another branch.
    for (let count = Infinity; failures.rejection && failures.rejection.unrepeated.size < count;) {
      count = failures.rejection.unrepeated.size;
      scheduler.setActive(call, true);
      await sleep(this.run.deps.clock, CATCH_UP_DELAY_MS, this.run.host.signal());
      if (!scheduler.isOpen(call)) return never();
    }
    if (catchUp?.hasNewOutcome) {
      // The branch that has got an answer may have overtaken a branch that does its own I/O.
      scheduler.setActive(call, true);
      await (catchUp.delay = catchUp.waitForBranches(this.run.deps.clock));
      if (!scheduler.isOpen(call)) return never();
    }
    if (this.isUnexpected(scope, call) && call.kind !== 'subtask') this.diverged(scope, call);
    return scheduler.isOpen(call) ? work() : never();
  }

  /**
   * Whether the outcome of a wait would be recorded before an earlier answer, whose question the scope has not asked yet.
   * Example: a veto races with a sleep, and the new code only sleeps. After a rollback, the veto must still win.
   */
  overtakesAnswer({ catchUp }: Scope, { entry, isConcurrent, recordedAt = 0 }: Call): boolean {
    if (catchUp === undefined || entry !== undefined || !isConcurrent) return false;
    const { waits } = this.run.journal;
    return (
      catchUp.unasked.values().some((id) => (waits.get(id)?.number ?? Infinity) < recordedAt) && this.holds
    );
  }

  /** Waits until the scope asks those questions, and holds the task if it does not. */
  async awaitQuestions(scope: Scope, call: Call): Promise<void> {
    const { deps, host } = this.run;
    for (
      let ms = 0;
      this.overtakesAnswer(scope, call) && scope.scheduler!.isOpen(call);
      ms += ANSWER_CHECK_INTERVAL_MS
    ) {
      if (ms >= STALL_DELAY_MS) return this.run.hold(WARNINGS.ignoredAnswer());
      await sleep(deps.clock, ANSWER_CHECK_INTERVAL_MS, host.signal());
    }
  }

  /** Holds the task or warns, because the task does not have the call. */
  diverged(scope: Scope, call: CallName): void {
    if (scope.failures.rejection) return scope.failures.rejection.diverge();
    if (this.holds) return this.run.hold(WARNINGS.held(describeKeyedCall(call)), this.reasonOf(scope, call));
    this.run.recorder.warn(WARNINGS.diverged(describeKeyedCall(call)));
    scope.catchUp?.finish();
  }

  /** Undefined unless the call is a question, and the scope has left out a recorded one. */
  private reasonOf({ id, failures }: Scope, { content }: CallName): string | undefined {
    const recorded = this.run.journal.waits.firstQuestionExcept(id, failures.ids)?.question;
    return content && recorded && changedQuestion(recorded.value, content);
  }
}
