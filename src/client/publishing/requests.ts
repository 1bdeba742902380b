import type { Context } from '@opentelemetry/api';
import { BROADCAST } from '../../core/mailbox-name.ts';
import type { Timer } from '../../std/clock.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import { HubError } from '../../std/errors.ts';
import type { Inbox } from './inbox.ts';
import type { OutgoingTask, TaskResult } from '../tasks/messages.ts';
import { durabilityNumber } from '../tasks/messages.ts';
import type { RetryPredicate, TaskHandle } from '../session/publisher.ts';
import { QuestionResponder } from './question-responder.ts';
import type { RequestOptions } from './request.ts';
import { Request } from './request.ts';
import { Semaphore } from '../async/semaphore.ts';
import { ProgressReaders } from '../events/progress-readers.ts';
import { TaskPoller } from '../events/task-poller.ts';
import type { TaskInfo } from '../queries/task-query.ts';
import type { WaitWarnings } from '../queries/wait-warnings.ts';
import type { StreamDependencies } from '../session/stream-dependencies.ts';

/** Maximum concurrent task lookups by requests. Thousands would overload the broker. */
const MAX_LOOKUPS = 8;
/** When a request first checks why it waits, and the longest interval of later checks. */
const FIRST_CHECK_MS = 10_000;
const MAX_CHECK_INTERVAL_MS = 60_000;

/** The dependencies of {@link Requests}. */
export interface RequestsDependencies extends StreamDependencies {
  readonly waitWarnings: WaitWarnings;
  readonly inboxOf: (requester: string) => Inbox;
  /** Publishes a task; its span is a child of `parent`. */
  readonly publish: (
    task: OutgoingTask,
    durability: number,
    retry: RetryPredicate,
    parent?: Context,
  ) => Promise<TaskHandle>;
  readonly lookUp: (task: OutgoingTask, includeResult: boolean) => Promise<TaskInfo | undefined>;
}

/** The pending requests of a connection, and the limits that they share. */
export class Requests {
  private readonly deps: RequestsDependencies;
  private readonly pending = new ChurnMap<number, Request>();
  private lastNumber = 0;
  /** Abandoned requests whose late results have not yet been discarded. */
  private readonly abandoned = new Set<Promise<void>>();
  private readonly lookupLimit = new Semaphore(MAX_LOOKUPS);
  private readonly poller: TaskPoller;
  private readonly progressReaders: ProgressReaders;

  constructor(deps: RequestsDependencies) {
    this.deps = deps;
    this.poller = new TaskPoller(deps.clock);
    this.progressReaders = new ProgressReaders(deps);
  }

  /**
   * Publishes a task and waits for its result. Rejects as `Hub.request` does.
   *
   * @param onPublish called with the publish, which may outlast the request
   */
  async run(
    task: OutgoingTask,
    options: RequestOptions,
    parent?: Context,
    onPublish?: (published: Promise<TaskHandle>) => void,
  ): Promise<TaskResult> {
    const durability = durabilityNumber(options.durability);
    const { to: mailbox, id, requester } = task;
    if (mailbox === BROADCAST) {
      throw new HubError('invalid', 'a broadcast has many results; publish it and read results()', {
        field: 'task.to',
      });
    }
    const { clock, logger, session, inboxOf, publish, lookUp, waitWarnings } = this.deps;
    const answersQuestions = options.onQuestion !== undefined;
    const request = new Request(task, options, {
      clock,
      logger,
      inbox: inboxOf(requester),
      publish: (retry) => publish(task, durability, retry, parent),
      cancel: (why) => session.cancelCalls.cancel(mailbox, id, why, true),
      lookupLimit: this.lookupLimit,
      poller: this.poller,
      progressReaders: this.progressReaders,
      proxyCuts: session.proxyCuts,
      lookUp: (includeResult) => lookUp(task, includeResult),
      explainWait: () => waitWarnings.explain({ mailbox, id }, answersQuestions),
      responder: options.onQuestion && new QuestionResponder({ mailbox, id }, options.onQuestion, this.deps),
      abandoned: this.abandoned,
    });
    onPublish?.(request.published);
    const number = ++this.lastNumber;
    this.pending.set(number, request);
    // The question of a sub-task appears at its root.
    const expectsQuestions = answersQuestions || (task.hasDerivedId === true && !task.parent!.detached);
    // The check repeats, because a task may ask a question or lose its worker at any time.
    const checkAfter = (ms: number): Timer =>
      clock.after(ms, () => {
        void waitWarnings.check('request', { mailbox, id }, expectsQuestions);
        warningTimer = checkAfter(Math.min(2 * ms, MAX_CHECK_INTERVAL_MS));
      });
    let warningTimer = checkAfter(FIRST_CHECK_MS);
    try {
      return await request.result();
    } finally {
      warningTimer.cancel();
      this.pending.delete(number);
    }
  }

  /** Checks that the broker still knows the tasks of all pending requests. Call for each new connection. */
  verifyTasks(): void {
    for (const request of this.pending.values()) request.verifyTask();
  }

  /** Resolves when the late results of the requests that were abandoned so far have been discarded. */
  whenAbandonedEnded(): Promise<unknown> {
    return Promise.all(this.abandoned);
  }
}
