import { createHash } from 'node:crypto';
import type { Clock, Random } from '../../src/std/clock.ts';
import type { BrokerCluster } from '../api/brokercluster.ts';
import type { Kube } from '../kube/kube.ts';
import { viewJobs } from '../plan/backup/job-view.ts';
import type { JobView } from '../plan/backup/job-view.ts';
import {
  host,
  INTERNAL_KEYS,
  isOfBackup,
  isOfIndexer,
  LABEL,
  nameOf,
  PORTS,
  reloadsAgentToken,
} from '../plan/context.ts';
import type { OptionalKinds } from '../plan/context.ts';
import type { NatsKeys, NatsSecretData } from '../plan/nats/keys.ts';
import { NATS_KEYS } from '../plan/nats/keys.ts';
import { hasRoutes, routePasswords } from '../plan/nats/routes.ts';
import type { SecretView, Snapshot } from '../plan/snapshot.ts';
import { containerProblem, viewPod } from '../plan/pod-view.ts';
import type { PodObject, PodView } from '../plan/pod-view.ts';
import type { StatefulSetObject } from '../plan/pools/pool.ts';
import { FILES } from '../plan/resources/broker-config.ts';
import { secretReferences } from '../plan/resources/secrets.ts';
import type { Blocker } from '../plan/status/conditions.ts';
import { ACCEPTED_KEYS, readAccepted } from '../plan/tokens/accepted.ts';
import { parseTime } from '../plan/format.ts';
import type { PodAddress, BrokerClient } from './broker-client.ts';
import type { BrokerReportCache } from './broker-reports.ts';
import { isFormer } from './caches.ts';
import type { Caches } from './caches.ts';
import { natsPublicKey, newNatsSeed } from '../plan/nats/seeds.ts';
import { CLAIM, NODE, SECRET } from './kinds.ts';
import type { NodeObject, SecretObject } from './kinds.ts';
import { RecentObjects } from './recent-objects.ts';
import { findFailedCreates } from './failed-creates.ts';
import { colocatedServers } from '../plan/nats/spread.ts';
import { NodeList } from './nodes.ts';
import { orphanedSecrets } from '../plan/adoption/orphans.ts';
import { claimNames, viewClaims } from '../plan/nats/claims.ts';
import type { ClaimObject } from '../plan/nats/claims.ts';
import { imageDefaults } from '../plan/image-defaults.ts';

/** Options of an {@link Observer}. */
export interface ObserverOptions {
  readonly kube: Kube;
  readonly caches: Caches;
  readonly reports: BrokerReportCache;
  readonly pods: Pick<BrokerClient, 'placement'>;
  readonly clock: Clock;
  readonly random: Random;
  readonly defaultImages: Snapshot['defaultImages'];
  /** Whether nodes may be read, to find out which pods are lost. */
  readonly nodes: boolean;
  /** Whether pods have IPv6 addresses. */
  readonly ipv6?: boolean;
  /** Whether pods omit their user and group IDs, which OpenShift assigns. */
  readonly openshift?: boolean;
}

/** The observed state of a cluster. */
export interface Observation {
  readonly snapshot: Snapshot;
  /** How to call the broker in a pod. */
  readonly addressOf: (pod: PodView) => PodAddress | undefined;
}

/** How long Secrets, claims and nodes are cached. */
const CACHE_TTL_MS = 20_000;
/** How long the issuer of service account tokens is cached. */
const ISSUER_TTL_MS = 600_000;
const TOKEN_BYTES = 24;

/** Collects everything that a plan depends on. */
export class Observer {
  readonly #options: ObserverOptions;
  readonly #secrets: RecentObjects<SecretObject>;
  readonly #claims: RecentObjects<readonly ClaimObject[]>;
  readonly #nodes: RecentObjects<NodeObject>;
  readonly #nodeList: NodeList;
  #issuer: { readonly at: number; readonly name: string } | undefined;

