import { create } from '@bufbuild/protobuf';
import type { Clock, Timer } from '../std/clock.ts';
import { HubError, toHubError } from '../std/errors.ts';
import type { TaskEvent as WireEvent } from '../wire/gen/agenthub/v1/broker_pb.ts';
import { Broker, WatchTasksRequestSchema } from '../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskState } from './task-query.ts';
import { receivedTask, stateOf } from './task-query.ts';
import { mayPass } from './failures.ts';
import { guarded } from './guarded.ts';
import type { Logger } from './logger.ts';
import type { ReceivedTask } from './messages.ts';
import type { Session } from './session.ts';

/** How long to wait before asking for further events, in milliseconds. */
const PAUSE_MS = 250;
/** How often to see whether a policy allows it again. */
const BARRED_MS = 5_000;

/** Something that has happened to a task. */
export class TaskEvent {
  /** Unix milliseconds, by the clock of the broker. */
  readonly atMs: number;
  /**
   * What the task is from now on: `queued` or `delayed` when it has arrived, and when an attempt is over and another one
   * will follow; `running` when a worker gets it; then how it has ended.
   */
  readonly state: TaskState;
  readonly id: string;
  readonly mailbox: string;
  readonly type: string;
  readonly requester: string;
  /** The agent that works on it, or has done so until now. */
  readonly executor: string;
  /** The attempt that this is about, from 1. */
  readonly attempt: number;
  /** Why an attempt has failed, or the task was given up or cancelled. */
  readonly error: string;
  /** The task itself, when it has arrived. */
  readonly task: ReceivedTask | undefined;

  constructor(event: WireEvent) {
    this.atMs = Number(event.atMs);
    this.state = stateOf(event.state);
    this.id = event.id;
    this.mailbox = event.mailbox;
    this.type = event.type;
    this.requester = event.requester;
    this.executor = event.executor;
    this.attempt = event.attempt;
    this.error = event.error;
    this.task = event.task && receivedTask(event.task, this.atMs);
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

/** Sees what happens to the tasks of a mailbox, without any influence on them. */
export class Watcher {
  readonly mailbox: string;
  /** Resolves after {@link close}. Rejects when the connection has ended for good. */
  readonly closed: Promise<void>;
  private readonly session: Session;
  private readonly options: WatcherOptions;
  private readonly saw: (event: TaskEvent) => void;
  private position = '';
  private timer: Timer | undefined;
  private readonly end = Promise.withResolvers<void>();
  private isClosed = false;
  /** Why the last call has failed; empty if it has not. */
  private trouble = '';

  constructor(
    session: Session,
    mailbox: string,
    handler: (event: TaskEvent) => unknown,
    options: WatcherOptions,
  ) {
    this.session = session;
    this.mailbox = mailbox;
    this.options = options;
    this.saw = guarded(options.logger, `the watcher of ${mailbox}`, handler);
    this.closed = this.end.promise;
    // Programs that ignore `closed` must not end with an unhandled rejection.
    this.closed.catch(() => {});
  }

  /** Begins. Rejects with the broker's refusal. */
  async open(): Promise<void> {
    try {
      await this.look();
    } catch (error) {
      const { code } = toHubError(error);
      if (code !== 'unimplemented') throw error;
      const message = `${this.mailbox} can't be watched: a broker has an earlier version; update it`;
      throw new HubError(code, message, { cause: error });
    }
    this.lookAgain();
  }

  /** Stops watching. */
  close(): void {
    this.isClosed = true;
    this.timer?.cancel();
    this.end.resolve();
  }

  private lookAgain(afterMs = PAUSE_MS): void {
    const { ended } = this.session;
    if (ended !== undefined) this.end.reject(ended);
    if (ended !== undefined || this.isClosed) return;
    this.timer = this.options.clock.after(afterMs, () => {
      this.look().then(
        () => {
          this.trouble = '';
          this.lookAgain();
        },
        (error: unknown) => this.failed(toHubError(error)),
      );
    });
  }

  private async look(): Promise<void> {
    const { types, callMs, logger } = this.options;
    const { mailbox, position: after } = this;
    const request = create(WatchTasksRequestSchema, { mailbox, types: [...types], after });
    const { events, next, incomplete } = await this.session.call(Broker.method.watchTasks, request, callMs);
    this.position = next;
    if (incomplete) logger.warn({ mailbox }, `not all that has happened in ${mailbox} was seen`);
    for (const event of events) if (!this.isClosed) this.saw(new TaskEvent(event));
  }

  private failed(why: HubError): void {
    const { mailbox, trouble, session } = this;
    this.trouble = why.message;
    if (why.message !== trouble && session.ended === undefined)
      this.options.logger.warn(
        { mailbox, code: why.code },
        `${mailbox} can't be watched now: ${why.message}`,
      );
    this.lookAgain(mayPass(why) ? PAUSE_MS : BARRED_MS);
  }
}
