import { create } from '@bufbuild/protobuf';
import type { Caller } from '../../auth/access-control.ts';
import type { Broker } from '../../broker/broker.ts';
import type { LeaseClaim } from '../../broker/tasks/lease-rpc.ts';
import { checkQualified } from '../../core/namespace.ts';
import { promised, succeeded } from '../../std/done.ts';
import type * as pb from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { ReadEventsRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { EventPage } from '../../wire/native/streams/event-page.ts';
import { joinPages, livePage, PAGE_BYTES } from '../../wire/native/streams/event-page.ts';
import { leaseClaimOf } from '../sessions/lease-claim.ts';
import { auditedTask } from './answers.ts';
import type { TaskEvents } from './events.ts';

/** Limits the duration of one call, because each page may need a blob. */
const MAX_JOINED_PAGES = 16;

/** The calls about the steps of a task, within the caller's permissions. */
export class TaskSteps {
  private readonly broker: Broker;
  private readonly events: TaskEvents;

  constructor(broker: Broker, events: TaskEvents) {
    this.broker = broker;
    this.events = events;
  }

  /** See `Client.readJournal`. The mailbox is not qualified. */
  async readJournal(
    { mailbox, taskId, after, lease, omitResults, omitOutput }: pb.ReadJournalRequest,
    caller: Caller,
  ): Promise<EventPage> {
    const { broker } = this;
    if (lease) {
      const claim = leaseClaimOf(
        broker,
        { mailbox: caller.names.qualify(mailbox, 'mailbox'), lease },
        caller,
      );
      if (omitOutput) return this.readWithoutOutput(claim, after);
      return promised((done) => broker.events.readHeld(claim, after, done));
    }
    const request = create(ReadEventsRequestSchema, { mailbox, taskId, after });
    const options = { results: !omitResults };
    for await (const page of this.events.read(request, caller, undefined, options)) return page;
    return livePage(undefined, after);
  }

  /** See `Client.reserveCost`. */
  async reserveCost(request: pb.ReserveCostRequest, caller: Caller): Promise<pb.ReserveCostResponse> {
    const claim = leaseClaimOf(this.broker, request, caller);
    return promised((done) => this.broker.reservations.reserve(claim, request, done));
  }

  /** See `Client.readWaitEnds`. */
  async readWaitEnds(request: pb.ReadWaitEndsRequest, caller: Caller): Promise<pb.ReadWaitEndsResponse> {
    const claim = leaseClaimOf(this.broker, request, caller);
    return promised((done) => this.broker.waitEnds.read(claim, request, done));
  }

  /** See `Client.wakeTask`. */
  async wake(request: pb.WakeTaskRequest, caller: Caller): Promise<void> {
    checkQualified(request.mailbox, 'mailbox');
    const { mailbox, taskId: id } = request;
    caller.require({ verb: 'manage', resource: mailbox }, 'mailbox', auditedTask(request));
    await succeeded((done) => this.broker.waker.wake({ mailbox, id }, done));
  }

  /** Little remains of a page of tokens, so one response has several pages. */
  private async readWithoutOutput(claim: LeaseClaim, after: number): Promise<EventPage> {
    const pages: EventPage[] = [];
    for (let last = after, bytes = 0; bytes < PAGE_BYTES / 2 && pages.length < MAX_JOINED_PAGES;) {
      const page = await promised<EventPage>((done) => this.broker.events.readHeld(claim, last, done, true));
      pages.push(page);
      if (page.count === 0) break;
      last += page.count;
      bytes += page.bytes.length;
    }
    return joinPages(pages);
  }
}
