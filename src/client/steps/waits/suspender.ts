import type { Clock, Timer } from '../../../std/clock.ts';
import type { Journal } from '../journal.ts';
import type { Scope } from '../scope.ts';
import { IDLE_CHECK_DELAY_MS } from '../time-limits.ts';
import type { Idle } from './idle.ts';
import { idleOf } from './idle.ts';
import type { OpenWaits } from './open-waits.ts';
import type { ParentSuspension } from './parent-suspension.ts';

/** If a scope has more pending calls, {@link IDLE_CHECK_DELAY_MS} applies. */
const FEW_CALLS = 16;

/** What a {@link Suspender} needs of its run. */
export interface SuspenderOptions {
  readonly clock: Clock;
  readonly root: Scope;
  readonly journal: Journal;
  readonly waits: OpenWaits;
  readonly parent: ParentSuspension;
  readonly isStopping: () => boolean;
  readonly keepsWorker: (idle: Idle) => boolean;
  /** Ends the handler. Without `idle`, the task is only released. */
  readonly unwind: (idle?: Idle) => void;
  readonly onError: (error: unknown) => void;
}

/** Watches a run: polls for the ends of its waits, and suspends it when it only waits. */
export class Suspender {
  /** Whether the task must be delivered again, so that readers discard the output of a failed try. */
  isRestarting = false;
  private readonly options: SuspenderOptions;
  /** The closed scopes that wait for their steps. */
  private readonly closing = new Map<Scope, () => void>();
  private quiet: Timer | undefined;
  /**
   * Whether a quiet period has ended early. A single sleep usually needs no poll, because it suspends the task. But a
   * handler that stays active beside its sleep is never suspended, and only a poll then reports the sleep's end.
   */
  private wasInterrupted = false;
  private isCheckDue = false;
  private isStopped = false;

  constructor(options: SuspenderOptions) {
    this.options = options;
  }

  /** Call when the handler has done something, or a call has changed its state. */
  readonly changed = (): void => {
    this.wasInterrupted ||= this.quiet !== undefined;
    this.quiet?.cancel();
    this.quiet = undefined;
    this.requestCheck();
  };

  restart(): void {
    this.isRestarting = true;
    this.changed();
  }

  /** Resolves when each step of the scope has ended or only waits. */
  whenStepsEnded(scope: Scope): Promise<void> {
    return new Promise((resolve) => {
      this.closing.set(scope, resolve);
      this.requestCheck();
    });
  }

  /** Neither polls nor suspends from now on. */
  stop(): void {
    this.isStopped = true;
    this.quiet?.cancel();
    this.options.waits.stopPolling();
  }

  private readonly requestCheck = (): void => {
    const { waits, parent } = this.options;
    if (this.isCheckDue || !(waits.size + this.closing.size > 0 || this.isRestarting || parent.isAllowed))
      return;
    this.isCheckDue = true;
    this.options.clock.soon(() => this.check());
  };

  private check(): void {
    const { root, clock, waits, parent, unwind } = this.options;
    this.isCheckDue = false;
    for (const [scope, resolve] of this.closing)
      if (!scope.scheduler?.hasRunningSteps && this.closing.delete(scope)) resolve();
    if (this.isStopped) return;
    if (this.isRestarting) {
      if (!root.isClosed && !root.scheduler?.hasRunningSteps) return unwind();
    } else if (waits.size === 0) {
      if (this.quiet === undefined && parent.isAllowed) this.awaitIdleParent();
    } else if (this.quiet === undefined && root.isBlocked) {
      if (hasManyCalls(root) || root.tree.some(hasManyCalls))
        this.quiet = clock.after(IDLE_CHECK_DELAY_MS, () => this.awaitQuiet(IDLE_CHECK_DELAY_MS));
      else if (this.awaitQuiet(0).isSleeping && !this.wasInterrupted) return;
    }
    this.poll();
  }

  private poll(): void {
    const { waits, onError } = this.options;
    waits.pollOnce()?.then(() => {
      this.wasInterrupted = false;
      this.requestCheck();
    }, onError);
  }

  private awaitQuiet(passedMs: number): Idle {
    const { root, journal, waits, clock, isStopping, keepsWorker, unwind } = this.options;
    const idle = idleOf(root, journal, waits.hasAsked || isStopping());
    this.quiet = clock.after(idle.quietMs - passedMs, () => {
      this.quiet = undefined;
      if (!root.isBlocked || waits.isReading) return;
      if (keepsWorker(idle)) this.poll();
      else unwind(idle);
    });
    return idle;
  }

  private awaitIdleParent(): void {
    const { root, journal, clock, parent, unwind } = this.options;
    const { quietMs } = parent;
    this.quiet = clock.after(quietMs, () => {
      this.quiet = undefined;
      if (!parent.isAllowed || !root.scheduler!.isWaiting || root.scheduler!.pending.size === 0) return;
      // The handler may await a request long after its call.
      if (!parent.isIdle) return this.awaitIdleParent();
      parent.record();
      unwind({ ...idleOf(root, journal, false), quietMs });
    });
  }
}

function hasManyCalls({ scheduler }: Scope): boolean {
  return (scheduler?.pending.size ?? 0) > FEW_CALLS;
}
