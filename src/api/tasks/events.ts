import { fromBinary, toBinary } from '@bufbuild/protobuf';
import type { Caller } from '../../auth/access-control.ts';
import type { Broker } from '../../broker/broker.ts';
import type { EventsRead, LiveTask } from '../../broker/tasks/live-events.ts';
import { taskNotFound } from '../../broker/tasks/views.ts';
import { sourceMailbox } from '../../core/mailbox-name.ts';
import { HubError, limitReached } from '../../std/errors.ts';
import { FairShares, shareMessage } from '../../core/overload/fair-shares.ts';
import { asBuffer } from '../../wire/codec/bytes.ts';
import type { ReadEventsRequest } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { ReadEventsResponseSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { EventPage } from '../../wire/native/streams/event-page.ts';
import type { NamespaceMapper } from '../../wire/native/namespace-mapper.ts';
import type { Clock } from '../../std/clock.ts';
import { mayReadOutput, refuseOutput } from './output-access.ts';
import type { Reader } from './redaction.ts';
import { readerOf, redactedPage } from './redaction.ts';

/** How often an open reader's credentials and permissions are checked again, in milliseconds. */
const REAUTHORIZE_MS = 1000;

/** A cursor beyond all events of any task, for a reader that wants only progress. */
const AFTER_ALL_EVENTS = 2 ** 32 - 2;

/** How a reader gets its pages. */
export interface ReadOptions {
  /** Adds the task's progress to the pages. A new report causes a page, as an event does. */
  readonly progress?: boolean;
  /** Skips the first page if it would be empty, for a caller that knows the task already. */
  readonly waitsAtFirst?: boolean;
  /** Keeps the results of steps, which takes the permission to read the mailbox. Only without a signal. */
  readonly results?: boolean;
}

/** Streams the events of tasks to callers who may read them. */
export class TaskEvents {
  private readonly eventReaders: FairShares;
  /** Counted apart, so that requests that wait for progress can't keep the readers of events out. */
  private readonly progressReaders: FairShares;
  private readonly broker: Broker;
  private readonly clock: Clock;

  constructor(broker: Broker, clock: Clock, maxReaders: number) {
    this.broker = broker;
    this.clock = clock;
    this.eventReaders = new FairShares(maxReaders);
    this.progressReaders = new FairShares(maxReaders);
  }

  /** The number of open readers of events. */
  get readers(): number {
    return this.eventReaders.total;
  }

  /** See `Client.events`. Without a signal, the iteration ends instead of waiting for an event. */
  async *read(
    request: ReadEventsRequest,
    caller: Caller,
    signal: AbortSignal | undefined,
    { progress = false, waitsAtFirst = false, results = false }: ReadOptions = {},
  ): AsyncGenerator<EventPage> {
    const { broker, clock } = this;
    const { names } = caller;
    const { taskId, progressOnly } = request;
    const mailbox = sourceMailbox(names.qualify(request.mailbox, 'mailbox'));
    const leave = this.admit(progressOnly ? this.progressReaders : this.eventReaders, caller);
    let wake = (): void => {};
    const onAbort = (): void => wake();
    signal?.addEventListener('abort', onAbort);
    try {
      const start = progressOnly ? AFTER_ALL_EVENTS : request.after;
      let after = start;
      let place: LiveTask | undefined;
      let progressAtMs = progress || request.withProgress || progressOnly ? 0 : undefined;
      let checked:
        | { readonly requester: string | undefined; readonly reader: Reader; readonly at: number }
        | undefined;
      while (!isAborted(signal)) {
        const wait = signal !== undefined && (waitsAtFirst || checked !== undefined);
        const read = await new Promise<EventsRead | undefined>((resolve, reject) => {
          wake = () => resolve(undefined);
          broker.events.read(
            { mailbox, id: taskId },
            { after, progressAtMs, wait, withResults: results, hasEvents: after > start, place },
            (error, result) => (error ? reject(error) : resolve(result)),
          );
        });
        if (isAborted(signal)) return;
        if (!read) return refuseUnknown(caller, { mailbox, taskId }, after, clock.now());
        const requester = read.requester ?? checked?.requester;
        if (!checked || checked.requester !== requester || clock.elapsed() - checked.at >= REAUTHORIZE_MS) {
          authorize(caller, mailbox, requester, clock.now());
          if (results && requester !== undefined)
            caller.require({ verb: 'read', resource: mailbox }, 'mailbox');
          const reader = readerOf(caller.currentPermissions(), mailbox, requester ?? '');
          checked = { requester, reader, at: clock.elapsed() };
        }
        const page = redactedPage(read.page, checked.reader);
        const report = progressAtMs === undefined ? undefined : page.progress;
        if (page.count > 0 || !page.isLast) yield page.isLast || report ? unqualified(page, names) : page;
        if (page.isLast || (!signal && page.count === 0)) return;
        after += page.count;
        place = read.place;
        if (report) progressAtMs = Number(report.updatedAtMs);
      }
    } catch (error) {
      throw names.error(error);
    } finally {
      leave();
      signal?.removeEventListener('abort', onAbort);
    }
  }

  /** Counts a reader, and returns the function that releases it. @throws HubError `exhausted` */
  private admit(shares: FairShares, { tenant }: Caller): () => void {
    const isFull = shares.total >= shares.limit;
    if (isFull || !shares.allows(tenant)) {
      this.broker.metrics.limits.of('limits.readers').add();
      const message = isFull
        ? `this broker has ${shares.limit} readers of task events already`
        : shareMessage('the readers of task events');
      throw limitReached('limits.readers', message, 1000);
    }
    shares.add(tenant, 1);
    return () => shares.add(tenant, -1);
  }
}

/** A function, because the compiler assumes that `aborted` does not change across an `await`. */
function isAborted(signal: AbortSignal | undefined): boolean {
  return signal?.aborted === true;
}

function checkCredentials(caller: Caller, now: number): void {
  const message = 'the credentials have expired or were revoked';
  if (!caller.isStillValid()) caller.refuse(new HubError('unauthenticated', message));
  // Every long call outlasts its token, so that is no denial for the audit log. A new call with the token is one.
  if (caller.principal.expiresAt <= now) throw new HubError('unauthenticated', message);
}

/** An unknown `requester` means that the page reveals only the outcome, as republishing the id would. */
function authorize(caller: Caller, mailbox: string, requester: string | undefined, now: number): void {
  checkCredentials(caller, now);
  const permissions = caller.currentPermissions();
  if (requester === undefined && permissions.mayPublishTo(mailbox)) return;
  if (!mayReadOutput(permissions, mailbox, requester ?? '')) refuseOutput(caller, mailbox, requester);
}

function refuseUnknown(
  caller: Caller,
  task: { mailbox: string; taskId: string },
  after: number,
  now: number,
): never {
  checkCredentials(caller, now);
  const permissions = caller.currentPermissions();
  // A caller that has nothing to do with the mailbox must not learn whether the task exists.
  if (!permissions.mayPublishTo(task.mailbox) && !mayReadOutput(permissions, task.mailbox, ''))
    refuseOutput(caller, task.mailbox);
  if (after === 0) throw taskNotFound(task);
  throw new HubError('not_found', `no events of a task ${task.taskId} in ${task.mailbox} are stored`);
}

/** Removes the namespace from a page. Only the end event and a progress report have qualified names. */
function unqualified(page: EventPage, names: NamespaceMapper): EventPage {
  if (names.isDefault) return page;
  const response = names.unqualifyMessage(fromBinary(ReadEventsResponseSchema, page.bytes));
  return new EventPage(
    page.firstNumber,
    page.count,
    page.isLast,
    asBuffer(toBinary(ReadEventsResponseSchema, response)),
  );
}
