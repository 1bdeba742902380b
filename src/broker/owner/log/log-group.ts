import { RecentDuplicates } from '../../../core/shard/recent-duplicates.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { IdKey } from '../../../std/hash/id-hash.ts';
import { idKey } from '../../../std/hash/id-hash.ts';
import type { GroupCommitWindow } from '../../base/group-commit.ts';
import type { Assert } from '../base/assert.ts';
import type { Environment } from '../base/environment.ts';
import type { Lifecycle } from '../base/lifecycle.ts';
import type { LogWriterOptions } from './log-writer.ts';
import { LogWriter } from './log-writer.ts';
import type { Forward } from './outbox-relay.ts';
import { OutboxRelay } from './outbox-relay.ts';
import type { OutboxWriterOptions } from './outbox-writer.ts';
import { OutboxWriter } from './outbox-writer.ts';
import { ReadBarrier } from './read-barrier.ts';
import { Replayer } from './replay.ts';
import { Uncommitted } from './uncommitted.ts';

/** Options of {@link LogGroup}. */
export interface LogGroupOptions extends Environment, Pick<OutboxWriterOptions, 'featureLevel'> {
  /** Shared by all owners of a broker. */
  readonly groupCommit: GroupCommitWindow;
  readonly forward: Forward;
}

/** Reads and writes the log of a shard, including the outbox with its messages for other shards. */
export class LogGroup implements Lifecycle {
  /** The log's key for id hashes. */
  readonly idKey: IdKey;
  readonly replayer: Replayer;
  readonly readBarrier: ReadBarrier;
  readonly uncommitted: Uncommitted;
  readonly logWriter: LogWriter;
  readonly outbox: OutboxWriter;
  readonly outboxRelay: OutboxRelay;
  /** The duplicates among the tasks that have arrived since the owner began to serve. */
  duplicates = new RecentDuplicates(Infinity);
  /** Total length of all applied records, in bytes. */
  appliedBytes = 0;

  constructor(
    options: LogGroupOptions & { readonly assert: Assert },
    state: ShardState,
    {
      leaseTag,
      fenced,
      isServed,
    }: Pick<LogWriterOptions & OutboxWriterOptions, 'leaseTag' | 'fenced' | 'isServed'>,
  ) {
    this.uncommitted = new Uncommitted(state.tasks, options.assert);
    this.idKey = idKey(options.log.generation);
    this.replayer = new Replayer(state, options.textCache, this.idKey, (error, sequence) => {
      // The record of a later version must not be skipped, because the next truncation would delete it.
      if (error.code === 'precondition') return fenced(error);
      options.metrics.unreadableRecords.add();
      options.logger.error({ sequence, error }, 'skipped an unreadable record');
    });
    this.readBarrier = new ReadBarrier({ ...options, applied: () => state.sequence });
    const applied = (): number => state.ownerSequence;
    const logWriter = new LogWriter({ ...options, leaseTag, applied, fenced });
    this.logWriter = logWriter;
    this.outbox = new OutboxWriter({ ...options, state, logWriter, isServed });
    this.outboxRelay = new OutboxRelay({ ...options, state, logWriter });
  }

  serve(): void {
    this.outboxRelay.runAll();
  }

  stop(): void {
    this.logWriter.close();
    this.outboxRelay.close();
  }
}
