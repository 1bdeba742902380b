import type { Clock } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import type { OutgoingTask } from '../tasks/messages.ts';
import type { RequestOptions } from './request.ts';
import type { Transfers } from '../transfers/transfers.ts';

interface PendingUpload {
  readonly tasks: readonly OutgoingTask[];
  /** A batch has none, because its other tasks must still be published. */
  readonly cancellation?: AbortController;
}

/** Uploads the payloads of tasks before they are published. */
export class TaskUploads {
  private readonly transfers: Transfers;
  private readonly clock: Clock;
  private readonly pending = new Map<Promise<unknown>, PendingUpload>();

  constructor(transfers: Transfers, clock: Clock) {
    this.transfers = transfers;
    this.clock = clock;
  }

  /** Resolves with the task, which has a reference in place of its upload. */
  store(task: OutgoingTask, limits: Pick<RequestOptions, 'signal' | 'timeoutMs'>): Promise<OutgoingTask> {
    const cancellation = new AbortController();
    const signal = limits.signal
      ? AbortSignal.any([limits.signal, cancellation.signal])
      : cancellation.signal;
    return this.track(this.upload(task, { ...limits, signal }), { tasks: [task], cancellation });
  }

  /** The same for a batch, one upload at a time. */
  storeAll(tasks: readonly OutgoingTask[]): Promise<OutgoingTask[]> {
    const stored = Array.fromAsync(tasks, (task) => this.upload(task, {}));
    return this.track(
      stored.finally(() => tasks.forEach((task) => task.upload?.source.close?.())),
      { tasks },
    );
  }

  /** The mailboxes of the tasks with this id that are being uploaded. */
  mailboxesOf(id: string): string[] {
    const tasks = [...this.pending.values()].flatMap((upload) => upload.tasks);
    return tasks.filter((task) => task.id === id).map(({ to }) => to);
  }

  /**
   * Stops the uploads of a task, or waits for those of its batch. Resolves when their callers have continued, with whether
   * a task was left unpublished. Returns `undefined` if the task is not being uploaded.
   */
  cancel(mailbox: string | undefined, id: string): Promise<boolean> | undefined {
    const matches = (task: OutgoingTask): boolean => task.id === id && task.to === (mailbox ?? task.to);
    const found = [...this.pending].filter(([, { tasks }]) => tasks.some(matches));
    if (found.length === 0) return undefined;
    for (const [, { cancellation }] of found) cancellation?.abort();
    return Promise.allSettled(found.map(([stored]) => stored)).then((outcomes) =>
      outcomes.some(({ status }) => status === 'rejected'),
    );
  }

  /** Resolves when the current uploads have ended, and their callers have continued. */
  whenIdle(): Promise<unknown> {
    return Promise.allSettled(this.pending.keys());
  }

  private track<T>(stored: Promise<T>, upload: PendingUpload): Promise<T> {
    const forget = (): boolean => this.pending.delete(stored);
    this.pending.set(stored, upload);
    stored.then(forget, forget);
    return stored;
  }

  private async upload(
    { upload, deriveId, ...task }: OutgoingTask,
    { signal, timeoutMs }: Pick<RequestOptions, 'signal' | 'timeoutMs'>,
  ): Promise<OutgoingTask> {
    if (upload === undefined) return task;
    const controller = new AbortController();
    const stop = (code: HubError['code'], what: string, cause?: unknown): void =>
      controller.abort(
        new HubError(code, `the upload for ${task.to} ${what}, so its task was not published`, { cause }),
      );
    const abort = (): void => stop('cancelled', 'was aborted', signal?.reason);
    const timeOut = (): void => stop('deadline', `did not end within ${timeoutMs} ms`);
    const timer = timeoutMs === undefined ? undefined : this.clock.after(timeoutMs, timeOut);
    signal?.addEventListener('abort', abort);
    try {
      const target = { mailbox: task.to, isResult: false, parentMailbox: task.parent?.mailbox ?? '' };
      const stored = { ...task, payloadRef: await this.transfers.upload(upload, target, controller.signal) };
      return deriveId === undefined ? stored : deriveId(stored);
    } finally {
      timer?.cancel();
      signal?.removeEventListener('abort', abort);
    }
  }
}
