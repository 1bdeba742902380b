import { create } from '@bufbuild/protobuf';
import { Kind } from '../../core/shard/task-table.ts';
import type { Done } from '../../std/done.ts';
import type { HubError } from '../../std/errors.ts';
import { invalid, toHubError } from '../../std/errors.ts';
import type { ReserveCostRequest, ReserveCostResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  Broker as BrokerDescriptor,
  ReserveCostResponseSchema,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { MAX_STEP_ID_BYTES } from '../../wire/native/frames/write-scan.ts';
import { endSteps } from '../owner/delivery/cost.ts';
import { rpcMethodOf } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { LeaseCall, LeaseClaim } from './lease-rpc.ts';
import { LeaseRpc, slotOfClaim } from './lease-rpc.ts';

type Call = LeaseCall<ReserveCostRequest>;

/**
 * Reserves the estimated cost of steps, whichever broker owns their task. The budget comes first, so that a step does not
 * wait for a throttle only to be refused.
 */
export class Reservations {
  private readonly rpc: LeaseRpc<ReserveCostRequest, ReserveCostResponse>;

  constructor(router: Router) {
    this.rpc = new LeaseRpc(router, rpcMethodOf(BrokerDescriptor.method.reserveCost), reserveLocally);
  }

  /** See `Broker.ReserveCost`. */
  reserve(claim: LeaseClaim, request: ReserveCostRequest, done: Done<ReserveCostResponse>): void {
    if (request.step === '' || Buffer.byteLength(request.step) > MAX_STEP_ID_BYTES)
      done(invalid('step', `must have 1 to ${MAX_STEP_ID_BYTES} bytes`), undefined);
    else this.rpc.call(claim, request, done);
  }
}

function reserveLocally(call: Call, done: Done<ReserveCostResponse>): void {
  const { owner, slot, lease } = call;
  const { step, cost } = call.argument;
  if (owner.state.tasks.kind[slot] !== Kind.task)
    throw invalid('lease', 'belongs to a result, which has no steps');
  if (cost === 0) return done(undefined, create(ReserveCostResponseSchema, { reserved: true }));
  owner.trees.costs.reserve(slot, lease, step, cost, (error) => {
    const held = slotOfClaim(owner, call);
    if (typeof held !== 'number') done(held, undefined);
    else if (error) fail(call, error, done);
    else reserveInThrottles(call, done);
  });
}

function reserveInThrottles(call: Call, done: Done<ReserveCostResponse>): void {
  const { step, cost } = call.argument;
  try {
    call.owner.queues.stepReservations.reserve(call.slot, step, cost, (answer) =>
      done(undefined, create(ReserveCostResponseSchema, answer)),
    );
  } catch (error) {
    fail(call, toHubError(error), done);
  }
}

/** A refused step holds nothing. After any other error the worker calls again, and another call may have succeeded. */
function fail(
  { owner, slot, lease, argument }: Call,
  error: HubError,
  done: Done<ReserveCostResponse>,
): void {
  if (error.code === 'exhausted') endSteps(owner, slot, lease, [argument.step]);
  owner.settled(() => done(error, undefined));
}
