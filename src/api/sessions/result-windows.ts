import type { Clock } from '../../std/clock.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import { Delivery } from '../../wire/native/frames/delivery.ts';
import type { LeaseId } from '../../wire/native/frames/lease.ts';
import { copyLeaseId } from '../../wire/native/frames/lease.ts';
import type { Attachments } from './attachments.ts';

/** While more bytes than this wait in a session, the owners that send more results are throttled. */
const MAX_WAITING_BYTES = 4 * 1024 * 1024;

/** The dependencies of {@link ResultWindows}. */
export interface ResultWindowsOptions {
  readonly attachments: Pick<Attachments, 'windowOf' | 'throttle'>;
  readonly clock: Clock;
  /** Sends a result that has waited to the client. */
  readonly send: (delivery: Delivery) => void;
}

/** The results of one attachment. */
interface Window {
  readonly attachment: number;
  /** The number of results that the client holds. */
  held: number;
  /** The results that wait for credit, in order of arrival. */
  waiting: LeasedResult[];
  isThrottled: boolean;
  isFlushScheduled: boolean;
}

/** A result that an owner has leased to the session. */
interface LeasedResult {
  readonly window: Window;
  readonly lease: LeaseId;
  /** Set while the result waits for credit. */
  delivery: Delivery | undefined;
  /** Whether the lease has ended. {@link ResultWindows.kept} may undo that. */
  hasEnded: boolean;
}

/**
 * Enforces the windows of a session's attachments to reply mailboxes.
 *
 * Results come from several shards, and each owner knows only its own deliveries. The window can't be divided among the
 * shards: a client may hold unread results, and the SDKs widen the window only when half of it is used. So each owner may use
 * the whole window, and the results beyond the window wait here. They are not in the session's lease digest meanwhile.
 */
export class ResultWindows {
  private readonly options: ResultWindowsOptions;
  /** By the client's number of the attachment. */
  private readonly windows = new Map<number, Window>();
  /** By shard and order. */
  private readonly leased = new Map<number, ChurnMap<number, LeasedResult>>();
  /** The results whose leases have ended since the last delivery. They are still in {@link leased}. */
  private recentlyEnded: LeasedResult[] = [];
  private waitingBytes = 0;

  constructor(options: ResultWindowsOptions) {
    this.options = options;
  }

  /** Whether the session has no lease of a result. */
  get isEmpty(): boolean {
    this.forgetEnded();
    return this.leased.values().every(({ size }) => size === 0);
  }

  /** Counts a result with the client's attachment number. Returns true if the result may be sent now, and keeps it otherwise. */
  admit(delivery: Delivery, lease: LeaseId): boolean {
    const { attachments } = this.options;
    const size = attachments.windowOf(delivery.attachment);
    if (size === undefined) return true;
    // A new owner delivers a task again without knowing the former lease.
    this.ended(lease);
    this.forgetEnded();
    const window = this.windowOf(delivery.attachment);
    const hasCredit = window.held < size && window.waiting.length === 0;
    const copy = hasCredit ? undefined : copyOf(delivery);
    const result = { window, lease: copyLeaseId(lease), delivery: copy, hasEnded: false };
    this.leasedIn(lease.shard).set(lease.order, result);
    if (hasCredit) {
      window.held++;
      return true;
    }
    window.waiting.push(result);
    this.waitingBytes += delivery.end - delivery.start;
    if (this.waitingBytes > MAX_WAITING_BYTES) {
      window.isThrottled = true;
      attachments.throttle(window.attachment, true);
    }
    return false;
  }

  /** Call when any lease has ended. Returns true if its result was waiting here, so that the client never had the lease. */
  ended(lease: LeaseId): boolean {
    const result = this.find(lease);
    if (!result || result.hasEnded) return false;
    const { window, delivery } = result;
    result.hasEnded = true;
    this.recentlyEnded.push(result);
    if (!delivery) window.held--;
    this.scheduleFlush(window);
    return delivery !== undefined;
  }

