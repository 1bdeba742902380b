import type { PoolStatus } from '../../api/status.ts';
import type { PodView } from '../pod-view.ts';
import { missedDeadline } from './rollout.ts';
import type { Rollout, RolloutInput } from './rollout.ts';

/** The input of {@link planUpdateSize}. */
export interface UpdateSizeInput extends Pick<RolloutInput, 'now' | 'progressDeadlineSeconds'> {
  /** The pods within the size of the StatefulSet. */
  readonly pods: readonly PodView[];
  readonly desired: number;
  readonly revision: string;
  readonly rollout: Rollout;
  /** Whether Kubernetes refuses to create a pod of the current revision. */
  readonly isRefused: boolean;
  /** The previous result, from the status. */
  readonly previous: PoolStatus['update'];
}

/** A pool is not limited to one broker, whose replacement would interrupt the service. */
const MIN_BROKERS = 2;

/**
 * Limits a pool that can't grow to the brokers that it has, until they are updated.
 *
 * Example: a quota admits two of three brokers. The update would wait for the third forever. Ignoring that pod is not
 * enough: it would compete with each replacement for the freed room, and the StatefulSet's retries would back off.
 *
 * The limit never follows a loss of brokers. So an update whose own pods are refused stops at the first one.
 */
export function planUpdateSize(input: UpdateSizeInput): PoolStatus['update'] {
  const { pods, desired, revision, rollout, isRefused, previous } = input;
  const scheduled = pods.filter(({ node }) => node !== undefined).length;
  const brokers = Math.min(desired, Math.max(scheduled, previous?.brokers ?? 0));
  const wasLimited = previous?.limited === true;
  if (rollout.state === 'done' && (!wasLimited || scheduled >= brokers)) return undefined;
  // Until the deadline, an autoscaler may be adding a node for the pod.
  const isUnschedulable = pods.some(
    (pod) => pod.revision === revision && pod.node === undefined && missedDeadline(pod, input),
  );
  const isRunning = rollout.state !== 'paused' && rollout.state !== 'manual';
  const cannotGrow = brokers < desired && (wasLimited || isRefused || isUnschedulable);
  return { brokers, limited: isRunning && cannotGrow && brokers >= MIN_BROKERS };
}