  constructor(options: ObserverOptions) {
    this.#options = options;
    const { clock } = options;
    this.#secrets = new RecentObjects(clock, CACHE_TTL_MS);
    this.#claims = new RecentObjects(clock, CACHE_TTL_MS);
    this.#nodeList = new NodeList(options.kube, clock);
    this.#nodes = new RecentObjects(clock, CACHE_TTL_MS);
  }

  /** @throws HubError if the observation is incomplete. The caller must then change nothing. */
  async observe(
    cluster: BrokerCluster,
    blockers: readonly Blocker[],
    signal: AbortSignal,
  ): Promise<Observation> {
    const { caches, clock, reports, defaultImages } = this.#options;
    const { name, namespace, uid } = cluster.metadata;
    // No decision depends on the health of the indexer or of a backup.
    const pods = caches.podsOf(namespace, name).filter((pod) => !isOfIndexer(pod) && !isOfBackup(pod));
    const secrets = await this.#readSecrets(cluster, pods, signal);
    const addressOf = this.#addresses(cluster, secrets, pods);
    const targets = pods.flatMap((pod) => {
      const address = addressOf(pod.metadata.name);
      return isBroker(pod) && address !== undefined ? [{ uid: pod.metadata.uid ?? '', address }] : [];
    });
    const [polled, lost] = await Promise.all([
      reports.poll(`${namespace}/${name}`, targets, signal),
      this.#lostNodes(pods, signal),
    ]);
    const view = (pod: PodObject, container: string): PodView[] => {
      const node = pod.spec?.nodeName;
      const found = viewPod(
        pod,
        clock.now(),
        container,
        polled.get(pod.metadata.uid ?? ''),
        node === undefined ? undefined : lost.get(node),
      );
      return found === undefined ? [] : [found];
    };
    const claims = await this.#readClaims(cluster, signal);
    const orphans = caches.orphansOf(cluster);
    const children = [...caches.ownedBy(uid), ...orphans];
    const former = [
      ...caches.formerOf(cluster.metadata),
      ...[...secrets.values()].filter((secret) => isFormer(secret, name, uid)),
    ];
    if (former.length > 0) this.forget(cluster);
    const own = former.length > 0 ? [] : pods;
    const byPool: Record<string, PodView[]> = {};
    for (const pod of own.filter(isBroker)) {
      const pool = pod.metadata.labels?.[LABEL.pool] ?? '';
      (byPool[pool] ??= []).push(...view(pod, 'broker'));
    }
    const placement = await this.#placement(Object.values(byPool).flat(), addressOf, signal);
    const natsPods = own.filter((pod) => !isBroker(pod)).flatMap((pod) => view(pod, 'nats'));
    const needsNodes = lost.size > 0 || colocatedServers(cluster, natsPods).length > 0;
    const snapshot: Snapshot = {
      now: clock.now(),
      cluster,
      kinds: optionalKinds(caches),
      defaultImages: imageDefaults(cluster, defaultImages),
      ipv6: this.#options.ipv6,
      openshift: this.#options.openshift,
      children,
      orphans: [...orphans, ...orphanedSecrets(cluster, [...secrets.values()])],
      dependents: [
        ...caches.podsOf(namespace, name),
        ...caches.jobsOf(namespace, name),
        ...secrets.values(),
        ...claims,
      ].map(({ apiVersion, kind, metadata }) => ({ apiVersion, kind, metadata })),
      former: former.map(({ kind, metadata }) => `${kind} ${metadata.name}`),
      pods: byPool,
      natsPods,
      nodes: this.#options.nodes && needsNodes ? await this.#nodeList.read(signal) : undefined,
      indexerProblem: this.#indexerProblem(cluster),
      restoreJobs: viewJobs(
        cluster,
        caches.jobsOf(namespace, name),
        caches.podsOf(namespace, name),
        clock.now(),
      ),
      backupJobs: this.#backupJobs(cluster),
      secrets: Object.fromEntries([...secrets].map(([key, secret]) => [key, viewSecret(secret)])),
      tokensRevision: reloadsAgentToken(cluster)
        ? readAccepted(text(secrets.get(nameOf.acceptedTokens(cluster)), ACCEPTED_KEYS.state))?.revision
        : undefined,
      natsKeys: natsKeysOf(cluster, secrets),
      ...viewClaims(cluster, claims),
      issuer: await this.#issuerFor(cluster, signal),
      placement,
      refused: await findFailedCreates(
        this.#options.kube,
        children.filter(({ kind }) => kind === 'StatefulSet') as StatefulSetObject[],
        pods,
        signal,
      ),
      foreignAutoscalers: caches.autoscalersOf(namespace, name),
      blockers,
      token: () => this.newToken(),
      natsSeed: newNatsSeed,
      routePasswords: () => routePasswordsOf(cluster, secrets),
    };
    return { snapshot, addressOf: (pod) => addressOf(pod.name) };
  }

