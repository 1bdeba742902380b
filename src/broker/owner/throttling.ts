import type { ShardState } from '../../core/shard/state.ts';
import type { MailboxLimits } from '../../core/throttles.ts';
import { RateLimiter, Throttles } from '../../core/throttles.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import type { AbortedLeases } from './aborted-leases.ts';
import { leaseKey } from './aborted-leases.ts';
import type { LeaseTable } from './lease-table.ts';

/** At this many gates, the idle gates of deleted mailboxes are removed; then again each time the number has doubled. */
const MIN_PRUNE_SIZE = 1000;

/** Options of {@link Throttling}. */
export interface ThrottlingOptions {
  readonly state: ShardState;
  readonly leaseTable: LeaseTable;
  /** Returns the current throttles. Each change yields a new object. */
  readonly throttles: () => Throttles;
  /** Dispatches the mailbox. */
  readonly poll: (mailbox: number) => void;
  readonly clock: Clock;
  readonly abortedLeases: AbortedLeases;
}

/**
 * Enforces the throttles of a shard's mailboxes. They are exact across the cluster, because only one broker delivers
 * the tasks of a mailbox. When another broker takes over the shard, the starts of the current period are forgotten.
 * Running tasks still count.
 *
 * An aborted task counts as running for as long as its lease is in {@link AbortedLeases}.
 */
export class Throttling {
  private readonly options: ThrottlingOptions;
  private throttles = Throttles.none;
  private readonly gates = new Map<string, Gate>();
  /** The mailboxes of the aborted leases that count as running, by {@link leaseKey}. */
  private readonly abortedIn = new Map<string, string>();
  private pruneAt = MIN_PRUNE_SIZE;

  constructor(options: ThrottlingOptions) {
    this.options = options;
  }

  /** The gate that the tasks of the mailbox have to pass, or `undefined` if there is none. */
  gate(mailbox: number): Gate | undefined {
    const throttles = this.options.throttles();
    if (throttles !== this.throttles) this.change(throttles);
    return throttles.empty ? undefined : this.gateOf(this.options.state.mailboxes.name(mailbox));
  }

  /** Whether the mailbox is paused. */
  isPaused(mailbox: number): boolean {
    const { throttles, state } = this.options;
    return throttles().of(state.mailboxes.name(mailbox))?.paused === true;
  }

  /** Cancels all timers, which could otherwise keep the process alive for a whole period. */
  close(): void {
    for (const gate of this.gates.values()) gate.close();
  }

  private gateOf(name: string): Gate | undefined {
    const gate = this.gates.get(name);
    if (gate !== undefined) return gate;
    const limits = this.throttles.of(name);
    return limits && this.createGate(name, limits);
  }

  /** Call when a task has stopped running. */
  ended(slot: number): void {
    if (this.gates.size === 0) return;
    const { tasks, mailboxes } = this.options.state;
    this.gates.get(mailboxes.name(tasks.mailbox[slot]!))?.ended(slot);
  }

  /** Call when the holder of a task is told to abort. The lease keeps counting against a concurrency limit. */
  aborted(slot: number): void {
    const { state, leaseTable, abortedLeases, clock } = this.options;
    const gate = this.gate(state.tasks.mailbox[slot]!);
    if (!gate?.limitsRunning) return;
    const lease = leaseTable.leaseOf(slot);
    const key = leaseKey(lease);
    gate.addRunning(key);
    this.abortedIn.set(key, gate.name);
    abortedLeases.whenStopped(lease, leaseTable.isReachable(slot), () => {
      this.abortedIn.delete(key);
      const current = this.gates.get(gate.name);
      current?.ended(key);
      // Deferred, because the caller may be in the middle of a batch of settlements.
      clock.soon(() => current?.poll());
    });
  }

  private createGate(name: string, limits: MailboxLimits): Gate {
    const { state } = this.options;
    if (this.gates.size >= this.pruneAt) {
      for (const [known, gate] of this.gates)
        if (state.mailboxes.find(known) < 0 && gate.isIdle()) this.gates.delete(known);
      this.pruneAt = Math.max(MIN_PRUNE_SIZE, this.gates.size * 2);
    }
    const gate = new Gate(name, limits, this.options);
    this.gates.set(name, gate);
    return gate;
  }

  /** Replaces the throttles. Running tasks and the starts of the current period count against the new ones. */
  private change(throttles: Throttles): void {
    const { state, leaseTable } = this.options;
    this.throttles = throttles;
    for (const [name, gate] of this.gates) {
      gate.close();
      const limits = throttles.of(name);
      if (limits) this.gates.set(name, new Gate(name, limits, this.options, gate));
      else this.gates.delete(name);
    }
    if (throttles.empty) return;
    for (const slot of state.tasks.slots()) {
      if (leaseTable.isHeld(slot)) this.gate(state.tasks.mailbox[slot]!)?.addRunning(slot);
    }
    for (const [key, mailbox] of this.abortedIn) this.gateOf(mailbox)?.addRunning(key);
  }
}

/** Limits the tasks of one mailbox. */
export class Gate {
  readonly name: string;
  private readonly limits: MailboxLimits;
  private readonly rateLimiters: readonly RateLimiter[];
  private readonly options: ThrottlingOptions;
  /** Slots of running tasks, and keys of aborted leases whose handlers may still be running. */
  private readonly running = new Set<number | string>();
  private timer: Timer | undefined;

  constructor(name: string, limits: MailboxLimits, options: ThrottlingOptions, replaced?: Gate) {
    this.name = name;
    this.limits = limits;
    this.options = options;
    this.rateLimiters = limits.starts.map((rate) => new RateLimiter(rate, replaced?.rateLimiters));
  }

  /** Whether the number of running tasks is limited. */
  get limitsRunning(): boolean {
    return this.limits.running < Infinity;
  }

  /** Milliseconds until another task may start; `Infinity` if a running task or a pause must end first. */
  wait(): number {
    if (this.limits.paused || this.running.size >= this.limits.running) return Infinity;
    const now = this.options.clock.elapsed();
    return Math.max(0, ...this.rateLimiters.map((limiter) => limiter.wait(now)));
  }

  /** Whether the gate has no state worth keeping. */
  isIdle(): boolean {
    const now = this.options.clock.elapsed();
    return this.running.size === 0 && this.rateLimiters.every((limiter) => limiter.recent(now) === 0);
  }

  /**
   * Whether another task may start now. If a rate limit blocks it, schedules a dispatch for when the limit allows it.
   */
  allowsStart(): boolean {
    const ms = this.wait();
    if (ms > 0 && ms < Infinity && !this.timer) {
      this.timer = this.options.clock.after(ms, () => {
        this.timer = undefined;
        this.poll();
      });
    }
    return ms === 0;
  }

  /** Counts the start of a task. */
  countStart(): void {
    for (const limiter of this.rateLimiters) limiter.add(this.options.clock.elapsed());
  }

  /** Counts a task that runs until {@link ended}. */
  addRunning(task: number | string): void {
    if (this.limitsRunning) this.running.add(task);
  }

  ended(task: number | string): void {
    this.running.delete(task);
  }

  /** Cancels the dispatch that {@link allowsStart} has scheduled. */
  close(): void {
    this.timer?.cancel();
  }

  /** Dispatches the gate's mailbox. */
  poll(): void {
    const { state, poll } = this.options;
    const mailbox = state.mailboxes.find(this.name);
    if (mailbox >= 0) poll(mailbox);
  }
}
