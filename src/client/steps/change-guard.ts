import { unlessAborted, withTimeout } from '../../std/timeout.ts';
import { never } from '../async/never.ts';
import type { CallName } from './call-name.ts';
import { changedQuestion } from './changed-question.ts';
import { DueCalls } from './due-calls.ts';
import type { OnChange } from './handler-options.ts';
import { onChangeFor } from './handler-options.ts';
import type { Thrown } from './host.ts';
import type { RecordedCall } from './journal/recorded-calls.ts';
import type { Call, Outcome } from './order/call.ts';
import type { RunParts } from './run-parts.ts';
import type { Scope } from './scope.ts';
import { MAX_BRANCH_DELAY_MS, OPTIONAL_CALL_DELAY_MS, STALL_DELAY_MS } from './time-limits.ts';
import { CHANGES, describeCall, MISTAKES, TO_CONTINUE, TO_REPLAY } from './warnings.ts';

/** A call that the scope has not repeated. */
export type Blocker = CallName & Partial<Pick<RecordedCall, 'isConcurrent'>>;

/**
 * Enforces the replay rule: a scope makes a new call, or returns, only after it has repeated its recorded calls. No
 * recorded call can depend on one without a record, so an unchanged handler gets there.
 */
export class ChangeGuard {
  private readonly run: RunParts;
  private onChange: OnChange | undefined;
  /** Set while something waits for a repeated call. */
  private movement: PromiseWithResolvers<void> | undefined;

  constructor(run: RunParts) {
    this.run = run;
  }

  /** Whether a change holds the task. The user's function is called at most once in a run. */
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

  /** Call before the code of the scope runs. */
  begin(scope: Scope): void {
    const recorded = this.run.host.resumesByItself ? undefined : this.run.journal.calls.of(scope.id);
    if (recorded) scope.due = new DueCalls(recorded);
  }

  /** Whether an earlier delivery has made the call. */
  isKnown(id: string): boolean {
    return this.run.journal.calls.known.has(id);
  }

  /** Whether a new call of the scope would have to wait. */
  isBehind(scope: Scope): boolean {
    return scope.due?.blockerOf() !== undefined;
  }

  /** For a step of the SDK whose key differs in each run: steps with this name are neither due nor new. */
  ignore(scope: Scope, name: string): void {
    scope.ignoredName = name;
    scope.due?.dropAll((call) => call.name === name);
  }

  /**
   * Call when the scope rejects the result of a step. The journal does not say whether an earlier run has accepted the
   * result, so the scope must repeat the later calls, even optional ones, and even before it throws.
   */
  rejected(scope: Scope, step: string, message: string): void {
    const { journal, host } = this.run;
    if (host.resumesByItself || scope.isChanged) return;
    for (const id of journal.callsAfter(scope.id, journal.steps.get(step)?.number ?? Infinity)) {
      if (scope.failures.ids.has(id)) continue;
      (scope.due ??= new DueCalls(new Map())).require(id);
      scope.failures.rejection ??= message;
    }
  }

  /** Holds the task, or returns true if `onChange` accepts the change. */
  diverge(message: string, cure = '', reason?: string): boolean {
    if (this.holds) this.run.hold({ kind: 'held', message: message + cure }, reason);
    else this.run.recorder.warn({ kind: 'changed', message: `${message}; onChange has accepted that` });
    return !this.holds;
  }

  /** Call at each call of a scope. Returns whether the call must pass {@link admits}. */
  called(scope: Scope, call: Call): boolean {
    const { due } = scope;
    if (due === undefined) return false;
    const isItem = due.called(call);
    if (call.isKnown || isItem) this.moved();
    if (scope.failures.rejection && !this.isBehind(scope)) scope.failures.rejection = undefined;
    const skipped = scope.scheduler!.skipped;
    if (skipped && call.entry && call.method === 'step' && call.key === '' && due.hasNamesake(call))
      this.accepts(scope, CHANGES.swapped(call, skipped));
    // After a rejection, another key is a change.
    if (isItem && scope.failures.rejection === undefined) return false;
    if (call.isKnown || call.recordedAt !== undefined || call.isAside || call.name === scope.ignoredName)
      return false;
    // A call must not overtake those that wait, because equal waits take their inputs in the order of their starts.
    return due.blockerOf(call.key) !== undefined || scope.gated > 0;
  }

