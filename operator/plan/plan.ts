import type { PlacementRules } from '../../src/core/placement/rules.ts';
import type { BrokerCluster } from '../api/brokercluster.ts';
import type { KubeObject } from '../api/object.ts';
import type { BrokerClusterStatus } from '../api/status.ts';
import { isKeptJob, planRestore, withRestore } from './backup/restore.ts';
import { backupState } from './backup/state.ts';
import { childrenOf } from './resources/children.ts';
import { invalidConfig } from './resources/config-validation.ts';
import { isOfExposure, isOfIndexer, nameOf, PAUSE, PAUSE_UPDATE, ROTATE_NATS } from './context.ts';
import type { Context } from './context.ts';
import { awaitsAuthentication, withPrivateServices } from './exposure/anonymous.ts';
import { refusedAdministration, rejectedRoutes, unavailableKinds } from './exposure/blockers.ts';
import { exceededLevel, hasNewBroker, lowLevel, lowPin } from './feature-level.ts';
import { keptImageEvents } from './images.ts';
import { planIndexer } from './indexer.ts';
import { unrestrictedIssuer } from './issuer.ts';
import { getsNewImage, oldBrokers } from './previous-release.ts';
import { eventsOf } from './status/events.ts';
import type { PlannedEvent } from './status/events.ts';
import { natsDowngradeEvents, refusedNatsImage } from './nats/downgrade.ts';
import type { NatsSecretData, RotationStep } from './nats/keys.ts';
import type { Rotation } from './nats/rotation.ts';
import { planNatsRotation } from './nats/rotation.ts';
import { lostRoutePassword, missingRoutePasswords } from './nats/routes.ts';
import { claimsToExpand, failedExpansions, smallVolumes } from './nats/volumes.ts';
import { podHealth } from './status/pod-health.ts';
import type { PodView } from './pod-view.ts';
import { unreachablePod, findOrphanedPools } from './pools/orphaned.ts';
import { isStopped, planPlacement } from './pools/placement.ts';
import { lostPods, planPool, templateRevision } from './pools/pool.ts';
import type { PoolPlan, Removal } from './pools/pool.ts';
import type { Child } from './resources/child.ts';
import { natsRevision } from './resources/nats-set.ts';
import { generatedSecrets } from './resources/secrets.ts';
import { planRollout } from './pools/rollout.ts';
import { statusOf } from './status/status.ts';
import { natsDeadlineSeconds } from './status/conditions.ts';
import type { NatsState, ConditionInput } from './status/conditions.ts';
import { contextOf } from './context-of.ts';
import { obsoleteObjects } from './obsolete.ts';
import { missingPrerequisites, missingSecrets } from './prerequisites.ts';
import { BUSY_MS, IDLE_MS, requeueDelay, BLOCKED_MS } from './requeue.ts';
import { find, poolState } from './snapshot.ts';
import type { Snapshot } from './snapshot.ts';
import { missingPullSecrets, podsWithoutPullSecret } from './pull-secrets.ts';
import { metadataPatches, withInheritedMetadata } from './resources/inherited-metadata.ts';
import type { MetadataPatch } from './resources/inherited-metadata.ts';
import { serverToMove } from './nats/spread.ts';
import { inServicePatches } from './in-service.ts';
import { withPartitions } from './partitions.ts';
import { isPartitioned } from './nodes.ts';
import { indexerUnavailable } from './status/indexer.ts';
import { adoptionConflicts } from './adoption/conflicts.ts';
import { settingsInEffect } from './status/in-effect.ts';
import { tokenPatches } from './tokens/owners.ts';

/**
 * The actions of one reconcile, in this order: adopt, create, add passwords, relabel, apply, enlarge, write the status, rotate, place, evacuate and
 * keep, remove.
 */
export interface Plan {
  /** Objects without an owner that become children of the cluster. */
  readonly adopt: readonly KubeObject[];
  /** Objects that are created once and never updated. */
  readonly create: readonly Child[];
  /** Passwords to add to the Secret of the routes. */
  readonly addRoutePasswords?: NatsSecretData | undefined;
  /** Changes of labels and annotations that no apply makes. */
  readonly relabel: readonly MetadataPatch[];
  /** Objects in their desired state. Those that already match need no API call. */
  readonly apply: readonly Child[];
  /** PersistentVolumeClaims to expand to the size in the spec. */
  readonly enlarge: readonly string[];
  readonly status: BrokerClusterStatus;
  /** The next step of the rotation of the brokers' credential for managed NATS. */
  readonly rotate: RotationStep | undefined;
  /** New placement rules for the brokers, with the version that they replace. */
  readonly place: PlacementRules | undefined;
  readonly evacuate: readonly PodView[];
  readonly keep: readonly PodView[];
  readonly removePods: readonly Removal[];
  /** A NATS server to evict, so that it moves to a node of its own. */
  readonly evict?: PodView | undefined;
  /** Child objects that are no longer needed. */
  readonly removeObjects: readonly KubeObject[];
  readonly events: readonly PlannedEvent[];
  /** When to reconcile again if nothing changes, in milliseconds. */
  readonly requeueAfterMs: number;
}

