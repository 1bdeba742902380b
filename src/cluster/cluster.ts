import type { PlacementRules } from '../core/placement/rules.ts';
import type { Layout } from '../core/placement/pools.ts';
import type { Residency } from '../core/placement/residency.ts';
import type { WorkReport } from '../core/placement/shard-balancer.ts';
import type { Epoch } from '../core/shard/state.ts';
import type { HubError } from '../std/errors.ts';

/** A broker of the cluster, as it described itself when it joined. */
export interface Member {
  /** The broker's name and a suffix that is new with each start, so a restarted broker is another member. */
  readonly id: string;
  /** `host:port` at which clients reach its gRPC services; '' if they can only use the address of the whole cluster. */
  readonly address: string;
  /** Unix milliseconds. */
  readonly joinedAt: number;
  readonly version: string;
  /** The highest feature level that the broker supports. */
  readonly level: number;
  /** Its setting `cluster.featureLevel`, above which the level of the cluster is not raised. */
  readonly heldLevel?: number | undefined;
  /** Whether it is being drained: it gets no shards and no new sessions. */
  readonly draining: boolean;
  /** The pool whose shards it may own. */
  readonly pool: string;
  /** The residency that the broker's configuration gives that pool, if any. */
  readonly residency?: Residency | undefined;
}

/** A broker that is no longer live, as one other broker has observed it. */
export interface Departure {
  readonly id: string;
  /** When its last heartbeat arrived, in Unix milliseconds; 0 if none has. */
  readonly heardAt: number;
  /** Whether it has announced that it stops. */
  readonly hasLeft: boolean;
}

/** What a broker reports in each heartbeat, besides the shards that it serves. */
export interface LoadReport extends Partial<WorkReport> {
  /** From 0 (idle) to 1 (full); see `core/placement/load.ts`. */
  readonly loadScore: number;
  readonly agents: number;
  readonly sessions: number;
  readonly tasksPerSecond: number;
  /** Whether the broker is draining. This may be ahead of {@link Member.draining}, which comes from the store. */
  readonly draining?: boolean | undefined;
  /** Whether the broker is behind with accepting connections, so that clients may be unable to resume their sessions. */
  readonly isBehind?: boolean | undefined;
  /** Whether the servers of the log answer this broker in time. A broker that omits it is too old to run beside this one. */
  readonly reachesLog?: boolean | undefined;
  /** Number of worker sessions of each split capability; undefined if the broker does not spread them. */
  readonly workers?: readonly (readonly [capability: string, count: number])[] | undefined;
  /** Full mailboxes with the limit that they have reached; at most a thousand. */
  readonly full: readonly (readonly [shard: number, mailbox: string, limit: string])[];
  /** Partitions with a backlog, for which no broker should suggest more tasks; '' stands for all of a shard. */
  readonly crowded?: readonly (readonly [shard: number, partition: string])[] | undefined;
  /** Number of agents' mailboxes with an attachment, by shard; shards without any are left out. */
  readonly recipients: readonly (readonly [shard: number, count: number])[];
  /** The same for namespaces other than the default one; undefined if there are none. */
  readonly recipientsOf?: readonly (readonly [shard: number, namespace: string, count: number])[] | undefined;
  /** The usage of each namespace, at most a thousand; undefined if there is only the default one. */
  readonly namespaces?: readonly NamespaceLoad[] | undefined;
}

/** The usage of a namespace at one broker; '' is the default namespace. */
export type NamespaceLoad = readonly [
  namespace: string,
  sessions: number,
  agents: number,
  queued: number,
  queuedBytes: number,
];

/** The broker that serves a shard, and its epoch. */
export interface Claim {
  readonly broker: string;
  readonly epoch: Epoch;
}

/** The broker that the assignment names for a shard. */
export interface Assigned {
  readonly broker: string;
  /** Revision of the assignment. */
  readonly revision: number;
}

/** Receives events of a {@link Cluster}, one after the other, and never during a call to the cluster. */
export interface ClusterListener {
  /** Some shards are assigned to other brokers. */
  assignmentChanged(): void;
  /** The pools or the placement rules have changed. */
  layoutChanged(): void;
  /** The shard is now served by another broker, or by none. */
  claimChanged(shard: number): void;
  /** A broker has joined, changed its description, or stopped sending heartbeats. */
  membersChanged(): void;
  /**
   * A shard that this broker serves is assigned to another broker, which is ready to take over. The listener must write
   * its pending transitions, stop serving, and {@link Cluster.release} the shard.
   */
  handoverRequested(shard: number, by: string): void;
  /**
   * While this broker was unreachable, the others raised the cluster's feature level above its own. The log may hold
   * records that this broker can't read, so it must release all shards and exit with this error.
   */
  levelExceeded(error: HubError): void;
}

