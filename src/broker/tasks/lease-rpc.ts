import { withoutPartition } from '../../core/placement/rules.ts';
import type { Done } from '../../std/done.ts';
import { HubError, messageOf } from '../../std/errors.ts';
import { peerReader } from '../../wire/codec/bounded-reader.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import { Lease, LEASE_BYTES, leaseBytes } from '../../wire/native/frames/lease.ts';
import type { Owner } from '../owner/owner.ts';
import type { Holder } from '../owner/streams/event-writer.ts';
import { addresseeOf } from '../owner/base/task-fields.ts';
import type { Codec, RpcMethod } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { ShardRpc } from '../rpc/shard-rpc.ts';

/** A caller's claim to hold a task. The caller is allowed to work on the mailbox, and the lease is unmasked. */
export interface LeaseClaim extends Holder {
  readonly mailbox: string;
}

/** A call, as the owner of the leased task sees it. */
export interface LeaseCall<Argument> extends LeaseClaim {
  readonly owner: Owner;
  readonly slot: number;
  readonly argument: Argument;
}

type LeaseRequest<Argument> = LeaseClaim & { readonly argument: Argument };

/** An idempotent RPC from the holder of a task to its owner. A leased task never moves, so the lease names the shard. */
export class LeaseRpc<Argument, Value> {
  private readonly rpc: ShardRpc<LeaseRequest<Argument>, Value>;

  /** @param handler is called only if the claim is true */
  constructor(
    router: Router,
    method: RpcMethod<Argument, Value>,
    handler: (call: LeaseCall<Argument>, done: Done<Value>) => void,
  ) {
    const wrapped = { ...method, request: withClaim(method.request) };
    this.rpc = router.defineShardRpc(wrapped, true, (request, [owner], done) => {
      const slot = slotOfClaim(owner, request);
      if (slot instanceof HubError) done(slot, undefined);
      else handler({ ...request, owner, slot }, done);
    });
  }

  /** Calls the owner. The error is `aborted` if the owner does not know the lease. */
  call(claim: LeaseClaim, argument: Argument, done: Done<Value>): void {
    this.rpc.call(claim.lease.shard, { ...claim, argument }, done);
  }
}

/** The slot of the claimed task, or the error of a call with a claim that is not true now. */
export function slotOfClaim(
  { state, queues }: Owner,
  { mailbox, session, lease }: LeaseClaim,
): number | HubError {
  try {
    const slot = queues.leaseTable.slotOfHeld(lease, session);
    if (withoutPartition(addresseeOf(state, slot)) === withoutPartition(mailbox)) return slot;
    return new HubError('invalid', 'the lease belongs to another mailbox', { field: 'mailbox' });
  } catch (error) {
    return new HubError('aborted', messageOf(error));
  }
}

/** `lease | session | mailbox | argument` */
function withClaim<Argument>(codec: Codec<Argument>): Codec<LeaseRequest<Argument>> {
  return {
    write({ lease, session, mailbox, argument }) {
      const writer = new ByteWriter(256);
      writer.bytes(leaseBytes(lease));
      writer.longText(session);
      writer.longText(mailbox);
      writer.bytes(codec.write(argument));
      return writer.written();
    },
    read(bytes) {
      const reader = peerReader('a call with a lease', bytes);
      const lease = new Lease();
      lease.read(bytes, reader.skip(LEASE_BYTES), LEASE_BYTES);
      const [session, mailbox] = [reader.longText(), reader.longText()];
      return { lease, session, mailbox, argument: codec.read(bytes.subarray(reader.at)) };
    },
  };
}
