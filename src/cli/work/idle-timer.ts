import type { Clock, Timer } from '../../std/clock.ts';

/** What decides whether a worker is idle. */
export interface WorkerActivity {
  /** Whether the session is connected to a broker that is not draining. */
  readonly isConnected: boolean;
  /** Whether the mailbox's owner has accepted the worker, and the worker has not detached since. */
  readonly isAttached: boolean;
  /** Whether a handler is running. */
  readonly isBusy: boolean;
}

/** Calls `onIdle` when a worker could have received tasks for `idleMs` without interruption, and has had none. */
export class IdleTimer implements Disposable {
  private readonly clock: Clock;
  private readonly idleMs: number;
  private readonly onIdle: () => void;
  private activity: WorkerActivity = { isConnected: false, isAttached: false, isBusy: false };
  private timer: Timer | undefined;

  constructor(clock: Clock, idleMs: number, onIdle: () => void) {
    this.clock = clock;
    this.idleMs = idleMs;
    this.onIdle = onIdle;
  }

  /** Records a change. If the worker is idle afterwards, the time starts from zero. */
  update(change: Partial<WorkerActivity>): void {
    this.activity = { ...this.activity, ...change };
    this.timer?.cancel();
    const { isConnected, isAttached, isBusy } = this.activity;
    if (isConnected && isAttached && !isBusy) this.timer = this.clock.after(this.idleMs, this.onIdle);
  }

  [Symbol.dispose](): void {
    this.update({ isAttached: false });
  }
}
