import { Kind } from '../../../core/shard/task-table.ts';
import { HubError, invalid, messageOf } from '../../../std/errors.ts';
import { decode } from '../../../wire/codec/decode.ts';
import { SlotChange } from '../../../wire/gen/agenthub/v1/session_pb.ts';
import { StepSchema, StepState } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Lease } from '../../../wire/native/frames/lease.ts';
import type { WriteScan } from '../../../wire/native/frames/write-scan.ts';
import { checkedEntries } from '../../../wire/native/streams/journal-entries.ts';
import { warningOf } from '../../../wire/records/journal-summary.ts';
import { endSteps, reportCost, reportIn, reportLateCost } from './cost.ts';
import { addWarning } from '../streams/entry-events.ts';
import type { OwnerParts } from './owner-parts.ts';

/**
 * Applies the write in `bytes` to a lease, unless it has been applied before. Its cost counts even if the rest is refused,
 * or the lease was aborted. Call `Owner.settled` afterwards.
 *
 * @throws HubError `aborted` if the session does not hold the lease, `exhausted` for a limit, or `invalid`.
 */
export function applyWrite(
  owner: OwnerParts,
  session: string,
  lease: Lease,
  scan: WriteScan,
  bytes: Uint8Array,
  now: number,
): void {
  const { leaseTable, leaseSlots } = owner.queues;
  const { events } = owner.streams;
  const report = reportIn(scan);
  if (report) reportLateCost(owner, lease, report);
  if (scan.number === 0 && scan.entries.count > 0) return addLateWarnings(owner, lease, scan, bytes);
  const slot = slotOfHeld(owner, session, lease);
  if (owner.state.tasks.kind[slot] !== Kind.task) throw invalid('write', 'is not possible for a result');
  if (report) reportCost(owner, slot, lease, report);
  const holder = { session, lease };
  const last = events.lastWrite(slot, holder);
  if (scan.number <= last) return;
  if (scan.number > last + 1) {
    // The client skipped a write, or the log lost one in a power failure. The output must not continue after a gap.
    const reason = `write ${last + 1} of the task's output is missing`;
    leaseTable.abort(slot, reason);
    owner.tasks.attempts.retry(slot, reason, 0, now);
    owner.tasks.requeues.count(slot, 'failed');
    throw new HubError('aborted', reason);
  }
  if (scan.slot === SlotChange.ACQUIRE) leaseSlots.acquire(slot);
  try {
    const tries =
      scan.entries.count === 0
        ? events.write(slot, holder, scan, bytes, now)
        : owner.tasks.waits.change(slot, now, () => events.write(slot, holder, scan, bytes, now));
    if (tries) owner.delivery.health.stepsTried(slot, tries);
  } catch (error) {
    if (isFinalLimit(error)) {
      events.markRefusal(slot);
      owner.log.logWriter.touch();
    }
    throw error;
  }
  if (scan.steps.count > 0) endSteps(owner, slot, lease, scan.stepIds(bytes));
  if (!owner.queues.outages.isEmpty) countProgress(owner, slot, scan, bytes);
  if (scan.slot === SlotChange.RELEASE) leaseSlots.release(slot);
  owner.log.logWriter.touch();
}

function isFinalLimit(error: unknown): boolean {
  return error instanceof HubError && error.code === 'exhausted' && error.retryAfterMs === undefined;
}

/** Any finished step ends the postponement of its task, but only a paid one lets more new tasks start. */
function countProgress({ queues }: OwnerParts, slot: number, { steps }: WriteScan, bytes: Uint8Array): void {
  for (let index = 0; index < steps.count; index++) {
    const { state, cost } = decode(StepSchema, bytes.subarray(steps.start(index), steps.end(index)));
    if (state !== StepState.SUCCEEDED) continue;
    if (cost === undefined) queues.outages.progressed(slot);
    else queues.outages.succeeded(slot);
  }
}

/** A handler may still make a call after its task was suspended. */
function addLateWarnings(
  { queues, streams, log }: OwnerParts,
  lease: Lease,
  scan: WriteScan,
  bytes: Uint8Array,
): void {
  const slot = queues.leaseTable.slotOfLive(lease);
  streams.events.appendAlways(slot, (batch) => {
    for (const { entry } of checkedEntries(scan, bytes, streams.quota.limits.chunkBytes)) {
      if (entry.case !== 'warning') throw invalid('write.number', 'must be 1 for the first write of a lease');
      if (batch.journal.hasSteps) addWarning(batch, warningOf(entry.value));
    }
  });
  log.logWriter.touch();
}

function slotOfHeld({ queues }: OwnerParts, session: string, lease: Lease): number {
  try {
    return queues.leaseTable.slotOfHeld(lease, session);
  } catch (error) {
    throw new HubError('aborted', messageOf(error));
  }
}
