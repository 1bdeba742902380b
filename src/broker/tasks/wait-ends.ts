import { create } from '@bufbuild/protobuf';
import type { JournalSummary } from '../../core/shard/journal-summary.ts';
import type { TaskStream } from '../../core/shard/task-streams.ts';
import { loneUnseenAsk, nextTimeOf } from '../../core/shard/task-waits.ts';
import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import type { ReadWaitEndsRequest, ReadWaitEndsResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  Broker as BrokerDescriptor,
  ReadWaitEndsResponseSchema,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { waitEndedOf } from '../../wire/records/task-waits.ts';
import { suspensionExpectedBy } from '../owner/base/open-wait.ts';
import { rpcMethodOf } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { LeaseCall, LeaseClaim } from './lease-rpc.ts';
import { LeaseRpc, slotOfClaim } from './lease-rpc.ts';

/** How long a call waits for an end, in milliseconds. */
const MAX_WAIT_MS = 3000;

/**
 * Tells the holder of a task which of its waits have ended, whichever broker owns the task. The timer of a held task is
 * its time limit, so this call also ends the waits whose time has come.
 */
export class WaitEnds {
  private readonly clock: Clock;
  private readonly rpc: LeaseRpc<ReadWaitEndsRequest, ReadWaitEndsResponse>;

  constructor(router: Router) {
    this.clock = router.options.clock;
    this.rpc = new LeaseRpc(router, rpcMethodOf(BrokerDescriptor.method.readWaitEnds), (call, done) => {
      call.owner.streams.events.markRead(call.slot, call.argument.after);
      this.readLocally(call, this.clock.elapsed() + MAX_WAIT_MS, done);
    });
  }

  /** See `Broker.ReadWaitEnds`. */
  read(claim: LeaseClaim, request: ReadWaitEndsRequest, done: Done<ReadWaitEndsResponse>): void {
    this.rpc.call(claim, request, done);
  }

  private readLocally(
    call: LeaseCall<ReadWaitEndsRequest>,
    deadline: number,
    done: Done<ReadWaitEndsResponse>,
  ): void {
    const { clock } = this;
    const { owner } = call;
    const slot = slotOfClaim(owner, call);
    if (typeof slot !== 'number') return done(slot, undefined);
    const stream = owner.state.streams.get(slot);
    const response = endsAfter(stream, call.argument.after);
    if (response.ends.length > 0 || clock.elapsed() >= deadline || !owner.serving)
      return done(undefined, response);
    const dueInMs = (): number => dueTimeOf(owner.streams.events.journalOf(slot), stream) - clock.now();
    if (dueInMs() <= 0) owner.tasks.waits.endDue(slot, clock.now());
    let isWaiting = true;
    const drop = (): void => {
      isWaiting = false;
      timer.cancel();
    };
    const wake = (): void => {
      if (!isWaiting) return;
      drop();
      this.readLocally(call, deadline, done);
    };
    const timer = clock.after(Math.max(1, Math.min(dueInMs(), deadline - clock.elapsed())), wake);
    owner.streams.waiters.add(slot, { wake, drop });
  }
}

/** The timeout of a question waits for the suspension that shows the question to readers. */
function dueTimeOf(journal: JournalSummary, stream: TaskStream | undefined): number {
  const ask = loneUnseenAsk(journal);
  if (!ask) return nextTimeOf(journal);
  // The commit of the question wakes the call.
  if (!stream || stream.count < ask.number) return Infinity;
  return Math.max(ask.untilMs, suspensionExpectedBy(stream));
}

function endsAfter(stream: TaskStream | undefined, after: number): ReadWaitEndsResponse {
  const ends = (stream?.journal.waits ?? [])
    .flatMap(({ id, ended }) => (ended && ended.number > after ? [{ id, ended }] : []))
    .sort((a, b) => a.ended.number - b.ended.number)
    .map(({ id, ended }) => waitEndedOf(id, ended));
  return create(ReadWaitEndsResponseSchema, { ends, lastNumber: Math.max(after, stream?.count ?? 0) });
}
