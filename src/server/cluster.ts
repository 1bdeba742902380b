import type { Cluster, LoadReport } from '../cluster/cluster.ts';
import type { LinkListener } from '../cluster/link.ts';
import { Links } from '../cluster/links.ts';
import { BusPeers } from '../cluster/bus-peers.ts';
import { allowedLevel } from '../cluster/held-level.ts';
import { raiseFolderLevel } from '../cluster/level-file.ts';
import { LocalCluster } from '../cluster/local.ts';
import { LocalStore } from '../cluster/local-store.ts';
import { Membership } from '../cluster/membership.ts';
import { MetadataFile } from '../cluster/metadata-file.ts';
import { NatsBus } from '../cluster/nats/bus.ts';
import { CardBucket } from '../cluster/nats/card-bucket.ts';
import { NatsStore } from '../cluster/nats/store.ts';
import type { Peers } from '../cluster/peers.ts';
import type { ClaimTags } from '../cluster/pool-registrar.ts';
import type { Store } from '../cluster/store.ts';
import type { Config } from '../config/schema.ts';
import type { Residency } from '../core/placement/residency.ts';
import type { NatsAccess } from '../nats/connection.ts';
import type { Logger } from '../std/logger.ts';
import { brokerClock as clock, systemRandom as random } from '../std/system.ts';
import type { NatsServices } from './nats-services.ts';

/** The cluster of this broker, and its connections to others. A single broker has neither links nor peers. */
export interface ClusterHandle {
  readonly cluster: Cluster;
  /** The metadata that all brokers share. */
  readonly store: Store;
  /** Returns the store of the registry, and opens it if necessary. */
  readonly openCards: () => Promise<Store>;
  readonly links?: (gateway: LinkListener, owner: LinkListener) => Links;
  readonly peers?: Peers;
  /** Leaves the cluster, and closes the connections. */
  close(): Promise<void>;
}

/** What a broker tells the cluster about itself. */
export interface MemberInfo {
  readonly id: string;
  readonly version: string;
  readonly level: number;
  readonly loadReport: () => LoadReport;
  readonly claimTags: ClaimTags | undefined;
}

/** The residency that the configuration gives the broker's pool, if any. */
export function residencyOf({
  cluster: { poolTags: tags = [], poolPayloads },
}: Config): Residency | undefined {
  const isConfined = poolPayloads === 'confined';
  return isConfined || tags.length > 0 ? { tags, isConfined } : undefined;
}

/**
 * Joins the configured cluster: over NATS with a JetStream log, otherwise a local cluster of one broker.
 *
 * @throws HubError as `NatsBus.open` and `NatsStore.open` do.
 */
export async function joinCluster(
  config: Config,
  info: MemberInfo,
  logger: Logger,
  shared: Pick<NatsAccess, 'metrics'> & Partial<NatsServices> & { readonly replicas: number },
): Promise<ClusterHandle> {
  const { id, version, level, loadReport, claimTags } = info;
  const member = {
    id,
    version,
    level,
    heldLevel: config.cluster.featureLevel,
    address: config.cluster.address ?? '',
  };
  if (config.data.log !== 'jetstream') {
    const alone = { ...member, joinedAt: clock.now(), draining: false, pool: config.cluster.pool };
    const { log, dir } = config.data;
    const allowed = allowedLevel([alone]);
    const reached = log === 'file' ? await raiseFolderLevel(dir, allowed, logger) : allowed;
    const cluster = new LocalCluster(alone, clock, Math.min(reached, level));
    const store = new LocalStore(log === 'file' ? new MetadataFile(dir) : undefined);
    const cards = new LocalStore(log === 'file' ? new MetadataFile(dir, 'cards.json') : undefined);
    const close = async (): Promise<void> => {
      await leave(cluster);
      await Promise.all([store.close(), cards.close()]);
    };
    return { cluster, store, openCards: () => Promise.resolve(cards), close };
  }
  const { nats, shards } = config;
  const { pulseMs, deadAfterMs, pool, poolShards } = config.cluster;
  const access = { ...nats, ...shared, prefix: nats.streamPrefix, name: `agenthub ${id}`, clock, logger };
  const bus = await NatsBus.open(access);
  try {
    const store = await NatsStore.open(access);
    const cards = new CardBucket(access);
    const parts = { bus, clock, random, logger, self: id };
    const cluster = new Membership({
      ...parts,
      store,
      connectivity: shared.monitor,
      member,
      shards,
      loadReport,
      pool,
      poolShards,
      residency: residencyOf(config),
      claimTags,
      pulseMs,
      deadAfterMs,
    });
    const peers = new BusPeers(parts);
    return {
      cluster,
      store,
      openCards: () => cards.open(),
      links: (gateway, owner) =>
        new Links({ ...parts, isLive: (peer) => cluster.isLive(peer) }, { edge: gateway, owner }),
      peers,
      close: async () => {
        await leave(cluster);
        await Promise.all([store.close(), cards.close()]);
        await bus.close();
        peers.stop();
      },
    };
  } catch (error) {
    await bus.close();
    throw error;
  }
}

/** Warns if `cluster.featureLevel` was set too late to allow a rollback. Call it after the broker has joined. */
export function warnOfExceededLevel(
  { cluster: { featureLevel } }: Config,
  { level }: Cluster,
  logger: Logger,
): void {
  if (featureLevel === undefined || level <= featureLevel) return;
  logger.warn(
    { featureLevel, clusterLevel: level },
    "cluster.featureLevel can't lower the level that has been reached, so it does not allow a rollback",
  );
}

function leave(cluster: Cluster): Promise<void> {
  return new Promise((resolve) => cluster.stop(resolve));
}
