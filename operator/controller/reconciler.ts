import type { Clock } from '../../src/std/clock.ts';
import { toHubError } from '../../src/std/errors.ts';
import type { Logger } from '../../src/std/logger.ts';
import { readBrokerCluster } from '../api/brokercluster.ts';
import type { BrokerCluster } from '../api/brokercluster.ts';
import { controllerOf, nameOf } from '../api/object.ts';
import type { KubeObject } from '../api/object.ts';
import type { BrokerClusterStatus } from '../api/status.ts';
import type { Applier } from '../kube/apply.ts';
import { isConflict, isNotFound, KubeError } from '../kube/errors.ts';
import type { EventRecorder } from '../kube/events.ts';
import type { Kube, KubeType } from '../kube/kube.ts';
import { mergeConditions } from '../plan/status/merge-conditions.ts';
import type { PlannedEvent } from '../plan/status/events.ts';
import { isOfBackup, isOfExposure, isOfIndexer, nameOf as childName, ROTATE_NATS } from '../plan/context.ts';
import type { NatsKeys, RotationStep } from '../plan/nats/keys.ts';
import { NATS_KEYS, rotated } from '../plan/nats/keys.ts';
import { plan } from '../plan/plan.ts';
import type { Plan } from '../plan/plan.ts';
import type { Snapshot } from '../plan/snapshot.ts';
import type { PodView } from '../plan/pod-view.ts';
import type { Child } from '../plan/resources/child.ts';
import { withoutOwners } from '../plan/resources/child.ts';
import { natsCredentials } from '../plan/resources/secrets.ts';
import type { Blocker } from '../plan/status/conditions.ts';
import { syncAgentTokens } from './agent-tokens.ts';
import type { PodAddress, BrokerClient } from './broker-client.ts';
import type { BrokerReportCache } from './broker-reports.ts';
import type { Caches } from './caches.ts';
import type { Result } from './controller.ts';
import { BROKER_CLUSTER, CHILDREN, CLAIM, OPTIONAL, POD, SECRET } from './kinds.ts';
import type { BrokerClusterObject, SecretObject } from './kinds.ts';
import { natsPublicKey, newNatsSeed } from '../plan/nats/seeds.ts';
import type { NamespaceOperators } from './namespace-operators.ts';
import type { Observation, Observer } from './observe.ts';
import { patchMetadata } from './patch-metadata.ts';
import { evict } from './eviction.ts';
import { adopt, mayAdopt } from './adopt.ts';
import { notExpanded } from '../plan/nats/volumes.ts';

/** Options of a {@link Reconciler}. */
export interface ReconcilerOptions {
  readonly kube: Kube;
  readonly caches: Caches;
  readonly observer: Observer;
  readonly reports: BrokerReportCache;
  readonly pods: BrokerClient;
  readonly applier: Applier;
  readonly events: Pick<EventRecorder, 'record'>;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Namespaces to leave to their own operators. Default: none. */
  readonly namespaceOperators?: Pick<NamespaceOperators, 'has'> | undefined;
  /** Called with every decision, after it was written to the status. */
  readonly onStatusWritten?: (
    before: BrokerClusterStatus,
    after: BrokerClusterStatus,
    events: readonly PlannedEvent[],
  ) => void;
}

const TYPES = new Map<string, KubeType>([...CHILDREN, ...OPTIONAL, SECRET].map((type) => [type.kind, type]));
/** Errors that retrying does not fix, because they need a user's action. */
const PERMANENT_ERRORS = new Set(['invalid', 'permission', 'conflict', 'unimplemented', 'precondition']);
const BLOCKED_REQUEUE_MS = 60_000;
/** How soon to check again whether another operator manages a cluster. */
const DELEGATED_REQUEUE_MS = 60_000;
/** How soon to check again whether the caches are current. */
const STALE_CACHE_REQUEUE_MS = 1000;

