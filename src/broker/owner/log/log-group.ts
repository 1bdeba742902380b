import { RecentDuplicates } from '../../../core/shard/recent-duplicates.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { IdKey } from '../../../std/hash/id-hash.ts';
import { idKey } from '../../../std/hash/id-hash.ts';
import type { Lifecycle } from '../lifecycle.ts';
import type { OwnerOptions } from '../options.ts';
import type { JournalOptions } from './journal.ts';
import { Journal } from './journal.ts';
import { OutboxRelay } from './outbox-relay.ts';
import { OutboxWriter } from './outbox-writer.ts';
import { ReadBarrier } from './read-barrier.ts';
import { Replayer } from './replay.ts';
import { Uncommitted } from './uncommitted.ts';

/** Reads and writes the log of a shard, including the outbox with its messages for other shards. */
export class LogGroup implements Lifecycle {
  /** The log's key for id hashes. */
  readonly idKey: IdKey;
  readonly replayer: Replayer;
  readonly readBarrier: ReadBarrier;
  readonly uncommitted = new Uncommitted();
  readonly journal: Journal;
  readonly outbox: OutboxWriter;
  readonly outboxRelay: OutboxRelay;
  /** The duplicates among the tasks that have arrived since the owner began to serve. */
  duplicates = new RecentDuplicates(Infinity);
  /** Total length of all applied records, in bytes. */
  appliedBytes = 0;

  constructor(
    options: Pick<
      OwnerOptions,
      | 'shard'
      | 'log'
      | 'shardMap'
      | 'textCache'
      | 'groupCommit'
      | 'forward'
      | 'clock'
      | 'random'
      | 'logger'
      | 'metrics'
    >,
    state: ShardState,
    { leaseTag, fenced }: Pick<JournalOptions, 'leaseTag' | 'fenced'>,
  ) {
    const { shard, log, shardMap, textCache, groupCommit, forward, clock, random, logger, metrics } = options;
    this.idKey = idKey(log.generation);
    this.replayer = new Replayer(state, textCache, this.idKey);
    this.readBarrier = new ReadBarrier({ log, shard, applied: () => state.sequence });
    const applied = (): number => state.ownerSequence;
    const journal = new Journal({
      shard,
      log,
      groupCommit,
      leaseTag,
      applied,
      fenced,
      clock,
      random,
      logger,
      metrics,
    });
    this.journal = journal;
    this.outbox = new OutboxWriter({ shard, shardMap, state, journal, textCache });
    this.outboxRelay = new OutboxRelay({ shard, state, journal, forward, clock, random });
  }

  serve(): void {
    this.outboxRelay.runAll();
  }

  stop(): void {
    this.journal.close();
    this.outboxRelay.close();
  }
}
