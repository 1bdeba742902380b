import { SUSPENDED_PARENT_LEVEL } from '../../../wire/feature-level.ts';
import { IDLE_PREFIX } from '../../../wire/native/streams/idle-position.ts';
import type { LooseEnds } from '../loose-ends.ts';
import type { Call } from '../order/call.ts';
import type { RunParts } from '../run-parts.ts';
import type { Scope } from '../scope.ts';
import { MIN_QUIET_MS, PARENT_QUIET_MS } from '../time-limits.ts';

/** No timer can be longer. */
const MAX_DOUBLINGS = 16;

/**
 * Decides when a handler that awaits only sub-tasks gives up its worker. The handler has not asked for that, so it stays
 * unless its options and its calls show that a replay repeats no work, and finds the same sub-tasks.
 */
export class ParentSuspension {
  private readonly run: RunParts & { readonly looseEnds: LooseEnds };
  /** Only a handler with steps or waits is bound to keep its effects inside steps. */
  private hasOwnCalls = false;
  private hasRequests = false;
  private lacksKey = false;

  constructor(run: ParentSuspension['run']) {
    this.run = run;
  }

  /** Whether the handler may be suspended once it {@link isIdle}. */
  get isAllowed(): boolean {
    if (!this.hasRequests || !this.hasOwnCalls || this.lacksKey) return false;
    const { host, journal, deps } = this.run;
    if (host.resumesByItself || host.hasUnrecordedWrites() || journal.beganInVersion1) return false;
    // The time limit would no longer cover the wait. A test of handlers replays at each request by itself.
    if (host.task.maxRunMs !== undefined || deps.observer) return false;
    return (deps.onChange ?? 'hold') === 'hold' && deps.session.writes.clusterLevel >= SUSPENDED_PARENT_LEVEL;
  }

  get quietMs(): number {
    const { host, journal } = this.run;
    const doublings = Math.min(journal.idlePositions.size, MAX_DOUBLINGS);
    return Math.max(journal.quietMs, host.grace.hasBegun ? MIN_QUIET_MS : PARENT_QUIET_MS * 2 ** doublings);
  }

  /** Whether all pending calls are requests that need no worker. The body of a step would run again. */
  get isIdle(): boolean {
    const { root, host, looseEnds } = this.run;
    const { scheduler, muting } = root;
    if (!scheduler?.isWaiting || root.isClosed || root.ending || root.gated > 0 || root.postponement)
      return false;
    // A suspension at an earlier position would make the next run repeat output.
    if (scheduler.order.handed < (muting?.position ?? 0) || !looseEnds.awaitsRequest) return false;
    // A timer may abort any other signal.
    const isPassive = ({ method, awaitedId, signal }: Call): boolean =>
      method === 'request' && awaitedId !== undefined && (!signal || signal === host.signal());
    return scheduler.pending.values().every(isPassive);
  }

  /** Call at each call of the run. */
  called(scope: Scope, { kind, method, key }: Call): void {
    if (scope !== this.run.root) return;
    this.hasOwnCalls ||= kind !== 'subtask';
    this.hasRequests ||= method === 'request';
    this.lacksKey ||= kind === 'subtask' && key === '';
  }

  /** Call before the suspension. */
  record(): void {
    const { handed: position, calls } = this.run.root.scheduler!.order;
    this.run.recorder.add({ case: 'handOver', value: { id: IDLE_PREFIX, position, calls } });
  }
}
