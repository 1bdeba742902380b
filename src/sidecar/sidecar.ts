import { PermanentError, TaskSuspended } from '../client/tasks/failures.ts';
import type { Hub, ReceivedTask, TaskContext, Worker } from '../client/index.ts';
import { backoff } from '../std/backoff.ts';
import type { Clock } from '../std/clock.ts';
import { sleep } from '../std/clock.ts';
import { messageOf } from '../std/errors.ts';
import type { Description } from './card.ts';
import { describeServer } from './card.ts';
import { permanentFailure } from './failures.ts';
import { OpenTasks } from './open-tasks.ts';
import { serverFetch, Unavailable } from './server-fetch.ts';
import { A2aServer } from './server.ts';
import type { Scope } from './task-ids.ts';
import { ServerIds } from './task-ids.ts';
import { TaskRelay } from './task-relay.ts';
import { withDeadline } from './timers.ts';

/** Options of a {@link Sidecar}. */
export interface SidecarOptions extends Scope {
  /** The base URL of the server, or the URL of its card. */
  readonly url: URL;
  /** Returns the headers for a request to the server, such as credentials. */
  readonly headers: () => Readonly<Record<string, string>>;
  /** Replaces the description in the server's card. */
  readonly description: string | undefined;
  /** Whether a 429 of the server holds the mailbox. */
  readonly holdMailbox: boolean;
  readonly hub: Pick<Hub, 'getTask'>;
  readonly clock: Clock;
  readonly warn: (message: string) => void;
}

const HEALTH_INTERVAL_MS = 5_000;
/** Long, because an agent that blocks its event loop is busy, and not broken. */
const HEALTH_TIMEOUT_MS = 30_000;
const RECONNECT = { initialMs: 50, maxMs: 2_000 };

/** Puts an A2A server behind a mailbox. The server's card is its health check. */
export class Sidecar implements AsyncDisposable {
  readonly #options: SidecarOptions;
  readonly #fetch: typeof fetch;
  readonly #ids: ServerIds;
  readonly #openTasks: OpenTasks;
  /** Set before the first task is delivered. */
  #server: A2aServer | undefined;
  /** Aborted to check the server at once. */
  #suspicion = new AbortController();
  /** Why the last health check failed; empty if it succeeded. */
  #problem = '';
  /** The pause that the server has asked for in the last health check that failed, in milliseconds. */
  #retryAfterMs = 0;

  constructor(options: SidecarOptions) {
    this.#options = options;
    this.#fetch = serverFetch(options.headers, options.clock);
    this.#ids = new ServerIds(options);
    this.#openTasks = new OpenTasks({ ...options, cancel: (id, signal) => this.#server!.cancel(id, signal) });
  }

  /**
   * Keeps a worker attached whenever the server is reachable, until `signal` is aborted. Rejects if the worker does.
   *
   * @param attach starts a worker with the card, whose handler calls {@link handle}; undefined if it was interrupted
   * @param detach closes that worker
   */
  async run(
    attach: (card: Description) => Promise<Worker | undefined>,
    detach: (worker: Worker) => Promise<void>,
    signal: AbortSignal,
  ): Promise<void> {
    const { clock, description } = this.#options;
    for (let failures = 1; !signal.aborted; failures++) {
      if (!(await this.#isHealthy(signal))) {
        await sleep(clock, Math.max(backoff(failures, RECONNECT, 0), this.#retryAfterMs), signal);
        continue;
      }
      failures = 0;
      const worker = await attach(describeServer(this.#server!.card, description));
      if (!worker) return;
      const detached = new AbortController();
      try {
        await Promise.race([worker.closed, this.#whileHealthy(AbortSignal.any([signal, detached.signal]))]);
      } finally {
        detached.abort();
      }
      await detach(worker);
    }
  }

  /** The handler for the tasks of the mailbox. */
  async handle(task: ReceivedTask, context: TaskContext): Promise<unknown> {
    if (task.uploaded)
      throw permanentFailure(`an upload of ${task.size} bytes can't be sent to an A2A server; send a URL`);
    const relay = new TaskRelay(task, context, {
      server: this.#server!,
      ids: this.#ids.of(task.requester),
      clock: this.#options.clock,
      holdMailbox: this.#options.holdMailbox,
    });
    this.#openTasks.delete(task);
    try {
      return await relay.run();
    } catch (error) {
      if (!(error instanceof TaskSuspended || error instanceof PermanentError)) this.#suspicion.abort();
      throw error;
    } finally {
      if (relay.openTaskId !== undefined) this.#openTasks.add(task, relay.openTaskId);
    }
  }

  /** Passes on the last cancels. Call this when all handlers have ended, and before the hub is closed. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.#openTasks.close();
  }

  async #whileHealthy(signal: AbortSignal): Promise<void> {
    signal.addEventListener('abort', () => this.#suspicion.abort());
    while (!signal.aborted) {
      await sleep(this.#options.clock, HEALTH_INTERVAL_MS, this.#suspicion.signal);
      this.#suspicion = new AbortController();
      if (!(await this.#isHealthy(signal))) return;
    }
  }

  async #isHealthy(signal: AbortSignal): Promise<boolean> {
    const { url, clock, warn } = this.#options;
    try {
      this.#server = await withDeadline(clock, HEALTH_TIMEOUT_MS, signal, (deadline) =>
        A2aServer.discover(url, this.#fetch, deadline),
      );
      this.#problem = '';
      return true;
    } catch (error) {
      const problem = messageOf(error);
      if (problem !== this.#problem && !signal.aborted)
        warn(`taking no tasks until the A2A server at ${url.origin}${url.pathname} is available: ${problem}`);
      this.#problem = problem;
      this.#retryAfterMs = error instanceof Unavailable ? (error.retryAfterMs ?? 0) : 0;
      return false;
    }
  }
}
