import { Kind } from '../../../core/shard/task-table.ts';
import { HubError, invalid } from '../../../std/errors.ts';
import { textOf } from '../../../wire/codec/bytes.ts';
import { decode } from '../../../wire/codec/decode.ts';
import { SuspensionSchema } from '../../../wire/gen/agenthub/v1/session_pb.ts';
import type { SettlementScan } from '../../../wire/native/frames/client-frame.ts';
import { Verdict } from '../../../wire/native/frames/client-frame.ts';
import type { Lease } from '../../../wire/native/frames/lease.ts';
import type { ResultPayload } from '../../../wire/native/tasks/result.ts';
import type { WrittenWait } from '../streams/event-batch.ts';
import type { Holder } from '../streams/event-writer.ts';
import { reportIn, reportLateCost } from './cost.ts';
import type { OwnerParts } from './owner-parts.ts';

/**
 * Applies the settlement in `bytes` to a lease. Call `Owner.settled` afterwards. Only the current holder may fail,
 * release or suspend the task. A completion is also accepted from a former holder, and the first one wins, unless the
 * task has events: the result would not match the output, or would bypass a question.
 *
 * @returns whether a retryable failure has used the task's last attempt
 * @throws HubError `precondition` if the lease has ended, or `exhausted` with a retry delay if a suspension has to wait.
 */
export function settle(
  owner: OwnerParts,
  session: string,
  lease: Lease,
  scan: SettlementScan,
  bytes: Uint8Array,
  now: number,
): boolean {
  const { leaseTable, abortedLeases } = owner.queues;
  const { requeues } = owner.tasks;
  const report = reportIn(scan);
  if (report) reportLateCost(owner, lease, report);
  abortedLeases.settled(lease);
  requeues.presented(session, lease);
  const slot = leaseTable.slotOfLive(lease);
  try {
    applyVerdict(owner, slot, { session, lease }, scan, bytes, now);
  } finally {
    if (report) owner.tasks.costEntries.flush();
  }
  if (scan.verdict !== Verdict.completed && !scan.suspension)
    requeues.count(slot, scan.verdict === Verdict.released ? 'released' : 'failed');
  return scan.verdict === Verdict.failed && scan.retryable && leaseTable.hasEnded(slot);
}

