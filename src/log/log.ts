import type { Pool } from '../core/placement/pools.ts';
import type { BackoffOptions } from '../std/backoff.ts';
import type { HubError } from '../std/errors.ts';

/** The levels of durability, weakest first. They say what an acknowledged record survives. */
export const DURABILITY = ['memory', 'stored', 'replicated', 'synced'] as const;

/**
 * - `memory`: nothing. The record is lost with the process.
 * - `stored`: the death of the process, because the operating system has the record.
 * - `replicated`: the loss of a minority of the machines.
 * - `synced`: a power failure, because the record was flushed to the device before the ack.
 */
export type Durability = (typeof DURABILITY)[number];

/** Who writes a record: any edge appends `tasks`, only the shard's owner appends `owner`. */
export type Subject = 'tasks' | 'owner';

/** An append to the log of a shard. */
export interface Append {
  readonly subject: Subject;
  /** The record. The log keeps it, so the caller must not modify it any more. */
  readonly bytes: Uint8Array;
  /**
   * Only for owner records: the append succeeds only if the shard's last owner record has this sequence number (0 means
   * that there is none). Without it, the append is unconditional, as for an epoch record.
   */
  readonly expectedOwner?: number;
  /**
   * Whether the record settles something that is already in the log, such as a decision or a result. A configured limit
   * does not apply to it, because the log could never shrink otherwise.
   */
  readonly settles?: boolean;
  /** Must be unique among the appends of the last 30 s, so that a retry is stored only once. */
  readonly id: string;
}

/** Receives the records of a shard in the order of their sequence numbers, each exactly once. */
export interface LogReader {
  /** The reader owns `bytes` from now on. It must not throw. */
  record(sequence: number, subject: Subject, bytes: Uint8Array): void;
  /** Called once, when everything that was durable when reading began has been given. */
  caughtUp(): void;
  /** Reading has ended because of an error, for example if a record can't be read any more. */
  failed(error: HubError): void;
}

/** A {@link Log.read} in progress. */
export interface Reading {
  /** Stops reading. The reader is not called again. */
  stop(): void;
}

/** The extent of a shard's log. Sequence numbers start at 1. In an empty log, `first` is `last + 1`. */
export interface Extent {
  readonly first: number;
  readonly last: number;
  /** The total length of the records. If a store is shared, only those that this process has appended or read count. */
  readonly bytes: number;
}

/** The state of the copies of a shard's log when it was last checked. */
export interface Replication {
  /** False if there was no answer because there is no leader or no quorum. */
  readonly available: boolean;
  /** The number of copies that are missing, offline or not up to date. */
  readonly behind: number;
  /** How many operations the slowest copy is behind. */
  readonly lag: number;
}

/** How full a store is, in bytes. */
export interface Fill {
  readonly taken: number;
  /**
   * The size at which the store counts as full. Decisions and results may exceed it. `Infinity` if there is no limit.
   */
  readonly limit: number;
}

/**
 * The append-only, ordered, durable records of all shards: the only source of truth.
 *
 * Implementations are `memory.ts`, `file.ts` (embedded) and `jetstream.ts` (cluster). All of them pass
 * `test/conformance/log.ts`.
 */
export interface Log {
  /** The durability of an acknowledged append. */
  readonly durability: Durability;
  /** The number of machines that have an acknowledged append. Default: 1. */
  readonly copies?: number;
  /** If each truncation holds up appends: a shard should have only one in this many milliseconds. Default: none. */
  readonly truncateEveryMs?: number | undefined;
  /** The number of shards, which {@link grow} can increase. */
  readonly shards: number;
  /**
   * Opens the logs for the shards of another pool, which must be the next ones. Creates them if necessary. `done` is
   * called once, later. Logs without this method have a fixed number of shards.
   */
  grow?(pool: Pool, done: (error: HubError | undefined) => void): void;
  /**
   * The name that the log got when it was created. It is the same for everyone who uses the log, and it is secret: the
   * hashes of task ids depend on it, so that nobody can construct two ids with the same hash.
   */
  readonly generation: string;
  /**
   * Appends a record to the shard's log and returns its sequence number.
   *
   * `done` is called exactly once, and never before `append` has returned. By then, the record has reached {@link
   * durability}. Records of a shard get their sequence numbers in the order of their appends. Readers get a record
   * right after its `done` at the latest.
   *
   * Errors: `aborted` (another owner has written since; the record is not behind that one's, but may be before it if an
   * answer was lost or late), `exhausted` (the store is full; nothing was stored), `unavailable` (the record may or may
   * not be stored: retry with the same id), `invalid` (the record is too large).
   */
  append(shard: number, append: Append, done: (error: HubError | undefined, sequence: number) => void): void;
  /** Gives all retained records from sequence number `from` on, and then each new one as soon as it is durable. */
  read(shard: number, from: number, reader: LogReader): Reading;
  /**
   * Forgets the records below `before`. This may happen later or only in part, so some of them may appear again after a
   * restart, but it never removes more. The last owner record is never forgotten.
   */
  truncate(shard: number, before: number): void;
  extent(shard: number): Extent;
  /**
   * Asks the store for the last record of the shard, whoever has written it. Fails with `unavailable` if there is no
   * answer. Without this method, readers in this process have always been given everything that is stored.
   */
  last?(shard: number, done: (error: HubError | undefined, sequence: number) => void): void;
  /**
   * The number of records that are known to be stored, but have not been given to the reader here yet. Without this
   * method, there never are any.
   */
  lag?(shard: number): number;
  /** The state of the copies. Without this method, there is only one. */
  replication?(shard: number): Replication;
  /** How many bytes may still be appended before the store is full, or `Infinity`. */
  room(): number;
  /** How full the store is that holds the shard, which several shards may share. This is a cheap estimate. */
  fill(shard: number): Fill;
  /** Whether all shards share one store. */
  readonly shared: boolean;
  /** The configuration key that limits {@link room}. Default: `data.maxBytes`. */
  readonly bound?: string;
  /** Finishes pending appends, then releases the store. Further appends fail with `unavailable`. */
  close(): Promise<void>;
}

/**
 * How an append is repeated after that error. If the log is away, clients wait up to `maxMs` longer than it is, so that
 * is short. One that is full, or forbids the append, needs somebody to act.
 */
export function backoffFor({ code }: HubError): BackoffOptions {
  return { initialMs: 20, maxMs: code === 'unavailable' ? 250 : 1000 };
}