/**
 * Decides the next actions for a cluster. It has no side effects and, apart from generated secrets, is deterministic.
 */
export function plan(observed: Snapshot): Plan {
  const snapshot = withPartitions(observed);
  const { now, cluster, secrets } = snapshot;
  const context = contextOf(snapshot);
  const missing = [...missingSecrets(snapshot), ...missingPrerequisites(snapshot)];
  const create = generatedSecrets(cluster, snapshot).filter(
    // `planTokens` replaces an agent token that was deleted.
    ({ metadata: { name } }) =>
      secrets[name] === undefined && !(context.mountsTokens && name === nameOf.agentSecret(cluster)),
  );
  const brokers = Object.values(snapshot.pods).flat();
  // With one of these, the operator changes nothing.
  const conflicts = [...adoptionConflicts(snapshot), ...oldBrokers(snapshot, context)];
  const isUpgrade = getsNewImage(snapshot, context);
  const pin = lowPin(cluster);
  const invalid = [
    // A running broker does not prove that another image accepts its configuration.
    ...invalidConfig(context, isUpgrade ? {} : snapshot.pods),
    ...refusedNatsImage(snapshot, context),
    ...(isUpgrade && pin.length === 0 && !isStopped(cluster) ? lowLevel(brokers) : []),
  ];
  const issuer = unrestrictedIssuer(context);
  const refusesImage =
    (issuer.length > 0 && isUpgrade) || (pin.length > 0 && (isUpgrade || hasNewBroker(brokers)));
  const unavailable = unavailableKinds(context);
  // While new pods would fail to start, none is created or replaced, and existing ones keep running.
  const waitsFor = prerequisite(
    missing.length + create.length,
    conflicts.length + invalid.length > 0 || refusesImage,
  );
  const frozen = waitsFor !== undefined;
  const paused = cluster.metadata.annotations[PAUSE] === 'true';
  const all = [...brokers, ...snapshot.natsPods];
  const partitioned = isPartitioned(all, snapshot.nodes);
  const obstacles = { waitsFor, partitioned, refused: (snapshot.refused ?? []).length > 0 };
  const pools = cluster.spec.pools.map((pool) => {
    const planned = planPool(context, pool, poolState(snapshot, pool.name), now, obstacles);
    return paused || conflicts.length > 0 ? withoutActions(planned, cluster) : planned;
  });
  const lostPassword = lostRoutePassword(snapshot);
  const nats = natsState(context, snapshot, lostPassword.length > 0 ? 'the route password' : waitsFor);
  const placement = planPlacement(cluster, snapshot.children, snapshot.placement);
  const orphanedPools = findOrphanedPools(snapshot, placement.inForce, pools);
  const rotation: Rotation | undefined =
    nats &&
    planNatsRotation({
      keys: frozen ? undefined : snapshot.natsKeys,
      requested: cluster.metadata.annotations[ROTATE_NATS],
      servers: nats,
      brokers,
    });
  const indexer = planIndexer(cluster, pools, frozen);
  const restore = planRestore(context, snapshot, { pools, placement });
  // Existing routes keep serving while the desired ones can't be created.
  const withExposure = unavailable.length === 0 && !awaitsAuthentication(snapshot);
  const { objects: wanted, blockers: refusedServices } = withPrivateServices(
    snapshot,
    childrenOf(context, pools, { withIndexer: indexer === 'apply', withExposure }),
  );
  const input: ConditionInput = {
    now,
    cluster,
    pools,
    nats,
    indexer: indexerUnavailable(snapshot, indexer),
    health: podHealth(cluster, pools, nats),
    backup: backupState(context, snapshot.backupJobs ?? []),
    restore,
    rotating: rotation?.waits,
    placement,
    leaving: orphanedPools.map(({ pool }) => pool),
    expanding: smallVolumes(cluster, snapshot.natsVolumes ?? []).map(({ claim }) => claim),
    inEffect: settingsInEffect(context, pools),
    former: snapshot.former ?? [],
    blockers: [
      ...snapshot.blockers,
      ...missing,
      ...conflicts,
      ...issuer,
      ...pin,
      ...invalid,
      ...refusedServices,
      ...lostPassword,
      ...missingPullSecrets(context, all, snapshot.secrets),
      ...(snapshot.refused ?? []),
      ...failedExpansions(cluster, snapshot.natsVolumes ?? []),
      ...placement.blockers,
      ...restore.blockers,
      ...orphanedPools.flatMap(({ blocker }) => (blocker === undefined ? [] : [blocker])),
      ...unavailable,
      ...exceededLevel(cluster, brokers),
      ...refusedAdministration(cluster.spec),
      ...rejectedRoutes(snapshot.children),
    ],
    foreignAutoscalers: snapshot.foreignAutoscalers,
  };
  const status = statusOf(input, now);
  const events = eventsOf(input, status);
  if (paused)
    return {
      ...NO_ACTIONS,
      status,
      events,
      requeueAfterMs: Math.min(IDLE_MS, cluster.spec.autoscaling.intervalSeconds * 1000),
    };
  // The objects of a deleted cluster must be removed first: they have the same names, and old tokens.
  if (input.former.length > 0) return { ...NO_ACTIONS, status, events, requeueAfterMs: BUSY_MS };
  if (conflicts.length > 0) return { ...NO_ACTIONS, status, events, requeueAfterMs: BLOCKED_MS };
  return {
    adopt: snapshot.orphans ?? [],
    create: create.map((secret) => withInheritedMetadata(cluster, secret)),
    addRoutePasswords: missingRoutePasswords(snapshot),
    relabel: [
      ...inServicePatches(snapshot),
      ...tokenPatches(cluster, snapshot.dependents ?? []),
      ...metadataPatches(cluster, [
        ...(snapshot.dependents ?? []),
        // Pods may still mount a ConfigMap that is no longer applied.
        ...snapshot.children.filter(({ kind }) => kind === 'ConfigMap'),
      ]),
    ],
    apply: withRestore(wanted, restore, snapshot).filter(({ kind }) => kind !== 'StatefulSet' || !frozen),
    enlarge: claimsToExpand(cluster, snapshot.natsVolumes ?? []),
    status,
    evacuate: pools.flatMap(({ evacuate }) => evacuate),
    keep: pools.flatMap(({ keep }) => keep),
    removePods: [
      ...pools.flatMap(({ remove }) => remove),
      ...(frozen ? [] : podsWithoutPullSecret(context, all)),
      // Pods on lost nodes remain even after their StatefulSet is deleted.
      ...Object.entries(snapshot.pods).flatMap(([name, pods]) => {
        if (cluster.spec.pools.some((pool) => pool.name === name)) return [];
        return [...lostPods(pods, now, partitioned), ...(frozen ? [] : unreachablePod(pods))];
      }),
      ...(nats?.rollout.state === 'next'
        ? [{ pod: nats.rollout.pod, force: false, reason: nats.rollout.reason }]
        : []),
    ],
    evict: nats?.moving,
    place: placement.change,
    rotate: rotation?.step,
    removeObjects: obsoleteObjects(snapshot, wanted, orphanedPools).filter(
      (object) =>
        !isKeptJob(restore, object) &&
        (indexer !== 'keep' || !isOfIndexer(object)) &&
        (withExposure || !isOfExposure(object)),
    ),
    events: frozen
      ? events
      : [...events, ...keptImageEvents(snapshot, context), ...natsDowngradeEvents(snapshot, context)],
    // The next plan sees the new Secrets, so it can run immediately unless something is blocked.
    requeueAfterMs: create.length > 0 && snapshot.blockers.length === 0 ? 0 : requeueDelay(input, now),
  };
}

