import { create, toBinary } from '@bufbuild/protobuf';
import type { Clock } from '../../../std/clock.ts';
import { IdleSchema } from '../../../wire/gen/agenthub/v1/session_pb.ts';
import type { Suspension } from '../../../wire/native/frames/client-batch.ts';
import { clampMs } from '../../base/checks.ts';
import { TaskSuspended } from '../../tasks/failures.ts';
import { errorsIn } from '../../tasks/handler-error.ts';
import type { Thrown } from '../host.ts';
import type { Recorder } from '../recorder.ts';
import type { Scope } from '../scope.ts';
import { PREMATURE_QUIET_FACTOR, PREMATURE_QUIET_MARGIN_MS, UNWINDING_TIMEOUT_MS } from '../time-limits.ts';
import { WARNINGS } from '../warnings.ts';
import type { Idle } from './idle.ts';
import { ignoreIfUnhandled, wasUnhandled } from './unhandled.ts';

/** How often a task is delivered again at one position because its handler was still working. */
const MAX_PREMATURE = 2;

interface Progress {
  /** `thrown`: its calls were rejected in this turn. `silent`: it has not shown that it has got the error. */
  state: 'silent' | 'thrown' | 'reacted';
  /** Whether its pending calls may be ones that its code no longer awaits. */
  readonly isConcurrent: boolean;
  readonly closed: PromiseWithResolvers<void>;
}

/** Ends a handler whose task continues in another run, and notices if the handler was still working. */
export class Unwinding {
  readonly error = ignoreIfUnhandled(new TaskSuspended());
  private readonly root: Scope;
  private readonly idle: Idle | undefined;
  private readonly recorder: Recorder;
  private readonly clock: Clock;
  private readonly start: number;
  private readonly scopes = new Map<Scope, Progress>();
  private quietMs = 0;

  /** @param idle undefined if the task is only released */
  constructor(root: Scope, idle: Idle | undefined, recorder: Recorder, clock: Clock) {
    this.root = root;
    this.idle = idle;
    this.recorder = recorder;
    this.clock = clock;
    this.start = clock.elapsed();
    for (const scope of root.tree) {
      const isConcurrent =
        scope.scheduler?.pending.values().some((call) => call.isConcurrent && !call.isAside) ?? false;
      this.scopes.set(scope, { state: 'silent', isConcurrent, closed: Promise.withResolvers() });
      scope.scheduler?.freeze();
    }
    void this.unwind(root);
  }

  get suspension(): Suspension | undefined {
    if (this.idle === undefined) return undefined;
    const { waits, subtasks, scopes } = this.idle;
    const idle = create(IdleSchema, { waits, subtasks, event: { scopes, quietMs: this.quietMs } });
    return { question: undefined, state: undefined, idle: toBinary(IdleSchema, idle) };
  }

  /**
   * Whether the code of the scope may be continuing as if the task was not suspended.
   *
   * Example: a step has won a race with a sleep, and the handler is downloading a file. The error goes to the abandoned
   * sleep, so the handler never sees it. The handler's next call then shows that the suspension was premature.
   */
  mayBeWorking(scope: Scope): boolean {
    const progress = this.scopes.get(scope);
    if (progress?.state !== 'silent' || scope.isClosed || this.root.isClosed) return false;
    return progress.isConcurrent || wasUnhandled(this.error);
  }

  /** Call when the scope makes a call, which is refused. */
  called(scope: Scope): void {
    const progress = this.scopes.get(scope);
    if (progress === undefined || this.idle === undefined) return;
    if (this.mayBeWorking(scope)) this.wasPremature();
    else if (progress.state === 'silent' && scope.isClosed)
      this.recorder.warn(WARNINGS.late(), this.root.isClosed);
    progress.state = 'reacted';
  }

  /** Call when the code of the scope has ended, before the scope is closed. */
  ended(scope: Scope, thrown: Thrown | undefined): void {
    if (this.mayBeWorking(scope) && !errorsIn(thrown?.error).includes(this.error)) this.wasPremature();
    this.scopes.get(scope)?.closed.resolve();
  }

  /** Stops waiting for the handler, because the task was aborted. */
  abort(): void {
    for (const { closed } of this.scopes.values()) closed.resolve();
  }

  /** Bodies unwind first, because the code around them may close resources that they use. */
  private async unwind(scope: Scope): Promise<void> {
    const progress = this.scopes.get(scope)!;
    await Promise.all([...(scope.inner ?? [])].map((inner) => this.unwind(inner)));
    progress.state = 'thrown';
    scope.scheduler?.rejectAll(this.error);
    if (scope.isClosed) return;
    this.clock.soon(() => {
      if (progress.state === 'thrown') progress.state = 'silent';
    });
    const timer = this.clock.after(UNWINDING_TIMEOUT_MS, () => {
      this.called(scope);
      scope.interrupt(this.error);
    });
    await progress.closed.promise;
    timer.cancel();
  }

  private wasPremature(): void {
    if (this.idle === undefined) return;
    if (this.idle.prematureCount >= MAX_PREMATURE) return this.recorder.warn(WARNINGS.late());
    const workedMs = this.idle.quietMs + this.clock.elapsed() - this.start;
    this.quietMs = clampMs(PREMATURE_QUIET_FACTOR * workedMs + PREMATURE_QUIET_MARGIN_MS);
  }
}
