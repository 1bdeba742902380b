import { TaskFailedError } from '../../../client/tasks/failures.ts';
import type { TaskProgress } from '../../../client/index.ts';
import { TaskResult } from '../../../client/tasks/messages.ts';
import { sleep } from '../../../std/clock.ts';
import { BoundedCache } from '../../../std/collections/bounded-cache.ts';
import type { SessionClient, TaskRef } from '../broker-client.ts';
import type { ToolTask } from '../cards/card-tool.ts';
import { newTaskId } from './task-id.ts';
import type { Question, Reached, Waiter } from './task-runner.ts';
import { notOpen, POLL_MS, questionOf, TaskRunner } from './task-runner.ts';

/** Bytes of returned results that are cached, because results that are too large to keep exist nowhere else. */
const CACHE_BYTES = 32 * 1024 * 1024;
/** Bytes that a cached result counts for besides its payload. */
const ENTRY_BYTES = 4096;
/** How long an identical call counts as a retry of a cancelled one. After that, the result may be stale. */
const RETRY_MS = 10 * 60_000;

/** A task that this process has published, and whose result the model does not have yet. */
interface OpenTask {
  readonly to: string;
  /** The mailbox and payload, to recognize a retried call. */
  readonly key: string;
  readonly result: Promise<TaskResult>;
  readonly request: AbortController;
  readonly waiters: Set<Waiter>;
  progress?: TaskProgress;
  hasEnded: boolean;
  /** Until when an identical call counts as a retry of the cancelled call that published the task. */
  retryUntilMs: number;
}

/**
 * The runner of `agenthub mcp`. It requests its tasks through a session, and remembers them until the model has their
 * results. The broker keeps those results, too, so that a restarted server can wait for them like any other runner.
 */
export class SessionTaskRunner extends TaskRunner<SessionClient> {
  override readonly timeoutAdvice = 'repeat the call with the same arguments to wait for it again.';
  private readonly open = new Map<string, OpenTask>();
  private readonly returned = new BoundedCache<TaskResult>(
    CACHE_BYTES,
    ({ uploaded, size }) => (uploaded ? 0 : size) + ENTRY_BYTES,
  );

  /** Publishes a task, and returns its id. If an identical task was recently abandoned, returns its id instead. */
  override publish(broker: SessionClient, { to, payload, contentType }: ToolTask): Promise<string> {
    const key = JSON.stringify([to, payload, contentType]);
    for (const [id, task] of this.open) {
      if (task.key !== key || task.retryUntilMs <= this.clock.now()) continue;
      task.retryUntilMs = 0;
      return Promise.resolve(id);
    }
    const id = newTaskId(to);
    const request = new AbortController();
    const onProgress = (progress: TaskProgress): void => {
      task.progress = progress;
      for (const waiter of task.waiters) waiter.onProgress(progress);
    };
    const result = broker
      .request({ to, id, payload, contentType, keepResult: true }, { signal: request.signal, onProgress })
      .catch((error: unknown) => {
        if (error instanceof TaskFailedError) return error.result;
        this.open.delete(id);
        throw error;
      });
    const task: OpenTask = {
      to,
      key,
      result,
      request,
      waiters: new Set(),
      hasEnded: false,
      retryUntilMs: 0,
    };
    result.then(() => (task.hasEnded = true)).catch(() => {});
    this.open.set(id, task);
    return Promise.resolve(id);
  }

  override abandon(id: string): void {
    const task = this.open.get(id);
    if (task !== undefined) task.retryUntilMs = this.clock.now() + RETRY_MS;
  }

  override unread(): { readonly id: string; readonly to: string }[] {
    return [...this.open].filter(([, { hasEnded }]) => hasEnded).map(([id, { to }]) => ({ id, to }));
  }

  override mailboxOf(id: string): string | undefined {
    return super.mailboxOf(id) ?? this.open.get(id)?.to;
  }

  override async wait(broker: SessionClient, named: TaskRef, waiter: Waiter): Promise<Reached | undefined> {
    const { id } = named;
    const task = this.open.get(id);
    // A call of the SDK waits while the broker is down, which may take longer than the waiter has.
    const stopped = new Promise<undefined>((resolve) => {
      if (waiter.signal.aborted) resolve(undefined);
      waiter.signal.addEventListener('abort', () => resolve(undefined));
    });
    if (task === undefined)
      return this.returned.get(id) ?? Promise.race([super.wait(broker, named, waiter), stopped]);
    if (task.progress !== undefined) waiter.onProgress(task.progress);
    task.waiters.add(waiter);
    const asked = this.pollQuestion(broker, id, task, waiter);
    const reply = await Promise.race([task.result, asked, stopped]).finally(() =>
      task.waiters.delete(waiter),
    );
    if (reply instanceof TaskResult) {
      this.open.delete(id);
      this.returned.set(id, reply);
    }
    return reply;
  }

  override async cancel(broker: SessionClient, id: string): Promise<void> {
    const task = this.open.get(id);
    if (task === undefined) return super.cancel(broker, id);
    const named = { id, mailbox: task.to };
    let outcome = await broker.cancel(named);
    if (outcome === 'not_found') {
      // The publish is being retried. Stop that, and cancel a try that may have been accepted meanwhile.
      task.request.abort();
      outcome = (await broker.cancel(named)) === 'too_late' ? 'too_late' : 'cancelled';
    }
    if (outcome === 'cancelled') return void this.open.delete(id);
    throw notOpen(id, outcome);
  }

  /** The broker pushes results, but not questions. A lookup fails while the broker is down, which the request outlasts. */
  private async pollQuestion(
    broker: SessionClient,
    id: string,
    task: OpenTask,
    waiter: Waiter,
  ): Promise<Question | undefined> {
    while (task.waiters.has(waiter)) {
      const question = await broker
        .getTask({ mailbox: task.to, id })
        .then((info) => questionOf(broker, info, waiter))
        .catch(() => undefined);
      if (question !== undefined) return question;
      await sleep(this.clock, POLL_MS);
    }
    return undefined;
  }
}
