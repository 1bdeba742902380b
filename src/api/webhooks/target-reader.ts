import { create } from '@bufbuild/protobuf';
import { PermanentError } from '../../client/tasks/failures.ts';
import { HubError, unless } from '../../std/errors.ts';
import type { GetTaskResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { GetTaskRequestSchema, ReadEventsRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Ended } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { EventPage } from '../../wire/native/streams/event-page.ts';
import { isInlineSuccess } from '../../wire/native/tasks/task-answer.ts';
import type { Client } from '../client.ts';
import { identityOf } from '../task-tokens/task-identity.ts';
import type { Reader } from '../tasks/redaction.ts';
import { redactedPage, redactResponse } from '../tasks/redaction.ts';
import type { Subscription } from './subscription.ts';
import { isTarget } from './subscription.ts';

/** Reads the target of a subscription, and makes sure that it is no other task with the same id. */
export class TargetReader {
  readonly #subscription: Subscription;
  readonly #client: Client;
  readonly #hasHistory: boolean;
  readonly #reader: Reader;

  /** @param client may read every task in the namespace of the target */
  constructor(subscription: Subscription, client: Client, hasHistory: boolean) {
    this.#subscription = subscription;
    this.#client = client;
    this.#hasHistory = hasHistory;
    this.#reader = subscription.reader ?? 'agent';
  }

  /**
   * Finds a target that was published after its subscription, and resolves with the time of its acceptance. Rejects with
   * `unavailable` while it may still be published, and resolves with `undefined` if it never was.
   *
   * @param isOverdue whether the publish must have ended by now
   */
  async identify(isOverdue: boolean): Promise<number | undefined> {
    const found = await this.#get();
    const isSame = found && isTarget(found, this.#subscription);
    if (found && isSame) return identityOf(found)!.acceptedAtMs;
    if (!isOverdue) throw new HubError('unavailable', 'the task is not published yet');
    if (found ? isSame === false : this.#hasHistory) return undefined;
    throw noLongerStored();
  }

  /** The events of whichever task has the target's id. See {@link confirm}. */
  async *events(after: number, signal: AbortSignal): AsyncIterable<EventPage> {
    const { mailbox, taskId } = this.#subscription.target;
    const request = create(ReadEventsRequestSchema, { mailbox, taskId, after });
    for await (const page of this.#client.events(request, signal)) yield redactedPage(page, this.#reader);
  }

  /** Returns the target. Call this after reading the first page, because the id could be reused before that read. */
  async confirm(acceptedAtMs: number, firstPage: EventPage): Promise<GetTaskResponse> {
    const found = await this.#get();
    const isSame = found && isTarget(found, this.#subscription, acceptedAtMs);
    if (!found || isSame === false) throw noLongerStored();
    if (isSame || hasOnlyOutcome(firstPage)) return found;
    throw new HubError('unavailable', 'the history does not have the task yet');
  }

  /** Call when the receiver has got the end of the target. */
  delivered({ result }: Ended): void {
    const { mailbox, taskId: id } = this.#subscription.target;
    if (isInlineSuccess(result)) this.#client.releaseResult({ mailbox, id });
  }

  async #get(): Promise<GetTaskResponse | undefined> {
    const { mailbox, taskId } = this.#subscription.target;
    const request = { mailbox, taskId, includeTask: true, includeResult: true, includeHistory: true };
    const found = await unless(['not_found'], this.#client.getTask(create(GetTaskRequestSchema, request)));
    return found && redactResponse(found, this.#reader);
  }
}

/** The error for a target that can't be reported any more. */
export function noLongerStored(): PermanentError {
  return new PermanentError('the task is no longer stored; see history.enabled and history.maxAgeMs');
}

/** Such a page reveals no more than publishing the id again would. */
function hasOnlyOutcome({ events: [first] }: EventPage): boolean {
  return first?.event.case === 'end' && first.event.value.result?.finishedAtMs === 0n;
}
