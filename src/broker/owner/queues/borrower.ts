import type { Backlog } from '../../../core/lending/backlog.ts';
import type { Debtor, Lender } from '../../../core/lending/shared-window.ts';
import { Share } from '../../../core/lending/shared-window.ts';
import type { Attachment } from '../../../core/shard/subscription.ts';

/** The mailbox number of all borrowers, because each partition has rotations of its own. */
export const GROUP_MAILBOX = 0;

/** Another broker, as the gateway of workers with shared windows. */
export interface LendingGateway {
  /** Tells the gateway how urgently a partition needs workers; `undefined`: not at all. */
  backlog(shard: number, mailbox: string, backlog: Backlog | undefined): void;
}

/** The window of a worker on another broker. */
export interface RemoteLender extends Lender {
  readonly gateway: LendingGateway;
}

/** The state of an owner's request for a worker's credit. A `probe` is conditional on the worker's load. */
export type Request = 'none' | 'asked' | 'probe' | 'queued';

/** The partition that a {@link Borrower} belongs to. */
export interface BorrowingPartition<Worker extends Attachment> {
  readonly backlog: Backlog | undefined;
  /** Called with each response of the worker's window. */
  lent(borrower: Borrower<Worker>, count: number, isQueued: boolean): void;
}

/**
 * A worker of a partition whose window is at its gateway: the owner's loan and request. As an {@link Attachment}, it has credit
 * while the owner may ask the worker.
 */
export class Borrower<Worker extends Attachment> implements Attachment, Debtor {
  readonly id: number;
  readonly consumer: Worker;
  readonly lender: Share | RemoteLender;
  /** The lender, if the worker is on this broker. */
  readonly share: Share | undefined;
  readonly mailbox = GROUP_MAILBOX;
  readonly listener = false;
  readonly consumes = false;
  index = 0;
  next: this | undefined;
  previous: this | undefined;
  request: Request = 'none';
  /** The size of the request, in tasks. */
  wanted = 0;
  /** The unused part of the loan, in tasks. */
  loan = 0;
  /** The whole loan. */
  private borrowed = 0;
  private readonly partition: BorrowingPartition<Worker>;

  constructor(
    id: number,
    consumer: Worker,
    lender: Share | RemoteLender,
    partition: BorrowingPartition<Worker>,
  ) {
    this.id = id;
    this.consumer = consumer;
    this.lender = lender;
    this.share = lender instanceof Share ? lender : undefined;
    this.partition = partition;
  }

  get session(): string {
    return this.consumer.session;
  }

  get filtered(): boolean {
    return this.consumer.filtered;
  }

  get types(): ReadonlySet<string> {
    return this.consumer.types;
  }

  get window(): number {
    return this.request === 'none' ? (this.share?.window.size ?? 1) : 0;
  }

  /** Below the window even if the worker is full, because a full worker must still get a request. */
  get inFlight(): number {
    const window = this.share?.window;
    return window ? window.size - Math.max(1, window.free) : 0;
  }

  get isLocal(): boolean {
    return this.share !== undefined;
  }

  /** Whether the owner waits for the response to its request. */
  get isAwaited(): boolean {
    return this.request === 'asked' || this.request === 'probe';
  }

  get backlog(): Backlog | undefined {
    return this.partition.backlog;
  }

  lend(count: number, isQueued: boolean): void {
    this.partition.lent(this, count, isQueued);
  }

  /** Increases the loan. */
  borrow(count: number): void {
    this.loan += count;
    this.borrowed += count;
  }

  /** Ends the loan. */
  repay(): void {
    const repaid = this.borrowed;
    this.borrowed = this.loan = 0;
    this.report(NaN, repaid);
  }

  /** Call when the worker's number of leases has changed by `change`. A lease under a loan is reported with the repayment. */
  heldChanged(change: number): void {
    if (change > 0 && change <= this.loan) this.loan -= change;
    else this.report();
  }

  /** Reports the worker's leases. `tookMs` is the duration of one that has just ended. */
  report(tookMs = NaN, repaid = 0): void {
    this.lender.report({ held: this.consumer.inFlight, repaid, wanted: this.wanted, tookMs });
  }
}
