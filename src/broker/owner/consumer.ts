import type { MessageInitShape } from '@bufbuild/protobuf';
import { CreditWindow } from '../../core/credit.ts';
import type { Attachment } from '../../core/shard/subscription.ts';
import type { Delivery } from '../../wire/native/delivery.ts';
import type { ProgressSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { LeaseName } from '../../wire/native/lease.ts';

/** How fast adaptive windows follow the speed of a worker: the time constant, in milliseconds. */
const SMOOTHING_MS = 500;

/**
 * Where an owner delivers to: a session, whose client is connected to this broker or another one.
 *
 * An owner never waits for a sink. It passes over one that is not `ready`, which calls `Owner.resume` when it is ready
 * again.
 */
export interface Sink {
  /** The session's id, 16 hexadecimal digits. */
  readonly session: string;
  /** Raised with each connection of the session; 0 if its client can't resume it, as on the event bus. */
  readonly incarnation: number;
  /** For people: what the client calls itself. */
  readonly client: string;
  /** Whether more can be delivered through the attachment now. */
  ready(consumer: Consumer): boolean;
  deliver(delivery: Delivery): void;
  /**
   * The session keeps a lease from before this owner, or this sink, existed. All leases are passed in objects that are
   * used again.
   */
  leaseKept(lease: LeaseName): void;
  /** A lease of the session has ended. */
  leaseEnded(lease: LeaseName): void;
  /** The holder must stop working, because it no longer has the lease. */
  abort(lease: LeaseName, reason: string): void;
  /** Passes on progress of a task that an agent of the session has asked for. Best effort. */
  tell(progress: Progress): void;
}

/** Why a session is told to abort a lease that it lists but does not have. */
export const NOT_YOURS = 'the task was given to another worker, or has ended';

/** Progress of a task, on its way to the requester. */
export type Progress = MessageInitShape<typeof ProgressSchema>;

/** The properties of an attachment. */
export interface ConsumerSpec {
  readonly sink: Sink;
  /** The client's number for the attachment. */
  readonly number: number;
  readonly listener: boolean;
  readonly types: ReadonlySet<string>;
  /** Only tasks with these ids; empty: all. For listeners. */
  readonly taskIds: ReadonlySet<string>;
  /** The agent that it works for. */
  readonly agent: string;
  /** 0: adaptive. */
  readonly window: number;
  /** The largest window that it may get. */
  readonly maxWindow: number;
  /** Unix milliseconds. */
  readonly attachedAt: number;
}

/** A window that follows the worker's speed. */
class Adaptive {
  private readonly credit: CreditWindow;
  private settled = 0;
  private busyMs = 0;
  private adaptedAt: number;

  constructor({ maxWindow, attachedAt }: ConsumerSpec) {
    this.credit = creditOf(maxWindow);
    this.adaptedAt = attachedAt;
  }

  /** Counts a task that has ended. Returns the new window. */
  settledOne(window: number, tookMs: number, now: number): number {
    this.settled++;
    this.busyMs += tookMs;
    const elapsed = now - this.adaptedAt;
    // The clock was set back. Waiting until it has caught up could take too long.
    if (elapsed < 0) this.begin(now);
    if (this.settled < window || elapsed <= 0) return window;
    // By Little's law. It can't have been much more than the window, unless the clock was set forward.
    this.credit.observe(Math.min(this.busyMs / elapsed, 2 * window), now);
    this.begin(now);
    return this.credit.window;
  }

  private begin(now: number): void {
    this.settled = 0;
    this.busyMs = 0;
    this.adaptedAt = now;
  }
}

function creditOf(bound: number): CreditWindow {
  return new CreditWindow({ acknowledged: true, bound, smoothingMs: SMOOTHING_MS });
}

/** An attachment, as the owner of its mailbox sees it. */
export class Consumer implements Attachment {
  readonly id: number;
  readonly mailbox: number;
  readonly spec: ConsumerSpec;
  readonly sink: Sink;
  readonly listener: boolean;
  readonly filtered: boolean;
  /** The same attachment at the lane of its session, or at the reply mailbox if this is the one at the lane. */
  twin: Consumer | undefined;
  /**
   * The tasks whose leases count in its window. Listing them costs every task some time, so that begins only when an
   * attachment of its session is removed while it holds some.
   */
  slots: Set<number> | undefined;
  index = 0;
  next: this | undefined;
  previous: this | undefined;
  /** Set when other listeners are ready for a copy and this one is not: whether they have waited long enough. */
  delay: { over: boolean } | undefined;
  /** Has the window and its count for both twins. They are no object of their own, to save memory in a large crowd. */
  private readonly first: Consumer;
  private size = 0;
  private held = 0;
  /** Whether the window adapts. Becomes an object when the first task has ended, because most of a crowd are idle. */
  private adaptive: Adaptive | boolean = false;

  /** `id` and `mailbox` are numbers that the owner has given, see `Owner.attach`. */
  constructor(id: number, mailbox: number, spec: ConsumerSpec, twin?: Consumer) {
    this.id = id;
    this.mailbox = mailbox;
    this.spec = spec;
    this.sink = spec.sink;
    this.listener = spec.listener;
    this.filtered = spec.types.size > 0;
    this.first = twin ?? this;
    this.twin = twin;
    if (twin) twin.twin = this;
    else this.resize(spec.window);
  }

  get session(): string {
    return this.sink.session;
  }

  get types(): ReadonlySet<string> {
    return this.spec.types;
  }

  /** How many tasks it may hold at a time, together with its twin. */
  get window(): number {
    return this.first.size;
  }

  /** Sets the window that the client wants; 0: adaptive. */
  resize(window: number): void {
    const { first, spec } = this;
    if (window === 0 && first.adaptive !== false) return;
    first.adaptive = window === 0;
    first.size = window === 0 ? creditOf(spec.maxWindow).window : Math.min(window, spec.maxWindow);
  }

  get inFlight(): number {
    return this.first.held;
  }

  set inFlight(tasks: number) {
    this.first.held = tasks;
  }

  /** How many more tasks it would take. */
  get free(): number {
    return Math.max(0, this.window - this.inFlight);
  }

  /** Counts a task that has ended `tookMs` after its delivery. An adaptive window adapts. */
  settledOne(tookMs: number, now: number): void {
    const { first } = this;
    first.held--;
    if (first.adaptive === false) return;
    if (first.adaptive === true) first.adaptive = new Adaptive(this.spec);
    first.size = first.adaptive.settledOne(first.size, tookMs, now);
  }
}
