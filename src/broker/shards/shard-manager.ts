import type { Cluster } from '../../cluster/cluster.ts';
import { outranks } from '../../core/shard/state.ts';
import { backoff } from '../../std/backoff.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import type { Owner } from '../owner/owner.ts';

/** The delay before a fenced shard that is still assigned to this broker is acquired again, in milliseconds. */
const REACQUIRE_MS = 500;
/** The delay before a shard is acquired again after its owner has failed. */
const RECOVERY_BACKOFF = { initialMs: 100, maxMs: 10_000 };
/** The back-off starts again after this time without a failure, in milliseconds. */
const STABLE_MS = 60_000;

/** Options of {@link ShardManager}. */
export interface ShardManagerOptions {
  readonly cluster: Cluster;
  readonly clock: Clock;
  /** The number of shards, which may grow. */
  readonly count: () => number;
  /** Creates an owner without starting it. If the owner stops by itself, it must call {@link ShardManager.lost}. */
  readonly createOwner: (shard: number) => Owner;
  /** Called when the owner starts serving. It does not deliver before `Owner.deliver`. */
  readonly onShardServed: (owner: Owner) => void;
  /** Called when an owner that was serving has stopped. */
  readonly onShardReleased: (owner: Owner) => void;
  /** Called on an error that a new owner on this broker would have too. */
  readonly failed: (error: HubError) => void;
}

interface LocalShard {
  readonly owner: Owner;
  /** The pending request to the cluster for this shard. */
  request: { cancel(): void } | undefined;
  served: boolean;
}

/** The recent failures of a shard's owners. */
interface Failures {
  readonly count: number;
  /** The time of the last one, by `Clock.elapsed`. */
  readonly at: number;
  /** Set during the back-off. */
  timer: Timer | undefined;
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
  private readonly options: ShardManagerOptions;
  private readonly locals: (LocalShard | undefined)[] = [];
  private readonly failures: (Failures | undefined)[] = [];
  private stopped = false;

  constructor(options: ShardManagerOptions) {
    this.options = options;
  }

  /** Number of shards in the whole cluster whose logs are open here. */
  get count(): number {
    return this.options.count();
  }

  /** The owner that serves the shard here. */
  owner(shard: number): Owner | undefined {
    const owner = this.locals[shard]?.owner;
    return owner?.serving === true ? owner : undefined;
  }

  /** The owner of the shard here, whatever its phase. */
  at(shard: number): Owner | undefined {
    return this.locals[shard]?.owner;
  }

  /** Whether the local owner is flushing its last transitions. It still has all leases, but serves no requests. */
  isLeaving(shard: number): boolean {
    const local = this.locals[shard];
    return local?.served === true && !local.owner.serving;
  }

  /** Number of shards that are assigned to this broker, but not served yet. */
  get pendingCount(): number {
    const { cluster } = this.options;
    let count = 0;
    for (let shard = 0; shard < this.count; shard++) {
      if (cluster.assigned(shard)?.broker === cluster.self && !this.owner(shard)) count++;
    }
    return count;
  }

  /** Acquires the shards that are assigned to this broker, and cancels the acquisition of others. */
  sync(): void {
    if (this.stopped) return;
    const { cluster } = this.options;
    for (let shard = 0; shard < this.count; shard++) {
      const mine = cluster.assigned(shard)?.broker === cluster.self;
      const local = this.locals[shard];
      if (mine && !local && !this.failures[shard]?.timer) this.acquire(shard);
      else if (!mine && local && !local.served) this.abandon(shard, local);
    }
  }

  /** Hands the shard over to another broker that is ready for it. */
  release(shard: number): void {
    const local = this.locals[shard];
    if (local?.owner.serving !== true) return;
    local.owner.handOver(() => this.drop(local.owner));
    this.updateOwners();
  }

  /** Stops the local owner if another broker serves the shard in a later epoch. The log would fence it anyway. */
  stopIfFenced(shard: number): void {
    const claim = this.options.cluster.claim(shard);
    const owner = this.owner(shard);
    if (!owner || !claim || !outranks(claim.epoch, owner.currentEpoch)) return;
    owner.stop(new HubError('aborted', `shard ${shard} is served by ${claim.broker} now`));
  }

  /** Call when an owner has stopped by itself. */
  lost(owner: Owner, error: HubError): void {
    const { clock, failed } = this.options;
    if (owner.hasFailed) return this.recover(owner);
    const fenced = error.code === 'aborted';
    this.drop(owner);
    if (!fenced) failed(error);
    // If the shard is still assigned to this broker, it was fenced by mistake, and is acquired again.
    else clock.after(REACQUIRE_MS, () => this.sync());
  }

  /** Has all owners write the operations that wait for another record. */
  flushDeferred(): void {
    for (const { log } of this.owners) log.logWriter.flushDeferred();
  }

  /** Stops all owners at once. */
  stop(): void {
    this.stopped = true;
    for (const local of this.locals) {
      local?.request?.cancel();
      local?.owner.stop();
    }
    for (const failures of this.failures) failures?.timer?.cancel();
    this.owners = [];
  }

  /** Drops a failed owner, and acquires its shard again after a back-off. */
  private recover(owner: Owner): void {
    const { clock } = this.options;
    const at = clock.elapsed();
    const last = this.failures[owner.shard];
    const count = last && at - last.at < STABLE_MS ? last.count + 1 : 1;
    const timer = clock.after(backoff(count, RECOVERY_BACKOFF, 0), () => {
      failures.timer = undefined;
      this.sync();
    });
    const failures: Failures = { count, at, timer };
    this.failures[owner.shard] = failures;
    this.drop(owner);
  }

  private acquire(shard: number): void {
    const { cluster, createOwner } = this.options;
    const owner = createOwner(shard);
    const local: LocalShard = { owner, request: { cancel() {} }, served: false };
    this.locals[shard] = local;
    owner.follow(() => {
      if (this.locals[shard] !== local || this.stopped) return;
      local.request = cluster.acquire(shard, (revision) => {
        if (this.locals[shard] !== local || this.stopped) return;
        local.request = undefined;
        owner.begin(revision, () => this.onServing(local));
      });
    });
  }

  private onServing(local: LocalShard): void {
    const { cluster, onShardServed } = this.options;
    const { owner } = local;
    local.served = true;
    this.updateOwners();
    cluster.serve(owner.shard, owner.currentEpoch);
    onShardServed(owner);
  }

  private abandon(shard: number, local: LocalShard): void {
    local.request?.cancel();
    local.owner.stop();
    this.locals[shard] = undefined;
  }

  private drop(owner: Owner): void {
    const { cluster, onShardReleased: released, clock } = this.options;
    const { shard } = owner;
    const local = this.locals[shard];
    if (local?.owner !== owner || this.stopped) return;
    local.request?.cancel();
    this.locals[shard] = undefined;
    this.updateOwners();
    if (local.served) {
      cluster.release(shard);
      released(owner);
    }
    clock.soon(() => this.sync());
  }

  private updateOwners(): void {
    this.owners = this.locals.flatMap((local) => (local?.owner.serving === true ? [local.owner] : []));
  }
}