/**
 * Tracks the members of the cluster, the assignment of shards, and which broker serves each shard. `LocalCluster` is a
 * cluster of one broker; `Membership` is a cluster of many, over a {@link Bus} and a {@link Store}.
 *
 * Safety does not depend on it: if two brokers both believe that they own a shard, the shard's log fences one of them.
 */
export interface Cluster {
  /** This broker's id. */
  readonly self: string;
  /**
   * The feature level that all brokers support: at least `MIN_FEATURE_LEVEL` once this broker has joined. It never
   * decreases. What the previous release can't read is written only at a higher level.
   */
  readonly level: number;
  /** How many shards this broker has moved because of load while it was the coordinator. */
  readonly loadMoves: number;
  /** Whether the store lists this broker. One that was removed as dead gets no shards until it has registered again. */
  readonly isRegistered: boolean;
  /** All live brokers, including this one, ordered by id. */
  members(): readonly Member[];
  /** The brokers that have left or become silent in the last hour, and have not returned. */
  departures(): readonly Departure[];
  isLive(broker: string): boolean;
  /** Whether no other broker can ever have this broker's log, as with a file log. */
  readonly isStandalone: boolean;
  /** Whether this broker knows now which other brokers are live. Not so just after the process was suspended. */
  readonly isReachable: boolean;
  /**
   * Whether this broker can't reach the others: it does not hear its own heartbeats, or only through a server that has lost
   * the majority. The time in which the process was slow or suspended does not count.
   */
  readonly isCutOff: boolean;
  /** How far this broker's clock has recently been behind the fastest clock of the other brokers; 0 if it is not behind. */
  clockSkewMs(): number;
  /** The latest report of a live broker; `undefined` if there is none yet. */
  loadReport(broker: string): LoadReport | undefined;
  /** The pools and the placement rules, as far as this broker knows; `undefined`: one pool and no rules. */
  layout(): Layout | undefined;
  /**
   * Replaces the placement rules, if their version is still the current one; the new rules get the next version. `done`
   * is called once, asynchronously: with `aborted` if the rules were changed concurrently.
   */
  place(rules: PlacementRules, done: (error: HubError | undefined) => void): void;
  /** The broker that the shard is assigned to, as far as this broker knows. */
  assigned(shard: number): Assigned | undefined;
  /** The live broker that serves the shard; if several claim it, the one with the highest epoch. */
  claim(shard: number): Claim | undefined;
  /**
   * Acquires a shard whose log this broker has read. If another live broker serves the shard, that broker is asked to
   * release it first. When the shard is free and the store confirms that it is assigned to this broker, calls `granted`
   * with the revision of the assignment. Retries until `cancel`.
   */
  acquire(shard: number, granted: (revision: number) => void): { cancel(): void };
  /** Announces that this broker serves the shard from now on. */
  serve(shard: number, epoch: Epoch): void;
  /** Announces that this broker no longer serves the shard. */
  release(shard: number): void;
  /** Starts or cancels the drain of this broker. */
  drain(draining: boolean): void;
  /**
   * Assigns the shard to a broker and pins it there. It moves when that broker has read its log. `done` is called
   * once, with an error if the shard could not be assigned.
   */
  move(shard: number, broker: string, done: (error: HubError | undefined) => void): void;
  /** The broker that the shard is pinned to, even if that broker can't own it at present. */
  pinned(shard: number): string | undefined;
  /** Undoes the pin of {@link move}, so that the shard may be assigned to any broker again. */
  unpin(shard: number, done: (error: HubError | undefined) => void): void;
  /**
   * Joins the cluster. `joined` is called when the members and the assignment are known, and the cluster has reached
   * `MIN_FEATURE_LEVEL`; or with `precondition` if another broker is too old.
   */
  start(listener: ClusterListener, joined: (error: HubError | undefined) => void): void;
  /** Leaves the cluster, so that the other brokers don't have to wait for the failure detector. */
  stop(left: () => void): void;
}