  /**
   * Call when an owner confirms any lease. Returns true if its result waits here. A shard that moves to this broker ends the
   * leases of the former owner, and confirms them in the same tick.
   */
  kept(lease: LeaseId): boolean {
    const result = this.find(lease);
    if (result?.lease.delivery !== lease.delivery) return false;
    if (result.hasEnded && !result.delivery) result.window.held++;
    result.hasEnded = false;
    return result.delivery !== undefined;
  }

  /** Call when the window of an attachment may have grown. */
  resized(attachment: number): void {
    const window = this.windows.get(attachment);
    if (window) this.scheduleFlush(window);
  }

  /** The leases of the results that wait here. */
  waitingLeases(): LeaseId[] {
    return [...this.windows.values()].flatMap(({ waiting }) => leasesOf(waiting));
  }

  /** Whether the session still has this lease of a result. */
  has(lease: LeaseId): boolean {
    return this.find(lease)?.hasEnded === false;
  }

  /** Forgets an attachment. Returns the leases of its waiting results, which the caller must release. */
  remove(attachment: number): LeaseId[] {
    const window = this.windows.get(attachment);
    this.windows.delete(attachment);
    return window ? this.dropWaiting(window) : [];
  }

  /** Drops all waiting results. Returns their leases, which the caller must release. */
  dropAllWaiting(): LeaseId[] {
    return [...this.windows.values()].flatMap((window) => this.dropWaiting(window));
  }

  private dropWaiting(window: Window): LeaseId[] {
    const leases = leasesOf(window.waiting);
    for (const result of window.waiting) result.hasEnded = true;
    this.flush(window);
    return leases;
  }

  /** Deferred, because an owner is in the middle of a transition. */
  private scheduleFlush(window: Window): void {
    if (window.waiting.length === 0 || window.isFlushScheduled) return;
    window.isFlushScheduled = true;
    this.options.clock.soon(() => {
      window.isFlushScheduled = false;
      this.flush(window);
    });
  }

  /** Sends the waiting results for which there is credit, and drops those whose leases have ended. */
  private flush(window: Window): void {
    const { attachments, send } = this.options;
    const size = attachments.windowOf(window.attachment) ?? 0;
    const { waiting } = window;
    window.waiting = [];
    for (const result of waiting) {
      const delivery = result.delivery!;
      if (!result.hasEnded && window.held >= size) {
        window.waiting.push(result);
        continue;
      }
      this.waitingBytes -= delivery.end;
      result.delivery = undefined;
      if (result.hasEnded) this.forget(result);
      else {
        window.held++;
        delivery.lease = result.lease;
        send(delivery);
      }
    }
    if (!window.isThrottled || window.waiting.length > 0) return;
    window.isThrottled = false;
    attachments.throttle(window.attachment, false);
  }

  private forgetEnded(): void {
    if (this.recentlyEnded.length === 0) return;
    for (const result of this.recentlyEnded) if (result.hasEnded) this.forget(result);
    this.recentlyEnded = [];
  }

  private forget(result: LeasedResult): void {
    const { lease } = result;
    if (this.find(lease) === result) this.leasedIn(lease.shard).delete(lease.order);
  }

  private find({ shard, order }: LeaseId): LeasedResult | undefined {
    return this.leased.get(shard)?.get(order);
  }

  private leasedIn(shard: number): ChurnMap<number, LeasedResult> {
    let leased = this.leased.get(shard);
    if (!leased) this.leased.set(shard, (leased = new ChurnMap()));
    return leased;
  }

  private windowOf(attachment: number): Window {
    let window = this.windows.get(attachment);
    if (!window) {
      window = { attachment, held: 0, waiting: [], isThrottled: false, isFlushScheduled: false };
      this.windows.set(attachment, window);
    }
    return window;
  }
}

function leasesOf(waiting: readonly LeasedResult[]): LeaseId[] {
  return waiting.flatMap(({ lease, hasEnded }) => (hasEnded ? [] : [lease]));
}

/** The delivery is reused, and a view of its bytes would keep a whole record in memory. */
function copyOf(delivery: Delivery): Delivery {
  const bytes = Buffer.from(delivery.bytes.subarray(delivery.start, delivery.end));
  return Object.assign(new Delivery(), delivery, { bytes, start: 0, end: bytes.length });
}
