import { isDeepStrictEqual } from 'node:util';
import type { KubeObject } from '../../../operator/api/object.ts';
import type { BrokerClusterStatus } from '../../../operator/api/status.ts';
import { IMAGE, LABEL, PAUSE, PAUSE_UPDATE, REVISION, ROTATE_NATS } from '../../../operator/plan/context.ts';
import { rotated } from '../../../operator/plan/nats/keys.ts';
import type { NatsSecretData } from '../../../operator/plan/nats/keys.ts';
import { plan } from '../../../operator/plan/plan.ts';
import type { Plan } from '../../../operator/plan/plan.ts';
import type { SecretView } from '../../../operator/plan/snapshot.ts';
import { configMapsOf } from '../../../operator/plan/pod-view.ts';
import type { BrokerReports, PodView } from '../../../operator/plan/pod-view.ts';
import type { StatefulSetObject } from '../../../operator/plan/pools/pool.ts';
import { assignPools, UNASSIGNED } from '../../../src/core/placement/assignment.ts';
import type { PlacementRules } from '../../../src/core/placement/rules.ts';
import { DEFAULT_POOL, NO_RULES, withPool } from '../../../src/core/placement/pools.ts';
import type { Pools } from '../../../src/core/placement/pools.ts';
import { requestCores } from '../../support/operator/broker-model.ts';
import { SeededRandom } from '../../support/random.ts';
import { brokerReports, cluster, existingSecrets, pod, shard, START, newClusterSnapshot } from './support.ts';

const TICK_MS = 2000;
const START_MS = 5000;
const STOP_MS = 6000;
const DRAIN_MS = 4000;
const SLOW_DRAIN_MS = 60_000;
const DRAIN_DEADLINE_SECONDS = 30;
/** Kubernetes evicts pods from a lost node after this time. */
const EVICTION_MS = 300_000;
/** The time until pods see a change of a mounted Secret. */
const MOUNT_MS = 20_000;
const SHARDS = 6;
const BASE_CORES = 0.05;
const WORKING = ['agenthub:1', 'agenthub:2'];
const BROKEN = 'agenthub:broken';
/** The brokers of this image are ready, but refuse all tasks. */
export const BLOATED = 'agenthub:bloated';
const ADMIN = 'hub-internal';
const TOKENS = { tokens: { keys: ['tokens'], fingerprint: 'tokens' } };

/** The true state of a pod, which the operator may not know. */
interface Pod {
  readonly name: string;
  readonly uid: string;
  readonly set: string;
  /** Undefined for a NATS server. */
  readonly pool: string | undefined;
  readonly ordinal: number;
  readonly revision: string;
  readonly image: string;
  readonly configMaps: readonly string[];
  startedAt: number;
  since: number;
  ready: boolean;
  /** The token that it was started with; undefined until its Secrets exist. */
  adminToken?: string | undefined;
  natsKey?: string | undefined;
  /** The route passwords that a NATS server presents. It requires the first one. */
  readonly routeKeys: readonly string[];
  drainRequestedAt?: number | undefined;
  emptyAt?: number | undefined;
  endsAt?: number | undefined;
  lostAt?: number | undefined;
  silentUntil: number;
  /** Until then it gets no shards, although its pod is ready. */
  unregisteredUntil: number;
  /** It has no NATS, and so does not learn that it has lost its shards. */
  isCutOff?: boolean;
  scheduled: boolean;
  reports: BrokerReports;
  /** Whether it was serving when the operator drained or removed it. */
  taken: boolean;
}

type Pool = Readonly<Record<string, unknown>>;
const pool = (name: string, more: object = {}): Pool => ({ name, minReplicas: 1, maxReplicas: 3, ...more });

const OCR = pool('ocr', { rules: [{ taskTypes: 'ocr' }], replicas: 2 });

