import type { KubeObject } from '../../api/object.ts';
import type { PoolSpec } from '../../api/spec.ts';
import type { DrainingStatus, PoolStatus } from '../../api/status.ts';
import { defaultPool, mostReplicas, PAUSE_UPDATE, REVISION, shardsOf } from '../context.ts';
import type { Context } from '../context.ts';
import { isLost, planDrain } from './drain.ts';
import type { DrainStep } from './drain.ts';
import type { PodObject, PodView } from '../pod-view.ts';
import { parseQuantity } from '../quantity.ts';
import { brokerRevision } from '../resources/broker-set.ts';
import { planRollout } from './rollout.ts';
import type { Rollout } from './rollout.ts';
import { decideScale } from '../autoscale/recommender.ts';
import type { ScaleDecision } from '../autoscale/recommender.ts';
import { formatTime } from '../format.ts';

/** A StatefulSet, with the fields that the operator reads. */
export interface SetObject extends KubeObject {
  readonly spec?: {
    readonly replicas?: number;
    readonly volumeClaimTemplates?: readonly {
      readonly spec?: { readonly resources?: { readonly requests?: { readonly storage?: string } } };
    }[];
    readonly template?: {
      readonly metadata?: { readonly annotations?: Readonly<Record<string, string>> };
      readonly spec?: Pick<NonNullable<PodObject['spec']>, 'volumes'> & {
        readonly containers?: readonly { name: string; image?: string }[];
      };
    };
  };
}

/** The revision from which a StatefulSet creates pods. */
export function templateRevision(set: SetObject | undefined): string | undefined {
  return set?.spec?.template?.metadata?.annotations?.[REVISION];
}

/** The current state of a pool. */
export interface PoolState {
  readonly set: SetObject | undefined;
  readonly pods: readonly PodView[];
}

/** A pod to delete; with `force`, without waiting for its node. */
export interface Removal {
  readonly pod: PodView;
  readonly force: boolean;
  readonly reason: string;
}

/** Force-deletes pods on lost nodes so that they start elsewhere. `partitioned`: unreachable nodes may be healthy. */
export function lostPods(pods: readonly PodView[], now: number, blind: boolean): readonly Removal[] {
  return pods
    .filter((pod) => isLost(pod, now) && (pod.deleting || !blind))
    .map((pod) => ({
      pod,
      force: true,
      reason: `its node ${pod.node ?? ''} has been unreachable for more than a minute`,
    }));
}

/** The planned actions for the brokers of a pool. */
export interface PoolPlan {
  readonly pool: PoolSpec;
  /** The desired number of brokers. */
  readonly desired: number;
  /** The replicas to set on the StatefulSet. During a scale-down they fall by one after each drain. */
  readonly replicas: number;
  readonly revision: string;
  readonly pods: readonly PodView[];
  readonly scale: ScaleDecision | undefined;
  readonly rollout: Rollout;
  /** The next step for the broker that is to be removed, if any. */
  readonly step: DrainStep | undefined;
  readonly drain: DrainingStatus | undefined;
  /** Pods to ask to drain. */
  readonly evacuate: readonly PodView[];
  /** Pods whose drain is cancelled. */
  readonly keep: readonly PodView[];
  readonly remove: readonly Removal[];
  /** Why the shards are not settled; undefined if they are. */
  readonly unsettled: string | undefined;
}

/**
 * Plans the actions for the brokers of a pool. `waitsFor`: a prerequisite that new pods are missing, which blocks
 * replacements. `partitioned`: unreachable nodes may be healthy.
 */
