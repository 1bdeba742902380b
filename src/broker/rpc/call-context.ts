import type { Cluster } from '../../cluster/cluster.ts';
import type { Peers } from '../../cluster/peers.ts';
import type { Clock } from '../../std/clock.ts';
import type { Owner } from '../owner/owner.ts';
import type { PendingCalls } from './pending-calls.ts';

/** What a call needs of its broker. */
export interface CallContext {
  readonly cluster: Cluster;
  /** `undefined` if there are no other brokers. */
  readonly peers: Peers | undefined;
  readonly clock: Clock;
  readonly shards: {
    readonly count: number;
    /** The local owner of the shard. A new owner is a new object. */
    owner(shard: number): Owner | undefined;
  };
  readonly pending: PendingCalls;
}
