import type { Clock } from '../../std/clock.ts';
import { AdaptiveWindow, initialWindow } from '../credit.ts';
import type { Contender } from './backlog.ts';
import { mostUrgent } from './backlog.ts';

/** After this many milliseconds, a task that has ended counts half as evidence that its worker keeps up. */
const HALF_LIFE_MS = 1000;

/** What the owner of a partition reports about one worker. */
export interface Usage {
  /** The worker's leases in the partition that take credit. */
  readonly held: number;
  /** The loans that have ended since the last report, whether they were used or not, in tasks. */
  readonly repaid: number;
  /** The new size of the owner's request, if it has one. 0 withdraws the request. */
  readonly wanted: number;
  /** If a lease has just ended: its duration, in milliseconds. Otherwise `NaN`. */
  readonly tookMs: number;
}

/** A worker's window, as the owner of a partition reaches it. */
export interface Lender {
  /**
   * Requests credit for up to `wanted` tasks at a time. The response is a later call of {@link Debtor.lend}. The request is
   * declined if the worker uses more than `maxLoad` of its window.
   */
  ask(wanted: number, maxLoad: number): void;
  report(usage: Usage): void;
}

/** The owner of a partition, as a worker's window reaches it. */
export interface Debtor extends Contender {
  /**
   * Lends credit for `count` tasks, which may be 0. The owner delivers what it can, and repays the loan. `isQueued`: the
   * window is full, and the request stays in force. Otherwise the request has ended.
   */
  lend(count: number, isQueued: boolean): void;
}

/** Options of {@link SharedWindow}. */
export interface SharedWindowOptions {
  /** 0 means adaptive. */
  readonly window: number;
  readonly maxWindow: number;
  readonly clock: Pick<Clock, 'now' | 'soon'>;
}

/**
 * The window of a worker that is attached to all partitions of a capability. The worker's gateway keeps it, and lends credit to
 * the owners that have tasks. Leases and loans together never exceed the window, and an idle worker causes no messages.
 */
export class SharedWindow {
  /** The maximum number of tasks in flight. */
  size = 0;
  private readonly options: SharedWindowOptions;
  /** The leases and loans of all shares. */
  private used = 0;
  /** The number of shares whose leases have not been counted yet. */
  private uncounted = 0;
  private adaptive: AdaptiveWindow | undefined;
  /** The shares that want credit, ordered by their last turn. */
  private readonly requests = new Set<Share>();
  private readonly unanswered = new Set<Share>();
  private isScheduled = false;
  /** The number of tasks that have ended recently, as of `decayedAt`. */
  private ended = 0;
  private decayedAt = 0;

  constructor(options: SharedWindowOptions) {
    this.options = options;
    this.resize(options.window);
  }

  /** The free credit, in tasks. */
  get free(): number {
    return this.uncounted > 0 ? 0 : Math.max(0, this.size - this.used);
  }

  /** The used share of the window. */
  get load(): number {
    return this.used / this.size;
  }

  /** Whether some partition waits for credit, so that no other one may take any. */
  get isContested(): boolean {
    return this.requests.size > 0;
  }

  /** Whether the worker is idle, or has ended as many tasks in the last second or two as it holds. */
  keepsUp(now: number): boolean {
    this.decay(now);
    return this.used <= this.ended;
  }

  /** Sets the window that the client requests; 0 means adaptive. */
  resize(window: number): void {
    if (window === 0 && this.adaptive) return;
    const { maxWindow, clock } = this.options;
    this.adaptive = window === 0 ? new AdaptiveWindow(maxWindow, clock.now()) : undefined;
    this.size = initialWindow(window, maxWindow);
    this.schedule();
  }

  /** Adds a partition. The window has no credit until the partition's leases are reported or estimated. */
  addShare(): Share {
    this.uncounted++;
    return new Share(this);
  }

  // Calls from its shares

  /** @internal Sets the leases and the loans of a share. */
  count(share: Share, held: number, lent: number): void {
    if (share.held === undefined) this.uncounted--;
    this.used += held + lent - (share.held ?? 0) - share.lent;
    share.held = held;
    share.lent = lent;
    this.schedule();
  }