export function planPool(
  context: Context,
  pool: PoolSpec,
  state: PoolState,
  now: number,
  { waitsFor, blind }: { readonly waitsFor: string | undefined; readonly blind: boolean },
): PoolPlan {
  const { cluster } = context;
  const { spec, status, metadata } = cluster;
  const former = status.pools?.find(({ name }) => name === pool.name);
  const scale = decide(context, pool, state, former, now);
  const desired =
    scale !== undefined && spec.autoscaling.mode === 'Auto' ? scale.replicas : wished(context, pool);
  // A new StatefulSet adopts orphaned pods, and would delete all those beyond its size without a drain.
  const orphans = state.pods.filter(({ orphaned }) => orphaned).map(({ ordinal }) => ordinal + 1);
  const size = state.set?.spec?.replicas ?? Math.max(desired, ...orphans);
  const revision = brokerRevision(context, pool);
  const shards = shardsOf(cluster, pool);
  // Brokers of the default pool also serve the shards of removed pools, which have higher numbers.
  const isOwn = (shard: number): boolean => pool.name !== defaultPool(cluster).name || shard < shards;
  const unsettled = unsettledShards(state.pods, shards, isOwn);
  const leaving = state.pods.filter(({ ordinal }) => ordinal >= size);
  const rollout = planRollout({
    now,
    pods: state.pods.filter(({ ordinal }) => ordinal < size),
    replicas: size,
    revision,
    template: templateRevision(state.set),
    paused: metadata.annotations[PAUSE_UPDATE] === 'true',
    waitsFor,
    manual: spec.update.strategy === 'OnDelete',
    progressDeadlineSeconds: spec.update.progressDeadlineSeconds,
    unsettled,
  });

  const remove = [...lostPods(state.pods, now, blind)];
  const end = (pod: PodView, reason: string): void => {
    if (!remove.some((other) => other.pod === pod)) remove.push({ pod, force: isLost(pod, now), reason });
  };
  // Replace a broken pod first, because other steps may be waiting for it to become ready.
  if (rollout.state === 'next' && rollout.useless && rollout.pod.ordinal < desired)
    end(rollout.pod, rollout.reason);
  const result = { pool, desired, revision, pods: state.pods, scale, rollout, unsettled };
  const base = { replicas: Math.max(size, desired), step: undefined, evacuate: [], remove };
  /**
   * Cancels the drain of a broker that is needed again, repeatedly until it serves. The drain of a broker that is still
   * surplus stays in the status until its pod terminates, in case it is needed again.
   */
  const spare = (victim?: PodView): Pick<PoolPlan, 'keep' | 'drain'> => {
    const drained = state.pods.filter(
      ({ uid, deleting, answers }) =>
        uid === former?.drain?.uid &&
        uid !== victim?.uid &&
        !deleting &&
        answers.capacity?.draining === true &&
        answers.deaf !== true,
    );
    const keep = drained.filter(({ ordinal }) => ordinal < Math.max(size, desired));
    const drain = drained.length > 0 ? former?.drain : undefined;
    // If the drain resumes, it gets its full deadline again.
    return { keep, drain: drain && keep.length > 0 ? { ...drain, since: formatTime(now) } : drain };
  };

  const ask = (victim: PodView, cause: DrainingStatus['cause']): DrainStep =>
    planDrain({
      now,
      cause,
      victim,
      pods: state.pods.filter(({ ordinal }) => ordinal < size),
      desired,
      drain: former?.drain,
      deadlineSeconds: spec.drain.deadlineSeconds,
      onTimeout: spec.drain.onTimeout,
    });
  const take = (
    step: DrainStep,
    victim: PodView | undefined,
  ): Pick<PoolPlan, 'step' | 'drain' | 'evacuate' | 'keep'> => {
    if (step.step === 'wait' && step.drain === undefined) return { ...spare(), step, evacuate: [] };
    return {
      step,
      drain: 'drain' in step ? step.drain : undefined,
      evacuate: step.step === 'evacuate' && victim !== undefined ? [victim] : [],
      keep: [],
    };
  };

  if (desired < size) {
    if (leaving.length > 0) {
      const reason = `${leaving[0]!.name} is stopping`;
      return { ...result, ...base, ...spare(), step: { step: 'wait', reason, held: false } };
    }
    const victim = state.pods.find(({ ordinal }) => ordinal === size - 1);
    const spared = spare(victim);
    if (spared.keep.length > 0) return { ...result, ...base, ...spared };
    if (victim === undefined) return { ...result, ...base, ...spared, replicas: size - 1 };
    const step = ask(victim, 'ScaleDown');
    const taken = { ...result, ...base, ...take(step, victim), replicas: size };
    if (step.step !== 'remove') return taken;
    // Keep the drain in the status: if the StatefulSet can't be changed yet, the drain would otherwise restart forever.
    const drain = former?.drain?.uid === victim.uid ? former.drain : undefined;
    if (waitsFor === undefined) return { ...taken, drain, replicas: size - 1 };
    const reason = `${step.reason}, but stays while the operator waits for ${waitsFor}`;
    return { ...taken, drain, step: { step: 'wait', reason, held: false } };
  }

  // Finish a replacement that has started, even if a different pod would be chosen now.
  const begun = state.pods.find(
    (pod) => former?.drain?.cause === 'Update' && pod.uid === former.drain.uid && pod.revision !== revision,
  );
  const moving = leaving.length === 0 && (rollout.state === 'next' || rollout.state === 'waiting');
  const next = rollout.state === 'next' && !rollout.useless ? rollout.pod : undefined;
  const victim = moving ? (begun ?? next) : undefined;
  const spared = spare(victim);
  if (victim === undefined || spared.keep.length > 0) return { ...result, ...base, ...spared };
  const step = ask(victim, 'Update');
  if (step.step === 'remove') end(victim, step.reason);
  return { ...result, ...base, ...take(step, victim) };
}