  /** A recently read Secret; undefined if it does not exist. */
  readSecret(namespace: string, name: string, signal: AbortSignal): Promise<SecretObject | undefined> {
    return this.#secrets.read(`${namespace}/${name}`, () =>
      this.#options.kube.get(SECRET, { namespace, name }, { signal }),
    );
  }

  /** Generates a random token. */
  newToken(): string {
    return this.#options.random.token(TOKEN_BYTES);
  }

  /** Invalidates the cached Secrets and claims of a cluster's namespace, after a write. */
  forget({ metadata: { namespace } }: BrokerCluster): void {
    this.#secrets.forget(namespace);
    this.#claims.forget(namespace);
  }

  #indexerProblem({ metadata: { namespace, name } }: BrokerCluster): Snapshot['indexerProblem'] {
    const { caches, clock } = this.#options;
    // Evicted pods of a Deployment remain, in the phase Failed.
    const pods = caches
      .podsOf(namespace, name)
      .filter((pod) => isOfIndexer(pod) && pod.status?.phase !== 'Failed');
    return pods.flatMap((pod) => containerProblem(pod, 'indexer', clock.now()) ?? [])[0];
  }

  #backupJobs(cluster: BrokerCluster): readonly JobView[] {
    const { caches, clock } = this.#options;
    const { name, namespace, uid } = cluster.metadata;
    const cronJob = caches
      .ownedBy(uid)
      .find(({ kind, metadata }) => kind === 'CronJob' && metadata.name === nameOf.backup(cluster));
    if (cronJob === undefined) return [];
    return viewJobs(cronJob, caches.jobsOf(namespace, name), caches.podsOf(namespace, name), clock.now());
  }

  async #readSecrets(
    cluster: BrokerCluster,
    pods: readonly PodObject[],
    signal: AbortSignal,
  ): Promise<Map<string, SecretObject>> {
    const { namespace } = cluster.metadata;
    const names = new Set([
      nameOf.internalSecret(cluster),
      nameOf.agentSecret(cluster),
      ...(reloadsAgentToken(cluster) ? [nameOf.acceptedTokens(cluster)] : []),
      ...(cluster.spec.nats.managed === undefined
        ? []
        : [nameOf.natsCredentials(cluster), nameOf.natsSystem(cluster)]),
      ...(hasRoutes(cluster) ? [nameOf.natsRoutes(cluster)] : []),
      ...(imageDefaults(cluster, this.#options.defaultImages).pullSecrets ?? []),
      ...secretReferences(cluster).map(({ name }) => name),
      ...pods.flatMap((pod) => certificateOf(pod) ?? []),
    ]);
    const read = await Promise.all([...names].map((name) => this.readSecret(namespace, name, signal)));
    return new Map(
      read.flatMap((secret) => (secret === undefined ? [] : [[secret.metadata.name, secret] as const])),
    );
  }

  /** The claims of managed NATS servers, also those that a deleted cluster has left or a user has created. */
  async #readClaims(cluster: BrokerCluster, signal: AbortSignal): Promise<readonly ClaimObject[]> {
    if (cluster.spec.nats.managed === undefined) return [];
    const { kube, caches } = this.#options;
    const { namespace, uid, generation } = cluster.metadata;
    const names = claimNames(cluster);
    const list = async (): Promise<readonly ClaimObject[]> => {
      const { items } = await kube.list(CLAIM, { namespace, signal });
      return items.filter(({ metadata }) => names.includes(metadata.name));
    };
    // An outdated list must not decide whether the servers may start.
    if (caches.childrenOf('StatefulSet')?.get({ namespace, name: nameOf.nats(cluster) }) === undefined)
      return list();
    return (await this.#claims.read(`${namespace}/${uid}/${generation}`, list)) ?? [];
  }

  /** The issuer of service account tokens, if the cluster needs it. A known one is kept if it can't be read again. */
  async #issuerFor({ spec }: BrokerCluster, signal: AbortSignal): Promise<string | undefined> {
    const { serviceAccounts } = spec.auth;
    if (serviceAccounts === undefined || serviceAccounts.issuer !== undefined) return undefined;
    const { kube, clock } = this.#options;
    if (this.#issuer !== undefined && clock.elapsed() - this.#issuer.at < ISSUER_TTL_MS)
      return this.#issuer.name;
    try {
      const path = '/.well-known/openid-configuration';
      const { issuer } = await kube.raw<{ readonly issuer?: string }>({ method: 'GET', path, signal });
      if (issuer !== undefined) this.#issuer = { at: clock.elapsed(), name: issuer };
    } catch {
      // The operator may lack this permission. The spec must then name the issuer.
    }
    return this.#issuer?.name;
  }

  /**
   * Unreachable nodes, with the time since when they are. Reads only the nodes of pods that are not ready, or are being
   * deleted.
   */
  async #lostNodes(pods: readonly PodObject[], signal: AbortSignal): Promise<ReadonlyMap<string, number>> {
    const lost = new Map<string, number>();
    const { kube, nodes } = this.#options;
    if (!nodes) return lost;
    const unhealthy = pods.filter(({ status, metadata }) => {
      const ready = status?.conditions?.find(({ type }) => type === 'Ready')?.status === 'True';
      return !ready || metadata.deletionTimestamp !== undefined;
    });
    for (const name of new Set(
      unhealthy.flatMap(({ spec }) => (spec?.nodeName === undefined ? [] : [spec.nodeName])),
    )) {
      const node = await this.#nodes.read(name, () => kube.get(NODE, { name }, { signal }));
      const ready = node?.status?.conditions?.find(({ type }) => type === 'Ready');
      // A deleted node is lost permanently.
      if (node === undefined) lost.set(name, 0);
      else if (ready?.status === 'Unknown') lost.set(name, parseTime(ready.lastTransitionTime) ?? Infinity);
    }
    return lost;
  }

  /** The placement document of the first broker that responds. */
  async #placement(
    pods: readonly PodView[],
    addressOf: (pod: string) => PodAddress | undefined,
    signal: AbortSignal,
  ): Promise<Snapshot['placement']> {
    for (const { ready, deleting, name, reports } of pods) {
      const address = ready && !deleting && reports.failure === undefined ? addressOf(name) : undefined;
      if (address === undefined) continue;
      try {
        return await this.#options.pods.placement(address, signal);
      } catch {
        // Every broker has the same document, so try the next one.
      }
    }
    return undefined;
  }

  #addresses(
    cluster: BrokerCluster,
    secrets: ReadonlyMap<string, SecretObject>,
    pods: readonly PodObject[],
  ): (pod: string) => PodAddress | undefined {
    const token = text(secrets.get(nameOf.internalSecret(cluster)), INTERNAL_KEYS.adminToken);
    const byName = new Map(pods.map((pod) => [pod.metadata.name, pod]));
    return (name) => {
      const pod = byName.get(name);
      const ip = pod?.status?.podIP;
      if (pod === undefined || ip === undefined) return undefined;
      const address = { ip, port: PORTS.http, token };
      const secret = certificateOf(pod);
      if (secret === undefined) return address;
      const certificate = secrets.get(secret);
      const ca = text(certificate, 'ca.crt') ?? text(certificate, 'tls.crt');
      return { ...address, tls: { ca, serverName: `${name}.${host(cluster, nameOf.brokers(cluster))}` } };
    };
  }
}

