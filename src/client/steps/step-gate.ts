import { unlessAborted } from '../../std/timeout.ts';
import type { Clock } from '../../std/clock.ts';
import type { RunHost } from './host.ts';
import type { Journal } from './journal.ts';
import type { Recorder } from './recorder.ts';
import type { Scope } from './scope.ts';
import { GATE_CHECK_INTERVAL_MS } from './time-limits.ts';
import type { ParentStep } from '../subtasks/subtasks.ts';

/** Blocks the steps that a stopping worker may not finish, and requeues the task when its running steps have ended. */
export class StepGate {
  private readonly host: RunHost;
  private readonly recorder: Recorder;
  private readonly clock: Clock;
  /** Set until the durations of earlier runs are needed. */
  private unread: Journal | undefined;
  /** When each try has started whose outcome is not stored yet. */
  private readonly running = new Map<Scope, number>();
  /** The longest duration so far, by the number of steps around a step. */
  private readonly longestMs: number[] = [];
  /** The scopes around the blocked steps. */
  private blocked: Set<Scope> | undefined;
  private isClosed = false;

  constructor(host: RunHost, journal: Journal, recorder: Recorder, clock: Clock) {
    this.host = host;
    this.unread = journal;
    this.recorder = recorder;
    this.clock = clock;
  }

  /** Whether a step may start in the scope. Otherwise call {@link block}. */
  admits(outer: Scope): boolean {
    const { grace } = this.host;
    if (this.isClosed) return false;
    if (!grace.hasBegun) return true;
    for (const [id, { durationMs }] of this.unread?.steps ?? [])
      this.note(id.split('/').length - 1, durationMs);
    this.unread = undefined;
    if (this.blocksStepIn(outer)) return false;
    return grace.admits(this.clock.elapsed(), this.longestMs[outer.depth] ?? 0, this.running.get(outer));
  }

  /** Rejects when the task is aborted. */
  block(outer: Scope): Promise<never> {
    if (this.blocked === undefined && !this.isClosed)
      this.whenIdle(GATE_CHECK_INTERVAL_MS, this.host.requeue);
    this.blocked ??= new Set();
    for (let scope: Scope | undefined = outer; scope; scope = scope.outer) this.blocked.add(scope);
    return unlessAborted(new Promise<never>(() => {}), this.host.signal());
  }

  /** For a run whose calls get no more outcomes: admits no step, and resolves when the bodies that can end have ended. */
  close(): Promise<void> {
    this.isClosed = true;
    const idle = new Promise<void>((resolve) => this.whenIdle(0, resolve));
    return unlessAborted(idle, this.host.signal()).catch(() => {});
  }

  /** Whether the scope can't end in this run. */
  blocksStepIn(scope: Scope): boolean {
    return this.blocked?.has(scope) === true || (this.isClosed && (scope.scheduler?.pending.size ?? 0) > 0);
  }

  /** Whether an abort would lose the work of a step. `requesting` has the scopes that wait for sub-tasks. */
  hasWorkBeside(requesting: ReadonlySet<ParentStep | undefined>): boolean {
    const waits = (body: Scope): boolean =>
      Boolean(body.inner?.size) || body.isBlocked || (!body.isClosed && requesting.has(body));
    return this.recorder.unacknowledged !== undefined || !this.running.keys().every(waits);
  }

  started(body: Scope): void {
    this.running.set(body, this.clock.elapsed());
  }

  ended(body: Scope): void {
    this.note(body.depth - 1, this.clock.elapsed() - this.running.get(body)!);
    this.running.delete(body);
  }

  private note(depth: number, ms: number): void {
    this.longestMs[depth] = Math.max(this.longestMs[depth] ?? 0, ms);
  }

  private whenIdle(afterMs: number, onIdle: () => void): void {
    this.clock.after(afterMs, () => {
      if (this.host.signal().aborted || !this.host.delivery.held) return;
      const isWorking = [...this.running.keys()].some((body) => !this.blocksStepIn(body) && !body.isBlocked);
      if (isWorking || this.recorder.unacknowledged) this.whenIdle(GATE_CHECK_INTERVAL_MS, onIdle);
      else onIdle();
    });
  }
}
