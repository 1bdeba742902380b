import { create } from '@bufbuild/protobuf';
import type { Clock, Timer } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import { toHubError } from '../../std/errors.ts';
import type { TaskEvent as WireEvent } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { Broker, WatchTasksRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskState } from '../queries/task-query.ts';
import { receivedTask, stateOf } from '../queries/task-query.ts';
import { isTemporary } from '../tasks/failures.ts';
import { guarded } from '../async/guarded.ts';
import type { Logger } from '../base/logger.ts';
import type { Downloader, ReceivedTask } from '../tasks/messages.ts';
import type { Session } from '../session/session.ts';

/** The polling interval, in milliseconds. */
const POLL_MS = 250;
/** The polling interval after an error that is not temporary, such as a denial by a policy. */
const DENIED_RETRY_MS = 5_000;

/** A state change of a task. */
export class TaskEvent {
  /** Unix milliseconds, by the clock of the broker. */
  readonly atMs: number;
  /**
   * The new state: `queued` or `delayed` after a publish and before a retry, `running` after a delivery, and finally
   * the outcome.
   */
  readonly state: TaskState;
  readonly id: string;
  readonly mailbox: string;
  readonly type: string;
  readonly requester: string;
  /** The agent to which the task is leased, or was leased until this event. */
  readonly executor: string;
  /** The attempt number, from 1. */
  readonly attempt: number;
  /** Why the attempt failed, or the task was dead-lettered or cancelled. */
  readonly error: string;
  /** The task itself, in its first event. */
  readonly task: ReceivedTask | undefined;

  constructor(event: WireEvent, downloader: Downloader) {
    this.atMs = Number(event.atMs);
    this.state = stateOf(event.state);
    this.id = event.id;
    this.mailbox = event.mailbox;
    this.type = event.type;
    this.requester = event.requester;
    this.executor = event.executor;
    this.attempt = event.attempt;
    this.error = event.error;
    this.task = event.task && receivedTask(event.task, this.atMs, downloader);
  }
}

/** Options of {@link Watcher}. */
export interface WatcherOptions {
  readonly types: readonly string[];
  readonly clock: Clock;
  readonly logger: Logger;
  /** How long a call may take, in milliseconds. */
  readonly callMs: number;
}

/** Polls the task events of a mailbox, without affecting the tasks. */
export class Watcher {
  readonly mailbox: string;
  /** Resolves after {@link close}. Rejects when the session has ended. */
  readonly closed: Promise<void>;
  private readonly session: Session;
  private readonly options: WatcherOptions;
  private readonly onEvent: (event: TaskEvent) => void;
  private position = '';
  private timer: Timer | undefined;
  private readonly end = Promise.withResolvers<void>();
  private isClosed = false;
  /** The error message of the last call; empty if it succeeded. */
  private lastError = '';

  constructor(
    session: Session,
    mailbox: string,
    handler: (event: TaskEvent) => unknown,
    options: WatcherOptions,
  ) {
    this.session = session;
    this.mailbox = mailbox;
    this.options = options;
    this.onEvent = guarded(options.logger, `the watcher of ${mailbox}`, handler);
    this.closed = this.end.promise;
    // Programs that ignore `closed` must not end with an unhandled rejection.
    this.closed.catch(() => {});
  }

  /** Starts watching. Rejects with the broker's refusal. */
  async open(): Promise<void> {
    await this.poll();
    this.schedulePoll();
  }

  /** Stops watching. */
  close(): void {
    this.isClosed = true;
    this.timer?.cancel();
    this.end.resolve();
  }

  private schedulePoll(afterMs = POLL_MS): void {
    const { ended } = this.session;
    if (ended !== undefined) this.end.reject(ended);
    if (ended !== undefined || this.isClosed) return;
    this.timer = this.options.clock.after(afterMs, () => {
      this.poll().then(
        () => {
          this.lastError = '';
          this.schedulePoll();
        },
        (error: unknown) => this.failed(toHubError(error)),
      );
    });
  }

  private async poll(): Promise<void> {
    const { types, callMs, logger } = this.options;
    const { mailbox, position: after } = this;
    const request = create(WatchTasksRequestSchema, { mailbox, types: [...types], after });
    const { events, next, incomplete } = await this.session.call(Broker.method.watchTasks, request, callMs);
    this.position = next;
    if (incomplete) logger.warn({ mailbox }, `some task events of ${mailbox} were missed`);
    for (const event of events)
      if (!this.isClosed) this.onEvent(new TaskEvent(event, this.session.transfers));
  }

  private failed(why: HubError): void {
    const { mailbox, lastError, session } = this;
    this.lastError = why.message;
    if (why.message !== lastError && session.ended === undefined)
      this.options.logger.warn(
        { mailbox, code: why.code },
        `${mailbox} can't be watched now: ${why.message}`,
      );
    this.schedulePoll(isTemporary(why) ? POLL_MS : DENIED_RETRY_MS);
  }
}
