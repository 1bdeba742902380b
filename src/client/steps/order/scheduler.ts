import type { Clock, Timer } from '../../../std/clock.ts';
import type { CallName } from '../call-name.ts';
import type { Entry } from '../journal/hand-overs.ts';
import type { Recorder } from '../recorder.ts';
import { OPTIONAL_CALL_DELAY_MS } from '../time-limits.ts';
import { Batches } from './batches.ts';
import type { Call, Outcome } from './call.ts';
import { Hazards } from './hazards.ts';
import { Order } from './order.ts';

/** What a {@link Scheduler} needs of its run and its scope. */
export interface SchedulerOptions {
  readonly clock: Clock;
  readonly recorder: Recorder;
  readonly entries: readonly Entry[];
  /** How long the scope may take for the call with this id, and the due call that it has left out then. */
  readonly stallAt: (id: string) => { readonly ms: number; readonly due?: CallName | undefined };
  /**
   * Example: a step races two vendors, and orders from the winner. If a crash lost the entry, the next run could order
   * from the other vendor too. So inside a step, each entry must be durable before the code gets its outcome.
   */
  readonly isInStep: boolean;
  /** Called whenever the scope may have become blocked, or is no longer blocked. */
  readonly onChange: () => void;
  /** Called before the scope gets the outcome of a call. */
  readonly onOutcome: (call: Call) => void;
}

/** Starts the calls of one scope, and hands their outcomes over one at a time. The scope's code runs in between. */
export class Scheduler {
  readonly pending = new Set<Call>();
  readonly order: Order;
  readonly batches = new Batches();
  /**
   * Whether the scope has awaited a wait, or called a step, since its last outcome. Otherwise its pending waits may be
   * the abandoned losers of a race, while its code does other work.
   */
  hasAwaited = false;
  /** Set if the recorded order was given up although this call was due. */
  skipped: CallName | undefined;
  private readonly options: SchedulerOptions;
  private readonly hazards = new Hazards();
  private readonly unstarted = new Map<Call, () => void>();
  /** The calls that need this worker. */
  private readonly active = new Set<Call>();
  private readonly awaited = new Set<Call>();
  /**
   * The cancelled calls that are not handed over yet. No call starts meanwhile. Example: a cancelled `receive` has
   * taken message 1, and returns it at its withdrawal. A new `receive` that started earlier would get message 2 first.
   */
  private readonly cancelled = new Set<Call>();
  /** `unordered`: outcomes pass at once, and without an entry. `frozen`: none passes. */
  private mode: 'ordered' | 'unordered' | 'frozen' = 'ordered';
  private isTurnDue = false;
  private stall: Timer | undefined;

  constructor(options: SchedulerOptions) {
    this.options = options;
    this.order = new Order(options.entries);
  }

  /** Whether no call needs this worker, and no outcome is due. */
  get isWaiting(): boolean {
    return !this.hasTurns && this.active.size === 0;
  }

  /** Whether the scope awaits a wait, and can't continue before the broker reports an end. */
  get isBlocked(): boolean {
    if (this.hasTurns) return false;
    return (
      this.awaited.size + this.active.size > 0 && this.active.values().every(({ body }) => body?.isBlocked)
    );
  }

  get isFrozen(): boolean {
    return this.mode === 'frozen';
  }

  get hasRunningSteps(): boolean {
    return this.active.values().some(({ kind, body }) => kind === 'step' && body?.isBlocked !== true);
  }

  private get hasTurns(): boolean {
    return (
      this.isTurnDue || this.order.hasOutcomes || this.order.expected !== undefined || this.unstarted.size > 0
    );
  }

  /** Returns the message of a mistake, if the call is one. */
  add(call: Call): string | undefined {
    if (!call.isAside) {
      this.batches.called(this.pending.size > 0);
      call.batch = this.batches.number;
      this.order.add(call);
    }
    this.pending.add(call);
    if (call.kind === 'wait') call.observe(() => this.onAwait(call));
    else if (call.kind === 'step') this.hasAwaited = true;
    this.progressed();
    if (this.order.expected && call.isConcurrent) this.requestTurn();
    return call.isAside ? undefined : this.hazards.called(call, this.batches.followsIo, this.awaited);
  }

  /**
   * Resolves when a step or a wait without a recorded outcome may start; undefined if it may start now. A wait starts in
   * the next turn, because its record must say whether it is concurrent.
   */
  whenStartable(call: Call): Promise<void> | undefined {
    if (!call.isAside) this.order.dequeue(call);
    const isFirst = this.order.expected === undefined && this.unstarted.size + this.cancelled.size === 0;
    if (call.isAside || (call.kind === 'step' && isFirst)) return void this.active.add(call);
    this.active.delete(call);
    this.requestTurn();
    return new Promise((resolve) => this.unstarted.set(call, resolve));
  }

  /** Sets whether the call prevents a suspension. */
  setActive(call: Call, isActive: boolean): void {
    if (isActive && this.isOpen(call)) this.active.add(call);
    else this.active.delete(call);
    this.options.onChange();
  }

  /** See {@link Order.markNew}. */
  markNew(call: Call): void {
    this.order.markNew(call);
    this.requestTurn();
  }

  /** Whether the call still needs an outcome. */
  isOpen(call: Call): boolean {
    return call.outcome === undefined && this.mode !== 'frozen' && this.pending.has(call);
  }

