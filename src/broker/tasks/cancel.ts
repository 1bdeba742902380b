import { create } from '@bufbuild/protobuf';
import type { Done } from '../../std/done.ts';
import { onValue } from '../../std/done.ts';
import type { CancelTaskRequest, CancelTaskResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  Broker as BrokerDescriptor,
  CancelTaskRequestSchema,
  CancelTaskResponseSchema,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { CancelOutcome } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { PendingTransition } from '../owner/log/uncommitted.ts';
import { rpcMethodOf } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import { protobufEnvelope } from './task-envelope.ts';
import type { MailboxLocator, TaskCall, TaskResponse } from './task-rpc.ts';
import { Presence, TaskRpc } from './task-rpc.ts';

/** The outcome, between brokers only, for a task that is being migrated between shards. */
const MOVING = CancelOutcome.UNSPECIFIED;

/** Cancels tasks, whichever broker owns their mailbox. */
export class Cancellations {
  private readonly rpc: TaskRpc<CancelTaskRequest, CancelTaskResponse>;

  constructor(router: Router, broker: MailboxLocator) {
    this.rpc = new TaskRpc(router, broker, rpcMethodOf(BrokerDescriptor.method.cancelTask), cancelLocally, {
      envelope: protobufEnvelope(presenceOf),
      idempotent: false,
    });
  }

  cancel(mailbox: string, id: string, reason: string, done: Done<CancelOutcome>): void {
    this.rpc.call(
      { mailbox, id },
      create(CancelTaskRequestSchema, { reason }),
      onValue(done, ({ value }) => done(undefined, value!.outcome)),
    );
  }
}

function cancelLocally(
  call: TaskCall<CancelTaskRequest>,
  done: Done<TaskResponse<CancelTaskResponse>>,
): void {
  const respond = (outcome: CancelOutcome): void => {
    const value = create(CancelTaskResponseSchema, { outcome });
    done(undefined, { presence: presenceOf(value), value });
  };
  const found = call.find();
  if (!found) return respond(CancelOutcome.NOT_FOUND);
  if (!('slot' in found)) return respond(CancelOutcome.TOO_LATE);
  const { owner, slot } = found;
  if (owner.log.uncommitted.transition[slot] === PendingTransition.migrating) return respond(MOVING);
  if (!owner.cancel(slot, call.argument.reason, () => respond(CancelOutcome.CANCELLED)))
    respond(CancelOutcome.TOO_LATE);
}

function presenceOf({ outcome }: CancelTaskResponse): number {
  if (outcome === MOVING) return Presence.moving;
  return outcome === CancelOutcome.NOT_FOUND ? Presence.unknown : Presence.here;
}