const NO_ACTIONS = {
  place: undefined,
  rotate: undefined,
  adopt: [],
  create: [],
  relabel: [],
  apply: [],
  enlarge: [],
  evacuate: [],
  keep: [],
  removePods: [],
  removeObjects: [],
} as const;

/** The prerequisite that new pods are missing; undefined if they can start. */
function prerequisite(missingSecrets: number, isInvalid: boolean): string | undefined {
  if (missingSecrets > 0) return 'required Secrets';
  return isInvalid ? 'a valid configuration' : undefined;
}

/** Removes the planned actions, so that the status and Events of a paused cluster don't report them. */
function withoutActions(planned: PoolPlan, { status }: BrokerCluster): PoolPlan {
  const previous = status.pools?.find(({ name }) => name === planned.pool.name);
  const { scale, desired } = planned;
  return {
    ...planned,
    desired: previous?.desired ?? desired,
    scale: scale && { ...scale, history: previous?.scaling ?? scale.history },
    step: undefined,
    update: previous?.update,
    drain: previous?.drain,
    remove: [],
    keep: [],
  };
}

function natsState(
  context: Context,
  snapshot: Snapshot,
  waitsFor: string | undefined,
): NatsState | undefined {
  const { cluster } = context;
  const { managed } = cluster.spec.nats;
  if (managed === undefined) return undefined;
  const revision = natsRevision(context, managed).id;
  const rollout = planRollout({
    now: snapshot.now,
    pods: snapshot.natsPods,
    replicas: managed.servers,
    revision,
    template: templateRevision(find(snapshot.children, 'StatefulSet', nameOf.nats(cluster))),
    paused: cluster.metadata.annotations[PAUSE_UPDATE] === 'true',
    waitsFor,
    manual: cluster.spec.update.strategy === 'OnDelete',
    progressDeadlineSeconds: natsDeadlineSeconds(cluster),
    keepsDataInMemory: cluster.spec.durability.storage === 'memory',
  });
  const moving = rollout.state === 'done' && waitsFor === undefined ? serverToMove(snapshot) : undefined;
  return { servers: managed.servers, moving, revision, pods: snapshot.natsPods, rollout };
}