function optionalKinds(caches: Caches): OptionalKinds {
  // A forbidden kind has a cache, too, whenever it is tried again.
  const isListed = (kind: string): boolean => caches.childrenOf(kind)?.synced === true;
  return {
    serviceMonitor: caches.childrenOf('ServiceMonitor') !== undefined,
    prometheusRule: caches.childrenOf('PrometheusRule') !== undefined,
    certificate: caches.childrenOf('Certificate') !== undefined,
    ingress: isListed('Ingress'),
    gatewayRoutes: isListed('HTTPRoute') && isListed('GRPCRoute'),
    cronJob: isListed('CronJob') && isListed('Job'),
  };
}

/** The Secret with the certificate that a broker uses, if any. The spec may already name another one. */
function certificateOf({ spec }: PodObject): string | undefined {
  const mounts = spec?.containers?.flatMap(({ volumeMounts = [] }) => volumeMounts);
  const mount = mounts?.find(({ mountPath }) => mountPath === FILES.tls);
  return spec?.volumes?.find(({ name }) => name === mount?.name)?.secret?.secretName;
}

function isBroker({ metadata }: PodObject): boolean {
  return metadata.labels?.[LABEL.component] === 'broker';
}

/** The decoded value of a key in a Secret. */
export function text(secret: SecretObject | undefined, key: string): string | undefined {
  const value = secret?.data?.[key];
  return value === undefined ? undefined : Buffer.from(value, 'base64').toString('utf8');
}

