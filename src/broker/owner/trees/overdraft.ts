import { namespaceOf } from '../../../core/namespace.ts';
import type { TaskName } from '../../../core/task-name.ts';
import type { Log } from '../../../log/log.ts';
import type { Clock } from '../../../std/clock.ts';
import { RESERVED_SHARE } from '../../../log/log.ts';
import { taskKey } from '../../../core/task-name.ts';

/** The limits of one account. An account without sub-tasks takes one of any size. */
const MAX_TASKS = 64;
const MAX_BYTES = 4 * 1024 * 1024;

/** How long a detached sub-task or a survivor counts after the end of its root, in milliseconds. Its own end may never be reported. */
const DETACHED_MS = 600_000;

/** A sub-task that is accepted although a limit on the backlog is reached. */
export interface OverdraftTask extends TaskName {
  /** The number of its ancestors. */
  readonly depth: number;
  readonly bytes: number;
}

/** Options of {@link Overdraft}. */
export interface OverdraftOptions {
  readonly log: Pick<Log, 'usage' | 'shared' | 'shards'>;
  readonly shard: number;
  readonly clock: Pick<Clock, 'elapsed'>;
}

/**
 * Lets a bounded number of sub-tasks exceed the limits on the backlog. Otherwise a backlog of tasks that delegate would
 * never shrink.
 *
 * Each namespace has an account for each depth. So a sub-task that delegates does not wait for its own account: the deepest
 * sub-tasks end, and make room for the next. The accounts are only in memory, and a new owner starts with empty ones.
 */
export class Overdraft {
  private readonly options: OverdraftOptions;
  private readonly accounts = new Map<string, { tasks: number; bytes: number }>();
  /** The unfinished sub-tasks, by the slot of their root and their name. */
  private readonly trees = new Map<number, Map<string, OverdraftTask>>();
  /** The sub-tasks that have outlived their roots, by name, oldest first, with the time until which they count. */
  private readonly orphans = new Map<string, OverdraftTask & { readonly until: number }>();

  constructor(options: OverdraftOptions) {
    this.options = options;
  }

  /** Whether the account of a sub-task has room for it. `root` is the slot of its root. */
  allows(root: number, task: OverdraftTask): boolean {
    for (const orphan of this.orphans.values()) {
      if (orphan.until > this.options.clock.elapsed()) break;
      this.orphanEnded(orphan);
    }
    const account = this.accounts.get(accountName(task));
    if (!account) return true;
    // A few trees whose sub-tasks can't end, for example without a worker, must not block the others.
    const isFirstOfTree = !this.trees
      .get(root)
      ?.values()
      .some(({ depth }) => depth === task.depth);
    const factor = isFirstOfTree ? 2 : 1;
    return account.tasks < factor * MAX_TASKS && account.bytes + task.bytes <= factor * this.maxBytes;
  }

  /** Counts a sub-task in the tree of the root in this slot. */
  add(root: number, task: OverdraftTask): void {
    this.trees.set(root, (this.trees.get(root) ?? new Map<string, OverdraftTask>()).set(taskKey(task), task));
    this.count(task, 1);
  }

  /** Call when a descendant of the unfinished root in this slot has ended. */
  ended(root: number, name: TaskName): void {
    const tasks = this.trees.get(root);
    const task = tasks?.get(taskKey(name));
    if (!tasks || !task) return;
    this.count(task, -1);
    tasks.delete(taskKey(name));
    if (tasks.size === 0) this.trees.delete(root);
  }

  /** Call when a root has ended, or has left the shard. The sub-tasks that outlive it keep counting. */
  rootEnded(root: number, outlives: (task: TaskName) => boolean): void {
    if (this.trees.size === 0) return;
    const until = this.options.clock.elapsed() + DETACHED_MS;
    for (const [key, task] of this.trees.get(root) ?? []) {
      if (outlives(task) && !this.orphans.has(key)) this.orphans.set(key, { ...task, until });
      else this.count(task, -1);
    }
    this.trees.delete(root);
  }

  /** Call when a sub-task has ended whose root may have ended before. */
  orphanEnded(name: TaskName): void {
    const task = this.orphans.size > 0 ? this.orphans.get(taskKey(name)) : undefined;
    if (task && this.orphans.delete(taskKey(name))) this.count(task, -1);
  }

  private count(task: OverdraftTask, sign: 1 | -1): void {
    const name = accountName(task);
    const { tasks, bytes } = this.accounts.get(name) ?? { tasks: 0, bytes: 0 };
    if (tasks + sign === 0) this.accounts.delete(name);
    else this.accounts.set(name, { tasks: tasks + sign, bytes: bytes + sign * task.bytes });
  }

  /** In a small log, an account takes at most half of the shard's part of the reserve. */
  private get maxBytes(): number {
    const { log, shard } = this.options;
    const reserve = (log.usage(shard).limit * RESERVED_SHARE) / (log.shared ? log.shards : 1);
    return Math.min(MAX_BYTES, reserve / 2);
  }
}

function accountName({ mailbox, depth }: OverdraftTask): string {
  return `${depth} ${namespaceOf(mailbox)}`;
}