/** A simulated cluster with random faults and random changes to its spec. */
export class SimulatedCluster {
  now = START;
  status: BrokerClusterStatus | undefined;
  pods: Pod[] = [];
  /** The operator's writes, calls and Events since this list was last cleared. */
  actions: string[] = [];
  /** The invariants that the operator has violated. */
  readonly violations = new Set<string>();
  /** How many brokers Kubernetes has room for, and what happens to the pods of others. */
  room: { readonly brokers: number; readonly others: 'refused' | 'unschedulable' } | undefined;
  /** Whether brokers report that the cluster lists them. */
  reportsRegistration = true;
  /** The tasks and results per second in each shard of the default pool. */
  load = 20;
  readonly #random: SeededRandom;
  #spec: Record<string, unknown>;
  #pools: readonly [Pool, ...Pool[]] = [pool('default')];
  #annotations: Record<string, string> = {};
  #objects = new Map<string, KubeObject>();
  #secrets: Record<string, SecretView | undefined> = { ...existingSecrets(), ...TOKENS };
  #nats: NatsSecretData = { seed: 'KEY0', rotation: '' };
  #natsChangedAt = START;
  #layout: { pools: Pools; rules: PlacementRules } = {
    pools: [{ name: DEFAULT_POOL, first: 0, shards: SHARDS }],
    rules: NO_RULES,
  };
  #assignment = UNASSIGNED;
  #controllersAreDown = false;
  #quotaIsUsedUp = false;
  #createFailed = false;
  #changesAreRefused = false;
  #drainMs = DRAIN_MS;
  #idCounter = 0;

  constructor(seed: number) {
    this.#random = new SeededRandom(seed);
    const targets = { tasksPerSecond: 100, agents: 0, cpuPercent: 0, memoryPercent: 0 };
    const scaleDown = { stabilizationWindowSeconds: 20, policies: [] };
    this.#spec = {
      image: WORKING[0],
      shards: SHARDS,
      nats: seed % 3 === 0 ? { external: { servers: ['nats:4222'] } } : { managed: {} },
      auth: { tokens: { secretName: 'tokens' } },
      drain: { deadlineSeconds: DRAIN_DEADLINE_SECONDS, onTimeout: seed % 5 < 2 ? 'Hold' : 'Force' },
      autoscaling: seed % 2 === 0 ? { mode: 'Auto', targets, scaleDown } : { mode: 'Manual' },
    };
    this.#update('OneByOne');
  }

  /** A user changes these fields of the spec. */
  change(spec: object): void {
    Object.assign(this.#spec, spec);
  }

  /** Injects at most one random fault or change. */
  injectFault(): void {
    const random = this.#random;
    const any = this.pods[random.below(Math.max(1, this.pods.length))];
    const [first, ...others] = this.#pools;
    const { tokens } = this.#secrets;
    const events: readonly (readonly [percent: number, happens: () => unknown])[] = [
      [5, () => (this.#spec['replicas'] = random.below(4))],
      [3, () => (this.#spec['image'] = [...WORKING, BROKEN, BLOATED][random.below(4)])],
      [2, () => (this.#pools = [pool('default', { workers: 1 + random.below(2) }), ...others])],
      [2, () => (this.#pools = others.length > 0 ? [first] : [first, OCR])],
      [1, () => this.#update(random.chance(0.5) ? 'OnDelete' : 'OneByOne')],
      [2, () => this.#toggle(PAUSE)],
      [2, () => this.#toggle(PAUSE_UPDATE)],
      [2, () => (this.#annotations[ROTATE_NATS] = `${random.below(100)}`)],
      [
        2,
        () =>
          (this.#secrets = { ...this.#secrets, tokens: tokens === undefined ? TOKENS.tokens : undefined }),
      ],
      [1, () => (this.#secrets = { ...this.#secrets, [ADMIN]: undefined })],
      [3, () => (this.#controllersAreDown = !this.#controllersAreDown)],
      [2, () => (this.#quotaIsUsedUp = !this.#quotaIsUsedUp)],
      [2, () => (this.#changesAreRefused = !this.#changesAreRefused)],
      [2, () => (this.load = random.below(90))],
      [2, () => (this.#drainMs = random.chance(0.5) ? DRAIN_MS : SLOW_DRAIN_MS)],
      [2, () => any && (any.lostAt = any.lostAt === undefined ? this.now : undefined)],
      [3, () => any && Object.assign(any, { startedAt: this.now, emptyAt: undefined, taken: false })],
      [3, () => any && (any.silentUntil = this.now + random.below(60_000))],
      [2, () => any && (any.endsAt ??= this.now + STOP_MS)],
    ];
    let dice = random.below(100);
    events.find(([percent]) => (dice -= percent) < 0)?.[1]();
  }

  /** Ends all faults, except that lost nodes of brokers stay lost. */
  heal(): void {
    this.#controllersAreDown = this.#quotaIsUsedUp = this.#changesAreRefused = false;
    this.room = undefined;
    delete this.#annotations[PAUSE];
    delete this.#annotations[PAUSE_UPDATE];
    this.#secrets = { ...this.#secrets, ...TOKENS };
    this.#drainMs = DRAIN_MS;
    Object.assign(this.#spec, { image: WORKING[1], replicas: 3 });
    this.#update('OneByOne');
    for (const each of this.pods) if (each.pool === undefined) each.lostAt = undefined;
    // Follow the remedy in `Degraded`: broken brokers of a removed pool can only be fixed by adding the pool again.
    if (this.pods.some(({ image, pool }) => image === BROKEN && pool === 'ocr'))
      this.#pools = [this.#pools[0], OCR];
  }

  /** Whether the cluster really matches the spec, not just its status. */
  get isConverged(): boolean {
    const sets = this.#sets().map(({ metadata }) => metadata.labels?.[LABEL.pool]);
    return (
      this.status?.phase === 'Ready' &&
      this.pods.every(({ ready, image, pool }) => ready && (pool === undefined || image === WORKING[1])) &&
      this.pods.filter(({ pool }) => pool !== undefined).length === this.status.desiredBrokers &&
      sets.filter((name) => name !== undefined).length === this.#pools.length &&
      this.#assignment.owners.every((owner) => owner !== '')
    );
  }

  /** Advances time and reconciles once. The operator crashes after `steps` actions. */
  tick(steps = Infinity, ms = TICK_MS): void {
    this.now += ms;
    this.#runControllers();
    this.#runBrokers();
    const planned = this.#plan();
    for (const step of this.#stepsOf(planned).slice(0, steps)) step();
    for (const { metadata } of this.#sets()) {
      const taken = this.pods.filter((each) => each.set === metadata.name && each.taken && this.#runs(each));
      this.#invariant(taken.length <= 1, `one at a time: ${taken.map((each) => each.name).join(', ')}`);
    }
  }

  /** Observes the cluster and plans. */
  #plan(): Plan {
    const pools: Record<string, PodView[]> = {};
    const natsPods: PodView[] = [];
    for (const each of this.pods)
      (each.pool === undefined ? natsPods : (pools[each.pool] ??= [])).push(this.#observe(each));
    const brokers = Object.values(pools).flat();
    const known = this.#layout.pools.map(({ name, first, shards }) => ({
      name,
      firstShard: first,
      shards,
      brokers: 1,
    }));
    const { seed = '', next, former, rotation = '' } = this.#nats;
    const spec = { replicas: 3, ...this.#spec, pools: this.#pools };
    const status = this.status && { status: this.status };
    return plan({
      ...newClusterSnapshot(cluster(spec, { annotations: this.#annotations, ...status })),
      now: this.now,
      children: [...this.#objects.values()],
      pods: pools,
      natsPods,
      secrets: Object.fromEntries(
        Object.entries(this.#secrets).flatMap(([name, secret]) =>
          secret === undefined ? [] : [[name, secret]],
        ),
      ),
      natsKeys: { current: seed, next, former, rotation, system: 'SYSTEM' },
      placement: brokers.some(({ ready, reports: { failure } }) => ready && failure === undefined)
        ? { ...this.#layout.rules, pools: known }
        : undefined,
      blockers: this.#changesAreRefused ? [{ reason: 'ApplyFailed', message: 'a webhook refuses it' }] : [],
      refused: this.#createFailed ? [{ reason: 'PodsRefused', message: 'the quota is used up' }] : [],
    });
  }

  /** The operator's actions, in order. It may crash after any of them. */
  #stepsOf(planned: Plan): readonly (() => void)[] {
    const step = (what: string, act: () => void) => (): void => {
      this.actions.push(what);
      act();
    };
    const request = (what: string, views: readonly PodView[], act: (each: Pod) => void) =>
      views.map(({ uid, name }) =>
        step(`${what} ${name}`, () => {
          const target = this.pods.find((each) => each.uid === uid)!;
          // The deadline runs even if the request is lost.
          target.drainRequestedAt = what === 'drain' ? (target.drainRequestedAt ?? this.now) : undefined;
          if (this.#runs(target) && target.silentUntil <= this.now) act(target);
        }),
      );
    const { rotate, place, status } = planned;
    return [
      ...planned.create.map(({ metadata: { name } }) =>
        step(`create ${name}`, () => {
          this.#secrets = { ...this.#secrets, [name]: { keys: [], fingerprint: `${++this.#idCounter}` } };
        }),
      ),
      ...planned.apply.map((object) => () => this.#apply(object)),
      () => {
        if (!isDeepStrictEqual(this.status, status)) this.actions.push('write the status');
        this.actions.push(...planned.events.map(({ reason, message }) => `${reason}: ${message}`));
        this.status = status;
      },
      ...(rotate === undefined ? [] : [step(rotate, () => this.#rotate(rotate))]),
      ...(place === undefined
        ? []
        : [
            step('place', () => {
              this.#layout = { ...this.#layout, rules: { ...place, version: place.version + 1 } };
            }),
          ]),
      ...request('drain', planned.evacuate, (each) => {
        this.#invariant(this.#hasSuccessors(each), `the last working broker is not drained: ${each.name}`);
        const accepts = (one: Pod): boolean => one.set === each.set && one.ready && one.image !== BLOATED;
        this.#invariant(
          !accepts(each) ||
            this.pods.some((other) => other !== each && (accepts(other) || this.#rejectsToken(other))),
          `the last broker that accepts tasks is not drained: ${each.name}`,
        );
        each.emptyAt ??= this.now + this.#drainMs;
        each.taken ||= each.ready;
      }),
      ...request('keep', planned.keep, (each) => {
        Object.assign(each, { emptyAt: undefined, taken: false });
      }),
      ...planned.removePods.map(({ pod: { uid, name }, force }) =>
        step(`remove ${name}`, () => {
          const gone = this.pods.find((each) => each.uid === uid)!;
          if (force) this.pods = this.pods.filter((each) => each !== gone);
          else this.#terminate(gone);
          gone.endsAt ??= this.now + STOP_MS;
        }),
      ),
      ...planned.removeObjects.map(({ kind, metadata: { name } }) =>
        step(`delete ${kind} ${name}`, () => this.#objects.delete(`${kind} ${name}`)),
      ),
    ];
  }

  #apply(object: KubeObject): void {
    const { kind, metadata } = object;
    const id = `${kind} ${metadata.name}`;
    const former = this.#objects.get(id);
    if (kind === 'StatefulSet') {
      if (this.#changesAreRefused && former !== undefined) return;
      const size = (set: KubeObject | undefined): number =>
        (set as StatefulSetObject | undefined)?.spec?.replicas ?? Infinity;
      for (const each of this.pods.filter(({ set }) => set === metadata.name))
        if (each.ordinal >= size(object) && each.ordinal < size(former)) this.#terminate(each);
    }
    const next = { ...object, metadata: { ...metadata, uid: id } };
    if (isDeepStrictEqual(former, next)) return;
    this.actions.push(`apply ${id}`);
    this.#objects.set(id, next);
  }

  #rotate(step: NonNullable<Plan['rotate']>): void {
    const requested = this.#annotations[ROTATE_NATS] ?? '';
    this.#nats = rotated(this.#nats, step, requested, () => `KEY${++this.#idCounter}`) ?? this.#nats;
    this.#natsChangedAt = this.now;
  }

  /** The operator terminates a pod. A broker may still own shards only after its deadline, or if it rejects calls. */
  #terminate(each: Pod): void {
    if (each.endsAt !== undefined) return;
    each.taken ||= each.ready;
    const { drainRequestedAt = this.now } = each;
    const late = this.now - drainRequestedAt >= DRAIN_DEADLINE_SECONDS * 1000;
    const serves = this.#runs(each) && this.#shardsOf(each).length > 0 && this.#hasSuccessors(each);
    this.#invariant(
      !serves || late || this.#rejectsToken(each),
      `only drained brokers are removed: ${each.name}`,
    );
  }

  #invariant(holds: boolean, what: string): void {
    if (!holds) this.violations.add(`${(this.now - START) / 1000} s: ${what}`);
  }

  #update(strategy: string): void {
    this.#spec['update'] = { strategy, progressDeadlineSeconds: 40 };
  }

  #toggle(annotation: string): void {
    if (this.#annotations[annotation] === undefined) this.#annotations[annotation] = 'true';
    else delete this.#annotations[annotation];
  }

  #sets(): readonly StatefulSetObject[] {
    return [...this.#objects.values()].filter(({ kind }) => kind === 'StatefulSet') as StatefulSetObject[];
  }

  #runs({ image, startedAt, lostAt, scheduled }: Pod): boolean {
    return scheduled && image !== BROKEN && this.now - startedAt > START_MS && lostAt === undefined;
  }

  #rejectsToken({ adminToken }: Pod): boolean {
    return adminToken !== this.#secrets[ADMIN]?.fingerprint;
  }

  #hasSuccessors({ uid, set }: Pod): boolean {
    // The operator can't learn the registration of a broker that rejects its token.
    const isAble = (other: Pod): boolean => other.unregisteredUntil <= this.now || this.#rejectsToken(other);
    return this.pods.some((other) => other.set === set && other.uid !== uid && other.ready && isAble(other));
  }

  #hasRoom(pool: string | undefined): boolean {
    const brokers = this.pods.filter((each) => each.pool !== undefined && each.scheduled);
    return pool === undefined || brokers.length < (this.room?.brokers ?? Infinity);
  }

  /** Like the real controller, creates pods in batches of doubling size, and deletes none after a failure. */
  #syncSet(set: StatefulSetObject): void {
    const { replicas = 0 } = set.spec ?? {};
    const own = this.pods.filter((each) => each.set === set.metadata.name);
    for (let first = 0; first < replicas; first = 2 * first + 1) {
      // The pods of a batch compete for room. The worst outcome is that the highest wins.
      for (let ordinal = Math.min(2 * first, replicas - 1); ordinal >= first; ordinal--) {
        if (own.some((each) => each.ordinal === ordinal)) continue;
        const made = this.#make(set, ordinal);
        if (this.#quotaIsUsedUp || (!made.scheduled && this.room?.others === 'refused')) {
          this.#createFailed = true;
          return;
        }
        this.pods.push(made);
      }
    }
    for (const each of own) if (each.ordinal >= replicas) each.endsAt ??= this.now + STOP_MS;
  }

  #shardsOf({ uid }: Pod): readonly { readonly at: number; readonly worker: number }[] {
    return this.#assignment.owners.flatMap((owner, at) => {
      const [id, worker] = owner.split('/');
      return id === uid ? [{ at, worker: Number(worker) }] : [];
    });
  }

  /** Kubernetes creates, starts and deletes pods. */
  #runControllers(): void {
    const { now } = this;
    const sets = this.#sets();
    for (const each of this.pods.filter(({ scheduled }) => !scheduled)) {
      if (each.endsAt !== undefined) each.endsAt = now;
      else if (this.#hasRoom(each.pool)) Object.assign(each, { scheduled: true, startedAt: now });
    }
    this.#createFailed = false;
    if (!this.#controllersAreDown) for (const set of sets) this.#syncSet(set);
    for (const each of this.pods) {
      if (!sets.some(({ metadata }) => metadata.name === each.set)) each.endsAt ??= now + STOP_MS;
      if (each.lostAt !== undefined && now - each.lostAt > EVICTION_MS) each.endsAt ??= now;
      if (each.adminToken === undefined) {
        // A container starts when its Secrets exist.
        each.startedAt = now;
        if (this.#secrets['tokens'] !== undefined) each.adminToken = this.#secrets[ADMIN]?.fingerprint;
      }
      if (now - this.#natsChangedAt > MOUNT_MS) each.natsKey = undefined;
      each.natsKey ??= this.#nats['seed'];
      const ready = this.#runs(each) && each.emptyAt === undefined && each.endsAt === undefined;
      if (ready !== each.ready) Object.assign(each, { ready, since: now });
    }
    this.pods = this.pods.filter(({ endsAt = Infinity, lostAt }) => now < endsAt || lostAt !== undefined);
  }

  #make({ metadata, spec }: StatefulSetObject, ordinal: number): Pod {
    const { template } = spec ?? {};
    return {
      name: `${metadata.name}-${ordinal}`,
      uid: `uid-${++this.#idCounter}`,
      set: metadata.name,
      pool: metadata.labels?.[LABEL.pool],
      ordinal,
      revision: template?.metadata?.annotations?.[REVISION] ?? '',
      image: metadata.annotations?.[IMAGE] ?? '',
      configMaps: configMapsOf(template?.spec),
      routeKeys: JSON.stringify(template).match(/(?<="hub-nats-routes","key":")\w+/g) ?? [],
      startedAt: this.now,
      since: this.now,
      ready: false,
      silentUntil: 0,
      unregisteredUntil: 0,
      scheduled: this.#hasRoom(metadata.labels?.[LABEL.pool]),
      reports: {},
      taken: false,
    };
  }

  /** Brokers register their pools, assign the shards, and authenticate to NATS. */
  #runBrokers(): void {
    const live = this.pods.filter((each) => each.pool !== undefined && this.#runs(each));
    let { pools } = this.#layout;
    for (const { ready, pool } of live) if (ready) pools = withPool(pools, pool!, SHARDS);
    this.#layout = { ...this.#layout, pools };
    const { workers = 1 } = this.#pools[0] as { workers?: number };
    const registered = live.filter(({ unregisteredUntil }) => unregisteredUntil <= this.now);
    const members = registered.flatMap(({ uid, pool, emptyAt = Infinity, endsAt }) =>
      Array.from({ length: pool === DEFAULT_POOL ? workers : 1 }, (_, index) => ({
        id: `${uid}/${index + 1}`,
        version: '',
        pool: pool!,
        draining: endsAt !== undefined || emptyAt <= this.now,
      })),
    );
    this.#assignment = assignPools(this.#assignment, members, this.#layout);
    for (const server of this.pods.filter((each) => each.pool === undefined && each.ready)) {
      const config = JSON.stringify(this.#objects.get(`ConfigMap ${server.configMaps[0]}`));
      const joins = (from: Pod, to: Pod): boolean => from.routeKeys.includes(to.routeKeys[0]!);
      for (const peer of this.pods.filter((each) => each.set === server.set && each.ready))
        this.#invariant(
          joins(server, peer) || joins(peer, server),
          `${server.name} has a route to ${peer.name}`,
        );
      for (const { ready, natsKey = '', name } of live)
        this.#invariant(!ready || config.includes(natsKey), `${server.name} accepts the key of ${name}`);
    }
  }

  /** The operator's view of a pod. */
  #observe(each: Pod): PodView {
    const { uid, ordinal, revision, configMaps, image, pool: group, startedAt, emptyAt } = each;
    const running = this.#runs(each);
    const rejectsToken = this.#rejectsToken(each);
    if (!running || rejectsToken || each.silentUntil > this.now) {
      each.reports = {
        ...each.reports,
        drain: undefined,
        failure: 'no answer within 3 s',
        rejectsToken: running && rejectsToken,
      };
    } else {
      const shards = this.#shardsOf(each).map(({ at, worker }) => ({
        ...shard(at, at < SHARDS ? this.load : 1),
        worker,
      }));
      const state = emptyAt === undefined ? 'serving' : this.now < emptyAt ? 'draining' : 'drained';
      const report = {
        draining: emptyAt !== undefined,
        shards: each.isCutOff ? each.reports.capacity!.shards : shards,
        cpu:
          BASE_CORES + requestCores(shards.reduce((sum, { tasksPerSecond }) => sum + tasksPerSecond, 0) / 2),
        natsUser: each.natsKey,
        ...(image === BLOATED && { memory: 2 ** 30 }),
      };
      const registered = this.reportsRegistration ? each.unregisteredUntil <= this.now : undefined;
      const drain = { state, sessions: 0, activeTasks: 0, registered } as const;
      each.reports = {
        ...brokerReports(uid, report, drain),
        receivedAt: this.now,
        ...(each.isCutOff && { impairment: 'NATS is unreachable' }),
      };
    }
    return pod(ordinal, {
      name: each.name,
      ...{ uid, revision, configMaps, running, createdAt: startedAt, since: each.since, ready: each.ready },
      problem: image === BROKEN ? { reason: 'CrashLoopBackOff', message: 'exit code 2' } : undefined,
      deleting: each.endsAt !== undefined,
      node: `node-of-${each.name}`,
      nodeLostSince: each.lostAt,
      reports: group === undefined ? {} : each.reports,
      ...(!each.scheduled && { node: undefined, problem: { reason: 'Unschedulable', message: '' } }),
    });
  }
}
