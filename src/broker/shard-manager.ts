import type { Cluster } from '../cluster/cluster.ts';
import { outranks } from '../core/shard/state.ts';
import type { Clock } from '../std/clock.ts';
import { HubError } from '../std/errors.ts';
import type { Owner } from './owner/owner.ts';

/** The delay before a fenced shard that is still assigned to this broker is acquired again, in milliseconds. */
const AGAIN_MS = 500;

/** Options of {@link ShardManager}. */
export interface ShardsOptions {
  readonly cluster: Cluster;
  readonly clock: Clock;
  /** The number of shards, which may grow. */
  readonly count: () => number;
  /** Creates an owner without starting it. If the owner stops by itself, it must call {@link ShardManager.lost}. */
  readonly make: (shard: number) => Owner;
  /** Called when the owner starts serving. It does not deliver before `Owner.deliver`. */
  readonly served: (owner: Owner) => void;
  /** Called when an owner that was serving has stopped. */
  readonly left: (owner: Owner) => void;
  /** Called on an error that a new owner on this broker would have too. */
  readonly failed: (error: HubError) => void;
}

interface Holding {
  readonly owner: Owner;
  /** The pending request to the cluster for this shard. */
  request: { cancel(): void } | undefined;
  served: boolean;
}

/**
 * The shards of this broker. Acquires those that the cluster assigns to it, and releases those that another broker is
 * ready to take over.
 *
 * Before it acquires a shard, it follows the shard's log while the former owner still serves. So the shard is
 * unavailable only for the time of two appends.
 */
export class ShardManager {
  /** The owners that serve, ordered by shard. */
  owners: readonly Owner[] = [];
  private readonly options: ShardsOptions;
  private readonly holdings: (Holding | undefined)[] = [];
  private stopped = false;

  constructor(options: ShardsOptions) {
    this.options = options;
  }

  /** Number of shards in the whole cluster whose logs are open here. */
  get count(): number {
    return this.options.count();
  }

  /** The owner that serves the shard here. */
  owner(shard: number): Owner | undefined {
    const owner = this.holdings[shard]?.owner;
    return owner?.serving === true ? owner : undefined;
  }

  /** The owner of the shard here, whatever its phase. */
  at(shard: number): Owner | undefined {
    return this.holdings[shard]?.owner;
  }

  /** Whether the local owner is flushing its last transitions. It still has all leases, but serves no requests. */
  isLeaving(shard: number): boolean {
    const holding = this.holdings[shard];
    return holding?.served === true && !holding.owner.serving;
  }

  /** Number of shards that are assigned to this broker, but not served yet. */
  get coming(): number {
    const { cluster } = this.options;
    let count = 0;
    for (let shard = 0; shard < this.count; shard++) {
      if (cluster.assigned(shard)?.broker === cluster.self && !this.owner(shard)) count++;
    }
    return count;
  }

  /** Acquires the shards that are assigned to this broker, and cancels the acquisition of others. */
  review(): void {
    if (this.stopped) return;
    const { cluster } = this.options;
    for (let shard = 0; shard < this.count; shard++) {
      const mine = cluster.assigned(shard)?.broker === cluster.self;
      const holding = this.holdings[shard];
      if (mine && !holding) this.take(shard);
      else if (!mine && holding && !holding.served) this.abandon(shard, holding);
    }
  }

  /** Hands the shard over to another broker that is ready for it. */
  release(shard: number): void {
    const holding = this.holdings[shard];
    if (holding?.owner.serving !== true) return;
    holding.owner.handOver(() => this.drop(holding.owner));
    this.list();
  }

  /** Stops the local owner if another broker serves the shard in a later epoch. The log would fence it anyway. */
  outranked(shard: number): void {
    const claim = this.options.cluster.claim(shard);
    const owner = this.owner(shard);
    if (!owner || !claim || !outranks(claim.epoch, owner.begun)) return;
    owner.stop(new HubError('aborted', `shard ${shard} is served by ${claim.broker} now`));
  }

  /** Call when an owner has stopped by itself. */
  lost(owner: Owner, error: HubError): void {
    const { clock, failed } = this.options;
    const fenced = error.code === 'aborted';
    this.drop(owner);
    if (!fenced) failed(error);
    // If the shard is still assigned to this broker, it was fenced by mistake, and is acquired again.
    else clock.after(AGAIN_MS, () => this.review());
  }

  /** Stops all owners at once. */
  stop(): void {
    this.stopped = true;
    for (const holding of this.holdings) {
      holding?.request?.cancel();
      holding?.owner.stop();
    }
    this.owners = [];
  }

  private take(shard: number): void {
    const { cluster, make } = this.options;
    const owner = make(shard);
    const holding: Holding = { owner, request: { cancel() {} }, served: false };
    this.holdings[shard] = holding;
    owner.follow(() => {
      if (this.holdings[shard] !== holding || this.stopped) return;
      holding.request = cluster.acquire(shard, (revision) => {
        if (this.holdings[shard] !== holding || this.stopped) return;
        holding.request = undefined;
        owner.begin(revision, () => this.serves(holding));
      });
    });
  }

  private serves(holding: Holding): void {
    const { cluster, served } = this.options;
    const { owner } = holding;
    holding.served = true;
    this.list();
    cluster.serve(owner.shard, owner.begun);
    served(owner);
  }

  private abandon(shard: number, holding: Holding): void {
    holding.request?.cancel();
    holding.owner.stop();
    this.holdings[shard] = undefined;
  }

  private drop(owner: Owner): void {
    const { cluster, left, clock } = this.options;
    const { shard } = owner;
    const holding = this.holdings[shard];
    if (holding?.owner !== owner || this.stopped) return;
    holding.request?.cancel();
    this.holdings[shard] = undefined;
    this.list();
    if (holding.served) {
      cluster.release(shard);
      left(owner);
    }
    clock.soon(() => this.review());
  }

  private list(): void {
    this.owners = this.holdings.flatMap((holding) =>
      holding?.owner.serving === true ? [holding.owner] : [],
    );
  }
}