/** The replica count in the spec, which applies unless autoscaling decides. */
function wished({ cluster }: Context, pool: PoolSpec): number {
  const replicas =
    pool.name === defaultPool(cluster).name ? cluster.spec.replicas : (pool.replicas ?? pool.minReplicas);
  return Math.min(replicas, mostReplicas(cluster, pool));
}

function decide(
  context: Context,
  pool: PoolSpec,
  { set, pods }: PoolState,
  former: PoolStatus | undefined,
  now: number,
): ScaleDecision | undefined {
  const { cluster } = context;
  const { autoscaling } = cluster.spec;
  if (autoscaling.mode === 'Manual') return undefined;
  const begin = wished(context, pool);
  const { minReplicas, maxReplicas, workers } = pool;
  const current =
    autoscaling.mode === 'Recommend'
      ? begin
      : (former?.desired ?? set?.spec?.replicas ?? Math.max(minReplicas, Math.min(maxReplicas, begin)));
  const { cpu = pool.resources.limits?.['cpu'] ?? 1 } = pool.resources.requests ?? {};
  return decideScale({
    now,
    spec: autoscaling,
    pool: {
      minReplicas,
      maxReplicas,
      shards: shardsOf(cluster, pool),
      workers,
      cpuCores: parseQuantity(cpu) ?? 1,
    },
    current,
    brokers: pods
      .filter(({ deleting }) => !deleting)
      .toSorted((a, b) => a.ordinal - b.ordinal)
      .map(({ name, ready, since, answers }) => ({
        pod: name,
        // A draining broker is not ready, but reports its load.
        ready: ready || answers.capacity?.draining === true,
        readySince: ready ? since : undefined,
        document: answers.capacity,
        receivedAt: answers.receivedAt,
      })),
    history: former?.scaling,
  });
}

/** Why the shards of a pool are not settled; undefined if each is served by exactly one broker. */
function unsettledShards(
  pods: readonly PodView[],
  shards: number,
  isOwn: (shard: number) => boolean,
): string | undefined {
  // A broker that rejects the admin token can't report its shards, which must not block its replacement.
  if (pods.some(({ answers }) => answers.deaf === true)) return undefined;
  const serving = pods.filter(({ ready }) => ready);
  const mute = serving.find(({ answers }) => answers.capacity === undefined);
  if (mute !== undefined) return `${mute.name} has not reported its shards yet`;
  const owners = new Map<number, number>();
  for (const { answers } of pods) {
    for (const { shard } of answers.capacity?.shards ?? []) {
      if (isOwn(shard)) owners.set(shard, (owners.get(shard) ?? 0) + 1);
    }
  }
  const unserved = shards - owners.size;
  if (unserved > 0) return `${unserved} of ${shards} shards have no owner`;
  const moving = [...owners].filter(([, count]) => count > 1).length;
  return moving > 0 ? `${moving} of ${shards} shards are moving between brokers` : undefined;
}