function applyVerdict(
  owner: OwnerParts,
  slot: number,
  { session, lease }: Holder,
  scan: SettlementScan,
  bytes: Uint8Array,
  now: number,
): void {
  const { leaseTable, throttling, outages } = owner.queues;
  const { transitions, attempts, holds } = owner.tasks;
  const { events } = owner.streams;
  const { costs } = owner.trees;
  const { health } = owner.delivery;
  const hasEvents = events.count(slot) > 0;
  if (hasEvents || scan.verdict !== Verdict.completed) leaseTable.slotOfHeld(lease, session);
  const { suspension } = scan;
  const written = costs.reportOf(slot, lease);
  const report = reportIn(scan) ?? written;
  if (report && leaseTable.isHolder(slot, session, lease)) throttling.settled(slot, report.cost);
  // A suspension may be refused for a while, and its cost must count only once.
  const wait = suspension && addWait(owner, slot, { session, lease }, suspension, now);
  // The end of a sub-task must not shorten a backoff or a hold.
  if (!suspension && scan.verdict !== Verdict.completed) owner.trees.waits.suspending(slot, [], now);
  // In the ledger, the 0 of a refused attempt would replace the estimate of a later attempt that reports nothing.
  if (report && (report.cost > 0 || written || !isTriedAgain(owner, slot, scan))) {
    const increase = costs.settle(slot, lease, report);
    if (scan.cost !== undefined) owner.tasks.costEntries.hold({ slot, lease, report, increase });
  }
  if (wait instanceof HubError) {
    // A retry would ask the same again.
    const by = { executor: leaseTable.executor(slot), payload: undefined };
    return transitions.deadLetter(slot, 'rejected', `the task can't be suspended: ${wait.message}`, now, by);
  }
  // The delays between the tries of a step recur after each postponement, so they are no progress.
  if (wait && !events.journalOf(slot).waits?.some(({ kind }) => kind === 'retry')) outages.clear(slot);
  if (wait && !outages.of(slot)) health.yielded(slot, true);
  if (wait && 'question' in wait) return transitions.suspend(slot, now);
  if (wait) return transitions.requeue(slot, now, wait.untilMs);
  if (scan.verdict === Verdict.released && scan.heldReason !== '') {
    const delayMs = holds.hold(slot, { session, lease }, scan.heldReason, now);
    outages.clear(slot);
    return transitions.requeue(slot, now, now + Math.max(scan.retryAfterMs, delayMs));
  }
  const { kind, mailbox } = owner.state.tasks;
  if (scan.holdsMailbox && kind[slot] === Kind.task) throttling.hold(mailbox[slot]!, scan.retryAfterMs);
  const isOutage = scan.isOutage && kind[slot] === Kind.task;
  if (scan.verdict === Verdict.released) {
    if (isOutage) attempts.countOutage(slot, textOf(bytes, scan.errorStart, scan.errorEnd));
    else health.yielded(slot, false);
    return transitions.requeue(slot, now, now + scan.retryAfterMs);
  }
  if (hasEvents) events.supersedeOutput(slot, { session, lease }, now);
  if (scan.verdict === Verdict.completed) {
    const isHolder = leaseTable.isHolder(slot, session, lease);
    if (isHolder) health.succeeded(slot);
    else leaseTable.abort(slot, 'completed under another lease');
    const executor = isHolder ? leaseTable.executor(slot) : leaseTable.agentOf(session, slot);
    outages.succeeded(slot);
    return transitions.succeed(slot, executor, payloadIn(bytes, scan), now);
  }
  const error = textOf(bytes, scan.errorStart, scan.errorEnd);
  const stack = textOf(bytes, scan.stackStart, scan.stackEnd);
  const by = { executor: leaseTable.executor(slot), payload: payloadIn(bytes, scan), stack };
  if (!scan.retryable) {
    const publicError = textOf(bytes, scan.publicErrorStart, scan.publicErrorEnd);
    return transitions.deadLetter(slot, 'rejected', error, now, { ...by, publicError });
  }
  if (isOutage) return attempts.postpone(slot, error, scan.retryAfterMs, now, by);
  health.failed(slot, error);
  attempts.retry(slot, error, scan.retryAfterMs, now, by);
}

function isTriedAgain({ tasks }: OwnerParts, slot: number, scan: SettlementScan): boolean {
  if (scan.verdict === Verdict.released) return !scan.suspension;
  return scan.verdict === Verdict.failed && scan.retryable && !tasks.attempts.isLast(slot);
}

/** Writes the question or the wait of a suspension. Returns the error if it can never be stored, and throws any other. */
function addWait(
  { state, tasks, trees }: OwnerParts,
  slot: number,
  holder: Holder,
  suspension: Uint8Array,
  now: number,
): WrittenWait | HubError {
  if (state.tasks.kind[slot] !== Kind.task) throw invalid('suspension', 'is not possible for a result');
  try {
    const decoded = decode(SuspensionSchema, suspension);
    const written = tasks.waits.suspend(slot, holder, decoded, now);
    trees.waits.suspending(slot, decoded.idle?.subtasks ?? [], now);
    return written;
  } catch (error) {
    if (!(error instanceof HubError) || error.retryAfterMs !== undefined) throw error;
    return error;
  }
}

function payloadIn(bytes: Uint8Array, scan: SettlementScan): ResultPayload {
  const { payloadStart, payloadEnd, payloadRef, contentTypeStart, contentTypeEnd, headers } = scan;
  return { bytes, payloadStart, payloadEnd, payloadRef, contentTypeStart, contentTypeEnd, headers };
}
