import type { PlacementRules } from '../core/placement/rules.ts';
import type { Layout } from '../core/placement/pools.ts';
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
  /** The highest feature level that it speaks. */
  readonly level: number;
  /** Whether it is being drained: it gets no shards and no new sessions. */
  readonly draining: boolean;
  /** The pool whose shards it may own. */
  readonly pool: string;
}

/** What a broker reports in each pulse, besides the shards that it serves. */
export interface LoadReport {
  /** 0 idle to 1 full, see `core/load.ts`. */
  readonly loadScore: number;
  readonly agents: number;
  readonly sessions: number;
  readonly tasksPerSecond: number;
  /** Whether it is being drained, even if the store, where {@link Member} comes from, does not say so yet. */
  readonly draining?: boolean | undefined;
  /** Full mailboxes with the limit that they have reached; at most a thousand. */
  readonly full: readonly (readonly [shard: number, mailbox: string, limit: string])[];
  /** Number of agents' mailboxes with an attachment, by shard; shards without any are left out. */
  readonly recipients: readonly (readonly [shard: number, count: number])[];
  /** The same for other namespaces than the default one; undefined if there are none. */
  readonly recipientsOf?: readonly (readonly [shard: number, namespace: string, count: number])[] | undefined;
  /** Figures of each namespace, at most a thousand; undefined if there is only the default one. */
  readonly namespaces?: readonly NamespaceVitals[] | undefined;
}

/** Figures of a namespace at one broker; '' is the default namespace. */
export type NamespaceVitals = readonly [
  namespace: string,
  sessions: number,
  agents: number,
  queued: number,
  queuedBytes: number,
];

/** Who serves a shard. */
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
  /** There are new pools, or other placement rules. */
  layoutChanged(): void;
  /** The shard is now served by another broker, or by none. */
  claimChanged(shard: number): void;
  /** A broker has joined, changed its description, or fallen silent. */
  membersChanged(): void;
  /**
   * A shard that this broker serves is assigned to another one, which is ready to take over: write the last
   * decisions, stop, and {@link Cluster.release} it.
   */
  wanted(shard: number, by: string): void;
  /**
   * While this broker was not heard, the others have raised the cluster above its level. The log may now hold records
   * that it can't read, so it must give up all shards and end with this error.
   */
  outgrown(error: HubError): void;
}

/**
 * Knows which brokers there are, which shard is assigned to whom, and who serves it. `local.ts` is a cluster of one;
 * `membership.ts` is one of many, over a {@link Bus} and a {@link Store}.
 *
 * Safety does not depend on it: if two brokers both think that they own a shard, the shard's log keeps them apart.
 */
export interface Cluster {
  /** This broker's id. */
  readonly self: string;
  /**
   * The feature level that all brokers have reached, which never sinks. Records that an older version can't read are
   * written only from their level on.
   */
  readonly level: number;
  /** All live brokers, including this one, ordered by id. */
  members(): readonly Member[];
  isLive(broker: string): boolean;
  /**
   * Since when every pulse of this broker has come back to it in time, which means that the others have heard it,
   * too. `Infinity` if the last one is overdue, as after the process was suspended; `-Infinity` if there are no
   * others.
   */
  heardSince(): number;
  /** The latest report of a live broker; `undefined` if there is none yet. */
  vitals(broker: string): LoadReport | undefined;
  /** The pools and the placement rules, as far as this broker knows; `undefined`: one pool and no rules. */
  layout(): Layout | undefined;
  /**
   * Replaces the placement rules, if their version is still the current one; the new rules get the next version.
   * `done` is called once, asynchronously: with `aborted` if somebody else has changed the rules in the meantime.
   */
  place(rules: PlacementRules, done: (error: HubError | undefined) => void): void;
  /** The broker that the shard is assigned to, as far as this broker knows. */
  assigned(shard: number): Assigned | undefined;
  /** The live broker that serves the shard; if several claim it, the one with the highest epoch. */
  claim(shard: number): Claim | undefined;
  /**
   * Asks for a shard whose log this broker has read. If another live broker serves it, that one is asked to release
   * it first. When the shard is free and the store confirms that it is assigned to this broker, calls `granted` with
   * the revision of the assignment. Keeps trying until `cancel`.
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
  /** The broker that the shard is pinned to, even if that one can't have it now. */
  pinned(shard: number): string | undefined;
  /** Undoes the pin of {@link move}, so that the shard may be assigned to any broker again. */
  unpin(shard: number, done: (error: HubError | undefined) => void): void;
  /** Joins the cluster. `joined` is called when the members and the assignment are known. */
  start(listener: ClusterListener, joined: (error: HubError | undefined) => void): void;
  /** Leaves the cluster, so that the others don't have to wait until this broker counts as dead. */
  stop(left: () => void): void;
}