/** The public keys in the Secrets of managed NATS; `undefined` if one of the two Secrets has no valid seed. */
export function natsKeysOf(
  cluster: BrokerCluster,
  secrets: ReadonlyMap<string, SecretObject>,
): NatsKeys | undefined {
  const credentials = secrets.get(nameOf.natsCredentials(cluster));
  const publicKey = (secret: SecretObject | undefined, key: string): string | undefined =>
    natsPublicKey(text(secret, key) ?? '');
  const current = publicKey(credentials, NATS_KEYS.seed);
  const system = publicKey(secrets.get(nameOf.natsSystem(cluster)), NATS_KEYS.seed);
  if (current === undefined || system === undefined) return undefined;
  return {
    current,
    next: publicKey(credentials, NATS_KEYS.next),
    former: publicKey(credentials, NATS_KEYS.former),
    rotation: text(credentials, NATS_KEYS.rotation) ?? '',
    system,
  };
}

/** The route passwords for the seeds in the Secrets of managed NATS. */
export function routePasswordsOf(
  cluster: BrokerCluster,
  secrets: ReadonlyMap<string, SecretObject>,
): NatsSecretData {
  const credentials = secrets.get(nameOf.natsCredentials(cluster));
  return routePasswords(
    [NATS_KEYS.seed, NATS_KEYS.next, NATS_KEYS.former].map((key) => text(credentials, key) ?? ''),
    text(secrets.get(nameOf.natsSystem(cluster)), NATS_KEYS.seed) ?? '',
  );
}

/** Reduces a Secret to what a plan may know. */
export function viewSecret({ metadata, data = {} }: SecretObject): SecretView {
  const keys = Object.keys(data).sort();
  const hash = createHash('sha256').update(metadata.uid ?? '');
  for (const key of keys) hash.update(`\0${key}\0${data[key] ?? ''}`);
  const hasContent = (key: string): boolean =>
    Buffer.from(data[key] ?? '', 'base64')
      .toString()
      .trim() !== '';
  return { keys: keys.filter(hasContent), fingerprint: hash.digest('base64url').slice(0, 12) };
}
