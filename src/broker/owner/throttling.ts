import type { ShardState } from '../../core/shard/state.ts';
import type { Pace } from '../../core/throttles.ts';
import { Starts, Throttles } from '../../core/throttles.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import type { LeaseName } from '../../wire/native/lease.ts';
import type { LeaseTable } from './lease-table.ts';

/** At this many gates, the idle gates of deleted mailboxes are removed; then again each time the number has doubled. */
const MANY = 1000;

const ABORT_GRACE_MS = 10_000;

/** Options of {@link Throttling}. */
export interface ThrottlingOptions {
  readonly state: ShardState;
  readonly holders: LeaseTable;
  /** Returns the current throttles. Each change yields a new object. */
  readonly throttles: () => Throttles;
  /** Dispatches the mailbox. */
  readonly look: (mailbox: number) => void;
  readonly clock: Clock;
  /** How long an aborted handler counts as running if its worker does not settle it, in milliseconds. Default: 10 s. */
  readonly abortGraceMs?: number | undefined;
}

/** An aborted lease whose handler may still be running. */
interface Stopping {
  readonly mailbox: string;
  readonly grace: Timer;
}

/**
 * Enforces the throttles of a shard's mailboxes. They are exact across the cluster, because only one broker delivers
 * the tasks of a mailbox. When another broker takes over the shard, or the throttles change, the starts of the current
 * period are forgotten. Running tasks still count.
 *
 * An aborted task counts as running until its worker settles the lease or the grace period ends. That state is only in
 * the memory of the owner that aborted it.
 */
export class Throttling {
  private readonly options: ThrottlingOptions;
  private throttles = Throttles.none;
  private readonly gates = new Map<string, Gate>();
  /** By {@link leaseKey}. */
  private readonly stopping = new Map<string, Stopping>();
  private many = MANY;

  constructor(options: ThrottlingOptions) {
    this.options = options;
  }

  /** The gate that the tasks of the mailbox have to pass, or `undefined` if there is none. */
  gate(mailbox: number): Gate | undefined {
    const throttles = this.options.throttles();
    if (throttles !== this.throttles) this.change(throttles);
    return throttles.empty ? undefined : this.gateOf(this.options.state.mailboxes.name(mailbox));
  }

  private gateOf(name: string): Gate | undefined {
    const gate = this.gates.get(name);
    if (gate !== undefined) return gate;
    const pace = this.throttles.of(name);
    return pace && this.open(name, pace);
  }

  /** Call when a task has stopped running. */
  ended(slot: number): void {
    if (this.gates.size === 0) return;
    const { tasks, mailboxes } = this.options.state;
    this.gates.get(mailboxes.name(tasks.mailbox[slot]!))?.ended(slot);
  }

  /** Call when the holder of a task is told to abort. The lease keeps counting against a concurrency limit. */
  aborted(slot: number): void {
    const { state, holders, clock, abortGraceMs = ABORT_GRACE_MS } = this.options;
    const gate = this.gate(state.tasks.mailbox[slot]!);
    if (!gate?.limitsRunning) return;
    const key = leaseKey(holders.leaseOf(slot));
    gate.runs(key);
    this.stopping.set(key, { mailbox: gate.name, grace: clock.after(abortGraceMs, () => this.release(key)) });
  }

  /** Call when a worker has settled a lease, which may have been aborted. */
  settled(lease: LeaseName): void {
    if (this.stopping.size > 0) this.release(leaseKey(lease));
  }

  private release(key: string): void {
    const stopping = this.stopping.get(key);
    if (!stopping) return;
    stopping.grace.cancel();
    this.stopping.delete(key);
    const gate = this.gates.get(stopping.mailbox);
    gate?.ended(key);
    // Deferred, because the caller may be in the middle of a batch of settlements.
    this.options.clock.soon(() => gate?.look());
  }

  private open(name: string, pace: Pace): Gate {
    const { state } = this.options;
    if (this.gates.size >= this.many) {
      for (const [known, gate] of this.gates)
        if (state.mailboxes.find(known) < 0 && gate.isIdle()) this.gates.delete(known);
      this.many = Math.max(MANY, this.gates.size * 2);
    }
    const gate = new Gate(name, pace, this.options);
    this.gates.set(name, gate);
    return gate;
  }

  /** Replaces the throttles. Tasks that are already running count against the new ones. */
  private change(throttles: Throttles): void {
    const { state, holders } = this.options;
    this.throttles = throttles;
    this.gates.clear();
    if (throttles.empty) return;
    for (const slot of state.tasks.slots()) {
      if (holders.isHeld(slot)) this.gate(state.tasks.mailbox[slot]!)?.runs(slot);
    }
    for (const [key, { mailbox }] of this.stopping) this.gateOf(mailbox)?.runs(key);
  }
}

function leaseKey({ order, tag, delivery }: LeaseName): string {
  return `${order}/${tag}/${delivery}`;
}

/** Limits the tasks of one mailbox. */
export class Gate {
  readonly name: string;
  private readonly pace: Pace;
  private readonly starts: readonly Starts[];
  private readonly options: ThrottlingOptions;
  /** Slots of running tasks, and keys of aborted leases whose handlers may still be running. */
  private readonly running = new Set<number | string>();
  private waits = false;

  constructor(name: string, pace: Pace, options: ThrottlingOptions) {
    this.name = name;
    this.pace = pace;
    this.options = options;
    this.starts = pace.starts.map((starts) => new Starts(starts));
  }

  /** Whether the number of running tasks is limited. */
  get limitsRunning(): boolean {
    return this.pace.running < Infinity;
  }

  /** Milliseconds until another task may start; `Infinity` if a running task must end first. */
  wait(): number {
    if (this.running.size >= this.pace.running) return Infinity;
    const now = this.options.clock.elapsed();
    return Math.max(0, ...this.starts.map((starts) => starts.wait(now)));
  }

  /** Whether the gate has no state worth keeping. */
  isIdle(): boolean {
    const now = this.options.clock.elapsed();
    return this.running.size === 0 && this.starts.every((starts) => starts.recent(now) === 0);
  }

  /**
   * Whether another task may start now. If a rate limit blocks it, schedules a dispatch for when the limit allows it.
   */
  passes(): boolean {
    const ms = this.wait();
    if (ms > 0 && ms < Infinity && !this.waits) {
      this.waits = true;
      this.options.clock.after(ms, () => {
        this.waits = false;
        this.look();
      });
    }
    return ms === 0;
  }

  /** Counts the start of a task. */
  began(): void {
    for (const starts of this.starts) starts.add(this.options.clock.elapsed());
  }

  /** Counts a task that runs until {@link ended}. */
  runs(task: number | string): void {
    if (this.limitsRunning) this.running.add(task);
  }

  ended(task: number | string): void {
    this.running.delete(task);
  }

  /** Dispatches the gate's mailbox. */
  look(): void {
    const { state, look } = this.options;
    const mailbox = state.mailboxes.find(this.name);
    if (mailbox >= 0) look(mailbox);
  }
}