/** Reconciles a BrokerCluster: observes its state, makes a plan, and executes the plan. */
export class Reconciler {
  readonly #options: ReconcilerOptions;
  /** The writes that the API server rejected in the last reconciliation, by cluster key. */
  readonly #refused = new Map<string, readonly Blocker[]>();
  /** Why the brokers rejected the placement rules, by cluster key. */
  readonly #placementErrors = new Map<string, Blocker>();

  constructor(options: ReconcilerOptions) {
    this.#options = options;
  }

  async reconcile(key: string, signal: AbortSignal): Promise<Result> {
    const { caches, observer, reports } = this.#options;
    // Don't act on caches that may be stale.
    const { failure } = caches;
    if (failure !== undefined)
      return { next: 'later', afterMs: STALE_CACHE_REQUEUE_MS, failure: failure.code };
    const object = caches.clusters.get(nameOf(key));
    if (object === undefined) {
      this.#refused.delete(key);
      this.#placementErrors.delete(key);
      reports.forget(key);
      return { next: 'never' };
    }
    if (await this.#options.namespaceOperators?.has(object.metadata.namespace ?? '', signal))
      return { next: 'later', afterMs: DELEGATED_REQUEUE_MS };
    if (object.metadata.deletionTimestamp !== undefined) {
      // A finalizer keeps the object, or `kubectl delete --cascade=foreground`.
      const status = { ...object.status, phase: 'Deleting' } as const;
      await this.#options.applier.applyStatus(BROKER_CLUSTER, object, status, caches.clusters, { signal });
      return { next: 'later', afterMs: BLOCKED_REQUEUE_MS };
    }

    let cluster: BrokerCluster;
    try {
      cluster = readBrokerCluster(object);
    } catch (error) {
      const message = `${toHubError(error).message}; nothing is changed until the spec is fixed`;
      return this.#reportBlocker(object, { reason: 'SpecNotAccepted', message }, signal);
    }
    const placementError = this.#placementErrors.get(key);
    const before = [
      ...(this.#refused.get(key) ?? []),
      ...(placementError === undefined ? [] : [placementError]),
    ];
    const refusedTokens = await this.#syncTokens(object, cluster, signal);
    let observation: Observation;
    try {
      observation = await observer.observe(cluster, before, signal);
    } catch (error) {
      if (!isPermanent(error)) throw error;
      const message = `${error.message}; until then nothing is changed`;
      return this.#reportBlocker(object, { reason: 'NotObserved', message }, signal);
    }
    const { snapshot, addressOf } = observation;
    const planned = plan(snapshot);
    if (planned.adopt.length > 0 && !(await mayAdopt(this.#options.kube, cluster, signal)))
      return { next: 'later', afterMs: STALE_CACHE_REQUEUE_MS };
    const refused = [...refusedTokens, ...(await this.#apply(planned, object, cluster, signal))];
    this.#refused.set(key, refused);
    const blockers = [...refused, ...(placementError === undefined ? [] : [placementError])];
    const finalPlan = sameBlockers(before, blockers) ? planned : plan({ ...snapshot, blockers });
    // Write the status before removing anything, so that another operator can resume from it.
    try {
      await this.#options.applier.applyStatus(BROKER_CLUSTER, object, finalPlan.status, caches.clusters, {
        signal,
      });
    } catch (error) {
      if (!(error instanceof KubeError) || error.code !== 'invalid') throw error;
      const message = `${error.message}; the BrokerCluster CRD is probably outdated: apply the one in charts/agenthub/crds`;
      const undeclared = new Set([...error.message.matchAll(/\.status\.(\w+)/g)].map(([, field]) => field));
      const known = Object.entries(object.status ?? {}).filter(([field]) => !undeclared.has(field));
      const former = { ...object, status: Object.fromEntries(known) };
      return this.#reportBlocker(former, { reason: 'StatusNotAccepted', message }, signal);
    }
    this.#record(object, finalPlan.events);
    this.#options.onStatusWritten?.(object.status ?? {}, finalPlan.status, finalPlan.events);
    if (planned.rotate !== undefined) await this.#rotate(cluster, planned.rotate, snapshot.natsKeys, signal);
    await this.#place(key, planned, snapshot, addressOf, signal);
    await this.#act(key, planned, cluster, addressOf, signal);
    if (planned.evict !== undefined) await this.#moveServer(object, planned.evict, signal);
    return { next: 'later', afterMs: finalPlan.requeueAfterMs };
  }

  /** Runs before the observation, so that the first brokers of a cluster already mount the accepted tokens. */
  async #syncTokens(
    object: KubeObject,
    cluster: BrokerCluster,
    signal: AbortSignal,
  ): Promise<readonly Blocker[]> {
    try {
      await syncAgentTokens(cluster, {
        ...this.#options,
        record: (event) => this.#record(object, [event]),
        signal,
      });
      return [];
    } catch (error) {
      if (!isPermanent(error) || isConflict(error)) throw error;
      return [{ reason: 'ApplyFailed', message: `the generated agent token: ${toHubError(error).message}` }];
    }
  }

  async #create(secret: Child, signal: AbortSignal): Promise<void> {
    try {
      await this.#options.kube.create(SECRET, secret, { signal });
    } catch (error) {
      // Another client created the Secret first. The next reconciliation reads it.
      if (!isConflict(error)) throw error;
    }
  }

  /** Executes a rotation step, unless the Secret has changed since the plan was made. */
  async #rotate(
    cluster: BrokerCluster,
    step: RotationStep,
    seen: NatsKeys | undefined,
    signal: AbortSignal,
  ): Promise<void> {
    const { kube, observer, logger } = this.#options;
    const { namespace, annotations } = cluster.metadata;
    const at = { namespace, name: childName.natsCredentials(cluster) };
    observer.forget(cluster);
    const secret = await kube.get(SECRET, at, { signal });
    const data = rotated(textsOf(secret), step, annotations[ROTATE_NATS] ?? '', newNatsSeed);
    if (data === undefined || natsPublicKey(textsOf(secret)[NATS_KEYS.seed] ?? '') !== seen?.current) return;
    const { resourceVersion } = secret.metadata;
    const owned = natsCredentials(cluster, data);
    const changed = controllerOf(secret) === undefined ? withoutOwners(owned) : owned;
    const metadata = { ...changed.metadata, ...(resourceVersion === undefined ? {} : { resourceVersion }) };
    try {
      await kube.apply(SECRET, { ...changed, metadata }, { signal });
      logger.info({ cluster: cluster.metadata.name, step }, 'rotating the NATS credential');
    } catch (error) {
      // The Secret has changed in the meantime. The next plan uses the new content.
      if (!isConflict(error)) throw error;
    }
  }

  /**
   * Applies the plan's objects, continuing past permanent errors, which it returns as blockers. No error about the
   * indexer, a route or a backup keeps the brokers from being scaled or updated.
   */
  async #apply(
    planned: Plan,
    object: KubeObject,
    cluster: BrokerCluster,
    signal: AbortSignal,
  ): Promise<readonly Blocker[]> {
    const { applier, caches, kube, observer, logger } = this.#options;
    const refused: Blocker[] = [];
    const attempt = async (
      what: string,
      write: () => Promise<unknown>,
      isOptional = false,
    ): Promise<void> => {
      try {
        await write();
      } catch (error) {
        if (isPermanent(error)) refused.push({ reason: 'ApplyFailed', message: `${what}: ${error.message}` });
        else if (isOptional && !signal.aborted)
          logger.warn({ error: toHubError(error).message }, `failed to apply ${what}`);
        else throw error;
      }
    };
    const record = (event: PlannedEvent): void => this.#record(object, [event]);
    const unowned = new Set<string>();
    for (const orphan of planned.adopt) {
      const type = TYPES.get(orphan.kind);
      if (type === undefined) continue;
      const what = `${orphan.kind} ${orphan.metadata.name}`;
      await attempt(what, async () => {
        if ((await adopt(cluster, type, orphan, { kube, record, signal })) === 'refused') unowned.add(what);
      });
      observer.forget(cluster);
    }
    for (const secret of planned.create) {
      await attempt(`Secret ${secret.metadata.name}`, () => this.#create(secret, signal));
      observer.forget(cluster);
    }
    const { addRoutePasswords: stringData } = planned;
    if (stringData !== undefined) {
      const at = { namespace: cluster.metadata.namespace, name: childName.natsRoutes(cluster) };
      observer.forget(cluster);
      await attempt(`Secret ${at.name}`, () => kube.patch(SECRET, at, { stringData }, { signal }));
    }
    for (const patch of planned.relabel) {
      const what = `the labels and annotations of ${patch.object.kind} ${patch.object.metadata.name}`;
      await attempt(what, () => patchMetadata(kube, patch, signal), true);
      observer.forget(cluster);
    }
    for (const child of planned.apply) {
      const type = TYPES.get(child.kind);
      const cache = caches.childrenOf(child.kind);
      if (type === undefined || cache === undefined) continue;
      const what = `${child.kind} ${child.metadata.name}`;
      await attempt(
        what,
        () => applier.apply(type, unowned.has(what) ? withoutOwners(child) : child, cache, { signal }),
        isOfIndexer(child) || isOfExposure(child) || isOfBackup(child),
      );
    }
    const resources = { requests: { storage: cluster.spec.nats.managed?.volume.size } };
    for (const name of planned.enlarge) {
      const { namespace } = cluster.metadata;
      try {
        await kube.patch(CLAIM, { namespace, name }, { spec: { resources } }, { signal });
      } catch (error) {
        if (!isPermanent(error)) throw error;
        refused.push(notExpanded(name, error.serverMessage ?? error.message));
      }
      observer.forget(cluster);
    }
    return refused;
  }

  async #place(
    key: string,
    { place }: Plan,
    { pods }: Snapshot,
    addressOf: (pod: PodView) => PodAddress | undefined,
    signal: AbortSignal,
  ): Promise<void> {
    this.#placementErrors.delete(key);
    const readyPod = Object.values(pods)
      .flat()
      .find(({ ready }) => ready);
    const address = readyPod === undefined ? undefined : addressOf(readyPod);
    if (place === undefined || address === undefined) return;
    try {
      const { version } = await this.#options.pods.place(address, place, signal);
      this.#options.logger.info({ key, version, rules: place.rules.length }, 'updated the placement rules');
    } catch (error) {
      const { code, message } = toHubError(error);
      // Other errors are retried soon, with the state that is then current.
      if (code !== 'invalid') return;
      this.#placementErrors.set(key, {
        reason: 'PlacementRefused',
        message: `the brokers reject the rules of spec.pools: ${message}; change that rule`,
      });
    }
  }

  async #act(
    key: string,
    planned: Plan,
    { metadata: { namespace } }: BrokerCluster,
    addressOf: (pod: PodView) => PodAddress | undefined,
    signal: AbortSignal,
  ): Promise<void> {
    const { pods, reports, logger } = this.#options;
    const callBroker = async (
      pod: PodView,
      call: (address: PodAddress) => Promise<unknown>,
    ): Promise<void> => {
      const address = addressOf(pod);
      if (address === undefined) return;
      reports.expire(key, pod.uid);
      try {
        await call(address);
      } catch (error) {
        // The call is repeated soon, until the deadline of the drain.
        logger.warn(
          { pod: pod.name, error: toHubError(error).message },
          'failed to start or cancel the drain of a broker',
        );
      }
    };
    for (const pod of planned.evacuate) await callBroker(pod, (address) => pods.drain(address, signal));
    for (const pod of planned.keep) await callBroker(pod, (address) => pods.undrain(address, signal));
    for (const { pod, force, reason } of planned.removePods) {
      logger.info({ pod: pod.name, force, reason }, 'deleting a pod');
      await this.#delete(
        POD,
        { namespace, name: pod.name },
        pod.uid,
        force ? { gracePeriodSeconds: 0 } : {},
        signal,
      );
    }
    for (const object of planned.removeObjects) {
      const type = TYPES.get(object.kind);
      if (type === undefined || object.metadata.uid === undefined) continue;
      logger.info(
        { kind: object.kind, name: object.metadata.name },
        'deleting an object that is no longer needed',
      );
      // By default, the pods of a deleted Job keep running.
      const options = object.kind === 'Job' ? ({ propagation: 'Background' } as const) : {};
      await this.#delete(type, object.metadata, object.metadata.uid, options, signal);
    }
  }

  async #moveServer(object: KubeObject, pod: PodView, signal: AbortSignal): Promise<void> {
    const { kube, logger } = this.#options;
    try {
      await evict(kube, object.metadata.namespace ?? '', pod, signal);
      const message = `${pod.name} shares node ${pod.node ?? ''} with another server, and a node is spare`;
      this.#record(object, [{ type: 'Normal', reason: 'MovingNatsServer', message }]);
    } catch (error) {
      // The next reconciliation tries again, and the condition NatsColocated stays true.
      logger.warn({ pod: pod.name, error: toHubError(error).message }, 'failed to evict a NATS server');
    }
  }

  async #delete(
    type: KubeType,
    name: { readonly namespace?: string; readonly name: string },
    uid: string,
    options: { readonly gracePeriodSeconds?: number; readonly propagation?: 'Background' },
    signal: AbortSignal,
  ): Promise<void> {
    try {
      await this.#options.kube.delete(type, name, { ...options, uid, signal });
    } catch (error) {
      // The object is already deleted, or was replaced by one with the same name.
      if (!isNotFound(error) && !isConflict(error)) throw error;
    }
  }

  #record(object: KubeObject, events: readonly PlannedEvent[]): void {
    for (const { type, reason, message } of events) {
      this.#options.events.record(object, { type, reason, action: 'Reconcile', note: message });
    }
  }

  /** Reports a blocker that prevents any reconciliation in the status. */
  async #reportBlocker(object: BrokerClusterObject, blocker: Blocker, signal: AbortSignal): Promise<Result> {
    const { applier, caches, clock } = this.#options;
    const conditions = [
      { type: 'Ready', status: 'False', ...blocker },
      { type: 'Degraded', status: 'True', ...blocker },
      { type: 'Available', status: 'Unknown', ...blocker },
    ] as const;
    const before = object.status ?? {};
    const generation = object.metadata.generation ?? 0;
    const status: BrokerClusterStatus = {
      ...before,
      observedGeneration: generation,
      phase: 'Degraded',
      conditions: [...mergeConditions(before.conditions ?? [], conditions, generation, clock.now())],
    };
    await applier.applyStatus(BROKER_CLUSTER, object, status, caches.clusters, { signal });
    return { next: 'later', afterMs: BLOCKED_REQUEUE_MS };
  }
}

function isPermanent(error: unknown): error is KubeError {
  return error instanceof KubeError && PERMANENT_ERRORS.has(error.code);
}

function textsOf({ data = {} }: SecretObject): Readonly<Record<string, string>> {
  return Object.fromEntries(
    Object.entries(data).map(([key, value]) => [key, Buffer.from(value, 'base64').toString('utf8')]),
  );
}

function sameBlockers(a: readonly Blocker[], b: readonly Blocker[]): boolean {
  return a.length === b.length && a.every(({ message }, index) => message === b[index]?.message);
}
