import type { DrainingStatus } from '../../api/status.ts';
import { UNSCHEDULABLE } from '../pod-view.ts';
import type { PodView } from '../pod-view.ts';
import { pluralize, formatTime, parseTime } from '../format.ts';

/** Why a broker is removed. */
export type Cause = DrainingStatus['cause'];

/** A broker that is to be removed, with the state of its drain. */
export interface DrainInput {
  /** Unix ms. */
  readonly now: number;
  readonly cause: Cause;
  readonly victim: PodView;
  /** All pods of its pool. */
  readonly pods: readonly PodView[];
  /** The desired number of brokers. */
  readonly desired: number;
  /** The drain in progress, from the status. */
  readonly drain: DrainingStatus | undefined;
  readonly deadlineSeconds: number;
  readonly onTimeout: 'Force' | 'Hold';
  /** Whether shards have been without confirmed service for longer than the progress deadline. */
  readonly isLongOutage?: boolean;
}

/** The next step for a broker that is to be removed. */
export type DrainStep =
  /** Do nothing yet. */
  | {
      readonly step: 'wait';
      readonly reason: string;
      readonly held: boolean;
      readonly drain?: DrainingStatus;
    }
  /** Ask the broker to drain, or repeat that request. */
  | { readonly step: 'evacuate'; readonly reason: string; readonly drain: DrainingStatus }
  /** Remove the broker. */
  | { readonly step: 'remove'; readonly reason: string };

/** A node counts as lost after it has been unreachable for this long, in milliseconds. */
const NODE_LOST_MS = 60_000;

/** Whether the pod's node has been unreachable long enough to force-delete the pod. */
export function isLost({ nodeLostSince }: PodView, now: number): boolean {
  return nodeLostSince !== undefined && now - nodeLostSince > NODE_LOST_MS;
}

/**
 * Whether the broker can take over shards now. Its pod's readiness does not prove that: it lags, and it lasts without
 * NATS. A broker that does not report its registration proves it by owning a shard.
 */
export function canTakeOver(pod: PodView): boolean {
  const { capacity, drain, rejectsToken } = pod.reports;
  if (!isInService(pod)) return false;
  // A broker with a different admin token can't report anything, which must not block the replacements.
  if (rejectsToken === true) return true;
  return !isFailing(pod) && (drain?.registered ?? (capacity?.shards.length ?? 0) > 0);
}

function isInService({ ready, reports }: PodView): boolean {
  return ready && reports.capacity?.draining !== true;
}

/** Whether the broker does not respond or has no NATS. Its last report may list shards that it has lost. */
export function isFailing({ reports }: PodView): boolean {
  return reports.failure !== undefined || reports.impairment !== undefined;
}

/** Whether the broker refuses all tasks for lack of memory. */
export function isFull({ reports: { capacity, failure } }: PodView): boolean {
  return failure === undefined && capacity !== undefined && capacity.memory > capacity.memoryHighWater;
}

/**
 * Decides the next step for a broker that is to be removed. The broker is drained first, if it can be and another
 * broker can take over.
 *
 * Called on every reconcile. `input.drain` is the drain status that the previous call returned.
 */
