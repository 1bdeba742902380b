import type { Claim, Cluster, Member, LoadReport } from '../../src/cluster/cluster.ts';
import type { RpcHandler, Peers } from '../../src/cluster/peers.ts';
import type { Pools } from '../../src/core/placement/pools.ts';
import { NO_RULES } from '../../src/core/placement/pools.ts';
import type { Clock } from '../../src/std/clock.ts';
import { HubError, toHubError } from '../../src/std/errors.ts';

const NOTHING = Buffer.alloc(0);

/** Brokers in one process with RPC between them. The test decides which one serves each shard. */
export class FakeCluster {
  readonly claims = new Map<number, Claim>();
  readonly neighbours = new Map<string, FakePeer>();
  readonly clock: Clock;
  /** The pools. All brokers belong to `default`. */
  pools: Pools = [];

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /** Adds a broker. */
  add(id: string): FakePeer {
    const neighbour = new FakePeer(id, this);
    this.neighbours.set(id, neighbour);
    return neighbour;
  }

  /** Makes a broker the owner of the shard. */
  serve(shard: number, id: string): void {
    const counter = (this.claims.get(shard)?.epoch.counter ?? 0) + 1;
    for (const neighbour of this.neighbours.values()) neighbour.owners.delete(shard);
    this.claims.set(shard, { broker: id, epoch: { revision: 1, counter } });
    this.neighbours.get(id)!.owners.set(shard, {});
  }

  /** Leaves the shard without an owner. */
  release(shard: number): void {
    for (const neighbour of this.neighbours.values()) neighbour.owners.delete(shard);
    this.claims.delete(shard);
  }
}

/** One of the brokers of a {@link FakeCluster}. */
export class FakePeer implements Peers {
  readonly id: string;
  readonly owners = new Map<number, object>();
  /** Whether the others can reach it. */
  live = true;
  /** It receives requests, but its responses are lost. */
  mute = false;
  /** The methods that were called on it, in order. */
  readonly calls: string[] = [];
  readonly cluster: Cluster;
  private readonly handlers = new Map<string, RpcHandler>();
  private readonly network: FakeCluster;

  constructor(id: string, network: FakeCluster) {
    this.id = id;
    this.network = network;
    const live = (): FakePeer[] => [...network.neighbours.values()].filter((one) => one.live);
    this.cluster = {
      self: id,
      members: () => live().map((one) => memberOf(one.id)),
      isLive: (broker: string) => live().some((one) => one.id === broker),
      loadReport: () => undefined as LoadReport | undefined,
      reachableSince: () => -Infinity,
      layout: () => ({ pools: network.pools, rules: NO_RULES }),
      assigned: () => undefined,
      claim: (shard: number) => network.claims.get(shard),
    } as unknown as Cluster;
  }

  /** Its own owner of the shard, if it serves it. */
  owner(shard: number): object | undefined {
    return this.owners.get(shard);
  }

  handle(method: string, handler: RpcHandler): void {
    this.handlers.set(method, handler);
  }

  call(
    broker: string,
    method: string,
    request: Uint8Array,
    timeoutMs: number,
    done: (error: HubError | undefined, response: Buffer) => void,
  ): void {
    const { clock, neighbours } = this.network;
    let waits = true;
    const silence = clock.after(timeoutMs, () => {
      waits = false;
      done(new HubError('unavailable', 'silence'), NOTHING);
    });
    clock.soon(() => {
      const neighbour = neighbours.get(broker);
      if (!neighbour?.live) return;
      neighbour.calls.push(method);
      const answer = (error: HubError | undefined, response: Uint8Array): void => {
        clock.soon(() => {
          if (!waits || !neighbour.live || neighbour.mute) return;
          silence.cancel();
          done(error, Buffer.from(response));
        });
      };
      try {
        neighbour.handlers.get(method)!(Buffer.from(request), answer);
      } catch (error) {
        answer(toHubError(error), NOTHING);
      }
    });
  }
}

function memberOf(id: string): Member {
  return {
    id,
    address: `${id}:50051`,
    joinedAt: 1,
    version: '1',
    level: 1,
    draining: false,
    pool: 'default',
  };
}