  /** Runs the work of a new step or wait once its scope has caught up. */
  async start(scope: Scope, call: Call, work: () => Promise<Outcome>): Promise<Outcome> {
    scope.scheduler!.setActive(call, true);
    const blocker = await this.catchUp(scope, call.key, call.signal);
    call.wasNeverAdmitted = call.signal?.aborted === true && scope.due?.blockerOf(call.key) !== undefined;
    return this.admits(scope, call, blocker) ? work() : never();
  }

  /** Resolves when nothing blocks a new call with this key or the call is cancelled, or with a blocker that has not come. */
  async catchUp(scope: Scope, key: string, signal?: AbortSignal): Promise<Blocker | undefined> {
    scope.gated++;
    scope.catchingUp ??= this.until(scope, () => scope.due?.commonBlocker).finally(
      () => (scope.catchingUp = undefined),
    );
    const left = scope.catchingUp.then(
      (common) => common ?? this.until(scope, () => scope.due?.blockerOf(key)),
    );
    try {
      return await (signal ? unlessAborted(left, signal).catch(() => undefined) : left);
    } finally {
      scope.gated--;
    }
  }

  /** Whether a new call may start after it has waited, in vain if there is a blocker. */
  admits(scope: Scope, call: Call, blocker: Blocker | undefined): boolean {
    const scheduler = scope.scheduler!;
    if (blocker === undefined || scope.isChanged) return scheduler.isOpen(call);
    if (!scheduler.isOpen(call) || !this.mayContinue(scope, call)) {
      scheduler.setActive(call, false);
      return false;
    }
    const { content } = call;
    const asked = content && scope.due?.calls.find(({ method }) => method === 'ask');
    if (!asked || scope.depth === 0 || this.holds || !this.run.journal.waits.get(asked.id)?.ended)
      return this.accepts(
        scope,
        CHANGES.newCall(call, blocker),
        asked?.content && changedQuestion(asked.content, content!),
      );
    // A body that words its question anew in each execution would ask for ever. After a correction, a replay asks again.
    this.run.recorder.discard(asked);
    return this.run.mistake(MISTAKES.reworded(describeCall({ method: 'step', name: scope.name })), false);
  }

  /** Keeps the scope from ending until the returned function is called. Otherwise a publish without `await` would be lost. */
  delayEnd(scope: Scope, call: Call): () => void {
    (scope.undecided ??= new Set()).add(call);
    return () => {
      if (scope.undecided!.delete(call) && scope.undecided!.size === 0) this.moved();
    };
  }

  /** Call when the code of a scope has ended. Returns a promise if its other branches may still repeat calls. */
  end(scope: Scope, thrown: Thrown | undefined): Promise<void> | undefined {
    const mayWait = this.isBehind(scope) || scope.gated > 0 || scope.undecided?.size;
    return mayWait && this.isRunning(scope) ? this.awaitEnd(scope, thrown) : undefined;
  }

  /**
   * Returns a promise if the outcome of a wait would be recorded before an earlier answer, whose question the scope has not
   * asked yet. Example: a veto races with a sleep, and the new code only sleeps. After a rollback, the veto must still win.
   */
  awaitAnswers(scope: Scope, call: Call): Promise<boolean> | undefined {
    const { entry, isConcurrent, recordedAt } = call;
    if (entry !== undefined || !isConcurrent || recordedAt === undefined) return undefined;
    const { waits } = this.run.journal;
    const isEarlierAnswer = ({ id }: CallName): boolean =>
      Boolean(waits.get(id)?.ended?.inputNumbers.length) && waits.get(id)!.number! < recordedAt;
    const blockerOf = (): Blocker | undefined => scope.due?.calls.find(isEarlierAnswer);
    if (!scope.due?.calls.next().value) return undefined;
    // Most questions come in the same turn, so the search starts after that turn.
    return Promise.resolve()
      .then(() => this.until(scope, blockerOf))
      .then(
        (left) => !left || (this.mayContinue(scope, call) && this.accepts(scope, CHANGES.ignoredAnswer())),
      );
  }

