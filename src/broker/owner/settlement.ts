import { textOf } from '../../wire/codec/bytes.ts';
import type { SettlementScan } from '../../wire/native/client-frame.ts';
import { Verdict } from '../../wire/native/client-frame.ts';
import type { Lease } from '../../wire/native/lease.ts';
import type { ResultPayload } from '../../wire/native/result.ts';
import type { Owner } from './owner.ts';

/**
 * Applies the settlement in `bytes` to a lease. Call `Owner.settled` afterwards. A completion is also accepted from a
 * former holder, and the first one wins. Only the current holder may fail or release the task.
 *
 * @throws HubError `precondition` if the lease has ended.
 */
export function settle(
  { leaseTable, transitions, throttling }: Owner,
  session: string,
  lease: Lease,
  scan: SettlementScan,
  bytes: Uint8Array,
  now: number,
): void {
  throttling.settled(lease);
  if (scan.verdict === Verdict.completed) {
    const slot = leaseTable.slotOfLive(lease);
    const isHolder = leaseTable.isHolder(slot, session, lease);
    if (!isHolder) leaseTable.abort(slot, 'completed under another lease');
    const executor = isHolder ? leaseTable.executor(slot) : leaseTable.agentOf(session, slot);
    return transitions.succeed(slot, executor, payloadIn(bytes, scan), now);
  }
  const slot = leaseTable.slotOfHeld(lease, session);
  if (scan.verdict !== Verdict.failed)
    return transitions.requeue(slot, now, scan.retryAfterMs > 0 ? now + scan.retryAfterMs : 0);
  const error = textOf(bytes, scan.errorStart, scan.errorEnd);
  const stack = textOf(bytes, scan.stackStart, scan.stackEnd);
  const by = { executor: leaseTable.executor(slot), payload: payloadIn(bytes, scan), stack };
  if (scan.retryable) transitions.retry(slot, error, scan.retryAfterMs, now, by);
  else transitions.deadLetter(slot, 'rejected', error, now, by);
}

function payloadIn(bytes: Uint8Array, scan: SettlementScan): ResultPayload {
  const { payloadStart, payloadEnd, contentTypeStart, contentTypeEnd, headers } = scan;
  return { bytes, payloadStart, payloadEnd, contentTypeStart, contentTypeEnd, headers };
}
