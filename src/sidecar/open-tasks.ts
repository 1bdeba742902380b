import type { Hub, TaskRef } from '../client/index.ts';
import { hasEnded } from '../client/queries/task-query.ts';
import { backoff } from '../std/backoff.ts';
import type { Clock } from '../std/clock.ts';
import { sleep } from '../std/clock.ts';
import { messageOf } from '../std/errors.ts';
import { withDeadline } from './timers.ts';

/** What {@link OpenTasks} needs. */
export interface OpenTasksDependencies {
  readonly hub: Pick<Hub, 'getTask'>;
  readonly cancel: (serverId: string, signal: AbortSignal) => Promise<void>;
  readonly clock: Clock;
  readonly warn: (message: string) => void;
}

interface OpenTask extends TaskRef {
  readonly serverId: string;
  checks: number;
  dueMs: number;
  failedCancels: number;
}

const MAX_TASKS = 10_000;
const CHECK = { initialMs: 100, maxMs: 30_000 };
const MAX_FAILED_CANCELS = 10;
const CANCEL_TIMEOUT_MS = 10_000;
const CLOSE_MS = 3_000;

/**
 * The server's tasks that outlive their delivery: after a question, a failed attempt or an abort. Each is cancelled
 * when the broker's task has ended. The broker notifies only the holder of a task, and an abort may also mean that
 * another worker continues, so the state of each task is polled.
 */
export class OpenTasks {
  readonly #deps: OpenTasksDependencies;
  readonly #tasks = new Map<string, OpenTask>();
  readonly #closed = new AbortController();
  readonly #checking: Promise<void>;
  #wake = new AbortController();
  #isClosing = false;

  constructor(deps: OpenTasksDependencies) {
    this.#deps = deps;
    this.#checking = this.#checkUntilClosed();
  }

  /** Starts watching a task. Beyond the limit, the oldest task is forgotten. */
  add({ mailbox, id }: TaskRef, serverId: string): void {
    if (this.#tasks.size >= MAX_TASKS) this.#tasks.delete(this.#tasks.keys().next().value!);
    this.#tasks.set(id, { mailbox, id, serverId, checks: 0, dueMs: 0, failedCancels: 0 });
    this.#wake.abort();
  }

  /** Stops watching a task, because it was delivered again. */
  delete({ id }: TaskRef): void {
    this.#tasks.delete(id);
  }

  /** Checks the tasks a last time, for a few seconds at most. */
  async close(): Promise<void> {
    this.#isClosing = true;
    this.#wake.abort();
    await Promise.race([this.#checking, sleep(this.#deps.clock, CLOSE_MS, this.#closed.signal)]);
    this.#closed.abort();
  }

  async #checkUntilClosed(): Promise<void> {
    const { clock } = this.#deps;
    for (;;) {
      const isLast = this.#isClosing;
      this.#wake = new AbortController();
      const due = [...this.#tasks.values()].filter(({ dueMs }) => isLast || dueMs <= clock.elapsed());
      // The newest tasks may still be running at the server.
      for (const task of due.reverse()) if (!this.#closed.signal.aborted) await this.#check(task);
      if (isLast) return;
      const nextMs = this.#tasks
        .values()
        .reduce((ms, { dueMs }) => Math.min(ms, dueMs - clock.elapsed()), CHECK.maxMs);
      await sleep(clock, Math.max(nextMs, CHECK.initialMs), this.#wake.signal);
    }
  }

  async #check(task: OpenTask): Promise<void> {
    const { hub, cancel, clock, warn } = this.#deps;
    const { mailbox, id, serverId } = task;
    task.dueMs = clock.elapsed() + backoff(++task.checks, CHECK, 0);
    const isOver = await hub.getTask({ mailbox, id }).then(
      (info) => !info || hasEnded(info.state),
      () => false,
    );
    if (!isOver || this.#tasks.get(id) !== task) return;
    try {
      await withDeadline(clock, CANCEL_TIMEOUT_MS, this.#closed.signal, (signal) => cancel(serverId, signal));
    } catch (error) {
      if (++task.failedCancels === 1)
        warn(`${id} has ended, but the A2A server has not cancelled its task: ${messageOf(error)}`);
      if (task.failedCancels < MAX_FAILED_CANCELS) return;
    }
    if (this.#tasks.get(id) === task) this.#tasks.delete(id);
  }
}