  /** Waits until nothing blocks, for as long as the run keeps repeating calls. Resolves with what still blocks. */
  async until(scope: Scope, blockerOf: () => Blocker | undefined, ms?: number): Promise<Blocker | undefined> {
    for (let blocker = blockerOf(); blocker !== undefined; blocker = blockerOf()) {
      if (!this.isRunning(scope)) return blocker;
      const movement = (this.movement ??= Promise.withResolvers());
      await withTimeout(this.run.deps.clock, ms ?? this.patienceFor(blocker), movement.promise);
      // The result of a sub-task with a hand-over exists, and due calls may follow it.
      const awaitsResult = scope.scheduler?.pending
        .values()
        .some(({ kind, entry, outcome }) => kind === 'subtask' && entry && !outcome);
      if (this.movement === movement && !awaitsResult) return blockerOf();
    }
    return undefined;
  }

  /** See `SchedulerOptions.stallAt`. Items in another order stall in every run, so their delay is short. */
  stallAt({ due: calls }: Scope, id: string): { ms: number; due?: Blocker | undefined } {
    const due = calls?.blockerOf();
    return calls?.maySkip(id) ? { ms: OPTIONAL_CALL_DELAY_MS } : { ms: this.patienceFor(due), due };
  }

  /** How long the run waits for the call. Another branch may need as long for its own I/O as the earlier runs have taken. */
  private patienceFor(blocker: Blocker | undefined): number {
    const { journal, host } = this.run;
    const earlierMs = blocker?.isConcurrent ? journal.latestAtMs - host.origin.acceptedAtMs : 0;
    return Math.max(STALL_DELAY_MS, journal.quietMs, Math.min(MAX_BRANCH_DELAY_MS, 2 * earlierMs));
  }

  /** Call when a call was repeated or has got its outcome, or when the run ends. */
  moved(): void {
    this.movement?.resolve();
    this.movement = undefined;
  }

  /** For a call that is still blocked. After a postponement, the due calls can't come, so the call gets that error. */
  private mayContinue(scope: Scope, call: Call): boolean {
    const refusal = scope.refuseIfPostponed();
    if (refusal) scope.scheduler!.settle(call, { kind: 'unrecorded', ...refusal });
    return this.isRunning(scope);
  }

  private isRunning({ isClosed, ending, postponement }: Scope): boolean {
    return this.run.isLive && !isClosed && !postponement && ending !== 'thrown';
  }

  private async awaitEnd(scope: Scope, thrown: Thrown | undefined): Promise<void> {
    const { run } = this;
    const isChecked = thrown === undefined || scope.failures.rejection !== undefined;
    scope.ending = isChecked ? 'checked' : 'thrown';
    this.moved();
    const blocker = await this.catchUp(scope, '');
    if (blocker && !scope.isChanged && this.isRunning(scope)) {
      const message = CHANGES.earlyReturn(scope.name, blocker);
      // Each trial run of a held task would repeat the effects of the body.
      if (scope.depth > 0 && scope.failures.rejection === undefined && this.holds)
        run.mistake(message + TO_REPLAY, false, scope);
      else this.accepts(scope, message);
    }
    while (scope.undecided?.size && run.isLive && !scope.isClosed)
      await (this.movement ??= Promise.withResolvers()).promise;
  }

  /** Holds the task, or lets the scope make any calls, also in later runs. */
  private accepts(scope: Scope, message: string, reason?: string): boolean {
    const { rejection } = scope.failures;
    if (!(rejection ? this.diverge(rejection) : this.diverge(message, TO_CONTINUE, reason))) return false;
    scope.due = scope.failures.rejection = undefined;
    scope.isChanged = true;
    this.run.recorder.mark([scope.id, 'changed']);
    this.moved();
    return true;
  }
}
