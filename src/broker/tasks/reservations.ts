import { create } from '@bufbuild/protobuf';
import type { Done } from '../../std/done.ts';
import type { ReserveCostRequest, ReserveCostResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  Broker as BrokerDescriptor,
  ReserveCostResponseSchema,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { rpcMethodOf } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { LeaseClaim } from './lease-rpc.ts';
import { LeaseRpc } from './lease-rpc.ts';

/** Reserves the estimated cost of steps, whichever broker owns their task. */
export class Reservations {
  private readonly rpc: LeaseRpc<ReserveCostRequest, ReserveCostResponse>;

  constructor(router: Router) {
    this.rpc = new LeaseRpc(router, rpcMethodOf(BrokerDescriptor.method.reserveCost), (_call, done) =>
      done(undefined, create(ReserveCostResponseSchema, { reserved: true })),
    );
  }

  /** See `Broker.ReserveCost`. */
  reserve(claim: LeaseClaim, request: ReserveCostRequest, done: Done<ReserveCostResponse>): void {
    this.rpc.call(claim, request, done);
  }
}