  /** Sets the outcome. A cancellation replaces an outcome that the scope has not got. */
  settle(call: Call, outcome: Outcome): void {
    const isCancelled = outcome.kind === 'cancelled';
    if (this.mode === 'frozen' || !this.pending.has(call) || (call.outcome && !isCancelled)) return;
    call.outcome = outcome;
    this.active.delete(call);
    this.unstarted.delete(call);
    if (this.mode === 'unordered' || call.isAside) {
      if (isCancelled) call.withdraw?.();
      return this.deliver(call);
    }
    if (isCancelled && call.entry === undefined) this.cancelled.add(call);
    if (isCancelled) this.hazards.remove(call);
    this.order.enqueue(call);
    this.progressed();
    if (!this.isTurnDue && !call.isConcurrent && this.order.next() === call) this.handOver(call);
    else this.requestTurn();
  }

  /** Call when the scope's code has ended. Its steps and sub-tasks continue, and its waits never end. */
  close(): void {
    if (this.mode !== 'ordered') return;
    this.setMode('unordered');
    for (const call of this.pending) {
      if (call.kind === 'wait') {
        if (this.options.isInStep) call.withdraw?.();
        this.remove(call);
      } else if (call.outcome !== undefined) this.deliver(call);
    }
    if (this.order.expected === undefined) this.startCalls();
  }

  /** Call when nothing more can be recorded. Bodies and sub-tasks end by themselves, and the other calls get the error. */
  stop(error: unknown): void {
    if (this.mode === 'frozen') return;
    this.setMode('unordered');
    for (const call of this.pending) {
      const isRunning =
        call.kind === 'step' ? this.active.has(call) && !call.body?.isBlocked : call.kind === 'subtask';
      if (!isRunning || call.outcome !== undefined) this.reject(call, error);
    }
  }

  /** No outcome passes from now on. */
  freeze(): void {
    this.setMode('frozen');
  }

  /** Ends all calls with an error that is no outcome. */
  rejectAll(error: unknown): void {
    this.freeze();
    for (const call of this.pending) this.reject(call, error);
  }

  private setMode(mode: Scheduler['mode']): void {
    this.mode = mode;
    this.stall?.cancel();
  }

  private onAwait(call: Call): void {
    if (!this.pending.has(call)) return;
    this.awaited.add(call);
    this.hasAwaited = true;
    this.options.onChange();
  }

  private requestTurn(): void {
    if (this.isTurnDue) return;
    this.isTurnDue = true;
    this.options.clock.soon(this.turn);
  }

  private readonly turn = (): void => {
    this.isTurnDue = false;
    if (this.mode !== 'ordered') return;
    const next = this.order.next();
    if (this.cancelled.size === 0) this.startCalls();
    if (next?.outcome !== undefined) this.handOver(next);
    else if (next === undefined) this.watchForStall();
    this.options.onChange();
  };

  private startCalls(): void {
    for (const [call, start] of this.unstarted) {
      if (!this.order.mayStart(call)) return;
      this.unstarted.delete(call);
      this.active.add(call);
      start();
    }
  }

  private handOver(call: Call): void {
    const { recorder, isInStep } = this.options;
    const entry = this.order.take(call);
    if (entry !== undefined) recorder.handOver(entry);
    if (call.outcome?.kind === 'cancelled') call.withdraw?.();
    if (entry === undefined || !isInStep) {
      this.deliver(call);
      if (call.isConcurrent) this.requestTurn();
      return;
    }
    // The outcome is fixed now, so neither a signal nor the end of the body may withdraw it.
    call.onEnd?.();
    call.withdraw = undefined;
    this.isTurnDue = true;
    void recorder.unacknowledged?.then(() => {
      if (this.mode === 'ordered') this.deliver(call);
      this.options.clock.soon(this.turn);
    });
  }

  private deliver(call: Call): void {
    const outcome = call.outcome!;
    this.remove(call);
    this.hazards.handedOver(call);
    this.batches.handed();
    if (outcome.kind !== 'cancelled') this.hasAwaited = false;
    this.options.onOutcome(call);
    if (outcome.kind === 'value') call.resolve(outcome.value);
    else call.reject(outcome.error);
  }

  private reject(call: Call, error: unknown): void {
    this.remove(call);
    call.reject(error);
  }

  private remove(call: Call): void {
    for (const calls of [this.pending, this.active, this.awaited, this.cancelled, this.unstarted])
      calls.delete(call);
    call.onEnd?.();
    this.progressed();
  }

  private progressed(): void {
    this.options.onChange();
    if (this.stall === undefined) return;
    this.stall.cancel();
    this.stall = undefined;
    this.requestTurn();
  }

  /** A semaphore may admit steps in another order in each run, so a run that stalls gives the recorded order up. */
  private watchForStall(): void {
    const { expected } = this.order;
    if (expected === undefined || this.pending.size === 0) return;
    const { clock, stallAt } = this.options;
    const { ms, due } = expected.isOptional ? { ms: OPTIONAL_CALL_DELAY_MS } : stallAt(expected.id);
    this.stall ??= clock.after(ms, () => {
      this.stall = undefined;
      const runsBody = this.active.values().some(({ body }) => body?.isBlocked === false);
      if (!expected.isOptional && runsBody) return this.watchForStall();
      this.skipped ??= due;
      this.order.giveUp();
      this.requestTurn();
    });
  }
}