  /** @internal Counts a task that has ended. */
  settledOne(tookMs: number): void {
    const now = this.options.clock.now();
    this.decay(now);
    this.ended++;
    if (this.adaptive) this.size = this.adaptive.settledOne(this.size, tookMs, now);
  }

  /** @internal Adds a request. */
  request(share: Share, needsAnswer: boolean): void {
    this.requests.add(share);
    if (needsAnswer) this.unanswered.add(share);
    this.schedule();
  }

  /** @internal Removes a request without a response. */
  withdraw(share: Share): void {
    if (this.requests.delete(share)) this.unanswered.delete(share);
  }

  /** Deferred, because the caller may be in the middle of a dispatch, and a batch of settlements should cause one loan. */
  private schedule(): void {
    if (this.isScheduled || !this.isContested || (this.free === 0 && this.unanswered.size === 0)) return;
    this.isScheduled = true;
    this.options.clock.soon(() => {
      this.lendAll();
      this.isScheduled = false;
      this.answerRest();
    });
  }

  private lendAll(): void {
    while (this.free > 0) {
      const share = mostUrgent(this.requests, contenderOf);
      if (!share) return;
      const count = Math.min(this.free, share.wanted - share.lent);
      this.count(share, share.held!, share.lent + count);
      this.withdraw(share);
      const isQueued = this.free === 0;
      if (isQueued) this.requests.add(share);
      share.debtor!.lend(count, isQueued);
    }
  }

  /** A full window keeps its requests. Otherwise no request can use the credit, and all of them end. */
  private answerRest(): void {
    const isQueued = this.free === 0;
    const shares = [...(isQueued ? this.unanswered : this.requests)];
    this.unanswered.clear();
    if (!isQueued) this.requests.clear();
    for (const share of shares) share.debtor?.lend(0, isQueued);
  }

  private decay(now: number): void {
    // The clock may have been set back.
    const halvings = Math.floor(Math.abs(now - this.decayedAt) / HALF_LIFE_MS);
    if (halvings === 0) return;
    this.ended = Math.floor(this.ended / 2 ** halvings);
    this.decayedAt = now;
  }
}

/** The part of a {@link SharedWindow} that one partition uses. It ignores calls from an owner while it is not connected. */
export class Share implements Lender {
  readonly window: SharedWindow;
  /** The leases that take credit; `undefined` until they are counted. */
  held: number | undefined;
  /** The loans that the owner has not repaid. */
  lent = 0;
  /** How much the owner wants on loan at a time, while it has a request. */
  wanted = 0;
  debtor: Debtor | undefined;

  constructor(window: SharedWindow) {
    this.window = window;
  }

  /** Call when an owner serves the partition, before its first report. */
  connect(debtor: Debtor): void {
    this.debtor = debtor;
  }

  /**
   * Call when no owner can deliver through this share any more. Cancels the loans and the request. The worker counts as holding
   * `held` leases, until the next owner reports.
   */
  disconnect(held: number): void {
    this.debtor = undefined;
    this.window.withdraw(this);
    this.window.count(this, held, 0);
  }

  ask(wanted: number, maxLoad: number): void {
    const { debtor, window } = this;
    if (!debtor) return;
    this.wanted = wanted;
    if (window.load <= maxLoad) return window.request(this, true);
    window.withdraw(this);
    debtor.lend(0, false);
  }

  report({ held, repaid, wanted, tookMs }: Usage): void {
    const { debtor, window } = this;
    if (!debtor) return;
    this.wanted = wanted;
    if (wanted === 0) window.withdraw(this);
    if (!Number.isNaN(tookMs)) window.settledOne(tookMs);
    // An owner may repay a loan that `disconnect` has cancelled.
    window.count(this, held, Math.max(0, this.lent - repaid));
  }

  /** For a local owner: borrows credit for one task at once. The window must have credit, and must not be contested. */
  take(): void {
    this.window.count(this, this.held!, this.lent + 1);
  }

  /** For a local owner that finds the window full: like {@link ask}, but the request is queued without a response. */
  queue(wanted: number): void {
    this.wanted = wanted;
    this.window.request(this, false);
  }
}

function contenderOf({ debtor, wanted, lent }: Share): Contender | undefined {
  return lent < wanted ? debtor : undefined;
}
