import { CircuitBreaker } from '../../../core/circuit-breaker.ts';
import { withoutPartition } from '../../../core/placement/rules.ts';
import type { ShardMap } from '../../../core/placement/shard-map.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { Clock, Timer } from '../../../std/clock.ts';
import { keysOf } from '../base/task-fields.ts';
import type { TaskTimers } from './task-timers.ts';
import { DueTasks } from './due-tasks.ts';
import type { Throttling } from './throttling.ts';

/** The time between two probes of a mailbox, which its partitions share, and the longest one of a partition. */
const PROBE_INTERVAL_MS = 1000;
const MAX_PROBE_INTERVAL_MS = 16_000;
/** While new tasks succeed, so many failures of a task are taken as sporadic. Its retries then wait for no others. */
const SPORADIC_FAILURES = 2;

/** The failures of one task since its last finished step. */
export interface Postponement {
  /** The time of the first failure, on the monotonic clock. */
  readonly since: number;
  readonly failures: number;
  readonly error: string;
}

interface PostponedTask extends Postponement {
  readonly mailbox: string;
  /** Whether its turn has come since its last failure. */
  isAdmitted: boolean;
}

/** There are two breakers, so that tasks which fail again and again, such as those of one customer, hold up no others. */
interface MailboxOutage {
  /** Counts the first failure of each task, and limits all starts at the mailbox's gate. */
  readonly starts: CircuitBreaker;
  /** Counts all failures, but only the progress of postponed tasks, and limits only these tasks. */
  readonly retries: CircuitBreaker;
  readonly due: DueTasks;
  timer?: Timer;
}

/** Options of {@link Outages}. */
export interface OutagesOptions {
  readonly state: ShardState;
  readonly shardMap: ShardMap;
  readonly throttling: Throttling;
  readonly timers: TaskTimers;
  readonly delivery: { readonly backoffMaxMs: number; readonly maxOutageMs: number };
  readonly clock: Clock;
}

/**
 * Paces the mailboxes whose handlers have found a service unavailable. Nothing of this is in the log: a new owner
 * learns of the outage from the next failures, and measures its duration from then.
 */
export class Outages {
  private readonly options: OutagesOptions;
  private readonly tasks = new Map<number, PostponedTask>();
  private readonly mailboxes = new Map<string, MailboxOutage>();

  constructor(options: OutagesOptions) {
    this.options = options;
  }

  /** Whether there is nothing that a success could change. */
  get isEmpty(): boolean {
    return this.tasks.size === 0 && this.mailboxes.size === 0;
  }

  /** The failures of the task, if it has been postponed since its last finished step. */
  of(slot: number): Postponement | undefined {
    return this.tasks.get(slot);
  }

  /** Whether the task is in the delay after such a failure, or waits for its turn to probe. */
  isPostponed(slot: number): boolean {
    return this.tasks.get(slot)?.isAdmitted === false;
  }

  /** Counts a failure of the task. Returns its failures, unless it has been postponed for the longest time. */
  failed(slot: number, error: string): Postponement | undefined {
    const { clock, delivery } = this.options;
    if (delivery.maxOutageMs === 0) return undefined;
    const now = clock.elapsed();
    const { since = now, failures = 0 } = this.tasks.get(slot) ?? {};
    const task = { since, failures: failures + 1, error, mailbox: this.mailboxOf(slot), isAdmitted: false };
    this.tasks.set(slot, task);
    const outage = this.mailboxes.get(task.mailbox) ?? this.begin(task.mailbox);
    if (failures === 0) outage.starts.failed(now);
    outage.retries.failed(now);
    return now - since <= delivery.maxOutageMs ? task : undefined;
  }

  /** Call when the task has shown that the service works. Dispatch its mailbox afterwards. */
  succeeded(slot: number): void {
    if (this.isEmpty) return;
    this.mailboxes.get(this.mailboxOf(slot))?.starts.succeeded(this.options.clock.elapsed());
    this.progressed(slot);
  }

  /** Call when the task has finished a step. For a postponed task, that is usually the step that had failed. */
  progressed(slot: number): void {
    const task = this.tasks.get(slot);
    const outage = task && this.mailboxes.get(task.mailbox);
    this.clear(slot);
    if (!outage) return;
    outage.retries.succeeded(this.options.clock.elapsed());
    this.admit(outage);
  }

  /** Call when a task is due. If the result is true, the task's timer fires again when its turn has come. */
  withholds(slot: number): boolean {
    const task = this.tasks.size === 0 ? undefined : this.tasks.get(slot);
    if (!task || task.isAdmitted) return false;
    const outage = this.mailboxes.get(task.mailbox);
    this.options.timers.expiry(slot);
    if (outage?.due.has(slot)) return true;
    if (
      !outage ||
      (task.failures <= SPORADIC_FAILURES && !outage.starts.isOpen(this.options.clock.elapsed()))
    ) {
      task.isAdmitted = true;
      return false;
    }
    outage.due.add(slot, keysOf(this.options.state, slot).fairnessKey);
    this.admit(outage);
    return true;
  }

  /** Call when the task begins a wait, has ended, or leaves the shard. */
  clear(slot: number): void {
    const task = this.tasks.size === 0 ? undefined : this.tasks.get(slot);
    if (!task) return;
    this.tasks.delete(slot);
    this.mailboxes.get(task.mailbox)?.due.delete(slot);
  }

  /** Forgets the mailboxes whose outage is over. */
  prune(): void {
    const { clock, throttling } = this.options;
    for (const [mailbox, { starts, retries, due, timer }] of this.mailboxes) {
      if (due.size > 0 || !starts.isIdle(clock.elapsed()) || !retries.isIdle(clock.elapsed())) continue;
      timer?.cancel();
      this.mailboxes.delete(mailbox);
      throttling.setBreaker(mailbox, undefined);
    }
  }

  /** Stops all timers. */
  close(): void {
    for (const { timer } of this.mailboxes.values()) timer?.cancel();
  }

  private begin(mailbox: string): MailboxOutage {
    const { shardMap, delivery, throttling } = this.options;
    const partitions = shardMap.partitions(withoutPartition(mailbox)).length;
    const intervalMs = Math.min(PROBE_INTERVAL_MS * partitions, MAX_PROBE_INTERVAL_MS, delivery.backoffMaxMs);
    // Postponed tasks leave every second probe to new tasks.
    const [starts, retries] = [new CircuitBreaker(intervalMs), new CircuitBreaker(2 * intervalMs)];
    const outage = { starts, retries, due: new DueTasks() };
    this.mailboxes.set(mailbox, outage);
    throttling.setBreaker(mailbox, starts);
    return outage;
  }

  private admit(outage: MailboxOutage): void {
    const { clock, timers } = this.options;
    const { retries, due } = outage;
    const now = clock.elapsed();
    outage.timer?.cancel();
    while (due.size > 0 && retries.wait(now) === 0) {
      const slot = due.take();
      retries.started(now);
      this.tasks.get(slot)!.isAdmitted = true;
      timers.after(slot, 0);
    }
    if (due.size > 0) outage.timer = clock.after(retries.wait(now), () => this.admit(outage));
  }

  private mailboxOf(slot: number): string {
    const { mailboxes, tasks } = this.options.state;
    return mailboxes.name(tasks.mailbox[slot]!);
  }
}
