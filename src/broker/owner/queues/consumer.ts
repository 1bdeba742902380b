import type { MessageInitShape } from '@bufbuild/protobuf';
import { AdaptiveWindow, initialWindow } from '../../../core/credit.ts';
import type { Share } from '../../../core/lending/shared-window.ts';
import type { Attachment } from '../../../core/shard/subscription.ts';
import type { Delivery } from '../../../wire/native/frames/delivery.ts';
import type { ProgressSchema } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import type { LeaseId } from '../../../wire/native/frames/lease.ts';
import type { Borrower, RemoteLender } from './borrower.ts';

/**
 * The receiver of an owner's deliveries: a session whose client is connected to this broker or another one.
 *
 * An owner never waits for a sink. It skips a sink that is not `ready`, and the sink must call `Owner.resume` when it
 * is ready again.
 */
export interface Sink {
  /** The session's id, 16 hexadecimal digits. */
  readonly id: string;
  /** Incremented with each connection of the session; 0 if its client can't resume it, as on the event bus. */
  readonly incarnation: number;
  /** The client's self-reported name, for display. */
  readonly client: string;
  /** The broker that the client is connected to, unless it is this one. */
  readonly gateway?: string;
  /** Whether the client can download large payloads. Default: false. */
  readonly readsPayloadRefs?: boolean;
  /** The highest replay version of the client's workers. Default: 0, which means that they can't continue steps. */
  readonly replayVersion?: number;
  /** Whether more can be delivered through the attachment now. */
  ready(consumer: Consumer): boolean;
  deliver(delivery: Delivery): void;
  /** The session keeps a lease that predates this owner or this sink. All lease objects passed to a sink are reused. */
  leaseKept(lease: LeaseId): void;
  /** A lease of the session has ended. */
  leaseEnded(lease: LeaseId): void;
  /** The holder must stop working, because it no longer has the lease. */
  abort(lease: LeaseId, reason: string): void;
  /** Forwards the progress of a task that an agent of the session requested. Best effort. */
  sendProgress(progress: Progress): void;
}

/** The abort reason for a lease that a session reports but no longer holds. */
export const LEASE_LOST = 'the task was given to another worker, or has ended';

/** A progress report for the requester of a task. */
export type Progress = MessageInitShape<typeof ProgressSchema>;

/** The properties of an attachment. */
export interface ConsumerSpec {
  readonly sink: Sink;
  /** The client's number for the attachment. */
  readonly number: number;
  readonly listener: boolean;
  /** See {@link Attachment.consumes}. Default: false. */
  readonly consumes?: boolean;
  /** For listeners: whether it belongs to a native session, whose incarnation may be 0 like that of a stream. */
  readonly isInSession?: boolean;
  readonly types: ReadonlySet<string>;
  /** For listeners: the ids of the tasks to receive; empty means all. */
  readonly taskIds: ReadonlySet<string>;
  /** The agent that the attachment works for. */
  readonly agent: string;
  /** 0 means adaptive. */
  readonly window: number;
  /** The upper limit of the window. */
  readonly maxWindow: number;
  /** Unix milliseconds. */
  readonly attachedAt: number;
  /** For the worker of a partition: the window that it shares with the other partitions. Default: it has its own. */
  readonly lender?: Share | RemoteLender | undefined;
}

/** An attachment, as the owner of its mailbox sees it. */
export class Consumer implements Attachment {
  readonly id: number;
  readonly mailbox: number;
  readonly spec: ConsumerSpec;
  readonly sink: Sink;
  readonly listener: boolean;
  readonly filtered: boolean;
  /**
   * A results attachment exists twice: at the agent's reply mailbox and at the session's reply queue. This is the other
   * one.
   */
  sibling: Consumer | undefined;
  /**
   * The tasks whose leases count in this window. Tracking them costs time per task, so it starts only when the session
   * removes an attachment that holds leases.
   */
  slots: Set<number> | undefined;
  index = 0;
  next: this | undefined;
  previous: this | undefined;
  /** Set when other listeners are ready for a copy and this one is not. `over` once they have waited long enough. */
  delay: { over: boolean } | undefined;
  /** Whether a run of this worker has succeeded. Maintained by `WorkerHealth`. */
  hasSucceeded = false;
  /** When it last got a task, on the monotonic clock. Maintained by `WorkerHealth`. */
  deliveredAt = -Infinity;
  /** Set while the attachment borrows its credit from {@link ConsumerSpec.lender}. */
  borrower: Borrower<Consumer> | undefined;
  /** The twin that stores the shared window and in-flight count. A separate object would cost memory per attachment. */
  private readonly primary: Consumer;
  private size = 0;
  private held = 0;
  /**
   * Whether the window is adaptive. The object is created when the first task ends, because most attachments are idle.
   */
  private adaptive: AdaptiveWindow | boolean = false;

  /** `id` and `mailbox` are assigned by the owner, see `Owner.attach`. */
  constructor(id: number, mailbox: number, spec: ConsumerSpec, sibling?: Consumer) {
    this.id = id;
    this.mailbox = mailbox;
    this.spec = spec;
    this.sink = spec.sink;
    this.listener = spec.listener;
    this.filtered = spec.types.size > 0;
    this.primary = sibling ?? this;
    this.sibling = sibling;
    if (sibling) sibling.sibling = this;
    else this.resize(spec.window);
  }

  get session(): string {
    return this.sink.id;
  }

  get consumes(): boolean {
    return this.spec.consumes === true;
  }

  get types(): ReadonlySet<string> {
    return this.spec.types;
  }

  /** The maximum number of tasks in flight, shared with the twin. A borrower has no credit beyond its loan. */
  get window(): number {
    return this.spec.lender ? this.held + (this.borrower?.loan ?? 0) : this.primary.size;
  }

  /** Sets the window that the client requests; 0 means adaptive. */
  resize(window: number): void {
    const { primary, spec } = this;
    if (window === 0 && primary.adaptive !== false) return;
    primary.adaptive = window === 0;
    primary.size = initialWindow(window, spec.maxWindow);
  }

  get inFlight(): number {
    return this.primary.held;
  }

  set inFlight(tasks: number) {
    const change = tasks - this.primary.held;
    this.primary.held = tasks;
    this.borrower?.heldChanged(change);
  }

  /** The free credit, in tasks. */
  get free(): number {
    return Math.max(0, this.window - this.inFlight);
  }

  /** The free credit, for display. For a remote borrower, it may include credit that other partitions use. */
  get credit(): number {
    const { borrower } = this;
    if (!borrower) return this.free;
    if (borrower.share) return borrower.share.window.free;
    return borrower.request === 'queued' ? 0 : Math.max(0, this.size - this.held);
  }

  /** Counts a task that ended `tookMs` after its delivery, and updates an adaptive window. */
  settledOne(tookMs: number, now: number): void {
    const { primary } = this;
    primary.held--;
    if (this.borrower) return this.borrower.report(tookMs);
    if (primary.adaptive === false) return;
    const { maxWindow, attachedAt } = this.spec;
    if (primary.adaptive === true) primary.adaptive = new AdaptiveWindow(maxWindow, attachedAt);
    primary.size = primary.adaptive.settledOne(primary.size, tookMs, now);
  }
}
