import type { Caller } from '../../auth/access-control.ts';
import type { Broker } from '../../broker/broker.ts';
import type { LeaseClaim } from '../../broker/tasks/lease-rpc.ts';
import { checkQualified } from '../../core/namespace.ts';
import { invalid } from '../../std/errors.ts';
import type { HeldLease } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { Lease } from '../../wire/native/frames/lease.ts';
import { LeaseTokens } from './lease-token.ts';

const SESSION_ID = /^[0-9a-f]{16}$/;

/**
 * Authorizes a call that a worker makes outside its session, and unmasks its lease. The task's owner checks the lease.
 *
 * @throws HubError `invalid`, or `permission` unless the caller may work on the qualified mailbox.
 */
export function leaseClaimOf(
  { log }: Pick<Broker, 'log'>,
  { mailbox, lease: held }: { readonly mailbox: string; readonly lease?: HeldLease | undefined },
  caller: Caller,
): LeaseClaim {
  checkQualified(mailbox, 'mailbox');
  caller.require({ verb: 'work', resource: mailbox }, 'mailbox');
  if (!held || !SESSION_ID.test(held.sessionId))
    throw invalid('lease.session_id', 'must be the id of a session');
  const lease = new Lease();
  lease.read(held.lease, 0, held.lease.length);
  if (lease.shard >= log.shards) throw invalid('lease', 'must be as it was delivered');
  new LeaseTokens(log.generation, held.sessionId).unmask(lease);
  return { mailbox, session: held.sessionId, lease };
}