export function planDrain(input: DrainInput): DrainStep {
  const { now, victim, pods, cause, desired } = input;
  const others = pods.filter(({ uid }) => uid !== victim.uid);
  const drain = input.drain?.uid === victim.uid && input.drain.cause === cause ? input.drain : undefined;
  const wait = (reason: string, held = false): DrainStep => ({
    step: 'wait',
    reason,
    held,
    ...(drain === undefined ? {} : { drain }),
  });

  if (victim.deleting && !isLost(victim, now)) return wait(`${victim.name} is stopping`);
  if (isLost(victim, now)) {
    return {
      step: 'remove',
      reason: `the node of ${victim.name} has been unreachable for more than a minute`,
    };
  }
  if (!victim.running)
    return { step: 'remove', reason: `${victim.name} is not running, so there is nothing to drain` };

  const unready = others.filter(
    (pod) =>
      !pod.ready && (cause === 'Update' || (pod.ordinal < desired && !waitsForFreedRoom(pod, others, input))),
  );
  if (drain === undefined && unready.length > 0) {
    return wait(`${unready[0]!.name} is not ready; until it is, no other broker is removed`);
  }
  const successors = others.filter(isInService);
  const isPoolOfOne = others.length === 0 && cause === 'Update' && desired === 1;
  if (successors.length === 0 && (isPoolOfOne || desired === 0)) {
    return { step: 'remove', reason: `${victim.name} is the only broker, so it can't be drained` };
  }
  if (successors.length === 0) {
    const reason = `${victim.name} is the only working broker, and stays until another one is ready`;
    return { step: 'wait', reason, held: false };
  }
  // One pod may be missing, because it may be waiting for the room that this removal frees.
  if (drain === undefined && cause === 'ScaleDown' && others.length < desired - 1) {
    return wait(`${victim.name} stays until the missing pods are created`);
  }
  // Example: all brokers have a wrong address of NATS. None can take over, and only their replacement helps.
  const hasNothingToLose = desired === 0 || (input.isLongOutage === true && isFailing(victim));
  const isSuccessor = (pod: PodView): boolean => canTakeOver(pod) && (!isFull(pod) || isFull(victim));
  if (!hasNothingToLose && !successors.some(isSuccessor)) {
    const reason = `${victim.name} stays until another broker can take over its shards`;
    // Without `drain`, the drain is cancelled. One late report must not undo a finished handover.
    return victim.reports.capacity?.shards.length === 0
      ? wait(reason)
      : { step: 'wait', reason, held: false };
  }
  if (victim.reports.rejectsToken === true) {
    const reason = `${victim.name} was started with a different admin token, so it drains only when it is stopped`;
    return { step: 'remove', reason };
  }

  const kept = progress(drain === undefined ? startDrain(input) : continueDrain(drain, input), victim, now);
  const deadline = parseTime(kept.deadline) ?? now;
  const { shards = 0, sessions = 0, leases = 0 } = kept;
  const { drain: report } = victim.reports;
  if (drain !== undefined && report?.state === 'drained' && shards === 0) {
    return { step: 'remove', reason: `${victim.name} is drained` };
  }
  const left = `${pluralize(shards, 'shard')}, ${pluralize(sessions, 'session')} and ${pluralize(leases, 'lease')} left`;
  if (now >= deadline) {
    const late = `${victim.name} was not drained within ${input.deadlineSeconds} s: ${left}`;
    if (input.onTimeout === 'Force') return { step: 'remove', reason: `${late}; drain.onTimeout is Force` };
    return {
      step: 'wait',
      held: true,
      reason: `${late}; drain.onTimeout is Hold: raise drain.deadlineSeconds, set Force, or delete the pod`,
      drain: kept,
    };
  }
  if (drain === undefined || report === undefined || report.state === 'serving') {
    const { failure } = victim.reports;
    const problem = failure === undefined ? '' : ` (the last request failed: ${failure})`;
    return { step: 'evacuate', reason: `requesting a drain of ${victim.name}${problem}`, drain: kept };
  }
  return { step: 'wait', held: false, reason: `${victim.name} is draining: ${left}`, drain: kept };
}

/**
 * Whether an unschedulable pod is waiting for the room that this removal frees. One ready broker fewer is then enough.
 */
function waitsForFreedRoom(
  { problem }: PodView,
  others: readonly PodView[],
  { desired }: DrainInput,
): boolean {
  const ready = others.filter((pod) => pod.ready).length;
  return problem?.reason === UNSCHEDULABLE && ready >= Math.max(1, desired - 1);
}

function startDrain({ victim, cause, now, deadlineSeconds }: DrainInput): DrainingStatus {
  return {
    pod: victim.name,
    uid: victim.uid,
    cause,
    since: formatTime(now),
    deadline: formatTime(now + deadlineSeconds * 1000),
  };
}

/** Updates a drain in progress: its deadline follows the spec, and it restarts if the clock was set back. */
function continueDrain(drain: DrainingStatus, { now, deadlineSeconds }: DrainInput): DrainingStatus {
  const since = Math.min(parseTime(drain.since) ?? now, now);
  return { ...drain, since: formatTime(since), deadline: formatTime(since + deadlineSeconds * 1000) };
}

/** Updates the remaining work and the estimated time. An estimate needs at least two reports. */
function progress(drain: DrainingStatus, { reports }: PodView, now: number): DrainingStatus {
  const { capacity, drain: report } = reports;
  if (report === undefined && capacity === undefined) return drain;
  const left = {
    shards: capacity?.shards.length ?? drain.shards ?? 0,
    sessions: report?.sessions ?? drain.sessions ?? 0,
    leases: report?.activeTasks ?? drain.leases ?? 0,
  };
  const same =
    left.shards === drain.shards && left.sessions === drain.sessions && left.leases === drain.leases;
  if (same) return drain;
  const before = drain.initial ?? (drain.shards ?? 0) + (drain.sessions ?? 0);
  const after = left.shards + left.sessions;
  const initial = Math.max(before, after);
  const elapsed = (now - (parseTime(drain.since) ?? now)) / 1000;
  const { estimatedSeconds: _, ...rest } = drain;
  if (initial === after || elapsed <= 0) return { ...rest, ...left, initial };
  return { ...rest, ...left, initial, estimatedSeconds: Math.ceil((elapsed * after) / (initial - after)) };
}
